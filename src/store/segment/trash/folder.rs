//! Folders of the trash on the disk: reads them at a start, writes their notes, and moves files in and reads them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use crate::base::ids::{Nanos, ShardId};
use crate::base::limits::{CHUNK_BYTES, PAGE_ENTRIES_MAX};
use crate::base::log_target;
use crate::uring::{Buffer, Core, Dir, Errno, File, OpenOptions};

use super::clock::{Clock, SAVE_INTERVAL_MAX};
use super::frames::Stored;
use super::index::{Bin, Loss, Table, TrashIndex, TrashState};
use super::migrate::Noted;
use super::note::{TrashCause, TrashNote};
use super::shared::shared_in;
use crate::store::segment::disk::bytes::{create_anew, read_into, write_all};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::locks::Locks;
use crate::store::segment::path::PRIVATE_FOLDER;
use crate::store::segment::private_names::SegmentVersion;

/// Name of the trash in a shard's private folder.
pub const TRASH_FOLDER: &str = "trash";
const NOTES: &str = "notes";
const NOTES_NEW: &str = "notes.new";
/// Number of times that the clock is stored within the time of a file, at least.
const SAVES_MIN: u64 = 64;

/// Trash of a node, as one core uses it. Clones are the same.
#[derive(Clone)]
pub struct Trash(Rc<Inner>);

struct Inner {
    index: TrashIndex,
    /// Locks that allow one write of a shard's notes at a time.
    writing: Locks<ShardId>,
    /// Lock that allows one write of the clock's record at a time.
    saving: Locks<()>,
    /// Shards whose folder and file of notes have durable names.
    named: RefCell<BTreeSet<ShardId>>,
    /// Files that the table has dropped, and that a shortage has kept from being unlinked.
    left: RefCell<Vec<(ShardId, SegmentVersion)>>,
}

impl Trash {
    /// Returns the trash of the calling core.
    #[must_use]
    pub fn new(index: TrashIndex) -> Self {
        Self(Rc::new(Inner {
            index,
            writing: Locks::default(),
            saving: Locks::default(),
            named: RefCell::default(),
            left: RefCell::default(),
        }))
    }

    /// Reads the trash of a shard, once for each start of the node. `beside` is the folder that contains the shard's
    /// private folder. A failure is a problem of the trash, and does not keep the node from starting.
    pub async fn load(&self, shard: ShardId, beside: &str) {
        let _read_again_when_the_shard_opens = self.try_load(shard, beside).await;
    }

    /// Reads a shard's trash again if no files of it are known, and its folder or the whole shard could not be opened.
    ///
    /// # Errors
    /// The process lacks descriptors or memory. The shard must not open then: its first note would replace all others.
    pub async fn load_late(&self, shard: ShardId, beside: &str, was_unopened: bool) -> Result<(), Errno> {
        let is_unknown = |bin: &Bin| bin.items.is_empty() && (bin.was_missing || was_unopened);
        let is_unknown = self.index().lock().bins.get(&shard).is_none_or(is_unknown);
        if is_unknown { self.try_load(shard, beside).await } else { Ok(()) }
    }

    /// Reads the trash of a shard. After a shortage, the table has nothing of it.
    async fn try_load(&self, shard: ShardId, beside: &str) -> Result<(), Errno> {
        let device = self.watch_device(beside).await;
        if device.is_err() {
            self.index().lock().add_device(u64::MAX, beside, None);
        }
        self.index().lock().add_bin(shard, beside, device.unwrap_or(u64::MAX));
        let read = match device {
            Err(errno) if errno.is_shortage() => Err(failed(Doing::Open, beside)(errno)),
            Ok(_) | Err(_) => self.read_folder(shard).await,
        };
        let Err(error) = read else { return Ok(()) };
        if error.errno.is_shortage() || (error.doing, error.errno) == (Doing::Open, Errno::NOT_FOUND) {
            self.index().lock().bins.entry(shard).and_modify(|bin| bin.was_missing = true);
        } else {
            self.index().lock().report(shard, Loss::Failure(error.to_string()), Core::current().wall());
        }
        if error.errno.is_shortage() { Err(error.errno) } else { Ok(()) }
    }

