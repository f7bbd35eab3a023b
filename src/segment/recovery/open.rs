//! Opens a store: creates the private folders, takes the lock, loads the inventory, and checks every file that it
//! names.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::ids::{Nanos, SegmentId, ShardId};
use crate::limits::{LOOK_NAMES_MAX, LOOK_PAGES, LOOK_SAMPLE_SHARE, STORE_LOCK_ATTEMPTS};
use crate::uring::{Convoy, Dir, Errno, File, Notify, OpenOptions, sleep};

use crate::segment::attributes::AttributeSource;
use crate::segment::disk::folder_sync::FolderSync;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::drafts::{DRAFTS_FOLDER, DraftFolder};
use crate::segment::file::lanes::Lanes;
use crate::segment::file::stat::Folders;
use crate::segment::handover::Handover;
use crate::segment::hooks::{Hooks, Sabotage};
use crate::segment::inventory::file::Inventory;
use crate::segment::inventory::record::{InventoryDamage, Ownership, Record};
use crate::segment::inventory::table::RecordState;
use crate::segment::locks::Locks;
use crate::segment::path::PRIVATE_FOLDER;
use crate::segment::pins::listing::PinListing;
use crate::segment::private_names::{SegmentVersion, StagingName, is_captured, staging_name};
use crate::segment::store::{Inner, PrivateFolders, Store, StoreOptions};
use crate::segment::trash::Trash;

/// Pause between two attempts to take the lock. The io_uring instance of a killed process releases its files only a
/// little after the process has died.
const LOCK_PAUSE: Nanos = Nanos::from_millis(50);

/// State that was found on opening, before the manifest is known. `Store::reconcile` then decides about each segment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovery {
    /// Number of segments whose record and file agree.
    pub held: usize,
    /// Segments whose file is gone or has changed since it was verified. They do not count as held.
    pub suspects: Vec<SegmentId>,
    /// Versions that are partly staged.
    pub staged: Vec<SegmentVersion>,
    /// Position from which the inventory was unreadable. Files whose records were lost there are hashed again.
    pub inventory_damage: Option<InventoryDamage>,
    /// Names in the private folders that Ringway did not choose. These files are left alone. A large store may
    /// open before it knows those in `pins/`.
    pub strangers: Vec<String>,
}

impl Store {
    /// Opens the store, and creates the private folders if they are absent.
    ///
    /// # Errors
    /// Another process uses the store, the folders are on two file systems, or a disk operation fails.
    pub async fn open(options: StoreOptions) -> Result<(Self, Recovery), OpenError> {
        Self::lock(options).await?.open().await
    }

    /// Opens the store with an injected fault.
    #[cfg(feature = "sim")]
    pub async fn open_sabotaged(
        options: StoreOptions,
        sabotage: Sabotage,
    ) -> Result<(Self, Recovery), OpenError> {
        Self::lock(options).await?.sabotaged(sabotage).open().await
    }

    /// Takes the first step of `open`: creates the private folders and locks them against other processes.
    ///
    /// # Errors
    /// The errors of `open`.
    pub async fn lock(options: StoreOptions) -> Result<LockedStore, OpenError> {
        let root = &options.segments_root;
        let segments = Dir::open_root(root).await.map_err(failed(Doing::Open, root))?;
        let folders = open_folders(&options.private).await?;
        check_devices(&options, &segments, &folders).await?;
        Ok(LockedStore { options, segments, folders, trash: None, hooks: Hooks::default() })
    }
}

/// Store that no other process can open, and whose records are not read yet.
pub struct LockedStore {
    options: StoreOptions,
    segments: Dir,
    folders: PrivateFolders,
    trash: Option<(Trash, ShardId)>,
    hooks: Hooks,
}

impl LockedStore {
    /// Lets the store move removed files to a trash that has loaded this shard.
    #[must_use]
    pub fn with_trash(self, trash: Option<&Trash>, shard: ShardId) -> Self {
        let trash = trash.filter(|trash| trash.index().keeps_files());
        Self { trash: trash.map(|trash| (trash.clone(), shard)), ..self }
    }

