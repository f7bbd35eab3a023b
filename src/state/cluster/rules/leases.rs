//! Grants of leases: one set of rules for the cluster's leases and for those of single shards.
//!
//! A shard has the cluster's lease until it gets one of its own, which begins as a copy. From level 11 on that happens
//! where shards are placed, and to a shard with a rule of its own.
//!
//! Every grant draws an epoch above all epochs of its kind, because a shard ignores a fence that is not higher. For the
//! same reason, a shard returns to the cluster's lease only when that has just drawn an epoch.

use crate::base::ids::{LogIndex, NodeId};
use crate::state::cluster::duties::ShardLease;
use crate::state::cluster::duty::{NodePlan, Unfit};
use crate::state::cluster::lease::{
    Holder, Lease, LeaseChange, LeaseCommand, LeaseId, LeaseKind, LeaseMode, LeaseRule, Way,
};
use crate::state::cluster::outcome::{Change, Refusal};
use crate::state::cluster::state::ClusterState;

/// Distance by which the epochs leap when a lost cluster is continued. The shards may know later grants than the
/// survivor's replica of the cluster group.
const EPOCH_LEAP: u64 = 1 << 24;

/// Sets the plan of a node, which says whether the node may hold a lease.
pub fn set_plan(
    state: &mut ClusterState,
    index: LogIndex,
    node: NodeId,
    plan: NodePlan,
    seen: LogIndex,
) -> Result<bool, Refusal> {
    let (before, changed) = state.duties.plan(node);
    if before == plan {
        return Ok(false);
    }
    if state.node(node).is_none() {
        return Err(Refusal::Unfit { node, reason: Unfit::Unknown });
    }
    if seen < changed {
        return Err(Refusal::Stale { changed });
    }
    if plan.fault().is_some() {
        return Err(Refusal::Plan { node });
    }
    state.duties.plans.insert(node, (plan, index));
    Ok(true)
}

/// Applies a command about the leases of shards. A list of changes is refused only if none has had an effect.
pub fn change_leases(state: &mut ClusterState, command: LeaseCommand) -> Result<Option<Change>, Refusal> {
    let changes = match command {
        LeaseCommand::Change(changes) => changes,
        LeaseCommand::SetRule { kind, shard, rule } => {
            return Ok(set_shard_rule(state, LeaseId::of_shard(kind, shard), rule)?.then_some(Change::Duties));
        }
    };
    let epochs = LeaseKind::ALL.map(|kind| state.last_epoch(kind) + 1);
    let mut outcome = Ok(false);
    for LeaseChange { lease, to, seen, way } in changes {
        // A second grant of one lease would have the epoch of the first.
        let epoch = epochs[lease.kind as usize];
        let changed = match way {
            _ if !state.has_shard(lease) || seen >= epoch => Err(Refusal::Undecodable),
            Way::Grant { by_silence } => grant(state, lease, to, seen, epoch, by_silence),
            Way::HandOver { is_chosen } => hand_over(state, lease, Some(to), seen, is_chosen),
        };
        if changed == Ok(true) || outcome == Ok(false) {
            outcome = changed;
        }
    }
    Ok(outcome?.then_some(Change::Duties))
}

/// Sets the rule of the cluster's lease, and of the shards without one of their own.
pub fn set_lease(state: &mut ClusterState, kind: LeaseKind, rule: LeaseRule) -> Result<bool, Refusal> {
    let before = *state.duties.lease(kind);
    if before.rule == rule {
        return Ok(false);
    }
    if !rule.is_valid() {
        return Err(Refusal::LeaseRule);
    }
    if before.is_on() && rule.mode == LeaseMode::Off {
        // The shards take writes of every node again only under a newer epoch than that of the last holder.
        *state.duties.lease_mut(kind) = Lease { epoch: state.last_epoch(kind) + 1, ..Lease::default() };
        state.duties.shards.retain(|id, own| id.kind != kind || own.has_rule);
    }
    state.duties.lease_mut(kind).rule = rule;
    let following = state.duties.shards.iter_mut().filter(|(id, own)| id.kind == kind && !own.has_rule);
    following.for_each(|(_, own)| own.lease.rule = rule);
    Ok(true)
}

/// Sets the rule of a shard's lease. Where sections need the lease, the mode `Off` stands for the automatic rule.
pub fn set_shard_rule(state: &mut ClusterState, id: LeaseId, mut rule: LeaseRule) -> Result<bool, Refusal> {
    if !state.has_shard(id) {
        return Err(Refusal::Undecodable);
    }
    if !rule.is_valid() {
        return Err(Refusal::LeaseRule);
    }
    let was_implied = state.has_implied_rule(id);
    if let Some(cut) = state.cut_shard(id).and_then(|shard| state.cuts.get_mut(&shard)) {
        cut.has_set_rule = rule.mode != LeaseMode::Off;
        if !cut.has_set_rule {
            rule = LeaseRule { mode: LeaseMode::Automatic, ..state.duties.lease(id.kind).rule };
        }
    }
    let has_rule = rule.mode != LeaseMode::Off;
    if has_rule == state.has_own_rule(id) && (!has_rule || state.lease(id).rule == rule) {
        return Ok(was_implied != state.has_implied_rule(id));
    }
    let rule = if has_rule { rule } else { state.duties.lease(id.kind).rule };
    let epoch = state.last_epoch(id.kind) + 1;
    let own = own_lease(state, id);
    if rule.mode == LeaseMode::Off {
        (own.lease, own.is_chosen) = (Lease { epoch, ..Lease::default() }, false);
    }
    (own.lease.rule, own.has_rule) = (rule, has_rule);
    Ok(true)
}

