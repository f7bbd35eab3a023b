//! Problems that follow from the state of a core: its groups, its members and its shards. The observer looks for them
//! regularly. Tasks that get stuck tell their problems themselves.

use std::collections::BTreeSet;

use super::access::{certificate_problem, unpermitted_links};
use super::one_way::undialled;
use super::status_report::other_shards;
use crate::base::ids::{GroupId, Incarnation, Nanos, NodeId};
use crate::base::problems::{Action, Advice, Problem, ProblemKind, Severity, advice};
use crate::node::control::duties::vacancy::vacancies;
use crate::node::control::membership::found::is_alone_among_others;
use crate::node::state::admission::OLDER_VERSION;
use crate::node::state::control::Control;
use crate::node::state::core_node::CoreNode;
use crate::raft::{Group, Machine, MemberState};
use crate::shard::Shard;
use crate::shard::types::error::OpenError;
use crate::state::cluster::{LeaseId, Role};
use crate::uring::Core;

/// Remedy for a cluster group without a majority.
const CLUSTER_LOST: &str = "start them again. If a majority is lost for good, stop every node and run `ringway recover \
                            --config FILE` on one that has its data";

/// Time without a leader, or without a connection to a member, after which that is a problem. An election and a restart
/// of a node are shorter.
pub(super) const LOST_AFTER: Nanos = Nanos::from_secs(3);
const SECRETS_DIFFER: &str = "Their secrets differ: compare the files that `secret_file` names";

/// Looks for the problems of a core, and tells them to the node's list. Returns those that are also warnings.
pub(crate) fn look_for_problems(node: &CoreNode) -> Vec<Problem> {
    let warnings = warnings(node);
    let mut problems = warnings.clone();
    let is_member = warnings.iter().all(|problem| problem.kind != ProblemKind::NotAMember);
    if let Some(control) = &node.control
        && is_member
    {
        of_members(control, &mut problems);
        problems.extend(other_shards(node).map(|what| Problem::new(ProblemKind::ConfigNotInForce, what, "")));
        of_cluster(node, &mut problems);
    }
    if node.control.is_some() {
        problems.extend(unpermitted_links(node));
    }
    problems.extend(undialled(node));
    node.shards.values().for_each(|shard| of_shard(node, &shard, &mut problems));
    node.reporter.set(problems);
    warnings.into_iter().map(|warning| node.parts.problems.worded(warning)).collect()
}

/// Returns the problems that `EngineAdmin::warnings` shows too.
fn warnings(node: &CoreNode) -> Vec<Problem> {
    let now = Core::current().now();
    let mut unproven = node.transport.unproven();
    // A failed dial is remembered, even if the member has connected by itself since.
    let is_lost = |member: &NodeId| Some(!node.control.as_ref()?.heard.borrow().get(member)?.is_heard);
    unproven.retain(|member| is_lost(member) == Some(true));
    let since = node.leaderless.borrow();
    let is_due = |group: GroupId| since.get(&group).is_some_and(|since| now.since(*since) >= LOST_AFTER);
    let cluster = node.control.iter().filter(|_| is_due(GroupId::CLUSTER));
    let mut problems: Vec<_> = cluster.map(|control| leaderless(node, &control.group, &unproven)).collect();
    let shards =
        node.shards.values().filter(|shard| is_due(shard.id().group()) && !node.gives_up(shard.id()));
    problems.extend(shards.map(|shard| leaderless(node, shard.group(), &unproven)));
    if !problems.is_empty() && is_no_member(node) {
        let what = "this node was removed from the cluster, or is not added yet";
        let remedy = advice!("stop it, or ask a member to add it: {}", addition(node));
        problems = vec![Problem::advising(ProblemKind::NotAMember, what, remedy)];
    }
    if problems.is_empty() && !unproven.is_empty() {
        let what = format!(
            "this node rejects these members, or they reject it: {}. {SECRETS_DIFFER}",
            list(&unproven)
        );
        problems.push(Problem::new(ProblemKind::SecretsDiffer, what, ""));
    }
    problems.extend(node.generation.problems());
    problems.extend(node.control.as_ref().and_then(|_| certificate_problem(node)));
    problems
}

