//! Handle of a node, with its calls about status and members. The handle is cheap to clone, and usable from any thread
//! and any runtime.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use parking_lot::Mutex;
use zeroize::Zeroizing;

use super::admin::EngineAdmin;
use super::serving::hand_over_at_stop;
use super::shard::Shard;
use super::stop_signal::StopOnDrop;
use crate::base::broken::{self, Broken};
use crate::base::config::{NodeConfig, Rates};
use crate::base::ids::{ClusterId, GroupId, Nanos, NodeId, ShardId};
use crate::base::limits::OBJECT_TIMEOUT;
use crate::base::problems::{Problem, ProblemReporter, Problems, Tools};
use crate::net::auth::{Secret, SecretSet};
use crate::node::control::level::raise_level;
use crate::node::control::membership::change_members::{MemberChange, change_members};
use crate::node::control::membership::found::bootstrap;
use crate::node::host::file_owners::FileOwners;
use crate::node::leader::choose_leader;
use crate::node::observe::{heard, warnings};
use crate::node::open::Opened;
use crate::node::ready::{reach_cluster, reach_shards};
use crate::node::root::identity;
use crate::node::root::running::Running;
use crate::node::state::core_node::CoreNode;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::duty_board::DutyBoard;
use crate::node::state::facts::EngineFacts;
use crate::node::state::read_queues::ReadQueues;
use crate::node::state::request::{Request, ask, ask_control, ask_core, read_control, read_core};
use crate::node::status_gather::StatusAggregator;
use crate::node::status_report;
use crate::shard::types::error::{BootstrapError, NoSuchShard, OpenError, RatesError, TransferLeaderError};
use crate::shard::types::members::{ClusterLevel, HeardStatus, LevelError, MemberError, MemberRole};
use crate::shard::types::presence::Presences;
use crate::shard::types::recovery::LeftBehind;
use crate::shard::types::reply::{NoAnswer, Reply, reply};
use crate::shard::types::status::{MemberStatus, NodeStatus};
use crate::shard::types::sync::{AllSynced, SyncError};
use crate::uring::{CoreThread, MailSender, SendError, block_on};

/// Node of a cluster, running in this process. All clones refer to the same node. The node stops when `shut_down` is
/// called or when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Engine(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    config: Arc<NodeConfig>,
    identity: identity::Identity,
    address: std::net::SocketAddr,
    cores: Arc<[MailSender<Request>]>,
    reads: ReadQueues,
    duties: Arc<DutyBoard>,
    facts: Arc<EngineFacts>,
    /// Secret of the cluster, and the previous one during a change, for nodes that join.
    secrets: Mutex<Vec<Secret>>,
    problems: Problems,
    presences: Presences,
    owners: FileOwners,
    /// State that the layers above keep for this node, by its type.
    locals: Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>,
    hosts: Mutex<Option<(Hosts, Running)>>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for Shared {}

/// Threads or executors that drive a node's cores. Dropping the value stops the cores.
#[derive(Debug)]
pub(crate) enum Hosts {
    /// Threads that the node started, one for each core.
    Threads(Vec<CoreThread>),
    /// Executors of the embedder.
    Guests(StopOnDrop),
}

impl Engine {
    /// Returns the handle of a node whose cores are open. `first` is the answer of the first core.
    pub(crate) fn new(parts: CoreParts, first: Opened, hosts: Hosts) -> Self {
        let running = Running::on(&parts.config.root);
        Self(Arc::new(Shared {
            identity: first.identity,
            address: first.address.unwrap_or(parts.config.listen),
            config: parts.config,
            cores: parts.cores.into(),
            reads: parts.reads,
            duties: parts.duties,
            facts: parts.engine_facts,
            secrets: Mutex::new(secrets_of(&parts.secrets)),
            problems: parts.problems,
            presences: parts.presences,
            owners: parts.owners,
            locals: Mutex::default(),
            hosts: Mutex::new(Some((hosts, running))),
        }))
    }

