//! Way of an engine's file into the store. `pin` digests it and pins it, and `flush` makes it durable. `inline`,
//! `imported` and `checkpoint_files` do that for small files, imported files and the files of checkpoints.

mod checkpoint_files;
mod flush;
pub(super) mod imported;
pub(super) mod inline;
pub(super) mod pin;
mod state;

pub use state::Registration;
