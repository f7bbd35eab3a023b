//! One shard's segments on this disk. [`Store`] owns all files and tables that belong to them.
//!
//! The modules above hold clones of one `Store`, and all clones live on one core. The store guarantees:
//! - Every file under a segment's final name was verified.
//! - Every held segment has a durable record.
//! - Only one process uses the store at a time.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::{Rc, Weak};

use crate::digest::Kernel;
use crate::ids::{Digest, SegmentId, ShardId};
use crate::limits::{PAGE_ENTRIES_MAX, SEGMENT_BYTES_DIRECT_MIN, STORE_OPERATIONS_MAX};
use crate::uring::{Convoy, Core, Dir, Errno, File, FirstName, Notify, OpenOptions, Reserve, WriteScheduler};

use super::attributes::AttributeSource;
use super::disk::folder_sync::FolderSync;
use super::disk::identity::Identity;
use super::disk_error::{DiskError, Doing, failed};
use super::drafts::DraftFolder;
use super::file::chunked::is_resident;
use super::file::lanes::Lanes;
use super::file::stat::absent;
use super::handover::Handover;
use super::hooks::Hooks;
#[cfg(feature = "sim")]
use super::hooks::{Edge, Sabotage, Verdict};
use super::inventory::file::Inventory;
use super::inventory::record::{Ownership, Record};
use super::inventory::table::RecordState;
use super::inventory::unsynced::Pins;
use super::locks::Locks;
use super::modes::Modes;
use super::path::{PRIVATE_FOLDER, RelativePath, folders_above, parent_folder};
use super::pins::listing::PinListing;
use super::pins::unregistered::Drafts;
use super::private_names::SegmentVersion;
use super::staging::staging_file::Staging;
#[cfg(feature = "sim")]
use super::step::Step;
use super::trash::Trash;

/// Options of a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Absolute path of the folder that contains the segments.
    pub segments_root: String,
    /// Absolute path of the folder that contains the private folder `.ringway`. The private folder is created if it is
    /// absent. On a replica it has to be on the file system of the segments.
    pub private: String,
    /// Owner of the names below `segments_root`.
    pub ownership: Ownership,
    /// Whether to use direct I/O where the file system supports it.
    pub direct: bool,
    /// Digest kernel.
    pub kernel: Kernel,
    /// Write scheduler of the device, which admits the writes of chunks as bulk.
    pub scheduler: WriteScheduler,
    /// Boot id of the machine (/proc/sys/kernel/random/boot_id). Data that an earlier boot staged is hashed again.
    pub boot: [u8; 16],
    /// Whether `Store::remove` also removes the engine's own file, if it is the one that was registered.
    pub removes_engine_files: bool,
    /// Returns whether Ringway itself has written the file of a path, so that its origin removes it in any case.
    pub is_owned: fn(&str) -> bool,
    /// Number of records up to which the store looks at all files before it opens.
    pub looks_first: usize,
    /// Whether a storage engine may write to the segments' folders, also before it registers its first file here.
    pub may_have_engine: bool,
    /// Whether a version that loses its name to a newer one is kept until `Store::remove` is called for it.
    pub keeps_replaced: bool,
    /// Lets one job create and write each small new segment. Where an engine may own names, files need temporary ones.
    pub whole_files: Option<FirstName>,
}

/// Version of a segment that is wanted on this node, as the manifest describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Want {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the file below the segments' root.
    pub path: RelativePath,
    /// Length in bytes.
    pub len: u64,
    /// Root of the content.
    pub root: Digest,
}

/// Segment that is held and verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Held {
    /// Id of the segment.
    pub id: SegmentId,
    /// Root of the content.
    pub root: Digest,
    /// Length in bytes.
    pub len: u64,
}

/// Ways in which file content moves on this node. The status reports them, so that no fallback is silent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Paths {
    /// Whether direct I/O was requested.
    pub direct_asked: bool,
    /// Whether direct I/O is in use. This is false once the file system has refused it.
    pub direct: bool,
    /// Whether hard links to the engine's files can be made. This is false once the file system has refused one.
    pub links: bool,
}

