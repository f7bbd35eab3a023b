//! One shard on its core. [`Shard`] replicates the shard's manifest and keeps the segment files that the manifest
//! lists.
//!
//! Each folder is one part, with a type that owns its state and has its methods. A part holds and calls only the parts
//! in the rows before its own, and none of them knows `Shard`.
//!
//! | part | job |
//! |---|---|
//! | `types` | no part: the options, results and errors of the calls |
//! | `migrate` | no part: the gate, which holds a replica back while a peer may lack one of its formats |
//! | `replica` | has the group, the store and the tasks, and brings batches into the log |
//! | `growing` | replicates files while an engine appends to them |
//! | `replication` | compares the manifest with the files, fetches what is missing, and removes what is deleted |
//! | `events` | records what happened to the segments |
//! | `health` | finds and repairs damage |
//! | `readers` | keeps complete versions readable while later segments are on their way, and reads objects |
//! | `join` | joins the parts of an upload into a draft |
//! | `streams` | brings the contents of puts into drafts on all holders |
//! | `commits` | digests the files of a batch, proposes it, and waits for its durability |
//! | `copies` | asks the holders what they have before a node gives its copy up |
//! | `hidden` | brings the results of compactions to a majority |
//! | `objects` | commits puts, copies and renames, once a majority has their bytes |
//! | `uploads` | knows the open uploads in parts, and deletes the parts of those that have ended |
//! | `buckets` | counts the keys of each bucket, and keeps its past within the budget of the voters |
//! | `erasure` | erases the past of a bucket, and then purges the log and the other files |
//! | `registrar` | a durable queue of changes, for engines that cannot wait for a commit |
//!
//! The files beside the folders join the parts. `lifecycle` builds `parts` from `options`, and starts and stops them.
//! `reactions` passes events upwards, and `announce` tells other nodes the state of several parts.

mod announce;
pub(crate) mod buckets;
mod commits;
mod copies;
mod erasure;
mod events;
pub(crate) mod growing;
mod health;
mod hidden;
mod join;
mod lifecycle;
mod migrate;
mod objects;
mod options;
mod parts;
mod reactions;
mod readers;
mod registrar;
pub(crate) mod replica;
mod replication;
mod streams;
pub(crate) mod types;
mod uploads;

pub use commits::Captured;
pub(crate) use copies::{CopyQuestion, CopyVerdict, Departure, FileList, Obstacle};
pub use events::{EventsGone, decode_event, encode_event};
pub use health::{HealthOptions, OwnDataHook};
pub(crate) use objects::StreamSource;
pub use options::ShardOptions;
pub use parts::Shard;
pub(crate) use readers::ReadHelper;
pub use readers::{
    ChunkCache, HeldVersion, ObjectVersion, Unread, VersionPage, decode_readable, encode_readable,
};
pub use replication::{LeftPins, Pin};
pub(crate) use replication::{land_logged_files, logged_contents};
pub(crate) use streams::{Pass, StreamCores, StreamHelper};