    /// Adds the file system of a folder to those on which the node writes. Returns its device number.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn watch_device(&self, path: &str) -> Result<u64, Errno> {
        let dir = Dir::open_root(path).await?;
        let number = dir.stat().await?.device;
        let space = dir.space().await?;
        self.index().lock().add_device(number, path, Some(space));
        Ok(number)
    }

    /// Writes the notes of those shards of this core whose files have many notes without use, or lack a new rule.
    pub async fn tidy(&self, is_own: &dyn Fn(ShardId) -> bool) {
        let stale: Vec<ShardId> = {
            let (mut table, _) = self.index().lock_now();
            let Table { rules, bins, clock, .. } = &mut *table;
            let usual = rules.keep.as_secs();
            let own = bins.iter_mut().filter(|(shard, _)| is_own(**shard));
            Vec::from_iter(own.filter_map(|(shard, bin)| {
                let longest =
                    bin.history.buckets.values().filter_map(|rules| rules.keep).fold(usual, u64::max);
                bin.history.end_holds(clock);
                if !bin.history.is_unused() {
                    bin.history.tidy(clock.lowest_within(Nanos(longest.saturating_mul(Nanos::SECOND.0))).0);
                }
                (bin.is_stale() || bin.history.is_urgent).then_some(*shard)
            }))
        };
        for shard in stale {
            let _turn = self.0.writing.lock(shard).await;
            if let Err(error) = self.write_notes(shard).await {
                // The next file that comes reports the failure.
                tracing::debug!(
                    target: log_target::SEGMENT, %error, %shard, "the notes of the trash are not written anew"
                );
            }
        }
    }

    /// Makes the ranges of a shard durable, with their notes. After a failure, a crash leaves a gap.
    pub(super) async fn save_history(&self, shard: ShardId) {
        let _turn = self.0.writing.lock(shard).await;
        let has_grown = self.index().lock().bins.get(&shard).is_some_and(|bin| bin.history.has_grown);
        if has_grown
            && let Err(error) = self.write_notes(shard).await
            && !error.errno.is_shortage()
        {
            let loss = if error.is_disk_full() { Loss::Space } else { Loss::Failure(error.to_string()) };
            self.index().lock().report(shard, loss, Core::current().wall());
        }
    }

    /// Writes the notes of a shard anew, if the file may have notes that the table lacks.
    #[cfg(feature = "server")]
    pub(super) async fn write_distrusted_notes(&self, shard: ShardId) -> Result<(), DiskError> {
        let _turn = self.0.writing.lock(shard).await;
        let is_distrusted = self.index().lock().bins.get(&shard).is_some_and(|bin| bin.is_distrusted);
        if is_distrusted { self.write_notes(shard).await } else { Ok(()) }
    }

    /// Returns the table that all cores share.
    #[must_use]
    pub fn index(&self) -> &TrashIndex {
        &self.0.index
    }

    /// Reads up to one chunk of a file in the trash. The bytes are not verified.
    ///
    /// # Errors
    /// `NOT_FOUND` if the trash does not have the file, or the kernel's error.
    pub async fn read(&self, shard: ShardId, version: SegmentVersion, offset: u64) -> Result<Vec<u8>, Errno> {
        let file = self.folder(shard).await?.open(&version.to_string(), OpenOptions::default()).await?;
        let left = file.stat().await?.bytes.saturating_sub(offset);
        let bytes = usize::try_from(left).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        if bytes == 0 {
            return Ok(Vec::new());
        }
        let (count, buffer) = file.read_at(Buffer::heap(bytes), 0..bytes, offset).await;
        Ok(buffer.memory()[..count?].to_vec())
    }

    /// Renames a file into the trash, after its note is durable. Notes that have come meanwhile share the flush.
    pub(super) async fn move_in(
        &self,
        shard: ShardId,
        version: SegmentVersion,
        from: &Dir,
        name: &str,
    ) -> Result<(), DiskError> {
        // A write in progress may have this note, so the look comes after the lock.
        let turn = self.0.writing.lock(shard).await;
        let is_unwritten =
            self.index().lock().bins.get(&shard).is_some_and(|bin| bin.unwritten.contains(&version));
        if is_unwritten {
            self.write_notes(shard).await?;
        }
        drop(turn);
        let folder = self.folder(shard).await.map_err(failed(Doing::Open, TRASH_FOLDER))?;
        from.rename(name, &folder, &version.to_string()).await.map_err(failed(Doing::Rename, name))
    }

    pub(super) fn left(&self) -> &RefCell<Vec<(ShardId, SegmentVersion)>> {
        &self.0.left
    }

    pub(super) async fn folder(&self, shard: ShardId) -> Result<Dir, Errno> {
        self.private(shard).await?.open_dir(TRASH_FOLDER).await
    }

    async fn private(&self, shard: ShardId) -> Result<Dir, Errno> {
        let beside = self.index().lock().bins.get(&shard).map(|bin| bin.beside.clone());
        Dir::open_root(&format!("{}/{PRIVATE_FOLDER}", beside.ok_or(Errno::NOT_FOUND)?)).await
    }

    async fn read_folder(&self, shard: ShardId) -> Result<(), DiskError> {
        let folder = self.folder(shard).await.map_err(failed(Doing::Open, TRASH_FOLDER))?;
        let mut bytes = Vec::new();
        let read = match folder.open(NOTES, OpenOptions::default()).await {
            Ok(file) => read_into(&file, NOTES, &mut bytes).await,
            Err(errno) => Err(failed(Doing::Open, NOTES)(errno)),
        };
        if read.as_ref().is_err_and(|error| error.errno.is_shortage()) {
            return read;
        }
        let Stored { mut notes, history, frames, has_damage } = Stored::decode(&bytes);
        let kept = match kept_in(&folder, &mut notes).await {
            Err(error) if error.errno.is_shortage() => return Err(error),
            kept => kept,
        };
        self.index().lock().bins.entry(shard).and_modify(|bin| {
            bin.stored = frames;
            bin.history = history;
            bin.is_distrusted |= (has_damage || read.is_err()) && !bin.history.is_unused();
            if has_damage || read.is_err() {
                bin.unsure_since = Some(Core::current().wall());
            }
        });
        let kept = kept?;
        let shared = shared_in(&folder, &kept).await;
        kept.into_iter().for_each(|note| self.index().lock().put(shard, note, TrashState::Kept));
        shared.into_iter().for_each(|version| self.index().lock().set_shared(shard, version, true));
        // The store may still have some of these files.
        notes.into_values().for_each(|note| self.index().lock().put(shard, note, TrashState::Dropped));
        read
    }

    /// Makes all notes of a shard durable. The caller holds the shard's lock.
    async fn write_notes(&self, shard: ShardId) -> Result<(), DiskError> {
        // The ranges are taken first, so that each note in them is written before them.
        let (unwritten, noted, is_stale) = {
            let mut table = self.index().lock();
            let Some(bin) = table.bins.get_mut(&shard) else { return Ok(()) };
            let is_stale = bin.is_stale();
            bin.is_distrusted = false;
            bin.history.has_grown = false;
            bin.history.is_urgent = false;
            (std::mem::take(&mut bin.unwritten), bin.history.noted.clone(), is_stale)
        };
        let written = self.store_notes(shard, &unwritten, &noted, is_stale).await;
        if written.is_err() {
            self.index().lock().bins.entry(shard).and_modify(|bin| {
                bin.is_distrusted = true;
                bin.history.has_grown = !bin.history.is_unused();
                bin.unwritten.extend(unwritten);
            });
        }
        written
    }

    async fn store_notes(
        &self,
        shard: ShardId,
        unwritten: &BTreeSet<SegmentVersion>,
        noted: &Noted,
        is_stale: bool,
    ) -> Result<(), DiskError> {
        let private = self.private(shard).await.map_err(failed(Doing::Open, PRIVATE_FOLDER))?;
        let folder = private.make_dir(TRASH_FOLDER).await.map_err(failed(Doing::Create, TRASH_FOLDER))?;
        let options = OpenOptions { write: true, create: true, ..OpenOptions::default() };
        let file = folder.open(NOTES, options).await.map_err(failed(Doing::Create, NOTES))?;
        let found = file.stat().await.map_err(failed(Doing::Stat, NOTES))?;
        // An empty file is new, or somebody has removed the one before. A file with a second name may be a segment
        // (kernel-notes/fsync-and-rename.md).
        let is_anew = is_stale || found.bytes == 0 || found.links > 1;
        if is_anew {
            let new = create_anew(&folder, NOTES_NEW).await?;
            let count = self.write_every_note(shard, noted, &new).await?;
            folder.rename(NOTES_NEW, &folder, NOTES).await.map_err(failed(Doing::Rename, NOTES_NEW))?;
            self.index().lock().bins.entry(shard).and_modify(|bin| bin.stored = count);
        } else {
            self.append(shard, unwritten, noted, &file, found.bytes).await?;
        }
        if is_anew || !self.0.named.borrow().contains(&shard) {
            folder.sync().await.map_err(failed(Doing::SyncFolder, TRASH_FOLDER))?;
            private.sync().await.map_err(failed(Doing::SyncFolder, PRIVATE_FOLDER))?;
            self.0.named.borrow_mut().insert(shard);
        }
        Ok(())
    }

    async fn append(
        &self,
        shard: ShardId,
        versions: &BTreeSet<SegmentVersion>,
        noted: &Noted,
        file: &File,
        mut end: u64,
    ) -> Result<(), DiskError> {
        let mut rest = versions.iter().peekable();
        let mut count = self.index().lock().bins.get(&shard).map_or(0, |bin| bin.stored);
        while rest.peek().is_some() {
            let mut bytes = Vec::new();
            {
                let table = self.index().lock();
                let page = rest.by_ref().take(PAGE_ENTRIES_MAX);
                for (note, _) in page.filter_map(|version| table.item(shard, *version)) {
                    note.encode(&mut bytes);
                    count += 1;
                }
            }
            write_all(file, NOTES, &bytes, end).await?;
            end += bytes.len() as u64;
        }
        if let Some(bytes) = self.encode_history(shard, noted, false, &mut count) {
            write_all(file, NOTES, &bytes, end).await?;
        }
        self.index().lock().bins.entry(shard).and_modify(|bin| bin.stored = count);
        file.sync_segment().await.map_err(failed(Doing::SyncData, NOTES))
    }

    /// Writes all notes of a shard to an empty file, durably. Returns the number of frames.
    async fn write_every_note(&self, shard: ShardId, noted: &Noted, file: &File) -> Result<usize, DiskError> {
        let mut after = None;
        let mut end = 0;
        let mut count = 0;
        let mut has_more = true;
        while has_more {
            let mut bytes = Vec::new();
            let from = after;
            has_more = self.index().look_after(shard, from, &mut |note, _| {
                note.encode(&mut bytes);
                (after, count) = (Some(note.version), count + 1);
                count % PAGE_ENTRIES_MAX != 0
            });
            write_all(file, NOTES_NEW, &bytes, end).await?;
            end += bytes.len() as u64;
        }
        if let Some(bytes) = self.encode_history(shard, noted, true, &mut count) {
            write_all(file, NOTES_NEW, &bytes, end).await?;
        }
        file.sync_segment().await.map_err(failed(Doing::SyncData, NOTES_NEW))?;
        Ok(count)
    }

    /// Returns the frames that follow `count` others: the rules of all buckets or of the changed ones, and the ranges.
    ///
    /// The rules are read last, because a note may have been forgotten while the others were written.
    fn encode_history(
        &self,
        shard: ShardId,
        noted: &Noted,
        is_whole: bool,
        count: &mut usize,
    ) -> Option<Vec<u8>> {
        let mut table = self.index().lock();
        let history = &mut table.bins.get_mut(&shard)?.history;
        let changed = std::mem::take(&mut history.unwritten);
        if history.is_unused() {
            return None;
        }
        let mut bytes = Vec::new();
        for (name, rules) in history.buckets.iter().filter(|(name, _)| is_whole || changed.contains(*name)) {
            rules.encode(name, &mut bytes);
            *count += 1;
        }
        history.still_true(noted).encode(*count, &mut bytes);
        *count += 1;
        Some(bytes)
    }
}

