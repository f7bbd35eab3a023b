//! Proposals to the shard's log. `propose` turns a batch of changes into a log entry, `forward_to_leader` sends it to
//! another node, and `session` with `session_numbers` ensures that each proposal is applied at most once.

mod attempt;
mod condition;
mod encoding;
mod error;
mod forward_to_leader;
mod forwarder;
mod prepare;
mod propose;
mod repetition;
mod session;
mod session_numbers;
mod shared_entry;
mod state;

pub use attempt::Attempt;
pub(crate) use attempt::Encoded;
pub use error::{FullDisks, ProposalError};
pub(crate) use prepare::{Content, ObjectContent, check_path};
pub(crate) use propose::{Answered, Preparing};
pub use repetition::Recognition;
pub(crate) use session::load;
pub use session_numbers::ProposalId;
pub(crate) use state::Proposals;
