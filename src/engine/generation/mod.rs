//! Generations of the cluster, as one node sees them (decision D22). After a majority was lost, `ringway recover`
//! begins the next generation on one node, and the other nodes join it.
//!
//! - `file` stores the generation of a data root.
//! - `recover` is the command, on the root of a stopped node.
//! - `growing` chooses the copies of growing files that the command takes over, and `taken` stores their extents.
//! - `rewrite` writes a group anew.
//! - `shard` recovers a single shard while the cluster runs.
//! - `seat` is the generation of a running node.
//! - `watch` asks members that are not heard for their generation, and stops a node that was left behind.
//! - `join` brings such a node into the present generation when it starts again.

mod ask;
mod file;
mod growing;
mod join;
mod recover;
mod recover_error;
mod rewrite;
mod seat;
mod shard;
mod taken;
mod watch;

pub use growing::{FurtherCopy, RecoveryFile};
pub use recover::{RecoverRequest, Recovery, RecoveryGroup};
pub use recover_error::RecoverError;
pub use seat::LeftBehind;
pub use shard::{ShardRecovery, ShardRecoveryError, ShardRecoveryOptions, ShardSurvivor, SurvivingFile};

pub(crate) use shard::GenerationRequest;

pub(super) use ask::{answer, log_ends};
pub(super) use join::enter;
pub(super) use recover::recover_root;
pub(super) use seat::GenerationSeat;
pub(super) use shard::{ShardGates, answer_request, answer_survey, confirm_placement, switch};
pub(super) use watch::watch;