impl Trash {
    /// Calls `store` with the record from which a later process knows the ages, if one is due or the node stops.
    pub(crate) async fn save_clock(
        &self,
        is_last: bool,
        store: impl AsyncFnOnce(Vec<u8>) -> Result<(), Errno>,
    ) {
        let _turn = self.0.saving.lock(()).await;
        let Some(record) = self.index().take_clock_record(is_last) else { return };
        if let Err(errno) = store(record).await {
            tracing::debug!(target: log_target::SEGMENT, %errno, "the ages of the trash are not stored");
            self.index().lock().clock.note_failure();
        }
    }
}

impl TrashIndex {
    /// Goes on with the ages of an earlier process. Returns false if its record is damaged.
    pub(crate) fn resume_clock(&self, record: &[u8]) -> bool {
        Clock::decode(record).map(|clock| self.lock().clock = clock).is_some()
    }

    /// Lets the time of those notes and holds begin whose readings the clock does not know.
    pub(crate) fn cover_readings(&self) {
        let (mut table, _) = self.lock_now();
        let Table { bins, clock, .. } = &mut *table;
        let notes = bins.values().flat_map(|bin| bin.items.values().map(|(note, _)| note.at));
        clock.cover(notes.chain(bins.values().flat_map(|bin| bin.history.held_since())));
    }

