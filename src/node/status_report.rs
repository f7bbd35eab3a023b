//! Report of a core: its own state, and that of its connections, groups and shards.

use std::collections::BTreeMap;

use super::status_gather::CoreReport;
use crate::base::ids::{GroupId, Incarnation, LogIndex, Nanos, NodeId};
use crate::base::limits::UNAVAILABLE_SHOWN_MAX;
use crate::base::problems::ProblemKind;
use crate::net::transport::{ConnectionInfo, SendPath};
use crate::node::state::core_node::CoreNode;
use crate::raft::{Group, GroupRole, Machine, Member, bridge};
use crate::shard::Shard;
use crate::shard::types::status::{
    ConnectionStatus, CoreStatus, FindingStatus, GroupStatus, MemberStatus, SeatStatus, ShardStatus,
    UnavailableStatus,
};
use crate::shard::types::status_counters::{
    LagStatus, ProposalStatus, RateStatus, TransferStatus, TransportStatus, millis,
};
use crate::uring::{Core, REGISTERED_BUFFERS};

/// Returns the report of the current core.
pub(crate) fn core(node: &CoreNode) -> CoreReport {
    let connections = node.transport.connections();
    let mut report = CoreReport {
        core: core_status(node),
        connections: connections.into_iter().map(|info| connection(node.parts.index, info)).collect(),
        groups: Vec::new(),
        shards: Vec::new(),
        members: members(node),
        not_ready: outside_of_cluster(node),
        rates: Vec::new(),
    };
    if let Some(control) = &node.control {
        report.rates = node.parts.limits.figures().into_iter().map(RateStatus::from).collect();
        report.groups.push(group(GroupId::CLUSTER, &control.group));
        report.not_ready.extend(log_not_ready(GroupId::CLUSTER, &control.group));
        if node.parts.problems.has(ProblemKind::DiskHangs) {
            report.not_ready.push("a disk does not answer".to_owned());
        }
    }
    let is_placed = |id| node.admission.placement().is_none_or(|now| now.runs(node.parts.config.node, id));
    let unopened = node.shards.unopened().into_iter().filter(|(id, _)| is_placed(*id));
    report.not_ready.extend(unopened.map(|(id, why)| format!("shard {id} cannot be opened: {why}")));
    for shard in node.shards.values() {
        report.groups.push(group(shard.id().group(), shard.group()));
        let mut status = shard_status(&shard);
        let not_ready = not_ready(&shard, &status);
        status.ready = not_ready.is_empty();
        report.not_ready.extend(not_ready.into_iter().filter(|_| !node.gives_up(shard.id())));
        report.shards.push(status);
    }
    report
}

/// Returns the reasons why the node is no working member of a cluster.
pub(super) fn outside_of_cluster(node: &CoreNode) -> Vec<String> {
    let mut reasons = Vec::new();
    if let Some(told) = node.generation.left_behind() {
        reasons.push(format!(
            "the cluster was recovered on node {} without this node; restart this node, and it joins the cluster",
            told.node
        ));
    }
    if let Some(control) = &node.control {
        if control.group.machine().borrow().cluster().is_none() {
            let why = match node.generation.problems().is_empty() {
                true => format!("no cluster yet: {}", node.parts.founding.remedy()),
                false => "the cluster has not admitted this node yet".to_owned(),
            };
            reasons.push(why);
        } else if !control.group.machine().borrow().is_lifted() {
            reasons.push(super::state::gate::NOT_LIFTED.to_owned());
        }
        let own = node.parts.config.node;
        if node.admission.placement().is_some_and(|placement| !placement.nodes.contains_key(&own)) {
            reasons.push("the cluster has removed this node".to_owned());
        }
        reasons.extend(other_shards(node));
    }
    reasons
}

fn core_status(node: &CoreNode) -> CoreStatus {
    let core = Core::current();
    let probe = core.probe();
    let findings = probe.findings.iter().map(|finding| FindingStatus {
        name: finding.name.to_owned(),
        in_use: finding.in_use,
        note: finding.note.clone(),
    });
    CoreStatus {
        core: node.parts.index,
        backend: probe.backend.to_owned(),
        host: node.parts.host.to_owned(),
        kernel: probe.kernel.clone(),
        findings: findings.collect(),
        digest: node.parts.kernel.name().to_owned(),
        buffers: core.slab().count(),
        buffers_free: u16::try_from(core.slab().free()).unwrap_or(u16::MAX),
        buffers_registered: if probe.uses(REGISTERED_BUFFERS) { core.slab().count() } else { 0 },
        buffer_bytes: core.slab().buffer_bytes() as u64,
        sent: node.transport.stats().sent.get(),
        transport: TransportStatus::from(node.transport.stats()),
    }
}

