//! `ringway cluster recover`: checks that a shard has lost its majority, and commits its next generation.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::survey::{ShardLog, Survey, survey};
use crate::base::ids::{LogIndex, Nanos, NodeId, ShardId};
use crate::node::control::duties::report::report_cluster;
use crate::node::control::question::propose_v11;
use crate::node::state::control::Control;
use crate::node::state::gate;
use crate::node::state::request::from_now;
use crate::raft::Group;
use crate::shard::types::duties::DutyError;
use crate::shard::types::recovery::{
    ShardRecovery, ShardRecoveryError, ShardRecoveryOptions, ShardSurvivor, SurvivingFile,
};
use crate::state::cluster::{ClusterState, CommandV11, GenerationCommand, Holder, Outcome, Refusal, Role};
use crate::uring::{Core, sleep};

/// Pause between two looks.
const RETRY: Nanos = Nanos::from_millis(100);
/// Time-out of one step in the cluster group.
const STEP_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Longest wait for the leader's verdict on a holder that has just fallen silent.
const VERDICT_WITHIN: Nanos = Nanos::from_secs(10);

/// Commits that this node has written the group of a generation.
pub(crate) async fn begin_generation(
    control: &Control,
    shard: ShardId,
    id: LogIndex,
) -> Result<(), DutyError> {
    commit(&control.group, GenerationCommand::Begin { shard, id }, from_now(STEP_TIMEOUT)).await
}

/// Recovers a shard, or reports what a recovery would do.
pub(crate) async fn recover(
    control: &Control,
    shard: ShardId,
    options: ShardRecoveryOptions,
    until: Nanos,
) -> Result<ShardRecovery, ShardRecoveryError> {
    if shard.0 >= control.parts.config.shards {
        return Err(ShardRecoveryError::NoSuchShard(shard));
    }
    gate::pass(&control.group, until).await?;
    let group = &control.group;
    let now = || Core::current().now();
    let patience = now().plus(VERDICT_WITHIN).min(until);
    let (report, command) = loop {
        match plan(control, shard, options.accept_loss).await {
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
        let answers = survey(control, shard, Some(&BTreeSet::from([source]))).await;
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
    control: &Control,
    shard: ShardId,
    accepts_loss: bool,
) -> Result<(ShardRecovery, GenerationCommand), ShardRecoveryError> {
    let group = &control.group;
    group.read_barrier(STEP_TIMEOUT).await.map_err(|_| DutyError::NoLeader { last: group.leader() })?;
    let seen = group.machine().borrow().generation_of(shard);
    let was_begun = group.machine().borrow().generations().get(&shard).is_none_or(|latest| latest.is_begun);
    let answers = survey(control, shard, None).await;
    if let Some((id, _)) = answers.iter().find(|(_, log)| log.is_opening) {
        return Err(ShardRecoveryError::Opening(*id));
    }
    let (report, source) = judge(&group.machine().borrow(), shard, seen, &answers)?;
    if let Some((id, _)) = answers.iter().find(|(_, log)| log.is_unopened && !accepts_loss) {
        return Err(ShardRecoveryError::Unopened(*id));
    }
    // A fault of the network may hide a holder from this node alone.
    let members = Box::pin(report_cluster(control)).await.members.into_iter();
    let mut heard = members.filter(|member| !matches!(member.state.as_str(), "unhealthy" | "dead"));
    if let Some(member) = heard.find(|member| report.silent.contains(&member.node)) {
        return Err(ShardRecoveryError::StillAnswers(NodeId(member.node)));
    }
    let taken = answers[&source.node].log;
    let answering = answers.keys().copied().collect();
    let recoveries = control.generation;
    Ok((report, GenerationCommand::Recover { shard, seen, was_begun, source, taken, recoveries, answering }))
}

/// Chooses the node from which a shard goes on, unless the shard has a majority.
fn judge(
    state: &ClusterState,
    shard: ShardId,
    generation: LogIndex,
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
    match propose_v11(group, &CommandV11::Generation(command), until).await? {
        Outcome::Applied | Outcome::Unchanged => Ok(()),
        // A repeated proposal finds the generation that its first attempt has begun.
        Outcome::Refused(Refusal::Stale { .. }) => {
            Err(DutyError::Refused { why: "the shard was recovered meanwhile; look again".to_owned() })
        }
        Outcome::Refused(why) => Err(DutyError::Refused { why: why.to_string() }),
    }
}
