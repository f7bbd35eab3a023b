//! Requests that any thread can send to a core. Each request is one message, and most have a replier for the answer.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use super::placement::{Moved, Placement};
use crate::auth::SecretSet;
use crate::cluster::{Capability, Holders, LogEnd, ReplicaChange};
use crate::config::{ConnectionTimeouts, Rates};
use crate::host::segment_chunks::SegmentChunks;
use crate::ids::{ClusterId, GroupId, LogIndex, Nanos, NodeId, SegmentId, ShardId};
use crate::journal::Facts;
use crate::node::calls::find::{Located, VersionWithEnds, Wanted};
use crate::node::calls::tail::TailRequest;
use crate::node::calls::trash::TrashRequest;
use crate::node::control::membership::change_members::MemberChange;
use crate::node::control::placing::leaders::Offer;
use crate::node::control::placing::question::{MemberShard, PlacingAnswer, PlacingQuestion};
use crate::node::status_gather::StatusAggregator;
use crate::shard::{
    self, Captured, CheckpointPlace, CopyQuestion, CopyVerdict, Event, EventCursor, HeldVersion,
    MissingFiles, Pin,
};
use crate::transfer::{ContentLookup, HelpRequest};
use crate::transport::HandOver;
use crate::types::access::AccessStatus;
use crate::types::change::{Change, ChangeError, ChangeOptions, Committed, Condition};
use crate::types::checkpoint::CheckpointError;
use crate::types::copies::{CopyReport, RemovalOptions};
use crate::types::duties::{
    ClusterEvent, ClusterReport, DutyChange, DutyError, EngineRequest, GroupReport, SendError,
};
use crate::types::error::{
    BootstrapError, EventsError, LocateError, RatesError, TransferLeaderError, ViewError, WaitError,
};
use crate::types::health::{ScrubReport, ShardHealth};
use crate::types::lookup::{FindCursor, FoundSegments, SegmentFilter, SegmentRef};
use crate::types::members::{ClusterLevel, HeardStatus, LevelError, MemberError};
use crate::types::placement::{PlacementChange, PlacementReport};
use crate::types::recovery::LeftBehind;
use crate::types::registrar::{EnqueueError, RefusedChange, RegistrarStatus, Ticket};
use crate::types::reply::{NoAnswer, Replier, Reply, reply};
use crate::types::status::SegmentPage;
use crate::types::sync::{SyncError, Synced};
use crate::uring::{MailSender, SendError as MailError};

/// Request to one core.
pub(crate) enum Request {
    /// Request to a shard of the core.
    Shard(ShardId, ShardRequest),
    /// Request to the cluster group. Only core 0 accepts it.
    Cluster(ClusterRequest),
    /// Adds the state of the core to a status report.
    Status(Arc<StatusAggregator>),
    /// Connection that another core accepted for this one.
    HandOver(Box<HandOver>),
    /// Part of a large segment that another core asks this one to fetch.
    Lend(Box<HelpRequest>),
    /// Asks which content the core's shards hold that another shard of the node lacks.
    Inquire(Box<ContentLookup>),
    /// Placement that the cluster group has agreed on. Core 0 sends it to the others.
    Placement(Arc<Placement>),
    /// Address of a member that has moved. Core 0 sends it to all cores.
    Moved(Moved),
    /// Makes another member the leader of a group.
    TransferLeader {
        /// Group to transfer.
        group: GroupId,
        /// Member that is to lead.
        to: NodeId,
        /// Whether the request is passed on if another node leads.
        asks_leader: bool,
        /// Replier for the caller.
        replier: Replier<Result<(), TransferLeaderError>>,
    },
    /// Returns the state of the core's open shards, for the cluster's leader.
    OpenShards(Replier<Result<Vec<(ShardId, MemberShard)>, NoAnswer>>),
    /// Lets another voter lead a shard's group, if this node leads it and that voter is up to date.
    OfferLead(ShardId, NodeId, Replier<Result<Offer, NoAnswer>>),
    /// Sets new limits of bytes per second. Sent to all cores.
    Rates(Rates, Replier<Result<(), RatesError>>),
    /// Changes the access to the core, or returns its state.
    Access(AccessRequest),
    /// Request about the trash. It goes to core 0.
    Trash(TrashRequest),
    /// Request about the generation of a shard.
    Generation(crate::node::control::recovery::command::GenerationRequest),
    /// The node's data root was empty although the cluster knew the node. Core 0 sends this to all cores.
    RootWasEmpty,
    /// Returns the last entry of each group on the core.
    LogEnds(Replier<Result<Vec<LogEnd>, NoAnswer>>),
    /// Returns the state of the shards' groups on the core.
    Groups(Replier<Result<Vec<GroupReport>, NoAnswer>>),
    /// Returns the warnings of the core's groups for an operator.
    Warnings(Replier<Result<Vec<String>, NoAnswer>>),
    /// Stops serving: the cluster goes on without this node.
    Leave,
    /// Stops everything that the core runs. The answer comes when all of it has stopped.
    Stop(Replier<Result<(), NoAnswer>>),
}

