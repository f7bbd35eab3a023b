//! Growing files: this node's engine appends to them, or this node has copies of another node's.
//!
//! - `state` has the shard's tails, with the files and durable records of each. The rules are in the room `tail/`.
//! - `open` makes this node the writer of a tail: it asks the replicas for their promises and takes the longest copy.
//! - `write` sends the writer's bytes to each replica over a stream of its own. Its backlog is the file itself.
//! - `receive` is the replica's side of these streams.
//! - `follow` reads tails, and the segments that they have become.
//! - `survey` asks the members for their copies.
//! - `voters` keeps acknowledged bytes while the voters of the shard's group change.
//! - `seal` registers the file while its writer is the latest one.
//! - `land` turns a copy into a segment when the file is registered, without moving bytes.
//! - `end` removes a copy whose file is sealed or deleted, and keeps the bytes that the segment lacks.

mod end;
mod follow;
mod land;
mod open;
mod receive;
mod requests;
mod seal;
mod state;
mod survey;
mod types;
mod voters;
mod write;

pub use follow::FollowRequest;
pub use seal::Sealing;
pub(super) use state::Tails;
pub use types::{
    Advanced, FollowError, MayWrite, OpenedTail, ShardTails, TailBytes, TailError, TailOptions, TailReader,
    TailReplica, TailStatus,
};

/// Name of the label with the history of a segment that was replicated while it grew.
pub const TAIL_LABEL: &str = "ringway.tail";
