//! Keeper of the leases and of the members' health, on the core of the cluster group.
//!
//! - On the leader of the cluster group it judges the members by the answers to the heartbeats that Raft sends in any
//!   case, and grants each lease (`lead.rs`).
//! - On every node it notes which leases the node holds, and hands them over when the cluster asks for that.
//!
//! A node holds a lease when the cluster group has granted it, every shard has applied its fence here, and a majority
//! has confirmed that lately. While no lease is on, the keeper only looks at the members now and then.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use crate::cluster::{ClusterState, CommandV5, LeaseKind, Level, ReplicaState};
use crate::config::NodeConfig;
use crate::ids::{Incarnation, Nanos, NodeId, ShardId, UnixNanos};
use crate::manifest::Right;
use crate::problems::Problems;
use crate::raft::{Group, GroupRole};
use crate::uring::{Core, Dir, MailSender, Notify, Priority, boot_time, deadline, sleep};

use super::board::{DutyBoard, Tenure};
use super::lead::Leading;
use super::placed::PlacementSeen;
use super::question::{Verdict, propose};
use super::serve::RequestQueue;
use crate::engine::types::duties::ClusterEvent;
use crate::engine::types::request::Request;

/// Interval between two looks while no lease is on.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(500);
/// Longest interval between two looks while a lease is on.
const LEASE_INTERVAL: Nanos = Nanos::from_millis(50);
/// Interval while this node waits for the shards to apply their fences.
const FENCE_INTERVAL: Nanos = Nanos::from_millis(5);
/// Interval between two confirmations of a lease that this node holds.
const RENEW_INTERVAL: Nanos = Nanos::from_millis(200);
/// Time-out of one confirmation.
const RENEW_TIMEOUT: Nanos = Nanos::from_millis(400);
/// Time for which no change may be under way before a lease is handed over.
const QUIET: Nanos = Nanos::from_millis(100);
/// Number of events that are kept for consumers.
const EVENTS_MAX: usize = 1024;

/// Keeper of this node's leases.
pub(in crate::engine) struct DutyKeeper {
    pub(super) group: Group<ClusterState>,
    pub(super) root: Dir,
    pub(super) incarnation: Incarnation,
    pub(super) board: Arc<DutyBoard>,
    pub(super) cores: Vec<MailSender<Request>>,
    pub(super) problems: Problems,
    pub(super) started: UnixNanos,
    /// Judgement of the members, if this node leads.
    pub(super) verdicts: RefCell<Vec<Verdict>>,
    pub(super) requests: RequestQueue,
    /// Requests to read, for the program that runs this node.
    pub(super) reads: RequestQueue,
    pub(super) config: Arc<NodeConfig>,
    events: RefCell<VecDeque<ClusterEvent>>,
    /// Number of events that are no longer kept.
    events_gone: Cell<u64>,
    has_events: Notify,
    known: RefCell<BTreeSet<NodeId>>,
    pub(super) placement: RefCell<PlacementSeen>,
    hands_over: Cell<bool>,
    renews: Cell<bool>,
    /// Time at which the last confirmation by a majority began.
    confirmed: Cell<Option<Nanos>>,
}

/// Arguments of `DutyKeeper::begin`.
pub(in crate::engine) struct KeeperParts {
    pub(in crate::engine) group: Group<ClusterState>,
    pub(in crate::engine) root: Dir,
    pub(in crate::engine) incarnation: Incarnation,
    pub(in crate::engine) board: Arc<DutyBoard>,
    pub(in crate::engine) cores: Vec<MailSender<Request>>,
    pub(in crate::engine) config: Arc<NodeConfig>,
    pub(in crate::engine) problems: Problems,
}

