//! Status of a node as plain values, for status pages, metrics, and the command line's JSON.

use super::registrar::RegistrarStatus;
use super::status_counters::{
    CheckpointStatus, LagStatus, ProposalStatus, RateStatus, TransferStatus, TransportStatus,
};
use crate::base::stats::Sent;

/// Status of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeStatus {
    /// Number of the node.
    pub node: u64,
    /// Id of the cluster, in hexadecimal.
    pub cluster: String,
    /// Incarnation of the node's data root, in hexadecimal.
    pub incarnation: String,
    /// Address at which peers reach the node.
    pub address: String,
    /// Whether every shard is ready.
    pub ready: bool,
    /// Reasons why the node is not ready.
    pub not_ready: Vec<String>,
    /// The node's cores.
    pub cores: Vec<CoreStatus>,
    /// Raft groups that the node is a member of.
    pub groups: Vec<GroupStatus>,
    /// Shards of the node.
    pub shards: Vec<ShardStatus>,
    /// Members of the cluster, and other nodes that are still in a group.
    pub members: Vec<MemberStatus>,
    /// Connections with other nodes, of all cores.
    pub connections: Vec<ConnectionStatus>,
    /// Limits of bytes per second: first both directions of the node, then those of shards that have a limit.
    pub rates: Vec<RateStatus>,
}

/// Status of one core.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CoreStatus {
    /// Number of the core, from 0.
    pub core: u16,
    /// I/O backend of the core: `io_uring`, or `threads` if the host refuses io_uring.
    pub backend: String,
    /// Runtime that drives the core: `pinned` for a thread of its own, `tokio-uring` or `glommio`. Empty if an older
    /// node reports.
    pub host: String,
    /// Release of the kernel.
    pub kernel: String,
    /// Capabilities that the core has looked for.
    pub findings: Vec<FindingStatus>,
    /// Implementation of SHA-256 in use.
    pub digest: String,
    /// Number of buffers in the core's slab.
    pub buffers: u16,
    /// Number of free buffers.
    pub buffers_free: u16,
    /// Number of buffers that are registered with the ring: all, or none if the system refused it. A finding has the
    /// reason.
    pub buffers_registered: u16,
    /// Size of each buffer.
    pub buffer_bytes: u64,
    /// Payload sent since the node started, on all of the core's connections, including closed ones.
    pub sent: Sent,
    /// Counters of the core's connections.
    pub transport: TransportStatus,
}

/// Status of a connection with another node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ConnectionStatus {
    /// Core that owns the connection.
    pub core: u16,
    /// Number of the other node.
    pub node: Option<u64>,
    /// Address of the other node.
    pub address: String,
    /// Class of the connection: `control` or `bulk`.
    pub class: String,
    /// Whether this node dialled the connection. A call-back counts on neither side.
    pub dialled: bool,
    /// Number of open streams.
    pub streams: u64,
    /// Congestion control in force. `None` if the system does not tell it.
    pub congestion: Option<String>,
    /// Way in which large payload in buffers is sent: `zero-copy` or `copy`. Payload in the page cache is sent by
    /// reference.
    pub send_path: String,
    /// Reason why payload is copied. Empty if it is not copied.
    pub send_path_why: String,
    /// Payload sent on the connection.
    pub sent: Sent,
    /// Last measured round trip of a ping, in microseconds.
    pub round_trip_micros: Option<u64>,
}

/// Capability of a core's ring.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FindingStatus {
    /// Name of the capability.
    pub name: String,
    /// Whether the capability is in use.
    pub in_use: bool,
    /// Figure of the capability, or its replacement and what to change.
    pub note: String,
}

/// Status of a Raft group on one node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupStatus {
    /// Number of the group. Group 0 is the cluster's, and shard s has group s + 1.
    pub group: u32,
    /// Role of the node: `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub role: String,
    /// Current term.
    pub term: u64,
    /// Known leader. `None` if the leader has been silent for long, and on a leader that gets no answers from a quorum.
    pub leader: Option<u64>,
    /// Voters as last committed. During an unfinished change, these are the voters before the change and after it.
    pub voters: Vec<u64>,
    /// Highest committed log index.
    pub committed: u64,
    /// Highest applied log index.
    pub applied: u64,
    /// Number of calls refused since the node started, because a peer made them in another node's name.
    pub foreign_calls: u64,
}

