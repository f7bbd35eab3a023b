//! Membership changes by an operator. A change is committed in the cluster group, and every group then follows it by
//! itself (`reconcile.rs`).

use std::net::SocketAddr;

use super::found::life_of;
use crate::base::ids::{Nanos, NodeId};
use crate::node::control::cluster_rpc::{NoOutcome, propose};
use crate::node::control::duties::change::change_duties;
use crate::node::control::keys::{has_plain_links, known_keys};
use crate::node::control::level::check_newcomer;
use crate::node::control::placing::vacate::{catch_up, member_error, vacate};
use crate::node::state::control::Control;
use crate::node::state::gate;
use crate::raft::Member;
use crate::shard::types::copies::{CopyReport, RemovalOptions};
use crate::shard::types::duties::{DutyChange, PlanChange};
use crate::shard::types::members::{MemberError, MemberRole};
use crate::state::cluster::{Command, NodeRecord, Outcome, Refusal, Role};
use crate::uring::{Core, deadline};

/// Time for the commit of a removal, if the question about the node's copies has used the time-out up.
const COMMIT_TIME: Nanos = Nanos::from_secs(2);
/// Largest number of files that the log names after a removal. The caller gets all of them.
const LOGGED_MAX: usize = 100;

/// Change of the cluster's members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberChange {
    /// Adds a node.
    Add(NodeId, SocketAddr, MemberRole),
    /// Gives a node another role.
    Role(NodeId, MemberRole),
    /// Removes a node.
    Remove(NodeId),
}

/// Commits a membership change. Commits nothing if the leader confirms that the membership is as requested.
pub(crate) async fn change_members(
    control: &Control,
    change: MemberChange,
    within: Nanos,
) -> Result<(), MemberError> {
    let until = Core::current().now().plus(within);
    if let MemberChange::Remove(leaving) = change {
        return match Box::pin(remove_member(control, leaving, RemovalOptions::default(), within)).await {
            Err(MemberError::CopiesNeeded { report, .. }) if report.moving > 0 => {
                Err(MemberError::HoldsShards { node: leaving, shards: report.moving as usize })
            }
            done => done.map(drop),
        };
    }
    wait_for_groups(control, until).await?;
    commit(control, change, until).await?;
    // Adding a node cancels a removal that has not been completed.
    if let MemberChange::Add(added, ..) = change
        && control.group.machine().borrow().departing().any(|id| id == added)
    {
        let stays = DutyChange::Plan(added, PlanChange::Drained(false));
        Box::pin(change_duties(control, stays, within)).await.map_err(member_error)?;
    }
    Ok(())
}

/// Removes a node once its copies may go, and returns the report on them.
pub(crate) async fn remove_member(
    control: &Control,
    leaving: NodeId,
    options: RemovalOptions,
    within: Nanos,
) -> Result<CopyReport, MemberError> {
    let until = Core::current().now().plus(within);
    wait_for_groups(control, until).await?;
    let report = Box::pin(vacate(control, leaving, options, until)).await?;
    let until = until.max(Core::current().now().plus(within.min(COMMIT_TIME)));
    commit(control, MemberChange::Remove(leaving), until).await?;
    for file in report.at_risk.iter().chain(&report.lost).take(LOGGED_MAX) {
        tracing::warn!(node = %leaving, "a node was removed; {file}");
    }
    Ok(report)
}

/// Refuses a newcomer to which the secrets would travel in plain, unless the operator has allowed that.
async fn check_link_for_keys(
    control: &Control,
    newcomer: SocketAddr,
    until: Nanos,
) -> Result<(), MemberError> {
    if !has_plain_links(control, Some(newcomer)) || control.parts.engine_facts.allows_plain_keys() {
        return Ok(());
    }
    catch_up(control, until).await?;
    if known_keys(control).by_id.is_empty() {
        return Ok(());
    }
    let why = "the secrets of the cluster's access keys would travel unencrypted; set `tls = \"require\"` on all \
               nodes, or `s3.plain_beyond_loopback = true` on this one where the network is trusted";
    Err(MemberError::Refused { why: why.to_owned() })
}

