//! Health of a shard's segments on this node: scrubs, repairs, and the comparison of manifests.

mod compare;
mod look;
mod missing_files;
mod repair;
mod requests;
mod scrub;
mod state;

pub(crate) use scrub::load_times;
pub(crate) use state::HealthState;
pub use state::{HealthOptions, OwnDataHook};
