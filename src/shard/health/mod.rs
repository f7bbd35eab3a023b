//! Health of a shard's segments on this node.
//!
//! - `scrub` reads the segments again, those in `requests` first, and `look` checks the metadata of their files.
//!   `readings` spares it the further names of a file that it has read.
//! - `repair` has the damaged ones fetched, and `missing_files` brings back those that somebody has removed.
//! - `shared_files` repairs a file once for all objects that share it.
//! - `compare` compares this node's manifest with those of the others.

mod compare;
mod look;
mod missing_files;
mod readings;
mod repair;
mod requests;
mod scrub;
mod shared_files;
mod state;

pub(crate) use scrub::load_times;
pub use state::{Health, HealthOptions, OwnDataHook};