    /// Founds or finds the cluster, and waits until this node takes every call.
    /// [`Builder::start`](crate::Builder::start) makes this call by itself.
    ///
    /// - The first member with the lowest id founds the cluster, once all first members run. A program with several
    ///   nodes therefore opens all of them, and calls that one first.
    /// - A new cluster gets the highest level of its members' builds. One of version 0.1.19 keeps its level, and an
    ///   older one is lifted.
    /// - The shards get ten seconds to elect their leaders. A shard that takes longer fails only its own calls.
    ///
    /// # Errors
    /// [`OpenError::NotReady`] after the time-out. The node keeps running, and the call may be repeated.
    pub fn ready(&self, timeout: impl Into<Nanos>) -> Reply<(), OpenError> {
        let timeout = timeout.into();
        let cores = Arc::clone(&self.0.cores);
        let cluster = ask_control(self.first_core(), async move |control| {
            Box::pin(reach_cluster(control, timeout)).await
        });
        Reply::of(async move {
            let left = cluster.await?;
            let mut asked = Vec::<Reply<()>>::new();
            for core in cores.iter() {
                asked.push(ask_core(core, async move |node| {
                    Box::pin(reach_shards(node, left)).await;
                    Ok(())
                }));
            }
            for reply in asked {
                reply.await?;
            }
            Ok(())
        })
    }

    /// Returns the node's configuration.
    #[must_use]
    pub fn config(&self) -> &NodeConfig {
        &self.0.config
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
        Ok(Shard {
            id,
            core: self.core_of(id.group()).clone(),
            cores: Arc::clone(&self.0.cores),
            reads: self.0.reads.clone(),
            core_index: self.0.config.core_of(id.group()).into(),
            segments,
            duties,
            presence,
            timeout: OBJECT_TIMEOUT,
            is_stale: false,
            is_patient: true,
        })
    }

    /// Returns all shards of the node.
    pub fn shards(&self) -> impl Iterator<Item = Shard> {
        (0..self.0.config.shards).filter_map(|id| self.shard(ShardId(id)).ok())
    }

    /// Calls a function on every core, and returns its results.
    pub(super) async fn read_cores<T: Send + 'static>(
        &self,
        read: impl FnOnce(&CoreNode) -> T + Clone + Send + 'static,
    ) -> Result<Vec<T>, NoAnswer> {
        let asked: Vec<_> = self.0.cores.iter().map(|core| read_core(core, read.clone())).collect();
        let mut results = Vec::new();
        for reply in asked {
            results.push(reply.await?);
        }
        Ok(results)
    }

    pub(crate) fn duties(&self) -> &Arc<DutyBoard> {
        &self.0.duties
    }

    /// Returns the tools of the node's operator.
    pub(crate) fn tools(&self) -> Tools {
        self.0.problems.tools()
    }

    pub(super) fn facts(&self) -> &EngineFacts {
        &self.0.facts
    }

    /// Replaces the secrets that joining nodes get.
    pub(super) fn set_secrets(&self, secrets: &SecretSet) {
        *self.0.secrets.lock() = secrets_of(secrets);
    }

    /// Returns the texts of the cluster's secrets, the current one first.
    pub(crate) fn secrets(&self) -> Vec<Zeroizing<String>> {
        self.0.secrets.lock().iter().map(Secret::text).collect()
    }

    pub(crate) fn first_core(&self) -> &MailSender<Request> {
        &self.0.cores[0]
    }

    pub(super) fn all_cores(&self) -> &[MailSender<Request>] {
        &self.0.cores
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
        for core in shared.cores.iter() {
            let gathering = Arc::clone(&gathering);
            match core.try_send(Request::call(move |node| gathering.take(status_report::core(node)))) {
                Ok(()) => {}
                Err(SendError::Full(_)) => return Reply::none(NoAnswer::Busy),
                Err(SendError::Closed(_)) => return Reply::none(NoAnswer::Stopped),
            }
        }
        waiting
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

    /// Waits until the node learns that the cluster was recovered without it (`ringway recover`). The node has stopped
    /// serving by then. Shut it down and open it again: it joins the cluster with its segments.
    pub fn left_behind(&self) -> Reply<LeftBehind> {
        ask(self.first_core(), |replier| Request::call(|node| node.generation.wait(replier)))
    }

    /// Stops the node. The node refuses new requests, completes the operations in flight, and closes its files and
    /// sockets. Acknowledged changes are durable before this call. Afterwards the other clones and the shards report
    /// that the node has stopped. The call blocks the thread until the node has stopped, as does dropping the last
    /// clone.
    ///
    /// The node first hands its automatic leases over, so the next writer does not wait for a failover. That takes up
    /// to some seconds if other nodes are down.
    ///
    /// If the cores are guests, the call does not block: it only asks the node to stop. The node has stopped when the
    /// futures of its [`GuestCore`](crate::admin::guest::GuestCore)s have ended.
    pub fn shut_down(self) {
        self.0.shut_down();
    }

    /// Returns this node's value of a type. A value that holds an `Engine` would keep the node running for ever.
    pub(crate) fn local<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut locals = self.0.locals.lock();
        let value = locals.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(T::default()));
        Arc::clone(value).downcast().expect("the key is the value's type")
    }

    /// Ends the threads of the cores without asking the node to stop.
    #[cfg(feature = "testing")]
    pub(crate) fn end_cores(self) {
        drop(self.0.hosts.lock().take());
    }
}

