//! Operations on the root of a stopped node: verify its files, give its root to another node, move it, replace its
//! damaged logs, recover the cluster from it, and read how far it had applied the manifest.

pub(crate) mod adopt;
pub(crate) mod applied_index;
pub(crate) mod generation;
pub(crate) mod growing;
pub(crate) mod rejoin;
pub(crate) mod seal;
pub(crate) mod stopped_root;
pub(crate) mod verify;
