//! The recovery of one shard at the admin endpoint.

use serde::{Deserialize, Serialize};

use crate::base::ids::{Nanos, ShardId};
use crate::daemon::http::Refusal;
use crate::handles::engine::Engine;
use crate::shard::types::duties::DutyError;
use crate::shard::types::recovery::{ShardRecovery, ShardRecoveryError, ShardRecoveryOptions};

/// Request to recover a shard, or to report what that would do.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecoveryBody {
    /// Number of the shard.
    pub shard: u32,
    /// Whether the shard is recovered. Otherwise the node only reports.
    #[serde(default)]
    pub confirmed: bool,
    /// Whether the shard may go on empty if no node that answers has its log, or without further appends of another
    /// survivor.
    #[serde(default)]
    pub accept_loss: bool,
    /// Time to wait.
    pub timeout_millis: u64,
}

pub(super) fn recover(engine: &Engine, args: &RecoveryBody) -> Result<ShardRecovery, Refusal> {
    let mut options = ShardRecoveryOptions::default();
    (options.confirmed, options.accept_loss) = (args.confirmed, args.accept_loss);
    let done =
        engine.admin().recover_shard(ShardId(args.shard), options, Nanos::from_millis(args.timeout_millis));
    done.wait().map_err(|error| {
        let code = match &error {
            ShardRecoveryError::NoSuchShard(_) => 404,
            ShardRecoveryError::NotContinued(_) | ShardRecoveryError::Cluster(DutyError::Stopped) => 503,
            ShardRecoveryError::Cluster(error) if error.is_retryable() => 503,
            ShardRecoveryError::HasMajority(_)
            | ShardRecoveryError::StillAnswers(_)
            | ShardRecoveryError::NoSurvivor(_)
            | ShardRecoveryError::Opening(_)
            | ShardRecoveryError::FurtherAppends(_)
            | ShardRecoveryError::Unopened(_)
            | ShardRecoveryError::NeverVotes(_)
            | ShardRecoveryError::Cluster(_) => 409,
        };
        let why = error.for_command();
        Refusal::new(code, error).reworded(why)
    })
}
