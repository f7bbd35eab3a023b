//! Metrics of the node: its cores, connections, limits, Raft groups and problems.

use std::fmt::Display;

use super::family::{Family, Label, Read, Samples, counter, gauge};
use crate::base::problems::ProblemKind;
use crate::shard::types::status::{ConnectionStatus, CoreStatus, NodeStatus};
use crate::shard::types::status_counters::{RateStatus, WorkStatus};

const ROLES: [&str; 5] = ["leader", "follower", "candidate", "learner", "stopped"];

pub(super) const FAMILIES: &[Family] = &[
    // The node.
    gauge(
        "ringway_build_info",
        "The version that runs, as a label of a 1.",
        Read::Each(|_, out| out.put(&[("version", &env!("CARGO_PKG_VERSION"))], 1)),
    ),
    gauge(
        "ringway_node_info",
        "Always 1; its labels name the node, the cluster and the incarnation of the data root.",
        Read::Each(|node, out| {
            let cluster = &node.cluster;
            let incarnation = &node.incarnation;
            out.put(&[("node", &node.node), ("cluster", cluster), ("incarnation", incarnation)], 1);
        }),
    ),
    gauge("ringway_node_ready", "1 if every shard is ready.", Read::Node(|node| node.ready.into())),
    gauge(
        "ringway_node_not_ready_reasons",
        "Reasons why the node is not ready; its status has them in words.",
        Read::Node(|node| node.not_ready.len() as u64),
    ),
    gauge(
        "ringway_cluster_level",
        "Level that the cluster has agreed on.",
        Read::Level(|level, out| out.put(&[], level.level.into())),
    ),
    gauge(
        "ringway_supported_level",
        "Highest level of the cluster that this version supports.",
        Read::Level(|level, out| out.put(&[], level.supported.into())),
    ),
    gauge(
        "ringway_level_held_back",
        "1 for each member that holds the level of the cluster back.",
        Read::Level(|level, out| {
            level.held_back_by.iter().for_each(|low| out.put(&[("member", &low.node)], 1));
        }),
    ),
    // Its cores.
    gauge(
        "ringway_core_info",
        "What drives a core and what it runs on, as labels of a 1.",
        Read::Each(|node, out| {
            for CoreStatus { core, backend, host, kernel, digest, .. } in &node.cores {
                let labels = [("backend", backend), ("host", host), ("kernel", kernel), ("digest", digest)];
                let labels = labels.map(|(name, value)| (name, value as &dyn Display));
                out.put(&[&[("core", core as &dyn Display)], &labels[..]].concat(), 1);
            }
        }),
    ),
    gauge(
        "ringway_core_capability",
        "1 if the core uses what was looked for on this host.",
        Read::Each(|node, out| {
            for core in &node.cores {
                for finding in &core.findings {
                    let labels: [(_, &dyn Display); 2] =
                        [("core", &core.core), ("capability", &finding.name)];
                    out.put(&labels, finding.in_use.into());
                }
            }
        }),
    ),
    gauge("ringway_core_buffers", "Buffers of the core.", Read::Core(|core| core.buffers.into())),
    gauge(
        "ringway_core_buffers_free",
        "Buffers of the core that are free.",
        Read::Core(|core| core.buffers_free.into()),
    ),
    gauge(
        "ringway_core_buffers_registered",
        "Buffers of the core that are registered with its ring.",
        Read::Core(|core| core.buffers_registered.into()),
    ),
    gauge("ringway_core_buffer_bytes", "Size of a buffer.", Read::Core(|core| core.buffer_bytes)),
    // Its connections.
    gauge(
        "ringway_connections",
        "Connections with other nodes, by class and by the way that payload in buffers leaves.",
        Read::Each(connections),
    ),
    gauge(
        "ringway_peer_round_trip_seconds",
        "Time from a ping to its answer; the longest of the connections with the peer.",
        Read::Each(round_trips),
    )
    .in_parts(1_000_000),
    counter(
        "ringway_transport_events_total",
        "Connections begun, refused and cut, by what happened.",
        Read::Each(|node, out| {
            for core in &node.cores {
                for event in &core.transport.events {
                    out.put(&[("core", &core.core), ("event", &event.what)], event.count);
                }
            }
        }),
    ),
    counter(
        "ringway_transport_frames_total",
        "Frames by direction.",
        Read::Each(|node, out| {
            both_ways(node, out, |core| (core.transport.frames_in, core.transport.frames_out))
        }),
    ),
    counter(
        "ringway_transport_control_bytes_total",
        "Bytes of heads, bodies and tags by direction.",
        Read::Each(|node, out| {
            both_ways(node, out, |core| (core.transport.control_bytes_in, core.transport.control_bytes_out));
        }),
    ),
    counter(
        "ringway_transport_payload_bytes_total",
        "Bytes of payload by direction.",
        Read::Each(|node, out| {
            both_ways(node, out, |core| (core.transport.payload_bytes_in, core.transport.payload_bytes_out));
        }),
    ),
    counter(
        "ringway_sent_bytes_total",
        "Bytes of payload sent, by the way that they took: out of the page cache by reference, zero-copy, copied, or \
         copied by the kernel after all.",
        Read::Each(|node, out| {
            for core in &node.cores {
                let sent = core.sent;
                let ways = [
                    ("reference", sent.bytes_by_reference),
                    ("zero_copy", sent.bytes_zero_copy),
                    ("copy", sent.bytes_copied),
                    ("kernel_copy", sent.bytes_copied_by_kernel),
                ];
                ways.iter().for_each(|(way, bytes)| out.put(&[("core", &core.core), ("way", way)], *bytes));
            }
        }),
    ),
    counter(
        "ringway_zero_copy_sends_total",
        "Zero-copy sends that have ended.",
        Read::Core(|core| core.sent.zero_copy_sends),
    ),
    counter(
        "ringway_zero_copy_sends_copied_total",
        "Zero-copy sends of which the kernel has reported that it copied.",
        Read::Core(|core| core.sent.zero_copy_sends_copied),
    ),
    // Limits in bytes per second, of the node and of those shards that have one. Only a shard's limit carries a number.
    gauge(
        "ringway_rate_limit_bytes_per_second",
        "The limit of bytes a second; 0 for none.",
        Read::Each(rates),
    ),
    counter(
        "ringway_rate_passed_bytes_total",
        "Bytes that passed while there was a limit, by what they were moved for.",
        Read::Each(|node, out| works(node, out, |work| work.bytes)),
    ),
    counter(
        "ringway_rate_waits_total",
        "Chunks that had to wait for a limit.",
        Read::Each(|node, out| works(node, out, |work| work.waits)),
    ),
    counter(
        "ringway_rate_waited_seconds_total",
        "For how long chunks waited for a limit, all together.",
        Read::Each(|node, out| works(node, out, |work| work.waited_millis)),
    )
    .in_parts(1000),
    counter(
        "ringway_rate_held_back_seconds_total",
        "For how long any chunk waited for a limit.",
        Read::Each(|node, out| works(node, out, |work| work.held_back_millis)),
    )
    .in_parts(1000),
    // Raft groups: group 0 is the cluster's, and shard s has group s + 1.
    gauge(
        "ringway_group_role",
        "1 for the role that this node has in the group, 0 for the others.",
        Read::Each(|node, out| {
            for group in &node.groups {
                let is = |role: &str| u64::from(group.role == role);
                ROLES.iter().for_each(|role| out.put(&[("group", &group.group), ("role", role)], is(role)));
            }
        }),
    ),
    gauge("ringway_group_term", "The current term.", Read::Group(|group| group.term)),
    gauge(
        "ringway_group_leader_known",
        "1 if this node knows a leader of the group.",
        Read::Group(|group| group.leader.is_some().into()),
    ),
    gauge(
        "ringway_group_leader_node",
        "The number of the node that leads; 0 if none is known.",
        Read::Group(|group| group.leader.unwrap_or_default()),
    ),
    gauge(
        "ringway_group_voters",
        "Voters as last committed.",
        Read::Group(|group| group.voters.len() as u64),
    ),
    gauge("ringway_group_committed_index", "Log index committed.", Read::Group(|group| group.committed)),
    gauge("ringway_group_applied_index", "Log index applied.", Read::Group(|group| group.applied)),
    counter(
        "ringway_group_foreign_calls_total",
        "Calls refused because a peer made them in another node's name.",
        Read::Group(|group| group.foreign_calls),
    ),
    // Its problems.
    gauge(
        "ringway_problems",
        "Problems of the node, by kind. `ringway status` names them.",
        Read::Problems(|problems, out| {
            for kind in ProblemKind::ALL {
                let of_kind = problems.iter().filter(|problem| problem.kind == *kind);
                out.put(&[("kind", kind)], of_kind.map(|problem| problem.count).sum());
            }
        }),
    ),
    // Encryption of its connections.
    gauge(
        "ringway_certificate_end_timestamp_seconds",
        "Time at which the node's certificate ends, in seconds since 1970. Missing if it has none.",
        Read::Access(|access, out| access.certificate_ends.iter().for_each(|end| out.put(&[], *end))),
    ),
    gauge(
        "ringway_plain_connections",
        "Connections without TLS of a node that has a certificate.",
        Read::Access(|access, out| out.put(&[], access.plain.len() as u64)),
    ),
];

