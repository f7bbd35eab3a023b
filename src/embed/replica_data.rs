//! Synchronisation of data that a storage engine keeps beside its segments. The engine fetches and merges its data;
//! this module decides when, and from which node.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::base::backoff::Backoff;
use crate::base::ids::{NodeId, ShardId};
use crate::base::job::Job;
use crate::base::log_target;
use crate::shard::types::health::OwnData;
use crate::state::health_rules::{VersionOrder, VersionVector};

/// Back-off after the failures of one node.
const BACKOFF: Backoff<Duration> = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));
/// Interval at which the job checks whether a retry is due, and whether the engine still needs it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Reason why the engine could not fetch or merge its data.
pub type DataError = Box<dyn Error + Send + Sync>;

/// Data of a storage engine that Ringway does not replicate, with one version for each shard.
pub trait ReplicaData: Send + Sync + 'static {
    /// Returns the version of this node's data. The call runs on a core of the node and must not block.
    fn version(&self, shard: ShardId) -> VersionVector;

    /// Fetches the data of another node, with its version. The call may block.
    ///
    /// # Errors
    /// The node cannot be reached, or does not answer as it should. Another node is asked next.
    fn fetch(&self, from: NodeId, shard: ShardId) -> Result<FetchedData, DataError>;

    /// Merges fetched data with this node's. Afterwards, `version` has the changes of both. The call may block.
    ///
    /// # Errors
    /// The data cannot be merged or stored. The merge is repeated later.
    fn merge(&self, shard: ShardId, fetched: FetchedData) -> Result<(), DataError>;
}

/// Data of another node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FetchedData {
    /// Version of the data.
    pub version: VersionVector,
    /// Data, in the engine's own format.
    pub bytes: Vec<u8>,
}

/// Synchronisation of a shard's data.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct DataStatus {
    /// Nodes that have changes which this node lacks.
    pub ahead: Vec<NodeId>,
    /// Number of merges since the start.
    pub merged: u64,
    /// Number of failures since the start.
    pub failed: u64,
    /// Reason of the last failure, if nothing was merged since.
    pub last_error: Option<String>,
}

/// Keeps an engine's own data the same on all replicas. Nodes tell each other their versions when they connect and then
/// once a minute. A node that lacks changes fetches the data of the node that has most.
///
/// ```no_run
/// # use ringway::admin::repair::{ReplicaData, SyncManager};
/// # use ringway::{Engine, OpenError};
/// # fn open(counters: impl ReplicaData) -> Result<(), OpenError> {
/// let sync = SyncManager::new(counters);
/// let engine = Engine::builder().own_data(sync.own_data()) // and the rest of the node's description
///     .open()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct SyncManager(Arc<Shared>);

/// Part of a [`SyncManager`] that the node calls.
pub struct SyncedData(Arc<Shared>);

struct Shared {
    data: Box<dyn ReplicaData>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Versions of the other nodes, as they have told them.
    told: BTreeMap<(ShardId, NodeId), VersionVector>,
    /// Failures in a row, and the time of the next attempt.
    failures: BTreeMap<(ShardId, NodeId), (u32, Instant)>,
    status: BTreeMap<ShardId, DataStatus>,
}

impl SyncManager {
    /// Begins to synchronise. The fetches and merges run on a thread of their own, one after the other.
    ///
    /// # Panics
    /// Panics if the system cannot start a thread.
    #[must_use]
    pub fn new(data: impl ReplicaData) -> Self {
        let state = Mutex::default();
        let changed = Condvar::new();
        let shared = Arc::new(Shared { data: Box::new(data), state, changed });
        let weak = Arc::downgrade(&shared);
        // A core may drop the last handle, and must not wait for a fetch.
        Job::spawn("ringway-data", move |_| work(&weak)).expect("the system starts threads").detach();
        Self(shared)
    }

    /// Returns the part for [`Builder::own_data`](crate::Builder::own_data).
    #[must_use]
    pub fn own_data(&self) -> SyncedData {
        SyncedData(Arc::clone(&self.0))
    }

    /// Waits until this node has the changes of every version that other nodes have told. Nodes that failed are asked
    /// again at once. Returns false if that takes longer than `timeout`.
    pub fn sync(&self, shard: ShardId, timeout: Duration) -> bool {
        let end = Instant::now() + timeout;
        let mut state = self.0.lock();
        state.failures.retain(|(of, _), _| *of != shard);
        self.0.changed.notify_all();
        loop {
            if self.0.ahead(&state, shard).next().is_none() {
                return true;
            }
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            self.0.changed.wait_for(&mut state, left);
        }
    }

