//! Operations on the root of a stopped node: verify its files, give its root to another node, move it, replace its
//! damaged logs, and read how far it had applied the manifest.

pub(super) mod adopt;
pub(super) mod applied_index;
pub(super) mod growing;
pub(super) mod rejoin;
pub(super) mod seal;
pub(super) mod stopped_root;
mod uncached;
pub(super) mod verify;
