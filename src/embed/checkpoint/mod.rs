//! Checkpoints of engines whose files change (decision D19). The engine is frozen for a moment while its active files
//! are linked or copied. After the thaw, the captured files are registered as one batch.
//!
//! - Each freeze is thawed once, whatever happens to the caller or the disk. This happens at the latest when its time
//!   limit ends, or when `freeze` returns if that takes longer.
//! - The replicas have a whole checkpoint or nothing of it.
//! - The module never blocks a core, and gives no name to a file that was not verified.

mod active;
mod capture;
mod freeze;
mod make;

pub use active::{ActiveFile, ActiveFiles, CaptureMode, Frozen};
pub use make::{Checkpointed, Checkpointing};
