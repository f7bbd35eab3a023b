//! Options of a store, which stay the same while it is open.

use crate::base::digest::Kernel;
use crate::uring::{FirstName, WriteScheduler};

/// Options of a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Absolute path of the folder that contains the segments.
    pub segments_root: String,
    /// Absolute path of the folder that contains the private folder `.ringway`. The private folder is created if it is
    /// absent. On a replica it has to be on the file system of the segments.
    pub private: String,
    /// Owner of the names below `segments_root`.
    pub ownership: Ownership,
    /// Whether to use direct I/O where the file system supports it.
    pub direct: bool,
    /// Digest kernel.
    pub kernel: Kernel,
    /// Write scheduler of the device, which admits the writes of chunks as bulk.
    pub scheduler: WriteScheduler,
    /// Boot id of the machine (/proc/sys/kernel/random/boot_id). Data that an earlier boot staged is hashed again.
    pub boot: [u8; 16],
    /// Whether `Removal::remove` also removes the engine's own file, if it is the one that was registered.
    pub removes_engine_files: bool,
    /// Returns whether Ringway itself has written the file of a path, so that its origin removes it in any case.
    pub is_owned: fn(&str) -> bool,
    /// Number of records up to which the store looks at all files before it opens.
    pub looks_first: usize,
    /// Whether a storage engine may write to the segments' folders, also before it registers its first file here.
    pub may_have_engine: bool,
    /// Whether a version that loses its name to a newer one is kept until `Removal::remove` is called for it.
    pub keeps_replaced: bool,
    /// Lets one job create and write each small new segment. Where an engine may own names, files need temporary ones.
    pub whole_files: Option<FirstName>,
}

/// Owner of a file's name, who may write, rename and unlink the file (decision D16).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ownership {
    /// Ringway owns the names: the node is a replica.
    Ours,
    /// The engine owns the names: the node is an origin. Ringway only reads and pins the files.
    Engine,
}
