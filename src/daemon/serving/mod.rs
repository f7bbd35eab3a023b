//! Answer to the question whether clients should come to this node, at `/-/ready`.
//!
//! - `judge` tells what is wrong with this node from what all nodes share.
//! - `gate` keeps the latest answer, so that a probe never waits for a silent member.
//! - `balancers` notes who asks, so that a stop can wait until they have turned away.

mod balancers;
mod gate;
mod judge;

pub(crate) use gate::{begin_stop, is_in_a_balancer, is_stopping, probe, start};
pub use judge::takes_no_entries;