    /// Returns the running time since each of these names was first given for the shard. Its other names are forgotten.
    pub(crate) fn ages_of(&self, shard: ShardId, names: &[String]) -> Vec<Nanos> {
        let keys = Vec::from_iter(names.iter().map(|name| u64::from(crc32fast::hash(name.as_bytes()))));
        self.lock_now().0.clock.set_timers(shard.0.into(), &keys)
    }

    fn take_clock_record(&self, is_last: bool) -> Option<Vec<u8>> {
        let (mut table, _) = self.lock_now();
        let has_ages = table.has_ages();
        let interval = match (is_last, has_ages) {
            (true, _) => Nanos(0),
            (false, true) => {
                Nanos(Nanos::from(table.rules.keep).0 / SAVES_MIN).clamp(Nanos::SECOND, SAVE_INTERVAL_MAX)
            }
            (false, false) => SAVE_INTERVAL_MAX,
        };
        (has_ages || table.clock.needs_record()).then(|| table.clock.take_record(interval))?
    }
}

/// Returns the notes of the files in a trash's folder, and takes them out of `notes`.
async fn kept_in(
    folder: &Dir,
    notes: &mut BTreeMap<SegmentVersion, TrashNote>,
) -> Result<Vec<TrashNote>, DiskError> {
    let mut kept = Vec::new();
    for name in folder.list().await.map_err(failed(Doing::List, TRASH_FOLDER))? {
        let version = std::str::from_utf8(&name.bytes).ok().and_then(SegmentVersion::parse);
        let Some(version) = version.filter(|_| !name.is_dir && !name.is_special) else { continue };
        kept.push(match notes.remove(&version) {
            Some(note) => note,
            None => match folder.stat_name(&version.to_string()).await {
                Ok(stat) => TrashNote::unnamed(version, TrashCause::Deleted, stat.changed, stat.bytes),
                Err(errno) if errno.is_shortage() => return Err(failed(Doing::Stat, TRASH_FOLDER)(errno)),
                Err(_) => continue,
            },
        });
    }
    Ok(kept)
}

impl fmt::Debug for Trash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trash({:?})", self.index().status())
    }
}
