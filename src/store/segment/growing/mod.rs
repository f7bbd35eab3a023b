//! Files that are replicated while they grow, and their landing when they are sealed.

pub(super) mod grown;
mod state;

pub use state::Growing;
