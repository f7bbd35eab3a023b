//! Router for the requests of an engine's clients. A request is answered by this node if its duty allows that, sent to
//! another node, or answered with that node's address.
//!
//! A request that was sent to another node is never sent on: its router does not see it. So requests do not loop.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::engine::Engine;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::node::control::duties::send::send;
use crate::node::state::request::ask_control;
use crate::shard::types::duties::{ClusterMember, ClusterReport, SendError};
use crate::shard::types::reply::{NODE_STOPPED, NoAnswer};
use crate::state::cluster::{Capability, Duty, LeaseId, LeaseKind};

/// Time for which a report on the cluster is used.
const REPORT_AGE_MAX: Duration = Duration::from_secs(1);
/// Largest request and answer in bytes.
const REQUEST_BYTES_MAX: usize = 256 * 1024;

/// Choice among the nodes that can answer a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Strategy {
    /// One node after the other.
    #[default]
    RoundRobin,
    /// The node with the fewest connections, by its engine's statistics and the requests of this router.
    LeastConnections,
    /// Any node.
    Random,
    /// The node that lags least behind the committed segments.
    MostCurrent,
}

/// Node that answers a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Route {
    /// This node.
    Here,
    /// Another node.
    There {
        /// The node.
        node: NodeId,
        /// Address for clients, as the node's engine has told it. Empty if it has told none.
        client_address: String,
    },
}

/// Reason why a request was not answered.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RouteError {
    /// No available node can do the work, or no node holds the lease for it.
    #[error("no available node can {work}")]
    NoNode {
        /// The work.
        work: Capability,
    },
    /// The duty of this node's engine does not include passing requests on.
    #[error("the duty of this node is {duty}, which does not include passing requests on")]
    NotCoordinator {
        /// Duty of the engine.
        duty: Duty,
    },
    /// This node can answer the request itself.
    #[error("this node can answer the request itself")]
    Here,
    /// The request is larger than 256 KiB. Send the client to the address of the route.
    #[error("a request has at most {REQUEST_BYTES_MAX} bytes")]
    TooLarge,
    /// No node took the request.
    #[error("no node took the request: {why}")]
    Failed {
        /// Answer of the last node.
        why: String,
    },
    /// The program of the member that [`read_at`](crate::admin::EngineAdmin::read_at) has asked takes no requests.
    #[error("the engine of that node serves no requests")]
    NotServed,
    /// A node may have done the work, and has not answered in time.
    #[error("a node has not answered in time, and may have done the work")]
    OutcomeUnknown,
    /// The node has stopped.
    #[error("{NODE_STOPPED}")]
    Stopped,
    /// The limit on waiting requests is reached. This request was not accepted.
    #[error("{}", NoAnswer::Busy)]
    Busy,
}

impl Classified for RouteError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::TooLarge => ErrorKind::InvalidInput,
            Self::NotCoordinator { .. } | Self::Here => ErrorKind::Conflict,
            Self::NoNode { .. } | Self::Failed { .. } | Self::Stopped | Self::Busy => ErrorKind::Unavailable,
            Self::NotServed => ErrorKind::Unsupported,
            Self::OutcomeUnknown => ErrorKind::OutcomeUnknown,
        }
    }
}

convertible!(RouteError);

/// Router of one engine. Clones share their counters.
#[derive(Clone, Debug)]
pub struct Router {
    engine: Engine,
    strategy: Strategy,
    timeout: Nanos,
    attempts: usize,
    shard: Option<ShardId>,
    state: Arc<Mutex<State>>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl UnwindSafe for Router {}
impl RefUnwindSafe for Router {}

/// Counters of a router.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct RouterStats {
    /// Number of requests that other nodes have answered.
    pub answered: u64,
    /// Number of requests that no node has answered.
    pub failed: u64,
    /// Requests that are under way, by node.
    pub active: BTreeMap<NodeId, u64>,
}

#[derive(Debug, Default)]
struct State {
    report: Option<(Instant, Arc<ClusterReport>)>,
    turn: usize,
    stats: RouterStats,
}

impl Router {
    /// Returns a router that waits 5 seconds for an answer and asks at most 3 nodes.
    #[must_use]
    pub fn new(engine: &Engine, strategy: Strategy) -> Self {
        let engine = engine.clone();
        let timeout = Nanos::from_secs(5);
        Self { engine, strategy, timeout, attempts: 3, shard: None, state: Arc::default() }
    }

