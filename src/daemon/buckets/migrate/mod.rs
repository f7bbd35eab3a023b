//! Past of a bucket from before its shard has kept versions in the manifest. The trashes of the members have it.
//!
//! `holds` lets the trashes keep the sources of a restore, and `gather` asks the members for their notes. `state`
//! derives the keys at a time from those, and `reach` the earliest such time. `clocks` asks the members for their
//! time, for expiry below level 20.

pub(super) mod clocks;
mod gather;
mod holds;
mod reach;
mod state;

pub(crate) use gather::maybe_not_last;
pub(super) use holds::TrashHolds;
pub(super) use reach::{last_noted, noted_past};
pub(super) use state::noted_state;
