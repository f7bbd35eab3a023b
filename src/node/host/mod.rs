//! Checks of the host that a node runs on, and a core without a node.
//!
//! - `doctor` tries what the host can do, and `capabilities` logs the features that a core lacks.
//! - `file_owners` checks that the process can give files away.
//! - `run_core` drives a core on the calling thread.

pub(crate) mod capabilities;
pub(crate) mod doctor;
pub(crate) mod file_owners;
pub(crate) mod run_core;