/// Status of a shard on one node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShardStatus {
    /// Number of the shard.
    pub shard: u32,
    /// Whether the shard is ready. A ready shard meets all of these conditions:
    /// - Its group has a leader, and the group's log works on this node.
    /// - Since this start, a leader has said what is committed, and all of that is installed here.
    /// - Everything is installed that was committed 5 to 10 seconds ago. A put on its way may take longer.
    /// - No segment is damaged, and fetches do not wait for space on the disk.
    pub ready: bool,
    /// Number of segments in the shard's manifest.
    pub segments: u64,
    /// Bytes of these segments.
    pub bytes: u64,
    /// Number of proposers' sessions in the manifest: one for each node that has proposed.
    pub sessions: u64,
    /// Proposed watermark, as a log index.
    pub proposed: u64,
    /// Committed watermark, as a log index.
    pub committed: u64,
    /// Applied watermark, as a log index.
    pub applied: u64,
    /// Installed watermark, as a log index.
    pub installed: u64,
    /// Number of segments in the manifest that are not installed here.
    pub missing: u64,
    /// Number of segments that are installed here and damaged.
    pub damaged: u64,
    /// Number of fetches in progress.
    pub fetching: u64,
    /// Segments that no source could serve yet.
    pub unavailable: Vec<UnavailableStatus>,
    /// Reason why nothing is fetched at present, if that is so.
    pub paused: Option<String>,
    /// Payload bytes received since the node started, with those of small files in the log.
    pub bytes_fetched: u64,
    /// Number of these bytes that other cores of the node have received and written.
    pub bytes_lent: u64,
    /// Payload bytes served since the node started.
    pub bytes_served: u64,
    /// Number of these bytes that belong to segments which this node was still fetching.
    pub bytes_relayed: u64,
    /// Number of chunks that arrived with a wrong digest and were fetched again, since the node started.
    pub chunks_refetched: u64,
    /// Number of proposals refused since the node started, because a peer made them in another node's session.
    pub foreign_proposals: u64,
    /// Whether content bypasses the page cache where that is worth it. False if this is not configured, or was refused
    /// once.
    pub direct: bool,
    /// Whether this is configured, by `direct` under `[transfer]`.
    pub direct_asked: bool,
    /// Whether engines' files are kept by hard links. False if a link was refused: the files are then held open
    /// instead.
    pub links: bool,
    /// Lag of the shard on this node.
    pub lag: LagStatus,
    /// Counters of the shard's transfers.
    pub transfers: TransferStatus,
    /// Counters of this node's own proposals.
    pub proposals: ProposalStatus,
    /// State of the node's registrar for the shard.
    pub registrar: RegistrarStatus,
    /// Number of segments that the manifest no longer has and whose files still exist here. They are in their grace
    /// time or pinned.
    pub leaving: u64,
    /// Counters of the shard's checkpoints.
    pub checkpoints: CheckpointStatus,
}

/// Segment that no source could serve yet.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnavailableStatus {
    /// Id of the segment.
    pub segment: String,
    /// Reason at the last attempt.
    pub reason: String,
    /// Time for which the segment is unavailable, in seconds.
    pub seconds: u64,
}

/// Member of the cluster, as one node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MemberStatus {
    /// Number of the member.
    pub node: u64,
    /// Address at which peers reach the member. Empty for a member that is leaving.
    pub address: String,
    /// Incarnation of the member's data root, in hexadecimal. Empty while the cluster group has not recorded it.
    pub incarnation: String,
    /// Role of the member: `voter`, `promotable` until it votes, `non_voter`, or `leaving` while a group still has a
    /// removed member. Empty before the cluster is founded.
    pub role: String,
    /// Whether the member votes in the cluster group.
    pub voter: bool,
    /// Group memberships of the member, in the order of the groups.
    pub seats: Vec<SeatStatus>,
}

/// Membership of a node in one Raft group, as last committed.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SeatStatus {
    /// Number of the group. Group 0 is the cluster's, and shard s has group s + 1.
    pub group: u32,
    /// Whether the member votes. During an unfinished change, this includes voters before the change and after it.
    pub voter: bool,
    /// Log index up to which the member has installed the shard, as far as it has announced it.
    pub installed: Option<u64>,
    /// Way in which the member gets the leader's entries: `log`, `snapshot` or `diverged`. `None` unless the reporting
    /// node leads the group.
    pub way: Option<String>,
}

/// Segment of a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SegmentStatus {
    /// Id of the segment: log index and ordinal.
    pub segment: String,
    /// Path of the segment in the shard's directory.
    pub path: String,
    /// Size of the segment.
    pub bytes: u64,
    /// Root of the segment's digest tree, in hexadecimal.
    pub root: String,
    /// SHA-256 of the whole segment, in hexadecimal, if it was given.
    pub sha256: Option<String>,
    /// Node that registered the segment.
    pub origin: u64,
    /// Number of contents that the path has had, this one included.
    pub version: u32,
    /// Whether the verified segment is on the node that was asked.
    pub here: bool,
    /// Labels that the engine gave, as names and values.
    pub labels: Vec<(String, String)>,
}

/// Page of a manifest, in the order of paths.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SegmentPage {
    /// Segments of the page.
    pub segments: Vec<SegmentStatus>,
    /// Path after which the next page begins. `None` at the end.
    pub next: Option<String>,
}
