//! Room for new data, which the reserve of the file system limits and the trash gives back.

mod state;

pub use state::Space;
