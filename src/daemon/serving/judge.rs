//! Tells what is wrong with this node from what all nodes share. A shared cause must take no node out of its balancer,
//! because the requests that it does not concern would have no node left.

use crate::base::ids::{GroupId, NodeId};
use crate::base::problems::{ProblemKind, Severity};
use crate::daemon::cuts::requests::lacking_last_cut;
use crate::handles::engine::Engine;
use crate::handles::serving::fitness;
use crate::node::fitness::Fitness;
use crate::s3;
use crate::shard::types::duties::{ClusterMember, ClusterReport};

/// Problems with which a voter takes no entries of a group.
const NO_VOTE: [ProblemKind; 4] =
    [ProblemKind::ShardUnopened, ProblemKind::GroupStopped, ProblemKind::LogFull, ProblemKind::LogBehind];
/// Time without a leader after which a start no longer expects one. Voters that answer may have lost their logs.
const ELECTION_SECONDS_MAX: u64 = 20;

/// Returns whether a member reports that its log of a group takes no entries. A problem without a shard concerns all.
pub fn takes_no_entries(member: &ClusterMember, group: u32) -> bool {
    let concerns = |shard: Option<u32>| shard.is_none_or(|shard| shard + 1 == group);
    member.problems.iter().any(|one| NO_VOTE.contains(&one.kind) && concerns(one.shard))
}

/// Fails with the reason why clients should not come here. The other members are asked only if a group stalls.
pub(super) async fn judge(engine: &Engine, is_starting: bool) -> Result<(), String> {
    let ask = async || fitness(engine).await.map_err(|error| error.to_string());
    let mut facts = ask().await?;
    judge_alone(engine, &facts, is_starting)?;
    if !facts.iter().any(|fact| matches!(fact, Fitness::Stalled { .. })) {
        return Ok(());
    }
    let cluster = engine.admin().cluster().await.map_err(|error| error.to_string())?;
    // A silent member delays the report by seconds.
    facts = ask().await?;
    judge_alone(engine, &facts, is_starting)?;
    judge_stalls(&facts, &cluster, is_starting)
}

fn judge_alone(engine: &Engine, facts: &[Fitness], is_starting: bool) -> Result<(), String> {
    // A critical problem, such as a lost file, keeps every node from completing the shard.
    let waits_for = |shard: u32| {
        is_starting
            && !engine.problems().iter().any(|one| {
                one.shard == Some(shard)
                    && one.severity == Severity::Critical
                    && one.kind != ProblemKind::EngineMissing
            })
    };
    for fact in facts {
        match fact {
            Fitness::Unfit(why) => return Err(why.clone()),
            Fitness::ClockWrong if s3::figures::rules(engine).is_some() => {
                return Err("the clock is over ten minutes from that of other members; set it".to_owned());
            }
            Fitness::CatchingUp(why) if is_starting => return Err(format!("the node starts: {why}")),
            Fitness::LacksVote(group) if is_starting => {
                return Err(format!("the node starts: the node does not vote in group {group} yet"));
            }
            Fitness::LacksGrowingFile(shard) if waits_for(shard.0) => {
                return Err(format!("the node starts: shard {shard} lacks a growing file"));
            }
            Fitness::CatchingUp(_)
            | Fitness::LacksVote(_)
            | Fitness::LacksGrowingFile(_)
            | Fitness::Stalled { .. }
            | Fitness::ClockWrong
            | Fitness::InContact => {}
        }
    }
    match lacking_last_cut(engine).into_iter().find(|shard| waits_for(*shard)) {
        Some(shard) => Err(format!("the node starts: the directory of shard {shard} lacks the last cut")),
        None => Ok(()),
    }
}

fn judge_stalls(facts: &[Fitness], cluster: &ClusterReport, is_starting: bool) -> Result<(), String> {
    for fact in facts {
        let Fitness::Stalled { group, voters, why } = fact else { continue };
        let answering = |node: &NodeId| cluster.member(*node).filter(|member| member.version.is_some());
        let heard = Vec::from_iter(voters.iter().filter_map(answering));
        let able = heard.iter().filter(|member| !takes_no_entries(member, group.0)).count();
        let is_led = cluster.members.iter().any(|member| member.leads.contains(&group.0));
        let is_electing = is_starting && !lacks_leader_for_long(cluster, *group);
        // The group commits without this node, or is about to elect the leader that a start waits for.
        if 2 * able > voters.len() && (is_led || is_electing) && !do_all_others_stall(cluster) {
            return Err(why.clone());
        }
        if *group == GroupId::CLUSTER
            && 2 * heard.len() <= voters.len()
            && !facts.contains(&Fitness::InContact)
        {
            return Err("the node is cut off from the majority of the cluster".to_owned());
        }
    }
    Ok(())
}

