//! Reasons why a node cannot be stopped yet.

use std::collections::BTreeSet;
use std::time::Duration;

use ringway::status::{ClusterMember, ClusterReport, GroupStatus, LeaseStatus, NodeStatus, ProblemKind};

use crate::cli::process::output::count;
use crate::daemon::StatusReport;
use crate::daemon::overview::numbers;
use crate::daemon::serving::takes_no_entries;

/// Fewest voters of a group that can go on without one of them.
const VOTERS_MIN: usize = 3;
const CATCHES_UP: &str = "has to catch up before it votes";

/// Names the groups that would have no majority without this node. Other drained nodes count as stopped.
pub(super) fn lost_majorities(status: &NodeStatus, cluster: &ClusterReport) -> Option<String> {
    let mut groups = Vec::new();
    let mut absent = BTreeSet::new();
    for group in status.groups.iter().filter(|one| one.voters.contains(&status.node)) {
        let coming = coming_voters(status, cluster, group);
        if group.voters.len() + coming.len() < VOTERS_MIN {
            continue;
        }
        // The stop of a full node takes no room for new files away.
        let needs_space =
            !cluster.members.iter().any(|one| one.node == status.node && is_full(one, group.group));
        let why_absent = |node: &u64| match cluster.members.iter().find(|member| member.node == *node) {
            Some(member) if has_new_root(member) => Some((*node, CATCHES_UP)),
            Some(member) => Some((*node, absence(member, group.group, needs_space)?)),
            None => Some((*node, "is no member")),
        };
        let others =
            Vec::from_iter(group.voters.iter().filter(|node| **node != status.node).filter_map(why_absent));
        if 2 * (others.len() + 1) >= group.voters.len() {
            groups.push(group.group);
            absent.extend(others);
            absent.extend(coming.into_iter().map(|node| (node, CATCHES_UP)));
        }
    }
    let absent = Vec::from_iter(absent.iter().map(|(node, why)| format!("node {node} {why}"))).join(", ");
    (!groups.is_empty()).then(|| format!("{} would lose the majority, because {absent}", named(&groups)))
}

/// Names the groups that this node leads, its leases, and its commits that are in no cut.
pub(super) fn remaining_work(report: &StatusReport, cluster: &ClusterReport) -> Vec<String> {
    let own = Some(report.status.node);
    let led =
        Vec::from_iter(report.status.groups.iter().filter(|one| one.leader == own).map(|one| one.group));
    let mut waits = Vec::from_iter((!led.is_empty()).then(|| format!("it leads {}", named(&led))));
    let held = cluster
        .leases
        .iter()
        .chain(&cluster.shard_leases)
        .filter(|one| one.mode != "off" && one.holder == own);
    let held = Vec::from_iter(held.map(|lease| (lease, hand_over_state(lease, report))));
    for equal in
        held.chunk_by(|one, next| one.0.shard.is_some() && (&one.0.lease, &one.1) == (&next.0.lease, &next.1))
    {
        let groups = equal.iter().map(|(one, _)| one.shard.map_or(0, |shard| shard + 1));
        let (lease, state) = &equal[0];
        waits.push(format!(
            "it has the {} lease of {}, and {state}",
            lease.lease,
            named(&Vec::from_iter(groups))
        ));
    }
    let uncut = report
        .cuts
        .iter()
        .filter(|one| !one.is_writer && one.last_node == own && one.uncut_age_millis.is_some());
    waits.extend(
        uncut.map(|cuts| format!("the directory of shard {} has commits that are in no cut", cuts.shard)),
    );
    waits
}

/// Names the requests of S3 that move, and such uploads of 0.1.19, for a drain that has `waited` so long.
pub(super) fn moving_clients(report: &StatusReport, waited: Duration) -> Vec<String> {
    let mut waits = Vec::new();
    if let uploads @ 1.. = report.s3.as_ref().map_or(0, |s3| s3.uploads_moving) {
        let moving = report.s3_work.uploads.iter().filter(|upload| upload.is_moving);
        let all = format!("clients of S3 still use {} here", count(uploads, "upload"));
        waits.push(Vec::from_iter([all].into_iter().chain(moving.map(ToString::to_string))).join(", "));
    }
    if report.s3_work.has_long_request(waited) {
        waits.push("it still answers a request of S3".to_owned());
    }
    waits
}