/// One shard's segments on this disk. Clones are the same store.
#[derive(Clone)]
pub struct Store(pub(super) Rc<Inner>);

/// State that all parts of this module share.
pub(super) struct Inner {
    pub(super) options: StoreOptions,
    /// Directory of the segments. It is opened again if somebody has removed it and made another one.
    pub(super) segments: RefCell<Dir>,
    pub(super) folders: PrivateFolders,
    pub(super) inventory: Inventory,
    pub(super) pin_listing: PinListing,
    /// Versions that have data in `staging/`.
    pub(super) staged: RefCell<BTreeSet<SegmentVersion>>,
    /// Open files of the engine for which no link could be made.
    pub(super) held_open: RefCell<BTreeMap<SegmentId, File>>,
    /// Names of drafts in `pins/`, including those that are about to be created. A draft of this process has the path
    /// for which it was digested.
    pub(super) draft_names: RefCell<BTreeMap<String, Option<RelativePath>>>,
    /// Engine files that were digested and have no segment yet.
    pub(super) drafts: RefCell<BTreeMap<(RelativePath, Digest), Drafts>>,
    /// Drafts of streamed puts.
    pub(super) streamed: DraftFolder,
    /// Staging files that cannot be trusted after a failed fsync, and that could not be removed.
    pub(super) distrusted: RefCell<BTreeSet<SegmentVersion>>,
    /// Records of files that are durable under their final names but could not be recorded. Only the record is missing.
    pub(super) unrecorded: RefCell<BTreeMap<SegmentId, Record>>,
    /// Locks that allow one landing at a time for each segment.
    pub(super) claims: Locks<SegmentId>,
    /// Landings in progress.
    pub(super) landings: RefCell<BTreeMap<SegmentId, Weak<Staging>>>,
    /// Locks that allow one operation at a time on each final name.
    pub(super) names: Locks<RelativePath>,
    /// Segments whose next landing brings a file of this node's own engine.
    pub(super) engine_files: RefCell<BTreeSet<SegmentId>>,
    /// Segments whose files were found gone or changed, and that nobody has taken yet.
    pub(super) found_damaged: RefCell<BTreeSet<SegmentId>>,
    pub(super) damage_found: Notify,
    pub(super) repairs_ended: Cell<bool>,
    /// Value of which each digest of an engine's file holds a clone.
    pub(super) digesting: Rc<()>,
    /// Files on their way to the flush that makes them drafts.
    pub(super) drafting: Convoy,
    pub(super) lanes: Lanes,
    /// Whether an engine writes to the folders here. It may be about to use an empty one.
    pub(super) has_engine: Cell<bool>,
    /// Folders in which an engine has had files, each with a slash at its end.
    pub(super) engine_folders: RefCell<BTreeSet<String>>,
    /// Files whose flush has failed, by their device and inode.
    pub(super) unflushed: RefCell<BTreeMap<(u64, u64), Unflushed>>,
    /// Whether the caller removes folders and sets their modes.
    pub(super) leaves_folders: Cell<bool>,
    /// Lock that is held while empty folders are removed.
    pub(super) folder_removal: Locks<()>,
    /// Folders below the segments' root whose own names are durable.
    pub(super) durable_folders: RefCell<BTreeSet<String>>,
    pub(super) direct_refused: Cell<bool>,
    pub(super) links_refused: Cell<bool>,
    /// Number of segments at the time when the index of `pins/` was last full.
    pub(super) pins_full_at: Cell<Option<usize>>,
    /// Reserve of the file system, if the store keeps it.
    pub(super) reserve: OnceCell<Rc<Reserve>>,
    pub(super) rename_flags_refused: Cell<bool>,
    /// Permissions of the files and folders that get a final name. Unset if only the process may use them.
    pub(super) modes: OnceCell<Modes>,
    /// Wanted segments whose paths had a file, from which they take their permissions.
    pub(super) occupied: RefCell<BTreeSet<SegmentId>>,
    pub(super) attributes: AttributeSource,
    pub(super) handover: Handover,
    /// Trash for removed files, and the shard as which the store uses it.
    pub(super) trash: Option<(Trash, ShardId)>,
    pub(super) hooks: Hooks,
}

