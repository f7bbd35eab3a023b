//! `ringway cluster recover`: checks that a shard has lost its majority, and commits its next generation.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::survey::{ShardLog, Survey, own_log, survey};
use crate::cluster::{ClusterState, CommandV11, GenerationCommand, Holder, Level, Outcome, Refusal, Role};
use crate::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::node::control::cluster_rpc::NoOutcome;
use crate::node::control::duties::report::report_cluster;
use crate::node::control::level::reach_level;
use crate::node::control::question::propose_v11;
use crate::node::state::core_node::CoreNode;
use crate::raft::Group;
use crate::types::duties::DutyError;
use crate::types::recovery::{
    ShardRecovery, ShardRecoveryError, ShardRecoveryOptions, ShardSurvivor, SurvivingFile,
};
use crate::types::reply::{NoAnswer, Replier};
use crate::uring::{Core, sleep};

/// Pause between two looks.
const RETRY: Nanos = Nanos::from_millis(100);
/// Time-out of one step in the cluster group.
const STEP_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Longest wait for the leader's verdict on a holder that has just fallen silent.
const VERDICT_WITHIN: Nanos = Nanos::from_secs(10);

/// Request about the generation of a shard.
pub(crate) enum GenerationRequest {
    /// Recovers a shard, on core 0.
    Recover(ShardId, ShardRecoveryOptions, Nanos, Replier<Result<ShardRecovery, ShardRecoveryError>>),
    /// Commits that this node has written the group of a generation, on core 0.
    Begin(ShardId, LogIndex, Replier<Result<(), DutyError>>),
    /// Asks some members for their logs of a shard, on core 0.
    Survey(ShardId, BTreeSet<NodeId>, Replier<Result<Survey, NoAnswer>>),
    /// Returns this node's log, on the shard's core.
    OwnLog(ShardId, Replier<Result<ShardLog, NoAnswer>>),
}

/// Answers a request about the generation of a shard.
pub(crate) async fn answer_request(node: Rc<CoreNode>, request: GenerationRequest) {
    let group = node.cluster.as_ref().map(|seat| seat.group());
    let after = |time| Core::current().now().plus(time);
    match (request, group) {
        (GenerationRequest::OwnLog(shard, replier), _) => replier.answer(Ok(own_log(&node, shard).await)),
        (GenerationRequest::Recover(shard, options, within, replier), Some(_)) => {
            replier.answer(Box::pin(recover(&node, shard, options, after(within))).await);
        }
        (GenerationRequest::Begin(shard, id, replier), Some(group)) => {
            replier.answer(commit(group, GenerationCommand::Begin { shard, id }, after(STEP_TIMEOUT)).await);
        }
        (GenerationRequest::Survey(shard, nodes, replier), Some(group)) => {
            replier.answer(Ok(survey(&node, group, shard, Some(&nodes)).await));
        }
        (_, None) => {}
    }
}

async fn recover(
    node: &CoreNode,
    shard: ShardId,
    options: ShardRecoveryOptions,
    until: Nanos,
) -> Result<ShardRecovery, ShardRecoveryError> {
    let seat = node.cluster.as_ref().ok_or(DutyError::Stopped)?;
    if shard.0 >= node.parts.config.shards {
        return Err(ShardRecoveryError::NoSuchShard(shard));
    }
    reach_level(seat, Level::SHARDS, until).await?;
    let (group, now) = (seat.group(), || Core::current().now());
    let patience = now().plus(VERDICT_WITHIN).min(until);
    let (report, command) = loop {
        match plan(node, group, shard, options.accept_loss).await {
            Err(
                ShardRecoveryError::StillAnswers(_)
                | ShardRecoveryError::Opening(_)
                | ShardRecoveryError::Cluster(_),
            ) if now() < patience => {
                sleep(RETRY).await;
            }
            planned => break planned?,
        }
    };
    if report.survivors.is_empty() && !options.accept_loss {
        return Err(ShardRecoveryError::NoSurvivor(report.silent.into_iter().map(NodeId).collect()));
    }
    if !options.confirmed {
        return Ok(report);
    }
    let mut further =
        report.survivors.iter().filter(|survivor| survivor.growing.iter().any(|file| file.further));
    if let Some(survivor) = further.next().filter(|_| !options.accept_loss) {
        return Err(ShardRecoveryError::FurtherAppends(NodeId(survivor.node)));
    }
    let seen = group.machine().borrow().generation_of(shard);
    commit(group, command, until).await?;
    let source = NodeId(report.node);
    tracing::warn!(%shard, node = %source, silent = ?report.silent, "an operator has recovered the shard");
    loop {
        let answers = survey(node, group, shard, Some(&BTreeSet::from([source]))).await;
        if answers.values().any(|log| log.generation > seen && log.is_led) {
            return Ok(ShardRecovery { done: true, ..report });
        }
        if now() >= until {
            return Err(ShardRecoveryError::NotContinued(source));
        }
        sleep(RETRY).await;
    }
}

