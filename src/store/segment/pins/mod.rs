//! Second names in `pins/`, which keep the content of a file whatever happens to its path.
//!
//! `listing` learns the names, `links` changes them, and `full` knows their limit. `unregistered` has the files without
//! a segment, and `replaced` the versions without a name.

mod full;
mod links;
mod listing;
mod replaced;
mod state;
pub(super) mod unregistered;

pub use state::Pins;
