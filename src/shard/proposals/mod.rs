//! Proposals to the shard's log. `propose` turns a batch of changes into a log entry, `forward_to_leader` sends it to
//! another node, and `session` with `session_numbers` ensures that each proposal is applied at most once.

pub(super) mod attempt;
pub(super) mod condition;
pub(super) mod durability;
mod encoding;
pub(super) mod error;
pub(super) mod forward_to_leader;
mod forwarder;
pub(super) mod prepare;
pub(super) mod propose;
pub(super) mod repetition;
pub(super) mod session;
pub(super) mod session_numbers;
mod shared_entry;
pub(super) mod state;