    /// Injects a fault.
    #[cfg(feature = "sim")]
    #[must_use]
    pub fn sabotaged(self, sabotage: Sabotage) -> Self {
        self.hooks.sabotage(sabotage);
        self
    }

    /// Reads the records and checks their files. For a large store, other threads do most of this work.
    ///
    /// # Errors
    /// A disk operation fails.
    pub async fn open(self) -> Result<(Store, Recovery), OpenError> {
        let Self { options, segments, folders, trash, hooks } = self;
        let (inventory, inventory_damage) = Inventory::load(folders.private.clone()).await?;
        let has_many_pins = inventory.table().engine_files() > options.looks_first;
        let inner = Inner {
            options,
            segments: RefCell::new(segments),
            folders,
            inventory,
            pin_listing: PinListing::default(),
            staged: RefCell::default(),
            held_open: RefCell::new(BTreeMap::new()),
            draft_names: RefCell::default(),
            occupied: RefCell::default(),
            drafts: RefCell::new(BTreeMap::new()),
            streamed: DraftFolder::default(),
            distrusted: RefCell::default(),
            unrecorded: RefCell::default(),
            claims: Locks::default(),
            landings: RefCell::new(BTreeMap::new()),
            names: Locks::default(),
            engine_files: RefCell::default(),
            handover: Handover::default(),
            found_damaged: RefCell::default(),
            damage_found: Notify::default(),
            repairs_ended: Cell::new(false),
            has_engine: Cell::new(has_many_pins),
            digesting: Rc::default(),
            drafting: Convoy::default(),
            lanes: Lanes::default(),
            engine_folders: RefCell::default(),
            unflushed: RefCell::default(),
            leaves_folders: Cell::new(false),
            folder_removal: Locks::default(),
            durable_folders: RefCell::new(BTreeSet::new()),
            direct_refused: Cell::new(false),
            links_refused: Cell::new(false),
            pins_full_at: Cell::new(None),
            rename_flags_refused: Cell::new(false),
            modes: OnceCell::new(),
            attributes: AttributeSource::default(),
            reserve: OnceCell::new(),
            trash,
            hooks,
        };
        let store = Store(Rc::new(inner));
        let mut recovery = Recovery { inventory_damage, ..Recovery::default() };
        store.find_staged(&mut recovery).await?;
        if !has_many_pins {
            store.find_pins(&mut recovery).await?;
        }
        store.empty_checkpoints(&mut recovery).await?;
        recovery
            .strangers
            .extend(store.0.list_drafts().await?.iter().map(|name| stranger(DRAFTS_FOLDER, name)));
        store.0.settle_intents().await?;
        store.look_at_records(&mut recovery).await?;
        Ok((store, recovery))
    }
}

impl Store {
    /// Reads `staging/`. Staged data is kept, a map without its data is removed, and interrupted removals and exchanges
    /// are completed. If the disk refuses to complete one, its files stay as they are for the next start.
    async fn find_staged(&self, recovery: &mut Recovery) -> Result<(), DiskError> {
        let folder = &self.0.folders.staging;
        let (mut maps, mut gone, mut swaps) = (Vec::new(), Vec::new(), Vec::new());
        for name in folder.list().await.map_err(failed(Doing::List, "staging"))? {
            match staging_name(&name.bytes).filter(|_| !name.is_dir) {
                Some(StagingName::Data(version)) => {
                    self.0.staged.borrow_mut().insert(version);
                }
                Some(StagingName::Map(version)) => maps.push(version),
                Some(StagingName::Gone(name)) => gone.push(name),
                Some(StagingName::Swap(name)) => swaps.push(name),
                None => recovery.strangers.push(stranger("staging", &name.bytes)),
            }
        }
        for name in gone {
            left(self.0.end_removal(name).await);
        }
        for name in swaps {
            left(self.0.end_exchange(name).await);
        }
        recovery.staged = self.0.staged.borrow().iter().copied().collect();
        for version in maps {
            if !self.0.staged.borrow().contains(&version) {
                let name = version.map();
                folder.unlink(&name).await.map_err(failed(Doing::Unlink, name))?;
            }
        }
        Ok(())
    }

