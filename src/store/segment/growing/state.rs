//! Parts that growing files need.

use std::rc::Rc;

use crate::store::segment::digests::Digests;
use crate::store::segment::directory::Directory;
use crate::store::segment::disk::Disk;
use crate::store::segment::inventory::Inventory;
use crate::store::segment::landing::Lander;
use crate::store::segment::quarantine::Quarantine;
use crate::store::segment::staging::StagingArea;
use crate::store::segment::trash::ShardTrash;

/// Files that grow until they are sealed.
pub struct Growing {
    pub(super) disk: Rc<Disk>,
    pub(super) inventory: Inventory,
    pub(super) directory: Rc<Directory>,
    pub(super) digests: Rc<Digests>,
    pub(super) trash: Rc<ShardTrash>,
    pub(super) quarantine: Rc<Quarantine>,
    pub(super) staging: Rc<StagingArea>,
    pub(super) lander: Rc<Lander>,
}

impl Growing {
    #[expect(clippy::too_many_arguments, reason = "each argument is a lower part that this one calls")]
    pub(in crate::store::segment) fn new(
        disk: &Rc<Disk>,
        inventory: &Inventory,
        directory: &Rc<Directory>,
        digests: &Rc<Digests>,
        trash: &Rc<ShardTrash>,
        quarantine: &Rc<Quarantine>,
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
            staging: Rc::clone(staging),
            lander: Rc::clone(lander),
        }
    }
}
