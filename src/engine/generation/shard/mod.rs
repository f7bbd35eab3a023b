//! Recovery of one shard while the cluster runs (decision D37).
//!
//! 1. [`command`] asks every member for its log of the shard ([`survey`](mod@survey)), and commits the next generation.
//! 2. [`gate`] keeps a shard's group silent on this node unless its log is of the latest generation.
//! 3. [`switch`] brings the shard's files into that generation: the chosen node writes the new group, and every other
//!    node sets its log aside and keeps the files that only it has.
//! 4. [`files`] stores these facts in the data root.

mod command;
mod files;
mod gate;
mod survey;
mod switch;
mod types;

pub use types::{ShardRecovery, ShardRecoveryError, ShardRecoveryOptions, ShardSurvivor, SurvivingFile};

pub(crate) use command::GenerationRequest;
pub(in crate::engine) use command::answer_request;
pub(in crate::engine) use gate::{ShardGates, confirm_placement};
pub(in crate::engine) use survey::answer_survey;
pub(in crate::engine) use switch::switch;
