//! Reports of single members: what this node tells of itself, and the question for the reports of the others.

use std::collections::BTreeMap;

use crate::base::ids::{GroupId, Nanos, NodeId};
use crate::node::control::question::{MemberReport, report_of};
use crate::node::state::core_node::CoreNode;
use crate::node::state::duty_keeper::DutyKeeper;
use crate::node::state::placement::members_of;
use crate::node::state::request::read_core;
use crate::shard::Shard;
use crate::shard::types::duties::GroupReport;
use crate::uring::{Core, Priority};

/// Time-out of a member's answer.
pub(super) const ANSWER_TIMEOUT: Nanos = Nanos::from_millis(300);

/// Asks this node and those of the other members that `is_asked` about themselves. Returns the answers.
pub(super) async fn reports(
    keeper: &DutyKeeper,
    is_asked: impl Fn(NodeId) -> bool,
) -> BTreeMap<NodeId, MemberReport> {
    let own = keeper.group.node();
    let members = members_of(&keeper.group.machine().borrow());
    let asked = members.into_iter().filter(|(node, _)| *node != own && is_asked(*node));
    let asked: Vec<_> = asked
        .map(|(node, member)| {
            let group = keeper.group.clone();
            Core::current().spawn(Priority::Urgent, async move {
                (node, report_of(&group, (node, &member), ANSWER_TIMEOUT).await)
            })
        })
        .collect();
    let mut reports = BTreeMap::from([(own, own_report(keeper).await)]);
    for one in asked {
        match one.await {
            Some((node, Ok(report))) => drop(reports.insert(node, report)),
            Some((node, Err(error))) => tracing::debug!(%node, error, "a member tells nothing of itself"),
            None => {}
        }
    }
    reports
}

/// Returns what this node tells of itself.
pub(crate) async fn own_report(keeper: &DutyKeeper) -> MemberReport {
    let marks = keeper.group.watermarks();
    let own = GroupReport {
        group: GroupId::CLUSTER.0,
        leads: marks.leader == Some(keeper.group.node()),
        committed: marks.committed.0,
        installed: marks.applied.0,
    };
    let mut groups = vec![own];
    let asked: Vec<_> = keeper.parts.cores.iter().map(|core| read_core(core, shard_groups)).collect();
    for core in asked {
        groups.extend(core.await.unwrap_or_default());
    }
    let space = keeper.root.space().await.ok();
    let (client_address, stats) = keeper.parts.engine_facts.get();
    MemberReport {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        started_at: keeper.started.0 / Nanos::SECOND.0,
        disk_free: space.as_ref().map_or(0, |space| space.available),
        disk_total: space.as_ref().map_or(0, |space| space.total),
        client_address,
        stats: stats.to_array(),
        groups,
        verdicts: keeper.verdicts.borrow().clone(),
    }
}

/// Returns the state of the shards' groups on this core.
fn shard_groups(node: &CoreNode) -> Vec<GroupReport> {
    let group = |shard: Shard| {
        let marks = shard.watermarks();
        let leads = shard.group().live_leader() == Some(node.parts.config.node);
        let committed = marks.committed.0;
        let installed = marks.installed.0;
        GroupReport { group: shard.id().group().0, leads, committed, installed }
    };
    node.shards.values().map(group).collect()
}
