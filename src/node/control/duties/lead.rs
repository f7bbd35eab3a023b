//! Work of the leader of the cluster group: it judges the members, and grants the leases.

use std::collections::BTreeMap;

use super::member_report::reports;
use super::offers::{Writers, lead_writers};
use crate::base::ids::{GroupId, LogIndex, Nanos, NodeId, ShardId};
use crate::node::control::question::{MemberReport, commit_as, lease_command};
use crate::node::state::duty_keeper::{DutyKeeper, Verdict};
use crate::shard::replica::Attempt;
use crate::shard::types::duties::ClusterEvent;
use crate::state::cluster::{
    Candidate, ClusterState, Health, HealthMonitor, HealthRules, LeaseChange, LeaseId, LeaseKind, LeaseSigns,
    Outcome, Step, Way, choose, due,
};
use crate::uring::Core;

/// Silence after which a member is not asked whether it takes a lease.
pub(super) const ANSWERS_WITHIN: Nanos = Nanos::from_secs(1);
/// Time after its election for which a new leader waits for all members before it grants a lease for the first time.
const GATHERS_FOR: Nanos = Nanos::from_millis(1500);
/// Pause before the leases are looked at again, while a step is under way or has no candidate.
const RETRY: Nanos = Nanos::from_millis(200);
/// Longest such pause. The pause grows while nothing changes, because each look asks all members.
const RETRY_MAX: Nanos = Nanos::from_secs(2);

/// Observations of one leader since its election.
pub(super) struct Leading {
    monitor: HealthMonitor,
    begun: Nanos,
    /// Epoch and successor of each lease, each with the time at which this leader first saw it.
    seen: BTreeMap<LeaseId, Seen>,
    /// Time since which each silent member is known to be silent.
    silent_since: BTreeMap<NodeId, Nanos>,
    /// Facts on which the last look at the leases rested. There may be thousands of leases, so the next look waits for
    /// a change of these.
    basis: Basis,
    writers: Writers,
}

#[derive(Clone, Copy)]
struct Seen {
    epoch: (u64, Nanos),
    successor: (Option<NodeId>, Nanos),
    /// Whether an operator seems to have named the successor, and the holder. Only a shard's lease records that.
    is_successor_chosen: bool,
    is_holder_chosen: bool,
}

#[derive(Default)]
struct Basis {
    applied: LogIndex,
    leavers: Vec<(ShardId, NodeId)>,
    /// Holders, each with a threshold and with whether it was silent for that long.
    silent: Vec<(NodeId, Nanos, bool)>,
    /// Time of the next look, if a step was due or under way.
    again: Option<Nanos>,
    /// Time at which one of the facts last changed.
    since: Nanos,
}

/// Nodes that answer, with the data that they have installed: of all shards, and then of each shard that they run.
struct Answers {
    installed: Vec<Vec<(NodeId, u64)>>,
    /// Nodes that lack a shard although the shards are not placed.
    lacking: Vec<NodeId>,
}

impl Leading {
    pub(crate) fn new(rules: HealthRules, now: Nanos) -> Self {
        let monitor = HealthMonitor::new(rules, now);
        let (seen, silent_since, basis, writers) = Default::default();
        Self { monitor, begun: now, seen, silent_since, basis, writers }
    }

    /// Returns whether the leases need a look, and begins one then.
    fn begins_look(&mut self, applied: LogIndex, leavers: Vec<(ShardId, NodeId)>, now: Nanos) -> bool {
        let Self { basis, monitor, .. } = self;
        let has_changed = (basis.applied, &basis.leavers) != (applied, &leavers)
            || basis.silent.iter().any(|(node, after, was)| monitor.is_silent(*node, now, *after) != *was);
        let is_due = has_changed || basis.again.is_some_and(|again| now >= again);
        if is_due {
            let since = if has_changed { now } else { basis.since };
            *basis = Basis { applied, leavers, since, ..Basis::default() };
        }
        is_due
    }

    fn is_silent(&mut self, node: NodeId, threshold: Nanos, now: Nanos) -> bool {
        let known = self.basis.silent.iter().find(|known| (known.0, known.1) == (node, threshold));
        known.map(|known| known.2).unwrap_or_else(|| {
            let is_silent = self.monitor.is_silent(node, now, threshold);
            self.basis.silent.push((node, threshold, is_silent));
            is_silent
        })
    }

    fn leaves(&self, id: LeaseId, node: NodeId) -> bool {
        id.shard.is_some_and(|shard| self.basis.leavers.binary_search(&(shard, node)).is_ok())
    }

