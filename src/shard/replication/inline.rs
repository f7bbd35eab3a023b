//! Lands small files whose content is in this node's own log. No other node is asked for them.

use std::rc::Rc;

use crate::cluster::Level;
use crate::config::Work;
use crate::ids::{LogIndex, Nanos, SegmentId};
use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX, INLINE_CHANGES_MAX, INLINE_FILE_BYTES_MAX};
use crate::manifest::{CommandV7, Entry, InlineFile};
use crate::raft::CommandBytes;
use crate::segment::Want;
use crate::transfer::{Failure, Fetched};
use crate::uring::sleep;

use crate::shard::context::{Inner, segment_want};

/// Pause after a landing while files come faster than they land. The next landing then shares its flushes among more.
const GATHER: Nanos = Nanos::from_millis(5);

/// Segment whose content was found in the log.
type Found = (Rc<Entry>, Want, Vec<u8>);

impl Inner {
    /// Returns whether the log of this node has the content of a segment.
    pub(in crate::shard) fn is_inline(&self, entry: &Entry) -> bool {
        (1..=INLINE_FILE_BYTES_MAX).contains(&entry.bytes) && self.group().has_files(entry.id.index)
    }

    /// Returns whether other replicas may have got the content of a segment from their logs.
    pub(in crate::shard) fn may_be_inline(&self, entry: &Entry) -> bool {
        let is_small = (1..=INLINE_FILE_BYTES_MAX).contains(&entry.bytes);
        is_small && self.proposals.level.get() >= Level::INLINE && self.members().len() > 1
    }

    /// Returns a segment's file from the log, if the log has it.
    pub(in crate::shard) async fn inline_file(&self, entry: &Entry) -> Option<InlineFile> {
        let command = self.group().command_with_files(entry.id.index).await?;
        CommandV7::file(&command, entry.id.ordinal)
    }

    /// Lands a segment from the log a little later. Returns false if the log does not have its content.
    pub(in crate::shard) fn land_from_log(&self, entry: &Entry) -> bool {
        let is_inline = self.is_inline(entry);
        if is_inline {
            self.replication.inline.borrow_mut().insert(entry.id);
            self.replication.inline_due.notify();
        }
        is_inline
    }

    pub(in crate::shard) async fn land_from_log_forever(self: Rc<Self>) {
        let mut rest = BACKOFF_FIRST;
        while !self.stopped.get() {
            let next = || {
                let waiting = self.replication.inline.borrow();
                let ids: Vec<SegmentId> = waiting.iter().take(INLINE_CHANGES_MAX).copied().collect();
                (!ids.is_empty() || self.stopped.get()).then_some(ids)
            };
            let ids = self.replication.inline_due.until(next).await;
            let found = self.read_from_log(&ids).await;
            if self.land_found(found).await {
                rest = BACKOFF_FIRST;
                if (2..INLINE_CHANGES_MAX).contains(&ids.len()) {
                    sleep(GATHER).await;
                }
                continue;
            }
            // The disk is full, or refuses.
            sleep(rest).await;
            rest = Nanos(rest.0.saturating_mul(2)).min(BACKOFF_MAX);
        }
    }

    /// Reads the contents of segments from the log. A segment whose content is not there is fetched.
    async fn read_from_log(&self, ids: &[SegmentId]) -> Vec<Found> {
        let mut found = Vec::with_capacity(ids.len());
        let mut last: Option<(LogIndex, CommandBytes)> = None;
        for id in ids {
            let entry = self.group().machine().borrow().entry(id).cloned();
            let entry = entry.filter(|entry| !self.store.is_held(entry.id, entry.root));
            let want = entry.as_deref().and_then(segment_want);
            let (Some(entry), Some(want)) = (entry, want) else {
                self.replication.inline.borrow_mut().remove(id);
                continue;
            };
            if last.as_ref().is_none_or(|(index, _)| *index != id.index) {
                last = self.group().command_with_files(id.index).await.map(|command| (id.index, command));
            }
            let file = last.as_ref().and_then(|(_, command)| CommandV7::file(command, id.ordinal));
            match file {
                Some(file) => found.push((entry, want, file.content)),
                None => {
                    self.replication.inline.borrow_mut().remove(id);
                    self.fetch_from_others(&entry, Work::CatchUp);
                }
            }
        }
        found
    }

    /// Returns false if the disk has refused a segment, which then waits for another attempt.
    async fn land_found(self: &Rc<Self>, found: Vec<Found>) -> bool {
        let Some(driver) = self.replication.driver.get().filter(|_| !found.is_empty()) else { return true };
        let mut entries = Vec::with_capacity(found.len());
        let mut files = Vec::with_capacity(found.len());
        for (entry, want, content) in found {
            if entry.origin == self.node {
                self.store.expect_engine_file(entry.id);
            }
            entries.push(entry);
            files.push((want, content));
        }
        let mut is_written = true;
        for (id, done) in driver.fetcher().land_contents(files).await {
            let entry = entries.iter().find(|entry| entry.id == id);
            let Some(entry) = entry else { continue };
            self.note_disk_space(done.map(drop));
            match done {
                Err(Failure::DiskFull | Failure::Disk) => {
                    is_written = false;
                    continue;
                }
                Ok(fetched) => {
                    if fetched == Fetched::Landed {
                        self.replication.stats.landed.count();
                        // These bytes were received in the log.
                        let received = if entry.origin == self.node { 0 } else { entry.bytes };
                        self.replication.stats.bytes_fetched.add(received);
                    }
                    let is_listed = self.group().machine().borrow().entry(&id).is_some();
                    if is_listed { self.landed(id) } else { self.remove(id) }
                }
                Err(_) => self.fetch_from_others(entry, Work::CatchUp),
            }
            self.replication.inline.borrow_mut().remove(&id);
        }
        is_written
    }

    /// Returns the first index that the log has to keep, because files of its entries are not durable here yet.
    pub(in crate::shard) fn first_kept_in_log(&self) -> Option<LogIndex> {
        if self.replication.deriving.is_due() {
            return Some(LogIndex(0)); // the missing segments are not known yet
        }
        let has_files = |index| self.group.get().is_some_and(|group| group.has_files(index));
        let missing = self.replication.installed.borrow().first_missing(has_files);
        let unsynced = self.store.first_unsynced().map(|id| id.index);
        missing.into_iter().chain(unsynced).min()
    }
}
