//! Part of a store in the trash: notes what it is going to remove, and moves such files there instead of unlinking.
//!
//! No function here fails. A file that the trash cannot take is reported, and the store unlinks it as it would without
//! a trash.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::base::ids::{LogIndex, Nanos, SegmentId, ShardId};
use crate::base::limits::{LOG_ROOM_INTERVAL, PAGE_ENTRIES_MAX};
use crate::base::log_target;
use crate::store::segment::digests::Digests;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::Inventory;
use crate::store::segment::inventory::record::Record;
use crate::store::segment::path::{RelativePath, is_cut_file, is_put_file};
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::{Core, Dir, Errno, OpenOptions, Reach, sleep, yield_now};

use super::folder::Trash;
use super::index::{Loss, TrashState, owner_of};
use super::note::{TrashCause, TrashNote};

type IsOfBucket = Box<dyn Fn(Option<&str>) -> bool>;

/// Way of removed files into the node's trash.
pub struct ShardTrash {
    inventory: Inventory,
    digests: Rc<Digests>,
    /// Trash for removed files, and the shard as which the store uses it.
    pub(super) trash: Option<(Trash, ShardId)>,
    /// Removed segments whose files do not go to the trash.
    untrashed: RefCell<BTreeSet<SegmentId>>,
    /// Those of them whose content no trash may ever get, because the manifest has their past.
    barred: RefCell<BTreeSet<SegmentId>>,
    /// Tells the same of a path, or of a file whose path is unknown, if the shard has not told about its removal.
    is_of_bucket: RefCell<Option<IsOfBucket>>,
}

impl ShardTrash {
    pub(in crate::store::segment) fn new(
        inventory: &Inventory,
        digests: &Rc<Digests>,
        trash: Option<(Trash, ShardId)>,
    ) -> Self {
        Self {
            inventory: inventory.clone(),
            digests: Rc::clone(digests),
            trash,
            untrashed: RefCell::default(),
            barred: RefCell::default(),
            is_of_bucket: RefCell::default(),
        }
    }

    /// Sets whether the removal of a segment passes the trash by.
    pub fn skip_trash(&self, id: SegmentId, skips: bool) {
        let mut untrashed = self.untrashed.borrow_mut();
        if skips {
            untrashed.insert(id);
        } else {
            untrashed.remove(&id);
        }
    }

    /// Keeps the file of a bucket out of the trash, whatever `skip_trash` is told.
    pub fn bar(&self, id: SegmentId) {
        self.barred.borrow_mut().insert(id);
    }

    /// Sets the function that bars the files of removals which an earlier process has begun.
    pub(crate) fn find_buckets_by(&self, is_of_bucket: impl Fn(Option<&str>) -> bool + 'static) {
        self.is_of_bucket.replace(Some(Box::new(is_of_bucket)));
    }

    /// Forgets how a segment was to be removed.
    pub(in crate::store::segment) fn forget_removal(&self, id: SegmentId) {
        self.skip_trash(id, false);
        self.barred.borrow_mut().remove(&id);
    }

    /// Returns whether the removal of a segment passes the trash by.
    pub(crate) fn skips_trash(&self, id: SegmentId) -> bool {
        self.is_barred(id) || self.untrashed.borrow().contains(&id)
    }

    pub(crate) fn is_barred(&self, id: SegmentId) -> bool {
        self.barred.borrow().contains(&id)
    }

    fn is_of_bucket(&self, path: Option<&str>) -> bool {
        self.is_of_bucket.borrow().as_ref().is_some_and(|is_of_bucket| is_of_bucket(path))
    }

    /// Returns whether the store moves removed files to a trash.
    #[must_use]
    pub fn has_trash(&self) -> bool {
        self.trash.is_some()
    }

    /// Tells the trash why a version is going to be removed. The call does no I/O. Without it, the trash knows only
    /// what the store's record tells.
    pub fn expect_in_trash(&self, note: TrashNote) {
        if let Some((trash, shard)) = &self.trash
            && !self.skips_trash(note.version.id)
        {
            trash.index().lock_now().0.expect(*shard, note);
        }
    }

