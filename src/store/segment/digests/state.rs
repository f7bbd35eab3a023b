//! State of the digests: their folder, and the lanes that short files share.

use std::rc::Rc;

use crate::store::segment::disk::Disk;
use crate::uring::Dir;

use super::lanes::Lanes;

/// Hashing of files, and the stored digests.
pub struct Digests {
    pub(super) disk: Rc<Disk>,
    /// The folder `digests/`.
    pub(in crate::store::segment) folder: Dir,
    pub(super) lanes: Lanes,
}

impl Digests {
    pub(in crate::store::segment) fn new(disk: &Rc<Disk>, folder: Dir) -> Self {
        Self { disk: Rc::clone(disk), folder, lanes: Lanes::default() }
    }

    pub(crate) fn lanes(&self) -> &Lanes {
        &self.lanes
    }
}
