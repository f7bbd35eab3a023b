//! State of the removals: the segments whose names go with them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::base::ids::SegmentId;
use crate::store::segment::base::Base;
use crate::store::segment::custody::Custody;
use crate::store::segment::landing::Lander;
use crate::store::segment::path::RelativePath;
use crate::store::segment::pins::Pins;
use crate::store::segment::quarantine::Quarantine;
use crate::store::segment::staging::StagingArea;
use crate::store::segment::trash::ShardTrash;

/// Removal of segments.
pub struct Removal {
    pub(super) base: Rc<Base>,
    pub(super) trash: Rc<ShardTrash>,
    pub(super) quarantine: Rc<Quarantine>,
    pub(super) pins: Rc<Pins>,
    pub(super) custody: Rc<Custody>,
    pub(super) staging: Rc<StagingArea>,
    pub(super) lander: Rc<Lander>,
    /// Removed segments whose names go with them, also if an engine has written the files.
    pub(super) disowned: RefCell<BTreeSet<SegmentId>>,
    /// Paths of the disowned objects that are not held. A landing or a removal that was cut off may have left their
    /// folders, and no record.
    pub(super) unheld: RefCell<BTreeMap<SegmentId, RelativePath>>,
}

impl Removal {
    pub(in crate::store::segment) fn new(
        base: &Rc<Base>,
        trash: &Rc<ShardTrash>,
        quarantine: &Rc<Quarantine>,
        pins: &Rc<Pins>,
        custody: &Rc<Custody>,
        staging: &Rc<StagingArea>,
        lander: &Rc<Lander>,
    ) -> Self {
        Self {
            base: Rc::clone(base),
            trash: Rc::clone(trash),
            quarantine: Rc::clone(quarantine),
            pins: Rc::clone(pins),
            custody: Rc::clone(custody),
            staging: Rc::clone(staging),
            lander: Rc::clone(lander),
            disowned: RefCell::default(),
            unheld: RefCell::default(),
        }
    }

    /// Lets the removal of a segment take the file's name, also from an engine.
    pub fn disown(&self, id: SegmentId) {
        self.disowned.borrow_mut().insert(id);
    }

    /// Lets the removal of an object take its name and its empty folders, whether or not its file is here.
    pub fn disown_object(&self, id: SegmentId, path: &str) {
        self.disown(id);
        if path.contains('/')
            && self.base.inventory.table().held(id).is_none()
            && let Ok(path) = RelativePath::parse(path)
        {
            self.unheld.borrow_mut().insert(id, path);
        }
    }

    /// Returns the disowned objects that are not held, and may have left folders.
    pub(in crate::store::segment) fn unheld_objects(&self) -> Vec<SegmentId> {
        self.unheld.borrow().keys().copied().collect()
    }

    /// Returns whether a path still has the file of a disowned segment.
    #[must_use]
    pub fn is_disowned_at(&self, path: &RelativePath) -> bool {
        self.base.inventory.id_at(path).is_some_and(|id| self.disowned.borrow().contains(&id))
    }
}
