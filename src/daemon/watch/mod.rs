//! Registers the files of a directory automatically, for engines that neither embed the library nor call
//! `ringway register`.
//!
//! A file counts as sealed when it has not been written to for a while. The node registers sealed files, registers new
//! content under the same path, and deletes paths whose files are gone. Paths of other nodes are left alone.
//!
//! - `scan` lists the directory when `notifications` says that it may have changed, at most once a second. It leaves
//!   out the folders that `mounts` finds without their disks.
//! - `watcher` compares a listing with the manifest, and commits the difference.
//! - `foreign` finds the changes of files that other nodes have registered.
//! - `own_outline` registers links and empty folders, and `outlines` lands them on every node.
//! - `mass_deletion` decides which deletions wait for an operator (decision D33). It is pure.
//! - `deletions` lists, confirms and discards these deletions for the admin endpoint.
//!
//! The library's `DirectoryAdapter` was rejected for two reasons. It commits a complete state of the directory or
//! nothing, so one unreadable file would delay all others. It also takes every file in the directory for the engine's
//! own.

mod deletions;
mod foreign;
mod mass_deletion;
mod mount_table;
mod mounts;
mod notifications;
mod outlines;
mod own_outline;
mod problems;
mod scan;
mod watcher;

use std::collections::BTreeMap;

use ringway::engine::Facts;
use ringway::ids::Nanos;

pub(crate) use deletions::{DeletionsAction, DeletionsBody, DeletionsReport, answer};
pub(crate) use deletions::{discard, is_watched};
pub(crate) use notifications::Notifications;
pub(crate) use watcher::{Watched, start};

/// Time for a leader to confirm that this node's manifest is up to date.
const BARRIER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time for a leader to commit a batch.
const COMMIT_TIMEOUT: Nanos = Nanos::from_secs(30);

/// Size, inode and modification time of each file, as of its registration or its arrival.
type Known = BTreeMap<String, (u64, u64, i128)>;

fn facts(of: Facts) -> (u64, u64, i128) {
    (of.bytes, of.inode, of.modified)
}

/// Returns the folders above a path, the outermost first.
fn folders(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end])
}
