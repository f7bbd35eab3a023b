//! Time on which the nodes agree, and the dates that a leader takes from it (decision D50).
//!
//! - `readings` has the clocks of the cluster's voters, and finds the time of their majority.
//! - `shared` lets all cores of a node use those readings.
//! - `dating` turns that time into the date of a log's next entry.
//!
//! A *steady* time is one of the clock that never jumps, and that also runs while the system is suspended.

mod dating;
mod readings;
mod shared;
#[cfg(test)]
mod tests;

pub(crate) use dating::{Date, Dating};
pub(crate) use readings::Now;
pub use shared::Clocks;