    /// Tells the trash that the node gives up all held segments, so that their notes share one flush.
    pub async fn expect_all_in_trash(&self) {
        for (count, held) in self.inventory.held().take_while(|_| self.has_trash()).enumerate() {
            if let Some(record) = self.inventory.record(held.id) {
                self.expect_record(&record, TrashCause::GivenUp);
            }
            if count % PAGE_ENTRIES_MAX == 0 {
                yield_now().await;
            }
        }
    }

    /// Moves the first `len` bytes of a growing file's copy to the trash, because the node gives its shard up. Such a
    /// file has no segment, so its id in the trash has the log index 0, and the checksum of its path as the ordinal.
    pub async fn move_grown_to_trash(&self, path: &RelativePath, len: u64, tails: &Dir, name: &str) {
        let Some((trash, shard)) = &self.trash else { return };
        let hash = async || {
            let options = OpenOptions { write: true, ..OpenOptions::default() };
            let file = tails.open(name, options).await.map_err(failed(Doing::Open, name))?;
            file.truncate(len).await.map_err(failed(Doing::Truncate, name))?;
            file.sync_segment().await.map_err(failed(Doing::SyncData, name))?;
            self.digests.tree(&(file, false), name, len).await
        };
        let hashed = Box::pin(after_shortage(hash)).await;
        let now = Core::current().wall();
        match hashed {
            Ok(tree) => {
                let id = SegmentId { index: LogIndex(0), ordinal: crc32fast::hash(path.as_str().as_bytes()) };
                let version = SegmentVersion { id, root: tree.root };
                let note = TrashNote::unnamed(version, TrashCause::GivenUp, now, len);
                self.expect_in_trash(TrashNote { path: path.as_str().into(), ..note });
                self.move_after_shortage(version, tails, name).await;
            }
            // An earlier attempt has moved the copy.
            Err(error) if error.errno == Errno::NOT_FOUND => {}
            Err(error) => trash.index().lock().report(*shard, Loss::Failure(error.to_string()), now),
        }
    }

    /// Reports that a removed version has not got the pin from which it would enter the trash.
    pub(crate) fn report_untrashed(&self, error: &DiskError) {
        tracing::warn!(
            target: log_target::SEGMENT,
            %error,
            "a version that was removed before it landed could not be kept"
        );
        if let Some((trash, shard)) = &self.trash {
            let loss = if error.is_disk_full() { Loss::Space } else { Loss::Failure(error.to_string()) };
            trash.index().lock().report(*shard, loss, Core::current().wall());
        }
    }

    /// Makes a note from a record, unless the shard has told the trash more about this removal.
    pub(in crate::store::segment) fn expect_record(&self, record: &Record, cause: TrashCause) {
        let Some((trash, shard)) = &self.trash else { return };
        if is_put_file(record.path.as_str()) {
            self.untrashed.borrow_mut().insert(record.id);
        }
        if self.skips_trash(record.id) {
            return;
        }
        let mut table = trash.index().lock();
        match table.item(*shard, record.version()).filter(|(note, _)| !note.path.is_empty()).cloned() {
            // An earlier process has written the note.
            Some((note, TrashState::Dropped)) => table.put(*shard, note, TrashState::Expected),
            Some((_, TrashState::Expected | TrashState::Kept)) => {}
            // The shard has told which segments of a cut are worth keeping.
            None if cause != TrashCause::GivenUp && is_cut_file(record.path.as_str()) => {}
            None if self.is_of_bucket(Some(record.path.as_str())) => self.bar(record.id),
            None => {
                let note = TrashNote::unnamed(record.version(), cause, Core::current().wall(), record.len);
                table.expect(*shard, TrashNote { path: record.path.as_str().into(), ..note });
            }
        }
    }

    /// Returns whether the trash waits for the file of a version.
    pub(in crate::store::segment) fn is_expected(&self, version: SegmentVersion) -> bool {
        self.trash.as_ref().is_some_and(|(trash, shard)| {
            trash
                .index()
                .lock()
                .item(*shard, version)
                .is_some_and(|(_, state)| *state == TrashState::Expected)
        })
    }

