//! Erases the past of a bucket, or of one key, from the manifest and from this node's files.
//!
//! `forget` commits the entries that remove the versions. Each such entry raises `State::erased_at`. Every replica
//! then runs `purge` by itself, also after a snapshot or a start. `state` begins that task, and tells how far it is.
//!
//! The manifest does not remember what was erased. So a purge removes all that the shard has removed by then.

mod forget;
mod purge;
mod state;

pub use state::Erasure;
