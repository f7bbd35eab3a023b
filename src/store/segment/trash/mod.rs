//! Trash of a node: the files that its stores have removed, for a limited time and space (decision D34).
//!
//! Each shard has the folder `.ringway/trash` beside its segments. A file there has the name of its version, so its
//! name tells its digest. The file `notes` in that folder has the path, the labels and the time of each version.
//!
//! 1. The manifest drops a segment. The shard calls `ShardTrash::expect_in_trash`, which
//!    makes a note in memory.
//! 2. After the grace time the store removes the segment. It makes all notes durable that it has by then, with one
//!    flush, and renames the file into the trash.
//! 3. [`Trash::shrink`] unlinks files that are too old, or whose space is needed. The `clock` tells the ages.
//!
//! Below level 20, the trash also has the past of the buckets. `migrate` has its state, and `buckets` its calls.
//!
//! All cores share one [`TrashIndex`], because several shards share a file system. Any core may unlink a file. Only the
//! core of a shard writes its notes.

mod buckets;
mod clock;
#[cfg(feature = "server")]
mod erase;
mod fields;
mod folder;
mod frames;
mod index;
#[cfg(test)]
mod index_tests;
mod migrate;
mod note;
mod removal;
mod rules;
mod shared;
mod shrink;
mod surplus;

#[cfg(feature = "server")]
pub(crate) use erase::{EarlierTimes, TrashedPaths};
pub use folder::{TRASH_FOLDER, Trash};
pub use index::{TrashIndex, TrashState};
pub use note::{Past, TrashCause, TrashNote};
pub use removal::ShardTrash;
pub use rules::{TrashRules, TrashStatus};
pub(crate) use surplus::fair_share;