/// Conditions of a batch, and the token with which it must not have been applied yet.
#[derive(Default)]
pub(crate) struct Preconditions {
    pub(crate) conditions: Vec<Condition>,
    pub(crate) token: Option<String>,
}

/// Request to a shard.
pub(crate) enum ShardRequest {
    /// Applies a batch of changes that belongs to a compaction.
    Compact(Preconditions, Vec<Change>, ChangeOptions, Replier<Result<Committed, ChangeError>>),
    /// Applies a batch of changes.
    Change(Preconditions, Vec<Change>, ChangeOptions, Replier<Result<Committed, ChangeError>>),
    /// Returns whether each path is registered.
    AreRegistered(Vec<String>, Nanos, Replier<Result<Vec<bool>, ChangeError>>),
    /// Waits until everything up to an index is installed here.
    WaitInstalled(LogIndex, Nanos, Replier<Result<LogIndex, WaitError>>),
    /// Brings the shard up to date on this node.
    Sync(Nanos, Replier<Result<Synced, SyncError>>),
    /// Waits until another member is up to date.
    SyncMember(NodeId, Nanos, Replier<Result<LogIndex, SyncError>>),
    /// Asks whether a node's copy may go.
    Copies(CopyQuestion, Replier<Result<CopyVerdict, NoAnswer>>),
    /// Returns a page of the manifest.
    Segments(Option<String>, usize, Replier<Result<SegmentPage, NoAnswer>>),
    Find(SegmentFilter, Option<FindCursor>, Replier<Result<FoundSegments, NoAnswer>>),
    /// Returns the location of a segment's verified file, and a pin that keeps the file.
    Pin(SegmentRef, Replier<Result<(Located, Pin), LocateError>>),
    /// Returns the location of a segment's verified file.
    Locate(SegmentRef, Replier<Result<Located, LocateError>>),
    /// Returns the digests of a segment's chunks.
    Chunks(SegmentRef, Replier<Result<SegmentChunks, LocateError>>),
    /// Returns the events after this place, as soon as there is at least one or the time has ended.
    Events(EventCursor, Option<Nanos>, Replier<Result<Vec<Event>, EventsError>>),
    /// Returns the place after the last event.
    EventsNow(Replier<Result<EventCursor, NoAnswer>>),
    /// Request of a view.
    View(ViewRequest),
    /// Request to the shard's registrar.
    Registrar(RegistrarRequest),
    /// Request of a checkpoint.
    Checkpoint(CheckpointRequest),
    /// Request about the health of the shard's segments.
    Health(HealthRequest),
    /// Request about a growing file.
    Tail(TailRequest),
    /// Work of a log.
    Log(LogWork),
}