/// Grants a lease under `epoch`, if it still has the epoch `seen`.
pub fn grant(
    state: &mut ClusterState,
    id: LeaseId,
    to: NodeId,
    seen: u64,
    epoch: u64,
    by_silence: bool,
) -> Result<bool, Refusal> {
    check_lease(state, id, Some(to), seen)?;
    let before = state.holder(id);
    let Lease { rule, successor, .. } = *state.lease(id);
    if before == Some(to) {
        return Ok(false);
    }
    // The engine may run again after a hand-over was withdrawn.
    let is_unasked = !by_silence && successor != Some(to) && state.holder_with_copy(id).is_some();
    if is_unasked && state.cut_shard(id).is_some() {
        return Err(Refusal::LeaseMoved { epoch: seen });
    }
    debug_assert!(epoch > seen, "a shard ignores a fence whose epoch is not higher");
    let holder = state.node(to).map(|node| Holder { node: to, incarnation: node.record.incarnation });
    let lease = Lease { rule, epoch, holder, successor: None, lost_by: before.filter(|_| by_silence) };
    if id.shard.is_some() {
        let own = own_lease(state, id);
        (own.lease, own.is_chosen) = (lease, own.is_chosen && successor == Some(to));
        return Ok(true);
    }
    separate_placed(state, id.kind);
    if !state.places_leases() {
        state.duties.shards.retain(|other, own| other.kind != id.kind || own.has_rule);
    }
    *state.duties.lease_mut(id.kind) = lease;
    Ok(true)
}

/// Names the successor of a lease. The successor of the cluster's lease also succeeds in the shards that it holds,
/// unless they have a rule of their own, or their holder has their engine.
pub fn hand_over(
    state: &mut ClusterState,
    id: LeaseId,
    to: Option<NodeId>,
    seen: u64,
    is_chosen: bool,
) -> Result<bool, Refusal> {
    let successor = to.filter(|to| state.holder(id) != Some(*to));
    // A shard with sections moves to its next writer.
    let cut = state.cut_shard(id);
    check_lease(state, id, cut.map_or(to, |shard| successor.filter(|to| !state.may_cut(*to, shard))), seen)?;
    let is_new_choice = cut.is_some() && is_chosen && !state.is_chosen(id);
    if state.lease(id).successor == successor && !is_new_choice {
        return Ok(false);
    }
    if id.shard.is_some() {
        let own = own_lease(state, id);
        (own.lease.successor, own.is_chosen) = (successor, is_chosen);
        return Ok(true);
    }
    separate_placed(state, id.kind);
    state.duties.lease_mut(id.kind).successor = successor;
    for shard in state.shard_leases(id.kind) {
        let has_engine = state.holder(shard).is_some_and(|node| state.has_engine(node, shard));
        let stays = state.has_own_rule(shard) || (has_engine && !state.follows_cluster(shard));
        if successor.is_some() && state.is_separate(shard) && !stays {
            let _stays_without_a_copy = hand_over(state, shard, successor, state.lease(shard).epoch, false);
        }
    }
    Ok(true)
}

/// Takes a shard's lease from its holder, and gives it to no other node.
pub fn vacate_lease(state: &mut ClusterState, id: LeaseId) {
    let epoch = state.last_epoch(id.kind) + 1;
    let own = own_lease(state, id);
    (own.lease, own.is_chosen) = (Lease { rule: own.lease.rule, epoch, ..Lease::default() }, false);
}

/// Lets the epochs of the leases leap, if any was ever in use, in a cluster that is continued from one node.
pub fn begin_anew(state: &mut ClusterState) {
    for kind in LeaseKind::ALL {
        let last = state.last_epoch(kind);
        if last > 0 || state.duties.has_leases() {
            state.duties.lease_mut(kind).epoch = last + EPOCH_LEAP;
            let own = state.duties.shards.iter_mut().filter(|(id, _)| id.kind == kind);
            own.for_each(|(_, own)| own.lease.epoch = last + EPOCH_LEAP);
        }
    }
}

fn check_lease(state: &ClusterState, id: LeaseId, to: Option<NodeId>, seen: u64) -> Result<(), Refusal> {
    let lease = state.lease(id);
    if !lease.is_on() {
        return Err(Refusal::LeaseOff);
    }
    if lease.epoch != seen {
        return Err(Refusal::LeaseMoved { epoch: lease.epoch });
    }
    match to.and_then(|node| Some((node, state.unfit(node, id)?))) {
        Some((node, reason)) => Err(Refusal::Unfit { node, reason }),
        None => Ok(()),
    }
}

/// Returns a shard's own lease, which begins as a copy of the cluster's.
fn own_lease(state: &mut ClusterState, id: LeaseId) -> &mut ShardLease {
    let lease = *state.duties.lease(id.kind);
    state.duties.shards.entry(id).or_insert(ShardLease { lease, has_rule: false, is_chosen: false })
}

/// Gives every placed shard a lease of its own, before the cluster's lease changes.
fn separate_placed(state: &mut ClusterState, kind: LeaseKind) {
    if state.places_leases() {
        state.shard_leases(kind).for_each(|id| _ = own_lease(state, id));
    }
}
