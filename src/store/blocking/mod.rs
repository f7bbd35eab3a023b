//! Plain files by blocking system calls, for work on other threads than the cores.
//!
//! - `landing` is the one blocking way to land a file: stage, flush, rename, and flush the folders. It works on the
//!   traits of `disk`, so the simulator can cut the power under it. `host_disk` implements them by ordinary paths.
//! - `placer` puts restored files into a directory, with the folders and links of an `outline`. `placing` lands these
//!   files, on a `placer_disk` that follows no link.
//! - `staging` writes and verifies the files in groups. `direct` moves their bytes past the page cache.
//! - `tree_copy` lands a whole tree in a new directory, and resumes an interrupted copy.
//! - `digests` hashes files, and `segment_chunks` verifies parts of them. `imported` hashes the files of an import.
//! - `cut_folder` recognises a directory with cuts.
//! - `new_file` creates small files, and replaces them by a landing, and `paths` takes relative paths apart.
//! - `mounts` reads the table of mounts.

pub(crate) mod cut_folder;
pub(crate) mod digests;
pub(crate) mod direct;
pub(crate) mod disk;
pub(crate) mod host_disk;
pub(crate) mod imported;
pub(crate) mod landing;
pub(crate) mod mounts;
pub(crate) mod new_file;
pub(crate) mod outline;
pub(crate) mod paths;
pub(crate) mod placer;
mod placer_disk;
pub(crate) mod placing;
pub(crate) mod random;
pub(crate) mod segment_chunks;
pub(crate) mod staging;
pub(crate) mod tree_copy;
