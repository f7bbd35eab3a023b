//! State of the landings that outlasts one attempt.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::base::ids::SegmentId;
use crate::store::segment::base::Base;
use crate::store::segment::custody::Custody;
use crate::store::segment::files::Files;
use crate::store::segment::inventory::record::Record;
use crate::store::segment::pins::Pins;
use crate::store::segment::quarantine::Quarantine;
use crate::store::segment::space::Space;
use crate::store::segment::staging::StagingArea;
use crate::store::segment::trash::ShardTrash;

/// Steps that give a file its final name.
pub struct Lander {
    pub(super) base: Rc<Base>,
    pub(super) trash: Rc<ShardTrash>,
    pub(super) space: Rc<Space>,
    pub(super) quarantine: Rc<Quarantine>,
    pub(super) pins: Rc<Pins>,
    pub(super) files: Rc<Files>,
    pub(super) custody: Rc<Custody>,
    pub(super) staging: Rc<StagingArea>,
    /// Records of files that are durable under their final names but could not be recorded. Only the record is missing.
    pub(super) unrecorded: RefCell<BTreeMap<SegmentId, Record>>,
    /// Segments whose next landing brings a file of this node's own engine.
    pub(super) engine_files: RefCell<BTreeSet<SegmentId>>,
}

impl Lander {
    #[expect(clippy::too_many_arguments, reason = "each argument is a lower part that this one calls")]
    pub(in crate::store::segment) fn new(
        base: &Rc<Base>,
        trash: &Rc<ShardTrash>,
        space: &Rc<Space>,
        quarantine: &Rc<Quarantine>,
        pins: &Rc<Pins>,
        files: &Rc<Files>,
        custody: &Rc<Custody>,
        staging: &Rc<StagingArea>,
    ) -> Self {
        Self {
            base: Rc::clone(base),
            trash: Rc::clone(trash),
            space: Rc::clone(space),
            quarantine: Rc::clone(quarantine),
            pins: Rc::clone(pins),
            files: Rc::clone(files),
            custody: Rc::clone(custody),
            staging: Rc::clone(staging),
            unrecorded: RefCell::default(),
            engine_files: RefCell::default(),
        }
    }

    /// Forgets what the next landing of a segment was to know, because the segment is removed.
    pub(in crate::store::segment) fn forget_landing(&self, id: SegmentId) {
        self.unrecorded.borrow_mut().remove(&id);
        self.engine_files.borrow_mut().remove(&id);
    }
}