/// Describes a group without a leader: which of its voters are lost, and what to do.
fn leaderless<M: Machine>(node: &CoreNode, group: &Group<M>, unproven: &BTreeSet<NodeId>) -> Problem {
    let own = node.parts.config.node;
    let connections = node.transport.connections().into_iter();
    let connected: BTreeSet<(NodeId, Incarnation)> =
        connections.filter_map(|info| Some((info.peer.node?, info.peer.incarnation))).collect();
    let lost_logs = group.lost_logs();
    let is_lost = |voter: &&MemberState| match voter.node == own {
        true => group.is_log_lost(),
        false => {
            lost_logs.contains(&voter.node) || !connected.contains(&(voter.node, voter.member.incarnation))
        }
    };
    let voters: Vec<MemberState> = group.members().into_iter().filter(|member| member.voter).collect();
    let lost: BTreeSet<NodeId> = voters.iter().filter(is_lost).map(|voter| voter.node).collect();
    let voters = list(&voters.iter().map(|voter| voter.node).collect());
    let name = if group.id() == GroupId::CLUSTER { "the cluster's group" } else { "the group" };
    let shard_lost = |shard| {
        advice!(
            "start them again. If a majority is lost for good, run {}, or `ringway recover --config FILE` if the \
             cluster has no leader either",
            Action::RecoverShard(shard)
        )
    };
    let (what, remedy): (_, Advice) = if voters.is_empty() {
        let remedy = "check that the other nodes run and reach this one, and look at their problems";
        (format!("{name} has no leader here, and this node does not know its voters yet"), remedy.into())
    } else if lost.is_empty() {
        let remedy = "check the load of their disks and processors, and the network between them";
        (format!("{name} has no leader, although its voters {voters} answer"), remedy.into())
    } else if !lost.is_disjoint(&node.generation.foreign.borrow()) {
        let remedy = "see the problem `other_generation`; a recovery is no remedy while those nodes run";
        (
            format!("{name} has no leader here: some of the voters {voters} belong to another founding"),
            remedy.into(),
        )
    } else if let Some(older) = lost.intersection(&node.admission.older()).next() {
        (format!("{name} has no leader here: node {older} {OLDER_VERSION}"), "".into())
    } else if lost.is_subset(unproven) {
        let lost = list(&lost);
        (
            format!(
                "{name} has no leader here: this node rejects these, or they reject it: {lost}. {SECRETS_DIFFER}"
            ),
            "".into(),
        )
    } else {
        let lost = list(&lost);
        (
            format!(
                "{name} has no leader: of the voters {voters}, these do not answer or have lost their log: {lost}"
            ),
            group.id().shard().map_or_else(|| CLUSTER_LOST.into(), shard_lost),
        )
    };
    let problem = Problem::advising(ProblemKind::NoLeader, what, remedy);
    match group.id().shard() {
        Some(shard) => problem.in_shard(shard),
        None => problem,
    }
}

/// Returns whether the cluster's state, as this node knows it, lacks this node. A node that was removed while it was
/// down learns that only from the refusals of the others.
fn is_no_member(node: &CoreNode) -> bool {
    let own = node.parts.config.node;
    let Some(placement) = node.admission.placement() else { return false };
    let is_alone = || node.transport.connections().iter().all(|info| info.peer.node.is_none());
    !placement.nodes.contains_key(&own) || (!node.transport.disowning().is_empty() && is_alone())
}

fn of_members(control: &Control, problems: &mut Vec<Problem>) {
    let now = Core::current().now();
    let heard = control.heard.borrow();
    let lost = heard.iter().filter(|(_, known)| !known.is_heard && now.since(known.since) >= LOST_AFTER);
    let older = control.admission.older();
    let outdated = lost.clone().filter(|(member, _)| older.contains(member)).map(|(member, _)| {
        Problem::new(ProblemKind::MemberOutdated, format!("a member {OLDER_VERSION}"), "").of_node(*member)
    });
    problems.extend(outdated);
    problems.extend(lost.map(|(member, _)| {
        let remedy =
            advice!("start it on its host; if it is gone for good, run {}", Action::RemoveMember(*member));
        Problem::advising(ProblemKind::MemberLost, "a member does not answer", remedy).of_node(*member)
    }));
}

