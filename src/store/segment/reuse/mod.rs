//! Stages segments from content that the node has. `share` takes it from a held file, and `handover` from any file with
//! the same root.

mod handover;
pub(super) mod share;
mod state;

pub use state::Reuse;
