//! Runs the keepers of the directories that are replicated as cuts (`ringway::engine::cuts`).
//!
//! - `threads` gives a keeper to each shard that has a section with markers, or that gets cuts from another node.
//! - `host` is the disk, the clock and the notifications of one keeper.

mod host;
mod threads;

pub(crate) use threads::{Directory, Keepers, all, start};
