//! State of the keeper of leases and health, whose work is in `control/duties`. The events of the cluster and the
//! requests of other nodes wait here for the embedder.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};

use super::core_parts::CoreParts;
use super::duty_board::DutyBoard;
use super::placing_board::PlacingBoard;
use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId, ShardId, UnixNanos};
use crate::base::remote_reason::NOT_SERVED;
use crate::raft::Group;
use crate::shard::types::duties::{ClusterEvent, EngineRequest};
use crate::shard::types::reply::{NoAnswer, Replier};
use crate::state::cluster::{ClusterState, LeaseChange, LeaseId, Offers, ShardReplicas};
use crate::uring::{Dir, Notify};

/// Number of events that are kept for consumers.
const EVENTS_MAX: usize = 1024;
/// Number of events that are kept in addition for each shard. One failover changes the leases of all shards.
const SHARD_EVENTS_MAX: usize = 8;
/// Requests of other nodes that wait for this node's engine.
const REQUESTS_MAX: usize = 1024;

/// Keeper of this node's leases.
pub(crate) struct DutyKeeper {
    pub(crate) group: Group<ClusterState>,
    pub(crate) root: Dir,
    pub(crate) incarnation: Incarnation,
    pub(crate) parts: Rc<CoreParts>,
    pub(crate) board: Arc<DutyBoard>,
    pub(crate) placing: Rc<PlacingBoard>,
    pub(crate) started: UnixNanos,
    /// Judgement of the members, if this node leads.
    pub(crate) verdicts: RefCell<Vec<Verdict>>,
    /// Latest offers of the members, if this node leads.
    pub(crate) offers: RefCell<Offers>,
    /// Whether this node is telling the cluster its sections.
    pub(crate) tells_sections: Cell<bool>,
    pub(crate) requests: RequestQueue,
    /// Requests to read, for the program that runs this node.
    pub(crate) reads: RequestQueue,
    pub(crate) events: RefCell<VecDeque<ClusterEvent>>,
    /// Number of events that are no longer kept.
    pub(crate) events_gone: Cell<u64>,
    pub(crate) has_events: Notify,
    pub(crate) known: RefCell<BTreeSet<NodeId>>,
    pub(crate) placement: RefCell<PlacementSeen>,
    pub(crate) holding: Holding,
}

/// Judgement of a leader about a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(crate) node: u64,
    /// 0 unknown, 1 healthy, 2 unhealthy, 3 dead.
    pub(crate) health: u8,
    /// Time since the health last changed.
    pub(crate) since_millis: u64,
    /// Time since the member last answered.
    pub(crate) silent_millis: u64,
}

/// State of the keeper for this node's leases.
#[derive(Default)]
pub(crate) struct Holding {
    pub(crate) known: RefCell<Known>,
    pub(crate) hands_over: Cell<bool>,
    pub(crate) renews: Cell<bool>,
    /// Time at which the last confirmation by a majority began.
    pub(crate) confirmed: Cell<Option<Nanos>>,
}

#[derive(Default)]
pub(crate) struct Known {
    /// Index of the cluster's state that the lists below are from, and the time at which it was read.
    pub(crate) read: (LogIndex, Nanos),
    /// Leases that are granted to this node.
    pub(crate) own: Vec<LeaseId>,
    /// Shards whose fences each lease of the cluster waits for.
    pub(crate) awaited: [Vec<LeaseId>; 2],
    /// Epoch of each lease of the cluster, with the time since which it waits.
    pub(crate) waits: [(u64, Nanos); 2],
    /// Grants that this node owes, each with the shards whose changes have to end first.
    pub(crate) owed: Vec<(LeaseChange, Vec<ShardId>)>,
    /// Leases of this node that it gives up if the shard beside them is not open.
    pub(crate) movable: Vec<(LeaseId, ShardId)>,
    /// Time since which one of those shards is not open.
    pub(crate) closed_since: Option<Nanos>,
    /// Epochs that the events have reported, in the order of `lease_at`.
    pub(crate) told: Vec<Option<u64>>,
}

/// Replicas that were reported last, and the time since which shards are moved.
#[derive(Default)]
pub(crate) struct PlacementSeen {
    pub(crate) replicas: Option<Arc<BTreeMap<ShardId, ShardReplicas>>>,
    pub(crate) moving_since: Option<Nanos>,
}

/// Requests that wait for the engine or for the program around it, and calls of those that wait for requests.
#[derive(Default)]
pub(crate) struct RequestQueue {
    requests: RefCell<VecDeque<EngineRequest>>,
    consumers: RefCell<VecDeque<Replier<Result<EngineRequest, NoAnswer>>>>,
    /// Whether the engine has ever asked for a request.
    is_served: Cell<bool>,
}

impl DutyKeeper {
    /// Reports an event.
    pub(crate) fn tell(&self, event: ClusterEvent) {
        let mut events = self.events.borrow_mut();
        if events.len() == EVENTS_MAX + SHARD_EVENTS_MAX * self.parts.config.shards as usize {
            events.pop_front();
            self.events_gone.set(self.events_gone.get() + 1);
        }
        events.push_back(event);
        drop(events);
        self.has_events.notify();
    }

    /// Returns the first event after number `after`, with its own number. Waits until there is one.
    pub(crate) async fn event_after(&self, after: u64) -> (u64, ClusterEvent) {
        let next = || {
            let events = self.events.borrow();
            let gone = self.events_gone.get();
            let place = after.max(gone) - gone;
            let event = *events.get(usize::try_from(place).ok()?)?;
            Some((gone + place + 1, event))
        };
        self.has_events.until(next).await
    }
}

impl RequestQueue {
    pub(crate) fn push(&self, request: EngineRequest) -> Result<(), String> {
        if !self.is_served.get() {
            return Err(format!("the engine of this node {NOT_SERVED}"));
        }
        self.consumers.borrow_mut().retain(|consumer| !consumer.is_abandoned());
        if let Some(consumer) = self.consumers.borrow_mut().pop_front() {
            consumer.answer(Ok(request));
            return Ok(());
        }
        if self.requests.borrow().len() >= REQUESTS_MAX {
            return Err("the engine of this node is busy".to_owned());
        }
        self.requests.borrow_mut().push_back(request);
        Ok(())
    }

    pub(crate) fn take(&self, consumer: Replier<Result<EngineRequest, NoAnswer>>) {
        self.is_served.set(true);
        self.consumers.borrow_mut().retain(|consumer| !consumer.is_abandoned());
        if consumer.is_abandoned() {
            return;
        }
        match self.requests.borrow_mut().pop_front() {
            Some(request) => consumer.answer(Ok(request)),
            None => self.consumers.borrow_mut().push_back(consumer),
        }
    }
}
