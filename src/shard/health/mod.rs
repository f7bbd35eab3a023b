//! Health of a shard's segments on this node: scrubs, repairs, and the comparison of manifests.

pub(super) mod compare;
pub(super) mod look;
pub(super) mod missing_files;
pub(super) mod repair;
pub(super) mod requests;
pub(super) mod scrub;
pub(super) mod state;