    /// Returns the state of a shard's data.
    #[must_use]
    pub fn status(&self, shard: ShardId) -> DataStatus {
        let state = self.0.lock();
        let ahead = self.0.ahead(&state, shard).map(|(node, _)| node).collect();
        DataStatus { ahead, ..state.status.get(&shard).cloned().unwrap_or_default() }
    }
}

impl OwnData for SyncedData {
    fn summary(&self, shard: ShardId) -> Vec<u8> {
        self.0.data.version(shard).to_string().into_bytes()
    }

    fn compare(&self, shard: ShardId, node: NodeId, summary: &[u8]) {
        let version = std::str::from_utf8(summary).ok().and_then(|text| text.parse().ok());
        let Some(version) = version else {
            return tracing::warn!(
                target: log_target::ENGINE, %shard, %node, "the version of the node's own data cannot be read"
            );
        };
        self.0.lock().told.insert((shard, node), version);
        self.0.changed.notify_all();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Returns the nodes that have changes which this node lacks, with their versions.
    fn ahead<'a>(
        &self,
        state: &'a State,
        shard: ShardId,
    ) -> impl Iterator<Item = (NodeId, &'a VersionVector)> + use<'a> {
        let own = self.data.version(shard);
        let of_shard = state.told.iter().filter(move |((of, _), _)| *of == shard);
        let lacks = move |version: &VersionVector| {
            matches!(version.order(&own), VersionOrder::Newer | VersionOrder::Concurrent)
        };
        of_shard.filter(move |(_, version)| lacks(version)).map(|((_, node), version)| (*node, version))
    }

    /// Returns the shard and the node to fetch from next: the one with most changes that has not just failed.
    fn next(&self, state: &State) -> Option<(ShardId, NodeId)> {
        let now = Instant::now();
        let mut shards: Vec<ShardId> = state.told.keys().map(|(shard, _)| *shard).collect();
        shards.dedup();
        shards.into_iter().find_map(|shard| {
            let is_due = |node: NodeId| state.failures.get(&(shard, node)).is_none_or(|(_, at)| *at <= now);
            let due = self.ahead(state, shard).filter(|(node, _)| is_due(*node));
            due.max_by_key(|(_, version)| version.changes()).map(|(node, _)| (shard, node))
        })
    }

    /// Fetches and merges once. Panics of the engine's code count as failures.
    fn synchronise(&self, shard: ShardId, from: NodeId) -> Result<VersionVector, String> {
        let done = catch_unwind(AssertUnwindSafe(|| -> Result<VersionVector, DataError> {
            let fetched = self.data.fetch(from, shard)?;
            let version = fetched.version.clone();
            self.data.merge(shard, fetched)?;
            Ok(version)
        }));
        match done {
            Ok(done) => done.map_err(|error| error.to_string()),
            Err(_) => Err("the engine's code has panicked".to_owned()),
        }
    }

    fn note(&self, shard: ShardId, from: NodeId, done: Result<VersionVector, String>) {
        let mut state = self.lock();
        let status = state.status.entry(shard).or_default();
        match done {
            Ok(version) => {
                (status.merged, status.last_error) = (status.merged + 1, None);
                state.failures.remove(&(shard, from));
                state.told.insert((shard, from), version);
            }
            Err(why) => {
                tracing::warn!(
                    target: log_target::ENGINE,
                    %shard,
                    node = %from,
                    why,
                    "the engine's own data was not synchronised"
                );
                (status.failed, status.last_error) = (status.failed + 1, Some(why));
                let (count, at) = state.failures.entry((shard, from)).or_insert((0, Instant::now()));
                *at = Instant::now() + BACKOFF.nth_delay(*count);
                *count = count.saturating_add(1);
            }
        }
        drop(state);
        self.changed.notify_all();
    }
}

/// Synchronises until nobody holds the manager or its node any more.
fn work(shared: &Weak<Shared>) {
    while let Some(shared) = shared.upgrade() {
        let mut state = shared.lock();
        match shared.next(&state) {
            Some((shard, from)) => {
                drop(state);
                shared.note(shard, from, shared.synchronise(shard, from));
            }
            None => _ = shared.changed.wait_for(&mut state, POLL_INTERVAL),
        }
    }
}

impl fmt::Debug for SyncManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncManager").finish_non_exhaustive()
    }
}

impl fmt::Debug for SyncedData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncedData").finish_non_exhaustive()
    }
}
