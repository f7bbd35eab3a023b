//! Past of the buckets: its model, and a scene for each order of events that could break it.
//!
//! - `model` is a checker of every scene and of the campaign. `disks` looks for the files of forgotten versions.
//! - `derived` asks the code of a restore for a state.
//! - `calls` holds, erases and restores as the daemon does. `stage` is the cluster of the scenes.
//! - `rules` has the scenes of late entries, and `budgets` and `promises` those of full disks.

mod budgets;
pub mod calls;
pub mod derived;
mod disks;
pub mod model;
#[cfg(feature = "all-tests")]
mod promises;
mod rules;
mod stage;
