//! Prepares the repair of a damaged segment: its file is copied to `staging/`, so that a fetch asks only for the chunks
//! that differ. Other parts of the store note here which segments they have found damaged.

use std::collections::BTreeSet;

use crate::digest::VerifiedChunks;
use crate::ids::{Digest, Nanos, SegmentId};
use crate::limits::{CHUNK_BYTES, PAGE_ENTRIES_MAX, STORE_OPERATIONS_MAX};
use crate::uring::{Buffer, Core, File, yield_now};

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::segment::file::chunked::{ChunkUnread, ChunkedFile};
use crate::segment::file::stat::Folders;
use crate::segment::inventory::record::{Ownership, Record};
use crate::segment::inventory::table::RecordState;
use crate::segment::store::{Inner, Store};

/// Age above which a file that replaces a segment's is not about to be registered.
const SETTLE_TIME: Nanos = Nanos::from_secs(5);
/// Number of records above which a look takes whole pages. One request for each name would cost several calls, or
/// a hand-over to a worker (kernel-notes/many-names.md).
const MANY_RECORDS: usize = 10_000;

impl Store {
    /// Waits until a segment was found whose file is gone or has changed. Returns all that were found since the last
    /// call, or nothing after `end_repairs`.
    pub async fn found_damaged(&self) -> BTreeSet<SegmentId> {
        let take = || {
            let found = std::mem::take(&mut *self.0.found_damaged.borrow_mut());
            (!found.is_empty() || self.0.repairs_ended.get()).then_some(found)
        };
        self.0.damage_found.until(take).await
    }

    /// Returns whether a segment was found damaged and not taken yet.
    #[must_use]
    pub fn is_found_damaged(&self, id: SegmentId) -> bool {
        self.0.found_damaged.borrow().contains(&id)
    }

    /// Returns whether any segment was found damaged and not taken yet.
    #[must_use]
    pub fn has_found_damage(&self) -> bool {
        !self.0.found_damaged.borrow().is_empty()
    }

    /// Returns whether the file under a segment's name changed a moment ago, or is being registered. An engine may
    /// replace a file that another node's engine has registered, and registers the new one next.
    pub async fn is_settling(&self, id: SegmentId) -> bool {
        let record = self.0.inventory.table().known(id).map(|(record, _)| record.clone());
        let Some(record) = record.filter(|record| record.owner == Ownership::Ours) else { return false };
        let Ok(folder) = self.0.folder_of(&record.path).await else { return false };
        let Ok(stat) = folder.stat_name(record.path.name()).await else { return false };
        // A change in the future comes from a wrong clock.
        let since = Core::current().wall().0.checked_sub(stat.changed.0);
        since.is_some_and(|since| since < SETTLE_TIME.0)
            || self.0.is_proposed(&Identity::from(stat)).await.unwrap_or(true)
    }

    /// Ends the wait for damaged segments.
    pub fn end_repairs(&self) {
        self.0.repairs_ended.set(true);
        self.0.damage_found.notify();
    }

    /// Returns whether the file of a segment was found gone or changed.
    #[must_use]
    pub fn is_suspect(&self, id: SegmentId) -> bool {
        let table = self.0.inventory.table();
        table.known(id).is_some_and(|(_, standing)| standing == RecordState::Suspect)
    }

    /// Opens a held segment, and notes it if its file is gone or has changed.
    pub async fn look_again(&self, id: SegmentId) {
        if let Some(record) = self.record(id) {
            // The error is noted by the call itself.
            drop(self.open_checked(&record, true).await);
        }
    }

