//! Finds the parts of a join, and keeps their files until it has ended.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use super::joining::{Joining, Part, SILENCE_MAX, disk};
use crate::base::digest::VerifiedChunks;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::SEGMENT_BYTES_MAX;
use crate::shard::readers::{Readers, Unread};
use crate::shard::replica::{Replica, Turns};
use crate::shard::replication::Replication;
use crate::shard::types::change::ChangeError;
use crate::store::segment::{Draft, VersionFile};
use crate::uring::{Core, timeout, yield_now};

/// Wait for a part of which no bytes arrive, after which its chunks are read from other nodes.
const ARRIVAL_TIME: Nanos = Nanos::from_secs(1);
/// Interval at which a waiting join looks at the others.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(250);
/// Size up to which a join is small. A disk writes that in well under a second.
const SMALL_JOIN_BYTES_MAX: u64 = 32 << 20;

/// Maker of drafts from the segments of a shard.
pub struct Joiner {
    replica: Rc<Replica>,
    replication: Rc<Replication>,
    readers: Rc<Readers>,
    /// Turns of the joins, each of which has two files and a few chunks of memory.
    turns: Rc<Turns>,
    /// Turns of the small joins, which do not wait for the large completions of another bucket.
    small_turns: Rc<Turns>,
    /// Number of times that any join has moved bytes.
    steps: Cell<u64>,
}

impl Joiner {
    pub(crate) fn new(replica: &Rc<Replica>, replication: &Rc<Replication>, readers: &Rc<Readers>) -> Self {
        Self {
            replica: Rc::clone(replica),
            replication: Rc::clone(replication),
            readers: Rc::clone(readers),
            turns: Rc::default(),
            small_turns: Rc::default(),
            steps: Cell::default(),
        }
    }

    /// Writes these segments into a draft, which the caller finishes. Calls `progress` whenever bytes move.
    ///
    /// The error is `NotFound` if a part was deleted, and `NoMajority` if no node serves one.
    pub(crate) async fn join(
        &self,
        parts: &[SegmentId],
        progress: &dyn Fn(),
    ) -> Result<(Draft, VerifiedChunks), ChangeError> {
        self.until_applied(parts.iter().map(|id| id.index).max().unwrap_or_default()).await?;
        let parts = parts.iter().map(|id| self.pin(*id)).collect::<Result<Vec<_>, _>>()?;
        let bytes: u64 = parts.iter().map(|part| part.entry.bytes).sum();
        if !(1..=SEGMENT_BYTES_MAX).contains(&bytes) {
            let why = format!("the parts have {bytes} bytes, and a join takes 1 to {SEGMENT_BYTES_MAX}");
            return Err(ChangeError::Refused { ordinal: None, why });
        }
        let _turn = self.turn(bytes, progress).await;
        let progress = &|| {
            self.steps.set(self.steps.get() + 1);
            progress();
        };
        let draft = self.replica.store.drafts.create_joined_draft(bytes).await.map_err(disk)?;
        let mut joining = Joining::new(&self.readers, self.replica.store.kernel(), &draft, bytes, progress);
        let mut patience = ARRIVAL_TIME;
        for part in parts.iter().filter(|part| part.entry.bytes > 0) {
            let file = self.bring(part, patience, progress).await;
            if file.is_none() {
                // A node that is far behind would wait in vain for each part.
                patience = Nanos(0);
            }
            joining.append(part, file).await?;
            yield_now().await;
        }
        let chunks = joining.end().await?;
        Ok((draft, chunks))
    }

    /// Waits for a turn. The progress of the joins before this one counts as its own.
    async fn turn(&self, bytes: u64, progress: &dyn Fn()) -> impl Sized {
        let turns = if bytes <= SMALL_JOIN_BYTES_MAX { &self.small_turns } else { &self.turns };
        let mut turn = pin!(turns.take());
        loop {
            let before = self.steps.get();
            match timeout(LOOK_INTERVAL, turn.as_mut()).await {
                Ok(turn) => return turn,
                Err(_) if self.steps.get() > before => progress(),
                Err(_) => {}
            }
        }
    }

    async fn until_applied(&self, index: LogIndex) -> Result<(), ChangeError> {
        let applied = || self.replica.manifest().applied();
        while applied() < index {
            let before = applied();
            let moved = self.replica.changed.until(|| (applied() > before).then_some(()));
            if timeout(SILENCE_MAX, moved).await.is_err() {
                return Err(ChangeError::NoLeader { last: self.replica.group().leader() });
            }
        }
        Ok(())
    }

    fn pin(&self, id: SegmentId) -> Result<Part, ChangeError> {
        let gone = || ChangeError::NotFound { path: format!("the part {id}") };
        let entry = self.replica.manifest().entry(&id).cloned().ok_or_else(gone)?;
        let version = self.readers.object_version(&entry).ok_or_else(gone)?;
        Ok(Part { entry, version, _pin: self.replication.pin(id) })
    }

    /// Opens the file of a part. The wait for a missing one lasts for as long as it is being fetched.
    async fn bring(&self, part: &Part, patience: Nanos, progress: &dyn Fn()) -> Option<VersionFile> {
        let fetched = || self.replication.stats().bytes_fetched.get();
        let has_source = || {
            let driver = self.replication.driver();
            driver.is_some_and(|driver| driver.with_plan(|plan| plan.source_of(part.entry.id).is_some()))
        };
        loop {
            let before = fetched();
            match self.readers.bring_object(&part.version, Core::current().now().plus(patience)).await {
                Err(Unread::Late) if fetched() > before && has_source() => progress(),
                brought => return brought.ok(),
            }
        }
    }
}
