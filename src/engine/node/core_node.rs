//! State of one running core of a node: its connections and its shards. Core 0 also has the cluster group and the
//! listener. `open.rs` creates it, and `dispatch.rs` answers the requests of other threads.
//!
//! A core runs as an ordinary task: on a pinned thread in production, and under the simulator in tests.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;

use crate::ids::{GroupId, Nanos, NodeId};
use crate::limits::REGISTRAR_STOP_TIMEOUT;
use crate::problems::ProblemReporter;
use crate::segment::Trash;
use crate::shard::Addresses;
use crate::transfer::{ContentLookup, HelpRequest, Helper, ServeLimiter};
use crate::transport::Transport;
use crate::uring::{Core, Dir, File, Notify, Priority};

use crate::engine::generation::GenerationSeat;
use crate::engine::membership::{ClusterSeat, PeerAdmission};
use crate::engine::node::core_parts::CoreParts;
use crate::engine::node::open_shards::OpenShards;
use crate::engine::node::placement::Moved;
use crate::engine::node::test_hooks::Hooks;
use crate::engine::root::identity::Identity;

/// Connection state of each other member.
pub(in crate::engine) type Heard = BTreeMap<NodeId, Presence>;

#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct Presence {
    pub(in crate::engine) is_heard: bool,
    pub(in crate::engine) since: Nanos,
}

/// Running core of a node.
pub(crate) struct CoreNode {
    pub(in crate::engine) parts: CoreParts,
    pub(in crate::engine) identity: Identity,
    pub(in crate::engine) generation: GenerationSeat,
    pub(super) stopping: Stopping,
    pub(in crate::engine) transport: Transport,
    pub(in crate::engine) addresses: Addresses,
    /// Members that answer at another address than the one that the cluster agreed on.
    pub(super) moved: RefCell<BTreeMap<NodeId, Moved>>,
    /// Addresses that members announced, and that were not tried yet.
    pub(in crate::engine) told: Rc<RefCell<BTreeMap<NodeId, SocketAddr>>>,
    /// Connection state of each other member; on core 0.
    pub(in crate::engine) heard: RefCell<Heard>,
    /// Groups without a leader, with the time at which each lost it.
    pub(in crate::engine) leaderless: RefCell<BTreeMap<GroupId, Nanos>>,
    /// Reporter of the problems that follow from the state of this core.
    pub(super) reporter: ProblemReporter,
    /// The root was created by this process.
    pub(in crate::engine) is_root_new: Cell<bool>,
    /// The cluster knew the node with another root before.
    pub(in crate::engine) is_emptied: Cell<bool>,
    /// Address of this node by its configuration.
    pub(in crate::engine) own_address: Cell<Option<SocketAddr>>,
    pub(in crate::engine) admission: Rc<PeerAdmission>,
    pub(in crate::engine) shards: Rc<OpenShards>,
    pub(in crate::engine) cluster: Option<ClusterSeat>,
    pub(super) desk: Rc<ServeLimiter>,
    pub(in crate::engine) root: Dir,
    /// Lock of the data root; on core 0. The locks of the stores do not suffice, because no shard may be open.
    pub(super) _lock: Option<File>,
    pub(super) hooks: Hooks,
    /// Notified of every placement of the shards.
    pub(in crate::engine) placed: Notify,
    pub(super) helper: Rc<Helper>,
    pub(in crate::engine) trash: Option<Trash>,
}

/// Progress of stopping a core. If the cluster was recovered without this node, the node stops before the embedder asks
/// it to.
#[derive(Default)]
pub(super) struct Stopping {
    has_begun: Cell<bool>,
    has_ended: Cell<bool>,
    news: Notify,
}

impl CoreNode {
    /// Uses the address at which a member was found, until the cluster agrees on another one.
    pub(in crate::engine) fn has_moved(&self, moved: Moved) {
        self.addresses.borrow_mut().insert(moved.node, moved.found);
        self.moved.borrow_mut().insert(moved.node, moved);
    }

    /// Fetches a part of another core's segment, unless this core is fetching segments itself.
    pub(in crate::engine) fn help(&self, loan: HelpRequest) {
        let help = Rc::clone(&self.helper).help(loan, self.transport.clone());
        drop(Core::current().spawn(Priority::Bulk, help));
    }

    /// Tells another shard of this node which of the requested contents the shards on this core hold.
    pub(in crate::engine) fn tell(&self, inquiry: ContentLookup) {
        let asks = inquiry.group;
        let others = self.shards.values().filter(|shard| shard.id().group() != asks);
        let stores: Vec<_> = others.map(|shard| Rc::clone(shard.store())).collect();
        inquiry.answer(stores.iter().map(|store| &**store));
    }

    /// Returns whether the core stops or has stopped.
    pub(in crate::engine) fn is_stopping(&self) -> bool {
        self.stopping.has_begun.get()
    }

    /// Stops what the core runs.
    pub(in crate::engine) async fn stop(&self) {
        if self.stopping.has_begun.replace(true) {
            let has_ended = || self.stopping.has_ended.get().then_some(());
            return self.stopping.news.until(has_ended).await;
        }
        self.stop_all().await;
        self.stopping.has_ended.set(true);
        self.stopping.news.notify();
    }

    async fn stop_all(&self) {
        // Nothing is lost if a queue is not drained: it is durable. Without a leader there is nothing to wait for.
        let until = Core::current().now().plus(REGISTRAR_STOP_TIMEOUT);
        for shard in self.shards.values() {
            if shard.group().watermarks().leader.is_some() {
                let _left_for_the_next_start = shard.drain(until).await;
            }
        }
        for shard in self.shards.values() {
            shard.stop().await;
        }
        self.helper.stop().await;
        self.transport.shut_down();
        let Some(cluster) = &self.cluster else { return };
        if let Err(error) = cluster.group().shut_down().await {
            tracing::error!(%error, "the cluster group's log had stopped before");
        }
    }
}
