//! Runs the keepers of the directories that are replicated as cuts (`ringway::internal::cuts`).
//!
//! - `threads` gives a keeper to each shard that has a section with markers, or that gets cuts from another node.
//! - `host` is the disk, the clock and the notifications of one keeper.
//! - `presets` has the patterns of the known engines, and `excluded` counts what patterns leave out.
//! - `requests` serves the admin endpoint, and `runners` the processes of `ringway run`.

mod excluded;
mod host;
pub(crate) mod presets;
pub(crate) mod requests;
pub(crate) mod runners;
mod threads;

pub(crate) use threads::{Directory, all, start};
