//! Handles of a running node, and their calls. All of this runs on the caller's thread, except the closures of calls.
//!
//! `engine` has the handle of a node and `shard` that of a shard. The other files add the calls of one topic each.
//! A call is one method, which sends a closure to a core: `Shard::ask` for a shard, `ask_control` for the control
//! plane, and `ask_core` for the core itself.
//!
//! A call that operates the cluster is a method of a handle in `admin`.

mod access;
pub(crate) mod admin;
pub(crate) mod bucket_limits;
pub(crate) mod buckets;
mod checked_blocks;
pub(crate) mod checked_file;
mod clocks;
pub(crate) mod custody;
pub(crate) mod duties;
pub(crate) mod engine;
pub(crate) mod files;
pub(crate) mod follower;
mod health;
pub(crate) mod join_token;
pub(crate) mod keys;
pub(crate) mod listing;
pub(crate) mod object;
mod open_verified;
pub(crate) mod past;
pub(crate) mod piece_stream;
mod placement;
pub(crate) mod put_stream;
mod registrar;
pub(crate) mod repeat;
pub(crate) mod restore;
pub(crate) mod router;
pub(crate) mod serving;
pub(crate) mod shard;
pub(crate) mod stop_signal;
pub(crate) mod tail;
mod trash;
pub(crate) mod upload;
mod upload_sums;
pub(crate) mod uploads;
pub(crate) mod versioned;
pub(crate) mod view;
mod write;
