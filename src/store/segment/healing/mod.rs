//! Finds damage in held segments, and prepares their repair.

pub(super) mod engine_name;
mod missing_name;
pub(super) mod scrub;
mod stage_damaged;
mod state;

pub use state::Healing;
