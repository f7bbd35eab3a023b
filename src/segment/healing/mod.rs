//! Finds damage in held segments, and prepares their repair.

pub(super) mod engine_file;
pub(super) mod missing_name;
pub(super) mod scrub;
pub(super) mod stage_damaged;
