//! Routes that report the state of this node: status, readiness, members and metrics.

use serde::{Deserialize, Serialize};

use super::{health, tails};
use crate::base::problems::Problem;
use crate::daemon::clock::since_epoch;
use crate::daemon::cuts::requests::{self as cuts, ShardCuts};
use crate::daemon::http::{Empty, Refusal, unavailable};
use crate::daemon::metrics::{self, Disk, HostFacts, Sources};
use crate::daemon::{buckets, serving};
use crate::flows::backup::backup_age;
use crate::handles::engine::Engine;
use crate::s3::figures::{self, S3Status, S3Work};
use crate::shard::types::access::AccessStatus;
use crate::shard::types::health::ShardHealth;
use crate::shard::types::members::{ClusterLevel, HeardStatus};
use crate::shard::types::status::{MemberStatus, NodeStatus};
use crate::shard::types::tail::ShardTails;
use crate::store::segment::TrashStatus;
use crate::uring::block_on;

/// Status of a node.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StatusReport {
    #[serde(flatten)]
    pub status: NodeStatus,
    /// Random id of the cluster's founding. `None` until the node knows it.
    pub founding: Option<String>,
    /// Level of the cluster.
    pub level: ClusterLevel,
    /// Whether each other member is heard.
    pub heard: Vec<HeardStatus>,
    /// Health of the shards' segments on the node.
    pub health: Vec<ShardHealth>,
    /// Warnings for the operator. A node with warnings can still be ready.
    pub warnings: Vec<String>,
    /// Problems of the node.
    pub problems: Vec<Problem>,
    /// Encryption of the connections.
    pub access: AccessStatus,
    /// Growing files on the node, and their readers.
    pub growing: ShardTails,
    /// Shards that are replicated as cuts.
    pub cuts: Vec<ShardCuts>,
    /// Size of the trash.
    pub trash: TrashStatus,
    /// Version of the program.
    pub build: String,
    /// Disk of the data root. `None` if the system does not report it.
    pub disk: Option<Disk>,
    /// Endpoint for S3. `None` without one.
    pub s3: Option<S3Status>,
    /// Work of that endpoint which a stop would end.
    pub s3_work: S3Work,
    /// Time on which the voters' clocks agree, in nanoseconds since 1970. `None` without one.
    pub agreed_time_nanos: Option<u64>,
}

/// Members of the cluster.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MembersReport {
    /// Members of the cluster, and other nodes that are still in a group.
    pub members: Vec<MemberStatus>,
    /// Level of the cluster.
    pub level: ClusterLevel,
    /// Whether each other member is heard.
    pub heard: Vec<HeardStatus>,
}

fn node_status(engine: &Engine) -> Result<NodeStatus, Refusal> {
    engine.status().wait().map(|status| cuts::with_readiness(engine, status)).map_err(unavailable)
}

pub(super) fn report(engine: &Engine) -> Result<StatusReport, Refusal> {
    let (level, heard) = peers(engine)?;
    let warnings = block_on(engine.admin().warnings()).map_err(unavailable)?;
    let status = node_status(engine)?;
    let build = env!("CARGO_PKG_VERSION").to_owned();
    let disk = Disk::of(&engine.config().root);
    let health = health::all(engine)?;
    let access = block_on(engine.admin().access_status()).map_err(unavailable)?;
    let growing = tails::all(engine)?;
    let problems = engine.problems();
    let s3 = figures::status(engine, &health);
    let founding = engine.admin().founding().wait().map_err(unavailable)?.map(|id| id.to_string());
    Ok(StatusReport {
        status,
        founding,
        level,
        heard,
        health,
        warnings,
        problems,
        access,
        growing,
        cuts: cuts::status(engine),
        trash: engine.admin().trash_status().wait().map_err(unavailable)?,
        build,
        disk,
        s3,
        s3_work: figures::work(engine),
        agreed_time_nanos: engine.agreed_time().wait().map_err(unavailable)?.map(|time| time.0),
    })
}

/// Returns the metrics of the node in the format of Prometheus.
pub(super) fn metrics_of(engine: &Engine) -> Result<String, Refusal> {
    let level = engine.admin().level().wait().map_err(unavailable)?;
    let told = block_on(engine.admin().access_status()).map_err(unavailable)?;
    let status = node_status(engine)?;
    let health = health::all(engine)?;
    let clock = since_epoch().as_secs();
    let heard = engine.admin().heard().wait().map_err(unavailable)?;
    let trash = engine.admin().trash_status().wait().map_err(unavailable)?;
    let host = HostFacts {
        disk: Disk::of(&engine.config().root),
        clock,
        heard,
        trash,
        backup_age: backup_age(engine),
        s3: figures::status(engine, &health),
        buckets: buckets::of_this_node(engine)?,
    };
    Ok(metrics::text(&Sources {
        status: &status,
        level: &level,
        health: &health,
        access: &told,
        host: &host,
        problems: &engine.problems(),
        tails: &tails::all(engine)?,
        cuts: &cuts::status(engine),
    }))
}

pub(super) fn members(engine: &Engine) -> Result<MembersReport, Refusal> {
    let (level, heard) = peers(engine)?;
    engine.admin().members().wait().map_err(unavailable).map(|members| MembersReport {
        members,
        level,
        heard,
    })
}

/// Returns the level of the cluster, and which members are heard.
fn peers(engine: &Engine) -> Result<(ClusterLevel, Vec<HeardStatus>), Refusal> {
    Ok((
        engine.admin().level().wait().map_err(unavailable)?,
        engine.admin().heard().wait().map_err(unavailable)?,
    ))
}

pub(super) fn ready(engine: &Engine) -> Result<Empty, Refusal> {
    let status = node_status(engine)?;
    if status.ready { Ok(Empty {}) } else { Err(unavailable(status.not_ready.join("; "))) }
}

pub(super) fn ready_for_clients(engine: &Engine) -> Result<Empty, Refusal> {
    serving::probe(engine, None).map(|()| Empty {}).map_err(unavailable)
}