fn connection(core: u16, info: ConnectionInfo) -> ConnectionStatus {
    let send_path_why = match info.send_path {
        SendPath::ZeroCopy => String::new(),
        SendPath::Copy(why) => why.to_string(),
    };
    ConnectionStatus {
        core,
        node: info.peer.node.map(|node| node.0),
        address: info.address.to_string(),
        class: info.class.to_string(),
        dialled: info.peer.dialled && !info.is_called_back,
        streams: info.streams as u64,
        congestion: info.congestion,
        send_path: info.send_path.to_string(),
        send_path_why,
        sent: info.sent,
        round_trip_micros: info.round_trip.map(|time| time.0 / 1000),
    }
}

fn group<M: Machine>(id: GroupId, group: &Group<M>) -> GroupStatus {
    let at = group.watermarks();
    GroupStatus {
        group: id.0,
        role: at.role.name().to_owned(),
        term: at.term.0,
        leader: group.live_leader().map(|node| node.0),
        voters: group.voters().into_keys().map(|node| node.0).collect(),
        committed: at.committed.0,
        applied: at.applied.0,
        foreign_calls: group.figures().foreign_calls,
    }
}

fn shard_status(shard: &Shard) -> ShardStatus {
    let at = shard.watermarks();
    let machine = shard.group().machine();
    let segments = machine.borrow().live_len() as u64;
    let bytes = machine.borrow().live_bytes();
    let sessions = machine.borrow().sessions().count() as u64;
    let now = Core::current().now();
    let transfers = shard.replication.transfers(UNAVAILABLE_SHOWN_MAX);
    let stats = shard.stats();
    let paths = shard.store().disk.paths();
    let lag = LagStatus::new(at.committed.0 - at.installed.0, &transfers, now);
    let mut counted = TransferStatus::new(stats, &transfers, now);
    for peer in &mut counted.peers {
        peer.installed = shard.replication.installed_at(NodeId(peer.node)).map(|index| index.0);
        peer.aside_millis = millis(shard.replication.aside(NodeId(peer.node)));
    }
    ShardStatus {
        shard: shard.id().0,
        ready: false,
        segments,
        bytes,
        sessions,
        proposed: at.proposed.0,
        committed: at.committed.0,
        applied: at.applied.0,
        installed: at.installed.0,
        missing: transfers.missing,
        damaged: transfers.damaged,
        fetching: transfers.in_flight,
        unavailable: transfers
            .unavailable
            .into_iter()
            .map(|lost| UnavailableStatus {
                segment: lost.id.to_string(),
                reason: lost.failure.word().to_owned(),
                seconds: now.since(lost.since).0 / Nanos::SECOND.0,
            })
            .collect(),
        paused: transfers.paused.then(|| "the disk is full; fetching resumes when there is room".to_owned()),
        bytes_fetched: stats.bytes_fetched.get(),
        bytes_lent: stats.bytes_lent.get(),
        bytes_served: stats.bytes_served.get(),
        bytes_relayed: stats.bytes_relayed.get(),
        chunks_refetched: stats.chunks_refetched.get(),
        foreign_proposals: shard.proposals.foreign_proposals(),
        direct: paths.direct,
        direct_asked: paths.direct_asked,
        links: paths.links,
        lag,
        transfers: counted,
        proposals: ProposalStatus::from(shard.proposals.stats()),
        registrar: shard.registrar().status(Core::current().wall()),
        leaving: shard.leaving(),
        checkpoints: shard.commits.checkpoints().into(),
    }
}

/// Returns a message if the cluster has another number of shards than this node is configured for.
pub(super) fn other_shards(node: &CoreNode) -> Option<String> {
    let found = node.admission.placement()?.shards;
    let configured = node.parts.config.shards;
    (found != configured).then(|| {
        format!("the cluster has {found} shards, this node is configured for {configured}; start it empty")
    })
}