    /// Looks at the files of the held segments after an id, without reading them. Those that are gone or have changed
    /// are noted. Returns the last id, or `None` at the end, and the engine's files whose names have other content now.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn look_at_files(
        &self,
        after: Option<SegmentId>,
    ) -> Result<(Option<SegmentId>, Vec<(SegmentId, Identity)>), DiskError> {
        let is_large = self.0.inventory.table().len() > MANY_RECORDS;
        let count = if is_large { PAGE_ENTRIES_MAX } else { STORE_OPERATIONS_MAX };
        let (records, last): (Vec<Record>, _) = {
            let table = self.0.inventory.table();
            let page: Vec<_> = table.after(after).take(count).collect();
            let last = page.last().map(|(record, _)| record.id);
            // A file without a pin is held open, and its name belongs to the engine.
            let held_open = self.0.held_open.borrow();
            let is_looked_at = |(record, standing): &(&Record, RecordState)| {
                *standing == RecordState::Held && !held_open.contains_key(&record.id)
            };
            let held = page.into_iter().filter(is_looked_at);
            (held.map(|(record, _)| record.clone()).collect(), last)
        };
        let folders = Folders::default();
        let found = self.0.look_at_all(&records, &folders).await?;
        let (mut changed, mut by_name) = (Vec::new(), Vec::new());
        for (record, found) in records.iter().zip(found) {
            if found != Some(record.identity) {
                self.suspect(record);
            } else if record.owner == Ownership::Engine && is_large {
                by_name.push(Record { owner: Ownership::Ours, ..record.clone() });
            } else if record.owner == Ownership::Engine
                && let Some(named) = self.0.look_at_path(&record.path, &folders).await?
                && named != record.identity
            {
                changed.push((record.id, named));
            }
        }
        for (record, named) in by_name.iter().zip(self.0.look_at_all(&by_name, &folders).await?) {
            changed.extend(named.filter(|named| *named != record.identity).map(|named| (record.id, named)));
        }
        Ok((last, changed))
    }

    /// Opens the file of a segment that is under repair, for another node that repairs the same segment. The caller has
    /// to verify every chunk. Returns `None` if there is no such file, or if its chunk list is lost.
    pub async fn open_damaged(&self, id: SegmentId, root: Digest) -> Option<(ChunkedFile, VerifiedChunks)> {
        let record = {
            let table = self.0.inventory.table();
            let suspect = |(record, standing): &(&Record, RecordState)| {
                *standing == RecordState::Suspect && record.root == root
            };
            table.known(id).filter(suspect).map(|(record, _)| record.clone())
        }?;
        if self.0.names.is_locked(&record.path) {
            return None; // it is being removed or replaced
        }
        let chunks = self.0.read_list(record.version()).await?;
        let (file, direct) = self.0.open_record(&record, false).await.ok()??;
        Some((ChunkedFile::new(file, direct, record.len)?, chunks))
    }

    /// Ends the holding of a damaged segment, and stages a copy of its file. A fetch finds the sound chunks there.
    ///
    /// # Errors
    /// The disk refuses the copy. The segment is then fetched as a whole.
    pub async fn stage_damaged(&self, id: SegmentId) -> Result<(), DiskError> {
        let record = self.0.inventory.table().known(id).map(|(record, _)| record.clone());
        let Some(record) = record else { return Ok(()) };
        self.0.inventory.set_standing(id, RecordState::Suspect);
        if record.len <= CHUNK_BYTES as u64 {
            return Ok(());
        }
        let Some(_claim) = self.0.claims.try_lock(&id) else { return Ok(()) };
        if self.0.staged.borrow().contains(&record.version()) {
            return Ok(());
        }
        let Some((file, direct)) = self.0.open_record(&record, false).await? else { return Ok(()) };
        let copied = self.0.copy_to_staging(&record, file, direct).await;
        if copied.is_err() {
            self.0.unlink_staged(record.version()).await?;
        }
        copied
    }
}

impl Inner {
    async fn copy_to_staging(&self, record: &Record, file: File, direct: bool) -> Result<(), DiskError> {
        let name = record.version().to_string();
        let created = self.folders.staging.create(&name, false, 0).await;
        self.staged.borrow_mut().insert(record.version());
        let copy = created.map_err(failed(Doing::Create, &record.path))?;
        if file.reflink_to(&copy).await.is_ok() {
            return Ok(());
        }
        let source = ChunkedFile::new(file, direct, record.len).expect("a held segment is bounded");
        let mut buffer = Buffer::heap(CHUNK_BYTES);
        for index in 0..source.chunk_count() {
            let (read, back) = source.read(index, buffer).await;
            buffer = back;
            match read {
                Ok(bytes) => {
                    let at = u64::from(index) * CHUNK_BYTES as u64;
                    let _permit = self.options.scheduler.bulk(bytes).await;
                    let (written, back) = copy.write_at(buffer, 0..bytes, at).await;
                    buffer = back;
                    written.map_err(failed_at(Doing::Write, &record.path, at))?;
                }
                // A hole is no sound chunk, so the fetch asks for this one.
                Err(ChunkUnread::Disk(_)) => {}
                Err(ChunkUnread::Short { .. } | ChunkUnread::Range(_)) => break,
            }
            yield_now().await;
        }
        Ok(())
    }
}