async fn commit(control: &Control, change: MemberChange, until: Nanos) -> Result<(), MemberError> {
    gate::pass(&control.group, until).await.map_err(member_error)?;
    // A removal has caught up before it checked the copies, and must not meet a node that was added since.
    let mut is_current = matches!(change, MemberChange::Remove(_));
    loop {
        // This node's state may be outdated. The leader then answers `Stale`.
        let (seen, wished) = {
            let machine = control.group.machine();
            let state = machine.borrow();
            state.cluster().ok_or(MemberError::NotFounded)?;
            let known = match change {
                MemberChange::Add(id, ..) | MemberChange::Role(id, _) | MemberChange::Remove(id) => {
                    state.node(id)
                }
            };
            (state.nodes_changed(), wished(change, known.map(|known| &known.record))?)
        };
        let command = match wished {
            PlannedChange::Nothing if is_current => return Ok(()),
            PlannedChange::Nothing => {
                Box::pin(catch_up(control, until)).await?;
                is_current = true;
                continue;
            }
            PlannedChange::Gone(id) => Command::RemoveNode { node: id, seen },
            PlannedChange::Known(record) => Command::SetNode { record, seen },
            PlannedChange::New(..) if control.parts.founding.is_alone() => {
                return Err(MemberError::FoundsAlone);
            }
            PlannedChange::New(id, address, role) => {
                Box::pin(check_link_for_keys(control, address, until)).await?;
                control.admission.expect(id, address);
                let life = life_of(control, id, || address, until).await;
                let checked = match life {
                    Ok(incarnation) => {
                        let member = Member { address: address.to_string(), incarnation };
                        let promised = check_newcomer(&control.group, id, &member).await;
                        promised.map(|()| incarnation).map_err(|why| why.to_string())
                    }
                    Err(why) => Err(why.to_string()),
                };
                control.admission.expect_no_more(id);
                if control.group.machine().borrow().node(id).is_some() {
                    continue;
                }
                let incarnation = checked.map_err(|why| MemberError::Unreachable { node: id, why })?;
                let name = format!("node-{id}");
                let address = address.to_string();
                let record = NodeRecord { id, name, address, admin_address: None, incarnation, role };
                Command::SetNode { record, seen }
            }
        };
        match propose(control, &command, until).await {
            Ok(Outcome::Applied | Outcome::Unchanged) => return Ok(()),
            Ok(Outcome::Refused(Refusal::Stale { changed })) => {
                let applied = control
                    .group
                    .changed()
                    .until(|| (control.group.machine().borrow().nodes_changed() >= changed).then_some(()));
                if deadline(until, applied).await.is_err() {
                    return Err(MemberError::OutcomeUnknown);
                }
            }
            Ok(Outcome::Refused(Refusal::LastVoter)) => return Err(MemberError::LastVoter),
            Ok(Outcome::Refused(why)) => return Err(MemberError::Refused { why: why.to_string() }),
            Err(NoOutcome::NoLeader { last }) => return Err(MemberError::NoLeader { last }),
            Err(NoOutcome::Unknown) => return Err(MemberError::OutcomeUnknown),
            Err(NoOutcome::Stopped) => return Err(MemberError::Stopped),
        }
    }
}

/// Waits until the shards' groups are founded. The first node may be about to found them with the present members.
async fn wait_for_groups(control: &Control, until: Nanos) -> Result<(), MemberError> {
    let as_founded = {
        let machine = control.group.machine();
        let state = machine.borrow();
        state.is_as_founded().then(|| state.shards().count())
    };
    if let Some(shards) = as_founded {
        let founded = deadline(until, control.admission.founded(shards)).await;
        founded.map_err(|_| MemberError::NoLeader { last: control.group.leader() })?;
    }
    Ok(())
}

