//! Keeper of the leases and of the members' health, on the core of the cluster group.
//!
//! - On the leader of the cluster group it judges the members by the answers to the heartbeats that Raft sends in any
//!   case, and grants each lease (`lead.rs`).
//! - On every node it notes which leases the node holds, and hands them over when the cluster asks for that
//!   (`hold.rs`).
//! - On every node it reports the changes of the members and of the shards' placement as events.
//!
//! While no lease is on, the keeper only looks at the members now and then.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use super::hold::{hold_leases, next_lease_look};
use super::lead::{Leading, lead};
use super::sections::tell_sections;
use crate::base::ids::{Incarnation, Nanos, NodeId};
use crate::node::state::core_parts::CoreParts;
use crate::node::state::duty_keeper::{DutyKeeper, Holding, RequestQueue};
use crate::node::state::placing_board::PlacingBoard;
use crate::raft::{Group, GroupRole};
use crate::shard::types::duties::ClusterEvent;
use crate::shard::types::placement::Holders;
use crate::state::cluster::{ClusterState, MoveReason, Replica, ReplicaState, ShardReplicas};
use crate::uring::{Core, Dir, Notify, Priority, deadline};

/// Interval between two looks while no lease is on.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(500);

/// Begins to keep the leases, until the group stops.
pub(crate) fn begin_keeper(
    parts: &Rc<CoreParts>,
    placing: Rc<PlacingBoard>,
    group: Group<ClusterState>,
    root: Dir,
    incarnation: Incarnation,
) -> Rc<DutyKeeper> {
    let keeper = Rc::new(DutyKeeper {
        group,
        root,
        incarnation,
        board: Arc::clone(&parts.duties),
        parts: Rc::clone(parts),
        placing,
        started: Core::current().wall(),
        verdicts: RefCell::default(),
        offers: RefCell::default(),
        tells_sections: Cell::default(),
        requests: RequestQueue::default(),
        reads: RequestQueue::default(),
        events: RefCell::default(),
        events_gone: Cell::default(),
        has_events: Notify::default(),
        known: RefCell::default(),
        placement: RefCell::default(),
        holding: Holding::default(),
    });
    drop(Core::current().spawn(Priority::Urgent, watch(Rc::clone(&keeper))));
    drop(Core::current().spawn(Priority::Urgent, hold_leases(Rc::clone(&keeper))));
    keeper
}

async fn watch(keeper: Rc<DutyKeeper>) {
    let mut leading: Option<Leading> = None;
    loop {
        let changed = keeper.group.changed().notified();
        let role = keeper.group.watermarks().role;
        if role == GroupRole::Stopped {
            return;
        }
        let (is_lifted, has_leases) = {
            let machine = keeper.group.machine();
            let state = machine.borrow();
            (state.is_lifted(), state.duties().has_leases())
        };
        if !is_lifted {
            changed.await;
            continue;
        }
        note_members(&keeper);
        note_placement(&keeper);
        tell_sections(&keeper);
        if role == GroupRole::Leader {
            let now = Core::current().now();
            let rules = keeper.parts.health_rules;
            Box::pin(lead(&keeper, leading.get_or_insert_with(|| Leading::new(rules, now)))).await;
        } else {
            leading = None;
            keeper.verdicts.take();
            keeper.placing.set_leavers(Vec::new());
        }
        let rest = if has_leases { next_lease_look() } else { Core::current().now().plus(LOOK_INTERVAL) };
        let _either = deadline(rest, changed).await;
    }
}

/// Reports the nodes that have joined or left, and notes the duty of this node.
fn note_members(keeper: &DutyKeeper) {
    let now: BTreeSet<NodeId> = {
        let machine = keeper.group.machine();
        let state = machine.borrow();
        keeper.board.has_duty(state.duties().plan(keeper.group.node()).0.duty);
        state.nodes().map(|node| node.record.id).collect()
    };
    let before = keeper.known.replace(now.clone());
    if before.is_empty() {
        return;
    }
    now.difference(&before).for_each(|node| keeper.tell(ClusterEvent::Joined(*node)));
    before.difference(&now).for_each(|node| keeper.tell(ClusterEvent::Left(*node)));
}

/// Reports the replicas that have changed since the last call, and the begin and the end of moves.
fn note_placement(keeper: &DutyKeeper) {
    let now = Arc::clone(keeper.group.machine().borrow().placements().shards());
    let before = keeper.placement.borrow_mut().replicas.replace(Arc::clone(&now));
    let Some(before) = before.filter(|before| *before != now) else { return };
    let present = |replicas: &ShardReplicas| {
        let is_present = |replica: &Replica| replica.state == ReplicaState::Present;
        Holders::new(replicas.iter().filter(|(_, one)| is_present(one)).map(|(node, _)| *node))
    };
    let empty = ShardReplicas::new();
    let moves = |replicas: &ShardReplicas| {
        let is_moved =
            |state| matches!(state, ReplicaState::Copying | ReplicaState::Leaving | ReplicaState::Deleting);
        replicas.values().any(|one| is_moved(one.state) && one.reason != MoveReason::Rules)
    };
    let moving = now.values().filter(|replicas| moves(replicas)).count();
    let since = keeper.placement.borrow().moving_since;
    if let (true, None) = (moving > 0, since) {
        keeper.placement.borrow_mut().moving_since = Some(Core::current().now());
        let shards = u32::try_from(moving).unwrap_or(u32::MAX);
        keeper.tell(ClusterEvent::RebalanceStarted { shards });
    }
    for (shard, replicas) in now.iter() {
        let known = before.get(shard).unwrap_or(&empty);
        for (node, replica) in replicas.iter().filter(|(node, one)| known.get(*node) != Some(*one)) {
            let shard = *shard;
            let node = *node;
            let state = replica.state;
            let reason = replica.reason;
            let sources = present(replicas);
            keeper.tell(ClusterEvent::ReplicaChanged { shard, node, state, sources, reason });
        }
    }
    if let (0, Some(since)) = (moving, since) {
        keeper.placement.borrow_mut().moving_since = None;
        let seconds = Core::current().now().since(since).0 / Nanos::SECOND.0;
        keeper.tell(ClusterEvent::RebalanceCompleted { seconds });
    }
}
