//! State of the reads of held segments.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::base::ids::SegmentId;
use crate::store::segment::base::Base;
use crate::store::segment::pins::Pins;
use crate::uring::Notify;

/// Reads of held segments, and the damage that they find.
pub struct Files {
    pub(super) base: Rc<Base>,
    pub(super) pins: Rc<Pins>,
    /// Segments whose files were found gone or changed, and that nobody has taken yet.
    pub(super) found_damaged: RefCell<BTreeSet<SegmentId>>,
    pub(super) damage_found: Notify,
    pub(super) repairs_ended: Cell<bool>,
}

impl Files {
    pub(in crate::store::segment) fn new(base: &Rc<Base>, pins: &Rc<Pins>) -> Self {
        Self {
            base: Rc::clone(base),
            pins: Rc::clone(pins),
            found_damaged: RefCell::default(),
            damage_found: Notify::default(),
            repairs_ended: Cell::default(),
        }
    }
}
