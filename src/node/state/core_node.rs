//! State of one running core of a node: its connections and its shards. Core 0 also has the control plane and the
//! listener. `node::open` creates it.
//!
//! A core runs as an ordinary task: on a thread of its own in production, and under the simulator in tests.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::admission::PeerAdmission;
use super::control::Control;
use super::core_parts::CoreParts;
use super::generation::CurrentGeneration;
use super::open_shards::OpenShards;
use super::placement::Moved;
use super::test_hooks::Hooks;
use crate::base::ids::{GroupId, Nanos, NodeId, ShardId};
use crate::base::limits::REGISTRAR_STOP_TIMEOUT;
use crate::base::problems::ProblemReporter;
use crate::net::transfer::{ContentLookup, HelpRequest, Helper, ServeLimiter};
use crate::net::transport::Transport;
use crate::node::root::identity::Identity;
use crate::shard::replica::Addresses;
use crate::store::segment::Trash;
use crate::uring::{Core, Dir, File, Notify, Priority};

/// Running core of a node.
pub(crate) struct CoreNode {
    pub(crate) parts: Rc<CoreParts>,
    pub(crate) identity: Identity,
    pub(crate) generation: CurrentGeneration,
    pub(crate) stopping: Stopping,
    pub(crate) transport: Transport,
    pub(crate) addresses: Addresses,
    /// Members that answer at another address than the one that the cluster agreed on.
    pub(crate) moved: RefCell<BTreeMap<NodeId, Moved>>,
    /// Groups without a leader, with the time at which each lost it.
    pub(crate) leaderless: RefCell<BTreeMap<GroupId, Nanos>>,
    /// Reporter of the problems that follow from the state of this core.
    pub(crate) reporter: ProblemReporter,
    /// The root was created by this process.
    pub(crate) is_root_new: Cell<bool>,
    /// The cluster knew the node with another root before.
    pub(crate) is_emptied: Cell<bool>,
    pub(crate) admission: Rc<PeerAdmission>,
    pub(crate) shards: Rc<OpenShards>,
    /// Context of the control plane; on core 0.
    pub(crate) control: Option<Rc<Control>>,
    pub(crate) serve_limiter: Rc<ServeLimiter>,
    pub(crate) root: Dir,
    /// Lock of the data root; on core 0. The locks of the stores do not suffice, because no shard may be open.
    pub(crate) _lock: Option<File>,
    pub(crate) hooks: Hooks,
    /// Notified of every placement of the shards.
    pub(crate) placed: Notify,
    pub(crate) helper: Rc<Helper>,
    pub(crate) trash: Option<Trash>,
}

/// Progress of stopping a core. If the cluster was recovered without this node, the node stops before the embedder asks
/// it to.
#[derive(Default)]
pub(crate) struct Stopping {
    has_begun: Cell<bool>,
    has_ended: Cell<bool>,
    news: Notify,
}

impl CoreNode {
    /// Returns whether a shard moves away. No leader talks to this node then, while the other copies are verified.
    pub(crate) fn gives_up(&self, shard: ShardId) -> bool {
        self.admission.placement().is_some_and(|now| now.moves_away(self.parts.config.node, shard))
    }

    /// Starts a task of the control plane. It does nothing on a core other than the first.
    pub(crate) fn spawn_control(
        self: &Rc<Self>,
        priority: Priority,
        work: impl AsyncFnOnce(&Rc<Control>) + 'static,
    ) {
        let node = Rc::clone(self);
        drop(Core::current().spawn(priority, async move {
            if let Some(control) = &node.control {
                work(control).await;
            }
        }));
    }

    /// Uses the address at which a member was found, until the cluster agrees on another one.
    pub(crate) fn has_moved(&self, moved: Moved) {
        self.addresses.borrow_mut().insert(moved.node, moved.found);
        self.moved.borrow_mut().insert(moved.node, moved);
    }

    /// Fetches a part of another core's segment, unless this core is fetching segments itself.
    pub(crate) fn help(&self, loan: HelpRequest) {
        let help = Rc::clone(&self.helper).help(loan, self.transport.clone());
        drop(Core::current().spawn(Priority::Bulk, help));
    }

    /// Tells another shard of this node which of the requested contents the shards on this core hold.
    pub(crate) fn tell(&self, inquiry: ContentLookup) {
        let asks = inquiry.group;
        let others = self.shards.values().filter(|shard| shard.id().group() != asks);
        let stores: Vec<_> = others.map(|shard| Rc::clone(shard.store())).collect();
        inquiry.answer(stores.iter().map(|store| &**store));
    }

    /// Returns whether the core stops or has stopped.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.has_begun.get()
    }

    /// Stops what the core runs.
    pub(crate) async fn stop(&self) {
        if self.stopping.has_begun.replace(true) {
            let has_ended = || self.stopping.has_ended.get().then_some(());
            return self.stopping.news.until(has_ended).await;
        }
        self.control.iter().for_each(|control| control.is_stopping.set(true));
        self.stop_all().await;
        self.stopping.has_ended.set(true);
        self.stopping.news.notify();
    }

    async fn stop_all(&self) {
        // Nothing is lost if a queue is not drained: it is durable. Without a leader there is nothing to wait for.
        let until = Core::current().now().plus(REGISTRAR_STOP_TIMEOUT);
        for shard in self.shards.values() {
            if shard.group().watermarks().leader.is_some() {
                let _left_for_the_next_start = shard.registrar().drain(until).await;
            }
        }
        for shard in self.shards.values() {
            shard.stop().await;
        }
        self.helper.stop().await;
        self.transport.shut_down();
        let Some(control) = &self.control else { return };
        if let Err(error) = control.group.shut_down().await {
            tracing::error!(%error, "the cluster group's log had stopped before");
        }
    }
}
