//! Logs changes of a node's groups, shards and problems, one line for each change. Also keeps the connection state of
//! each member, and the time at which it last changed.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::access::{plain_traffic, store_tls_peers};
use super::hung_disk::HungDisk;
use super::one_way::bridge;
use super::own_problems::{LOST_AFTER, look_for_problems};
use crate::base::ids::{GroupId, Nanos, NodeId, ShardId};
use crate::base::problems::{Problem, ProblemChange};
use crate::node::control::placing::waits::{placement_problems, removal_problem};
use crate::node::shards::place::emptied;
use crate::node::state::control::{Control, Presence};
use crate::node::state::core_node::CoreNode;
use crate::raft::{Group, GroupRole, Machine};
use crate::shard::Shard;
use crate::shard::types::members::HeardStatus;
use crate::uring::{Core, sleep};

/// Interval between two observations.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(500);
/// Interval between two looks at the problems of the placement.
const PLACEMENT_INTERVAL: Nanos = Nanos::from_secs(1);
/// Time for which segments are missing before that is reported. New segments arrive sooner.
const FILLING_AFTER: Nanos = Nanos::from_secs(2);

/// Interval between two looks at the disks, and the most shards of a core in one look.
const DISKS_INTERVAL: Nanos = Nanos::from_secs(2);
const DISKS_SHARDS_MAX: usize = 64;

#[derive(Default)]
struct GroupSeen {
    leader: Option<NodeId>,
    voters: BTreeSet<NodeId>,
}

#[derive(Default)]
struct Observer {
    groups: BTreeMap<GroupId, GroupSeen>,
    /// Shards that lack segments, with the time at which that began and whether it was logged.
    filling: BTreeMap<ShardId, (Nanos, bool)>,
    /// Peers with TLS that are in the data root.
    tls_peers: BTreeSet<NodeId>,
}

/// Observes the groups, shards and members of a core until its node stops.
pub(crate) async fn observe(node: Rc<CoreNode>) {
    let mut observer = Observer::default();
    let placement = node.parts.problems.reporter();
    let mut placement_due = Nanos(0);
    let records = node.parts.problems.reporter();
    let plain = node.parts.problems.reporter();
    let mut had_tls = false;
    let groups = node.parts.problems.reporter();
    let removal = node.parts.problems.reporter();
    let mut disks = HungDisk::new(&node);
    loop {
        sleep(LOOK_INTERVAL).await;
        disks.look(&node, LOOK_INTERVAL);
        let now = Core::current().now();
        if let Some(control) = &node.control {
            if control.group.watermarks().role == GroupRole::Stopped && node.is_stopping() {
                return;
            }
            observer.look_at_group(&node, &control.group, now);
            look_at_members(control, now);
            removal.set(removal_problem(control));
            store_tls_peers(&node, &mut observer.tls_peers, &records).await;
            plain.set(plain_traffic(&node, &mut had_tls).await);
            if now >= placement_due {
                placement_due = now.plus(PLACEMENT_INTERVAL);
                placement.set(placement_problems(control));
            }
        }
        for shard in node.shards.values() {
            observer.look_at_group(&node, shard.group(), now);
            observer.look_at_shard(&shard, now);
        }
        groups.set(group_problems(&node));
        look_for_problems(&node);
        if node.control.is_some() {
            node.parts.problems.observe(now).iter().for_each(log);
        }
    }
}

/// Looks at the disks of a core's shards until its node stops. Otherwise only a put or a fetch would notice that an
/// engine or another program has filled one.
pub(crate) async fn observe_disks(node: Rc<CoreNode>) {
    let mut due = Vec::new();
    while !node.is_stopping() {
        sleep(DISKS_INTERVAL).await;
        if due.is_empty() {
            due.extend(node.shards.values().map(|shard| shard.id()));
        }
        let ids = due.split_off(due.len().saturating_sub(DISKS_SHARDS_MAX));
        for shard in node.shards.values().filter(|shard| ids.contains(&shard.id())) {
            shard.replication.look_at_space().await;
        }
    }
}

