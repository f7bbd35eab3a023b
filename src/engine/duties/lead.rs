//! Work of the leader of the cluster group: it judges the members, and grants the leases.

use std::collections::BTreeMap;

use crate::cluster::{
    Candidate, CommandV5, Health, HealthMonitor, HealthRules, LeaseKind, LeaseSigns, Outcome, Step, choose,
    due,
};
use crate::ids::{Nanos, NodeId};
use crate::raft::Member;
use crate::shard::Attempt;
use crate::uring::{Core, Priority};

use super::keeper::DutyKeeper;
use super::question::{MemberReport, Verdict, commit, report_of};
use crate::engine::types::duties::ClusterEvent;

/// Time-out of a candidate's answer.
const ANSWER_TIMEOUT: Nanos = Nanos::from_millis(300);
/// Silence after which a member is not asked whether it takes a lease.
const ANSWERS_WITHIN: Nanos = Nanos::from_secs(1);
/// Time after its election for which a new leader waits for all members before it grants a lease for the first time.
const GATHERS_FOR: Nanos = Nanos::from_millis(1500);

/// Observations of one leader since its election.
pub(super) struct Leading {
    monitor: HealthMonitor,
    begun: Nanos,
    /// Successor that each lease has, with the epoch, and the time at which this leader first saw it.
    successors: BTreeMap<LeaseKind, (u64, NodeId, Nanos)>,
    /// Present epoch of each lease, and the time at which this leader first saw it.
    epochs: BTreeMap<LeaseKind, (u64, Nanos)>,
    /// Time since which each silent member is known to be silent.
    silent_since: BTreeMap<NodeId, Nanos>,
}

impl Leading {
    pub(super) fn new(rules: HealthRules, now: Nanos) -> Self {
        let monitor = HealthMonitor::new(rules, now);
        let (successors, epochs, silent_since) = Default::default();
        Self { monitor, begun: now, successors, epochs, silent_since }
    }

    fn sees(&mut self, kind: LeaseKind, epoch: u64, now: Nanos) {
        if self.epochs.get(&kind).is_none_or(|(known, _)| *known != epoch) {
            self.epochs.insert(kind, (epoch, now));
        }
    }

    fn successor_for(&mut self, kind: LeaseKind, now: Nanos, successor: Option<(u64, NodeId)>) -> Nanos {
        let Some((epoch, node)) = successor else {
            self.successors.remove(&kind);
            return Nanos(0);
        };
        let known = self.successors.get(&kind).filter(|known| (known.0, known.1) == (epoch, node));
        let since = known.map_or(now, |known| known.2);
        self.successors.insert(kind, (epoch, node, since));
        now.since(since)
    }
}

impl DutyKeeper {
    /// Judges the members, and takes the steps that the leases need.
    pub(super) async fn lead(&self, leading: &mut Leading) {
        let now = Core::current().now();
        let Some(answered) = self.group.answered() else { return };
        for change in leading.monitor.observe(now, &answered) {
            let (member, health) = (change.node, change.now);
            match (change.before, health) {
                (Health::Unknown, Health::Healthy) => {}
                (_, Health::Healthy) => {
                    tracing::info!(%member, "a member is healthy again");
                    self.tell(ClusterEvent::Healthy(member));
                    if let Some(since) = leading.silent_since.remove(&member) {
                        let away_seconds = now.since(since).0 / Nanos::SECOND.0;
                        self.tell(ClusterEvent::Rejoined { node: member, away_seconds });
                    }
                }
                (before, _) => {
                    tracing::info!(%member, %health, "a member does not answer the leader");
                    leading.silent_since.entry(member).or_insert(now);
                    if before != Health::Unhealthy {
                        self.tell(ClusterEvent::Unhealthy(member));
                    }
                }
            }
        }
        let verdicts = answered.keys().filter_map(|node| verdict(&leading.monitor, *node, now));
        self.verdicts.replace(verdicts.collect());
        for kind in LeaseKind::ALL {
            if let Some(step) = self.due(leading, kind, now) {
                self.take(leading, kind, step).await;
            }
        }
    }

    fn due(&self, leading: &mut Leading, kind: LeaseKind, now: Nanos) -> Option<Step> {
        let machine = self.group.machine();
        let state = machine.borrow();
        let lease = state.duties().lease(kind);
        let is_silent = |holder: NodeId| {
            holder != self.group.node() && leading.monitor.is_silent(holder, now, lease.rule.silence())
        };
        let is_silent = state.holder(kind).is_some_and(is_silent);
        leading.sees(kind, lease.epoch, now);
        let successor = lease.successor.map(|node| (lease.epoch, node));
        let successor_for = leading.successor_for(kind, now, successor);
        due(&state, kind, LeaseSigns { is_silent, successor_for })
    }

