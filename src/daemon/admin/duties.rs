//! Requests about duties, leases and compaction at the admin endpoint.

use serde::{Deserialize, Serialize};

use super::access::AdminAccess;
use super::change::{ChangeReport, options, quorum, refusal_in, shard_for};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::daemon::http::{Refusal, declined, invalid, unavailable};
use crate::daemon::watch;
use crate::handles::engine::Engine;
use crate::handles::files::FileChanges;
use crate::handles::join_token::invite_with;
use crate::shard::types::change::NewSegment;
use crate::shard::types::duties::{ClusterReport, DutyError, PlanChange};
use crate::state::cluster::{Duty, LeaseKind, LeaseMode, LeaseRule};
use crate::uring::block_on;

/// Request to change a duty or a lease.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "change", rename_all = "snake_case")]
pub enum DutyBody {
    /// Changes the plan for a member. Values that are missing stay as they are.
    Plan {
        /// Number of the member.
        node: u64,
        /// `standalone`, `writer`, `reader` or `compactor`.
        #[serde(default)]
        duty: Option<String>,
        /// Preference as the holder of a lease; 0 means never.
        #[serde(default)]
        priority: Option<u32>,
        /// Whether the member takes no new work.
        #[serde(default)]
        drained: Option<bool>,
        /// Failure domain.
        #[serde(default)]
        zone: Option<String>,
        /// Time to wait.
        timeout_millis: u64,
    },
    /// Sets the rule of a lease. Times that are missing stay as they are.
    Lease {
        /// `writer` or `compactor`.
        lease: String,
        /// `off`, `manual` or `automatic`.
        mode: String,
        /// Shard that gets a rule of its own. `None` for the cluster's lease.
        #[serde(default)]
        shard: Option<u32>,
        /// Silence after which the holder has lost the lease.
        #[serde(default)]
        silence_millis: Option<u32>,
        /// Time for which a node that lost the lease is avoided.
        #[serde(default)]
        cool_down_millis: Option<u32>,
        /// Longest time of a switchover.
        #[serde(default)]
        hand_over_millis: Option<u32>,
        /// Time to wait.
        timeout_millis: u64,
    },
    /// Hands a lease over.
    HandOver {
        /// `writer` or `compactor`.
        lease: String,
        /// Shard of the lease. `None` for the cluster's lease.
        #[serde(default)]
        shard: Option<u32>,
        /// Next holder. `None` for the best one.
        #[serde(default)]
        to: Option<u64>,
        /// Time to wait.
        timeout_millis: u64,
    },
    /// Fixes the shards for buckets, unless they are fixed.
    BucketShards {
        /// Shards for buckets.
        shards: Vec<u32>,
        /// Time to wait.
        timeout_millis: u64,
    },
}

/// Request to replace segments by their compaction.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CompactBody {
    /// Number of the shard.
    pub shard: u32,
    /// Name of the compaction job, for the reason of the deletions.
    pub job: String,
    /// Paths of the new files.
    pub outputs: Vec<String>,
    /// Paths of the segments that the new files replace.
    pub sources: Vec<String>,
    /// Required durability of the new files, as for a change.
    #[serde(default = "quorum")]
    pub durability: String,
    /// Time to wait.
    pub timeout_millis: u64,
    /// Whether the time-out also ends a wait in which bytes move.
    #[serde(default)]
    pub impatient: bool,
}

/// Request of a new node that has a join token.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InviteBody {
    /// Request that the join token makes.
    pub request: String,
}

/// Answer to `InviteBody`, encrypted for that node.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InviteReport {
    /// Encrypted answer for the new node.
    pub invitation: String,
}

pub(super) fn invite(
    engine: &Engine,
    access: &AdminAccess,
    body: &InviteBody,
) -> Result<InviteReport, Refusal> {
    let offer = |is_current| Some(access.rules().s3?.line(is_current));
    let invitation = block_on(invite_with(engine.admin(), &body.request, offer))
        .map_err(|error| Refusal::new(401, error))?;
    Ok(InviteReport { invitation })
}

pub(super) fn cluster(engine: &Engine) -> Result<ClusterReport, Refusal> {
    engine.admin().cluster().wait().map_err(unavailable)
}

