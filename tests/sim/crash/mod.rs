//! Tests of segment files under faults, in simulation: power cuts at every step, failing and full disks, and files that
//! change.

mod blocking;
mod blocking_disk;
pub mod check_acknowledged;
pub mod check_final_names;
pub mod check_kept;
mod drafts;
mod engine_files;
mod exchange;
mod failing_disk;
mod held;
mod hidden_damage;
mod landing;
mod late_listing;
mod owned;
mod partial;
mod pins;
mod queue;
mod race;
mod recovery;
mod removal;
mod reserve;
pub mod rig;
mod session;
mod shared;
pub mod stray;
mod taken;
mod trash;