impl DutyKeeper {
    /// Begins to keep the leases, until the group stops.
    pub(in crate::engine) fn begin(parts: KeeperParts) -> Rc<Self> {
        let KeeperParts { group, root, incarnation, board, cores, config, problems } = parts;
        let keeper = Rc::new(Self {
            group,
            root,
            incarnation,
            board,
            cores,
            problems,
            started: Core::current().wall(),
            verdicts: RefCell::default(),
            requests: RequestQueue::default(),
            reads: RequestQueue::default(),
            config,
            events: RefCell::default(),
            events_gone: Cell::default(),
            has_events: Notify::default(),
            known: RefCell::default(),
            placement: RefCell::default(),
            hands_over: Cell::default(),
            renews: Cell::default(),
            confirmed: Cell::default(),
        });
        let answering = Rc::downgrade(&keeper);
        keeper.group.serve_questions(Rc::new(move |peer, bytes| {
            let keeper = answering.upgrade();
            Box::pin(async move { keeper.ok_or("the node stops")?.answer(peer, &bytes).await })
        }));
        drop(Core::current().spawn(Priority::Urgent, Rc::clone(&keeper).watch()));
        keeper
    }

    async fn watch(self: Rc<Self>) {
        let mut leading: Option<Leading> = None;
        loop {
            let changed = self.group.changed().notified();
            let role = self.group.watermarks().role;
            if role == GroupRole::Stopped {
                return;
            }
            let (level, has_leases) = {
                let machine = self.group.machine();
                let state = machine.borrow();
                (state.level(), state.duties().has_leases())
            };
            if level < Level::DUTIES {
                changed.await;
                continue;
            }
            self.note_members();
            self.note_placement();
            if role == GroupRole::Leader {
                let (now, rules) = (Core::current().now(), self.board.health_rules());
                Box::pin(self.lead(leading.get_or_insert_with(|| Leading::new(rules, now)))).await;
            } else {
                leading = None;
                self.verdicts.take();
            }
            let is_due = LeaseKind::ALL.map(|kind| self.hold(kind)).contains(&true);
            let rest = Core::current().now().plus(match has_leases {
                true if is_due => FENCE_INTERVAL,
                true => LEASE_INTERVAL,
                false => LOOK_INTERVAL,
            });
            let _either = deadline(rest, changed).await;
        }
    }

    /// Reports the nodes that have joined or left, and notes the duty of this node.
    fn note_members(&self) {
        let now: BTreeSet<NodeId> = {
            let machine = self.group.machine();
            let state = machine.borrow();
            self.board.has_duty(state.duties().plan(self.group.node()).0.duty);
            state.nodes().map(|node| node.record.id).collect()
        };
        let before = self.known.replace(now.clone());
        if before.is_empty() {
            return;
        }
        now.difference(&before).for_each(|node| self.tell(ClusterEvent::Joined(*node)));
        before.difference(&now).for_each(|node| self.tell(ClusterEvent::Left(*node)));
    }

