//! Files that are replicated while they grow, and their landing when they are sealed.

pub(super) mod grown;

pub(crate) use grown::{give_up_growing, open_sealed};
pub use grown::{land_grown, make_tails, open_growing, remove_growing, set_growing_aside, tails};
