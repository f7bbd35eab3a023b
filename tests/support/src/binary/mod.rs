//! Helpers for tests that run the built binary: `process` starts it and checks how it ends, and `trees` has files with
//! known content.

mod process;
mod trees;

pub use process::*;
pub use trees::*;
