//! State of the pins: their folder, the drafts in it, and the files that are held open instead.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::base::ids::{Digest, SegmentId};
use crate::store::segment::base::Base;
use crate::store::segment::disk::folder_sync::FolderSync;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::inventory::unsynced::PinFolder;
use crate::store::segment::path::RelativePath;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::trash::ShardTrash;
use crate::uring::{Dir, File};

use super::listing::PinListing;
use super::unregistered::DraftsOfFile;

type IsAwaited = Box<dyn Fn(Digest) -> bool>;

type KeepForPeer = Box<dyn Fn(SegmentVersion) -> bool>;

/// Second names and descriptors that keep the content of files.
pub struct Pins {
    pub(super) base: Rc<Base>,
    pub(super) trash: Rc<ShardTrash>,
    /// The folder `pins/`.
    pub(in crate::store::segment) folder: Dir,
    pub(in crate::store::segment) folder_sync: FolderSync,
    pub(super) pin_listing: PinListing,
    /// Open files of the engine for which no link could be made.
    pub(super) held_open: RefCell<BTreeMap<SegmentId, File>>,
    /// Names of drafts in `pins/`, including those that are about to be created. A draft of this process has the path
    /// for which it was digested.
    pub(super) draft_names: RefCell<BTreeMap<String, Option<RelativePath>>>,
    /// Engine files that were digested and have no segment yet.
    pub(super) unregistered: RefCell<BTreeMap<(RelativePath, Digest), DraftsOfFile>>,
    /// Number of segments at the time when the index of `pins/` was last full.
    pub(super) pins_full_at: Cell<Option<usize>>,
    /// Tells whether an object that is not held here needs a content.
    pub(super) is_awaited: RefCell<Option<IsAwaited>>,
    /// Keeps a version for a reader on another node.
    pub(super) keep_for_peer: RefCell<Option<KeepForPeer>>,
}

impl Pins {
    pub(in crate::store::segment) fn new(base: &Rc<Base>, trash: &Rc<ShardTrash>, folder: Dir) -> Self {
        Self {
            base: Rc::clone(base),
            trash: Rc::clone(trash),
            folder_sync: FolderSync::new(folder.clone()),
            folder,
            pin_listing: PinListing::default(),
            held_open: RefCell::default(),
            draft_names: RefCell::default(),
            unregistered: RefCell::default(),
            pins_full_at: Cell::default(),
            is_awaited: RefCell::default(),
            keep_for_peer: RefCell::default(),
        }
    }

    /// Writes the records that are still to be written, before the store is closed.
    pub async fn write_records(&self) {
        self.base.inventory.sync_files(&self.pin_folder()).await;
        self.base.inventory.write_later(&self.folder_sync).await;
    }

    /// Makes the names in `pins/` durable.
    pub(in crate::store::segment) async fn sync_pins(&self) -> Result<(), DiskError> {
        self.folder_sync.sync().await.map_err(failed(Doing::SyncFolder, "pins"))
    }

    /// Keeps the content of a segment by an open file, because the file has no pin.
    pub(in crate::store::segment) fn hold_open(&self, id: SegmentId, file: File) {
        self.held_open.borrow_mut().insert(id, file);
    }

    /// Closes the file that has stood in for a segment's pin.
    pub(in crate::store::segment) fn close_held(&self, id: SegmentId) {
        self.held_open.borrow_mut().remove(&id);
    }

    /// Returns whether an open file stands in for a segment's pin.
    pub(in crate::store::segment) fn is_held_open(&self, id: SegmentId) -> bool {
        self.held_open.borrow().contains_key(&id)
    }

    /// Returns the open file that stands in for a segment's pin.
    pub(in crate::store::segment) fn held_file(&self, id: SegmentId) -> Option<File> {
        self.held_open.borrow().get(&id).cloned()
    }

    /// Returns the folder for the inventory, which flushes pinned files before it writes their records.
    pub(in crate::store::segment) fn pin_folder(&self) -> PinFolder {
        PinFolder { folder: self.folder.clone(), sync: self.folder_sync.clone() }
    }
}
