//! The five lowest parts of the store, as one value.

use std::rc::Rc;

use super::digests::Digests;
use super::directory::Directory;
use super::disk::Disk;
use super::inventory::Inventory;
use super::permissions::Permissions;

/// Lowest parts of a store, which nearly every higher part calls.
pub struct Base {
    /// Options, lock and private folder, and the calls that the file system may refuse.
    pub disk: Rc<Disk>,
    /// Records of the held segments.
    pub inventory: Inventory,
    /// Modes, times and owners of files.
    pub permissions: Rc<Permissions>,
    /// Folders of the segments, and the locks of their names.
    pub directory: Rc<Directory>,
    /// Hashing of files, and the stored digests.
    pub digests: Rc<Digests>,
}