impl EngineAdmin<'_> {
    /// Returns the user id and group id that [`Builder::file_owner`](crate::Builder::file_owner) has set.
    #[must_use]
    pub fn file_owner(self, shard: ShardId) -> (Option<u32>, Option<u32>) {
        self.engine.0.owners.of(shard)
    }

    /// Brings all shards of this node up to date, concurrently. A shard that fails does not delay the others.
    pub async fn sync_all(self, timeout: impl Into<Nanos>) -> AllSynced {
        let timeout = timeout.into();
        let asked: Vec<_> =
            self.engine.shards().map(|shard| (shard.id(), shard.admin().sync(timeout))).collect();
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

    /// Returns the cluster's members, as this node knows them.
    pub fn members(self) -> Reply<Vec<MemberStatus>> {
        self.engine.gather(|status| status.members)
    }

    /// Returns for each other member whether this node has a connection with it, and since when.
    pub fn heard(self) -> Reply<Vec<HeardStatus>> {
        read_control(self.engine.first_core(), heard)
    }

    /// Returns warnings for the operator: members that are lost for a group without a leader, and members of another
    /// generation of the cluster. The node may be ready all the same.
    ///
    /// # Errors
    /// The node has stopped, or is busy.
    pub async fn warnings(self) -> Result<Vec<String>, NoAnswer> {
        Ok(self.engine.read_cores(warnings).await?.concat())
    }

    /// Suggests another address of a member, such as one that its host name has now. The node tries it if the member
    /// does not answer at the address that the cluster has agreed on. The handshake proves that the right node answers.
    pub fn suggest_address(self, member: NodeId, address: std::net::SocketAddr) {
        let suggestion =
            Request::control(move |control| _ = control.told.borrow_mut().insert(member, address));
        // A busy node gets the suggestion again later, and a stopped node has no use for it.
        let _not_taken = self.engine.0.cores[0].try_send(suggestion);
    }

    /// Returns the random id of the cluster's founding. It outlasts every change of members and every recovery. A
    /// cluster that is founded again from the same configuration has another one. Returns `None` until this node
    /// has learnt the id.
    pub fn founding(self) -> Reply<Option<ClusterId>> {
        read_control(self.engine.first_core(), |control| control.group.machine().borrow().founding())
    }

    /// Returns the level of the cluster, and the members that hold it back.
    pub fn level(self) -> Reply<ClusterLevel> {
        read_control(self.engine.first_core(), |control| control.levels.report(&control.group))
    }

    /// Raises the level of the cluster to the highest one that every member's build supports, and returns it. From the
    /// first member's promise on, the data roots refuse older builds. Without this call, the leader raises the level
    /// once every member has run a newer build for a day.
    pub fn raise_level(self, timeout: impl Into<Nanos>) -> Reply<u32, LevelError> {
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| raise_level(control, timeout).await)
    }

    /// Founds the cluster from this node, once all first members answer. Every later call answers `AlreadyFounded`.
    /// This is for an operator who chooses the moment: [`Engine::ready`] founds a cluster by itself.
    pub fn bootstrap_within(self, timeout: impl Into<Nanos>) -> Reply<(), BootstrapError> {
        let timeout = timeout.into();
        ask_control(self.engine.first_core(), async move |control| bootstrap(control, timeout).await)
    }

    /// Adds the node that runs at this address. Its configuration must list the current members. The node starts as a
    /// learner and fetches all segments. A voter gets its vote as soon as it has installed them.
    ///
    /// The call answers when the change is committed; `members` reports the progress. A member that has this role
    /// already is left unchanged. A member with another role gets this one.
    pub fn add_member(
        self,
        node: NodeId,
        address: std::net::SocketAddr,
        role: MemberRole,
        timeout: impl Into<Nanos>,
    ) -> Reply<(), MemberError> {
        self.change_members(MemberChange::Add(node, address, role), timeout.into())
    }

    /// Gives a member another role. The call answers when the change is committed; the groups apply it afterwards.
    pub fn set_member_role(
        self,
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
    pub fn remove_member(self, node: NodeId, timeout: impl Into<Nanos>) -> Reply<(), MemberError> {
        self.change_members(MemberChange::Remove(node), timeout.into())
    }

    fn change_members(self, change: MemberChange, timeout: Nanos) -> Reply<(), MemberError> {
        ask_control(self.engine.first_core(), async move |control| {
            change_members(control, change, timeout).await
        })
    }

    /// Makes another member the leader of a group. This node passes the request on to the group's current leader.
    pub fn transfer_leader(self, group: GroupId, to: NodeId) -> Reply<(), TransferLeaderError> {
        ask_core(self.engine.core_of(group), async move |node| choose_leader(node, group, to).await)
    }

    /// Replaces the limits in bytes per second that the node was opened with. Transfers that already wait for a limit
    /// use the new one. The new limits are lost when the node restarts.
    ///
    /// # Errors
    /// The limits are invalid, or the node did not answer. The previous limits stay in force.
    pub fn set_rates(self, rates: Rates) -> Reply<(), RatesError> {
        if let Err(error) = rates.check() {
            let (replier, refused) = reply();
            replier.answer(Err(RatesError::Config(error)));
            return refused;
        }
        ask(&self.engine.0.cores[0], |replier| {
            Request::call(move |node| {
                node.parts.limits.set(&rates);
                replier.answer(Ok(()));
            })
        })
    }
}

impl Shared {
    fn shut_down(&self) {
        let (hosts, _until_stopped) = self.hosts.lock().take().unzip();
        let threads = match hosts {
            Some(Hosts::Threads(threads)) if !threads.is_empty() => threads,
            Some(Hosts::Guests(leave)) => return drop(leave),
            Some(Hosts::Threads(_)) | None => return,
        };
        block_on(hand_over_at_stop(&self.cores, &self.duties));
        for core in self.cores.iter() {
            let (replier, waiting) = reply::<(), NoAnswer>();
            // `send` waits for space in a full mailbox: a core that is asked to stop completes its work first.
            if block_on(core.send(Request::Stop(replier))).is_ok() {
                let _stopped_already = waiting.wait();
            }
        }
        threads.into_iter().for_each(CoreThread::stop);
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.shut_down();
    }
}

fn secrets_of(set: &SecretSet) -> Vec<Secret> {
    [Some(set.current()), set.previous()].into_iter().flatten().cloned().collect()
}
