//! Handles that an embedder holds: `Engine` for a node and `Shard` for one of its shards. Both are cheap to clone and
//! usable from any thread and any runtime. A call sends a request to the core that runs the shard or group, and returns
//! the reply to come.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use super::open_verified::open_verified;
use super::stop_signal::StopOnDrop;
use crate::broken::{self, Broken};
use crate::config::{NodeConfig, Rates};
use crate::host::file_owners::FileOwners;
use crate::ids::{ClusterId, GroupId, LogIndex, Nanos, NodeId, SegmentId, ShardId};
use crate::limits::{BOOTSTRAP_TIMEOUT, OPEN_ATTEMPTS_MAX};
use crate::node::open::Opened;
use crate::node::state::duty_board::DutyBoard;
use crate::node::state::generation::LeftBehind;
use crate::node::state::request::{
    ClusterRequest, Located, MemberChange, Preconditions, Request, SegmentRef, ShardRequest, ask,
};
use crate::node::status_gather::StatusAggregator;
use crate::problems::{Problem, ProblemReporter, Problems};
use crate::root::identity;
use crate::root::running::Running;
use crate::shard::{Event, EventCursor, Pin};
use crate::types::change::{Change, ChangeError, ChangeOptions, Committed, NewSegment};
use crate::types::error::{
    BootstrapError, EventsError, LocateError, NoSuchShard, RatesError, TransferLeaderError, WaitError,
};
use crate::types::members::{ClusterLevel, HeardStatus, LevelError, MemberError, MemberRole};
use crate::types::presence::{AbsenceWatch, Presences, ShardError, ShardFailure, ShardPresence};
use crate::types::reply::{NoAnswer, Replier, Reply, reply};
use crate::types::status::{MemberStatus, NodeStatus, SegmentPage};
use crate::types::sync::{AllSynced, SyncError, Synced};
use crate::uring::{MailSender, Pinned, SendError, block_on};

/// Node of a cluster, running in this process. All clones refer to the same node. The node stops when `shut_down` is
/// called or when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Engine(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    config: Arc<NodeConfig>,
    identity: identity::Identity,
    address: std::net::SocketAddr,
    cores: Vec<MailSender<Request>>,
    duties: Arc<DutyBoard>,
    problems: Problems,
    presences: Presences,
    owners: FileOwners,
    hosts: Mutex<Option<(Hosts, Running)>>,
}

/// Threads or executors that drive a node's cores. Dropping the value stops the cores.
#[derive(Debug)]
pub(crate) enum Hosts {
    /// Threads that the node started, one for each core.
    Pinned(Vec<Pinned>),
    /// Executors of the embedder.
    Guests(StopOnDrop),
}

/// Shard of a node.
#[derive(Clone, Debug)]
pub struct Shard {
    id: ShardId,
    core: MailSender<Request>,
    segments: PathBuf,
    pub(crate) duties: Arc<DutyBoard>,
    presence: Arc<ShardPresence>,
}

/// Segment whose verified file is stored on this node.
#[derive(Debug)]
pub struct Segment {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the segment, relative to the shard's directory.
    pub path: String,
    /// Size in bytes.
    pub bytes: u64,
    /// File, open for reading. It stays readable after the segment is deleted or superseded.
    pub file: File,
}

impl Segment {
    pub(crate) fn new(located: Located, file: File) -> Self {
        let Located { id, path, bytes, .. } = located;
        Self { id, path, bytes, file }
    }
}

/// Segment whose file keeps its name for as long as this value exists, even if the segment is deleted meanwhile. An
/// update of the path replaces the file all the same.
#[derive(Debug)]
pub struct PinnedSegment {
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the file.
    pub file: PathBuf,
    /// Size in bytes.
    pub bytes: u64,
    _pin: Pin,
}

impl PinnedSegment {
    pub(crate) fn new(located: Located, directory: &Path, pin: Pin) -> Self {
        let Located { id, path, bytes, .. } = located;
        Self { id, file: directory.join(path), bytes, _pin: pin }
    }
}

