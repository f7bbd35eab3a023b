//! Report on the whole cluster. Every node can gather it: the node asks all members, and takes the judgement of their
//! health from the leader.

use std::collections::BTreeMap;

use super::member_report::reports;
use super::offers::gather_offers;
use super::problems::problems_of;
use super::vacancy::{shown_leases, vacancy};
use crate::base::ids::{GroupId, Nanos, NodeId, ShardId};
use crate::node::control::question::MemberReport;
use crate::node::state::control::{Control, Presence};
use crate::node::state::duty_keeper::Verdict;
use crate::shard::types::duties::{ClusterMember, ClusterReport, EngineStats, LeaseStatus};
use crate::state::cluster::{Capability, ClusterState, Lease, LeaseId, LeaseKind, Node, Offers, Role};
use crate::uring::Core;

/// Gathers the report. Returns an empty one before the cluster is founded.
pub(crate) async fn report_cluster(control: &Control) -> ClusterReport {
    let reports = reports(&control.duties, |_| true).await;
    let mut problems = problems_of(&control.duties, reports.keys().copied()).await;
    let offers = gather_offers(&control.duties, |node| reports.contains_key(&node)).await;
    let leader = control.group.live_leader();
    let heard = control.heard.borrow().clone();
    let machine = control.group.machine();
    let state = machine.borrow();
    let verdicts = leader.and_then(|leader| reports.get(&leader)).map(|report| &report.verdicts);
    let verdicts: BTreeMap<u64, &Verdict> =
        verdicts.into_iter().flatten().map(|verdict| (verdict.node, verdict)).collect();
    let committed = committed(&reports);
    let members = state.nodes().map(|member| {
        let id = member.record.id;
        let known = Known {
            report: reports.get(&id),
            verdict: verdicts.get(&id.0).copied(),
            presence: heard.get(&id),
            is_leader: leader == Some(id),
        };
        let told = problems.remove(&id);
        let tells_problems = told.is_some();
        let problems = told.unwrap_or_default();
        ClusterMember { tells_problems, problems, ..member_of(&state, member, &known, &committed) }
    });
    let members: Vec<ClusterMember> = members.collect();
    let warnings = warnings(&state, &members);
    ClusterReport {
        cluster: state.cluster().map(|id| id.to_string()).unwrap_or_default(),
        node: control.parts.config.node.0,
        leader: leader.map(|leader| leader.0),
        level: state.level().0,
        members,
        leases: LeaseKind::ALL.map(|kind| lease_of(&state, kind.into())).to_vec(),
        shard_leases: shard_leases(&state, &reports, &offers),
        bucket_shards: state.bucket_shards().iter().map(|shard| shard.0).collect(),
        warnings,
    }
}

/// Facts about a member from different sources.
struct Known<'a> {
    report: Option<&'a MemberReport>,
    verdict: Option<&'a Verdict>,
    presence: Option<&'a Presence>,
    is_leader: bool,
}

/// Returns the highest committed index of each shard's group that any member reports.
fn committed(reports: &BTreeMap<NodeId, MemberReport>) -> BTreeMap<u32, u64> {
    let mut committed = BTreeMap::new();
    for group in reports.values().flat_map(|report| &report.groups).filter(|group| group.group > 0) {
        let highest = committed.entry(group.group).or_insert(0);
        *highest = group.committed.max(*highest);
    }
    committed
}

fn member_of(
    state: &ClusterState,
    member: &Node,
    known: &Known<'_>,
    committed: &BTreeMap<u32, u64>,
) -> ClusterMember {
    let record = &member.record;
    let (plan, _) = state.duties().plan(record.id);
    let (health, state_seconds) = health(known);
    let state_name = match health {
        "healthy" if plan.is_drained => "leaving",
        "healthy" if record.role == Role::Promotable => "joining",
        health => health,
    };
    let writer = state.duties().lease(LeaseKind::Writer);
    let may_write = plan.duty.can(Capability::Ingest) && plan.priority > 0;
    let writer = match state.holder(LeaseKind::Writer) {
        _ if !writer.is_on() => "",
        Some(holder) if holder == record.id => "primary",
        _ if may_write => "standby",
        _ => "",
    };
    let report = known.report;
    let groups = |report: &MemberReport| report.groups.clone();
    let groups = report.map(groups).unwrap_or_default();
    let behind = groups.iter().filter(|group| group.group > 0).map(|group| {
        committed.get(&group.group).map_or(0, |committed| committed.saturating_sub(group.installed))
    });
    ClusterMember {
        node: record.id.0,
        name: record.name.clone(),
        address: record.address.clone(),
        client_address: report.map(|report| report.client_address.clone()).unwrap_or_default(),
        role: record.role.to_string(),
        duty: plan.duty.to_string(),
        priority: plan.priority,
        zone: plan.zone,
        state: state_name.to_owned(),
        is_drained: plan.is_drained && state.departing().all(|node| node != record.id),
        state_seconds,
        silent_millis: known.verdict.map(|verdict| verdict.silent_millis),
        writer: writer.to_owned(),
        is_compactor: state.holder(LeaseKind::Compactor) == Some(record.id),
        leads: groups.iter().filter(|group| group.leads).map(|group| group.group).collect(),
        lag: report.map(|_| behind.sum()),
        version: report.map(|report| report.version.clone()),
        disk_free: report.map(|report| report.disk_free),
        disk_total: report.map(|report| report.disk_total),
        started_at: report.map(|report| report.started_at),
        joined_at: member.joined.0,
        tells_problems: false,
        problems: Vec::new(),
        engine: report.map(|report| EngineStats::from_array(report.stats)).unwrap_or_default(),
    }
}

