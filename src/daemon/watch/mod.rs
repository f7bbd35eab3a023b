//! Registers the files of a directory automatically, for engines that neither embed the library nor call
//! `ringway register`.
//!
//! A file counts as sealed when it has not been written to for a while. The node registers sealed files, registers new
//! content under the same path, and deletes paths whose files are gone. Paths of other nodes are left alone.
//!
//! - `scan` brings the listing of the cuts up to date when `notifications` says that the directory may have changed, at
//!   most once a second. It leaves out the folders that `mounts` finds without their disks.
//! - `watcher` is the loop, and `records` stores its state. The pure `plan` decides which files are sealed or deleted,
//!   and `compare` commits these changes.
//! - `foreign` finds the changes of files that other nodes have registered, and `owners` the nodes whose files this
//!   one takes over.
//! - `damage` keeps rot out of the manifest, and `busy` finds the files that are never quiet. `leaving` hurries the
//!   watcher before the node goes.
//! - `own_outline` registers links and empty folders, and `outlines` lands them on every node. `folder_modes`
//!   closes the folders that an older build has left open.
//! - The library's `mass_deletion` decides which deletions wait for an operator (decision D33).
//! - `deletions` lists, confirms and discards these deletions for the admin endpoint.
//!
//! The library's `DirectoryAdapter` was rejected for two reasons. It commits a complete state of the directory or
//! nothing, so one unreadable file would delay all others. It also takes every file in the directory for the engine's
//! own.

mod busy;
mod compare;
mod damage;
mod deletions;
mod folder_modes;
mod foreign;
mod leaving;
mod mount_table;
mod mounts;
mod notifications;
mod outlines;
mod own_outline;
mod owners;
mod plan;
mod problems;
mod records;
mod scan;
mod watcher;

use std::time::Duration;

pub use deletions::{DeletionsAction, DeletionsBody, DeletionsReport, answer, discard};
pub(crate) use deletions::{KeptReport, is_watched};
pub use leaving::register_closed_files;
pub(crate) use notifications::Notifications;
pub(crate) use watcher::{Watched, end_former_watch};
pub(crate) use watcher::{former_shards, start};

use crate::base::ids::Nanos;

/// Time for the watchers to register their closed files before the node goes. A file counts as open for 3 s.
pub(crate) const LEAVING_TIME: Duration = Duration::from_secs(8);
/// Time for a leader to confirm that this node's manifest is up to date.
const BARRIER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time for a leader to commit a batch.
const COMMIT_TIMEOUT: Nanos = Nanos::from_secs(30);
