//! Changes of duties and leases by an operator or an engine.

use super::lead::best_successors;
use super::member_report::reports;
use super::offers::{choice, gather_offers};
use super::send::check_member;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::limits::{DIAL_BACKOFF_FIRST, DIAL_BACKOFF_MAX};
use crate::node::control::question::{commit_current, lease_command};
use crate::node::state::control::Control;
use crate::node::state::gate;
use crate::raft::CommandFormat;
use crate::shard::types::duties::{DutyChange, DutyError, PlanChange};
use crate::state::cluster::{
    CommandV5, CommandV11, LeaseChange, LeaseCommand, LeaseId, LeaseMode, NodePlan, Unfit, Way,
};
use crate::uring::{Core, deadline, sleep};

/// Time within which the next writer of a directory has to answer, before the present one stops its engine.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(3);

/// Commits a change. After a switchover the new holder has the lease.
pub(crate) async fn change_duties(
    control: &Control,
    change: DutyChange,
    within: Nanos,
) -> Result<(), DutyError> {
    let until = Core::current().now().plus(within);
    let shard = match change {
        DutyChange::Rule(lease, _) | DutyChange::HandOver(lease, _) => lease.shard,
        DutyChange::GiveWay(shard) => Some(shard),
        DutyChange::Plan(..) | DutyChange::Depart(_) => None,
    };
    if let Some(shard) = shard.filter(|shard| shard.0 >= control.parts.config.shards) {
        return Err(DutyError::Refused { why: format!("there is no shard {shard}") });
    }
    gate::pass(&control.group, until).await?;
    let v5 = |command: CommandV5| (CommandFormat::V5, command.encode());
    match change {
        DutyChange::Plan(of, change) => {
            let planned = || {
                let machine = control.group.machine();
                let (plan, seen) = machine.borrow().duties().plan(of);
                v5(CommandV5::SetPlan { node: of, plan: with(plan, &change), seen })
            };
            commit_current(&control.group, &planned, until).await
        }
        DutyChange::Depart(of) => {
            let planned = || {
                let (plan, seen) = control.group.machine().borrow().duties().plan(of);
                v5(CommandV5::SetPlan { node: of, plan: plan.departing(), seen })
            };
            commit_current(&control.group, &planned, until).await
        }
        DutyChange::Rule(id, rule)
            if rule.mode == LeaseMode::Off && control.group.machine().borrow().has_implied_rule(id) =>
        {
            let why =
                "the lease stays on while a node has a section with `engine` or `markers` for the shard";
            Err(DutyError::Refused { why: why.to_owned() })
        }
        DutyChange::Rule(LeaseId { kind, shard }, rule) => {
            let ruled = || match shard {
                None => v5(CommandV5::SetLease { lease: kind, rule }),
                Some(shard) => (
                    CommandFormat::V11,
                    CommandV11::Leases(LeaseCommand::SetRule { kind, shard, rule }).encode(),
                ),
            };
            commit_current(&control.group, &ruled, until).await
        }
        DutyChange::HandOver(lease, to) => hand_over(control, lease, to, until).await,
        DutyChange::GiveWay(shard) => Box::pin(give_way(control, shard, until)).await,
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

/// Asks the holder to hand its lease over, and waits until another node has it. The shards that go along with the
/// cluster's lease are waited for too.
async fn hand_over(
    control: &Control,
    lease: LeaseId,
    to: Option<NodeId>,
    until: Nanos,
) -> Result<(), DutyError> {
    let group = &control.group;
    let machine = control.group.machine();
    let cut = machine.borrow().cut_shard(lease);
    if let Some(shard) = cut {
        return Box::pin(choose_writer(control, shard, to, until)).await;
    }
    let is_named = to.is_some();
    let to = match to {
        Some(to) => to,
        None => match best_successors(&control.duties, &[lease], false).await.pop() {
            Some(change) => change.to,
            None if lease.shard.is_some() && machine.borrow().follows_cluster(lease) => {
                return Err(DutyError::Refused { why: Unfit::NotPrimary.to_string() });
            }
            None => return Err(DutyError::NoSuccessor),
        },
    };
    if machine.borrow().holder(lease) == Some(to) {
        return Ok(());
    }
    let is_fit = machine.borrow().unfit(to, lease).is_none();
    if let Some(shard) = lease.shard.filter(|_| is_fit) {
        let report = reports(&control.duties, |node| node == to).await.remove(&to);
        if report.is_some_and(|report| report.groups.iter().all(|one| one.group != shard.group().0)) {
            return Err(DutyError::Refused { why: format!("node {to} has not opened shard {shard}") });
        }
    }
    loop {
        let was_vacant = machine.borrow().holder(lease).is_none();
        let seen = name_successor(control, lease, to, until).await?;
        let next_holder = || {
            let state = machine.borrow();
            let holder = state.holder(lease);
            let has_moved = state.lease(lease).epoch > seen || holder == Some(to);
            let is_coming = |id| lease.shard.is_none() && state.successor(id) == Some(to);
            (has_moved && !state.shard_leases(lease.kind).any(is_coming)).then_some(holder)
        };
        let holder = deadline(until, group.changed().until(next_holder)).await;
        let holder = holder.map_err(|_| DutyError::OutcomeUnknown)?;
        if holder == Some(to) || !is_named {
            return Ok(());
        }
        // The first grant may have been on its way. Any other one follows a failure or another command.
        if !was_vacant {
            let why = format!("the lease has moved meanwhile, and node {to} does not have it; look again");
            return Err(DutyError::Refused { why });
        }
    }
}

/// Names the next holder of a lease, also if the lease is granted meanwhile. Returns the epoch that is to end.
async fn name_successor(
    control: &Control,
    lease: LeaseId,
    to: NodeId,
    until: Nanos,
) -> Result<u64, DutyError> {
    let group = &control.group;
    let epoch = || group.machine().borrow().lease(lease).epoch;
    loop {
        let seen = epoch();
        let change = LeaseChange { lease, to, seen, way: Way::HandOver { is_chosen: true } };
        let named = commit_current(group, &|| lease_command(vec![change]), until).await;
        let is_outdated = matches!(named, Err(DutyError::Refused { .. }))
            && group.read_barrier(until.since(Core::current().now())).await.is_ok()
            && epoch() != seen;
        if !is_outdated {
            return named.map(|()| seen);
        }
    }
}

/// Returns whether a member answers. After that member's return, this node may still back off from its failed dials.
async fn answers_soon(control: &Control, member: NodeId, until: Nanos) -> bool {
    let last_attempt = until.min(Core::current().now().plus(DIAL_BACKOFF_MAX));
    while !check_member(control, member, ANSWER_TIMEOUT).await {
        if Core::current().now() >= last_attempt || broken::is(Broken::BackOffTakenForSilence) {
            return false;
        }
        sleep(DIAL_BACKOFF_FIRST).await;
    }
    true
}

/// Names the writer of a shard with sections, and waits until it has the lease. Naming the holder ends a hand-over.
async fn choose_writer(
    control: &Control,
    shard: ShardId,
    to: Option<NodeId>,
    until: Nanos,
) -> Result<(), DutyError> {
    let group = &control.group;
    let machine = control.group.machine();
    let lease = LeaseId::writer(shard);
    let catch_up = || group.read_barrier(until.since(Core::current().now()));
    let refused = |why: String| DutyError::Refused { why };
    let to = match to {
        Some(to) => to,
        None => {
            let offers = gather_offers(&control.duties, |_| true).await;
            let best = choice(&control.duties, &machine.borrow(), shard, &offers).best();
            best.map_err(|why| {
                refused(format!("{why}; {}", why.remedy(shard).text(control.parts.problems.tools())))
            })?
        }
    };
    let is_member = machine.borrow().node(to).is_some();
    if is_member && !answers_soon(control, to, until).await {
        return Err(refused(format!("node {to} does not answer")));
    }
    let _else_the_commit_fails = catch_up().await;
    name_successor(control, lease, to, until).await?;
    catch_up().await.map_err(|_| DutyError::OutcomeUnknown)?;
    let has_ended = || (machine.borrow().next_writer(shard) != Some(to)).then_some(());
    deadline(until, group.changed().until(has_ended)).await.map_err(|_| DutyError::HandOverWaits)?;
    let has_lease = machine.borrow().holder(lease) == Some(to);
    has_lease.then_some(()).ok_or_else(|| refused(format!("the hand-over to node {to} was withdrawn")))
}

/// Returns the shards for buckets. A leader confirms it if there are none.
pub(crate) async fn bucket_shards(control: &Control, within: Nanos) -> Result<Vec<ShardId>, DutyError> {
    let group = &control.group;
    let machine = control.group.machine();
    if machine.borrow().bucket_shards().is_empty() {
        group.read_barrier(within).await.map_err(|_| DutyError::NoLeader { last: group.leader() })?;
    }
    Ok(machine.borrow().bucket_shards().to_vec())
}

/// Returns the shards for buckets. Proposes these, if this node knows none.
pub(crate) async fn fix_bucket_shards(
    control: &Control,
    shards: Vec<ShardId>,
    within: Nanos,
) -> Result<Vec<ShardId>, DutyError> {
    let until = Core::current().now().plus(within);
    let machine = control.group.machine();
    let fixed = || Some(machine.borrow().bucket_shards().to_vec()).filter(|fixed| !fixed.is_empty());
    if fixed().is_none() {
        gate::pass(&control.group, until).await?;
        // A node that starts tells the cluster its engines' directories at the same time.
        let own = control.group.node();
        let assigned = &control.parts.assigned;
        let sections = control.parts.duties.sections();
        let are_told = || {
            let state = machine.borrow();
            let is_told = |shard: ShardId| {
                let is_assigned =
                    state.assignments_of(shard).iter().any(|one| one.node == own && one.is_requested);
                (is_assigned || !assigned.contains(&shard))
                    && (state.sections(shard).contains(&own) || !sections.contains(&shard))
            };
            (state.shards().all(is_told) || fixed().is_some()).then_some(())
        };
        deadline(until, control.group.changed().until(are_told))
            .await
            .map_err(|_| DutyError::OutcomeUnknown)?;
        commit_current(
            &control.group,
            &|| (CommandFormat::V11, CommandV11::BucketShards(shards.clone()).encode()),
            until,
        )
        .await?;
    }
    deadline(until, control.group.changed().until(fixed)).await.map_err(|_| DutyError::OutcomeUnknown)
}

/// Names a standby as the next writer of a shard with sections, unless one is named. Waits until that has the lease.
async fn give_way(control: &Control, shard: ShardId, until: Nanos) -> Result<(), DutyError> {
    let group = &control.group;
    let machine = control.group.machine();
    let lease = LeaseId::writer(shard);
    let offers = gather_offers(&control.duties, |_| true).await;
    let seen = machine.borrow().lease(lease).epoch;
    let holder = machine.borrow().holder(lease);
    let standby = choice(&control.duties, &machine.borrow(), shard, &offers).standby();
    let is_named = machine.borrow().successor(lease).is_some();
    match standby {
        _ if holder != Some(group.node()) => return Ok(()),
        _ if is_named => {}
        None => return Ok(()),
        Some(to) => {
            let change = LeaseChange { lease, to, seen, way: Way::HandOver { is_chosen: false } };
            commit_current(&control.group, &|| lease_command(vec![change]), until).await?;
        }
    }
    let has_ended = || (machine.borrow().lease(lease).epoch != seen).then_some(());
    deadline(until, group.changed().until(has_ended)).await.map_err(|_| DutyError::HandOverWaits)
}