    /// Returns the step that is due for a lease. `own` is this node.
    fn due(&mut self, state: &ClusterState, id: LeaseId, own: NodeId, now: Nanos) -> Option<Step> {
        let lease = Some(state.lease(id))
            .filter(|lease| lease.is_on() && state.is_separate(id) && state.cut_shard(id).is_none())?;
        let holder = state.holder(id);
        let successor = state.successor(id);
        // The leader names a successor only for a holder that is unfit, or in favour of the watcher.
        let is_successor_chosen = id.shard.is_none()
            && successor.is_some_and(|to| !state.has_engine(to, id))
            && holder.is_some_and(|holder| state.unfit(holder, id).is_none());
        let new = Seen {
            epoch: (lease.epoch, now),
            successor: (successor, now),
            is_successor_chosen,
            is_holder_chosen: false,
        };
        let seen = self.seen.entry(id).or_insert(new);
        if seen.epoch.0 != lease.epoch {
            *seen = Seen { is_holder_chosen: seen.is_successor_chosen, ..new };
        } else if seen.successor.0 != successor {
            (seen.successor, seen.is_successor_chosen) = (new.successor, is_successor_chosen);
        }
        let signs = LeaseSigns {
            successor_for: now.since(seen.successor.1),
            is_spared: seen.is_holder_chosen
                && now.since(seen.epoch.1) < lease.rule.cool_down()
                && state.only_watcher().is_some(),
            is_silent: holder
                .is_some_and(|node| node != own && self.is_silent(node, lease.rule.silence(), now)),
            is_leaving: holder.is_some_and(|node| self.leaves(id, node)),
        };
        let step = due(state, id, signs);
        if step.is_some() || successor.is_some() || signs.is_spared {
            self.basis.again =
                Some(now.plus(Nanos(now.since(self.basis.since).0 / 10).clamp(RETRY, RETRY_MAX)));
        }
        step
    }

    /// Returns the change that takes a step, if the step has a candidate.
    fn change(
        &self,
        state: &ClusterState,
        id: LeaseId,
        step: Step,
        answers: &Answers,
    ) -> Option<LeaseChange> {
        let lease = state.lease(id);
        let now = Core::current().now();
        let since = self.seen.get(&id).map_or(now, |seen| seen.epoch.1);
        let avoided = lease.lost_by.filter(|_| now.since(since) < lease.rule.cool_down());
        let best = || {
            let mut candidates = answers.candidates(id, avoided);
            candidates.retain(|candidate| !self.leaves(id, candidate.node));
            choose(state, id, &candidates)
        };
        let (to, way) = match step {
            Step::Force { to, by_silence } => (to, Way::Grant { by_silence }),
            Step::Elect { by_silence } => (best()?, Way::Grant { by_silence }),
            Step::Replace => (best()?, Way::HandOver { is_chosen: false }),
            Step::Prefer => (
                // A node gives the cluster's lease up while it lacks a shard.
                best()
                    .filter(|to| state.preferred(id) == Some(*to) || state.has_engine(*to, id))
                    .filter(|to| id.shard.is_some() || !answers.lacking.contains(to))?,
                Way::HandOver { is_chosen: false },
            ),
        };
        Some(LeaseChange { lease: id, to, seen: lease.epoch, way })
    }
}

impl Answers {
    fn of(reports: &BTreeMap<NodeId, MemberReport>, state: &ClusterState) -> Self {
        let mut all = vec![Vec::new(); state.shards().count() + 1];
        for (node, report) in reports {
            all[0].push((*node, report.installed()));
            for group in &report.groups {
                let of_shard =
                    GroupId(group.group).shard().and_then(|shard| all.get_mut(shard.0 as usize + 1));
                of_shard.into_iter().for_each(|nodes| nodes.push((*node, group.installed)));
            }
        }
        let lacks = |(_, report): &(&NodeId, &MemberReport)| {
            !state.placements().is_in_use() && report.groups.len() < all.len()
        };
        let lacking = reports.iter().filter(lacks).map(|(node, _)| *node).collect();
        Self { installed: all, lacking }
    }

    fn candidates(&self, id: LeaseId, avoided: Option<NodeId>) -> Vec<Candidate> {
        let nodes =
            self.installed.get(id.shard.map_or(0, |shard| shard.0 as usize + 1)).into_iter().flatten();
        let is_avoided = |node| avoided == Some(node) || (id.shard.is_none() && self.lacking.contains(&node));
        nodes.map(|&(node, installed)| Candidate { node, installed, is_avoided: is_avoided(node) }).collect()
    }
}

/// Judges the members, and takes the steps that the leases need.
pub(super) async fn lead(keeper: &DutyKeeper, leading: &mut Leading) {
    let now = Core::current().now();
    let Some(answered) = keeper.group.answered() else { return };
    for change in leading.monitor.observe(now, &answered) {
        let member = change.node;
        let health = change.now;
        match (change.before, health) {
            (Health::Unknown, Health::Healthy) => {}
            (_, Health::Healthy) => {
                tracing::info!(%member, "a member is healthy again");
                keeper.tell(ClusterEvent::Healthy(member));
                if let Some(since) = leading.silent_since.remove(&member) {
                    let away_seconds = now.since(since).0 / Nanos::SECOND.0;
                    keeper.tell(ClusterEvent::Rejoined { node: member, away_seconds });
                }
            }
            (before, _) => {
                tracing::info!(%member, %health, "a member does not answer the leader");
                leading.silent_since.entry(member).or_insert(now);
                if before != Health::Unhealthy {
                    keeper.tell(ClusterEvent::Unhealthy(member));
                }
            }
        }
    }
    let verdicts = answered.keys().filter_map(|node| verdict(&leading.monitor, *node, now));
    keeper.verdicts.replace(verdicts.collect());
    let applied = keeper.group.machine().borrow().applied();
    if leading.begins_look(applied, keeper.placing.leavers(), now) {
        grant_leases(keeper, leading, now).await;
    }
    lead_writers(keeper, &mut leading.writers, &leading.monitor, now).await;
}

