//! Logs changes of a node's groups, shards and peers, one line for each change. Also keeps the connection state of each
//! member, and the time at which it last changed.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::ids::{GroupId, Incarnation, Nanos, NodeId, ShardId};
use crate::problems::ProblemChange;
use crate::raft::{Group, GroupRole, Machine, MemberState};
use crate::shard::Shard;
use crate::uring::{Core, sleep};

use crate::engine::membership::ClusterSeat;
use crate::engine::node::access::{AccessSeen, certificate_warning, look_at_access};
use crate::engine::node::core_node::{CoreNode, Presence};
use crate::engine::types::members::HeardStatus;
use crate::engine::types::request::Request;

/// Interval between two observations.
const LOOK_INTERVAL: Nanos = Nanos::from_millis(500);
/// Time without a leader, or without a connection to a member, after which that is reported. An election and a restart
/// of a node are shorter.
const LOST_AFTER: Nanos = Nanos::from_secs(3);
/// Time for which segments are missing before that is reported. New segments arrive sooner.
const FILLING_AFTER: Nanos = Nanos::from_secs(2);
/// Warning of a node that hears no leader because it is no member.
const NO_MEMBER: &str =
    "this node was removed from the cluster, or is not added yet; stop it, or run `ringway members add`";

#[derive(Default)]
struct GroupSeen {
    leader: Option<NodeId>,
    /// Time at which the group lost its leader, and whether that was logged.
    lost: Option<(Nanos, bool)>,
    voters: BTreeSet<NodeId>,
}

#[derive(Default)]
struct Observer {
    groups: BTreeMap<GroupId, GroupSeen>,
    /// Shards that lack segments, with the time at which that began and whether it was logged.
    filling: BTreeMap<ShardId, (Nanos, bool)>,
    access: AccessSeen,
}

