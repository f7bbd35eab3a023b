//! Work of the leader of a shard's group for the replicas of its shard.
//!
//! - A replica that has installed everything and has its vote is reported as `Present`.
//! - A node that has to leave first becomes a learner. It stays a source until the question about its copy is answered
//!   (decision D32). Then it leaves the group. The question is asked once more for the changes that came in between,
//!   and the node is reported as `Deleting`.

use std::collections::{BTreeMap, BTreeSet};

use super::inquiry::Inquiry;
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::node::control::question::propose_v6;
use crate::node::state::placement::Placement;
use crate::node::state::request::Request;
use crate::raft::Group;
use crate::shard::{CopyQuestion, Departure, Shard};
use crate::state::cluster::{ClusterState, CommandV6, ReplicaChange, ReplicaState};
use crate::uring::{Core, MailSender};

/// Time-out of a report's commit. The reporter repeats it.
const PROGRESS_TIMEOUT: Nanos = Nanos::from_secs(2);

/// Time after which a report is repeated if the cluster group shows no effect.
const REPEAT_AFTER: Nanos = Nanos::from_secs(1);
/// Time-out of the proof that this node still leads.
const CONFIRM_TIMEOUT: Nanos = Nanos::from_secs(2);

/// Observations of one shard's leader.
#[derive(Default)]
pub(crate) struct ProgressReporter {
    told: Vec<ReplicaChange>,
    at: Nanos,
    leaving: BTreeMap<NodeId, Leaver>,
}

/// Node whose replica is `Leaving`.
struct Leaver {
    /// Log index of the cluster group at which the replica began to leave.
    since: LogIndex,
    step: Step,
    inquiry: Inquiry,
}

/// Step of a leaving node. The index is that of the verdict that let it leave the group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    /// The node is a learner, and the other holders may need its files.
    Serves,
    /// The node is being removed from the group.
    Departs(LogIndex),
    /// The node is no member any more, and the files after the index are being judged.
    Left(LogIndex),
    /// The node may delete its files.
    Done,
}

impl Leaver {
    /// Takes the next step that the evidence allows.
    fn advance(&mut self, shard: &Shard, mut question: CopyQuestion) {
        question.cleared = match self.step {
            Step::Serves => LogIndex(0),
            Step::Departs(index) if has_left(shard, question.node) => index,
            Step::Left(index) => index,
            Step::Departs(_) | Step::Done => return,
        };
        let shard = shard.clone();
        let cleared = question.cleared;
        let verdict = self.inquiry.poll(|| async move { shard.copies.ask_about_copy(&question).await });
        self.step = match (self.step, verdict) {
            (Step::Serves, Some(verdict)) if verdict.is_clear() => Step::Departs(verdict.index),
            (Step::Serves, _) => Step::Serves,
            (_, Some(verdict)) if verdict.is_clear() => Step::Done,
            // The node may be the only source of these files, so it becomes a learner again.
            (_, Some(verdict)) if verdict.short.without_copy > 0 => Step::Serves,
            _ => Step::Left(cleared),
        };
    }
}

impl ProgressReporter {
    /// Returns the nodes that may leave the shard's group now, or have left it.
    pub(crate) fn departing(&mut self, shard: &Shard, placement: &Placement) -> BTreeSet<NodeId> {
        let replicas = placement.replicas.get(&shard.id()).into_iter().flatten();
        let leaving = replicas.filter(|(_, replica)| replica.state == ReplicaState::Leaving);
        let leaving: BTreeMap<NodeId, LogIndex> = leaving.map(|(node, one)| (*node, one.since)).collect();
        self.leaving.retain(|node, leaver| leaving.get(node) == Some(&leaver.since));
        for (node, since) in &leaving {
            let leaver = self.leaving.entry(*node).or_insert_with(|| Leaver {
                since: *since,
                step: Step::Serves,
                inquiry: Inquiry::new(&shard.replica.problems, shard.id(), *node),
            });
            if placement.nodes.contains_key(node) {
                let also_going = leaving.keys().copied().collect();
                leaver
                    .advance(shard, CopyQuestion { also_going, ..CopyQuestion::new(*node, Departure::Move) });
            } else {
                // The question was asked before the node was removed from the cluster. Its files stay on its disk.
                leaver.step = Step::Done;
            }
        }
        self.leaving.iter().filter(|(_, leaver)| leaver.step != Step::Serves).map(|(node, _)| *node).collect()
    }

