//! Gathers the overview from all members.

use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::engines::{EngineRow, engines};
use super::events::{Event, Events};
use super::figures::{Figures, ShardFigures};
use super::grid::{FULL, Known, ShardRow};
use super::verdict::{Verdict, VerdictWord};
use crate::base::ids::{Nanos, NodeId};
use crate::base::job::Job;
use crate::daemon::buckets::{self, BucketRow};
use crate::daemon::clock::since_epoch;
use crate::daemon::http::{Refusal, unavailable};
use crate::handles::engine::Engine;
use crate::s3::figures::S3Status;
use crate::shard::types::duties::{ClusterMember, ClusterReport};
use crate::shard::types::placement::PlacementReport;
use crate::shard::types::reply::NoAnswer;

/// Time for a member to tell its figures.
const ANSWER_TIME: Nanos = Nanos::from_secs(3);

/// Function that sends a request for a member's figures, and returns the function that waits for them.
type RequestFigures = fn(&Engine, NodeId, Nanos) -> PendingFigures;
pub(in crate::daemon) type PendingFigures = Box<dyn FnOnce() -> Result<Option<Figures>, String>>;

/// Cluster as one node sees it.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Overview {
    /// Members and leases.
    pub cluster: ClusterReport,
    /// Verdict with its reasons.
    pub verdict: Verdict,
    /// States and transfers of the members, in the order of their ids.
    pub nodes: Vec<NodeRow>,
    /// Shards with their copies. A figure is `None` if no node has told it.
    pub shards: Vec<ShardRow>,
    /// Engines of the shards that have a section with markers, or have had an engine.
    pub engines: Vec<EngineRow>,
    /// Buckets of S3.
    buckets: Vec<BucketRow>,
    /// Latest 30 changes that this node has seen, the latest first.
    events: Vec<Event>,
}

/// State and transfers of a member. The figures are `None` if it has told none.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeRow {
    /// Number of the member.
    node: u64,
    /// State for people: that of the member, or `drained`, or `silent` until the leader has judged a silence.
    pub state: String,
    /// Whether the member has a full disk.
    pub is_full: bool,
    /// Bytes received for the shards that the member has open. `None` if it has not told them.
    bytes_fetched: Option<u64>,
    /// Bytes served from these shards.
    bytes_served: Option<u64>,
    /// Endpoint for S3, if the member has one.
    s3: Option<S3Status>,
}

/// Source of a node's overviews.
pub(in crate::daemon) struct Gatherer {
    events: Events,
    _jobs: [Job; 2],
    /// Time at which the latest gathering began, with its result.
    latest: Mutex<Option<(Instant, Overview)>>,
}

impl Gatherer {
    /// Begins to note events, until the node stops or the value is dropped.
    pub(in crate::daemon) fn start(engine: &Engine) -> io::Result<Self> {
        let (events, jobs) = Events::follow(engine)?;
        Ok(Self { events, _jobs: jobs, latest: Mutex::default() })
    }

    /// Returns an overview that is newer than the call.
    pub(in crate::daemon) fn overview(
        &self,
        engine: &Engine,
        request: RequestFigures,
    ) -> Result<Overview, Refusal> {
        self.newer(engine, request, Overview::clone)
    }

    /// Returns the verdict of an overview that is newer than the call, without its reasons.
    pub(in crate::daemon) fn word(
        &self,
        engine: &Engine,
        request: RequestFigures,
    ) -> Result<VerdictWord, Refusal> {
        self.newer(engine, request, |overview| overview.verdict.word())
    }

    /// Gathers an overview. Calls that wait share one, so many pages cannot flood the members.
    fn newer<T>(
        &self,
        engine: &Engine,
        request: RequestFigures,
        take: fn(&Overview) -> T,
    ) -> Result<T, Refusal> {
        let called = Instant::now();
        let mut latest = self.latest.lock();
        if let Some((_, overview)) = latest.as_ref().filter(|(begun, ..)| *begun > called) {
            return Ok(take(overview));
        }
        let begun = Instant::now();
        let overview = Overview::gather(engine, request).map_err(unavailable)?;
        let (_, overview) = latest.insert((begun, Overview { events: self.events.latest(), ..overview }));
        Ok(take(overview))
    }
}

impl Overview {
    fn gather(engine: &Engine, request: RequestFigures) -> Result<Self, NoAnswer> {
        let own = engine.config().node.0;
        let cluster = engine.admin().cluster().wait()?;
        let is_down = |one: &ClusterMember| one.version.is_none() && is_judged_down(one);
        let others = cluster.members.iter().filter(|member| member.node != own && !is_down(member));
        let send = |node| (node, request(engine, NodeId(node), ANSWER_TIME));
        let pending: Vec<_> = others.map(|member| send(member.node)).collect();
        let placement = engine.admin().placement().wait()?;
        let mut figures = BTreeMap::from([(own, Figures::of(engine)?)]);
        let mut failures = BTreeMap::new();
        for (node, wait) in pending {
            match wait() {
                Ok(told) => figures.extend(told.map(|told| (node, told))),
                Err(why) => drop(failures.insert(node, why)),
            }
        }
        let answering =
            figures.keys().filter(|_| !cluster.bucket_shards.is_empty()).map(|node| NodeId(*node));
        let buckets = buckets::of_members(engine, &Vec::from_iter(answering));
        Ok(Self::new(cluster, &placement, &figures, &failures, buckets))
    }

    pub(super) fn new(
        cluster: ClusterReport,
        placement: &PlacementReport,
        figures: &BTreeMap<u64, Figures>,
        failures: &BTreeMap<u64, String>,
        buckets: Vec<BucketRow>,
    ) -> Self {
        let now = since_epoch().as_secs();
        let known = Known { cluster: &cluster, placement, figures, failures, now };
        let shards = known.shards();
        let verdict = Verdict::of(&known, &shards, &buckets);
        let nodes = cluster.members.iter().map(|member| NodeRow::of(&known, member)).collect();
        let engines = engines(&known, &shards);
        Self { cluster, verdict, nodes, shards, engines, buckets, events: Vec::new() }
    }
}

impl NodeRow {
    fn of(known: &Known<'_>, member: &ClusterMember) -> Self {
        let state = match member.state.as_str() {
            _ if !known.answers(member.node) && !is_judged_down(member) => "silent",
            "leaving" if member.is_drained => "drained",
            state => state,
        };
        let figures = known.figures.get(&member.node);
        let sum = |of: fn(&ShardFigures) -> u64| figures.map(|figures| figures.shards.iter().map(of).sum());
        Self {
            node: member.node,
            state: state.to_owned(),
            s3: figures.and_then(|figures| figures.s3.clone()),
            is_full: known
                .problems_of(member.node)
                .unwrap_or_default()
                .iter()
                .any(|one| FULL.contains(&one.kind)),
            bytes_fetched: sum(|shard| shard.bytes_fetched),
            bytes_served: sum(|shard| shard.bytes_served),
        }
    }
}

/// Returns whether the cluster takes a member for down.
pub(super) fn is_judged_down(member: &ClusterMember) -> bool {
    matches!(member.state.as_str(), "unhealthy" | "dead")
}