fn of_cluster(node: &CoreNode, problems: &mut Vec<Problem>) {
    let Some(control) = &node.control else { return };
    let machine = control.group.machine();
    let state = machine.borrow();
    if state.cluster().is_none() {
        let remedy = advice!(
            "{}; or ask a member of a running cluster to add this node: {}",
            node.parts.founding.remedy(),
            addition(node)
        );
        problems.push(Problem::advising(ProblemKind::NotFounded, "this node is in no cluster yet", remedy));
    }
    if is_alone_among_others(control) {
        problems.push(Problem::new(ProblemKind::ConfigNotInForce, OpenError::FoundsAlone.to_string(), ""));
    }
    problems.extend(members_not_added(node));
    let own = node.parts.config.node;
    if state.nodes().any(|member| member.record.id == own && member.record.role == Role::Promotable) {
        let what = "this node does not vote yet, so the cluster survives fewer failures";
        let remedy =
            "it votes when it has caught up; the problems of the leaders tell what else they wait for";
        problems.push(Problem::new(ProblemKind::NotVoting, what, remedy));
    }
    problems.extend(vacancies(&control.duties));
}

/// Returns the problem of members that only the configuration has. The cluster does not remember whom it has removed,
/// so they are a mere notice unless the node is alone.
fn members_not_added(node: &CoreNode) -> Option<Problem> {
    let members = node.admission.placement()?.nodes.len();
    let lacking = node.admission.never_placed();
    let first = lacking.first()?;
    let address = node.parts.config.members.get(first)?;
    let what = format!(
        "the configuration names members that the cluster lacks, and they hold no copy: {}",
        list(&lacking)
    );
    let remedy = advice!(
        "take them out of the configuration, or add each by {}",
        Action::AddMember(*first, *address).or_call()
    );
    let problem = Problem::advising(ProblemKind::MemberNotAdded, what, remedy);
    Some(if members > 1 { problem.with_severity(Severity::Notice) } else { problem })
}

fn of_shard(node: &CoreNode, shard: &Shard, problems: &mut Vec<Problem>) {
    let mut add = |problem: Problem| problems.push(problem.in_shard(shard.id()));
    if let Some(missing) =
        shard.replication.overdue().map(|overdue| overdue.missing).filter(|missing| *missing > 0)
    {
        let what = format!("this node lags behind; missing files: {missing}");
        let remedy =
            "it fetches them; if the number does not fall, check the rate limits and the other problems";
        add(Problem::new(ProblemKind::ShardBehind, what, remedy));
    }
    for path in shard.health.changed_files() {
        let remedy = advice!(
            "{} restores it, and {} registers the new content",
            Action::RestoreFile,
            Action::UpdateFile
        );
        add(Problem::advising(ProblemKind::FileChanged, "a registered file was changed", remedy)
            .at_path(path));
    }
    for (path, error) in shard.health.unread_files() {
        let what = format!("the scrub cannot read the file: {error}");
        let remedy = advice!(
            "check the rights of the node's user and its limit of open files, then run {}",
            Action::Scrub
        );
        add(Problem::advising(ProblemKind::FileUnchecked, what, remedy).at_path(path));
    }
    for parted in shard.health.parted() {
        let what = format!("that node has another list of files than this node at change {}", parted.index);
        let remedy = "stop the node that differs from all others, and run `ringway rejoin --config CONFIG \
                      --shard N` with its configuration";
        add(Problem::new(ProblemKind::ManifestDiffers, what, remedy).of_node(parted.node));
    }
    let is_writer = || node.parts.duties.held(LeaseId::writer(shard.id())).is_some();
    shard.replication.full_problem(is_writer).into_iter().for_each(&mut add);
    shard.replication.draft_problem().into_iter().for_each(&mut add);
    shard.replication.removal_problems().into_iter().for_each(&mut add);
    shard.replication.owner_problem().into_iter().for_each(&mut add);
    if let Err(full) = shard.store().registration.check_pins_have_room() {
        add(Problem::new(ProblemKind::TooManyFiles, full.to_string(), ""));
    }
}

/// Returns the action that adds this node to a cluster.
fn addition(node: &CoreNode) -> Action<'static> {
    let config = &node.parts.config;
    let address = config.members.get(&config.node).unwrap_or(&config.listen);
    Action::AddMember(config.node, *address)
}

fn list(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