/// Identity of a file whose flush has failed, and the root of what the page cache had of it, if that is known.
type Unflushed = (Identity, Option<Digest>);

/// Private folders of the store, inside of `.ringway`.
pub(super) struct PrivateFolders {
    pub(super) private: Dir,
    pub(super) staging: Dir,
    pub(super) pins: Dir,
    pub(super) pins_sync: FolderSync,
    pub(super) checkpoints: Dir,
    pub(super) digests: Dir,
    pub(super) quarantine: Dir,
    /// Lock file. The store holds the lock for as long as it exists.
    pub(super) _lock: File,
}

impl PrivateFolders {
    pub(super) fn pins(&self) -> Pins {
        Pins { folder: self.pins.clone(), sync: self.pins_sync.clone() }
    }
}

impl Store {
    /// Returns whether this version of the segment is held and verified.
    #[must_use]
    pub fn is_held(&self, id: SegmentId, root: Digest) -> bool {
        self.0.inventory.table().held(id).is_some_and(|record| record.root == root)
    }

    /// Returns those of `listed` that a start has to settle. The others are held under their paths, and nothing of
    /// them is staged. `listed` ascends by id, and `key` returns the id, the root and the path of each.
    pub fn unsettled_among<T>(
        &self,
        listed: impl Iterator<Item = T>,
        key: impl Fn(&T) -> (SegmentId, Digest, &str),
    ) -> Vec<T> {
        let (table, staged) = (self.0.inventory.table(), self.0.staged.borrow());
        let mut known = table.after(None).peekable();
        let mut is_settled = |(id, root, path): (SegmentId, Digest, &str)| {
            while known.next_if(|(record, _)| record.id < id).is_some() {}
            known.peek().is_some_and(|(record, state)| {
                *state == RecordState::Held
                    && (record.id, record.root, record.path.as_str()) == (id, root, path)
            }) && (staged.is_empty() || staged.range(SegmentVersion::all_of(id)).next().is_none())
        };
        listed.filter(|one| !is_settled(key(one))).collect()
    }

    /// Returns the record of a segment that is held.
    #[must_use]
    pub fn record(&self, id: SegmentId) -> Option<Record> {
        self.0.inventory.table().held(id).cloned()
    }

    /// Returns the id of the version that is recorded for a path, whether it is held or suspect.
    #[must_use]
    pub fn id_at(&self, path: &RelativePath) -> Option<SegmentId> {
        self.0.inventory.table().at_path(path).map(|(record, _)| record.id)
    }

    /// Returns all held segments in the order of their ids. The iterator may be used across waits. It may or may not
    /// show changes that are made meanwhile.
    pub fn held(&self) -> impl Iterator<Item = Held> + use<> {
        self.held_after(None)
    }

    /// Returns the first held segment after an id.
    #[must_use]
    pub fn next_held(&self, after: Option<SegmentId>) -> Option<SegmentId> {
        let table = self.0.inventory.table();
        let held = table.after(after).find(|(_, standing)| *standing == RecordState::Held);
        held.map(|(record, _)| record.id)
    }

    /// Returns the last recorded segment, and the number of records. `None` if there are none.
    #[must_use]
    pub fn last_and_count(&self) -> Option<(SegmentId, u64)> {
        let table = self.0.inventory.table();
        let last = table.after(None).next_back()?.0.id;
        Some((last, table.len() as u64))
    }

    /// Frees the unused memory among the records. The call blocks the core for a pass over all of them.
    pub(crate) fn pack_records(&self) {
        self.0.inventory.pack();
    }

    /// Returns the held segments after an id.
    pub fn held_after(&self, mut after: Option<SegmentId>) -> impl Iterator<Item = Held> + use<> {
        let store = self.clone();
        let mut page: Vec<Held> = Vec::new();
        let mut ended = false;
        std::iter::from_fn(move || {
            if page.is_empty() && !ended {
                (page, after) = store.held_page(after);
                page.reverse();
                ended = page.is_empty();
            }
            page.pop()
        })
    }