/// Returns what a recovery would do now, and its command.
async fn plan(
    node: &CoreNode,
    group: &Group<ClusterState>,
    shard: ShardId,
    accepts_loss: bool,
) -> Result<(ShardRecovery, GenerationCommand), ShardRecoveryError> {
    group.read_barrier(STEP_TIMEOUT).await.map_err(|_| DutyError::NoLeader { last: group.leader() })?;
    let seen = group.machine().borrow().generation_of(shard);
    let was_begun = group.machine().borrow().generations().get(&shard).is_none_or(|latest| latest.is_begun);
    let answers = survey(node, group, shard, None).await;
    if let Some((id, _)) = answers.iter().find(|(_, log)| log.is_opening) {
        return Err(ShardRecoveryError::Opening(*id));
    }
    let (report, source) = judge(&group.machine().borrow(), (shard, seen), &answers)?;
    if let Some((id, _)) = answers.iter().find(|(_, log)| log.is_unopened && !accepts_loss) {
        return Err(ShardRecoveryError::Unopened(*id));
    }
    // A fault of the network may hide a holder from this node alone.
    let members = Box::pin(report_cluster(node)).await.members.into_iter();
    let mut heard = members.filter(|member| !matches!(member.state.as_str(), "unhealthy" | "dead"));
    if let Some(member) = heard.find(|member| report.silent.contains(&member.node)) {
        return Err(ShardRecoveryError::StillAnswers(NodeId(member.node)));
    }
    let (taken, answering) = (answers[&source.node].log, answers.keys().copied().collect());
    let recoveries = node.generation.lineage().number();
    Ok((report, GenerationCommand::Recover { shard, seen, was_begun, source, taken, recoveries, answering }))
}

/// Chooses the node from which a shard goes on, unless the shard has a majority.
fn judge(
    state: &ClusterState,
    (shard, generation): (ShardId, LogIndex),
    answers: &Survey,
) -> Result<(ShardRecovery, Holder), ShardRecoveryError> {
    let holders: BTreeSet<NodeId> = state.replicas(shard).map(|node| node.record.id).collect();
    let may_vote = |id: NodeId| state.node(id).is_some_and(|node| node.record.role != Role::NonVoter);
    let mut order: Vec<(NodeId, &ShardLog)> = answers.iter().map(|(id, log)| (*id, log)).collect();
    order.sort_by_cached_key(|(id, log)| {
        let is_drained = state.duties().plan(*id).0.is_drained;
        // Appends advance no log.
        let behind: usize = answers.values().map(|other| log.lacks_appends_of(other).len()).sum();
        (Reverse(log.log.end), behind, !may_vote(*id), log.missing.0, !holders.contains(id), is_drained)
    });
    let voting = answers.iter().filter(|(_, log)| log.votes && log.generation == generation);
    let voting: Vec<NodeId> = voting.map(|(id, _)| *id).collect();
    let is_majority = |set: &Vec<NodeId>| set.iter().filter(|id| voting.contains(id)).count() * 2 > set.len();
    let (source, best) = *order.first().ok_or(DutyError::Stopped)?;
    if !best.voters.is_empty() && best.voters.iter().all(is_majority) {
        return Err(ShardRecoveryError::HasMajority(voting));
    }
    let record =
        state.node(source).filter(|_| may_vote(source)).ok_or(ShardRecoveryError::NeverVotes(source))?;
    let voters = best.voters.iter().flatten().copied();
    let holders: BTreeSet<NodeId> = holders.into_iter().chain(voters).collect();
    let having = |is_kind: fn(Option<&ShardLog>) -> bool| {
        holders.iter().filter(|id| is_kind(answers.get(id))).map(|id| id.0).collect()
    };
    let report = ShardRecovery {
        shard: shard.0,
        node: source.0,
        survivors: order
            .iter()
            .filter(|(_, log)| log.exists())
            .map(|(id, log)| survivor(*id, log, best))
            .collect(),
        silent: having(|log| log.is_none()),
        without_log: having(|log| log.is_some_and(|log| !log.exists())),
        done: false,
    };
    Ok((report, Holder { node: source, incarnation: record.record.incarnation }))
}

fn survivor(node: NodeId, log: &ShardLog, source: &ShardLog) -> ShardSurvivor {
    let further = source.lacks_appends_of(log);
    let growing = log.growing().into_iter().map(|copy| SurvivingFile {
        bytes: copy.history.len(),
        further: further.contains(&copy.path),
        path: copy.path,
    });
    ShardSurvivor {
        node: node.0,
        term: log.log.end.0.0,
        index: log.log.end.1.0,
        committed: log.log.agreed.0,
        missing: log.missing.0,
        missing_paths: log.missing.1.clone(),
        growing: growing.collect(),
    }
}

async fn commit(
    group: &Group<ClusterState>,
    command: GenerationCommand,
    until: Nanos,
) -> Result<(), DutyError> {
    match propose_v11(group, &CommandV11::Generation(command), until).await {
        Ok(Outcome::Applied | Outcome::Unchanged) => Ok(()),
        // A repeated proposal finds the generation that its first attempt has begun.
        Ok(Outcome::Refused(Refusal::Stale { .. })) => {
            Err(DutyError::Refused { why: "the shard was recovered meanwhile; look again".to_owned() })
        }
        Ok(Outcome::Refused(why)) => Err(DutyError::Refused { why: why.to_string() }),
        Err(NoOutcome::NoLeader { last }) => Err(DutyError::NoLeader { last }),
        Err(NoOutcome::Unknown) => Err(DutyError::OutcomeUnknown),
        Err(NoOutcome::Stopped) => Err(DutyError::Stopped),
    }
}
