//! Custody of an engine's files, by which a free name counts as a deletion.

pub(super) mod state;

pub use state::Custody;
