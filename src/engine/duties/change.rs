//! Changes of duties and leases by an operator or an engine.

use crate::cluster::{CommandV5, Lease, LeaseKind, Level, NodePlan, Outcome, Refusal, Unfit};
use crate::ids::{Nanos, NodeId};
use crate::uring::{Core, deadline};

use super::question::propose;
use crate::engine::membership::cluster_rpc::NoOutcome;
use crate::engine::membership::reach_level;
use crate::engine::node::core_node::CoreNode;
use crate::engine::types::duties::{DutyChange, DutyError, PlanChange};

/// Commits a change. After a switchover the new holder has the lease.
pub(in crate::engine) async fn change_duties(
    node: &CoreNode,
    change: DutyChange,
    within: Nanos,
) -> Result<(), DutyError> {
    let until = Core::current().now().plus(within);
    let Some(seat) = &node.cluster else { return Err(DutyError::Stopped) };
    reach_level(seat, Level::DUTIES, until).await?;
    match change {
        DutyChange::Plan(of, change) => {
            let planned = || {
                let machine = seat.group().machine();
                let (plan, seen) = machine.borrow().duties().plan(of);
                CommandV5::SetPlan { node: of, plan: with(plan, &change), seen }
            };
            commit(node, planned, until).await
        }
        DutyChange::Depart(of) => {
            let planned = || {
                let (plan, seen) = seat.group().machine().borrow().duties().plan(of);
                CommandV5::SetPlan { node: of, plan: plan.departing(), seen }
            };
            commit(node, planned, until).await
        }
        DutyChange::Rule(lease, rule) => commit(node, || CommandV5::SetLease { lease, rule }, until).await,
        DutyChange::HandOver(lease, to) => hand_over(node, lease, to, until).await,
    }
}

fn with(plan: NodePlan, change: &PlanChange) -> NodePlan {
    match change {
        PlanChange::Duty(duty) => NodePlan { duty: *duty, ..plan },
        PlanChange::Priority(priority) => NodePlan { priority: *priority, ..plan },
        PlanChange::Drained(is_drained) => plan.drained(*is_drained),
        PlanChange::Zone(zone) => NodePlan { zone: zone.clone(), ..plan },
    }
}

/// Asks the holder to hand its lease over, and waits until another node has it.
async fn hand_over(
    node: &CoreNode,
    kind: LeaseKind,
    to: Option<NodeId>,
    until: Nanos,
) -> Result<(), DutyError> {
    let Some(seat) = &node.cluster else { return Err(DutyError::Stopped) };
    let group = seat.group();
    let lease = || -> (Lease, Option<NodeId>) {
        let machine = group.machine();
        let state = machine.borrow();
        (*state.duties().lease(kind), state.holder(kind))
    };
    let to = match to {
        Some(to) => to,
        None => seat.duties().best_successor(kind).await.ok_or(DutyError::NoSuccessor)?,
    };
    let (Lease { epoch: seen, .. }, holder) = lease();
    if holder == Some(to) {
        return Ok(());
    }
    commit(node, || CommandV5::HandOver { lease: kind, to: Some(to), seen }, until).await?;
    let is_done = || (lease().0.epoch > seen).then_some(());
    deadline(until, group.changed().until(is_done)).await.map_err(|_| DutyError::OutcomeUnknown)
}

async fn commit(node: &CoreNode, make: impl Fn() -> CommandV5, until: Nanos) -> Result<(), DutyError> {
    let Some(seat) = &node.cluster else { return Err(DutyError::Stopped) };
    loop {
        return match propose(seat.group(), &make(), until).await {
            Ok(Outcome::Applied | Outcome::Unchanged) => Ok(()),
            Ok(Outcome::Refused(Refusal::Stale { changed })) => {
                let applied = || (seat.group().machine().borrow().applied() >= changed).then_some(());
                let applied = seat.group().changed().until(applied);
                deadline(until, applied).await.map_err(|_| DutyError::OutcomeUnknown)?;
                continue;
            }
            Ok(Outcome::Refused(Refusal::Unfit { node, reason: Unfit::Unknown })) => {
                Err(DutyError::Unknown { node })
            }
            Ok(Outcome::Refused(why)) => Err(DutyError::Refused { why: why.to_string() }),
            Err(NoOutcome::NoLeader { last }) => Err(DutyError::NoLeader { last }),
            Err(NoOutcome::Unknown) => Err(DutyError::OutcomeUnknown),
            Err(NoOutcome::Stopped) => Err(DutyError::Stopped),
        };
    }
}
