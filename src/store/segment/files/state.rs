//! State of the reads of held segments.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::base::ids::SegmentId;
use crate::store::segment::digests::Digests;
use crate::store::segment::directory::Directory;
use crate::store::segment::disk::Disk;
use crate::store::segment::inventory::Inventory;
use crate::store::segment::permissions::Permissions;
use crate::store::segment::pins::Pins;
use crate::uring::Notify;

/// Reads of held segments, and the damage that they find.
pub struct Files {
    pub(super) disk: Rc<Disk>,
    pub(super) inventory: Inventory,
    pub(super) permissions: Rc<Permissions>,
    pub(super) directory: Rc<Directory>,
    pub(super) digests: Rc<Digests>,
    pub(super) pins: Rc<Pins>,
    /// Segments whose files were found gone or changed, and that nobody has taken yet.
    pub(super) found_damaged: RefCell<BTreeSet<SegmentId>>,
    pub(super) damage_found: Notify,
    pub(super) repairs_ended: Cell<bool>,
}

impl Files {
    pub(in crate::store::segment) fn new(
        disk: &Rc<Disk>,
        inventory: &Inventory,
        permissions: &Rc<Permissions>,
        directory: &Rc<Directory>,
        digests: &Rc<Digests>,
        pins: &Rc<Pins>,
    ) -> Self {
        Self {
            disk: Rc::clone(disk),
            inventory: inventory.clone(),
            permissions: Rc::clone(permissions),
            directory: Rc::clone(directory),
            digests: Rc::clone(digests),
            pins: Rc::clone(pins),
            found_damaged: RefCell::default(),
            damage_found: Notify::default(),
            repairs_ended: Cell::default(),
        }
    }
}
