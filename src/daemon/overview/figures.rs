//! Part of a node's status that the overview needs. Most fields are those of `GET /v1/status`, whose whole answer has
//! megabytes with many shards.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::base::ids::ShardId;
use crate::base::problems::{Problem, ProblemKind};
use crate::daemon::address::local_address;
use crate::daemon::cuts::requests::with_readiness;
use crate::daemon::cuts::run_keeper;
use crate::daemon::cuts::runs::EngineFigures;
use crate::handles::engine::Engine;
use crate::handles::serving::fitness;
use crate::node::fitness::Fitness;
use crate::s3::figures::{self, S3Status};
use crate::shard::types::reply::NoAnswer;
use crate::shard::types::status_counters::LagStatus;
use crate::uring::block_on;

/// Most problems, and most reasons for not being ready.
const LINES_MAX: usize = 50;

/// Admin address of a node.
#[derive(Default)]
struct Endpoint(Mutex<Option<SocketAddr>>);

/// Figures of one node. Groups and shards are in the order of their numbers.
#[derive(Serialize, Deserialize)]
pub(in crate::daemon) struct Figures {
    pub(super) not_ready: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// Most severe problems. The cluster's report has more, but leaves out a member that is slow or far away.
    pub(super) problems: Vec<Problem>,
    groups: Vec<GroupFigures>,
    /// Groups in which the node should vote, and does not yet.
    pub(super) awaited_votes: Vec<u32>,
    pub(super) shards: Vec<ShardFigures>,
    /// Time in seconds since 1970.
    pub(super) clock: Option<u64>,
    /// Admin address for commands on the node's host.
    pub(super) endpoint: Option<String>,
    pub(super) engines: Vec<EngineFigures>,
    pub(super) s3: Option<S3Status>,
}

#[derive(Serialize, Deserialize)]
struct GroupFigures {
    /// Whether the node leads, and has no connections to a majority. Raft notices that only after seconds.
    is_deserted: bool,
    group: u32,
    leader: Option<u64>,
}

/// Part of a `ShardStatus`.
#[derive(Serialize, Deserialize)]
pub(super) struct ShardFigures {
    shard: u32,
    pub(super) ready: bool,
    pub(super) segments: u64,
    pub(super) bytes: u64,
    pub(super) committed: u64,
    pub(super) installed: u64,
    pub(super) missing: u64,
    pub(super) damaged: u64,
    pub(super) bytes_fetched: u64,
    pub(super) bytes_served: u64,
    pub(super) lag: LagStatus,
}

impl Figures {
    /// Sets the admin address that this node tells.
    pub(in crate::daemon) fn tell_endpoint(engine: &Engine, address: SocketAddr) {
        let address = local_address(address);
        *engine.local::<Endpoint>().0.lock() = Some(address).filter(|at| at.port() != 0);
    }

    /// Returns the figures of this node.
    pub(in crate::daemon) fn of(engine: &Engine) -> Result<Self, NoAnswer> {
        let mut status = with_readiness(engine, engine.status().wait()?);
        status.not_ready.truncate(LINES_MAX);
        // These come after the status, because a copy becomes ready before it gets its vote.
        let awaited_votes = block_on(fitness(engine))?.into_iter().filter_map(|fact| {
            let Fitness::LacksVote(group) = fact else { return None };
            Some(group.0)
        });
        let mut warnings = block_on(engine.admin().warnings())?;
        let mut problems = engine.problems();
        warnings.retain(|line| !problems.iter().any(|problem| line.contains(&problem.message)));
        if problems.len() > LINES_MAX {
            problems.sort_by_key(|problem| Reverse(problem.severity));
            let severity = problems[LINES_MAX].severity;
            let more: u64 = problems.drain(LINES_MAX..).map(|problem| problem.count).sum();
            let remedy = "`ringway status` on that node names them";
            problems.push(
                Problem::new(ProblemKind::Other, format!("{more} more problems"), remedy)
                    .with_severity(severity),
            );
        }
        let heard =
            BTreeSet::from_iter(status.connections.iter().filter_map(|one| one.node).chain([status.node]));
        let groups = status.groups.iter().map(|one| {
            let votes = one.voters.iter().filter(|voter| heard.contains(voter)).count();
            let is_deserted = one.role == "leader" && 2 * votes <= one.voters.len();
            GroupFigures { is_deserted, group: one.group, leader: one.leader }
        });
        let open = status.shards.iter().filter_map(|one| engine.shard(ShardId(one.shard)).ok());
        let asked = Vec::from_iter(open.map(|shard| shard.admin().health()));
        let health = Vec::from_iter(asked.into_iter().filter_map(|reply| reply.wait().ok()));
        let shards = status.shards.into_iter().map(|one| ShardFigures {
            shard: one.shard,
            ready: one.ready,
            segments: one.segments,
            bytes: one.bytes,
            committed: one.committed,
            installed: one.installed,
            missing: one.missing,
            damaged: one.damaged,
            bytes_fetched: one.bytes_fetched,
            bytes_served: one.bytes_served,
            lag: one.lag,
        });
        let groups = groups.collect();
        let shards = shards.collect();
        let clock = SystemTime::now().duration_since(UNIX_EPOCH).ok().map(|time| time.as_secs());
        let endpoint = engine.local::<Endpoint>().0.lock().map(|at| at.to_string());
        Ok(Self {
            not_ready: status.not_ready,
            warnings,
            problems,
            groups,
            awaited_votes: awaited_votes.collect(),
            shards,
            clock,
            endpoint,
            engines: run_keeper::figures(engine),
            s3: figures::status(engine, &health),
        })
    }

    /// Returns whether the node leads a group in name only.
    pub(super) fn is_deserted(&self, group: u32) -> bool {
        self.groups.iter().any(|one| one.group == group && one.is_deserted)
    }

    /// Returns the figures of a shard that the node has open.
    pub(super) fn shard(&self, shard: u32) -> Option<&ShardFigures> {
        self.shards.binary_search_by_key(&shard, |one| one.shard).ok().map(|at| &self.shards[at])
    }

    /// Returns the leader of a group, as the node knows it.
    pub(super) fn leader(&self, group: u32) -> Option<u64> {
        self.groups[self.groups.binary_search_by_key(&group, |one| one.group).ok()?].leader
    }
}
