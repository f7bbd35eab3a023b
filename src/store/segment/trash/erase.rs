//! Erases chosen files from a shard's trash for good, with their notes.

use std::ops::Bound;

use super::folder::{TRASH_FOLDER, Trash};
use super::index::{TAKEN_MAX, Table, TrashState};
use crate::base::ids::ShardId;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::{Errno, Room, yield_now};

/// Files of a trash that an erasure concerns.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct TrashedPaths {
    /// Number and size of the files that the trash has.
    pub(crate) kept: Room,
    /// Whether the store is still to move such a file to the trash.
    pub(crate) has_expected: bool,
}

/// Effect of an erasure on restores from the notes of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EarlierTimes {
    /// The notes no longer serve the times before the erased ones.
    End,
    /// The notes go on to serve those times, without the erased paths.
    Stay,
}

impl Trash {
    /// Counts the files with these paths.
    pub(crate) async fn select(&self, shard: ShardId, has_path: &dyn Fn(&str) -> bool) -> TrashedPaths {
        self.find(shard, has_path).await.0
    }

    /// Unlinks the files with these paths, and writes the notes anew without them. Both are durable on return. Files
    /// that are still to come stay expected. Only the core of the shard may call this.
    pub(crate) async fn erase(
        &self,
        shard: ShardId,
        has_path: &dyn Fn(&str) -> bool,
        times: EarlierTimes,
    ) -> Result<TrashedPaths, DiskError> {
        let (selected, versions) = self.find(shard, has_path).await;
        for page in versions.chunks(TAKEN_MAX) {
            // The notes go after their files, so that another call finds what a failure has left.
            let files = Vec::from_iter(page.iter().map(|version| (shard, *version)));
            self.unlink(&files, true).await.map_err(failed(Doing::Unlink, TRASH_FOLDER))?;
            let mut table = self.index().lock();
            page.iter().for_each(|version| table.erase(shard, *version, times));
        }
        match self.write_distrusted_notes(shard).await {
            // A node that has given its shard up may have no private folder any more, and so no file of notes.
            Err(error) if (error.doing, error.errno) == (Doing::Open, Errno::NOT_FOUND) => Ok(selected),
            written => written.map(|()| selected),
        }
    }

    /// Also returns the versions with these paths that the trash no longer expects.
    async fn find(
        &self,
        shard: ShardId,
        has_path: &dyn Fn(&str) -> bool,
    ) -> (TrashedPaths, Vec<SegmentVersion>) {
        let mut selected = TrashedPaths::default();
        let mut versions = Vec::new();
        let mut from = Bound::Unbounded;
        loop {
            let last = self.index().lock().bins.get(&shard).and_then(|bin| {
                let page = bin.items.range((from, Bound::Unbounded)).take(TAKEN_MAX);
                for (version, (note, state)) in page.clone().filter(|(_, (note, _))| has_path(&note.path)) {
                    selected.has_expected |= *state == TrashState::Expected;
                    versions.extend((*state != TrashState::Expected).then_some(*version));
                    if *state == TrashState::Kept {
                        selected.kept = selected.kept.plus(Room { bytes: note.bytes, inodes: 1 });
                    }
                }
                page.last().map(|(version, _)| *version)
            });
            let Some(last) = last else { return (selected, versions) };
            from = Bound::Excluded(last);
            yield_now().await;
        }
    }
}

impl Table {
    fn erase(&mut self, shard: ShardId, version: SegmentVersion, times: EarlierTimes) {
        match times {
            EarlierTimes::End => self.forget(shard, version),
            EarlierTimes::Stay => self.take(shard, version),
        };
        self.bins.entry(shard).and_modify(|bin| bin.is_distrusted = true);
    }
}