/// Observes the groups, shards and members of a core until its node stops.
pub(in crate::engine) async fn observe(node: Rc<CoreNode>) {
    let mut observer = Observer::default();
    loop {
        sleep(LOOK_INTERVAL).await;
        let now = Core::current().now();
        if let Some(seat) = &node.cluster {
            if seat.group().watermarks().role == GroupRole::Stopped {
                return;
            }
            observer.look_at_group(&node, seat.group(), now);
            look_at_members(&node, now);
            look_at_access(&node, &mut observer.access, now).await;
            node.parts.problems.observe(now).iter().for_each(log);
        }
        for shard in node.shards.values() {
            observer.look_at_group(&node, shard.group(), now);
            observer.look_at_shard(&shard, now);
        }
    }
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
    fn look_at_group<M: Machine>(&mut self, node: &CoreNode, group: &Group<M>, now: Nanos) {
        let (id, seen) = (group.id(), self.groups.entry(group.id()).or_default());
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
            let (since, is_told) = seen.lost.get_or_insert((now, false));
            if !*is_told && now.since(*since) >= LOST_AFTER {
                *is_told = true;
                let Leaderless { voters, lost, .. } = Leaderless::new(node, group);
                let why = || describe(&[id], &voters, &lost, &node.transport.unproven());
                tracing::warn!("{}", if is_no_member(node) { NO_MEMBER.to_owned() } else { why() });
            }
            node.leaderless.borrow_mut().insert(id, *since);
            return;
        };
        let lost = seen.lost.take();
        node.leaderless.borrow_mut().remove(&id);
        if seen.leader != Some(leader) || lost.is_some_and(|(_, is_told)| is_told) {
            let without = lost.map_or(0, |(since, _)| now.since(since).0 / Nanos::MILLISECOND.0);
            let term = group.watermarks().term;
            tracing::info!(group = %id, node = %leader, %term, without_millis = without, "the group has a leader");
            seen.leader = Some(leader);
        }
    }

    fn look_at_shard(&mut self, shard: &Shard, now: Nanos) {
        let id = shard.id();
        let missing = shard.overdue().map_or(0, |overdue| overdue.missing);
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

/// Group without a leader, with its voters and those that are lost.
struct Leaderless {
    group: GroupId,
    voters: BTreeSet<NodeId>,
    lost: BTreeSet<NodeId>,
}

impl Leaderless {
    fn new<M: Machine>(node: &CoreNode, group: &Group<M>) -> Self {
        let own = node.parts.config.node;
        let connected: BTreeSet<(NodeId, Incarnation)> = node
            .transport
            .connections()
            .into_iter()
            .filter_map(|info| Some((info.peer.node?, info.peer.incarnation)))
            .collect();
        let lost_logs = group.lost_logs();
        let is_lost = |voter: &&MemberState| match voter.node == own {
            true => group.is_log_lost(),
            false => {
                lost_logs.contains(&voter.node)
                    || !connected.contains(&(voter.node, voter.member.incarnation))
            }
        };
        let voters: Vec<MemberState> = group.members().into_iter().filter(|member| member.voter).collect();
        Self {
            group: group.id(),
            lost: voters.iter().filter(is_lost).map(|voter| voter.node).collect(),
            voters: voters.iter().map(|voter| voter.node).collect(),
        }
    }
}

/// Returns whether the cluster's state, as this node knows it, lacks this node.
fn is_no_member(node: &CoreNode) -> bool {
    node.admission.placement().is_some_and(|placement| !placement.nodes.contains_key(&node.parts.config.node))
}

/// Describes groups without a leader that have the same voters: which of these are lost, and what to do.
fn describe(
    groups: &[GroupId],
    voters: &BTreeSet<NodeId>,
    lost: &BTreeSet<NodeId>,
    unproven: &BTreeSet<NodeId>,
) -> String {
    let list = |ids: &BTreeSet<NodeId>| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let names = groups.iter().map(|group| match group.shard() {
        Some(shard) => format!("shard {shard}"),
        None => "the cluster's group".to_owned(),
    });
    let names = names.collect::<Vec<_>>().join(", ");
    let have = if groups.len() == 1 { "has" } else { "have" };
    if lost.is_empty() {
        return format!("{names} {have} no leader; the voters are {}", list(voters));
    }
    if lost.is_subset(unproven) {
        return format!(
            "{names} {have} no leader here: this node rejects these, or they reject it: {}. Their secrets differ: \
             compare the files that `secret_file` names",
            list(lost)
        );
    }
    format!(
        "{names} {have} no leader: of the voters {}, these do not answer or have lost their log: {}. Start them again. \
         If a majority is lost for good, stop every node and run `ringway recover --config FILE` on one that has its \
         data",
        list(voters),
        list(lost)
    )
}

/// Returns warnings for the operator. This node may be ready all the same.
pub(in crate::engine) fn warnings(node: &CoreNode) -> Vec<String> {
    let now = Core::current().now();
    let since = node.leaderless.borrow();
    let is_due = |group: GroupId| since.get(&group).is_some_and(|since| now.since(*since) >= LOST_AFTER);
    let cluster = node.cluster.iter().filter(|_| is_due(GroupId::CLUSTER));
    let cluster = cluster.map(|seat| Leaderless::new(node, seat.group()));
    let shards = node.shards.values().filter(|shard| is_due(shard.id().group()));
    let mut alike: BTreeMap<_, Vec<GroupId>> = BTreeMap::new();
    for one in cluster.chain(shards.map(|shard| Leaderless::new(node, shard.group()))) {
        alike.entry((one.voters, one.lost)).or_default().push(one.group);
    }
    let mut unproven = node.transport.unproven();
    // A failed dial is remembered, even if the member has connected by itself since.
    unproven.retain(|member| node.heard.borrow().get(member).is_some_and(|known| !known.is_heard));
    let mut warnings: Vec<String> =
        alike.iter().map(|((voters, lost), groups)| describe(groups, voters, lost, &unproven)).collect();
    if !warnings.is_empty() && is_no_member(node) {
        warnings = vec![NO_MEMBER.to_owned()];
    }
    let rejecting: Vec<String> = unproven.iter().map(ToString::to_string).collect();
    if warnings.is_empty() && !rejecting.is_empty() {
        warnings.push(format!(
            "this node rejects these members, or they reject it: {}. Their secrets differ: compare the files that \
             `secret_file` names",
            rejecting.join(", ")
        ));
    }
    warnings.extend(node.is_emptied.get().then(|| emptied(node)));
    warnings.extend(node.generation.warnings());
    warnings.extend(node.cluster.as_ref().and_then(|_| certificate_warning(node)));
    warnings
}

/// Notes which members have a connection with this node's first core.
fn look_at_members(node: &CoreNode, now: Nanos) {
    let own = node.parts.config.node;
    let Some(placement) = node.admission.placement() else { return };
    let connected: BTreeSet<NodeId> =
        node.transport.connections().into_iter().filter_map(|info| info.peer.node).collect();
    let mut heard = node.heard.borrow_mut();
    heard.retain(|member, _| placement.nodes.contains_key(member));
    for member in placement.nodes.keys().filter(|member| **member != own) {
        let is_heard = connected.contains(member);
        let new = Presence { is_heard, since: now, is_told: is_heard };
        let known = heard.entry(*member).or_insert(new);
        if known.is_heard != is_heard {
            if is_heard && known.is_told {
                let seconds = now.since(known.since).0 / Nanos::SECOND.0;
                tracing::info!(%member, seconds, "a member answers again");
            }
            *known = new;
        } else if !is_heard && !known.is_told && now.since(known.since) >= LOST_AFTER {
            known.is_told = true;
            tracing::warn!(%member, "a member does not answer");
        }
    }
}

/// Warns if this process has created the root of a node that the cluster knew with another one.
pub(in crate::engine) fn tell_refill(node: &CoreNode) {
    let own = node.parts.config.node;
    let has_returned = |seat: &ClusterSeat| seat.group().machine().borrow().has_returned(own);
    if node.is_root_new.get() && node.cluster.as_ref().is_some_and(has_returned) {
        node.is_root_new.set(false);
        node.is_emptied.set(true);
        tracing::warn!("{}", emptied(node));
        for core in &node.parts.cores {
            let _too_busy_to_tell = core.try_send(Request::RootWasEmpty);
        }
    }
}

fn emptied(node: &CoreNode) -> String {
    format!(
        "the data root {} was empty although the cluster knew this node; the node fetches every segment again. Set \
         `root_must_exist` in the configuration to refuse a root that is not mounted",
        node.parts.config.root.display()
    )
}

/// Returns whether each member is heard, and since when.
pub(in crate::engine) fn heard(node: &CoreNode) -> Vec<HeardStatus> {
    let now = Core::current().now();
    let facts = |member| node.cluster.as_ref().and_then(|seat| seat.facts().of(member));
    let status = |(member, known): (&NodeId, &Presence)| {
        let facts = facts(*member);
        HeardStatus {
            node: member.0,
            heard: known.is_heard,
            seconds: now.since(known.since).0 / Nanos::SECOND.0,
            disk_free: facts.as_ref().map(|facts| facts.disk_free),
            disk_total: facts.as_ref().map(|facts| facts.disk_total),
            version: facts.map(|facts| facts.version),
        }
    };
    node.heard.borrow().iter().map(status).collect()
}
