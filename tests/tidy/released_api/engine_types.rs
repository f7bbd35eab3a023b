//! Fields and variants of the types of `ringway::engine` at level 1.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::time::Duration;

use ringway::config::ConfigError;
use ringway::engine::*;
use ringway::ids::{ClusterId, Digest, GroupId, Incarnation, LogIndex, Nanos, NodeId, SegmentId, ShardId};

numbers! {
    Ticket(u64)
}

structs! {
    Sent {
        bytes_by_reference: u64, bytes_zero_copy: u64, bytes_copied_by_kernel: u64, bytes_copied: u64,
        zero_copy_sends: u64, zero_copy_sends_copied: u64,
    }
    Adopted {
        from: NodeId, incarnation: Incarnation, shards: Vec<(ShardId, Option<LogIndex>)>,
        aside: Vec<PathBuf>,
    }
    Ask { durability: Durability, timeout: Nanos }
    Committed { index: LogIndex, segments: Vec<SegmentId>, landed: u32, replicas: u32, reached: bool }
    Sealed {
        path: String, flat: Option<Digest>, tier: u8, labels: Vec<(String, String)>, facts: Option<Facts>,
    }
    ActiveFile { file: PathBuf, path: String, how: How }
    Checkpointed { committed: Committed, files: usize, linked: usize, bytes_copied: u64 }
    Frozen { files: Vec<ActiveFile>, deleted: Vec<String> }
    Check { name: String, standing: Standing, found: String, change: String }
    DoctorError { dir: PathBuf, errno: _ }
    NoSuchShard { shard: ShardId, count: u32 }
    Event { cursor: EventCursor, applied: LogIndex, segment: Option<EventSegment>, what: What }
    EventCursor { life: u64, number: u64 }
    EventSegment { id: SegmentId, path: String }
    CheckpointStatus { made: u64, failed: u64, expired: u64, frozen_micros_max: u64 }
    CountStatus { what: String, count: u64 }
    HistogramStatus { bounds_micros: Vec<u64>, counts: Vec<u64>, sum_micros: u64 }
    LagStatus { entries: u64, bytes: u64, millis: u64 }
    PeerStatus {
        node: u64, installed: Option<u64>, bytes_fetched: u64, bytes_served: u64, landed: u64, failed: u64,
        chunks_refetched: u64, set_aside: u64, aside_millis: u64,
    }
    ProposalStatus { outcomes: Vec<CountStatus>, commit: HistogramStatus }
    RateStatus {
        shard: Option<u32>, direction: String, bytes_per_second: Option<u64>, works: Vec<WorkStatus>,
    }
    TransferStatus {
        planned: u64, planned_already: u64, held_already: u64, own: u64, linked: u64, bytes_linked: u64,
        left_out: u64, landed: u64, landing: HistogramStatus, failed: Vec<CountStatus>,
        refused: Vec<CountStatus>, no_source: u64, queued: u64, unavailable: u64, unavailable_millis: u64,
        bytes_refetched: u64, chunks_reused: u64, chunks_lent: u64, chunks_together: u64, walk: WalkStatus,
        peers: Vec<PeerStatus>,
    }
    TransportStatus {
        events: Vec<CountStatus>, frames_in: u64, frames_out: u64, control_bytes_in: u64,
        control_bytes_out: u64, payload_bytes_in: u64, payload_bytes_out: u64,
    }
    WalkStatus {
        walks: u64, entries: u64, held: u64, found: u64, missing: u64, unavailable: u64, began_millis: u64,
        ended_millis: u64,
    }
    WorkStatus {
        work: String, share: u8, bytes: u64, waits: u64, waited_millis: u64, held_back_millis: u64,
    }
    GuestNode { engine: Reply<Engine, OpenError>, cores: Vec<GuestCore> }
    Segment { id: SegmentId, path: String, bytes: u64, file: File }
    PullOptions {
        address: SocketAddr, dest: PathBuf, delete: bool, wait_for_space: bool, cores: Option<NonZeroU16>,
    }
    PullProgress {
        segments: u64, segments_done: u64, bytes: u64, bytes_done: u64, waits_for_space: bool,
        waits_for_source: bool,
    }
    PullReport {
        segments: u64, bytes: u64, bytes_fetched: u64, bytes_lent: u64, bytes_reused: u64,
        chunks_refetched: u64, skipped: u64, removed: u64, seconds: f64,
    }
    RefusedChange { ticket: Ticket, path: String, why: String }
    RegistrarStatus {
        enqueued: u64, applied: u64, refused: u64, errors: u64, full: u64, depth: u64, bytes: u64,
        oldest_millis: Option<u64>,
    }
    Rejoining { before: Incarnation, now: Incarnation, aside: Vec<(GroupId, PathBuf)> }
    ServeOptions { dir: PathBuf, listen: SocketAddr, cache: Option<PathBuf> }
    DigestProgress { segments: u64, segments_done: u64, bytes: u64, bytes_done: u64 }
    ConnectionStatus {
        core: u16, node: Option<u64>, address: String, class: String, dialled: bool, streams: u64,
        congestion: Option<String>, send_path: String, send_path_why: String, sent: Sent,
        round_trip_micros: Option<u64>,
    }
    CoreStatus {
        core: u16, backend: String, host: String, kernel: String, findings: Vec<FindingStatus>,
        digest: String, buffers: u16, buffers_free: u16, buffers_registered: u16, buffer_bytes: u64,
        sent: Sent, transport: TransportStatus,
    }
    FindingStatus { name: String, in_use: bool, note: String }
    GroupStatus {
        group: u32, role: String, term: u64, leader: Option<u64>, voters: Vec<u64>, committed: u64,
        applied: u64, foreign_calls: u64,
    }
    MemberStatus {
        node: u64, address: String, incarnation: String, role: String, voter: bool, seats: Vec<SeatStatus>,
    }
    NodeStatus {
        node: u64, cluster: String, incarnation: String, address: String, ready: bool,
        not_ready: Vec<String>, cores: Vec<CoreStatus>, groups: Vec<GroupStatus>, shards: Vec<ShardStatus>,
        members: Vec<MemberStatus>, connections: Vec<ConnectionStatus>, rates: Vec<RateStatus>,
    }
    SeatStatus { group: u32, voter: bool, installed: Option<u64>, way: Option<String> }
    SegmentPage { segments: Vec<SegmentStatus>, next: Option<String> }
    SegmentStatus {
        segment: String, path: String, bytes: u64, root: String, sha256: Option<String>, origin: u64,
        version: u32, here: bool, labels: Vec<(String, String)>,
    }
    ShardStatus {
        shard: u32, ready: bool, segments: u64, bytes: u64, sessions: u64, proposed: u64, committed: u64,
        applied: u64, installed: u64, missing: u64, damaged: u64, fetching: u64,
        unavailable: Vec<UnavailableStatus>, paused: Option<String>, bytes_fetched: u64, bytes_lent: u64,
        bytes_served: u64, bytes_relayed: u64, chunks_refetched: u64, foreign_proposals: u64, direct: bool,
        direct_asked: bool, links: bool, lag: LagStatus, transfers: TransferStatus,
        proposals: ProposalStatus, registrar: RegistrarStatus, leaving: u64, checkpoints: CheckpointStatus,
    }
    UnavailableStatus { segment: String, reason: String, seconds: u64 }
    AllSynced { synced: Vec<(ShardId, Synced)>, failed: Vec<(ShardId, SyncError)> }
    Synced { due: LogIndex, snapshot: Option<LogIndex>, landed: u64, bytes_fetched: u64 }
    Facts { bytes: u64, inode: u64, modified: i128 }
    Found { path: String, facts: Facts }
    Skipped { path: String, why: SkipReason }
    Walk { files: Vec<Found>, skipped: Vec<Skipped> }
    Damaged { path: String, why: Damage }
    Verified { segments: u64, bytes: u64, damaged: Vec<Damaged>, inventory_cut: Option<String> }
}

