//! Parts that a start and a reconciliation need.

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
use crate::store::segment::private_files::PrivateFiles;
use crate::store::segment::quarantine::Quarantine;
use crate::store::segment::removal::Removal;
use crate::store::segment::space::Space;
use crate::store::segment::staging::StagingArea;

/// Comparison of the files with the records and the manifest.
pub struct Reconciler {
    pub(super) disk: Rc<Disk>,
    pub(super) inventory: Inventory,
    pub(super) permissions: Rc<Permissions>,
    pub(super) directory: Rc<Directory>,
    pub(super) digests: Rc<Digests>,
    pub(super) space: Rc<Space>,
    pub(super) quarantine: Rc<Quarantine>,
    pub(super) pins: Rc<Pins>,
    pub(super) files: Rc<Files>,
    pub(super) custody: Rc<Custody>,
    pub(super) private_files: Rc<PrivateFiles>,
    pub(super) staging: Rc<StagingArea>,
    pub(super) lander: Rc<Lander>,
    pub(super) removal: Rc<Removal>,
}

impl Reconciler {
    #[expect(clippy::too_many_arguments, reason = "each argument is a lower part that this one calls")]
    pub(in crate::store::segment) fn new(
        disk: &Rc<Disk>,
        inventory: &Inventory,
        permissions: &Rc<Permissions>,
        directory: &Rc<Directory>,
        digests: &Rc<Digests>,
        space: &Rc<Space>,
        quarantine: &Rc<Quarantine>,
        pins: &Rc<Pins>,
        files: &Rc<Files>,
        custody: &Rc<Custody>,
        private_files: &Rc<PrivateFiles>,
        staging: &Rc<StagingArea>,
        lander: &Rc<Lander>,
        removal: &Rc<Removal>,
    ) -> Self {
        Self {
            disk: Rc::clone(disk),
            inventory: inventory.clone(),
            permissions: Rc::clone(permissions),
            directory: Rc::clone(directory),
            digests: Rc::clone(digests),
            space: Rc::clone(space),
            quarantine: Rc::clone(quarantine),
            pins: Rc::clone(pins),
            files: Rc::clone(files),
            custody: Rc::clone(custody),
            private_files: Rc::clone(private_files),
            staging: Rc::clone(staging),
            lander: Rc::clone(lander),
            removal: Rc::clone(removal),
        }
    }
}