    /// Moves a replaced version to the trash that has no pin, because the file system has refused one.
    pub(in crate::store::segment) async fn move_unpinned_to_trash(
        &self,
        path: &RelativePath,
        from: &Dir,
        name: &str,
    ) {
        let version = self.inventory.table().at_path(path).map(|(record, _)| record.version());
        if let Some(version) = version.filter(|old| self.is_expected(*old) && !self.inventory.is_pinned(old))
        {
            self.move_after_shortage(version, from, name).await;
        }
    }

    /// Moves a file to the trash that no later attempt would find, and waits out a shortage for that.
    async fn move_after_shortage(&self, version: SegmentVersion, from: &Dir, name: &str) {
        let _only_a_shortage_fails =
            Box::pin(after_shortage(async || self.move_to_trash(version, from, name).await)).await;
    }

    /// Moves a file to the trash, if there is one. The caller removes the name afterwards in any case: a rename between
    /// two names of one file does nothing.
    ///
    /// # Errors
    /// The process lacks descriptors or memory. The caller keeps the file then, and tries again later.
    pub(in crate::store::segment) async fn move_to_trash(
        &self,
        version: SegmentVersion,
        from: &Dir,
        name: &str,
    ) -> Result<(), DiskError> {
        let Some((trash, shard)) = &self.trash else { return Ok(()) };
        trash.index().lock().note_leaving(*shard, &self.inventory, version);
        let is_noted = || trash.index().lock().item(*shard, version).is_some();
        if !self.skips_trash(version.id) && (is_noted() || !self.is_of_bucket(None)) {
            // Boxed, to keep the futures of all callers small.
            Box::pin(keep(trash, *shard, &self.inventory, version, from, name)).await?;
        }
        Ok(())
    }

    /// Moves the file that has had a path to the trash, unless it is a part of a cut that the trash does not expect.
    pub(in crate::store::segment) async fn move_named_to_trash(
        &self,
        version: SegmentVersion,
        path: &RelativePath,
        from: &Dir,
        name: &str,
    ) -> Result<(), DiskError> {
        if !is_cut_file(path.as_str()) || self.is_expected(version) {
            self.move_to_trash(version, from, name).await?;
        }
        Ok(())
    }

    /// Notes that no more files of a segment come to the trash. `was_open` tells that the store had only an open file.
    pub(in crate::store::segment) fn end_expecting(&self, id: SegmentId, was_open: bool) {
        let Some((trash, shard)) = &self.trash else { return };
        let mut table = trash.index().lock();
        let items =
            table.bins.get(shard).into_iter().flat_map(|bin| bin.items.range(SegmentVersion::all_of(id)));
        let expected = items.filter(|(_, (_, state))| *state == TrashState::Expected);
        for version in expected.map(|(version, _)| *version).collect::<Vec<_>>() {
            if was_open {
                let loss = Loss::Failure("the node may not link its engine's files".to_owned());
                table.lose(*shard, version, loss, Core::current().wall());
            } else {
                table.drop_file(*shard, version);
            }
        }
    }

    /// Returns the bytes of the trash that would give way to a write.
    pub(in crate::store::segment) fn yielding_bytes(&self, reach: Reach) -> u64 {
        let Some((trash, shard)) = &self.trash else { return 0 };
        let table = trash.index().lock();
        let Some(number) = table.bins.get(shard).map(|bin| bin.device) else { return 0 };
        match reach {
            Reach::BeforeReserve => table.unprotected(number).bytes,
            Reach::ToReserve | Reach::IntoReserve => table.devices.get(&number).map_or(0, |of| of.room.bytes),
        }
    }