    async fn find_pins(&self, recovery: &mut Recovery) -> Result<(), DiskError> {
        let strangers = self.0.list_pins().await?;
        recovery.strangers.extend(strangers.iter().map(|name| stranger("pins", &name.bytes)));
        Ok(())
    }

    /// Removes the files that a checkpoint had linked or copied when its process ended. They are of no use any more.
    async fn empty_checkpoints(&self, recovery: &mut Recovery) -> Result<(), DiskError> {
        let folder = &self.0.folders.checkpoints;
        for name in folder.list().await.map_err(failed(Doing::List, "checkpoints"))? {
            match std::str::from_utf8(&name.bytes) {
                Ok(file) if is_captured(file) && !name.is_dir => {
                    folder.remove(file).await.map_err(failed(Doing::Unlink, file))?;
                }
                Ok(_) | Err(_) => recovery.strangers.push(stranger("checkpoints", &name.bytes)),
            }
        }
        Ok(())
    }

    /// Returns whether a sample of the files is unchanged. If the disk was lost, moved or restored, most files have
    /// changed.
    async fn is_sample_unchanged(&self) -> Result<bool, DiskError> {
        let sample: Vec<Record> = {
            let table = self.0.inventory.table();
            let sampled = (self.0.options.looks_first / LOOK_SAMPLE_SHARE).max(1);
            let step = (table.len() / sampled).max(1);
            table.after(None).step_by(step).map(|(record, _)| record.clone()).collect()
        };
        let found = self.0.look_at_all(&sample, &Folders::default()).await?;
        Ok(sample.iter().zip(found).all(|(record, found)| found == Some(record.identity)))
    }

    /// Marks a record as held if its file is still the one that was verified. No content is read. The files of one page
    /// are checked while the core compares those of the page before.
    ///
    /// A large store opens after a look at a sample. Whoever opens one of its files compares the metadata first, and
    /// `look_at_files` finds the changed ones that nobody opens.
    async fn look_at_records(&self, recovery: &mut Recovery) -> Result<(), DiskError> {
        let count = self.0.inventory.table().len();
        if count > self.0.options.looks_first
            && recovery.inventory_damage.is_none()
            && self.is_sample_unchanged().await?
        {
            self.0.inventory.believe_all();
            recovery.held = count;
            return Ok(());
        }
        self.find_pins(recovery).await?;
        let folders = Folders::default();
        let mut last = None;
        let pages = std::iter::from_fn(|| {
            let table = self.0.inventory.table();
            let page: Vec<Record> =
                table.after(last).take(LOOK_NAMES_MAX).map(|(record, _)| record.clone()).collect();
            last = Some(page.last()?.id);
            Some(page)
        });
        let look = async |page: Vec<Record>| {
            let found = self.0.look_at_all(&page, &folders).await?;
            Ok::<_, DiskError>(page.into_iter().zip(found))
        };
        let mut looks = stream::iter(pages).map(look).buffered(LOOK_PAGES);
        while let Some(looked) = looks.try_next().await? {
            for (record, found) in looked {
                let trusted = found.is_some() && self.0.hooks.sabotaged(Sabotage::TrustChangedFile);
                if found == Some(record.identity) || trusted {
                    self.0.inventory.set_standing(record.id, RecordState::Held);
                    recovery.held += 1;
                } else {
                    recovery.suspects.push(record.id);
                }
            }
        }
        Ok(())
    }
}

fn left(ended: Result<(), DiskError>) {
    if let Err(error) = ended {
        tracing::warn!(%error, "work that a crash interrupted could not be completed yet");
    }
}

fn stranger(folder: &str, name: &[u8]) -> String {
    format!("{folder}/{}", name.escape_ascii())
}

