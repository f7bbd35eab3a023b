//! Runs the keepers of the directories that are replicated as cuts (`ringway::internal::cuts`).
//!
//! - `threads` gives a keeper to each shard that has a section with markers, or that gets cuts from another node.
//! - `followed` tells the cluster of files in a directory without a section, before the first cut.
//! - `host` is the disk, the clock and the notifications of one keeper.
//! - `excluded` counts what patterns leave out.
//! - `requests` serves the admin endpoint, and `runners` the processes of `ringway run`, by the `messages`.
//! - `runs` knows the last run of each engine. `run_keeper` stores that, and tells the other members.
//! - `stopping` ends the engines and waits for the last cuts, before the node stops.

mod excluded;
mod followed;
mod host;
pub mod messages;
pub mod requests;
pub(crate) mod run_keeper;
pub(crate) mod runners;
pub mod runs;
#[cfg(test)]
mod runs_tests;
pub(crate) mod stopping;
mod threads;

pub(crate) use threads::Directory;
pub(crate) use threads::{Keepers, all, start};