pub(super) fn change(engine: &Engine, args: DutyBody) -> Result<(), Refusal> {
    match args {
        DutyBody::BucketShards { shards, timeout_millis } => {
            let shards = shards.into_iter().map(ShardId).collect();
            let timeout = Nanos::from_millis(timeout_millis);
            engine.admin().fix_bucket_shards(Some(shards), timeout).wait().map(drop).map_err(duty_refusal)
        }
        DutyBody::Plan { node, duty, priority, drained, zone, timeout_millis } => {
            let duty = duty.map(|text| Duty::parse(&text).ok_or(invalid(format!("{text:?} is no duty"))));
            // A drained node gives its leases up, without which it may register nothing.
            if (node, drained) == (engine.config().node.0, Some(true))
                && let Err(why) = watch::register_closed_files(engine, watch::LEAVING_TIME)
            {
                tracing::warn!("the node is drained, although {why}");
            }
            let changes = [
                duty.transpose()?.map(PlanChange::Duty),
                priority.map(PlanChange::Priority),
                zone.map(PlanChange::Zone),
                drained.map(PlanChange::Drained),
            ];
            let timeout = Nanos::from_millis(timeout_millis);
            changes.into_iter().flatten().try_for_each(|change| {
                engine.admin().plan_member(NodeId(node), change, timeout).wait().map_err(duty_refusal)
            })
        }
        DutyBody::Lease {
            lease,
            mode,
            shard,
            silence_millis,
            cool_down_millis,
            hand_over_millis,
            timeout_millis,
        } => {
            let mode = LeaseMode::parse(&mode).ok_or(invalid(format!("{mode:?} is no mode")))?;
            let kind = kind(&lease)?;
            let shard = shard.map(ShardId);
            let report = cluster(engine)?;
            let known = match shard {
                Some(shard) => report.lease_of(kind, shard),
                None => report.leases.iter().find(|known| known.lease == lease),
            };
            let known = known.ok_or(invalid(format!("{lease:?} is no lease")))?;
            let rule = LeaseRule {
                mode,
                silence_millis: silence_millis.unwrap_or(known.silence_millis),
                cool_down_millis: cool_down_millis.unwrap_or(known.cool_down_millis),
                hand_over_millis: hand_over_millis.unwrap_or(known.hand_over_millis),
            };
            let timeout = Nanos::from_millis(timeout_millis);
            let set = match shard {
                Some(shard) => engine.admin().set_shard_lease(shard, kind, rule, timeout),
                None => engine.admin().set_lease(kind, rule, timeout),
            };
            set.wait().map_err(duty_refusal)
        }
        DutyBody::HandOver { lease, shard, to, timeout_millis } => {
            let kind = kind(&lease)?;
            let to = to.map(NodeId);
            let timeout = Nanos::from_millis(timeout_millis);
            let handed = match shard {
                Some(shard) => engine.admin().hand_shard_lease_over(ShardId(shard), kind, to, timeout),
                None => engine.admin().hand_lease_over(kind, to, timeout),
            };
            handed.wait().map_err(duty_refusal)
        }
    }
}

pub(super) fn duty_refusal(error: DutyError) -> Refusal {
    let is_later = error.is_retryable() || error == DutyError::Stopped;
    let why = error.for_command();
    declined(is_later, error).reworded(why)
}

fn kind(lease: &str) -> Result<LeaseKind, Refusal> {
    LeaseKind::parse(lease).ok_or(invalid(format!("{lease:?} is no lease")))
}

pub(super) fn compact(engine: &Engine, args: CompactBody) -> Result<ChangeReport, Refusal> {
    let shard = shard_for(engine, args.shard, args.impatient)?;
    let outputs = args.outputs.into_iter().map(NewSegment::at).collect();
    let options = options(&args.durability, args.timeout_millis)?;
    let done = shard.batch(FileChanges::compaction(&args.job, outputs, args.sources), options).wait();
    let done = done.map_err(|error| refusal_in(&shard, error, &[]))?;
    Ok(ChangeReport::new(&done, Vec::new()))
}