    /// Reports the replicas that have reached their next state. `cluster` is the mailbox of the cluster group's core.
    pub(crate) async fn look(&mut self, shard: &Shard, placement: &Placement, cluster: &MailSender<Request>) {
        let changes = self.progress(shard, placement);
        let now = Core::current().now();
        if changes.is_empty() || (changes == self.told && now.since(self.at) < REPEAT_AFTER) {
            return;
        }
        // A former leader may know members of an earlier time. A majority has to confirm this one first.
        if shard.group().read_barrier(CONFIRM_TIMEOUT).await.is_err() {
            return;
        }
        let changes = self.progress(shard, placement);
        if tell_progress(cluster, changes.clone()) {
            (self.told, self.at) = (changes, now);
        }
    }

    fn progress(&self, shard: &Shard, placement: &Placement) -> Vec<ReplicaChange> {
        let Some(replicas) = placement.replicas.get(&shard.id()) else { return Vec::new() };
        let group = shard.group();
        if group.is_changing() {
            return Vec::new();
        }
        let voters = group.voters();
        let is_done = |node: &NodeId| self.leaving.get(node).is_some_and(|leaver| leaver.step == Step::Done);
        let mut changes = Vec::new();
        for (node, replica) in replicas {
            let life = placement.nodes.get(node).map(|placed| placed.life);
            let to = match replica.state {
                ReplicaState::Copying if life.is_some() && voters.get(node) == life.as_ref() => {
                    ReplicaState::Present
                }
                ReplicaState::Leaving if is_done(node) && has_left(shard, *node) => ReplicaState::Deleting,
                ReplicaState::Copying
                | ReplicaState::Present
                | ReplicaState::Leaving
                | ReplicaState::Deleting => continue,
            };
            let shard = shard.id();
            let node = *node;
            let seen = replica.since;
            let reason = replica.reason;
            changes.push(ReplicaChange { shard, node, seen, to: Some(to), reason });
        }
        changes
    }
}

/// Returns whether the removal of a node from the shard's group is committed, and no later entry adds it again.
fn has_left(shard: &Shard, node: NodeId) -> bool {
    let group = shard.group();
    !group.agreed_members().contains_key(&node) && group.members().iter().all(|member| member.node != node)
}

/// Returns whether the cluster group still waits for a change.
pub(super) fn is_due(state: &ClusterState, change: &ReplicaChange) -> bool {
    let replicas = state.placements().shards().get(&change.shard);
    replicas.and_then(|replicas| replicas.get(&change.node)).map_or(LogIndex(0), |known| known.since)
        == change.seen
}

/// Reports replicas that have reached their next state to the first core. Returns false if that core is too busy.
pub(crate) fn tell_progress(first: &MailSender<Request>, changes: Vec<ReplicaChange>) -> bool {
    let commit = Request::control_task(async move |control| commit_progress(&control.group, changes).await);
    first.try_send(commit).is_ok()
}

/// Commits what the leader of a shard's group or a node has reported.
async fn commit_progress(group: &Group<ClusterState>, changes: Vec<ReplicaChange>) {
    let changes: Vec<ReplicaChange> = {
        let machine = group.machine();
        let state = machine.borrow();
        changes.into_iter().filter(|change| is_due(&state, change)).collect()
    };
    if changes.is_empty() {
        return;
    }
    let until = Core::current().now().plus(PROGRESS_TIMEOUT);
    let outcome = propose_v6(group, &CommandV6::Change { changes }, until).await;
    tracing::debug!(?outcome, "the progress of moves was reported");
}
