//! Parts that scrubs and repairs need.

use std::rc::Rc;

use crate::store::segment::custody::Custody;
use crate::store::segment::digests::Digests;
use crate::store::segment::directory::Directory;
use crate::store::segment::disk::Disk;
use crate::store::segment::files::Files;
use crate::store::segment::inventory::Inventory;
use crate::store::segment::landing::Lander;
use crate::store::segment::permissions::Permissions;
use crate::store::segment::pins::Pins;
use crate::store::segment::staging::StagingArea;

/// Scrubs, and the preparation of repairs.
pub struct Healing {
    pub(super) disk: Rc<Disk>,
    pub(super) inventory: Inventory,
    pub(super) permissions: Rc<Permissions>,
    pub(super) directory: Rc<Directory>,
    pub(super) digests: Rc<Digests>,
    pub(super) pins: Rc<Pins>,
    pub(super) files: Rc<Files>,
    pub(super) custody: Rc<Custody>,
    pub(super) staging: Rc<StagingArea>,
    pub(super) lander: Rc<Lander>,
}

impl Healing {
    #[expect(clippy::too_many_arguments, reason = "each argument is a lower part that this one calls")]
    pub(in crate::store::segment) fn new(
        disk: &Rc<Disk>,
        inventory: &Inventory,
        permissions: &Rc<Permissions>,
        directory: &Rc<Directory>,
        digests: &Rc<Digests>,
        pins: &Rc<Pins>,
        files: &Rc<Files>,
        custody: &Rc<Custody>,
        staging: &Rc<StagingArea>,
        lander: &Rc<Lander>,
    ) -> Self {
        Self {
            disk: Rc::clone(disk),
            inventory: inventory.clone(),
            permissions: Rc::clone(permissions),
            directory: Rc::clone(directory),
            digests: Rc::clone(digests),
            pins: Rc::clone(pins),
            files: Rc::clone(files),
            custody: Rc::clone(custody),
            staging: Rc::clone(staging),
            lander: Rc::clone(lander),
        }
    }
}