const CLASSES: [&str; 2] = ["control", "bulk"];
const SEND_PATHS: [&str; 2] = ["zero-copy", "copy"];

/// Writes the number of connections per core, class and send path. Combinations without a connection are written as 0,
/// because a query does not read a missing sample as 0.
pub(super) fn connections(node: &NodeStatus, out: &mut Samples<'_>) {
    for core in &node.cores {
        for (class, path) in CLASSES.iter().flat_map(|class| SEND_PATHS.iter().map(move |path| (class, path)))
        {
            let is_one =
                |of: &&ConnectionStatus| of.core == core.core && of.class == *class && of.send_path == *path;
            let count = node.connections.iter().filter(is_one).count() as u64;
            out.put(&[("core", &core.core), ("class", class), ("send_path", path)], count);
        }
    }
}

pub(super) fn round_trips(node: &NodeStatus, out: &mut Samples<'_>) {
    let mut longest = std::collections::BTreeMap::new();
    for connection in &node.connections {
        if let (Some(peer), Some(micros)) = (connection.node, connection.round_trip_micros) {
            let time = longest.entry((peer, &connection.class)).or_insert(micros);
            *time = micros.max(*time);
        }
    }
    for ((peer, class), micros) in longest {
        out.put(&[("peer", &peer), ("class", class)], micros);
    }
}