fields! {
    Cut { changes: Vec<Change>, unsealed: Vec<String>, skipped: Vec<Skipped> }
    GuestError { core: u16, error: io::Error }
    PinnedSegment { id: SegmentId, file: PathBuf, bytes: u64 }
    Behind { due: LogIndex, installed: LogIndex, missing: Option<u64>, unavailable: Option<&'static str> }
}

enums! {
    CommitError { Cut(CutError), Change(ChangeError) }
    CutError { Read(io::Error), Restless, TooLarge { changes: usize } }
    SealRule { All, Quiet(Duration), Named(Box<dyn Fn(&str) -> bool + Send>) }
    AdoptError { Root(RootError), Own { node: NodeId } }
    Change { Register(Sealed), Update(Sealed), Delete { path: String, reason: String } }
    Durability { Committed, Landed(u32), LandedQuorum }
    How { Link, Copy { bytes: u64 } }
    Standing { Good, Slower, Bad, Unknown }
    IdentityError {
        OtherCluster { expected: ClusterId, found: ClusterId },
        OtherNode { expected: NodeId, found: NodeId }, OtherShards { expected: u32, found: u32 },
        Copied { node: NodeId }, UnknownVersion { found: u32 }, Damaged { why: &'static str },
        Disk { errno: _ },
    }
    MemberRole { Voter, NonVoter }
    OnDisk { Missing, Fresh, Applied(LogIndex) }
    Lost { Changed, Damaged, Disk }
    RejoinError { Root(RootError), Other { root: PathBuf }, NothingDamaged, NoShard { shard: ShardId } }
    NoAnswer { Stopped, Busy }
    Locator { Id(SegmentId), Path(String) }
    RootError {
        InUse { path: PathBuf }, NoNode { root: PathBuf }, Identity(IdentityError), Ring { why: String },
        Disk { doing: &'static str, path: PathBuf, errno: _ }, Group { path: PathBuf, why: String },
    }
    SkipReason { Symlink, Special, Name }
    Damage {
        Missing, Size { expected: u64, found: u64 }, Content { expected: Digest, found: Digest },
        Inventory { why: String, others: u64 }, Unreadable { why: String },
    }
}

open_enums! {
    ChangeError {
        Path { path: String, why: String }, File { path: String, why: String }, Changed { path: String },
        FlatDiffers { path: String, expected: Digest, found: Digest },
        Refused { ordinal: Option<u32>, why: String }, NoLeader { last: Option<NodeId> }, OutcomeUnknown,
        TooMany, Disk { why: String }, Stopped,
    }
    CheckpointError {
        Freeze { why: String }, LeaseExpired { after: Duration }, Busy, Count { count: usize, most: usize },
        Path { path: String, why: String }, File { path: String, why: String }, Disk { why: String },
        Change(ChangeError), TooMany, Stopped,
    }
    BootstrapError {
        AlreadyFounded, Unreachable { node: NodeId, why: String }, Refused { why: String }, Stopped, Busy,
    }
    EventsError { Gap { now: EventCursor }, Stopped, Busy }
    LocateError { NotFound, NotHere { retry_after_millis: u64 }, File { why: String }, Stopped, Busy }
    OpenError {
        Config(ConfigError), Secret { why: String }, Root { root: PathBuf, why: String },
        Core { why: String }, Listen { address: SocketAddr, why: String },
        Files { path: PathBuf, why: String }, Damaged { path: PathBuf, why: String },
        DiskFull { path: PathBuf, why: String },
    }
    RatesError { Config(ConfigError), NoAnswer(NoAnswer) }
    TransferLeaderError {
        NoSuchGroup, NotLeader { leader: Option<NodeId> }, NotAVoter { node: NodeId }, TimedOut, Stopped,
        Busy,
    }
    WaitError { TimedOut { installed: LogIndex }, Stopped, Busy }
    What {
        Registered, Updated, Deleted { reason: String }, Installed, Damaged, Repaired,
        Unavailable { why: String }, RoleChanged { role: _, leader: Option<NodeId> },
    }
    MemberError {
        NotFounded, Unreachable { node: NodeId, why: String },
        OtherAddress { node: NodeId, address: String }, Unknown { node: NodeId }, LastVoter,
        Refused { why: String }, NoLeader { last: Option<NodeId> }, OutcomeUnknown, Stopped, Busy,
    }
    OnDiskError {
        NoShard(NoSuchShard), Damaged { path: PathBuf, why: String }, Disk { path: PathBuf, why: String },
        Ring { why: String },
    }
    PullError {
        Secret { why: String }, Refused { why: String }, Unreachable { why: String },
        Busy { address: SocketAddr }, List { why: String }, Dest { why: String }, DiskFull,
        Incomplete { count: u64, path: String, why: Lost }, Interrupted, Ring { why: String },
    }
    EnqueueError { Invalid { why: String }, Full, Disk { why: String }, Stopped, Busy }
    ServeError {
        Secret { why: String }, Directory { why: String }, Listen { address: SocketAddr, why: String },
        Ring { why: String },
    }
    SyncError { NoLeader { why: String }, Late(Behind), NotAMember { node: NodeId }, Stopped, Busy }
}