/// Request about the health of a shard's segments on this node.
pub(crate) enum HealthRequest {
    /// Returns the figures.
    Figures(Replier<Result<ShardHealth, NoAnswer>>),
    /// Reads these segments again, or all, and repairs the damaged ones. Waits at most for this time.
    Scrub(Option<Vec<SegmentRef>>, Nanos, Replier<Result<ScrubReport, LocateError>>),
    /// Returns the location of a segment's file, which is fetched if it is not here. Waits at most for this time.
    Bring(SegmentRef, Nanos, Replier<Result<Located, LocateError>>),
    /// Returns the time of the last verification of each path's segment, if it is here.
    Verified(Vec<String>, Replier<Result<Vec<Option<u64>>, NoAnswer>>),
    /// Returns whether each file is the one that was verified for its path's segment, if that is here.
    Stored(Vec<(String, Facts)>, Replier<Result<Vec<Option<bool>>, NoAnswer>>),
    /// Looks at the file of a segment that could not be opened.
    LookAgain(SegmentId, Replier<Result<(), LocateError>>),
    /// Gives an engine's file its registered content again.
    Restore(String, Replier<Result<bool, LocateError>>),
    /// Gives paths the files that were removed from the directory. Waits at most for this time.
    RestoreMissing(Vec<String>, Nanos, Replier<Result<MissingFiles, LocateError>>),
}

/// Paths of the growing files, and the version of a new view.
type Held = (Vec<String>, Arc<HeldVersion>);

/// Request of a view to a shard.
pub(crate) enum ViewRequest {
    /// Holds a version as soon as there is one. Waits at most for this time.
    Hold(Wanted, Nanos, Box<dyn FnOnce(Result<Held, ViewError>) + Send>),
    /// Holds a partial version, which is current unless the flag allows a stale one. Finds its growing files' ends.
    HoldWithEnds(bool, Nanos, Replier<Result<VersionWithEnds, ViewError>>),
    /// Returns a page of a version.
    Find(Arc<HeldVersion>, SegmentFilter, Option<FindCursor>, Replier<Result<FoundSegments, ViewError>>),
    /// Returns the location of a segment's file in a version.
    Locate(Arc<HeldVersion>, SegmentRef, Replier<Result<Located, LocateError>>),
}

/// Request of a checkpoint to a shard.
pub(crate) enum CheckpointRequest {
    /// Returns the place for the captured files.
    Begin(Replier<Result<CheckpointPlace, CheckpointError>>),
    /// Registers the captured files, and deletes paths.
    Register(Vec<Captured>, Vec<String>, ChangeOptions, Replier<Result<Committed, ChangeError>>),
}

/// Request to a shard's registrar.
pub(crate) enum RegistrarRequest {
    /// Queues a change. Waits for space in the queue for this time, if one is given.
    Enqueue(Change, Option<Nanos>, Replier<Result<Ticket, EnqueueError>>),
    /// Returns the state of the registrar.
    Status(Replier<Result<RegistrarStatus, NoAnswer>>),
    /// Returns the changes after a ticket that were refused.
    Refused(Ticket, Replier<Result<Vec<RefusedChange>, NoAnswer>>),
    /// Waits until the queue is empty, at most for this time.
    Drain(Nanos, Replier<Result<u64, NoAnswer>>),
}

/// Request to the cluster group.
pub(crate) enum ClusterRequest {
    /// Founds the cluster with the members of the configuration. Waits at most for this time.
    Bootstrap(Nanos, Replier<Result<(), BootstrapError>>),
    /// Returns the current placement, after the cluster group has confirmed it.
    Placement(Replier<Result<Arc<Placement>, NoAnswer>>),
    /// Voters of a shard's group, as the replica on this node knows them.
    Voters(GroupId, BTreeSet<NodeId>),
    /// Returns whether each member is heard.
    Heard(Replier<Result<Vec<HeardStatus>, NoAnswer>>),
    /// Suggests another address at which a member may answer.
    Suggest(NodeId, SocketAddr),
    /// Answers when the cluster was recovered without this node.
    LeftBehind(Replier<Result<LeftBehind, NoAnswer>>),
    /// Returns the id of the cluster's founding.
    Founding(Replier<Result<Option<ClusterId>, NoAnswer>>),
    /// Returns the level of the cluster.
    Level(Replier<Result<ClusterLevel, NoAnswer>>),
    /// Raises the level of the cluster.
    RaiseLevel(Nanos, Replier<Result<u32, LevelError>>),
    /// Request about duties and leases.
    Duties(DutyRequest),
    /// Request about the placement of the shards.
    Placing(PlacementRequest),
    /// Changes the members of the cluster.
    Change(MemberChange, Nanos, Replier<Result<(), MemberError>>),
}

