//! Files that the store may neither use nor delete. `state` moves one to `quarantine/`, `strays` finds the unknown ones
//! of a folder, and `appends` keeps the copies of growing files.

pub(super) mod appends;
pub(super) mod state;
mod strays;

pub use state::Quarantine;
