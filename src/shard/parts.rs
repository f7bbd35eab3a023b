//! The shard, which is the sum of its parts, and the questions that concern more than one of them.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Deref;
use std::rc::Rc;

use crate::base::ids::{LogIndex, SegmentId, ShardId};
use crate::base::problems::Problem;
use crate::base::stats::TransferStats;
use crate::raft::Group;
use crate::shard::buckets::Buckets;
use crate::shard::commits::Commits;
use crate::shard::copies::Copies;
use crate::shard::erasure::Erasure;
use crate::shard::events::Events;
use crate::shard::growing::{TAIL_LABEL, Tails};
use crate::shard::health::Health;
use crate::shard::join::Joiner;
use crate::shard::objects::Objects;
use crate::shard::readers::Readers;
use crate::shard::registrar::Registrar;
use crate::shard::replica::{Proposals, Replica};
use crate::shard::replication::{Replication, Watermarks};
use crate::shard::streams::Streams;
use crate::shard::uploads::Uploads;
use crate::state::manifest::State;
use crate::store::segment::Store;
use crate::uring::{Priority, WriteScheduler};

/// One shard on its core. Clones are the same shard.
#[derive(Clone)]
pub struct Shard(pub(super) Rc<Parts>);

/// Parts of a shard, from the lowest to the highest. Each one holds and calls only parts that stand before it.
pub struct Parts {
    /// Group, store, connections and tasks.
    pub replica: Rc<Replica>,
    /// The way into the log.
    pub proposals: Rc<Proposals>,
    /// Growing files.
    pub tails: Rc<Tails>,
    /// Difference between the manifest and the files, and the work that ends it.
    pub replication: Rc<Replication>,
    /// Log of events for consumers.
    pub events: Rc<Events>,
    /// Scrubs, repairs, and the comparison of manifests.
    pub health: Rc<Health>,
    /// Readable versions, listings and reads.
    pub readers: Rc<Readers>,
    /// Joins of the parts of uploads.
    pub joiner: Rc<Joiner>,
    /// Contents of puts on their way to the holders.
    pub streams: Rc<Streams>,
    /// Registrations, seals and checkpoints.
    pub commits: Rc<Commits>,
    /// Questions about the copies of other nodes.
    pub copies: Rc<Copies>,
    /// Puts, copies and renames.
    pub objects: Rc<Objects>,
    /// Uploads in parts.
    pub uploads: Rc<Uploads>,
    /// Sizes of the buckets.
    pub buckets: Rc<Buckets>,
    /// Erasures of the buckets' past.
    pub erasure: Rc<Erasure>,
    /// Durable queue of changes, which the start opens.
    pub(super) registrar: OnceCell<Rc<Registrar>>,
    /// Write admission of the device that has the queue.
    pub(super) scheduler: WriteScheduler,
    /// Whether an earlier start has recorded a readable version.
    pub(super) was_readable: bool,
}

impl Shard {
    /// Runs work for a caller, until it ends or the shard is closed.
    pub fn spawn_call(&self, work: impl Future<Output = ()> + 'static) {
        self.replica.spawn(Priority::Urgent, work);
    }

    /// Runs a read until it ends or the shard is closed. Consensus and other calls go first.
    pub fn spawn_read(&self, work: impl Future<Output = ()> + 'static) {
        self.replica.spawn(Priority::Bulk, work);
    }

    /// Waits for the next change of watermarks, announcements, roles or events.
    pub async fn changed(&self) {
        self.replica.changed.notified().await;
    }

    /// Returns the shard's number.
    #[must_use]
    pub fn id(&self) -> ShardId {
        self.replica.id
    }

    /// Returns the shard's group.
    ///
    /// # Panics
    /// Panics before `start`.
    #[must_use]
    pub fn group(&self) -> &Group<State> {
        self.replica.group()
    }

    /// Returns the shard's registrar.
    ///
    /// # Panics
    /// Panics before `start`.
    #[must_use]
    pub fn registrar(&self) -> &Rc<Registrar> {
        self.registrar.get().expect("the shard was started")
    }

    /// Returns the store of the shard's files.
    #[must_use]
    pub fn store(&self) -> &Rc<Store> {
        &self.replica.store
    }

    /// Returns the counters of the shard's transfers.
    #[must_use]
    pub fn stats(&self) -> &Rc<TransferStats> {
        self.replication.stats()
    }

    /// Returns whether the shard has stopped on this node.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.replica.is_stopped()
    }

    /// Returns the current watermarks, whose order is asserted.
    #[must_use]
    pub fn watermarks(&self) -> Watermarks {
        self.replication.watermarks()
    }

    /// Returns the number of segments that the manifest no longer lists and whose files still exist here.
    #[must_use]
    pub fn leaving(&self) -> u64 {
        self.replication.removals_left() + self.readers.kept_count()
    }

    /// Returns the present problems of the registrar's queue.
    #[must_use]
    pub fn queue_problems(&self) -> Vec<Problem> {
        self.registrar.get().map_or_else(Vec::new, |registrar| registrar.problems())
    }

    /// Returns the sorted paths of the files that have grown since a version, or still grow, and that it lacks.
    #[must_use]
    pub fn growing_since(&self, index: LogIndex) -> Vec<String> {
        let state = self.replica.manifest();
        let later = state.entries(Some(SegmentId { index, ordinal: u32::MAX }));
        let sealed = later.filter(|entry| entry.label(TAIL_LABEL).is_some() && !entry.id.is_kept());
        let sealed = sealed.map(|entry| entry.path().as_str().to_owned());
        let paths: BTreeSet<String> =
            self.tails.status().tails.into_iter().map(|tail| tail.path).chain(sealed).collect();
        paths.into_iter().filter(|path| self.readers.version_path(index, path).is_none()).collect()
    }
}

impl Deref for Shard {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Shard({} on node {})", self.replica.id, self.replica.node)
    }
}
