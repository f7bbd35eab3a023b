//! Commands about the files of a running node.

pub(super) mod change;
pub(super) mod cuts;
pub(super) mod deletions;
pub(super) mod fetch;
pub(super) mod follow;
mod kept_cut;
pub(super) mod repair;
pub(super) mod segments;
mod stale;
pub(super) mod sync;
mod target;
pub(super) mod trash;
