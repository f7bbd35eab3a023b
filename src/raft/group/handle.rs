//! Handle of a group: opens, bootstraps, observes and shuts it down.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use openraft::Raft;
use openraft::errors::{InitializeError, RaftError};
use openraft_rt::WatchReceiver;

use crate::base::ids::{GroupId, LogIndex, Nanos, NodeId};
use crate::base::limits::PROPOSALS_IN_FLIGHT_MAX;
use crate::net::transport::Stream;
use crate::raft::beats::Beats;
use crate::raft::call::Call;
use crate::raft::log::{KeepFrom, Log, LogStopped};
use crate::raft::machine::Machine;
use crate::raft::network::{CallError, ChannelUse, RpcPool};
use crate::raft::payload::CommandBytes;
use crate::raft::serve::Server;
use crate::raft::state_store::{BeforeReplacingLog, BeforeSnapshot, StateMachineStore};
use crate::raft::types::{LogPosition, Member, RaftId, ReplicaId, Types, Vote};
use crate::uring::{Core, Notify, Priority, Task, sleep};

use super::error::{BootstrapError, OpenError};
use super::options::{GroupConfig, GroupOptions};
use super::policy::{Policy, SnapshotFailures};
use super::sleep::Sleep;
use super::stored::StoredGroup;
use super::watch::{GroupFigures, GroupRole, Watermarks, pass_on, watermarks};

/// Number of leader leases without contact after which `live_leader` returns no leader. A new leader is elected after
/// two. The limit is higher so that a busy machine does not report that there is none.
const LEADER_LEASES_MAX: u64 = 4;

/// Part of `snapshot_log_bytes` that a start may apply again after an orderly stop.
const REPLAYED_SHARE: u64 = 16;

/// Part of a heartbeat's interval for which a follower that wakes starts no election.
const WAKING_SHARE: u64 = 5;

/// One replicated state on this node. Clones share one group.
pub struct Group<M: Machine>(Rc<Inner<M>>);

struct Inner<M: Machine> {
    replica: ReplicaId,
    config: GroupConfig,
    raft: Raft<Types, StateMachineStore<M>>,
    state_store: StateMachineStore<M>,
    log: Log,
    rpc_pool: RpcPool,
    server: Server<M>,
    sleep: Rc<Sleep>,
    changed: Rc<Notify>,
    ended: Rc<Cell<bool>>,
    in_flight: Rc<Cell<usize>>,
    snapshots_failed: Rc<SnapshotFailures>,
    snapshot_wanted: Rc<Cell<LogIndex>>,
    is_shut_down: Cell<bool>,
    tasks: RefCell<Vec<Task<()>>>,
    guard: OnceCell<VotersGuard>,
}

/// Function that the group asks before it changes its voters. It returns whether a majority of the future ones has the
/// data that the group's owner keeps beside the log.
pub type VotersGuard = Box<dyn Fn(BTreeSet<NodeId>) -> Pin<Box<dyn Future<Output = bool>>>>;

/// Permit of a proposal that is waiting for its outcome.
pub(super) struct InFlight(Rc<Cell<usize>>);

impl<M: Machine> Group<M> {
    /// Opens the group: its snapshot, then its log, then openraft, which applies the committed entries again. A new
    /// group waits for `bootstrap`, or for a leader that adds this node.
    ///
    /// # Errors
    /// `OpenError`. If the files are damaged, the disk is left unchanged.
    pub async fn open(options: GroupOptions<M>) -> Result<Self, OpenError> {
        let GroupOptions { root, dir, group, node, scheduler, .. } = &options;
        let incarnation = options.transport.incarnation();
        let reading = StoredGroup::read(root.clone(), dir, *group, *node, incarnation, scheduler.clone());
        let stored = Box::pin(reading).await?;
        Self::open_stored(options, stored).await
    }

