//! Group, manifest, store and connections of one replica.

use std::cell::{OnceCell, Ref, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;

use super::barrier::Barriers;
use super::dates::Dates;
use super::reserves::Reserves;
use super::tasks::Tasks;
use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId, ShardId};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::base::problems::Problems;
use crate::net::transfer::ServeLimiter;
use crate::net::transport::{Peer, Transport};
use crate::raft::Group;
use crate::shard::migrate::Gate;
use crate::shard::types::change::ChangeError;
use crate::state::manifest::{Entry, State};
use crate::store::segment::{PastSeat, RelativePath, Store, Want};
use crate::uring::{Dir, Notify, timeout, yield_now};

/// Addresses of the nodes. All shards of a core share them, and the cluster group keeps them up to date.
pub type Addresses = Rc<RefCell<BTreeMap<NodeId, SocketAddr>>>;

/// This node's replica of one shard.
pub struct Replica {
    pub(crate) id: ShardId,
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    /// State of the group, which exists before the group has opened.
    pub(crate) manifest: Rc<RefCell<State>>,
    pub(crate) store: Rc<Store>,
    pub(crate) transport: Transport,
    pub(crate) addresses: Addresses,
    pub(crate) serve_limiter: Rc<ServeLimiter>,
    /// Folder of the node's own records of this shard.
    pub(crate) journal: Dir,
    pub(crate) problems: Problems,
    pub(crate) reserves: Reserves,
    /// Place of the shard among those whose pasts share its disk.
    pub(crate) past_seat: Rc<PastSeat>,
    pub(crate) dates: Dates,
    /// Notified after every change that a task may wait for: watermarks, announcements, roles.
    pub(crate) changed: Notify,
    pub(crate) gate: Gate,
    pub(crate) running: Running,
}

/// State of a replica between its opening and its closing.
#[derive(Default)]
pub(crate) struct Running {
    group: OnceCell<Group<State>>,
    pub(super) tasks: Rc<Tasks>,
    pub(super) barriers: Barriers,
}

impl Replica {
    /// Gives the replica its group.
    pub(crate) fn set_group(&self, group: Group<State>) {
        assert!(self.running.group.set(group).is_ok(), "a shard is started once");
    }

    /// Returns the group. Tasks always have it. A reaction to an applied entry may not, and has to begin a task.
    pub(crate) fn group(&self) -> &Group<State> {
        self.opened_group().expect("no task runs before the start")
    }

    /// Returns `None` while the group applies its stored entries, and if it has failed to open.
    pub(crate) fn opened_group(&self) -> Option<&Group<State>> {
        self.running.group.get()
    }

    /// Borrows the manifest. No entry can be applied meanwhile, so the borrow must end before any wait.
    pub(crate) fn manifest(&self) -> Ref<'_, State> {
        self.manifest.borrow()
    }

    /// Returns the members of the group, learners included.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        self.group().member_ids()
    }

    /// Returns the peer of a node whose address is known.
    pub(crate) fn peer(&self, node: NodeId) -> Option<Peer> {
        Some(Peer { node: Some(node), address: *self.addresses.borrow().get(&node)? })
    }

    /// Waits for this time. Returns whether the replica has stopped before its end.
    pub(crate) async fn stops_within(&self, time: Nanos) -> bool {
        timeout(time, self.changed.until(|| self.is_stopped().then_some(()))).await.is_ok()
    }

    /// Returns whether the cluster is known to be at level 20, so that every peer reads the formats of this build.
    pub(crate) fn has_new_formats(&self) -> bool {
        self.gate.is_raised() || self.manifest().switched().is_some()
    }

    /// Waits until the gate is open. A caller that gets an error has changed nothing.
    pub(crate) async fn pass_gate(&self, until: Nanos) -> Result<(), ChangeError> {
        // The wait is boxed, to keep the future of a proposal small.
        if self.gate.is_open() || Box::pin(self.gate.opens_by(until)).await {
            Ok(())
        } else if self.is_stopped() {
            Err(ChangeError::Stopped)
        } else {
            Err(ChangeError::NoLeader { last: self.group().leader() })
        }
    }

    /// Calls a function for each entry of the manifest up to an index. Other tasks run between two pages.
    pub(crate) async fn each_entry(&self, index: LogIndex, visit: &mut dyn FnMut(&Entry)) {
        let mut after = None;
        loop {
            let page: Vec<Rc<Entry>> = {
                let state = self.manifest();
                let due = state.entries(after).take_while(|entry| entry.id.index <= index);
                due.take(PAGE_ENTRIES_MAX).cloned().collect()
            };
            let Some(last) = page.last() else { return };
            after = Some(last.id);
            page.iter().for_each(|entry| visit(entry));
            yield_now().await;
        }
    }
}

/// Returns the store's request for an entry, or `None` if the path cannot exist on a disk.
pub(crate) fn segment_want(entry: &Entry) -> Option<Want> {
    let path = RelativePath::share(entry.shared_path()).ok()?;
    Some(Want { id: entry.id, path, len: entry.bytes, root: entry.root })
}
