//! Tests the verdict on the reports of members that tell no figures.

use std::collections::BTreeMap;

use super::{Cause, Overview, Verdict};
use crate::base::ids::{NodeId, ShardId};
use crate::base::problems::{Problem, ProblemKind as Kind};
use crate::shard::types::duties::{ClusterMember, ClusterReport};
use crate::shard::types::placement::{PlacedReplica, PlacedShard, PlacementReport};

/// Returns a sound cluster in which each node holds each shard, and node 1 leads all groups.
fn sound(nodes: u64, shards: u32) -> (ClusterReport, PlacementReport) {
    let mut cluster = ClusterReport::default();
    let mut placement = PlacementReport::default();
    let mut placed = PlacedShard::default();
    for node in 1..=nodes {
        let mut member = ClusterMember::default();
        (member.node, member.role, member.state) = (node, "voter".to_owned(), "healthy".to_owned());
        (member.version, member.started_at, member.tells_problems) =
            (Some("0.1.20".to_owned()), Some(1), true);
        cluster.members.push(member);
        let mut replica = PlacedReplica::default();
        (replica.node, replica.state) = (node, "present".to_owned());
        placed.replicas.push(replica);
    }
    (cluster.leader, cluster.members[0].leads) = (Some(1), (0..=shards).collect());
    placement.copies = u32::try_from(nodes).ok();
    for shard in 0..shards {
        placed.shard = shard;
        placement.shards.push(placed.clone());
    }
    (cluster, placement)
}

fn judge(cluster: ClusterReport, placement: &PlacementReport) -> Verdict {
    Overview::new(cluster, placement, &BTreeMap::new(), &BTreeMap::new(), Vec::new()).verdict
}

fn problem(kind: Kind, shard: u32) -> Problem {
    Problem::new(kind, "a\nb", "\x1b").in_shard(ShardId(shard))
}

#[test]
fn problems_are_grouped_by_their_causes() {
    let missing = problem(Kind::EngineMissing, 0).of_node(NodeId(3));
    let [failing, full, aside, damaged] =
        [Kind::EngineFailing, Kind::DiskFull, Kind::FilesSetAside, Kind::FileDamaged]
            .map(|kind| problem(kind, 0));
    let silent = "degraded member_lost: other";
    // Each case has the problems of the nodes from 1 on, and whether node 3 is silent.
    let cases: [(&[&Problem], bool, &[&str]); 9] = [
        (&[&aside], false, &["notice files_set_aside:"]),
        (&[&full], false, &["degraded disk_full: disk_full"]),
        (&[&full, &full], false, &["critical disk_full: shard_full disk_full"]),
        (&[&full], true, &["critical disk_full: shard_full disk_full", silent]),
        (&[&failing, &aside], false, &["degraded engine_failing: files_set_aside"]),
        (&[&missing, &failing], false, &["critical engine_missing: engine_failing"]),
        (&[&missing], true, &["critical member_lost: engine_missing other"]),
        (&[&missing, &failing], true, &["critical engine_missing: engine_failing", silent]),
        (&[&damaged], false, &["degraded file_damaged: other"]),
    ];
    let line = |Cause { cause, consequences }: &Cause| {
        let kinds = consequences.iter().flat_map(|one| [" ", one.kind.name()]);
        format!("{} {}:{}", cause.severity.expect("a cause has one"), cause.kind, String::from_iter(kinds))
    };
    for (problems, is_silent, expected) in cases {
        let (mut cluster, placement) = sound(3, 1);
        for (member, problem) in cluster.members.iter_mut().zip(problems) {
            member.problems.push(Problem::clone(problem));
        }
        cluster.members[2].version.take_if(|_| is_silent);
        let verdict = judge(cluster, &placement);
        assert_eq!(Vec::from_iter(verdict.causes.iter().map(line)), expected, "{problems:?}");
    }
}

#[test]
fn a_thousand_shards_share_a_line() {
    #[track_caller]
    fn check(state: &str, words: &str, change: impl FnOnce(&mut ClusterMember)) {
        let (mut cluster, mut placement) = sound(1, 1024);
        placement.shards[7].waits_for = Some("moves are held".to_owned());
        change(&mut cluster.members[0]);
        let verdict = judge(cluster, &placement);
        let causes = verdict.causes.iter().flat_map(|one| [&one.cause].into_iter().chain(&one.consequences));
        let lines = causes.chain(&verdict.notes).map(|one| format!("{}; {}", one.message, one.remedy));
        let lines = Vec::from_iter(lines);
        assert!(lines.len() <= 3 && lines.iter().any(|line| line.contains(words)), "{lines:?}");
        assert_eq!(verdict.state.to_string(), state);
    }
    let has = |kind, shard| move |member: &mut ClusterMember| member.problems.push(problem(kind, shard));
    let blocked = |step| (0..1024).step_by(step).map(|shard| problem(Kind::FileBlocked, shard)).collect();
    check("healthy", "shard 7: moves are held", has(Kind::PlacementWaits, 7));
    check("degraded", "shard 8: ", has(Kind::PlacementWaits, 8));
    check("critical", "shard 3: ", has(Kind::FileLost, 3));
    check("degraded", r"shards 0-1023: a\nb; \u{1b}", |member| member.problems = blocked(1));
    check("degraded", "shards 0, 2, 4, 6, 8, 10, 12, 14 and 504 more: ", |member| {
        member.problems = blocked(2)
    });
    check("critical", "shards 1022, 1023: no leader", |member| member.leads.truncate(1023));
    check("degraded", "the problems are unknown", |member| member.tells_problems = false);
    check("degraded", "readiness is unknown", |member| member.started_at = Some(u32::MAX.into()));
}