    /// Returns the next held segments after `after`, and the id to continue from. Suspect segments are skipped.
    fn held_page(&self, mut after: Option<SegmentId>) -> (Vec<Held>, Option<SegmentId>) {
        let table = self.0.inventory.table();
        let mut page = Vec::new();
        for (record, standing) in table.after(after) {
            after = Some(record.id);
            if standing == RecordState::Held {
                page.push(Held { id: record.id, root: record.root, len: record.len });
            }
            if page.len() == PAGE_ENTRIES_MAX {
                break;
            }
        }
        (page, after)
    }

    /// Returns whether the same content is held under a name that belongs to Ringway.
    #[must_use]
    pub fn has_content(&self, root: Digest, len: u64) -> bool {
        let table = self.0.inventory.table();
        table.with_root(root).any(|record| record.len == len && record.owner == Ownership::Ours)
    }

    /// Returns whether any data of this version is staged.
    #[must_use]
    pub fn is_staged(&self, id: SegmentId, root: Digest) -> bool {
        self.0.staged.borrow().contains(&SegmentVersion { id, root })
    }

    /// Returns the absolute paths where the file of a held version may be, and its identity when it was verified. A
    /// file with another identity is another file. For an engine's file, the pin comes first.
    #[must_use]
    pub fn places_of(&self, id: SegmentId, root: Digest) -> Option<(Vec<String>, Identity)> {
        let record = self.record(id).filter(|record| record.root == root)?;
        let named = format!("{}/{}", self.0.options.segments_root, record.path);
        let pin =
            || format!("{}/{PRIVATE_FOLDER}/pins/{}", self.0.options.private, SegmentVersion { id, root });
        let places = match record.owner {
            Ownership::Engine => {
                let held = self.0.held_open.borrow().get(&id).map(File::descriptor_path);
                [pin(), named].into_iter().chain(held).collect()
            }
            // An engine may have put its next file under the name of a deleted segment that is kept for readers.
            Ownership::Ours if self.0.may_be_pinned(&record.version()) => vec![pin(), named],
            Ownership::Ours => vec![named],
        };
        Some((places, record.identity))
    }

    /// Returns the versions that are partly staged and are not being landed now.
    #[must_use]
    pub fn staged(&self) -> Vec<SegmentVersion> {
        let landings = self.0.landings.borrow();
        self.0.staged.borrow().iter().filter(|version| !landings.contains_key(&version.id)).copied().collect()
    }

    /// Writes the records that are still to be written, before the store is closed.
    pub async fn write_records(&self) {
        self.0.inventory.sync_files(&self.0.folders.pins()).await;
        self.0.inventory.write_later(&self.0.folders.pins_sync).await;
    }

    /// Returns the number of free bytes on the file system.
    ///
    /// # Errors
    /// The error of the kernel.
    pub async fn available_bytes(&self) -> Result<u64, DiskError> {
        let space = self.0.folders.staging.space().await.map_err(failed(Doing::Stat, "staging"))?;
        Ok(space.available)
    }

    /// Returns the owner of the names that new files get.
    #[must_use]
    pub fn ownership(&self) -> Ownership {
        self.0.options.ownership
    }

    /// Returns the digest kernel in use.
    #[must_use]
    pub fn kernel(&self) -> Kernel {
        self.0.options.kernel
    }

    /// Returns how file content moves on this node.
    #[must_use]
    pub fn paths(&self) -> Paths {
        let direct_asked = self.0.options.direct;
        let direct = direct_asked && !self.0.direct_refused.get();
        Paths { direct_asked, direct, links: !self.0.links_refused.get() }
    }

    /// Calls `watch` before and after every step of landing. A step that `watch` stops never continues.
    #[cfg(feature = "sim")]
    pub fn watch(&self, watch: impl Fn(Step, Edge) -> Verdict + 'static) {
        self.0.hooks.watch(watch);
    }

