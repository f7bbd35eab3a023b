//! State of the registrations: the digests in progress, and the files whose flush has failed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::base::ids::Digest;
use crate::store::segment::base::Base;
use crate::store::segment::custody::Custody;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::landing::Lander;
use crate::store::segment::pins::Pins;
use crate::store::segment::private_files::PrivateFiles;
use crate::uring::Convoy;

/// Identity of a file whose flush has failed, and the root of what the page cache had of it, if that is known.
type Unflushed = (Identity, Option<Digest>);

/// Digests of an engine's files, and their way to a pin.
pub struct Registration {
    pub(super) base: Rc<Base>,
    pub(super) pins: Rc<Pins>,
    pub(super) custody: Rc<Custody>,
    pub(super) private_files: Rc<PrivateFiles>,
    pub(super) lander: Rc<Lander>,
    /// Value of which each digest of an engine's file holds a clone.
    pub(super) digesting: Rc<()>,
    /// Files on their way to the flush that makes them drafts.
    pub(super) drafting: Convoy,
    /// Files whose flush has failed, by their device and inode.
    pub(super) unflushed: RefCell<BTreeMap<(u64, u64), Unflushed>>,
}

impl Registration {
    pub(in crate::store::segment) fn new(
        base: &Rc<Base>,
        pins: &Rc<Pins>,
        custody: &Rc<Custody>,
        private_files: &Rc<PrivateFiles>,
        lander: &Rc<Lander>,
    ) -> Self {
        Self {
            base: Rc::clone(base),
            pins: Rc::clone(pins),
            custody: Rc::clone(custody),
            private_files: Rc::clone(private_files),
            lander: Rc::clone(lander),
            digesting: Rc::default(),
            drafting: Convoy::default(),
            unflushed: RefCell::default(),
        }
    }
}