/// Takes the steps that are due, with one entry for all shards of a kind. The cluster's leases come first and the
/// writers before the compactors, because each choice counts in the later ones.
async fn grant_leases(keeper: &DutyKeeper, leading: &mut Leading, now: Nanos) {
    let machine = keeper.group.machine();
    let own = keeper.group.node();
    let of_cluster = LeaseKind::ALL.map(|kind| vec![LeaseId::from(kind)]);
    let of_shards = LeaseKind::ALL.map(|kind| machine.borrow().shard_leases(kind).collect::<Vec<_>>());
    if !of_cluster
        .iter()
        .chain(&of_shards)
        .flatten()
        .any(|id| leading.due(&machine.borrow(), *id, own, now).is_some())
    {
        return;
    }
    let reports = reports(keeper, |node| !leading.monitor.is_silent(node, now, ANSWERS_WITHIN)).await;
    let answers = Answers::of(&reports, &machine.borrow());
    let gathers = reports.len() < machine.borrow().nodes().len() && now.since(leading.begun) < GATHERS_FOR;
    for leases in of_cluster.iter().chain(&of_shards) {
        let change = |id: &LeaseId| {
            let state = machine.borrow();
            let step = leading.due(&state, *id, own, now)?;
            leading.change(&state, *id, step, &answers).filter(|change| change.seen > 0 || !gathers)
        };
        let changes: Vec<LeaseChange> = leases.iter().filter_map(change).collect();
        if !changes.is_empty() {
            commit_changes(keeper, changes).await;
        }
    }
}

/// Commits changes of one lease of the cluster, or of the leases of shards.
pub(super) async fn commit_changes(keeper: &DutyKeeper, changes: Vec<LeaseChange>) {
    let LeaseChange { lease, to, way, .. } = changes[0];
    let count = changes.len();
    let kind = lease.kind;
    let from = keeper.group.machine().borrow().holder(lease);
    if lease.shard.is_none() {
        keeper.tell(ClusterEvent::FailoverStarted { lease: kind, from });
    }
    let (format, command) = lease_command(changes);
    let attempt = commit_as(&keeper.group, format, &command).await;
    let is_applied =
        matches!(&attempt, Attempt::Applied(_, bytes) if Outcome::decode(bytes) == Ok(Outcome::Applied));
    match (lease.shard, way) {
        (None, Way::Grant { by_silence }) if is_applied => {
            let epoch = keeper.group.machine().borrow().lease(lease).epoch;
            tracing::warn!(lease = %kind, %to, ?from, epoch, by_silence, "the lease has a new holder");
            keeper.tell(ClusterEvent::FailoverCompleted { lease: kind, to, epoch });
        }
        (Some(_), _) if is_applied => {
            tracing::info!(lease = %kind, count, "leases of shards go to other nodes")
        }
        _ => tracing::debug!(lease = %kind, ?attempt, "a step for the lease has ended"),
    }
}

/// Returns the hand-over to the best node for each of these leases that has one, judged by this node alone.
/// `needs_all` admits no node that lacks a shard of the lease.
pub(super) async fn best_successors(
    keeper: &DutyKeeper,
    leases: &[LeaseId],
    needs_all: bool,
) -> Vec<LeaseChange> {
    let reports = reports(keeper, |_| true).await;
    let machine = keeper.group.machine();
    let state = machine.borrow();
    let answers = Answers::of(&reports, &state);
    let change = |&lease: &LeaseId| {
        let mut candidates = answers.candidates(lease, None);
        candidates.retain(|candidate| !(needs_all && candidate.is_avoided));
        let to = choose(&state, lease, &candidates)?;
        Some(LeaseChange {
            lease,
            to,
            seen: state.lease(lease).epoch,
            way: Way::HandOver { is_chosen: false },
        })
    };
    leases.iter().filter_map(change).collect()
}

fn verdict(monitor: &HealthMonitor, node: NodeId, now: Nanos) -> Option<Verdict> {
    let judged = monitor.of(node, now)?;
    let millis = |time: Nanos| time.0 / Nanos::MILLISECOND.0;
    Some(Verdict {
        node: node.0,
        health: judged.health as u8,
        since_millis: millis(now.since(judged.since)),
        silent_millis: millis(judged.silence),
    })
}