/// Command that a change requires.
#[derive(Clone, PartialEq, Eq, Debug)]
enum PlannedChange {
    Nothing,
    Gone(NodeId),
    Known(NodeRecord),
    New(NodeId, SocketAddr, Role),
}

fn wished(change: MemberChange, known: Option<&NodeRecord>) -> Result<PlannedChange, MemberError> {
    let with_role = |record: &NodeRecord, role: MemberRole| match (role, record.role) {
        (MemberRole::Voter, Role::Voter | Role::Promotable) | (MemberRole::NonVoter, Role::NonVoter) => {
            PlannedChange::Nothing
        }
        (role, _) => PlannedChange::Known(NodeRecord { role: recorded(role), ..record.clone() }),
    };
    match (change, known) {
        (MemberChange::Add(id, address, role), None) => Ok(PlannedChange::New(id, address, recorded(role))),
        (MemberChange::Add(node, address, _), Some(record)) if record.address != address.to_string() => {
            Err(MemberError::OtherAddress { node, address: record.address.clone() })
        }
        (MemberChange::Add(_, _, role) | MemberChange::Role(_, role), Some(record)) => {
            Ok(with_role(record, role))
        }
        (MemberChange::Role(node, _), None) => Err(MemberError::Unknown { node }),
        (MemberChange::Remove(_), None) => Ok(PlannedChange::Nothing),
        (MemberChange::Remove(node), Some(_)) => Ok(PlannedChange::Gone(node)),
    }
}

/// Returns the role to record for a node that is to have `role` from now on.
fn recorded(role: MemberRole) -> Role {
    match role {
        MemberRole::Voter => Role::Promotable,
        MemberRole::NonVoter => Role::NonVoter,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::Incarnation;

    fn record(role: Role) -> NodeRecord {
        NodeRecord {
            id: NodeId(4),
            name: "node-4".to_owned(),
            address: "10.0.0.4:7400".to_owned(),
            admin_address: None,
            incarnation: Incarnation([4; 16]),
            role,
        }
    }

    #[test]
    fn a_member_change_plans_only_the_steps_that_are_missing() {
        let address: SocketAddr = "10.0.0.4:7400".parse().expect("an address");
        let other: SocketAddr = "10.0.0.5:7400".parse().expect("an address");
        let add = |address, role| MemberChange::Add(NodeId(4), address, role);
        let voter = MemberRole::Voter;
        let non_voter = MemberRole::NonVoter;
        let known = |role| Ok(PlannedChange::Known(record(role)));
        let nothing = Ok(PlannedChange::Nothing);
        let node = NodeId(4);
        assert_eq!(
            wished(add(address, voter), None),
            Ok(PlannedChange::New(node, address, Role::Promotable))
        );
        assert_eq!(
            wished(add(address, non_voter), None),
            Ok(PlannedChange::New(node, address, Role::NonVoter))
        );
        for role in [Role::Voter, Role::Promotable] {
            assert_eq!(wished(add(address, voter), Some(&record(role))), nothing, "it comes, or is there");
            assert_eq!(wished(add(address, non_voter), Some(&record(role))), known(Role::NonVoter));
        }
        assert_eq!(
            wished(MemberChange::Role(node, voter), Some(&record(Role::NonVoter))),
            known(Role::Promotable)
        );
        assert_eq!(wished(MemberChange::Role(node, voter), None), Err(MemberError::Unknown { node }));
        let address = "10.0.0.4:7400".to_owned();
        let moved = Err(MemberError::OtherAddress { node, address });
        assert_eq!(wished(add(other, voter), Some(&record(Role::Voter))), moved);
        assert_eq!(wished(MemberChange::Remove(node), None), nothing);
        assert_eq!(
            wished(MemberChange::Remove(node), Some(&record(Role::Voter))),
            Ok(PlannedChange::Gone(node))
        );
    }
}