    /// Opens a group whose files were read with the same options.
    ///
    /// # Errors
    /// The errors of `open`.
    pub async fn open_stored(options: GroupOptions<M>, stored: StoredGroup<M>) -> Result<Self, OpenError> {
        let GroupOptions { group, node, root: _, dir, scheduler, transport, resolve, hook, config } = options;
        let replica = ReplicaId { group, node };
        let openraft =
            config.openraft(group).map_err(|error| OpenError::Config { why: error.to_string() })?;
        let StoredGroup { own, state_store, log, changed } = stored;
        state_store.set_hook(hook);
        let log = Log::open_stored(log, dir, group, own.clone(), scheduler, config.log_file_bytes).await?;
        state_store.follows(&log);
        let purged = log.ends().0;
        let snapshot = state_store.applied();
        // The log has a task from here on, which a failed opening must not leave behind.
        if purged > snapshot {
            let _nothing_was_written = log.close().await;
            return Err(OpenError::Gap { snapshot: snapshot.index, purged: purged.index });
        }
        let beats = Rc::new(Beats::new(config.election_max));
        let rpc_pool = RpcPool::new(replica, own.clone(), log.clone(), transport, Rc::clone(&beats), resolve);
        let id = RaftId::of(node.0);
        let raft =
            Raft::new(id, Arc::new(openraft), rpc_pool.clone(), log.clone(), state_store.clone()).await;
        if raft.is_err() {
            let _failed_already = log.close().await;
        }
        let raft = raft.map_err(|fatal| OpenError::Start { why: fatal.to_string() })?;
        log.begin_waiting();
        beats.follow(raft.metrics());
        let sleep = Sleep::new(ticker(raft.clone(), config.heartbeat), beats, Rc::clone(&changed));
        let server =
            Server::new(group, own, log.clone(), raft.clone(), state_store.clone(), Rc::clone(&sleep));
        let this = Self(Rc::new(Inner {
            replica,
            config,
            raft,
            state_store,
            log,
            rpc_pool,
            server,
            sleep,
            changed,
            ended: Rc::default(),
            in_flight: Rc::default(),
            snapshots_failed: Rc::default(),
            snapshot_wanted: Rc::default(),
            is_shut_down: Cell::new(false),
            tasks: RefCell::default(),
            guard: OnceCell::new(),
        }));
        this.spawn();
        Ok(this)
    }

    fn spawn(&self) {
        let inner = &self.0;
        let watch = pass_on(inner.raft.metrics(), Rc::clone(&inner.changed), Rc::clone(&inner.ended));
        let core = Core::current();
        let log = inner.log.clone();
        let raft = inner.raft.clone();
        // openraft only hears of the failures of its own writes, and an idle log's mark is none of them.
        let stop = async move {
            log.failed().await;
            let _has_ended = raft.shutdown().await;
        };
        let tasks = [
            core.spawn(Priority::Urgent, watch),
            core.spawn(Priority::Bulk, self.policy().run()),
            core.spawn(Priority::Urgent, stop),
        ];
        inner.tasks.borrow_mut().extend(tasks);
    }

    pub(super) fn state_store(&self) -> &StateMachineStore<M> {
        &self.0.state_store
    }

    /// Sets the function that the group asks before it changes its voters. Only the first call has an effect.
    pub fn guard_voters(&self, guard: VotersGuard) {
        let _set_before = self.0.guard.set(guard);
    }

    /// Sets the function that the log asks before it removes entries. Only the first call has an effect.
    pub fn keep_log_from(&self, keep: KeepFrom) {
        self.0.log.keep_from(keep);
    }

    /// Sets the function that runs before a snapshot from the leader replaces the whole log.
    pub(crate) fn before_replacing_log(&self, save: BeforeReplacingLog<M>) {
        self.server().0.before_replacing_log.replace(Some(save));
    }