    async fn take(&self, leading: &Leading, kind: LeaseKind, step: Step) {
        let (lease, holder) = {
            let machine = self.group.machine();
            let state = machine.borrow();
            (*state.duties().lease(kind), state.holder(kind))
        };
        let (to, by_silence) = match step {
            Step::Force { to, by_silence } => (Some(to), by_silence),
            Step::Replace => (self.successor(leading, kind).await, false),
            Step::Elect { by_silence } => (self.successor(leading, kind).await, by_silence),
        };
        let Some(to) = to else { return };
        let seen = lease.epoch;
        let command = match step {
            Step::Replace => CommandV5::HandOver { lease: kind, to: Some(to), seen },
            Step::Elect { .. } | Step::Force { .. } => CommandV5::Grant { lease: kind, to, seen, by_silence },
        };
        self.tell(ClusterEvent::FailoverStarted { lease: kind, from: holder });
        let attempt = commit(&self.group, &command.encode()).await;
        let is_granted = matches!(command, CommandV5::Grant { .. })
            && matches!(&attempt, Attempt::Applied(_, bytes) if Outcome::decode(bytes) == Ok(Outcome::Applied));
        if is_granted {
            let epoch = seen + 1;
            tracing::warn!(lease = %kind, %to, from = ?holder, epoch, by_silence, "the lease has a new holder");
            self.tell(ClusterEvent::FailoverCompleted { lease: kind, to, epoch });
        } else {
            tracing::debug!(lease = %kind, ?attempt, "a step for the lease has ended");
        }
    }

    /// Returns the best successor of the present holder, if one answers.
    async fn successor(&self, leading: &Leading, kind: LeaseKind) -> Option<NodeId> {
        let now = Core::current().now();
        let reports = self.reports(|node| !leading.monitor.is_silent(node, now, ANSWERS_WITHIN)).await;
        let machine = self.group.machine();
        let state = machine.borrow();
        let is_complete = reports.len() == state.nodes().len();
        if state.duties().lease(kind).epoch == 0 && !is_complete && now.since(leading.begun) < GATHERS_FOR {
            return None;
        }
        let lease = state.duties().lease(kind);
        let since = leading.epochs.get(&kind).map_or(now, |(_, since)| *since);
        let is_avoided = |node| lease.lost_by == Some(node) && now.since(since) < lease.rule.cool_down();
        let candidates: Vec<Candidate> = reports
            .iter()
            .map(|(node, report)| {
                let (node, installed) = (*node, report.installed());
                Candidate { node, installed, is_avoided: is_avoided(node) }
            })
            .collect();
        choose(&state, kind, &candidates)
    }

    /// Returns the best node to take a lease over, judged by this node alone.
    pub(super) async fn best_successor(&self, kind: LeaseKind) -> Option<NodeId> {
        let reports = self.reports(|_| true).await;
        let candidate = |(node, report): (&NodeId, &MemberReport)| Candidate {
            node: *node,
            installed: report.installed(),
            is_avoided: false,
        };
        let candidates: Vec<Candidate> = reports.iter().map(candidate).collect();
        choose(&self.group.machine().borrow(), kind, &candidates)
    }

    /// Asks this node and those of the other members that `is_asked` about themselves. Returns the answers.
    pub(super) async fn reports(&self, is_asked: impl Fn(NodeId) -> bool) -> BTreeMap<NodeId, MemberReport> {
        let members: BTreeMap<NodeId, Member> = {
            let machine = self.group.machine();
            let state = machine.borrow();
            let member = |record: &crate::cluster::NodeRecord| Member {
                address: record.address.clone(),
                incarnation: record.incarnation,
            };
            state.nodes().map(|node| (node.record.id, member(&node.record))).collect()
        };
        let own = self.group.node();
        let asked = members.into_iter().filter(|(node, _)| *node != own && is_asked(*node));
        let asked: Vec<_> = asked
            .map(|(node, member)| {
                let group = self.group.clone();
                Core::current().spawn(Priority::Urgent, async move {
                    (node, report_of(&group, (node, &member), ANSWER_TIMEOUT).await)
                })
            })
            .collect();
        let mut reports = BTreeMap::from([(own, self.report().await)]);
        for one in asked {
            match one.await {
                Some((node, Ok(report))) => drop(reports.insert(node, report)),
                Some((node, Err(error))) => tracing::debug!(%node, error, "a member tells nothing of itself"),
                None => {}
            }
        }
        reports
    }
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
