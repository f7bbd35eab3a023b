//! Files of the storage engine that this node holds by a hard link, with or without a registration.

pub(super) mod checkpoint_files;
mod flush;
mod full;
pub(super) mod imported;
pub(super) mod inline;
pub(super) mod listing;
mod private_files;
pub(super) mod replaced;
pub(super) mod table;
pub(super) mod unregistered;
