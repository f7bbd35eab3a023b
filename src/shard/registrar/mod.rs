//! Durable queue of changes for engines that cannot wait for a commit. `queue` stores them, and `propose_queued`
//! proposes them in order.

mod problems;
pub(super) mod propose_queued;
pub(super) mod queue;
pub(super) mod state;
pub(super) mod status;
