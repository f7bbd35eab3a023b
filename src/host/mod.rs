//! Work on this host that needs no node: checks, digests and plain files, by ordinary system calls.
//!
//! - `doctor` tries what the host can do, and `capabilities` logs the features that a core lacks.
//! - `run_core` drives a core on the calling thread.
//! - `digests` hashes files, and `segment_chunks` verifies parts of them.
//! - `placer` puts restored files into a directory, with the folders and links of an `outline`.
//! - `staging` writes, verifies and flushes these files in groups. `direct` moves their bytes past the page cache.
//! - `cached` sends parts of files from the page cache.
//! - `new_file` creates and replaces files durably, and `paths` takes relative paths apart.
//! - `file_owners` checks that the process can give files away.

pub(crate) mod cached;
pub(crate) mod capabilities;
pub(crate) mod digests;
pub(crate) mod direct;
pub(crate) mod doctor;
pub(crate) mod file_owners;
pub(crate) mod imported;
pub(crate) mod new_file;
pub(crate) mod outline;
pub(crate) mod paths;
pub(crate) mod placer;
pub(crate) mod random;
pub(crate) mod run_core;
pub(crate) mod segment_chunks;
pub(crate) mod staging;