impl Engine {
    pub(crate) fn new(
        config: Arc<NodeConfig>,
        Opened { identity, address, presences, owners }: Opened,
        (cores, duties, problems): (Vec<MailSender<Request>>, Arc<DutyBoard>, Problems),
        hosts: Hosts,
    ) -> Self {
        let (running, address) = (Running::on(&config.root), address.unwrap_or(config.listen));
        Self(Arc::new(Shared {
            config,
            identity,
            address,
            cores,
            duties,
            problems,
            presences,
            owners,
            hosts: Mutex::new(Some((hosts, running))),
        }))
    }

    /// Returns the node's configuration.
    #[must_use]
    pub fn config(&self) -> &NodeConfig {
        &self.0.config
    }

    /// Returns the user id and group id that [`Builder::file_owner`](crate::engine::Builder::file_owner) has set.
    #[must_use]
    pub fn file_owner(&self, shard: ShardId) -> (Option<u32>, Option<u32>) {
        self.0.owners.of(shard)
    }

    /// Returns the address on which the node listens. If port 0 is configured, this has the port that the system chose.
    #[must_use]
    pub fn address(&self) -> std::net::SocketAddr {
        self.0.address
    }

    /// Returns a shard of the node.
    ///
    /// # Errors
    /// The cluster has no shard with this number.
    pub fn shard(&self, id: ShardId) -> Result<Shard, NoSuchShard> {
        let count = self.0.config.shards;
        if id.0 >= count {
            return Err(NoSuchShard { shard: id, count });
        }
        let segments = self.0.config.segments_dir(id);
        let duties = Arc::clone(&self.0.duties);
        let presence = Arc::clone(self.0.presences.of(id));
        Ok(Shard { id, core: self.core_of(id.group()).clone(), segments, duties, presence })
    }

    /// Returns all shards of the node.
    pub fn shards(&self) -> impl Iterator<Item = Shard> {
        (0..self.0.config.shards).filter_map(|id| self.shard(ShardId(id)).ok())
    }

    /// Brings all shards of this node up to date, concurrently. A shard that fails does not delay the others.
    pub async fn sync_all(&self, timeout: impl Into<Nanos>) -> AllSynced {
        let timeout = timeout.into();
        let asked: Vec<_> = self.shards().map(|shard| (shard.id(), shard.sync(timeout))).collect();
        let mut all = AllSynced::default();
        for (id, reply) in asked {
            match reply.await {
                Ok(done) => all.synced.push((id, done)),
                Err(SyncError::NotAMember { .. }) => {}
                Err(SyncError::Elsewhere(holders)) if holders.is_away() => {}
                Err(error) => all.failed.push((id, error)),
            }
        }
        all
    }

    /// Returns the mailboxes of the node's cores.
    pub(crate) fn cores(&self) -> &[MailSender<Request>] {
        &self.0.cores
    }

    pub(crate) fn duties(&self) -> &Arc<DutyBoard> {
        &self.0.duties
    }

    pub(crate) fn first_core(&self) -> &MailSender<Request> {
        &self.0.cores[0]
    }

    fn core_of(&self, group: GroupId) -> &MailSender<Request> {
        let core = self.0.config.core_of(group);
        &self.0.cores[usize::from(core)]
    }

    /// Returns the status of the node, its groups, shards and connections.
    pub fn status(&self) -> Reply<NodeStatus> {
        self.gather(|status| status)
    }