    /// Sets the function that runs before this node writes a snapshot, or installs one.
    pub(crate) fn before_snapshot(&self, save: BeforeSnapshot) {
        self.0.state_store.set_before_snapshot(save);
    }

    /// Returns whether the log has the entry at `index`, and the entry has the content of small files.
    #[must_use]
    pub fn has_files(&self, index: LogIndex) -> bool {
        self.0.log.has_files(index)
    }

    /// Returns the first entry from an index on that has the content of small files.
    pub(crate) fn next_with_files(&self, from: LogIndex) -> Option<LogIndex> {
        self.0.log.next_with_files(from)
    }

    /// Returns the command at `index` if it has the content of small files.
    pub async fn command_with_files(&self, index: LogIndex) -> Option<CommandBytes> {
        self.0.log.command_with_files(index).await
    }

    /// Returns the command at `index` if the log has it in memory.
    #[must_use]
    pub fn cached_command(&self, index: LogIndex) -> Option<CommandBytes> {
        self.0.log.cached_command(index)
    }

    pub(super) fn guard(&self) -> Option<&VotersGuard> {
        self.0.guard.get()
    }

    fn policy(&self) -> Policy<M> {
        let inner = &self.0;
        Policy {
            raft: inner.raft.clone(),
            state_store: inner.state_store.clone(),
            log: inner.log.clone(),
            rpc_pool: inner.rpc_pool.clone(),
            config: inner.config,
            changed: Rc::clone(&inner.changed),
            failed: Rc::clone(&inner.snapshots_failed),
            wanted: Rc::clone(&inner.snapshot_wanted),
        }
    }

    /// Has a snapshot written as soon as this entry is applied, unless the latest one has it.
    pub(super) fn want_snapshot(&self, index: LogIndex) {
        if self.0.snapshot_wanted.replace(index) != index {
            self.0.changed.notify();
        }
    }

    /// Gives the group its first members, once and durably. This node must be one of them; the others learn it from
    /// this node.
    ///
    /// # Errors
    /// `Done` on every call after the first, also after a restart.
    pub async fn bootstrap(&self, members: BTreeMap<NodeId, Member>) -> Result<(), BootstrapError> {
        if self.is_log_lost() {
            return Err(BootstrapError::Done);
        }
        let members: BTreeMap<RaftId, Member> =
            members.into_iter().map(|(node, member)| (RaftId::of(node.0), member)).collect();
        match self.0.raft.initialize(members).await {
            Ok(()) => {
                let durable = self.0.log.durable_to(LogIndex(1)).await;
                durable.map_err(|stopped| BootstrapError::Stopped { why: stopped.to_string() })
            }
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Err(BootstrapError::Done),
            Err(RaftError::APIError(InitializeError::NotInMembers(_))) => Err(BootstrapError::NotAMember),
            // A membership with this node as a voter is valid.
            Err(
                error @ (RaftError::APIError(InitializeError::InvalidMembership(_)) | RaftError::Fatal(_)),
            ) => Err(BootstrapError::Stopped { why: error.to_string() }),
        }
    }

    /// Serves a stream that another member opened, until the stream ends.
    pub async fn serve(&self, stream: Stream) {
        let server = self.0.server.clone();
        server.serve(stream).await;
    }

    /// Returns the replicated state for reading between two applies. Do not hold a borrow across an await.
    #[must_use]
    pub fn machine(&self) -> Rc<RefCell<M>> {
        Rc::clone(self.0.state_store.machine())
    }

