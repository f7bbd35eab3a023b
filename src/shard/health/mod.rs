//! Health of a shard's segments on this node.
//!
//! - `scrub` reads the segments again, those in `requests` first, and `look` checks the metadata of their files.
//! - `repair` has the damaged ones fetched, and `missing_files` brings back those that somebody has removed.
//! - `compare` compares this node's manifest with those of the others.

mod compare;
mod look;
mod missing_files;
mod repair;
mod requests;
mod scrub;
mod state;

pub(crate) use scrub::load_times;
pub use state::{Health, HealthOptions, OwnDataHook};
