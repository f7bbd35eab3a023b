//! Context that all modules of a shard share: what the shard is built from, and the owners of its state. This file
//! and the owners import none of the modules that work with them.

use std::cell::{Cell, OnceCell, RefCell};
use std::fmt;
use std::rc::Rc;
use std::sync::{Arc, Weak};

use super::fencing::Fencing;
use super::options::Addresses;
use crate::ids::{Incarnation, LogIndex, NodeId, SegmentId, ShardId};
use crate::manifest::{Entry, State};
use crate::problems::Problems;
use crate::raft::Group;
use crate::segment::{RelativePath, Store, Want};
use crate::shard::copies::Copies;
use crate::shard::events::ShardEvents;
use crate::shard::health::HealthState;
use crate::shard::objects::Puts;
use crate::shard::proposals::Proposals;
use crate::shard::readers::{ReadableVersions, Reads};
use crate::shard::registrar::ChangeQueue;
use crate::shard::replication::{Replication, Watermarks};
use crate::shard::tail::Tails;
use crate::stats::CheckpointStats;
use crate::transfer::ServeLimiter;
use crate::transport::Transport;
use crate::uring::{Dir, Notify, Reserve, Task, WriteScheduler};

/// One shard on its core. Clones are the same shard.
#[derive(Clone)]
pub struct Shard(pub(super) Rc<Inner>);

/// Context that all modules of a shard share, and the owners of its state.
pub(super) struct Inner {
    pub(super) id: ShardId,
    pub(super) node: NodeId,
    pub(super) incarnation: Incarnation,
    pub(super) store: Rc<Store>,
    pub(super) transport: Transport,
    pub(super) addresses: Addresses,
    pub(super) serve_limiter: Rc<ServeLimiter>,
    pub(super) group: OnceCell<Group<State>>,
    pub(super) journal: Dir,
    pub(super) scheduler: WriteScheduler,
    pub(super) problems: Problems,
    pub(super) proposals: Proposals,
    pub(super) puts: Puts,
    pub(super) replication: Replication,
    pub(super) queue: ChangeQueue,
    pub(super) events: ShardEvents,
    pub(super) copies: Copies,
    pub(super) fencing: Fencing,
    pub(super) health: HealthState,
    pub(super) tails: Tails,
    pub(super) reads: Reads,
    pub(super) reserves: Reserves,
    pub(super) readers: RefCell<ReadableVersions>,
    /// Whether an earlier start has recorded a readable version.
    pub(super) was_readable: bool,
    /// Version that the record on this disk has, with the ids of its removed segments.
    pub(super) readers_stored: RefCell<Option<StoredMark>>,
    /// Marks the checkpoint under way, if there is one.
    pub(super) checkpoint: RefCell<Weak<()>>,
    pub(super) checkpoints: Arc<CheckpointStats>,
    /// Tasks that end when the shard is closed. Some of them may have ended.
    pub(super) tasks: RefCell<Vec<Task<()>>>,
    /// Notified after every change that a task may wait for: watermarks, announcements, roles.
    pub(super) changed: Notify,
    pub(super) stopped: Cell<bool>,
}

/// Reserves of the file systems that have the shard's files and its log. They may be the same one.
pub(super) struct Reserves {
    pub(super) files: Rc<Reserve>,
    pub(super) log: Reserve,
}

/// Readable version in the record on this disk, with the ids of its removed segments. `None` if it has none.
pub(super) type StoredMark = Option<(LogIndex, Vec<SegmentId>)>;

impl Shard {
    /// Returns the current watermarks, whose order is asserted.
    #[must_use]
    pub fn watermarks(&self) -> Watermarks {
        self.0.watermarks()
    }

    /// Returns the shard's number.
    #[must_use]
    pub fn id(&self) -> ShardId {
        self.0.id
    }

    /// Returns the shard's group.
    ///
    /// # Panics
    /// Panics before `start`.
    #[must_use]
    pub fn group(&self) -> &Group<State> {
        self.0.group()
    }

    /// Returns the store of the shard's files.
    #[must_use]
    pub fn store(&self) -> &Rc<Store> {
        &self.0.store
    }

    /// Returns the transport, which names the generation of the shard's log.
    #[must_use]
    pub fn transport(&self) -> &Transport {
        &self.0.transport
    }

    /// Returns the problems of the node.
    #[must_use]
    pub fn problems(&self) -> &Problems {
        &self.0.problems
    }

    /// Returns whether the shard has stopped on this node.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.0.stopped.get()
    }

    /// Waits for the next change of watermarks, announcements, roles or events.
    pub async fn changed(&self) {
        self.0.changed.notified().await;
    }
}

impl Inner {
    /// Returns the members of the group, learners included.
    pub(super) fn members(&self) -> Vec<NodeId> {
        self.group().member_ids()
    }

    pub(super) fn group(&self) -> &Group<State> {
        self.group.get().expect("the shard was started")
    }

    pub(super) fn watermarks(&self) -> Watermarks {
        let Some(group) = self.group.get() else { return Watermarks::default() };
        let at = group.watermarks();
        let installed = self.replication.installed.borrow().installed();
        let applied = at.applied.max(installed);
        let committed = at.committed.max(applied);
        let watermarks =
            Watermarks { proposed: group.figures().last.index.max(committed), committed, applied, installed };
        watermarks.check();
        watermarks
    }
}

/// Returns the store's request for an entry, or `None` if the path cannot exist on a disk.
pub(super) fn segment_want(entry: &Entry) -> Option<Want> {
    let path = RelativePath::share(entry.shared_path()).ok()?;
    Some(Want { id: entry.id, path, len: entry.bytes, root: entry.root })
}

impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Shard({} on node {})", self.0.id, self.0.node)
    }
}
