//! Spreads the leaders of the shards' groups over the nodes (decision D26).
//!
//! The leader of the cluster group plans the changes, and acts only on an imbalance that has lasted. The leader of a
//! shard's group has the last word: it hands over only to a voter that has its whole log. The cluster group stays where
//! it is, because its leader judges the members and grants the leases.

use rkyv::{Archive, Deserialize, Serialize};

use super::oversee::{ANSWER_TIMEOUT, Answers};
use super::question::{MemberShards, PlacingAnswer, PlacingQuestion, ask_member};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::node::state::control::Control;
use crate::raft::GroupRole;
use crate::shard::Shard;
use crate::shard::types::reply::{NoAnswer, Replier};
use crate::state::cluster::{
    ClusterState, LeaseId, LeaseKind, LedGroup, ReplicaState, Role, ShardReplicas, Stall, spread_leaders,
};
use crate::uring::{Core, sleep};

/// Time for which an imbalance lasts, and a new leader has answered, before a group is handed over.
const LASTING: Nanos = Nanos::from_secs(20);
/// Largest number of groups that are handed over after one survey, one after the other.
const GROUPS_MAX: usize = 8;
/// Time for which a group stays with a leader that has declined, and in which a new leader should keep its group.
const REST: Nanos = Nanos::from_secs(60);
/// Time for which a node gets no group after it has failed to take one or to keep it.
const AVOIDED: Nanos = Nanos::from_secs(300);
/// Time for which a leader waits until the chosen voter has its log.
const CATCH_UP: Nanos = Nanos::from_secs(1);
/// Interval between two looks at that voter.
const CATCH_UP_INTERVAL: Nanos = Nanos::from_millis(10);
/// Time-out of the hand-over itself.
const TRANSFER_TIMEOUT: Nanos = Nanos::from_secs(3);
/// Time-out of the answer to an offer.
const OFFER_TIMEOUT: Nanos = Nanos::from_secs(8);

/// Result of asking a leader to hand its group over.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) enum Offer {
    /// The other node leads.
    Taken,
    /// The leader has not tried it.
    Declined,
    /// The leader has tried it, and the other node does not lead.
    Failed,
}

/// Observations of one leader of the cluster group.
#[derive(Default)]
pub(super) struct LeaderSpreader {
    uneven_since: Option<Nanos>,
    /// Time since which each node has answered every survey.
    steady: Vec<(NodeId, Nanos)>,
    /// Groups that were offered lately, with the new leader if there is one, and the time. They stay where they are.
    offered: Vec<(ShardId, Option<NodeId>, Nanos)>,
    /// Nodes that get no group, with the time at which that began.
    avoided: Vec<(NodeId, Nanos)>,
}

/// Returns whether a cluster can have a better leader for a shard than the elected one.
pub(super) fn may_spread(state: &ClusterState) -> bool {
    state.nodes().len() > 1 && (state.shards().count() > 1 || writer(state, ShardId(0)).is_some())
}

/// Returns the holder of a shard's writer lease. Its changes need no hop if it leads.
fn writer(state: &ClusterState, shard: ShardId) -> Option<NodeId> {
    state.holder(LeaseId::of_shard(LeaseKind::Writer, shard))
}

impl LeaderSpreader {
    /// Hands some groups over, if the leaders have been uneven for long enough.
    pub(super) async fn look(&mut self, control: &Control, answers: &Answers) {
        let group = &control.group;
        let now = Core::current().now();
        self.note(answers, now);
        let nodes: Vec<NodeId> = self.steady.iter().map(|(node, _)| *node).collect();
        let mut changes = spread_leaders(&nodes, &self.groups(&group.machine().borrow(), answers));
        self.uneven_since = (!changes.is_empty()).then(|| self.uneven_since.unwrap_or(now));
        let is_steady = |to: NodeId| self.steady.iter().any(|one| one.0 == to && now.since(one.1) >= LASTING);
        changes.retain(|(_, _, to)| self.is_busy(now) && is_steady(*to));
        for (shard, from, to) in changes.into_iter().take(GROUPS_MAX) {
            let Some(member) = group.agreed_members().remove(&from) else { continue };
            let question = PlacingQuestion::Offer(shard, to);
            let answer = ask_member(control, (from, &member), question, OFFER_TIMEOUT).await;
            let is_taken = answer == Some(PlacingAnswer::Offer(Offer::Taken));
            self.offered.push((shard, is_taken.then_some(to), Core::current().now()));
            if is_taken {
                tracing::info!(%shard, %from, %to, "the shard has another leader, to spread the leaders");
                continue;
            }
            tracing::debug!(%shard, %from, %to, ?answer, "the shard keeps its leader");
            self.avoided.extend((answer == Some(PlacingAnswer::Offer(Offer::Failed))).then_some((to, now)));
            return;
        }
    }

    /// Returns whether groups are being handed over.
    pub(crate) fn is_busy(&self, now: Nanos) -> bool {
        self.uneven_since.is_some_and(|since| now.since(since) >= LASTING)
    }

