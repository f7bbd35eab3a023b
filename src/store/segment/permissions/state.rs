//! State of the permissions: where attributes and modes come from, and who owns the files.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::base::ids::SegmentId;
use crate::store::segment::disk::Disk;
use crate::uring::Owner;

use super::attributes::Attributes;
use super::folder_modes::FolderModes;
use super::modes::Modes;
use super::readable_objects::Withheld;

type Lookup<T> = Box<dyn Fn(SegmentId) -> Option<T>>;

type PathTest = Box<dyn Fn(&str) -> bool>;

/// Modes, times and owners of files.
pub struct Permissions {
    pub(super) disk: Rc<Disk>,
    pub(super) lookup: RefCell<Option<Lookup<Attributes>>>,
    pub(super) folder_modes: RefCell<Option<Lookup<FolderModes>>>,
    pub(super) is_plain_object: RefCell<Option<PathTest>>,
    pub(super) owner: Cell<Owner>,
    pub(super) withheld: Withheld,
    /// Whether the file system has refused attributes. The warning comes once.
    pub(super) is_refused: Cell<bool>,
    /// Permissions of the files and folders that get a final name. Unset if only the process may use them.
    pub(super) modes: OnceCell<Modes>,
    /// Wanted segments whose paths had a file, from which they take their permissions.
    pub(super) occupied: RefCell<BTreeSet<SegmentId>>,
}

impl Permissions {
    pub(in crate::store::segment) fn new(disk: &Rc<Disk>) -> Self {
        Self {
            disk: Rc::clone(disk),
            lookup: RefCell::default(),
            folder_modes: RefCell::default(),
            is_plain_object: RefCell::default(),
            owner: Cell::default(),
            withheld: Withheld::default(),
            is_refused: Cell::default(),
            modes: OnceCell::default(),
            occupied: RefCell::default(),
        }
    }

    /// Notes segments whose paths have a file, from which they take their permissions.
    pub(in crate::store::segment) fn note_occupied(&self, ids: impl Iterator<Item = SegmentId>) {
        self.occupied.borrow_mut().extend(ids);
    }

    /// Returns whether a segment takes its permissions from the file at its path.
    pub(in crate::store::segment) fn is_occupied(&self, id: SegmentId) -> bool {
        self.occupied.borrow().contains(&id)
    }

    /// Returns the configured owner of objects and of files with attributes.
    pub(in crate::store::segment) fn owner(&self) -> Owner {
        self.owner.get()
    }
}