    /// Notes whether this node holds a lease. Returns whether the shards have not applied their fences yet.
    fn hold(self: &Rc<Self>, kind: LeaseKind) -> bool {
        let own = self.group.node();
        let (lease, holder) = {
            let machine = self.group.machine();
            let state = machine.borrow();
            (*state.duties().lease(kind), state.holder(kind))
        };
        let is_ours =
            holder == Some(own) && lease.holder.is_some_and(|holder| holder.incarnation == self.incarnation);
        let right = Right { epoch: lease.epoch, holder: own };
        let takes_changes = is_ours && {
            // A shard that this node is still fetching, or does not hold, delays no lease.
            let machine = self.group.machine();
            let state = machine.borrow();
            let placements = state.placements().shards();
            let is_here = |shard: &ShardId| {
                placements.get(shard).is_none_or(|replicas| {
                    replicas.get(&own).is_some_and(|replica| replica.state == ReplicaState::Present)
                })
            };
            self.board.is_fenced(kind, right, (0..self.config.shards).map(ShardId).filter(is_here))
        };
        if is_ours && !self.renews.replace(true) {
            drop(Core::current().spawn(Priority::Urgent, Rc::clone(self).renew()));
        }
        // A leader grants the lease to another node only after the whole silence. The holder stops earlier.
        let limit = Nanos(lease.rule.silence().0 / 5 * 4);
        let now = Core::current().now();
        let left = self.confirmed.get().and_then(|begun| limit.0.checked_sub(now.since(begun).0));
        let held_until = left
            .filter(|left| takes_changes && *left > 0 && lease.successor.is_none())
            .map(|left| boot_time().plus(Nanos(left)));
        let is_on = lease.is_on();
        let now = Tenure { is_on, epoch: lease.epoch, holder, takes_changes, held_until };
        let before = self.board.set(kind, now);
        let held = |tenure: &Tenure| tenure.held_until.map(|_| tenure.epoch);
        if held(&before) != held(&now) {
            if let Some(epoch) = held(&before) {
                tracing::info!(lease = %kind, epoch, "this node does not hold the lease any more");
                self.tell(ClusterEvent::LeaseLost { lease: kind, epoch });
            }
            if let Some(epoch) = held(&now) {
                tracing::info!(lease = %kind, epoch, "this node holds the lease");
                self.tell(ClusterEvent::LeaseGained { lease: kind, epoch });
            }
        }
        if let (true, Some(to)) = (is_ours, lease.successor)
            && !self.hands_over.replace(true)
        {
            let grant = CommandV5::Grant { lease: kind, to, seen: lease.epoch, by_silence: false };
            let work = Rc::clone(self).hand_over(grant, lease.rule.hand_over());
            drop(Core::current().spawn(Priority::Urgent, work));
        }
        is_ours && (!takes_changes || self.confirmed.get().is_none())
    }

    /// Has a majority confirm, again and again, that this node knows the present leases. A leader that has lost its
    /// majority may still call this node, so its calls confirm nothing.
    async fn renew(self: Rc<Self>) {
        let own = self.group.node();
        let is_holder = || {
            let machine = self.group.machine();
            let state = machine.borrow();
            LeaseKind::ALL.iter().any(|kind| state.holder(*kind) == Some(own))
        };
        while is_holder() && self.group.watermarks().role != GroupRole::Stopped {
            let begun = Core::current().now();
            if Box::pin(self.group.read_barrier(RENEW_TIMEOUT)).await.is_ok() {
                self.confirmed.set(Some(begun));
            }
            sleep(RENEW_INTERVAL).await;
        }
        self.confirmed.set(None);
        self.renews.set(false);
    }

    /// Grants the lease to its successor once the changes of this node are complete. The leader does so in any case if
    /// that takes too long.
    async fn hand_over(self: Rc<Self>, grant: CommandV5, within: Nanos) {
        let until = Core::current().now().plus(within);
        let mut quiet_since = Core::current().now();
        while Core::current().now() < until {
            sleep(FENCE_INTERVAL).await;
            let now = Core::current().now();
            if self.board.changes() > 0 {
                quiet_since = now;
            } else if now.since(quiet_since) >= QUIET {
                let granted = propose(&self.group, &grant, until).await;
                tracing::info!(?granted, "this node has handed its lease over");
                break;
            }
        }
        self.hands_over.set(false);
    }

    /// Reports an event.
    pub(super) fn tell(&self, event: ClusterEvent) {
        let mut events = self.events.borrow_mut();
        if events.len() == EVENTS_MAX {
            events.pop_front();
            self.events_gone.set(self.events_gone.get() + 1);
        }
        events.push_back(event);
        drop(events);
        self.has_events.notify();
    }

    /// Returns the first event after number `after`, with its own number. Waits until there is one.
    pub(in crate::engine) async fn event_after(&self, after: u64) -> (u64, ClusterEvent) {
        let next = || {
            let (events, gone) = (self.events.borrow(), self.events_gone.get());
            let place = after.max(gone) - gone;
            let event = *events.get(usize::try_from(place).ok()?)?;
            Some((gone + place + 1, event))
        };
        self.has_events.until(next).await
    }
}
