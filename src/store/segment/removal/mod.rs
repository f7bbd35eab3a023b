//! Removal of segments. `remove` takes the file, the pins and the record, and `names` takes only a name.

mod names;
pub(super) mod remove;
mod state;

pub use state::Removal;