    /// Injects a fault.
    #[cfg(feature = "sim")]
    pub fn sabotage(&self, sabotage: Sabotage) {
        self.0.hooks.sabotage(sabotage);
    }
}

impl Inner {
    pub(super) fn segments(&self) -> Dir {
        self.segments.borrow().clone()
    }

    /// Returns whether a file of `len` bytes is written and read with direct I/O.
    pub(super) fn goes_direct(&self, len: u64) -> bool {
        self.options.direct && !self.direct_refused.get() && len >= SEGMENT_BYTES_DIRECT_MIN
    }

    /// Disables direct I/O. From now on all content goes through the page cache.
    pub(super) fn note_direct_refused(&self) {
        if !self.direct_refused.replace(true) {
            let root = &self.options.segments_root;
            tracing::warn!(
                root,
                "the file system refuses O_DIRECT: content goes through the page cache; \
                ext4 and XFS take it, and `direct = false` under [transfer] says not to ask"
            );
        }
    }

    /// Opens a file of `len` bytes, with direct I/O if that is enabled and worthwhile. Returns whether it uses direct
    /// I/O.
    pub(super) async fn open_direct(
        &self,
        folder: &Dir,
        path: &str,
        len: u64,
        options: OpenOptions,
    ) -> Result<(File, bool), Errno> {
        if self.goes_direct(len) {
            match folder.open(path, OpenOptions { direct: true, ..options }).await {
                Ok(file) => return Ok((file, true)),
                // EINVAL is also the error for a file that is not regular. The second attempt tells the two apart.
                Err(Errno::INVALID) => {}
                Err(errno) => return Err(errno),
            }
            let file = folder.open(path, options).await?;
            self.note_direct_refused();
            return Ok((file, false));
        }
        Ok((folder.open(path, options).await?, false))
    }

    /// Opens a file as `open_direct` does, unless the page cache has its content.
    pub(super) async fn open_to_read(
        &self,
        folder: &Dir,
        path: &str,
        len: u64,
        may_be_resident: bool,
    ) -> Result<(File, bool), Errno> {
        // The second open falls to the file that waits for the disk anyway.
        if may_be_resident && self.goes_direct(len) {
            let file = folder.open(path, OpenOptions::default()).await?;
            if is_resident(&file, len).await {
                return Ok((file, false));
            }
        }
        self.open_direct(folder, path, len, OpenOptions::default()).await
    }

    /// Opens the folder of a path, if it exists.
    pub(super) async fn folder_of(&self, path: &RelativePath) -> Result<Dir, Errno> {
        match path.folder() {
            "" => Ok(self.segments()),
            folder => self.segments().open_dir(folder).await,
        }
    }

    /// Opens a folder, creates it if it is absent, and makes its own name durable. Otherwise a power cut could remove a
    /// new folder, and with it a staged file that was just renamed into it.
    pub(super) async fn make_folder(&self, folder: &str) -> Result<Dir, DiskError> {
        let at = self.open_or_make_folder(folder).await?;
        self.sync_above(folder).await?;
        Ok(at)
    }

    /// Opens a folder, and creates it if it is absent. The caller makes its name durable with `sync_above`.
    pub(super) async fn open_or_make_folder(&self, folder: &str) -> Result<Dir, DiskError> {
        // The caller has locked its name in the folder, so no removal begins after this one has ended.
        drop(self.folder_removal.lock(()).await);
        let mut at = match folder {
            "" => return self.segments().open_dir(".").await.map_err(failed(Doing::Open, folder)),
            _ => self.segments().open_dir(folder).await,
        };
        if matches!(at, Err(Errno::NOT_FOUND)) {
            // The folder may have been durable, and may have been removed since.
            self.forget_durable(folder);
            at = self.make_all(folder).await;
        }
        at.map_err(failed(Doing::Create, folder))
    }

