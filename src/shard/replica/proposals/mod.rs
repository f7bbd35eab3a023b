//! Proposals to the shard's log.
//!
//! - `prepared` is the batch that a caller hands in, and `propose` sends it until the manifest has decided it.
//! - `shared_entry` lets small batches share an entry, and `repetition` recognises one that its caller repeats.
//! - `attempt` and `forward_to_leader` make one attempt, here or on the leader's node.
//! - `session` and `session_numbers` see to it that each proposal is applied at most once.
//! - `sessionless` has the commands that any member may propose at any time.
//! - `fencing` refuses the changes of a node that has lost its lease.

mod attempt;
mod fencing;
mod forward_to_leader;
mod prepared;
mod propose;
mod repetition;
mod session;
mod session_numbers;
mod sessionless;
mod shared_entry;
mod state;

pub use attempt::Attempt;
pub(crate) use attempt::Encoded;
pub(crate) use prepared::{FileIdentity, Prepared, Rules};
pub(crate) use propose::{Answered, Decision, FOREIGN_SESSION, Performed};
pub(crate) use repetition::Recognition;
pub use session_numbers::ProposalId;
pub(crate) use state::Preparing;
pub use state::Proposals;
