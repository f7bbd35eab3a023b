//! Group, store, connections and tasks of one replica.
//!
//! A task that holds a closed replica keeps its files open and its store locked, so the node could not open the shard
//! again. Every task that may wait for long is therefore begun by [`Replica::spawn`], and ends with the replica.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;

use super::barrier::Barriers;
use super::reserves::Reserves;
use crate::cluster::Level;
use crate::ids::{Incarnation, LogIndex, Nanos, NodeId, ShardId};
use crate::limits::{FOUNDED_WITHIN, PAGE_ENTRIES_MAX};
use crate::manifest::{Entry, State};
use crate::problems::Problems;
use crate::raft::Group;
use crate::segment::{RelativePath, Store, Want};
use crate::transfer::ServeLimiter;
use crate::transport::{Peer, Transport};
use crate::uring::{Core, Dir, Notify, Priority, Task, timeout, yield_now};

/// Addresses of the nodes. All shards of a core share them, and the cluster group keeps them up to date.
pub type Addresses = Rc<RefCell<BTreeMap<NodeId, SocketAddr>>>;

/// This node's replica of one shard.
pub struct Replica {
    pub(crate) id: ShardId,
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) store: Rc<Store>,
    pub(crate) transport: Transport,
    pub(crate) addresses: Addresses,
    pub(crate) serve_limiter: Rc<ServeLimiter>,
    /// Folder of the node's own records of this shard.
    pub(crate) journal: Dir,
    pub(crate) problems: Problems,
    pub(crate) reserves: Reserves,
    /// Notified after every change that a task may wait for: watermarks, announcements, roles.
    pub(crate) changed: Notify,
    pub(crate) running: Running,
}

/// State of a replica between its opening and its closing.
#[derive(Default)]
pub(crate) struct Running {
    group: OnceCell<Group<State>>,
    /// Level of the cluster, as far as this node knows.
    level: Cell<Level>,
    /// Tasks that end when the replica is closed. Some of them may have ended.
    tasks: RefCell<Vec<Task<()>>>,
    is_stopped: Cell<bool>,
    pub(super) barriers: Barriers,
}

impl Replica {
    /// Gives the replica its group.
    pub(crate) fn start(&self, group: Group<State>) {
        assert!(self.running.group.set(group).is_ok(), "a shard is started once");
    }

    /// Marks the replica as stopped. The caller wakes the tasks.
    pub(crate) fn stop(&self) {
        self.running.is_stopped.set(true);
    }

    /// Ends the tasks that still wait.
    pub(crate) fn abort_tasks(&self) {
        debug_assert!(self.is_stopped(), "a replica is stopped before it is closed");
        self.running.tasks.take().iter().for_each(Task::abort);
    }

    /// Notes the level of the cluster, and returns the one before.
    pub(crate) fn set_level(&self, level: Level) -> Level {
        self.changed.notify();
        self.running.level.replace(level)
    }

    /// Runs work until it ends or the replica is closed.
    pub(crate) fn spawn(&self, priority: Priority, work: impl Future<Output = ()> + 'static) {
        self.keep_task(Core::current().spawn(priority, work));
    }

    pub(crate) fn group(&self) -> &Group<State> {
        self.started_group().expect("the shard was started")
    }

    /// Returns `None` until the start. The group applies its stored entries before that.
    pub(crate) fn started_group(&self) -> Option<&Group<State>> {
        self.running.group.get()
    }

    /// Borrows the manifest. No entry can be applied meanwhile, so the borrow must end before any wait.
    pub(crate) fn manifest(&self) -> Ref<'_, State> {
        self.group().state()
    }

    /// Returns the members of the group, learners included.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.group().member_ids()
    }

    /// Returns the peer of a node whose address is known.
    pub(crate) fn peer(&self, node: NodeId) -> Option<Peer> {
        Some(Peer { node: Some(node), address: *self.addresses.borrow().get(&node)? })
    }

    pub(crate) fn level(&self) -> Level {
        self.running.level.get()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.running.is_stopped.get()
    }

    /// Waits for this time. Returns whether the replica has stopped before its end.
    pub(crate) async fn stops_within(&self, time: Nanos) -> bool {
        timeout(time, self.changed.until(|| self.is_stopped().then_some(()))).await.is_ok()
    }

    /// Returns whether the cluster has this level. The level of a cluster that was just founded is raised within a
    /// moment, which is waited for.
    pub(crate) async fn reaches_level(&self, level: Level) -> bool {
        let is_high = || (self.level() >= level).then_some(());
        timeout(FOUNDED_WITHIN, self.changed.until(is_high)).await.is_ok()
    }

    /// Calls a function for each entry of the manifest up to an index. Other tasks run between two pages.
    pub(crate) async fn each_entry(&self, index: LogIndex, visit: &mut dyn FnMut(&Entry)) {
        let (machine, mut after) = (self.group().machine(), None);
        loop {
            let page: Vec<Rc<Entry>> = {
                let state = machine.borrow();
                let due = state.entries(after).take_while(|entry| entry.id.index <= index);
                due.take(PAGE_ENTRIES_MAX).cloned().collect()
            };
            let Some(last) = page.last() else { return };
            after = Some(last.id);
            page.iter().for_each(|entry| visit(entry));
            yield_now().await;
        }
    }

    fn keep_task(&self, task: Task<()>) {
        let mut tasks = self.running.tasks.borrow_mut();
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| !task.is_ended());
            // Half of the list is free afterwards, so a task takes constant time on average.
            let running = tasks.len();
            tasks.reserve(running);
        }
        tasks.push(task);
    }
}

/// Returns the store's request for an entry, or `None` if the path cannot exist on a disk.
pub(crate) fn segment_want(entry: &Entry) -> Option<Want> {
    let path = RelativePath::share(entry.shared_path()).ok()?;
    Some(Want { id: entry.id, path, len: entry.bytes, root: entry.root })
}