    fn note(&mut self, answers: &Answers, now: Nanos) {
        let since = |node: NodeId| self.steady.iter().find(|one| one.0 == node).map_or(now, |one| one.1);
        self.steady = answers.0.iter().map(|(node, _)| (*node, since(*node))).collect();
        self.avoided.retain(|(_, since)| now.since(*since) < AVOIDED);
        self.offered.retain(|(_, _, since)| now.since(*since) < REST);
        for (shard, given, _) in &mut self.offered {
            let is_elected = |leader: NodeId| answers.of(leader).is_some_and(|one| !one.of(*shard).is_chosen);
            let other =
                answers.leader(*shard).filter(|leader| Some(*leader) != *given && is_elected(*leader));
            self.avoided.extend(given.take_if(|_| other.is_some()).map(|node| (node, now)));
        }
    }

    /// Returns the groups that have a leader, each with the nodes that may lead it.
    fn groups(&self, state: &ClusterState, answers: &Answers) -> Vec<LedGroup> {
        let is_fit = |(node, shards): &&(NodeId, MemberShards)| {
            let is_voter = state.node(*node).is_some_and(|known| known.record.role == Role::Voter);
            is_voter && !shards.is_full && !state.duties().plan(*node).0.is_drained
        };
        let fit: Vec<_> = answers.0.iter().filter(is_fit).collect();
        let group = |shard: ShardId| {
            let leader = answers.leader(shard)?;
            let replicas = state.placements().shards().get(&shard);
            let stays = answers.of(leader)?.of(shard).is_chosen
                || self.offered.iter().any(|(one, ..)| *one == shard)
                || replicas.is_some_and(|all| all.values().any(|one| one.state == ReplicaState::Copying));
            let may_lead = |(node, shards): &&&(NodeId, MemberShards)| {
                let is_present = |all: &ShardReplicas| {
                    all.get(node).is_some_and(|replica| replica.state == ReplicaState::Present)
                };
                let told = shards.of(shard);
                let is_sound = told.is_open && told.stall.is_none_or(|stall| stall > Stall::Blocked);
                let is_avoided = *node != leader && self.avoided.iter().any(|(one, _)| one == node);
                // A holder that others reach could not write under this node (D38).
                let is_reached_by_others = |other: &NodeId| {
                    replicas.is_none_or(|all| all.contains_key(other))
                        && answers.0.iter().any(|(_, third)| !third.lost.contains(other))
                };
                let is_apart = *node != leader && shards.lost.iter().any(is_reached_by_others);
                !stays && is_sound && !is_avoided && !is_apart && replicas.is_none_or(is_present)
            };
            let able: Vec<NodeId> = fit.iter().filter(may_lead).map(|(node, _)| *node).collect();
            let writer = writer(state, shard).filter(|writer| able.contains(writer));
            Some(LedGroup { shard, leader, able: writer.map_or(able, |writer| vec![writer]) })
        };
        state.shards().filter_map(group).collect()
    }
}

/// Hands a shard's group to another voter, if this node leads it and that voter is up to date.
pub(crate) async fn offer_lead(shard: Option<Shard>, to: NodeId, replier: Replier<Result<Offer, NoAnswer>>) {
    let offer = match shard {
        Some(shard) if Box::pin(is_up_to_date(&shard, to)).await => {
            let done = Box::pin(shard.group().transfer_leader(to, TRANSFER_TIMEOUT)).await;
            done.map_or(Offer::Failed, |()| Offer::Taken)
        }
        Some(_) | None => Offer::Declined,
    };
    replier.answer(Ok(offer));
}

/// Returns whether a voter answers this leader now, and has all entries that were committed a moment ago.
async fn is_up_to_date(shard: &Shard, node: NodeId) -> bool {
    let group = shard.group();
    let begun = Core::current().now();
    let may_hand_over = || {
        group.watermarks().role == GroupRole::Leader
            && !group.is_changing()
            && !group.is_bridging()
            && group.voters().contains_key(&node)
    };
    // The barrier wakes a group that sleeps. The group falls asleep again under its new leader.
    if !may_hand_over() || group.read_barrier(CATCH_UP).await.is_err() {
        return false;
    }
    let end = Core::current().now().plus(CATCH_UP);
    while Core::current().now() < end {
        let committed = group.watermarks().committed;
        sleep(CATCH_UP_INTERVAL).await;
        let answered = group.answered().and_then(|answered| *answered.get(&node)?);
        if answered >= Some(begun) && group.figures().matched.get(&node) >= Some(&committed) {
            return may_hand_over();
        }
    }
    false
}

/// Tells a leader that an operator has chosen it. A node that is being drained only gets rid of its groups.
pub(crate) async fn tell_chosen(control: &Control, shard: ShardId, leader: NodeId) {
    let group = &control.group;
    let counts = leader == group.node() || !group.machine().borrow().duties().plan(group.node()).0.is_drained;
    if let Some(member) = group.agreed_members().remove(&leader).filter(|_| counts) {
        ask_member(control, (leader, &member), PlacingQuestion::Chosen(shard), ANSWER_TIMEOUT).await;
    }
}
