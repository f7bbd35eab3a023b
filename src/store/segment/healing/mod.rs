//! Finds damage in held segments, and prepares their repair.

pub(super) mod engine_name;
mod missing_name;
pub(super) mod scrub;
mod stage_damaged;

pub use engine_name::settle_engine_name;
pub use missing_name::reopen_directory;
pub(crate) use missing_name::review_removed;
pub use scrub::{scrub, verify};
pub use stage_damaged::{is_settling, look_again, look_at_files, open_damaged, stage_damaged};
