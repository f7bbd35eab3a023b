//! The directory of the segments, and the locks that allow one operation at a time on each name in it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::store::segment::disk::Disk;
use crate::store::segment::inventory::Inventory;
use crate::store::segment::locks::{Locked, Locks};
use crate::store::segment::path::RelativePath;
use crate::store::segment::permissions::Permissions;
use crate::uring::Dir;

/// Folders of the segments, and the locks of their names.
pub struct Directory {
    pub(super) disk: Rc<Disk>,
    pub(super) inventory: Inventory,
    pub(super) permissions: Rc<Permissions>,
    /// Directory of the segments. It is opened again if somebody has removed it and made another one.
    segments: RefCell<Dir>,
    /// Locks that allow one operation at a time on each final name.
    pub(super) names: Locks<RelativePath>,
    /// Whether an engine writes to the folders here. It may be about to use an empty one.
    pub(super) has_engine: Cell<bool>,
    /// Folders in which an engine has had files, each with a slash at its end.
    pub(super) engine_folders: RefCell<BTreeSet<String>>,
    /// Paths whose files a user may have written to, whatever their metadata says. `None` means all paths.
    doubted: RefCell<Option<BTreeSet<String>>>,
    /// Whether an engine registers its files in a directory that this node has watched before.
    has_new_engine: Cell<bool>,
    /// Whether the caller removes folders and sets their modes.
    pub(super) leaves_folders: Cell<bool>,
    /// Lock that is held while empty folders are removed.
    pub(super) folder_removal: Locks<()>,
    /// Folders below the segments' root whose own names are durable.
    pub(super) durable_folders: RefCell<BTreeSet<String>>,
}

impl Directory {
    pub(in crate::store::segment) fn new(
        disk: &Rc<Disk>,
        inventory: &Inventory,
        permissions: &Rc<Permissions>,
        segments: Dir,
    ) -> Self {
        Self {
            disk: Rc::clone(disk),
            inventory: inventory.clone(),
            permissions: Rc::clone(permissions),
            segments: RefCell::new(segments),
            names: Locks::default(),
            has_engine: Cell::default(),
            engine_folders: RefCell::default(),
            doubted: RefCell::new(Some(BTreeSet::new())),
            has_new_engine: Cell::default(),
            leaves_folders: Cell::default(),
            folder_removal: Locks::default(),
            durable_folders: RefCell::default(),
        }
    }

    pub(in crate::store::segment) fn segments(&self) -> Dir {
        self.segments.borrow().clone()
    }

    /// Makes the store keep empty folders, and the modes of all folders, from now on.
    pub fn leave_folders_alone(&self) {
        self.leaves_folders.set(true);
    }

    /// Sets the paths whose files a user may have written to. A repair leaves these names alone.
    pub(crate) fn doubt_files(&self, paths: BTreeSet<String>) {
        self.doubted.replace(Some(paths));
    }

    /// Doubts every file until a watcher has looked, and calls `doubt_files`.
    pub(crate) fn doubt_all_files(&self) {
        self.doubted.take();
    }

    pub(in crate::store::segment) fn is_doubted(&self, path: &RelativePath) -> bool {
        self.doubted.borrow().as_ref().is_none_or(|paths| paths.contains(path.as_str()))
    }

    /// Makes the store leave an engine's deleted files to that engine from now on.
    pub(crate) fn leave_files_to_engine(&self) {
        self.has_new_engine.set(true);
    }

    /// Returns whether the removal of a segment takes the file that an engine has registered.
    pub(in crate::store::segment) fn removes_engine_files(&self) -> bool {
        self.disk.options.removes_engine_files && !self.has_new_engine.get()
    }

    /// Returns whether an engine may write to the segments' folders here.
    pub(in crate::store::segment) fn may_have_engine(&self) -> bool {
        self.disk.options.may_have_engine || self.has_engine.get()
    }

    /// Waits until no other operation works on a final name, and locks it.
    pub(in crate::store::segment) fn lock_name(
        &self,
        path: RelativePath,
    ) -> impl Future<Output = Locked<RelativePath>> {
        self.names.lock(path)
    }

    /// Locks several names, in an order that rules out a deadlock.
    pub(in crate::store::segment) fn lock_names(
        &self,
        paths: BTreeSet<RelativePath>,
    ) -> impl Future<Output = Vec<Locked<RelativePath>>> {
        self.names.lock_all(paths)
    }

    /// Locks a name if no other operation works on it.
    pub(in crate::store::segment) fn try_lock_name(
        &self,
        path: &RelativePath,
    ) -> Option<Locked<RelativePath>> {
        self.names.try_lock(path)
    }

    /// Returns whether an operation works on a name.
    pub(in crate::store::segment) fn is_name_locked(&self, path: &RelativePath) -> bool {
        self.names.is_locked(path)
    }

    /// Notes that an engine writes to the folders here.
    pub(in crate::store::segment) fn note_engine(&self) {
        self.has_engine.set(true);
    }

    /// Goes on with another directory, in which no folder is known to be durable.
    pub(in crate::store::segment) fn replace_segments(&self, segments: Dir) {
        *self.segments.borrow_mut() = segments;
        self.durable_folders.borrow_mut().clear();
    }
}
