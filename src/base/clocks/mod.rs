//! Time on which the nodes agree, and the dates that a leader takes from it (decision D50).
//!
//! - `readings` has the clocks of the cluster's voters, and finds the time of their majority.
//! - `shared` lets all cores of a node use those readings.
//!
//! A *steady* time is one of the clock that never jumps, and that also runs while the system is suspended.

mod readings;
mod shared;
#[cfg(test)]
mod tests;

pub(crate) use readings::{Agreed, Now, TOLERANCE};
pub use shared::Clocks;
