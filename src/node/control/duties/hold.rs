//! Leases of this node: which ones it holds, their confirmation, and their hand-over.
//!
//! A node holds a shard's lease when the cluster group has granted it, the shard has applied its fence here, and a
//! majority of the cluster group has confirmed the grants lately. One confirmation serves all leases of the node.
//!
//! A lease of the cluster waits for the fences of the shards that come with it. The wait has a limit for placed shards,
//! which may have no majority, and for shards that this node cannot open.

use std::rc::Rc;

use super::lead::best_successors;
use crate::base::ids::{Nanos, ShardId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::node::control::question::{lease_command, propose_as};
use crate::node::state::duty_board::{Tenure, lease_at};
use crate::node::state::duty_keeper::{DutyKeeper, Known};
use crate::node::state::request::ask_shard;
use crate::raft::GroupRole;
use crate::shard::types::duties::ClusterEvent;
use crate::shard::types::reply::Reply;
use crate::state::cluster::{ClusterState, LeaseChange, LeaseId, LeaseKind, LeaseMode, ReplicaState, Way};
use crate::uring::{Core, Priority, deadline, sleep};

/// Interval between two confirmations of the leases that this node holds.
const RENEW_INTERVAL: Nanos = Nanos::from_millis(200);
/// Interval while this node waits for the shards to apply their fences, or for its changes to end.
const FENCE_INTERVAL: Nanos = Nanos::from_millis(5);
/// Shortest time-out of one confirmation. Under a longer lease, it may take a third of the tenure.
const RENEW_TIMEOUT: Nanos = Nanos::from_millis(400);
/// Time for which no change may be under way before a lease is handed over.
const QUIET: Nanos = Nanos::from_millis(100);
/// Time after a change of the cluster's state for which the keeper looks often for the fences.
const EAGER_FOR: Nanos = Nanos::from_secs(1);
/// Longest time for which a lease of the cluster waits for the fences of placed shards, and for which a node keeps the
/// lease of a shard that it has not opened.
const PATIENCE: Nanos = Nanos::from_secs(3);
/// Longest interval between two looks while a lease is on.
const LEASE_INTERVAL: Nanos = Nanos::from_millis(50);

/// Returns the time of the next look at the leases. All tasks share it, so that an idle core wakes once for them.
pub(crate) fn next_lease_look() -> Nanos {
    Nanos((Core::current().now().0 + 1).next_multiple_of(LEASE_INTERVAL.0))
}

/// Follows this node's leases until the group stops. The leader waits for members in another task.
pub(super) async fn hold_leases(keeper: Rc<DutyKeeper>) {
    loop {
        let changed = keeper.group.changed().notified();
        if !is_running(&keeper) {
            return;
        }
        let rest = if hold(&keeper) { Core::current().now().plus(FENCE_INTERVAL) } else { next_lease_look() };
        let has_leases = keeper.group.machine().borrow().duties().has_leases();
        if has_leases {
            let _either = deadline(rest, changed).await;
        } else {
            changed.await;
        }
    }
}

/// Notes which leases this node holds. Returns whether it expects to hold another one in a moment.
fn hold(keeper: &Rc<DutyKeeper>) -> bool {
    let core = Core::current();
    let machine = keeper.group.machine();
    let now = core.now();
    let state = machine.borrow();
    let mut known = keeper.holding.known.borrow_mut();
    if known.read.0 != state.applied() {
        read_leases(keeper, &state, &mut known, now);
    }
    let age = keeper.holding.confirmed.get().map(|begun| now.since(begun));
    keeper.board.confirmed(age);
    for shard in keeper.board.sections() {
        let id = LeaseId::writer(shard);
        let Tenure { epoch, is_ours, lasts, .. } = keeper.board.tenure(id);
        let is_asked = is_ours && state.successor(id).is_some();
        let is_confirmed = age.is_some_and(|age| age < lasts);
        keeper.board.with_section(shard, |section, _| section.follow(epoch, is_asked, is_confirmed, now));
    }
    for kind in LeaseKind::ALL {
        let tenure = keeper.board.tenure(kind.into());
        if !tenure.is_ours || age.is_none() || keeper.board.is_fenced(kind.into()) {
            continue;
        }
        if known.waits[kind as usize].0 != tenure.epoch {
            known.waits[kind as usize] = (tenure.epoch, now);
        }
        let is_late = now.since(known.waits[kind as usize].1) >= PATIENCE;
        let is_skipped = |shard| is_late && (state.placements().is_in_use() || !keeper.board.is_open(shard));
        let is_done = |id: &LeaseId| keeper.board.is_fenced(*id) || id.shard.is_some_and(is_skipped);
        if known.awaited[kind as usize].iter().all(is_done) {
            keeper.board.ready(kind, tenure.epoch);
        }
    }
    tell_held(keeper, &mut known.told);
    if !known.own.is_empty() && !keeper.holding.renews.replace(true) {
        drop(core.spawn(Priority::Urgent, renew(Rc::clone(keeper))));
    }
    if owes(keeper, &known) && !keeper.holding.hands_over.replace(true) {
        drop(core.spawn(Priority::Urgent, hand_over(Rc::clone(keeper))));
    }
    let closed = known.movable.iter().filter(|(_, shard)| !keeper.board.is_open(*shard));
    let closed: Vec<LeaseId> = closed.map(|(id, _)| *id).collect();
    if closed.is_empty() {
        known.closed_since = None;
    } else if now.since(*known.closed_since.get_or_insert(now)) >= PATIENCE {
        known.closed_since = None;
        drop(core.spawn(Priority::Urgent, give_up(Rc::clone(keeper), closed)));
    }
    let is_held = |id: &LeaseId| age.is_some() && keeper.board.is_fenced(*id);
    now.since(known.read.1) < EAGER_FOR && !known.own.iter().all(is_held)
}

/// Takes the leases from a new state of the cluster.
fn read_leases(keeper: &DutyKeeper, state: &ClusterState, known: &mut Known, now: Nanos) {
    let own = keeper.group.node();
    let count = if state.duties().has_leases() { 2 + 2 * state.shards().count() } else { 0 };
    known.read = (state.applied(), now);
    (known.own, known.awaited, known.owed, known.movable) = Default::default();
    let sections = keeper.board.sections();
    let mut tenures = Vec::with_capacity(count);
    for id in (0..count).map(lease_at) {
        let lease = state.lease(id);
        let holder = state.holder(id);
        let successor = state.successor(id);
        let copy = id.shard.map_or(Some(ReplicaState::Present), |shard| state.copy(own, shard));
        let is_ours =
            holder == Some(own) && lease.holder.is_some_and(|one| one.incarnation == keeper.incarnation);
        let is_handed =
            if state.is_separate(id) { successor } else { state.successor(id.kind.into()) }.is_some();
        // A section ends the tenure by itself. It has none under a lease that was granted without its offer.
        let is_cut = state.cut_shard(id).is_some();
        let has_section = id.kind == LeaseKind::Writer
            && id.shard.is_some_and(|shard| sections.binary_search(&shard).is_ok());
        let goes_on = is_cut == has_section && (is_cut || !is_handed);
        let stays = goes_on && matches!(copy, Some(ReplicaState::Copying | ReplicaState::Present));
        // A leader grants the lease to another node only after the whole silence. The holder stops earlier.
        let lasts = Nanos(if is_ours && stays { lease.rule.silence().0 / 5 * 4 } else { 0 });
        let is_for_cuts = is_cut || has_section;
        tenures.push(Tenure {
            is_on: lease.is_on(),
            epoch: lease.epoch,
            holder,
            is_ours,
            lasts,
            is_for_cuts,
        });
        let comes_along = match state.is_separate(id) {
            true => !state.has_own_rule(id) && state.preferred(id) == Some(own),
            false => copy == Some(ReplicaState::Present),
        };
        known.awaited[id.kind as usize].extend(comes_along.then_some(id));
        known.own.extend(is_ours.then_some(id));
        if let Some(to) = successor.filter(|_| is_ours && state.is_separate(id)) {
            let grant =
                LeaseChange { lease: id, to, seen: lease.epoch, way: Way::Grant { by_silence: false } };
            let following = || state.shard_leases(id.kind).filter(|id| state.follows_cluster(*id));
            let shards =
                id.shard.map_or_else(|| following().filter_map(|id| id.shard).collect(), |one| vec![one]);
            known.owed.push((grant, shards));
        } else if let Some(shard) = id.shard.filter(|_| is_ours && !is_handed && !is_cut) {
            // Under a manual rule, a lease that an operator has set up for itself stays.
            let moves = if state.follows_cluster(id) { id.kind.into() } else { id };
            let is_fixed = lease.rule.mode == LeaseMode::Manual && (moves != id || state.has_own_rule(id));
            // The primary of a placed cluster need not have every shard.
            let is_held =
                state.holder(moves) == Some(own) && (moves == id || !state.placements().is_in_use());
            known.movable.extend((is_held && !is_fixed).then_some((moves, shard)));
        }
    }
    keeper.board.set(tenures, state);
}

/// Reports the leases that this node has gained or lost since the last call.
fn tell_held(keeper: &DutyKeeper, told: &mut Vec<Option<u64>>) {
    let held = keeper.board.all_held();
    for slot in 0..held.len().max(told.len()) {
        let [before, now] = [&*told, &held].map(|all| all.get(slot).copied().flatten());
        if before == now {
            continue;
        }
        let LeaseId { kind: lease, shard } = lease_at(slot);
        match (before, shard) {
            (Some(epoch), None) => {
                tracing::info!(%lease, epoch, "this node does not hold the lease any more");
                keeper.tell(ClusterEvent::LeaseLost { lease, epoch });
            }
            (Some(epoch), Some(shard)) => keeper.tell(ClusterEvent::ShardLeaseLost { lease, shard, epoch }),
            (None, _) => {}
        }
        match (now, shard) {
            (Some(epoch), None) => {
                tracing::info!(%lease, epoch, "this node holds the lease");
                keeper.tell(ClusterEvent::LeaseGained { lease, epoch });
            }
            (Some(epoch), Some(shard)) => keeper.tell(ClusterEvent::ShardLeaseGained { lease, shard, epoch }),
            (None, _) => {}
        }
    }
    *told = held;
}

/// Returns the shards' leases that are granted to this node, and whose fences it has not applied.
pub(super) fn unfenced(keeper: &DutyKeeper) -> Vec<LeaseId> {
    let known = keeper.holding.known.borrow();
    known.own.iter().copied().filter(|id| id.shard.is_some() && !keeper.board.is_fenced(*id)).collect()
}

/// Returns whether this node owes a grant that nothing delays.
fn owes(keeper: &DutyKeeper, known: &Known) -> bool {
    known.owed.iter().any(|(grant, _)| !is_delayed(keeper, grant))
}

/// Returns whether this node goes on writing although it owes this grant. Only a section has that effect.
fn is_delayed(keeper: &DutyKeeper, grant: &LeaseChange) -> bool {
    keeper.board.tenure(grant.lease).lasts > Nanos(0)
}

fn is_running(keeper: &DutyKeeper) -> bool {
    keeper.group.watermarks().role != GroupRole::Stopped
}

/// Has a majority confirm, again and again, that this node knows the present leases. A leader that has lost its
/// majority may still call this node, so its calls confirm nothing.
async fn renew(keeper: Rc<DutyKeeper>) {
    while is_running(&keeper) && !keeper.holding.known.borrow().own.is_empty() {
        let begun = Core::current().now();
        let third = |id: &LeaseId| Nanos(keeper.board.tenure(*id).lasts.0 / 3);
        let limit = keeper.holding.known.borrow().own.iter().map(third).min().unwrap_or_default();
        if Box::pin(keeper.group.read_barrier(limit.max(RENEW_TIMEOUT))).await.is_ok() {
            keeper.holding.confirmed.set(Some(begun));
        }
        sleep(RENEW_INTERVAL).await;
    }
    keeper.holding.confirmed.set(None);
    keeper.holding.renews.set(false);
}

/// Grants each lease to its successor once the changes of its shards are complete, also the queued ones. The leader
/// does so in any case if that takes too long.
async fn hand_over(keeper: Rc<DutyKeeper>) {
    while is_running(&keeper) && owes(&keeper, &keeper.holding.known.borrow()) {
        let mut owed = keeper.holding.known.borrow().owed.clone();
        owed.retain(|(grant, _)| !is_delayed(&keeper, grant));
        let begun: Vec<LeaseChange> = owed.iter().map(|(grant, _)| *grant).collect();
        let until = Core::current().now().plus(QUIET);
        while Core::current().now() < until {
            sleep(FENCE_INTERVAL).await;
            owed.retain(|(_, shards)| !keeper.board.has_changes(shards));
        }
        // An engine that has not stopped by now would keep the queue from ever being empty.
        for (grant, shards) in &keeper.holding.known.borrow().owed {
            if grant.lease.kind == LeaseKind::Writer && begun.contains(grant) {
                keeper.board.end_queues(shards, grant.seen);
            }
        }
        let mut quiet = Vec::new();
        for (grant, shards) in owed {
            if !has_queued(&keeper, &shards).await && !keeper.board.has_changes(&shards) {
                quiet.push(grant);
            }
        }
        quiet.retain(|grant| keeper.group.machine().borrow().successor(grant.lease) == Some(grant.to));
        quiet.retain(|grant| !is_delayed(&keeper, grant));
        propose_changes(&keeper, quiet, "this node hands leases over").await;
    }
    keeper.holding.hands_over.set(false);
}

/// Returns whether one of these shards has changes in its queue on this node.
async fn has_queued(keeper: &DutyKeeper, shards: &[ShardId]) -> bool {
    for shard in shards {
        let core = keeper.parts.core_of(shard.group());
        let left: Reply<u64> =
            ask_shard(core, *shard, async |shard| Ok(shard.registrar().drain(Core::current().now()).await));
        if left.await.is_ok_and(|left| left > 0) {
            return true;
        }
    }
    false
}

/// Begins the hand-over of the leases of shards that this node has not opened.
async fn give_up(keeper: Rc<DutyKeeper>, mut leases: Vec<LeaseId>) {
    leases.sort_unstable();
    leases.dedup();
    let mut changes = best_successors(&keeper, &leases, true).await;
    changes
        .retain(|change| keeper.group.machine().borrow().holder(change.lease) == Some(keeper.group.node()));
    propose_changes(&keeper, changes, "this node gives up the leases of shards that it has not opened").await;
}

/// Proposes changes of leases: those of the shards in one entry, and then those of the cluster.
async fn propose_changes(keeper: &DutyKeeper, changes: Vec<LeaseChange>, what: &str) {
    let (of_shards, of_cluster): (Vec<_>, Vec<_>) =
        changes.into_iter().partition(|one| one.lease.shard.is_some());
    let entries = [of_shards].into_iter().chain(of_cluster.into_iter().map(|change| vec![change]));
    for changes in entries.filter(|changes| !changes.is_empty()) {
        let count = changes.len();
        let until = Core::current().now().plus(PROPOSE_TIMEOUT);
        let (format, command) = lease_command(changes);
        let outcome = Box::pin(propose_as(&keeper.group, format, &command, until)).await;
        tracing::info!(count, ?outcome, "{what}");
    }
}
