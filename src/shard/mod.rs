//! One shard on its core. [`Shard`] replicates the shard's manifest and keeps the segment files that the manifest
//! lists.
//!
//! The modules:
//! - `context` has what all modules share. `lifecycle` starts and stops a shard, and `reactions` has what follows from
//!   an applied log entry or a landed file.
//! - `options` has the values that a shard is built from, and `status` reports its state.
//! - `proposals` turns batches of changes into log entries, here or on the leader's node.
//! - `objects` commits puts, copies and renames through `proposals`, once a majority has their bytes.
//! - `registrar` is a durable queue of changes, for engines that cannot wait for a commit.
//! - `replication` compares the manifest with the files, fetches what is missing, and removes what is deleted.
//! - `readers` keeps the newest complete version of the manifest readable while later segments are on their way.
//! - `copies` asks the holders what they have before a node gives its copy up.
//! - `fencing` refuses the changes of nodes that have lost their lease.
//! - `tail` replicates files to which an engine still appends.
//! - `events` records what happened to the segments. `checkpoint` registers a checkpoint of an engine's files.
//!
//! Each of the last folders owns its part of the shard's state.

mod checkpoint;
mod context;
mod copies;
mod events;
mod fencing;
mod health;
mod lifecycle;
mod objects;
mod options;
mod proposals;
mod reactions;
mod readers;
mod registrar;
mod replication;
mod space;
mod status;
mod tail;
mod tasks;

pub use checkpoint::Captured;
pub use context::Shard;
pub(crate) use copies::{CopyQuestion, CopyVerdict, Departure, FileList, Obstacle};
pub use events::{EventsGone, decode_event, encode_event};
pub use health::{HealthOptions, OwnDataHook};
pub(crate) use objects::CommitError;
pub use options::{Addresses, ShardParts};
pub use proposals::{Attempt, ProposalError, Recognition};
pub use readers::{
    ChunkCache, HeldVersion, ObjectVersion, Unread, VersionPage, decode_readable, encode_readable,
};
pub(crate) use replication::land_logged_files;
pub use replication::{LeftPins, Pin};
pub(crate) use tail::sealed_history;
pub use tail::{Advanced, CheckedLog, FollowRequest, LogUnchecked, MayWrite, OpenedTail};