    /// Sets the time limit of a request.
    #[must_use]
    pub fn timeout(self, timeout: impl Into<Nanos>) -> Self {
        Self { timeout: timeout.into(), ..self }
    }

    /// Sets the largest number of nodes that are asked for one request.
    #[must_use]
    pub fn attempts(self, attempts: usize) -> Self {
        Self { attempts, ..self }
    }

    /// Returns a router for the requests about one shard, with the same settings and counters. Work under a lease goes
    /// to the node that holds the lease in that shard, and other work to a node that has the shard.
    #[must_use]
    pub fn for_shard(&self, shard: ShardId) -> Self {
        Self { shard: Some(shard), ..self.clone() }
    }

    /// Returns the counters of the router.
    #[must_use]
    pub fn stats(&self) -> RouterStats {
        self.lock().stats.clone()
    }

    /// Returns the node that answers a request for some work.
    ///
    /// # Errors
    /// There is none, or the cluster cannot be asked.
    pub async fn route(&self, work: Capability) -> Result<Route, RouteError> {
        if self.is_able(work) {
            return Ok(Route::Here);
        }
        let report = self.report().await?;
        let best = *self.ranked(&report, work).first().ok_or(RouteError::NoNode { work })?;
        Ok(Route::There { node: NodeId(best.node), client_address: best.client_address.clone() })
    }

    /// Sends a request to another node's engine, which gets it from [`Engine::next_request`], and returns that node and
    /// the answer. If a node does not take the request, the next one is asked after a pause.
    ///
    /// # Errors
    /// `RouteError::Here` if this node can answer the request itself.
    pub async fn send(&self, work: Capability, request: Vec<u8>) -> Result<(NodeId, Vec<u8>), RouteError> {
        if self.is_able(work) {
            return Err(RouteError::Here);
        }
        let duty = self.engine.duties().duty();
        if !duty.can(Capability::Coordinate) && !duty.can(Capability::Query) {
            return Err(RouteError::NotCoordinator { duty });
        }
        if request.len() > REQUEST_BYTES_MAX {
            return Err(RouteError::TooLarge);
        }
        let report = self.report().await?;
        let targets = self.ranked(&report, work).into_iter().take(self.attempts);
        let targets: Vec<NodeId> = targets.map(|member| NodeId(member.node)).collect();
        let first = *targets.first().ok_or(RouteError::NoNode { work })?;
        *self.lock().stats.active.entry(first).or_default() += 1;
        let timeout = self.timeout;
        let sent = ask_control(self.engine.first_core(), async move |control| {
            Box::pin(send(control, work, targets, request, timeout)).await
        });
        let sent = sent.await;
        let mut state = self.lock();
        let active = state.stats.active.entry(first).or_default();
        *active = active.saturating_sub(1);
        match sent {
            Ok(answered) => {
                state.stats.answered += 1;
                Ok(answered)
            }
            Err(error) => {
                state.stats.failed += 1;
                state.report = None;
                Err(error.into())
            }
        }
    }

    /// Returns the lease that some work needs, if that is on.
    fn lease(&self, work: Capability) -> Option<LeaseId> {
        let kind = LeaseKind::ALL.into_iter().find(|kind| kind.work() == work)?;
        Some(LeaseId { kind, shard: self.shard }).filter(|lease| self.engine.duties().tenure(*lease).is_on)
    }

    /// Returns whether a node holds the lease that the work needs, or else has the shard.
    fn may(&self, node: NodeId, work: Capability) -> bool {
        let duties = self.engine.duties();
        match self.lease(work) {
            Some(lease) => duties.tenure(lease).holder == Some(node),
            None => self.shard.is_none_or(|shard| duties.has_copy(node, shard)),
        }
    }

    /// Returns whether this node answers such requests itself.
    fn is_able(&self, work: Capability) -> bool {
        let duties = self.engine.duties();
        let is_held = self.lease(work).is_none_or(|lease| duties.held(lease).is_some());
        duties.duty().can(work) && self.may(self.engine.config().node, work) && is_held
    }

    async fn report(&self) -> Result<Arc<ClusterReport>, RouteError> {
        let known = self.lock().report.clone().filter(|(at, _)| at.elapsed() < REPORT_AGE_MAX);
        if let Some((_, report)) = known {
            return Ok(report);
        }
        let report = Arc::new(self.engine.admin().cluster().await?);
        self.lock().report = Some((Instant::now(), Arc::clone(&report)));
        Ok(report)
    }

