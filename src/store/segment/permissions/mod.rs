//! Modes, times and owners of the store's files. `attributes` and `folder_modes` have those that travel with a segment,
//! `modes` those of a pull's destination, and `readable_objects` the owner of objects.

pub(super) mod attributes;
pub(super) mod folder_modes;
pub(super) mod modes;
mod readable_objects;
mod state;

pub use state::Permissions;
