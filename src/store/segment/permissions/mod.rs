//! Modes, times and owners of the store's files. `attributes` has those that travel with a segment, `modes` those of a
//! pull's destination, and `readable_objects` the owner of objects.

pub(super) mod attributes;
pub(super) mod modes;
mod readable_objects;
mod state;

pub use state::Permissions;
