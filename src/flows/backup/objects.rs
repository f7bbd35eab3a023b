//! Restores the objects of a backup by transfers, which reach their shard on any node.

use std::io;
use std::mem::replace;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::directory::{is_shortage, other_content};
use super::document::Entry;
use super::error::{BackupError, NodeError};
use super::report::GapKind;
use super::restore::Restore;
use super::target::RestoreTarget;
use crate::base::backoff::Backoff;
use crate::base::ids::ShardId;
use crate::base::log_target;
use crate::flows::restore::{
    ObjectOutcome, ObjectResult, SavedObject, StopKind, Transfer, TransferStop, transfer_len,
};
use crate::store::blocking::digests::open_regular;
use crate::store::blocking::random::new_cluster_id;
use crate::uring::block_on;

/// Time for which failed transfers are retried while none brings an object. A shard elects a leader or moves in less.
const RETRY_TIME: Duration = Duration::from_secs(30);
/// Longest delay between two transfers. A restore that has reached it says why it waits.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);

/// Objects that only another node may put, whose program takes no transfers.
pub(super) struct Unsent<'e> {
    pub(super) entries: Vec<&'e Entry>,
    /// Refusal of the asked node.
    pub(super) why: String,
}

impl Restore<'_> {
    /// Puts objects into their shard, and notes each that does not come.
    pub(super) fn put_objects<'e>(
        &mut self,
        target: &dyn RestoreTarget,
        shard: ShardId,
        mut entries: &[&'e Entry],
    ) -> Result<Option<Unsent<'e>>, BackupError> {
        while !entries.is_empty() {
            let count = transfer_len(entries.iter().map(|entry| (&*entry.path, &*entry.labels)));
            let (first, later) = entries.split_at(count);
            if let Some(mut unsent) = self.put_with_retries(target, shard, first.to_vec())? {
                unsent.entries.extend(later);
                return Ok(Some(unsent));
            }
            entries = later;
        }
        Ok(None)
    }

    /// Repeats the transfer of some entries until each has its result.
    fn put_with_retries<'e>(
        &mut self,
        target: &dyn RestoreTarget,
        shard: ShardId,
        mut entries: Vec<&'e Entry>,
    ) -> Result<Option<Unsent<'e>>, BackupError> {
        let mut failing_since = None;
        let mut backoff = Backoff::new(Duration::from_millis(50), RETRY_DELAY_MAX);
        let mut has_warned = false;
        loop {
            let before = entries.len();
            let stop = self.transfer(target, shard, &mut entries)?;
            if entries.is_empty() {
                return Ok(None);
            } else if entries.len() < before {
                failing_since = None;
            }
            let TransferStop { kind, why } = stop
                .ok_or_else(|| NodeError::Refused("the node has not answered for every object".to_owned()))?;
            match kind {
                StopKind::Unavailable
                    if failing_since.get_or_insert_with(Instant::now).elapsed() < RETRY_TIME =>
                {
                    let delay = backoff.next_delay();
                    if delay == RETRY_DELAY_MAX && !replace(&mut has_warned, true) {
                        tracing::warn!(target: log_target::ENGINE, %shard, "the restore retries: {why}");
                    }
                    sleep(delay);
                }
                StopKind::Unavailable => return Err(NodeError::Unavailable(why).into()),
                StopKind::DiskFull => return Err(NodeError::DiskFull(why).into()),
                StopKind::Refused => return Err(NodeError::Refused(why).into()),
                StopKind::Elsewhere => return Ok(Some(Unsent { entries, why })),
            }
        }
    }

    /// Makes one transfer, and leaves the entries that it has given no result.
    fn transfer(
        &mut self,
        target: &dyn RestoreTarget,
        shard: ShardId,
        entries: &mut Vec<&Entry>,
    ) -> Result<Option<TransferStop>, BackupError> {
        let backups = self.backups;
        let objects = Vec::from_iter(entries.iter().map(|entry| saved_object(entry)));
        let open = |position: usize| open_regular(&backups.stored(&entries[position].sha256)?);
        let mut transfer = Transfer::new(shard.0, new_cluster_id().to_string());
        let sent = block_on(transfer.send(&objects, open, async |request| target.restore_objects(request)));
        let mut left = Vec::new();
        for (position, entry) in entries.iter().enumerate() {
            match transfer.results.remove(&position) {
                Some(result) => self.note_object(shard.0, entry, result)?,
                None => left.push(*entry),
            }
        }
        *entries = left;
        match sent {
            Err(NodeError::Unavailable(why)) => Ok(Some(TransferStop { kind: StopKind::Unavailable, why })),
            sent => Ok(sent?),
        }
    }

    fn note_object(
        &mut self,
        shard: u32,
        entry: &Entry,
        result: io::Result<ObjectResult>,
    ) -> Result<(), BackupError> {
        let ObjectResult { outcome, why, .. } = match result {
            Ok(result) => result,
            Err(error) if is_shortage(&error) => {
                return Err(BackupError::Disk { path: self.backups.dir.clone(), error });
            }
            Err(error) => {
                self.fail(shard, entry, GapKind::Damaged, self.backups.note_damage(entry, &error));
                return Ok(());
            }
        };
        match outcome {
            ObjectOutcome::Restored => self.count_as(shard, entry, false),
            ObjectOutcome::Present => self.count_as(shard, entry, true),
            ObjectOutcome::Damaged => {
                self.fail(shard, entry, GapKind::Damaged, self.backups.note_damage(entry, &other_content()));
            }
            ObjectOutcome::Occupied => self.fail(shard, entry, GapKind::Occupied, why),
            ObjectOutcome::Refused => self.fail(shard, entry, GapKind::Refused, why),
        }
        Ok(())
    }
}

fn saved_object(entry: &Entry) -> SavedObject {
    SavedObject {
        path: entry.path.clone(),
        bytes: entry.bytes,
        root: entry.root.clone(),
        put_at: entry.put_at.unwrap_or_default(),
        tier: entry.tier,
        labels: entry.labels.clone(),
    }
}