/// Returns the problems of the logs, snapshots and queues on a core.
fn group_problems(node: &CoreNode) -> Vec<Problem> {
    let mut problems = node.control.as_ref().map_or_else(Vec::new, |control| control.group.problems());
    for shard in node.shards.values() {
        problems.extend(shard.group().problems().into_iter().chain(shard.queue_problems()));
    }
    problems
}

fn log(change: &ProblemChange) {
    match change {
        ProblemChange::Began(problem) => tracing::warn!(kind = %problem.kind, "problem: {problem}"),
        ProblemChange::Ended(problem) => {
            let mut ended = problem.clone();
            ended.remedy.clear();
            tracing::warn!(kind = %problem.kind, seconds = problem.seconds, "problem ended: {ended}");
        }
    }
}

impl Observer {
    fn look_at_group<M: Machine>(&mut self, node: &Rc<CoreNode>, group: &Group<M>, now: Nanos) {
        bridge(node, group);
        let id = group.id();
        let seen = self.groups.entry(group.id()).or_default();
        let voters: BTreeSet<NodeId> = group.voter_sets().into_iter().flatten().collect();
        if voters.is_empty() {
            return;
        }
        if seen.voters != voters {
            let list: Vec<String> = voters.iter().map(ToString::to_string).collect();
            tracing::info!(group = %id, voters = list.join(", "), "the group has these voters");
            seen.voters = voters;
        }
        let Some(leader) = group.live_leader() else {
            node.leaderless.borrow_mut().entry(id).or_insert(now);
            return;
        };
        let without = node.leaderless.borrow_mut().remove(&id).map_or(Nanos(0), |since| now.since(since));
        if seen.leader != Some(leader) || without >= LOST_AFTER {
            let without = without.0 / Nanos::MILLISECOND.0;
            let term = group.watermarks().term;
            tracing::info!(group = %id, node = %leader, %term, without_millis = without, "the group has a leader");
            seen.leader = Some(leader);
        }
    }

    fn look_at_shard(&mut self, shard: &Shard, now: Nanos) {
        let id = shard.id();
        let missing = shard.replication.overdue().map_or(0, |overdue| overdue.missing);
        if missing == 0 {
            if let Some((since, true)) = self.filling.remove(&id) {
                let seconds = now.since(since).0 / Nanos::SECOND.0;
                tracing::info!(shard = %id, seconds, "the shard has every segment again");
            }
            return;
        }
        let (since, is_told) = self.filling.entry(id).or_insert((now, false));
        if !*is_told && now.since(*since) >= FILLING_AFTER {
            *is_told = true;
            tracing::info!(shard = %id, missing, "segments are missing; they are fetched");
        }
    }
}

/// Returns warnings for the operator. This node may be ready all the same.
pub(crate) fn warnings(node: &CoreNode) -> Vec<String> {
    let mut warnings = Problem::lines(&look_for_problems(node));
    warnings.extend(node.is_emptied.get().then(|| emptied(node)));
    warnings
}

/// Notes which members have a connection with this node's first core.
fn look_at_members(control: &Control, now: Nanos) {
    let own = control.parts.config.node;
    let Some(placement) = control.admission.placement() else { return };
    let connected: BTreeSet<NodeId> =
        control.transport.connections().into_iter().filter_map(|info| info.peer.node).collect();
    let mut heard = control.heard.borrow_mut();
    heard.retain(|member, _| placement.nodes.contains_key(member));
    for member in placement.nodes.keys().filter(|member| **member != own) {
        let is_heard = connected.contains(member);
        let new = Presence { is_heard, since: now };
        let known = heard.entry(*member).or_insert(new);
        if known.is_heard != is_heard {
            *known = new;
        }
    }
}

/// Returns whether each member is heard, and since when.
pub(crate) fn heard(control: &Control) -> Vec<HeardStatus> {
    let now = Core::current().now();
    let status = |(member, known): (&NodeId, &Presence)| {
        let facts = control.facts.of(*member);
        HeardStatus {
            node: member.0,
            heard: known.is_heard,
            seconds: now.since(known.since).0 / Nanos::SECOND.0,
            disk_free: facts.as_ref().map(|facts| facts.disk_free),
            disk_total: facts.as_ref().map(|facts| facts.disk_total),
            version: facts.map(|facts| facts.version),
        }
    };
    control.heard.borrow().iter().map(status).collect()
}
