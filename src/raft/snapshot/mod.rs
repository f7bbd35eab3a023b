//! Snapshot files of a group's state. A snapshot is written in slices while the log goes on, is sent as plain bytes,
//! and is checked part by part when it is installed.
//!
//! A file is a sequence of the log's records: a head with the position and the membership, one record for each part,
//! and an end with the number of parts. A file that has its final name is complete.

mod error;
mod format;
mod incoming;
mod load;
mod write;

pub use error::SnapshotFault;
pub(super) use incoming::{Incoming, give_up};
pub use write::{SnapshotStep, WRITE};

pub(super) use format::SnapshotHead;
pub(super) use load::{Loaded, latest, load};
pub(super) use write::{SnapshotFile, remove_older, settle, write};
