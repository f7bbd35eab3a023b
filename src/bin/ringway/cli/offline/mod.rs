//! Commands that work on a data root without its node.

pub(super) mod adopt;
pub(super) mod recover;
pub(super) mod rejoin;
pub(super) mod seal;
pub(super) mod verify;