    fn gather<T: Send + 'static>(&self, part: fn(NodeStatus) -> T) -> Reply<T> {
        let shared = &self.0;
        let (gathering, waiting) =
            StatusAggregator::new(&shared.config, &shared.identity, shared.address, part);
        for core in &shared.cores {
            match core.try_send(Request::Status(Arc::clone(&gathering))) {
                Ok(()) => {}
                Err(SendError::Full(_)) => return Reply::none(NoAnswer::Busy),
                Err(SendError::Closed(_)) => return Reply::none(NoAnswer::Stopped),
            }
        }
        waiting
    }

    /// Returns the cluster's members, as this node knows them.
    pub fn members(&self) -> Reply<Vec<MemberStatus>> {
        self.gather(|status| status.members)
    }

    /// Returns for each other member whether this node has a connection with it, and since when.
    pub fn heard(&self) -> Reply<Vec<HeardStatus>> {
        ask(&self.0.cores[0], |replier| Request::Cluster(ClusterRequest::Heard(replier)))
    }

    /// Returns warnings for the operator: members that are lost for a group without a leader, and members of another
    /// generation of the cluster. The node may be ready all the same.
    ///
    /// # Errors
    /// The node has stopped, or is busy.
    pub async fn warnings(&self) -> Result<Vec<String>, NoAnswer> {
        let asked: Vec<_> = self.0.cores.iter().map(|core| ask(core, Request::Warnings)).collect();
        let mut warnings = Vec::new();
        for reply in asked {
            warnings.extend(reply.await?);
        }
        Ok(warnings)
    }

    /// Returns everything that waits, is skipped or was given up on this node. The node may be ready all the same.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        if broken::is(Broken::ProblemsHidden) { Vec::new() } else { self.0.problems.list() }
    }

    /// Returns a handle by which the embedding program adds problems of its own to the node's list.
    #[must_use]
    pub fn problem_reporter(&self) -> ProblemReporter {
        self.0.problems.reporter()
    }

    /// Suggests another address of a member, such as one that its host name has now. The node tries it if the member
    /// does not answer at the address that the cluster has agreed on. The handshake proves that the right node answers.
    pub fn suggest_address(&self, member: NodeId, address: std::net::SocketAddr) {
        let suggestion = Request::Cluster(ClusterRequest::Suggest(member, address));
        // A busy node gets the suggestion again later, and a stopped node has no use for it.
        let _not_taken = self.0.cores[0].try_send(suggestion);
    }

    /// Waits until the node learns that the cluster was recovered without it (`ringway recover`). The node has stopped
    /// serving by then. Shut it down and open it again: it joins the cluster with its segments.
    pub fn left_behind(&self) -> Reply<LeftBehind> {
        ask(&self.0.cores[0], |replier| Request::Cluster(ClusterRequest::LeftBehind(replier)))
    }

    /// Returns the random id of the cluster's founding. It outlasts every change of members and every recovery. A
    /// cluster that is founded again from the same configuration has another one. Returns `None` below level 9, and
    /// until this node has learnt the id.
    pub fn founding(&self) -> Reply<Option<ClusterId>> {
        ask(&self.0.cores[0], |replier| Request::Cluster(ClusterRequest::Founding(replier)))
    }

    /// Returns the level of the cluster, and the members that hold it back.
    pub fn level(&self) -> Reply<ClusterLevel> {
        ask(&self.0.cores[0], |replier| Request::Cluster(ClusterRequest::Level(replier)))
    }

    /// Raises the level of the cluster to the highest one that every member's build supports, and returns it. From the
    /// first member's promise on, the data roots refuse older builds. Without this call, the leader raises the level
    /// once every member has run a newer build for a day.
    pub fn raise_level(&self, timeout: impl Into<Nanos>) -> Reply<u32, LevelError> {
        let timeout = timeout.into();
        ask(&self.0.cores[0], |replier| Request::Cluster(ClusterRequest::RaiseLevel(timeout, replier)))
    }

    /// Founds the cluster with the first members of the configuration, all of which have to be up. Call it once, on one
    /// node. Every later call answers `AlreadyFounded`.
    pub fn bootstrap(&self) -> Reply<(), BootstrapError> {
        self.bootstrap_within(BOOTSTRAP_TIMEOUT)
    }

    /// Founds the cluster like `bootstrap`, and waits at most for this time for members that do not answer yet.
    pub fn bootstrap_within(&self, timeout: impl Into<Nanos>) -> Reply<(), BootstrapError> {
        let timeout = timeout.into();
        ask(&self.0.cores[0], |replier| Request::Cluster(ClusterRequest::Bootstrap(timeout, replier)))
    }

    /// Adds the node that runs at this address. Its configuration must list the current members. The node starts as a
    /// learner and fetches all segments. A voter gets its vote as soon as it has installed them.
    ///
    /// The call answers when the change is committed; `members` reports the progress. A member that has this role
    /// already is left unchanged. A member with another role gets this one.
    pub fn add_member(
        &self,
        node: NodeId,
        address: std::net::SocketAddr,
        role: MemberRole,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), MemberError> {
        self.change_members(MemberChange::Add(node, address, role), timeout.into())
    }

    /// Gives a member another role. The call answers when the change is committed; the groups apply it afterwards.
    pub fn set_member_role(
        &self,
        node: NodeId,
        role: MemberRole,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), MemberError> {
        self.change_members(MemberChange::Role(node, role), timeout.into())
    }

    /// Removes a node from the cluster. Nothing happens if the node is not a member. The node first hands over the
    /// leadership of every group that it leads. The call answers when the change is committed; the groups apply it
    /// afterwards. The node's disk is left unchanged, and the node may be added again.
    ///
    /// A node that runs stops taking changes, and the call waits until the other holders have its files. If that takes
    /// longer than the time-out, repeat the call, or cancel the removal with `PlanChange::Drained(false)`.
    /// [`remove_member_with`](Self::remove_member_with) also names the files that are lost with a dead node.
    pub fn remove_member(&self, node: NodeId, timeout: impl Into<Nanos>) -> Reply<(), MemberError> {
        self.change_members(MemberChange::Remove(node), timeout.into())
    }

    fn change_members(&self, change: MemberChange, timeout: Nanos) -> Reply<(), MemberError> {
        let change = |replier| ClusterRequest::Change(change, timeout, replier);
        ask(&self.0.cores[0], |replier| Request::Cluster(change(replier)))
    }

    /// Makes another member the leader of a group. This node passes the request on to the group's current leader.
    pub fn transfer_leader(&self, group: GroupId, to: NodeId) -> Reply<(), TransferLeaderError> {
        ask(self.core_of(group), |replier| Request::TransferLeader { group, to, asks_leader: true, replier })
    }

    /// Replaces the limits in bytes per second that the node was opened with. Transfers that already wait for a limit
    /// use the new one. The new limits are lost when the node restarts.
    ///
    /// # Errors
    /// The limits are invalid, or the node did not answer. The previous limits stay in force.
    pub fn set_rates(&self, rates: Rates) -> Reply<(), RatesError> {
        if let Err(error) = rates.check() {
            let (replier, refused) = reply();
            replier.answer(Err(RatesError::Config(error)));
            return refused;
        }
        ask(&self.0.cores[0], |replier| Request::Rates(rates, replier))
    }

    /// Stops the node. The node refuses new requests, completes the operations in flight, and closes its files and
    /// sockets. Acknowledged changes are durable before this call. Afterwards the other clones and the shards report
    /// that the node has stopped. The call blocks the thread until the node has stopped, as does dropping the last
    /// clone.
    ///
    /// If the cores are guests, the call does not block: it only asks the node to stop. The node has stopped when the
    /// futures of its [`GuestCore`](crate::engine::GuestCore)s have ended.
    pub fn shut_down(self) {
        self.0.shut_down();
    }
}

