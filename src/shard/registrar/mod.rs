//! Durable queue of changes for engines that cannot wait for a commit. `queue` stores them, and `propose_queued`
//! proposes them in order.

mod problems;
mod propose_queued;
mod queue;
mod state;

pub use state::Registrar;