fn lacks_leader_for_long(cluster: &ClusterReport, group: GroupId) -> bool {
    let Some(shard) = group.shard() else { return false };
    cluster.members.iter().flat_map(|member| &member.problems).any(|one| {
        one.kind == ProblemKind::NoLeader && one.shard == Some(shard.0) && one.seconds >= ELECTION_SECONDS_MAX
    })
}

/// Returns whether each other node that clients could use has a stalled log too. Full disks stop another one on each.
fn do_all_others_stall(cluster: &ClusterReport) -> bool {
    let is_usable =
        |one: &&ClusterMember| one.node != cluster.node && one.version.is_some() && !one.is_drained;
    let others = Vec::from_iter(cluster.members.iter().filter(is_usable));
    !others.is_empty()
        && others.iter().all(|member| member.problems.iter().any(|one| NO_VOTE.contains(&one.kind)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::ShardId;
    use crate::base::problems::Problem;

    /// Returns whether node 1 is ready while a group stalls on it. Node 2 believes that it leads.
    fn is_ready(group: u32, silent: &[u64], full: &[u64]) -> bool {
        let mut cluster = ClusterReport::default();
        for node in 1..=3 {
            let mut member = ClusterMember { node, ..ClusterMember::default() };
            member.version = (!silent.contains(&node)).then(String::new);
            member.leads.extend((node == 2).then_some(group));
            member.problems.extend(full.contains(&node).then(|| Problem::new(ProblemKind::LogFull, "", "")));
            cluster.members.push(member);
        }
        let voters = (1..=3).map(NodeId).collect();
        let facts = [Fitness::Stalled { group: GroupId(group), voters, why: String::new() }];
        assert_eq!(judge_stalls(&facts, &cluster, true), judge_stalls(&facts, &cluster, false));
        judge_stalls(&facts, &cluster, false).is_ok()
    }

    #[test]
    fn a_stalled_log_takes_a_node_out_only_if_the_others_commit_or_the_node_is_cut_off() {
        for group in [0, 1] {
            assert!(!is_ready(group, &[], &[]));
            assert!(!is_ready(group, &[], &[1]));
            assert!(is_ready(group, &[], &[1, 2, 3]));
            assert!(is_ready(group, &[3], &[1]));
        }
        assert!(is_ready(1, &[2, 3], &[]));
        assert!(!is_ready(0, &[2, 3], &[]));
    }

    /// Returns whether node 1 ends its start while shard 1 stalls on it. Each node has one problem.
    fn starts(leader: Option<u64>, problem: impl Fn(u32) -> Problem) -> bool {
        let group = ShardId(1).group();
        let mut cluster = ClusterReport { node: 1, ..ClusterReport::default() };
        for node in 1..=3 {
            let mut member = ClusterMember { node: node.into(), ..ClusterMember::default() };
            member.version = Some(String::new());
            member.leads.extend((leader == Some(member.node)).then_some(group.0));
            member.problems.push(problem(node));
            cluster.members.push(member);
        }
        let voters = (1..=3).map(NodeId).collect();
        judge_stalls(&[Fitness::Stalled { group, voters, why: String::new() }], &cluster, true).is_ok()
    }

    #[test]
    fn full_disks_that_stop_another_log_on_each_node_take_none_out() {
        let of = |kind, node| Problem::new(kind, "", "").in_shard(ShardId(node));
        assert!(starts(Some(2), |node| of(ProblemKind::LogFull, node)));
        assert!(!starts(Some(2), |node| of(
            if node < 3 { ProblemKind::LogFull } else { ProblemKind::FileLost },
            node
        )));
    }

    #[test]
    fn a_start_waits_for_an_election_and_not_for_voters_without_their_logs() {
        let leaderless = |seconds| {
            let mut problem = Problem::new(ProblemKind::NoLeader, "", "").in_shard(ShardId(1));
            problem.seconds = seconds;
            problem
        };
        assert!(!starts(None, |_| leaderless(1)));
        assert!(starts(None, |_| leaderless(ELECTION_SECONDS_MAX)));
    }
}