/// Returns the scope of a limit: `node`, or the number of a shard.
fn scope(rate: &RateStatus) -> String {
    rate.shard.map_or_else(|| "node".to_owned(), |shard| shard.to_string())
}

/// Writes the value of each limit. The value is 0 if there is no limit.
pub(super) fn rates(node: &NodeStatus, out: &mut Samples<'_>) {
    for rate in &node.rates {
        let of = scope(rate);
        let labels: [Label<'_>; 2] = [("of", &of), ("direction", &rate.direction)];
        out.put(&labels, rate.bytes_per_second.unwrap_or_default());
    }
}

/// Writes the payload that passed each limit, by the kind of work that moved it.
pub(super) fn works(node: &NodeStatus, out: &mut Samples<'_>, read: fn(&WorkStatus) -> u64) {
    for rate in &node.rates {
        let of = scope(rate);
        for work in &rate.works {
            let labels: [Label<'_>; 3] = [("of", &of), ("direction", &rate.direction), ("work", &work.work)];
            out.put(&labels, read(work));
        }
    }
}

pub(super) fn both_ways(node: &NodeStatus, out: &mut Samples<'_>, read: fn(&CoreStatus) -> (u64, u64)) {
    for core in &node.cores {
        let (came, left) = read(core);
        out.put(&[("core", &core.core), ("direction", &"in")], came);
        out.put(&[("core", &core.core), ("direction", &"out")], left);
    }
}
