//! State of the removals: the segments whose names go with them.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::base::ids::SegmentId;
use crate::store::segment::digests::Digests;
use crate::store::segment::directory::Directory;
use crate::store::segment::disk::Disk;
use crate::store::segment::inventory::Inventory;
use crate::store::segment::landing::Lander;
use crate::store::segment::path::RelativePath;
use crate::store::segment::pins::Pins;
use crate::store::segment::quarantine::Quarantine;
use crate::store::segment::staging::StagingArea;
use crate::store::segment::trash::ShardTrash;

/// Removal of segments.
pub struct Removal {
    pub(super) disk: Rc<Disk>,
    pub(super) inventory: Inventory,
    pub(super) directory: Rc<Directory>,
    pub(super) digests: Rc<Digests>,
    pub(super) trash: Rc<ShardTrash>,
    pub(super) quarantine: Rc<Quarantine>,
    pub(super) pins: Rc<Pins>,
    pub(super) staging: Rc<StagingArea>,
    pub(super) lander: Rc<Lander>,
    /// Removed segments whose names go with them, also if an engine has written the files.
    pub(super) disowned: RefCell<BTreeSet<SegmentId>>,
}

impl Removal {
    #[expect(clippy::too_many_arguments, reason = "each argument is a lower part that this one calls")]
    pub(in crate::store::segment) fn new(
        disk: &Rc<Disk>,
        inventory: &Inventory,
        directory: &Rc<Directory>,
        digests: &Rc<Digests>,
        trash: &Rc<ShardTrash>,
        quarantine: &Rc<Quarantine>,
        pins: &Rc<Pins>,
        staging: &Rc<StagingArea>,
        lander: &Rc<Lander>,
    ) -> Self {
        Self {
            disk: Rc::clone(disk),
            inventory: inventory.clone(),
            directory: Rc::clone(directory),
            digests: Rc::clone(digests),
            trash: Rc::clone(trash),
            quarantine: Rc::clone(quarantine),
            pins: Rc::clone(pins),
            staging: Rc::clone(staging),
            lander: Rc::clone(lander),
            disowned: RefCell::default(),
        }
    }

    /// Lets the removal of a segment take the file's name, also from an engine.
    pub fn disown(&self, id: SegmentId) {
        self.disowned.borrow_mut().insert(id);
    }

    /// Returns whether a path still has the file of a disowned segment.
    #[must_use]
    pub fn is_disowned_at(&self, path: &RelativePath) -> bool {
        self.inventory.id_at(path).is_some_and(|id| self.disowned.borrow().contains(&id))
    }
}
