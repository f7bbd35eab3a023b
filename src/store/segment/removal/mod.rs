//! Removal of segments. `remove` takes the file, the pins and the record, and `folders` the folders that are empty
//! then. `names` takes only a name.

mod folders;
mod names;
pub(super) mod remove;
mod state;

pub use state::Removal;