    /// Creates a folder below the nearest one that exists.
    async fn make_all(&self, folder: &str) -> Result<Dir, Errno> {
        let (mut at, mut found) = (self.segments(), parent_folder(folder));
        while !found.is_empty() {
            match at.open_dir(found).await {
                Ok(dir) => {
                    at = dir;
                    break;
                }
                Err(_) => found = parent_folder(found),
            }
        }
        for path in folders_above(folder).chain([folder]).filter(|path| path.len() > found.len()) {
            at = self.make_one(&at, path).await?;
        }
        Ok(at)
    }

    /// Forgets that a folder, the folders above it and the folders below it are durable.
    pub(super) fn forget_durable(&self, folder: &str) {
        let mut durable = self.durable_folders.borrow_mut();
        // The sign after the slash is the zero.
        durable.extract_if(format!("{folder}/")..format!("{folder}0"), |_| true).for_each(drop);
        for near in folders_above(folder).chain([folder]) {
            durable.remove(near);
        }
    }

    /// Makes the names in a folder durable, and the folder's own name.
    pub(super) async fn sync_folder(&self, folder: &str) -> Result<(), DiskError> {
        self.sync_one(folder).await?;
        self.sync_above(folder).await
    }

    /// Makes durable that a name exists, or that it does not, before the record or intent of it is dropped. A kill may
    /// have come between a rename or a removal and its fsync. A power cut would then bring back a file that no record
    /// knows.
    pub(super) async fn keep_name(&self, path: &RelativePath) -> Result<(), DiskError> {
        let mut folder = path.folder();
        loop {
            match self.sync_folder(folder).await {
                Err(error) if !folder.is_empty() => absent::<()>(error.errno, error.doing, folder)?,
                synced => return synced,
            };
            folder = parent_folder(folder);
        }
    }

    /// Makes a folder's own name and the names above it durable, from the bottom up, unless they are known to be
    /// durable. A folder that an earlier attempt created and did not sync is not known to be durable.
    pub(super) async fn sync_above(&self, folder: &str) -> Result<(), DiskError> {
        for above in self.unsynced_above(folder) {
            self.sync_one(above).await?;
        }
        self.note_durable(folder);
        Ok(())
    }

    /// Returns the folders whose syncs make the name of a folder durable, from the bottom up.
    pub(super) fn unsynced_above<'a>(&self, folder: &'a str) -> impl Iterator<Item = &'a str> {
        self.not_durable(folder).map(parent_folder)
    }

    /// Returns a folder and those above it, up to the first one whose name is known to be durable.
    pub(super) fn not_durable<'a>(&self, folder: &'a str) -> impl Iterator<Item = &'a str> {
        let upwards = std::iter::successors(Some(folder), |at| Some(parent_folder(at)));
        upwards.take_while(|at| !at.is_empty() && !self.durable_folders.borrow().contains(*at))
    }

    pub(super) async fn sync_one(&self, folder: &str) -> Result<(), DiskError> {
        let dir = match folder {
            "" => self.segments(),
            _ => self.segments().open_dir(folder).await.map_err(failed(Doing::Open, folder))?,
        };
        dir.sync_segments().await.map_err(failed(Doing::SyncFolder, folder))
    }

    pub(super) fn note_durable(&self, folder: &str) {
        let mut durable = self.durable_folders.borrow_mut();
        if durable.len() >= PAGE_ENTRIES_MAX {
            durable.clear(); // a forgotten folder is only synced once more
        }
        let mut at = folder;
        while !at.is_empty() && durable.insert(at.to_owned()) {
            at = parent_folder(at);
        }
    }
}

/// Returns the number of folders that one request keeps open. It is lower than usual below 1,024 descriptors.
pub(super) fn open_folders_max() -> usize {
    (Core::current().descriptors_max() / 16).clamp(1, STORE_OPERATIONS_MAX)
}

impl Want {
    /// Returns the name of this version in the private folders.
    #[must_use]
    pub(super) fn version(&self) -> SegmentVersion {
        SegmentVersion { id: self.id, root: self.root }
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({}, {} records)", self.0.options.segments_root, self.0.inventory.table().len())
    }
}
