//! Registers the files of a directory automatically, for engines that neither embed the library nor call
//! `ringway register`.
//!
//! A file counts as sealed when it has not been written to for a while. The node registers sealed files, registers new
//! content under the same path, and deletes paths whose files are gone. Paths of other nodes are left alone.
//!
//! - `watcher` compares the directory with the manifest every second, and reports what it cannot register.
//! - `mass_deletion` decides which deletions wait for an operator (decision D33). It is pure.
//! - `deletions` lists, confirms and discards these deletions for the admin endpoint.
//!
//! The library's `DirectoryAdapter` was rejected for two reasons. It commits a complete state of the directory or
//! nothing, so one unreadable file would delay all others. It also takes every file in the directory for the engine's
//! own.

mod deletions;
mod mass_deletion;
mod watcher;

pub(crate) use deletions::discard;
pub(crate) use deletions::{DeletionsAction, DeletionsBody, DeletionsReport, answer};
pub(crate) use watcher::{Watched, start};