/// Returns the members that are to vote in a group, and do not yet. One that refills its disk has lost its vote.
fn coming_voters(status: &NodeStatus, cluster: &ClusterReport, group: &GroupStatus) -> Vec<u64> {
    // With placement, the further members stay learners of the cluster's group.
    if group.group == 0 && group.voters.len() >= VOTERS_MIN {
        return Vec::new();
    }
    let learns = |node: u64| {
        let mut seats = status.members.iter().filter(|one| one.node == node).flat_map(|one| &one.seats);
        seats.any(|seat| seat.group == group.group)
    };
    let others =
        cluster.members.iter().filter(|one| one.role != "non_voter" && !group.voters.contains(&one.node));
    others.filter(|one| learns(one.node) || has_new_root(one)).map(|one| one.node).collect()
}

/// Returns whether a member has just joined or returned empty. A group may still list its former root as a voter.
fn has_new_root(member: &ClusterMember) -> bool {
    member.state == "joining"
}

/// Returns why a voter does not count for the majority of a group.
fn absence(member: &ClusterMember, group: u32, needs_space: bool) -> Option<&'static str> {
    if member.problems.iter().any(|one| one.kind == ProblemKind::DiskHangs) {
        Some("has a disk that hangs")
    } else if member.version.is_none() || matches!(member.state.as_str(), "unhealthy" | "dead") {
        Some("does not answer")
    } else if member.is_drained {
        Some("is drained")
    } else if member.state == "leaving" {
        Some("is being removed")
    } else if needs_space && is_full(member, group) {
        Some("has a full disk")
    } else {
        takes_no_entries(member, group).then_some("has trouble with its log")
    }
}

/// Returns whether a member takes no new files of a shard's group.
fn is_full(member: &ClusterMember, group: u32) -> bool {
    let concerns = |shard: Option<u32>| group > 0 && shard.is_none_or(|shard| shard + 1 == group);
    member.problems.iter().any(|one| one.kind == ProblemKind::DiskFull && concerns(one.shard))
}

/// Returns what the hand-over of a lease waits for.
fn hand_over_state(lease: &LeaseStatus, report: &StatusReport) -> String {
    let cuts = report.cuts.iter().find(|cuts| lease.lease == "writer" && Some(cuts.shard) == lease.shard);
    match (lease.successor, cuts) {
        (None, _) => "no other node is ready to take it".to_owned(),
        (Some(to), Some(cuts)) if cuts.engine_runs => format!("node {to} waits for the engine to stop"),
        (Some(to), Some(_)) => format!("node {to} waits for the last cut"),
        (Some(to), None) => format!("node {to} waits for the end of its changes"),
    }
}

/// Returns ascending groups as people know them. Group 0 is the cluster's, and each other one a shard's.
fn named(groups: &[u32]) -> String {
    let shards = Vec::from_iter(groups.iter().filter_map(|group| group.checked_sub(1)).map(u64::from));
    let word = if shards.len() == 1 { "shard" } else { "shards" };
    let shards = (!shards.is_empty()).then(|| format!("{word} {}", numbers(shards)));
    Vec::from_iter(groups.contains(&0).then(|| "the cluster".to_owned()).into_iter().chain(shards))
        .join(" and ")
}

#[cfg(test)]
mod tests {
    use ringway::status::Problem;

    use super::*;
    use crate::daemon::sample::sample;

    /// Returns the refusal for node 1 of three voters of shard 0, after a change of the members.
    fn refusal(change: impl FnOnce(&mut [ClusterMember])) -> Option<String> {
        let mut status = sample::<NodeStatus>(true);
        let mut cluster = sample::<ClusterReport>(true);
        (status.node, status.groups[0].group, status.groups[0].voters) = (1, 1, vec![1, 2, 3]);
        cluster.members = vec![sample(true); 3];
        for (node, member) in (1..).zip(&mut cluster.members) {
            (member.node, member.is_drained, member.problems) = (node, false, Vec::new());
        }
        change(&mut cluster.members);
        lost_majorities(&status, &cluster)
    }

    #[test]
    fn a_voter_that_leaves_or_has_no_room_makes_no_majority() {
        let because = |why| Some(format!("shard 0 would lose the majority, because node 3 {why}"));
        let full = || vec![Problem::new(ProblemKind::DiskFull, "", "")];
        assert_eq!(refusal(|_| {}), None);
        assert_eq!(refusal(|all| all[2].state = "leaving".to_owned()), because("is being removed"));
        assert_eq!(refusal(|all| all[2].problems = full()), because("has a full disk"));
        assert_eq!(refusal(|all| all.iter_mut().for_each(|one| one.problems = full())), None);
    }
}
