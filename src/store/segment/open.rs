//! Opens a store: creates the private folders, takes the lock, loads the inventory, and checks every file that it
//! names.

use std::rc::Rc;

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{Nanos, ShardId, UnixNanos};
use crate::base::limits::STORE_LOCK_ATTEMPTS;
use crate::uring::{Core, Dir, Errno, File, OpenOptions, sleep};

use super::base::Base;
use super::custody::Custody;
use super::digests::Digests;
use super::directory::Directory;
use super::disk::Disk;
use super::disk_error::{DiskError, Doing, failed};
use super::drafts::{DRAFTS_FOLDER, Drafts};
use super::files::Files;
use super::hooks::Hooks;
#[cfg(feature = "sim")]
use super::hooks::Sabotage;
use super::inventory::Inventory;
use super::landing::Lander;
use super::options::{Ownership, StoreOptions};
use super::path::PRIVATE_FOLDER;
use super::permissions::Permissions;
use super::pins::Pins;
use super::private_files::PrivateFiles;
use super::quarantine::Quarantine;
use super::recovery::start::{Recovery, stranger};
use super::recovery::{empty_checkpoints, find_pins, find_staged, look_at_records};
use super::registration::Registration;
use super::removal::Removal;
use super::space::Space;
use super::staging::StagingArea;
use super::store::{Parts, Store};
use super::trash::{ShardTrash, Trash};

/// Pause between two attempts to take the lock. The io_uring instance of a killed process releases its files only a
/// little after the process has died.
const LOCK_PAUSE: Nanos = Nanos::from_millis(50);

/// Private folders of the store, inside of `.ringway`.
struct PrivateFolders {
    private: Dir,
    staging: Dir,
    pins: Dir,
    checkpoints: Dir,
    digests: Dir,
    quarantine: Dir,
    lock: Rc<File>,
    /// Time at which the folders were opened, unless they are new.
    reopened_at: Option<UnixNanos>,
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
        let (inventory, inventory_damage) =
            Inventory::load(folders.private.clone(), Some(&folders.lock)).await?;
        let has_many_pins = inventory.table().engine_files() > options.looks_first;
        let store = Store(Rc::new(assemble(options, segments, folders, inventory, trash, hooks)));
        if has_many_pins {
            // The listing of the pins would tell this, but it comes later.
            store.directory.note_engine();
        }
        let mut recovery = Recovery { inventory_damage, ..Recovery::default() };
        find_staged(&store, &mut recovery).await?;
        if !has_many_pins {
            find_pins(&store, &mut recovery).await?;
        }
        empty_checkpoints(&store, &mut recovery).await?;
        let strangers = store.drafts.list_drafts().await?;
        recovery.strangers.extend(strangers.iter().map(|name| stranger(DRAFTS_FOLDER, name)));
        store.lander.settle_intents().await?;
        look_at_records(&store, &mut recovery).await?;
        Ok((store, recovery))
    }
}

/// Builds the parts, each from those before it.
fn assemble(
    options: StoreOptions,
    segments: Dir,
    folders: PrivateFolders,
    inventory: Inventory,
    trash: Option<(Trash, ShardId)>,
    hooks: Hooks,
) -> Parts {
    let PrivateFolders { private, staging, pins, checkpoints, digests, quarantine, lock, reopened_at } =
        folders;
    let disk = Rc::new(Disk::new(options, private, reopened_at, hooks, lock));
    let permissions = Rc::new(Permissions::new(&disk));
    let directory = Rc::new(Directory::new(&disk, &inventory, &permissions, segments));
    let digests = Rc::new(Digests::new(&disk, digests));
    let trash = Rc::new(ShardTrash::new(&inventory, &digests, trash));
    let space = Rc::new(Space::new(&trash, staging.clone()));
    let base = Rc::new(Base { disk, inventory, permissions, directory, digests });
    let quarantine = Rc::new(Quarantine::new(&base, quarantine));
    let pins = Rc::new(Pins::new(&base, &trash, pins));
    let files = Rc::new(Files::new(&base, &pins));
    let custody = Rc::new(Custody::new(&base));
    let private_files = Rc::new(PrivateFiles::new(&base, &space, &pins, checkpoints));
    let staging = Rc::new(StagingArea::new(&base, &trash, &space, staging));
    let drafts = Rc::new(Drafts::new(&base, &space, &quarantine, &pins, &private_files, &staging));
    let lander = Rc::new(Lander::new(&base, &trash, &space, &quarantine, &pins, &files, &custody, &staging));
    let registration = Rc::new(Registration::new(&base, &pins, &custody, &private_files, &lander));
    let removal = Rc::new(Removal::new(&base, &trash, &quarantine, &pins, &custody, &staging, &lander));
    Parts {
        base,
        trash,
        space,
        quarantine,
        pins,
        files,
        custody,
        private_files,
        staging,
        drafts,
        lander,
        registration,
        removal,
    }
}

async fn open_folders(path: &str) -> Result<PrivateFolders, OpenError> {
    let beside = Dir::open_root(path).await.map_err(failed(Doing::Open, path))?;
    let private = make(&beside, PRIVATE_FOLDER).await?;
    let (pins, is_new) = private.make_dir_and_tell("pins").await.map_err(failed(Doing::Create, "pins"))?;
    let folders = PrivateFolders {
        lock: Rc::new(take_lock(&private, path).await?),
        staging: make(&private, "staging").await?,
        pins,
        checkpoints: make(&private, "checkpoints").await?,
        digests: make(&private, "digests").await?,
        quarantine: make(&private, "quarantine").await?,
        private,
        reopened_at: (!is_new).then(|| Core::current().wall()),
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

impl Classified for OpenError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Locked { .. } => ErrorKind::Conflict,
            Self::TwoFileSystems { .. } => ErrorKind::Config,
            Self::Disk(_) => ErrorKind::Other,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(OpenError);
