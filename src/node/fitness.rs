//! Facts of a core for the question whether clients should come to its node. The program judges them.

use std::collections::BTreeSet;

use super::own_problems::LOST_AFTER;
use super::status_report::{log_not_ready, outside_of_cluster};
use crate::base::ids::{GroupId, Nanos, NodeId, ShardId};
use crate::base::problems::ProblemKind;
use crate::node::state::core_node::CoreNode;
use crate::raft::{Group, Machine};
use crate::shard::Shard;
use crate::state::cluster::Role;
use crate::uring::Core;

/// Largest error of a clock with which a node takes the clients of S3. Their signatures allow 15 minutes.
const CLOCK_ERROR_MAX: Nanos = Nanos::from_secs(600);

/// Fact about a node's fitness for clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fitness {
    /// The node is unfit for this reason, whatever the other nodes do.
    Unfit(String),
    /// The node does not apply the log of a group. The other nodes may share the cause.
    Stalled {
        /// The group.
        group: GroupId,
        /// Voters of the group, or its holders if this node knows no voters.
        voters: Vec<NodeId>,
        /// Description for people.
        why: String,
    },
    /// A start has to wait for this.
    CatchingUp(String),
    /// The node has yet to get its vote in this group. Until then, the stop of the next node may end the majority.
    LacksVote(GroupId),
    /// The node has no copy of a growing file of this shard.
    LacksGrowingFile(ShardId),
    /// The node's clock is so far from the agreed time that S3 would soon refuse its clients' signatures.
    ClockWrong,
    /// A shard works together with other nodes.
    InContact,
}

/// Returns the facts of the current core.
pub(crate) fn of_core(node: &CoreNode) -> Vec<Fitness> {
    let config = &node.parts.config;
    let mut facts = Vec::from_iter(outside_of_cluster(node).into_iter().map(Fitness::Unfit));
    if let Some(control) = &node.control {
        if node.parts.problems.has(ProblemKind::DiskHangs) {
            facts.push(Fitness::Unfit("a disk does not answer".to_owned()));
        }
        if control.group.machine().borrow().duties().plan(config.node).0.is_drained {
            facts.push(Fitness::Unfit("the node is drained".to_owned()));
        }
        let now = Core::current().clocks();
        let error = node.parts.clocks.agreed(now).map_or(0, |agreed| agreed.time.0.abs_diff(now.wall.0));
        facts.extend((error > CLOCK_ERROR_MAX.0).then_some(Fitness::ClockWrong));
        // With placement, only some nodes vote in the cluster group.
        let voting = control.group.voters().into_keys().collect();
        let chosen = control.group.state().cluster_voters(&voting, &BTreeSet::new());
        let is_chosen = chosen.is_none_or(|chosen| chosen.contains(&config.node));
        let log = of_log(node, &control.group);
        // A start does not wait for a vote in a group that stalls.
        if is_chosen && !matches!(log, Some(Fitness::Stalled { .. })) {
            facts.extend(of_vote(node, &control.group));
        }
        facts.extend(log);
    }
    // The requests for all other shards are passed on.
    let is_here = |id: &ShardId| {
        config.core_of(id.group()) == node.parts.index && node.parts.duties.has_copy(config.node, *id)
    };
    for id in (0..config.shards).map(ShardId).filter(is_here) {
        match node.shards.get(&id) {
            Some(shard) => of_shard(node, &shard, &mut facts),
            None => facts.push(stalled(node, id.group(), Vec::new(), format!("shard {id} is not open"))),
        }
    }
    facts
}

fn of_shard(node: &CoreNode, shard: &Shard, facts: &mut Vec<Fitness>) {
    let id = shard.id();
    let group = shard.group();
    let voters = Vec::from_iter(group.voters().into_keys());
    facts.extend((voters.len() > 1 && group.live_leader().is_some()).then_some(Fitness::InContact));
    facts.extend(of_log(node, group));
    let can_catch_up = group.live_leader().is_some() && shard.replication.full_problem(|| false).is_none();
    if !shard.replication.applies_log() {
        let why = format!("shard {id} has not applied what is committed");
        // A stall looks shared if the other nodes report late. That must not end a start, and release a rollout.
        let takes_entries = can_catch_up && log_not_ready(group.id(), group).is_none();
        facts.extend(takes_entries.then(|| Fitness::CatchingUp(why.clone())));
        facts.extend(of_vote(node, group).filter(|_| takes_entries));
        facts.push(stalled(node, id.group(), voters, why));
    } else if can_catch_up {
        if shard.replication.is_filling() {
            facts.push(Fitness::CatchingUp(format!("shard {id} fetches the files that it has missed")));
        }
        facts.extend((shard.replication.overdue_tails() > 0).then_some(Fitness::LacksGrowingFile(id)));
        facts.extend(of_vote(node, group));
    }
}

/// Returns why a group takes no entries here. Requests outlast an election, so only a start waits for one.
fn of_log<M: Machine>(node: &CoreNode, group: &Group<M>) -> Option<Fitness> {
    let id = group.id();
    let voters = Vec::from_iter(group.voters().into_keys());
    if let Some(why) = log_not_ready(id, group) {
        return Some(stalled(node, id, voters, why));
    }
    let why = group.live_leader().is_none().then(|| format!("group {id} has no leader here"))?;
    let since = node.leaderless.borrow().get(&id).copied();
    let lasts =
        voters.is_empty() || since.is_some_and(|since| Core::current().now().since(since) >= LOST_AFTER);
    Some(if lasts { stalled(node, id, voters, why) } else { Fitness::CatchingUp(why) })
}

/// Tells that the node should vote, and does not. After a wipe, its log first names the former root as a voter.
fn of_vote<M: Machine>(node: &CoreNode, group: &Group<M>) -> Option<Fitness> {
    let own = node.parts.config.node;
    let placement = node.admission.placement()?;
    let role = placement.nodes.get(&own)?.role;
    let leaves = group.id().shard().is_some_and(|shard| placement.moves_away(own, shard));
    let votes = group.voters().get(&own) == Some(&node.identity.incarnation);
    (role != Role::NonVoter && !leaves && !votes).then(|| Fitness::LacksVote(group.id()))
}

fn stalled(node: &CoreNode, group: GroupId, voters: Vec<NodeId>, why: String) -> Fitness {
    let holders = || Some(node.admission.placement()?.holders(group.shard()?));
    let voters = if voters.is_empty() { holders().unwrap_or_default() } else { voters };
    Fitness::Stalled { group, voters, why }
}