    /// Borrows the state that the applied entries have made.
    #[must_use]
    pub fn state(&self) -> Ref<'_, M> {
        self.0.state_store.machine().borrow()
    }

    /// Returns the group's progress on this node.
    #[must_use]
    pub fn watermarks(&self) -> Watermarks {
        let metrics = self.0.raft.metrics();
        let mut marks = watermarks(&metrics.borrow_watched(), self.0.state_store.applied());
        if self.0.ended.get() {
            marks.role = GroupRole::Stopped;
        }
        marks
    }

    /// Returns the id of the leader, if it is known.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.watermarks().leader
    }

    /// Returns the id of the leader if there was contact lately. Returns `None` if this node leads and no quorum has
    /// answered for `LEADER_LEASES_MAX`, or if it follows and no leader has called for as long.
    ///
    /// openraft keeps naming the last leader until there is a new one: a node that would not be elected does not become
    /// a candidate.
    #[must_use]
    pub fn live_leader(&self) -> Option<NodeId> {
        let Watermarks { leader, role, .. } = self.watermarks();
        if self.is_asleep() {
            return leader;
        }
        let since = match role {
            GroupRole::Leader if self.voters().len() < 2 => return leader,
            GroupRole::Leader => self.quorum_answered(),
            GroupRole::Learner | GroupRole::Follower | GroupRole::Candidate | GroupRole::Stopped => {
                self.0.server.led()
            }
        };
        // While the group slept, there was contact without a call.
        let woken = Core::try_current().and_then(|core| Some(core.now().since(self.0.sleep.woken()?)));
        let since = since.into_iter().chain(woken).min();
        leader
            .filter(|_| since.is_some_and(|since| since.0 < self.0.config.election_max.0 * LEADER_LEASES_MAX))
    }

    /// Returns the notification for changes of a watermark, the role, the leader or the members.
    #[must_use]
    pub fn changed(&self) -> &Notify {
        &self.0.changed
    }

    /// Returns the group's statistics.
    #[must_use]
    pub fn figures(&self) -> GroupFigures {
        let inner = &self.0;
        let (purged, last) = inner.log.ends();
        let metrics = inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.iter().flatten();
        GroupFigures {
            watermarks: self.watermarks(),
            last,
            purged,
            snapshot: inner.state_store.snapshot(),
            log_bytes: inner.log.bytes(),
            log: inner.log.figures(),
            matched: matched.map(|(node, id)| ((*node).into(), LogPosition::of(id.as_ref()).index)).collect(),
            quorum_answered: self.quorum_answered(),
            snapshots_failed: inner.snapshots_failed.count.get(),
            foreign_calls: inner.server.foreign_calls(),
        }
    }

    /// Returns the time since a quorum last answered, if this node leads.
    pub(super) fn quorum_answered(&self) -> Option<Nanos> {
        let metrics = self.0.raft.metrics();
        let answered = metrics.borrow_watched().last_quorum_acked.as_ref().map(|at| **at);
        let now = Core::try_current()?.now();
        match self.is_asleep() {
            true => answered.map(|_| Nanos(0)),
            false => answered.map(|at| now.since(at.0.max(self.0.sleep.woken().unwrap_or_default()))),
        }
    }

    /// Stops the group: it no longer serves or makes calls. The log is closed once everything in it is durable.
    ///
    /// # Errors
    /// The fault that stopped the log before.
    pub async fn shut_down(&self) -> Result<(), LogStopped> {
        self.0.is_shut_down.set(true);
        self.0.log.stop_waiting();
        // openraft has ended whatever this returns.
        let _ended = self.0.raft.shutdown().await;
        self.0.tasks.take().iter().for_each(Task::abort);
        self.0.rpc_pool.close();
        self.0.ended.set(true);
        self.0.changed.notify();
        self.0.state_store.write_last_snapshot(self.0.config.snapshot_log_bytes / REPLAYED_SHARE).await;
        if let Some(point) = self.policy().beyond_kept() {
            self.0.log.purge_up_to(point)?;
        }
        self.0.log.close().await
    }

    /// Whether this node lost its log of the group and waits until the group's leader admits the new one.
    #[must_use]
    pub fn is_log_lost(&self) -> bool {
        self.0.server.is_log_lost()
    }

    /// Whether this node's log lacks entries that it had acknowledged: it was lost, or the data root was set back to an
    /// earlier state. The node follows leaders, but gives no vote until it has these entries.
    #[must_use]
    pub fn lacks_entries(&self) -> bool {
        self.0.server.lacks_entries()
    }

    /// Returns the id of the group.
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.0.replica.group
    }

    /// Returns the id of this node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.replica.node
    }

    pub(super) fn is_shut_down(&self) -> bool {
        self.0.is_shut_down.get()
    }

    pub(super) fn log(&self) -> &Log {
        &self.0.log
    }

    pub(super) fn snapshot_failures(&self) -> &SnapshotFailures {
        &self.0.snapshots_failed
    }

    pub(super) fn sleep(&self) -> &Rc<Sleep> {
        &self.0.sleep
    }

    /// Returns the position of the last entry in the log.
    pub(super) fn log_end(&self) -> LogPosition {
        self.0.log.ends().1
    }

    /// Returns the vote that this node has stored.
    pub(super) fn vote(&self) -> Vote {
        self.0.server.vote()
    }

    /// Whether no proposal waits for its outcome.
    pub(super) fn has_no_proposal(&self) -> bool {
        self.0.in_flight.get() == 0
    }

    pub(super) fn config(&self) -> &GroupConfig {
        &self.0.config
    }

    pub(super) fn raft(&self) -> &Raft<Types, StateMachineStore<M>> {
        &self.0.raft
    }

    pub(in crate::raft) fn server(&self) -> &Server<M> {
        &self.0.server
    }

    pub(in crate::raft) fn rpc_pool(&self) -> &RpcPool {
        &self.0.rpc_pool
    }

    /// Makes a call on the channel that never waits behind entries, and returns the member's answer.
    pub(super) async fn call_member(
        &self,
        node: NodeId,
        member: &Member,
        call: Call,
        bytes: Vec<u8>,
        within: Nanos,
    ) -> Result<Vec<u8>, CallError> {
        self.0.rpc_pool.call(RaftId::of(node.0), member, ChannelUse::Signs, call, bytes, within).await
    }

    /// Returns the reason for which the group stopped, as far as it is known.
    pub(super) fn why_stopped(&self) -> String {
        if let Some(stopped) = self.0.log.stopped() {
            return stopped.to_string();
        }
        let metrics = self.0.raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        state.map_or_else(|fatal| fatal.to_string(), |()| "it was shut down".to_owned())
    }

    /// Returns a permit for one more proposal, or `None` at the limit.
    pub(super) fn place(&self) -> Option<InFlight> {
        let count = &self.0.in_flight;
        (count.get() < PROPOSALS_IN_FLIGHT_MAX).then(|| {
            count.set(count.get() + 1);
            InFlight(Rc::clone(count))
        })
    }
}

/// Returns the switch for openraft's timers. A leader whose timers begin again sends a heartbeat at once.
///
/// The election of a follower that has slept is overdue, and openraft would start it at once. So elections begin a
/// little later, when the follower has taken the append that woke it.
fn ticker<M: Machine>(raft: Raft<Types, StateMachineStore<M>>, heartbeat: Nanos) -> Box<dyn Fn(bool)> {
    let waking: Cell<Option<Task<()>>> = Cell::default();
    Box::new(move |is_on| {
        waking.take().iter().for_each(Task::abort);
        raft.runtime_config().tick(is_on);
        if !is_on {
            return raft.runtime_config().elect(false);
        }
        let raft = raft.clone();
        waking.set(Some(Core::current().spawn(Priority::Urgent, async move {
            // A group that has stopped needs none.
            let _stopped = raft.trigger().heartbeat().await;
            sleep(Nanos(heartbeat.0 / WAKING_SHARE)).await;
            raft.runtime_config().elect(true);
        })));
    })
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl<M: Machine> Clone for Group<M> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<M: Machine> fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Group({} on {}: {:?})", self.id().folder(), self.node(), self.watermarks())
    }
}
