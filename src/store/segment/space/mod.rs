//! Room for new data, which the reserve of the file system limits. The trash and the buckets' pasts give way.

mod pasts;
mod state;

pub use pasts::PastBoard;
pub(crate) use pasts::{PastSeat, PastUse};
pub use state::Space;