impl Shared {
    fn shut_down(&self) {
        let (hosts, _until_stopped) =
            self.hosts.lock().unwrap_or_else(PoisonError::into_inner).take().unzip();
        let threads = match hosts {
            Some(Hosts::Pinned(threads)) if !threads.is_empty() => threads,
            Some(Hosts::Guests(leave)) => return drop(leave),
            Some(Hosts::Pinned(_)) | None => return,
        };
        for core in &self.cores {
            let (replier, waiting) = reply::<(), NoAnswer>();
            // `send` waits for space in a full mailbox: a core that is asked to stop completes its work first.
            if block_on(core.send(Request::Stop(replier))).is_ok() {
                let _stopped_already = waiting.wait();
            }
        }
        threads.into_iter().for_each(Pinned::stop);
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.shut_down();
    }
}

impl Shard {
    /// Returns the shard's number.
    #[must_use]
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// Returns the directory of the shard's segments. On the origin it belongs to the engine, on a replica to Ringway.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.segments
    }

    pub(crate) fn ask<T, E: ShardFailure>(
        &self,
        make: impl FnOnce(Replier<Result<T, E>>) -> ShardRequest,
    ) -> Reply<T, E> {
        let watch = self.watch_absence();
        ask(&self.core, |replier| Request::Shard(self.id, make(replier))).of_shard(watch)
    }

    pub(crate) fn watch_absence(&self) -> AbsenceWatch {
        self.presence.watch()
    }

    /// Returns the generation in which this node has last opened the shard. It is 0 at first, and rises with each
    /// [recovery](Engine::recover_shard), after which the manifest may lack changes that were acknowledged.
    #[must_use]
    pub fn generation(&self) -> LogIndex {
        self.presence.generation()
    }

    /// Checks that the shard is open on this node. If it is not, the error says why, and names the holders.
    pub fn check_open(&self) -> Reply<(), ShardError> {
        let asked = self.registrar().or_elsewhere();
        Reply::of(async move { asked.await.map(drop) })
    }

    /// Sends a request that has no answer. Returns false if the core did not take it.
    pub(crate) fn tell(&self, request: ShardRequest) -> bool {
        self.core.try_send(Request::Shard(self.id, request)).is_ok()
    }

    /// Registers a sealed file that is in the shard's directory on this node.
    pub fn register(&self, sealed: NewSegment, ask: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.batch(vec![Change::Register(sealed)], ask)
    }

    /// Replaces the content of a registered path by the sealed file that has this path now.
    pub fn update(&self, sealed: NewSegment, ask: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.batch(vec![Change::Update(sealed)], ask)
    }

    /// Deletes a path from the manifest. Nothing happens if the manifest does not have the path.
    pub fn delete(
        &self,
        path: impl Into<String>,
        reason: impl Into<String>,
        ask: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        self.batch(vec![Change::delete(path, reason)], ask)
    }

    /// Returns for each path whether it is registered. The answer covers every change that any node acknowledged before
    /// the call.
    pub fn are_registered(
        &self,
        paths: Vec<String>,
        timeout: impl Into<Nanos>,
    ) -> Reply<Vec<bool>, ChangeError> {
        let timeout = timeout.into();
        let watch = self.watch_absence();
        let asked = self.ask(|replier| ShardRequest::AreRegistered(paths, timeout, replier));
        // The call changes nothing, so its outcome is never in doubt.
        let explained = move |error| match watch.holders() {
            Some(holders) if error == ChangeError::OutcomeUnknown => ChangeError::Elsewhere(holders),
            Some(_) | None => error,
        };
        Reply::of(async move { asked.await.map_err(explained) })
    }

    /// Performs changes as one log entry: either all of them or none.
    pub fn batch(&self, changes: Vec<Change>, ask: ChangeOptions) -> Reply<Committed, ChangeError> {
        self.ask(|replier| ShardRequest::Change(Preconditions::default(), changes, ask, replier))
    }

    /// Waits until every segment up to the log index is stored on this node, superseded or deleted. Returns the index
    /// up to which all entries are installed.
    pub fn wait_installed(&self, index: LogIndex, timeout: impl Into<Nanos>) -> Reply<LogIndex, WaitError> {
        let timeout = timeout.into();
        self.ask(|replier| ShardRequest::WaitInstalled(index, timeout, replier))
    }

    /// Waits until this node stores everything that any node had committed when the call began. The node first compares
    /// the manifest with its inventory again, and fetches missing segments at once. Writes continue meanwhile. If the
    /// call fails, the verified data stays and the next call continues from there.
    pub fn sync(&self, timeout: impl Into<Nanos>) -> Reply<Synced, SyncError> {
        let timeout = timeout.into();
        self.ask(|replier| ShardRequest::Sync(timeout, replier))
    }

    /// Waits until another member of the shard's group reports that it stores everything that any node had committed
    /// when the call began. Returns the log index up to which that is.
    pub fn sync_member(&self, node: NodeId, timeout: impl Into<Nanos>) -> Reply<LogIndex, SyncError> {
        let timeout = timeout.into();
        self.ask(|replier| ShardRequest::SyncMember(node, timeout, replier))
    }

    /// Returns a page of the manifest as this node has applied it: at most 1000 segments after the path `after`, sorted
    /// by path.
    pub fn segments(&self, after: Option<String>, limit: usize) -> Reply<SegmentPage> {
        self.ask(|replier| ShardRequest::Segments(after, limit, replier))
    }

    /// Returns the cursor after the shard's last event on this node. A new consumer calls this first, then walks the
    /// manifest with `segments`, then asks for the events after the cursor. After a restart of the node, the call
    /// answers once the log has been replayed up to the last stored event.
    pub fn events_now(&self) -> Reply<EventCursor> {
        self.ask(ShardRequest::EventsNow)
    }

    /// Returns the shard's events on this node after a cursor, in order, and waits until there is at least one. To
    /// follow the shard, call this again with the cursor of the last event. Cursors stay valid across restarts. The
    /// shard never waits for a consumer: one that is too far behind gets `EventsError::Gap`. Dropping the reply ends
    /// the wait, and loses no event.
    pub fn events(&self, after: EventCursor) -> Reply<Vec<Event>, EventsError> {
        self.ask(|replier| ShardRequest::Events(after, None, replier))
    }

    /// Returns the events after a cursor as [`events`](Self::events) does, but waits at most `within` for the first
    /// one. The list is empty if none has come. Events that exist already are returned also with a time of zero.
    pub fn events_within(&self, after: EventCursor, within: Nanos) -> Reply<Vec<Event>, EventsError> {
        self.ask(|replier| ShardRequest::Events(after, Some(within), replier))
    }

    /// Pins a segment, as [`pin_file`](Self::pin_file) does.
    ///
    /// # Errors
    /// The manifest does not have the segment, or its file is not on this node yet.
    pub async fn pin_segment(&self, which: SegmentRef) -> Result<PinnedSegment, LocateError> {
        self.pin_file(which).await
    }

    /// Opens a segment's verified file, as [`open_file`](Self::open_file) does.
    ///
    /// # Errors
    /// The manifest does not have the segment, its file is not on this node yet, or the file cannot be opened.
    pub async fn open_segment(&self, which: SegmentRef) -> Result<Segment, LocateError> {
        self.open_file(which).await
    }

    /// Opens a file whose location `locate` returns.
    pub(super) fn open_located(
        &self,
        locate: impl Fn() -> Reply<Located, LocateError> + Send + Sync + 'static,
    ) -> Reply<Segment, LocateError> {
        let shard = self.clone();
        Reply::of(async move {
            let mut left = OPEN_ATTEMPTS_MAX;
            loop {
                left -= 1;
                let located = locate().await?;
                match open_verified(&located) {
                    Ok(file) => return Ok(Segment::new(located, file)),
                    Err(why) if left == 0 => return Err(LocateError::File { why }),
                    // The segment may have been deleted or superseded since it was located, which the manifest then
                    // reports. Otherwise its file is damaged, and the node repairs it.
                    Err(_) => shard.look_again(located.id).await?,
                }
            }
        })
    }
}