/// Returns a message if the log of a group does not accept entries or gives no vote.
pub(super) fn log_not_ready<M: Machine>(id: GroupId, group: &Group<M>) -> Option<String> {
    let figures = group.figures();
    if figures.watermarks.role == GroupRole::Stopped {
        return Some(format!(
            "group {id} has stopped on this node; its log tells why, a restart recovers it"
        ));
    }
    if group.is_log_lost() {
        return Some(format!(
            "group {id}: this node has lost its log; it takes no part until the group's leader admits a new one"
        ));
    }
    if group.lacks_entries() {
        return Some(format!(
            "group {id}: the log lacks entries that it had acknowledged; this node gives no vote until it has them"
        ));
    }
    let waits = figures.log.waits_for_room;
    waits.then(|| format!("group {id}: the disk is full; its log goes on when there is room"))
}

/// Returns the reasons why a shard is not ready.
fn not_ready(shard: &Shard, status: &ShardStatus) -> Vec<String> {
    let id = shard.id();
    let mut why: Vec<_> = log_not_ready(id.group(), shard.group()).into_iter().collect();
    if shard.group().live_leader().is_none() {
        why.push(format!("shard {id} has no leader"));
    }
    let overdue = shard.replication.overdue();
    match overdue {
        None => why.push(format!("shard {id} has not heard yet from its leader what is committed")),
        Some(overdue) if status.applied < overdue.due.0 => {
            why.push(format!("shard {id} has applied {} of {} committed", status.applied, status.committed));
        }
        Some(_) => {}
    }
    if let Some(paused) = &status.paused {
        why.push(format!("shard {id}: {paused}"));
    }
    if let Some(overdue) = overdue.filter(|overdue| overdue.missing > 0) {
        let missing = overdue.missing;
        let segments = if missing == 1 { "segment" } else { "segments" };
        why.push(format!("shard {id}: {missing} {segments} missing"));
    }
    if let missing @ 1.. = shard.replication.overdue_tails() {
        why.push(format!(
            "shard {id}: {missing} growing {} missing",
            if missing == 1 { "file" } else { "files" }
        ));
    }
    if status.damaged > 0 {
        let segments = if status.damaged == 1 { "segment" } else { "segments" };
        why.push(format!("shard {id}: {} {segments} damaged", status.damaged));
    }
    why
}

/// Returns the members of the cluster, each with its memberships in the groups of this core.
fn members(node: &CoreNode) -> Vec<MemberStatus> {
    let mut members: BTreeMap<NodeId, MemberStatus> = match node.admission.placement() {
        Some(placement) => {
            let placed = placement.nodes.iter().map(|(id, placed)| {
                let address = placed.address.to_string();
                let life = placed.life.to_string();
                (*id, member(*id, address, life, placed.role.to_string()))
            });
            placed.collect()
        }
        // Before the cluster is founded, the members are those of the configuration.
        None => {
            let first = node.addresses.borrow();
            let first = first
                .iter()
                .map(|(id, address)| (*id, member(*id, address.to_string(), String::new(), String::new())));
            first.collect()
        }
    };
    let mut sit = |id: NodeId, life: Incarnation, seat: SeatStatus| {
        let leaving = || member(id, String::new(), life.to_string(), "leaving".to_owned());
        members.entry(id).or_insert_with(leaving).seats.push(seat);
    };
    if let Some(control) = &node.control {
        seats(&control.group, |_| None).into_iter().for_each(|(id, life, seat)| sit(id, life, seat));
    }
    for shard in node.shards.values() {
        let installed = |id| shard.replication.installed_at(id).map(|index| index.0);
        seats(shard.group(), installed).into_iter().for_each(|(id, life, seat)| sit(id, life, seat));
    }
    members.into_values().collect()
}

/// Returns the status of each member in a group, with the member's node id and incarnation.
fn seats<M: Machine>(
    group: &Group<M>,
    installed: impl Fn(NodeId) -> Option<u64>,
) -> Vec<(NodeId, Incarnation, SeatStatus)> {
    let voters = group.voters();
    let figures = group.figures();
    let first = LogIndex(figures.purged.index.0 + 1);
    let way = |id: &NodeId| {
        let matched = figures.matched.get(id).filter(|_| figures.watermarks.role == GroupRole::Leader)?;
        Some(bridge(*matched, first, figures.last.index).name().to_owned())
    };
    let seat = |(id, known): (NodeId, Member)| {
        let voter = voters.contains_key(&id);
        let way = way(&id);
        (id, known.incarnation, SeatStatus { group: group.id().0, voter, installed: installed(id), way })
    };
    group.agreed_members().into_iter().map(seat).collect()
}

fn member(node: NodeId, address: String, incarnation: String, role: String) -> MemberStatus {
    MemberStatus { node: node.0, address, incarnation, role, voter: false, seats: Vec::new() }
}