/// Request about the placement of the shards.
pub(crate) enum PlacementRequest {
    /// Changes the rules.
    Change(PlacementChange, Nanos, Replier<Result<(), DutyError>>),
    /// Returns the placement, with the moves that follow from the present rules or from changed ones.
    Report(Option<PlacementChange>, Replier<Result<PlacementReport, NoAnswer>>),
    /// Sets or removes an operator's pin of a shard on a node.
    Pin((ShardId, NodeId), bool, Nanos, Replier<Result<(), DutyError>>),
    /// Question of another member.
    Question(PlacingQuestion, Replier<Result<PlacingAnswer, NoAnswer>>),
    /// Says that an operator has made a node the leader of a shard's group.
    Chosen(ShardId, NodeId),
    /// Waits until this node's files have copies elsewhere, at most for this time.
    WaitForCopies(Nanos, Replier<Result<CopyReport, MemberError>>),
    /// Removes a node once its copies may go.
    Remove(NodeId, RemovalOptions, Nanos, Replier<Result<CopyReport, MemberError>>),
    /// Replicas that have reached their next state.
    Progress(Vec<ReplicaChange>),
}

/// Request about duties and leases.
pub(crate) enum DutyRequest {
    /// Changes a plan or a lease.
    Change(DutyChange, Nanos, Replier<Result<(), DutyError>>),
    /// Gathers a report on the whole cluster.
    Report(Replier<Result<ClusterReport, NoAnswer>>),
    /// Returns whether a member answers within this time.
    Check(NodeId, Nanos, Replier<Result<bool, NoAnswer>>),
    /// Returns the first event after a number, as soon as there is one.
    Event(u64, Replier<Result<(u64, ClusterEvent), NoAnswer>>),
    /// Returns the next request of another node's engine, as soon as there is one.
    Next(Replier<Result<EngineRequest, NoAnswer>>),
    /// Returns the next request to read that the program of another node has sent, as soon as there is one.
    NextRead(Replier<Result<EngineRequest, NoAnswer>>),
    /// Sends a request to read to the program of another node.
    ReadAt(NodeId, Vec<u8>, Nanos, Replier<Result<Vec<u8>, SendError>>),
    /// Sends a request to the engine of the first of these nodes that takes it.
    Send(Capability, Vec<NodeId>, Vec<u8>, Nanos, Replier<Result<(NodeId, Vec<u8>), SendError>>),
}

/// Sends a request to a core and returns the reply to come. The call never waits: a full mailbox is answered with
/// `NoAnswer::Busy`.
pub(crate) fn ask<T, E: From<NoAnswer>>(
    core: &MailSender<Request>,
    make: impl FnOnce(Replier<Result<T, E>>) -> Request,
) -> Reply<T, E> {
    let (replier, waiting) = reply();
    match core.try_send(make(replier)) {
        Ok(()) => waiting,
        Err(MailError::Full(_)) => Reply::none(NoAnswer::Busy),
        Err(MailError::Closed(_)) => Reply::none(NoAnswer::Stopped),
    }
}

/// Request about the access to a core.
pub(crate) enum AccessRequest {
    /// Replaces the secrets and certificates.
    Set(SecretSet, Replier<Result<(), NoAnswer>>),
    /// Replaces the time limits of connections.
    Timeouts(ConnectionTimeouts, Replier<Result<(), NoAnswer>>),
    /// Returns the state.
    Status(Replier<Result<AccessStatus, NoAnswer>>),
}

/// Work of a log for the shard's core. The argument is the shard, or the nodes that hold it instead.
pub(crate) type LogWork = Box<dyn FnOnce(Result<shard::Shard, Holders>) + Send>;