    /// Returns the other nodes that can do the work, the best one first.
    fn ranked<'a>(&self, report: &'a ClusterReport, work: Capability) -> Vec<&'a ClusterMember> {
        let mut state = self.lock();
        state.turn = state.turn.wrapping_add(1);
        rank(report, work, self.strategy, &|node| self.may(node, work), state.turn, &state.stats.active)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// Returns the other nodes that can do the work, the best one first. Queries prefer readers.
fn rank<'a>(
    report: &'a ClusterReport,
    work: Capability,
    strategy: Strategy,
    may: &dyn Fn(NodeId) -> bool,
    turn: usize,
    active: &BTreeMap<NodeId, u64>,
) -> Vec<&'a ClusterMember> {
    let others = report.able(work).filter(|member| member.node != report.node);
    let mut all: Vec<&ClusterMember> = others.filter(|member| may(NodeId(member.node))).collect();
    match strategy {
        Strategy::RoundRobin if !all.is_empty() => {
            let by = turn % all.len();
            all.rotate_left(by);
        }
        Strategy::RoundRobin => {}
        Strategy::LeastConnections => all.sort_by_key(|member| {
            member.engine.connections + active.get(&NodeId(member.node)).copied().unwrap_or(0)
        }),
        Strategy::Random => all.sort_by_cached_key(|_| RandomState::new().build_hasher().finish()),
        Strategy::MostCurrent => all.sort_by_key(|member| member.lag.unwrap_or(u64::MAX)),
    }
    if work == Capability::Query {
        // The sort is stable, so it keeps the order of the strategy.
        all.sort_by_key(|member| member.duty != Duty::Reader.to_string());
    }
    all
}

impl From<NoAnswer> for RouteError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

impl From<SendError> for RouteError {
    fn from(error: SendError) -> Self {
        match error {
            SendError::NotTaken { why } => Self::Failed { why },
            SendError::NotServed => Self::NotServed,
            SendError::Unknown => Self::OutcomeUnknown,
            SendError::None(none) => none.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node: u64, duty: Duty, connections: u64, lag: u64) -> ClusterMember {
        let mut member = ClusterMember::default();
        (member.node, member.duty, member.state) = (node, duty.to_string(), "healthy".to_owned());
        (member.engine.connections, member.lag) = (connections, Some(lag));
        member
    }

    fn report() -> ClusterReport {
        let mut members = vec![
            member(1, Duty::Writer, 9, 0),
            member(2, Duty::Writer, 1, 5),
            member(3, Duty::Reader, 7, 1),
            member(4, Duty::Reader, 3, 9),
            member(5, Duty::Compactor, 0, 0),
        ];
        members[1].writer = "primary".to_owned();
        let mut report = ClusterReport::default();
        (report.node, report.members) = (1, members);
        report
    }

    fn ranked(report: &ClusterReport, work: Capability, strategy: Strategy, turn: usize) -> Vec<u64> {
        let active = BTreeMap::from([(NodeId(4), 5)]);
        let may =
            |node| work != Capability::Ingest || report.primary().is_some_and(|one| NodeId(one.node) == node);
        rank(report, work, strategy, &may, turn, &active).into_iter().map(|member| member.node).collect()
    }

    #[test]
    fn each_strategy_has_its_order_and_queries_prefer_readers() {
        let all = report();
        let query = |strategy, turn| ranked(&all, Capability::Query, strategy, turn);
        assert_eq!(query(Strategy::RoundRobin, 0), [3, 4, 2]);
        assert_eq!(query(Strategy::RoundRobin, 2), [4, 3, 2]);
        assert_eq!(query(Strategy::LeastConnections, 0), [3, 4, 2], "5 requests of this router count");
        assert_eq!(query(Strategy::MostCurrent, 0), [3, 4, 2]);
        let firsts: std::collections::BTreeSet<_> = (0..64).map(|_| query(Strategy::Random, 0)[0]).collect();
        assert_eq!(firsts.len(), 2);
    }

    #[test]
    fn writes_go_to_the_primary_and_never_to_a_node_that_is_down() {
        let mut all = report();
        assert_eq!(ranked(&all, Capability::Ingest, Strategy::RoundRobin, 0), [2]);
        all.members[1].state = "dead".to_owned();
        assert_eq!(ranked(&all, Capability::Ingest, Strategy::RoundRobin, 0), [0; 0]);
        assert_eq!(ranked(&all, Capability::Query, Strategy::RoundRobin, 0), [3, 4]);
        assert_eq!(ranked(&report(), Capability::Compact, Strategy::RoundRobin, 0), [5]);
    }
}