async fn open_folders(path: &str) -> Result<PrivateFolders, OpenError> {
    let beside = Dir::open_root(path).await.map_err(failed(Doing::Open, path))?;
    let private = make(&beside, PRIVATE_FOLDER).await?;
    let pins = make(&private, "pins").await?;
    let folders = PrivateFolders {
        _lock: take_lock(&private, path).await?,
        staging: make(&private, "staging").await?,
        pins_sync: FolderSync::new(pins.clone()),
        pins,
        checkpoints: make(&private, "checkpoints").await?,
        digests: make(&private, "digests").await?,
        quarantine: make(&private, "quarantine").await?,
        private,
    };
    folders.private.sync().await.map_err(failed(Doing::SyncFolder, PRIVATE_FOLDER))?;
    beside.sync().await.map_err(failed(Doing::SyncFolder, path))?;
    Ok(folders)
}

async fn make(folder: &Dir, name: &str) -> Result<Dir, DiskError> {
    folder.make_dir(name).await.map_err(failed(Doing::Create, name))
}

/// Locks a folder like `hold`, and waits a moment for another holder. `path` names the folder in the error.
///
/// # Errors
/// The folder stays locked, or a disk operation fails.
pub async fn take_lock(private: &Dir, path: &str) -> Result<File, OpenError> {
    for attempt in 0..STORE_LOCK_ATTEMPTS {
        if attempt > 0 {
            sleep(LOCK_PAUSE).await;
        }
        if let Some(lock) = hold(private).await? {
            return Ok(lock);
        }
    }
    Err(OpenError::Locked { private: path.to_owned() })
}

/// Locks a private folder against all stores for as long as the returned file is open. Returns `None` if a store is
/// open there.
///
/// # Errors
/// A disk operation fails.
pub async fn hold(private: &Dir) -> Result<Option<File>, DiskError> {
    let options = OpenOptions { write: true, create: true, ..OpenOptions::default() };
    let lock = private.open("lock", options).await.map_err(failed(Doing::Create, "lock"))?;
    match lock.lock().await {
        Ok(()) => Ok(Some(lock)),
        Err(Errno::AGAIN) => Ok(None),
        Err(errno) => Err(failed(Doing::Lock, "lock")(errno)),
    }
}

/// Checks that the private folders are on the file system of the segments, because rename and link work within one file
/// system only. An engine's files may be elsewhere: they are then held open instead.
async fn check_devices(
    options: &StoreOptions,
    segments: &Dir,
    folders: &PrivateFolders,
) -> Result<(), OpenError> {
    let root = &options.segments_root;
    let expected = segments.stat().await.map_err(failed(Doing::Stat, root))?.device;
    for (name, folder) in
        [("staging", &folders.staging), ("pins", &folders.pins), ("quarantine", &folders.quarantine)]
    {
        let found = folder.stat().await.map_err(failed(Doing::Stat, name))?.device;
        if found != expected && options.ownership == Ownership::Ours {
            return Err(OpenError::TwoFileSystems { root: root.clone(), folder: name, expected, found });
        }
    }
    Ok(())
}

/// Reasons why a store was not opened.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process uses the store.
    #[error("another process already uses {private:?}")]
    Locked {
        /// Path of the folder that contains the private folder.
        private: String,
    },
    /// A private folder is on another file system than the segments.
    #[error(
        "{folder} must be on the file system of {root:?}: devices {expected:#x} and {found:#x}; if that \
         directory is a mount point or a btrfs subvolume, name a folder inside of it"
    )]
    TwoFileSystems {
        /// Path of the segments' root.
        root: String,
        /// Name of the private folder.
        folder: &'static str,
        /// Device of the segments' root.
        expected: u64,
        /// Device of the folder.
        found: u64,
    },
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl OpenError {
    /// Returns whether the disk is full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::Disk(error) => error.is_disk_full(),
            Self::Locked { .. } | Self::TwoFileSystems { .. } => false,
        }
    }
}