/// Returns the health of a member, and since when in seconds. A member that has just answered is healthy. Otherwise the
/// leader judges, and without a leader this node's connections do.
fn health(known: &Known<'_>) -> (&'static str, u64) {
    let now = Core::current().now();
    let heard_for = known.presence.map(|presence| now.since(presence.since).0 / Nanos::SECOND.0);
    let judged = known.verdict.map(|verdict| {
        let name = match verdict.health {
            1 => "healthy",
            2 => "unhealthy",
            3 => "dead",
            _ => "unknown",
        };
        (name, verdict.since_millis / 1000)
    });
    match judged {
        Some(judged) => judged,
        None if known.report.is_some() || known.is_leader => ("healthy", heard_for.unwrap_or(0)),
        None if known.presence.is_some_and(|presence| !presence.is_heard) => {
            ("unhealthy", heard_for.unwrap_or(0))
        }
        None => ("unknown", heard_for.unwrap_or(0)),
    }
}

fn shard_leases(
    state: &ClusterState,
    reports: &BTreeMap<NodeId, MemberReport>,
    offers: &Offers,
) -> Vec<LeaseStatus> {
    let mut is_led = vec![false; state.shards().count()];
    for group in reports.values().flat_map(|report| &report.groups).filter(|group| group.leads) {
        let shard = GroupId(group.group).shard();
        shard
            .and_then(|shard| is_led.get_mut(shard.0 as usize))
            .into_iter()
            .for_each(|is_led| *is_led = true);
    }
    let status = |(id, shard): (LeaseId, ShardId)| {
        let vacancy =
            vacancy(state, id, shard, offers, &|node| reports.contains_key(&node)).map(|(why, _)| why);
        let leaderless = (!is_led[shard.0 as usize]).then(|| "the shard has no leader".to_owned());
        LeaseStatus { vacancy: vacancy.or(leaderless), ..lease_of(state, id) }
    };
    shown_leases(state).into_iter().map(status).collect()
}

fn lease_of(state: &ClusterState, id: LeaseId) -> LeaseStatus {
    let Lease { rule, epoch, .. } = *state.lease(id);
    LeaseStatus {
        lease: id.kind.to_string(),
        mode: rule.mode.to_string(),
        holder: state.holder(id).map(|holder| holder.0),
        epoch,
        successor: state.successor(id).map(|node| node.0),
        silence_millis: rule.silence_millis,
        cool_down_millis: rule.cool_down_millis,
        hand_over_millis: rule.hand_over_millis,
        shard: id.shard.map(|shard| shard.0),
        has_own_rule: state.has_own_rule(id),
        vacancy: None,
    }
}

fn warnings(state: &ClusterState, members: &[ClusterMember]) -> Vec<String> {
    let mut warnings = Vec::new();
    let is_silent = |member: &ClusterMember| !member.is_available() && member.state != "leaving";
    for kind in LeaseKind::ALL.into_iter().filter(|kind| state.duties().lease(*kind).is_on()) {
        match state.holder(kind) {
            None => warnings.push(format!("no node holds the {kind} lease")),
            Some(holder) if members.iter().any(|one| one.node == holder.0 && is_silent(one)) => {
                warnings.push(format!("node {holder} holds the {kind} lease and does not answer"));
            }
            Some(_) => {}
        }
    }
    let has_duties = members.iter().any(|member| member.duty != "standalone");
    let compactors =
        members.iter().filter(|member| matches!(member.duty.as_str(), "compactor" | "standalone"));
    let compactors: Vec<String> = compactors.map(|member| member.node.to_string()).collect();
    if has_duties && compactors.is_empty() {
        warnings.push("no node has a duty that includes compaction".to_owned());
    }
    if has_duties && compactors.len() > 1 && !state.duties().lease(LeaseKind::Compactor).is_on() {
        warnings.push(format!(
            "nodes {} may all compact at the same time; switch the compactor lease on",
            compactors.join(", ")
        ));
    }
    warnings
}