    /// Asks the trash for the space of a write. Returns false if the trash has nothing that gives way to it.
    pub(in crate::store::segment) fn ask_trash_for(&self, bytes: u64, reach: Reach) -> bool {
        let Some((trash, shard)) = &self.trash else { return false };
        let mut table = trash.index().lock();
        let Some(number) = table.bins.get(shard).map(|bin| bin.device) else { return false };
        let unprotected = table.unprotected(number);
        let Some(device) = table.devices.get_mut(&number) else { return false };
        match reach {
            // The next regular look finds this. The signal of a full disk could make protected versions go.
            Reach::BeforeReserve if unprotected.bytes > 0 => {
                device.refused_part = device.refused_part.max(Some(bytes));
            }
            Reach::ToReserve | Reach::IntoReserve if device.room.bytes > 0 => {
                drop(table);
                self.report_no_space(bytes);
            }
            Reach::BeforeReserve | Reach::ToReserve | Reach::IntoReserve => return false,
        }
        true
    }

    /// Tells the trash that a file of this size could not be created for lack of space.
    pub(in crate::store::segment) fn report_no_space(&self, bytes: u64) {
        let Some((trash, shard)) = &self.trash else { return };
        let mut table = trash.index().lock();
        let Some(number) = table.bins.get(shard).map(|bin| bin.device) else { return };
        table.devices.entry(number).and_modify(|device| device.refused = device.refused.max(Some(bytes)));
        drop(table);
        Core::current().disk_full().set();
    }
}

/// Repeats a step for as long as it lacks descriptors or memory.
async fn after_shortage<T>(step: impl AsyncFn() -> Result<T, DiskError>) -> Result<T, DiskError> {
    loop {
        match step().await {
            Err(error) if error.errno.is_shortage() => sleep(LOG_ROOM_INTERVAL).await,
            done => return done,
        }
    }
}

async fn keep(
    trash: &Trash,
    shard: ShardId,
    held: &Inventory,
    version: SegmentVersion,
    from: &Dir,
    name: &str,
) -> Result<(), DiskError> {
    let found = from.stat_name(name).await;
    let note = {
        let (mut table, now) = trash.index().lock_now();
        let known = table.item(shard, version).map(|(note, _)| note.clone());
        let bytes = match (found, &known) {
            (Err(Errno::NOT_FOUND), _) => return Ok(()),
            (Err(errno), _) if errno.is_shortage() => return Err(failed(Doing::Stat, name)(errno)),
            // An engine has written to the file, which is another version by now.
            (Ok(stat), Some(note)) if stat.bytes != note.bytes => return Ok(()),
            (_, Some(note)) => note.bytes,
            (found, None) => found.map_or(0, |stat| stat.bytes),
        };
        let note = known.unwrap_or_else(|| {
            let note = TrashNote::unnamed(version, TrashCause::Replaced, now, bytes);
            table.expect(shard, note.clone());
            note
        });
        if table.keep_of(&owner_of(shard, &note)) == Nanos(0) {
            table.drop_file(shard, version);
            return Ok(());
        } else if !table.fits(shard, &note) {
            table.lose(shard, version, Loss::Limit, now);
            return Ok(());
        }
        note
    };
    let moved = trash.move_in(shard, version, from, name).await;
    let (mut table, now) = trash.index().lock_now();
    let now_known = table.item(shard, version).cloned();
    match (moved, now_known) {
        (Ok(()), Some((note, _))) => {
            let is_shared = found.is_ok_and(|stat| table.is_held_too(shard, held, &note, stat.inode));
            table.put(shard, note, TrashState::Kept);
            if is_shared {
                table.set_shared(shard, version, true);
            }
        }
        // The trash was emptied meanwhile.
        (Ok(()), None) => {
            table.put(shard, note.clone(), TrashState::Kept);
            table.expect(shard, note);
        }
        // The file has come by another of its names.
        (Err(_), Some((_, TrashState::Kept))) => {}
        (Err(error), _) if error.errno.is_shortage() => return Err(error),
        (Err(error), _) if error.is_disk_full() => table.lose(shard, version, Loss::Space, now),
        (Err(error), _) => table.lose(shard, version, Loss::Failure(error.to_string()), now),
    }
    Ok(())
}
