//! Shards that are open on one core, and what the core keeps of the others. They change while the node runs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use super::core_parts::CoreParts;
use super::generation_guard::GenerationGuard;
use super::unopened::{ShardOpenError, Unopened};
use crate::base::ids::{Nanos, ShardId};
use crate::shard::{LeftPins, ReadHelper, Shard, StreamHelper};
use crate::state::cluster::NotHere;
use crate::uring::{Core, Priority, Task};

/// Shards that are open on one core.
pub(crate) struct OpenShards {
    /// Generations of the shards' logs.
    pub(crate) guard: GenerationGuard,
    pub(crate) read_helper: ReadHelper,
    pub(crate) stream_helper: StreamHelper,
    open: RefCell<BTreeMap<ShardId, OpenShard>>,
    /// Shards whose last opening has failed.
    unopened: RefCell<BTreeMap<ShardId, Unopened>>,
    /// Pins of the shards that were closed.
    pins: RefCell<BTreeMap<ShardId, LeftPins>>,
}

struct OpenShard {
    shard: Shard,
    /// Tasks that serve the streams of peers.
    streams: Vec<Task<()>>,
}

impl OpenShards {
    pub(crate) fn new(guard: GenerationGuard) -> Self {
        Self {
            guard,
            read_helper: ReadHelper::default(),
            stream_helper: StreamHelper::default(),
            open: RefCell::default(),
            unopened: RefCell::default(),
            pins: RefCell::default(),
        }
    }

    /// Returns a shard.
    pub(crate) fn get(&self, id: &ShardId) -> Option<Shard> {
        self.open.borrow().get(id).map(|open| open.shard.clone())
    }

    /// Returns all shards, in order of their numbers.
    pub(crate) fn values(&self) -> impl Iterator<Item = Shard> + use<> {
        let shards: Vec<Shard> = self.open.borrow().values().map(|open| open.shard.clone()).collect();
        shards.into_iter()
    }

    pub(crate) fn insert(&self, parts: &CoreParts, shard: Shard) {
        let id = shard.id();
        self.unopened.borrow_mut().remove(&id);
        self.pins.borrow_mut().remove(&id);
        parts.presences.of(id).set_unopened(false);
        parts.presences.of(id).set_generation(shard.replica.transport.generation());
        self.open.borrow_mut().insert(id, OpenShard { shard, streams: Vec::new() });
    }

    /// Records that an opening which began at `begun` has failed.
    pub(crate) fn fail(&self, parts: &CoreParts, id: ShardId, error: &ShardOpenError, begun: Nanos) {
        let mut unopened = self.unopened.borrow_mut();
        let record = Unopened::after(unopened.remove(&id), id, error, begun, &parts.problems);
        unopened.insert(id, record);
        parts.presences.of(id).set_unopened(true);
    }

    /// Returns whether the last opening of a shard has failed. The shard may have any files.
    pub(crate) fn is_unopened(&self, id: ShardId) -> bool {
        self.unopened.borrow().contains_key(&id)
    }

    /// Returns whether the pause after a failed opening still lasts.
    pub(crate) fn rests(&self, id: ShardId) -> bool {
        self.unopened.borrow().get(&id).is_some_and(|record| Core::current().now() < record.next_attempt)
    }

    pub(crate) fn unopened_cause(&self, id: ShardId) -> Option<NotHere> {
        self.unopened.borrow().get(&id).map(|record| record.cause)
    }

    /// Returns the shards that cannot be opened, each with the error.
    pub(crate) fn unopened(&self) -> Vec<(ShardId, String)> {
        self.unopened.borrow().iter().map(|(id, record)| (*id, record.why.clone())).collect()
    }

    pub(super) fn keep_pins(&self, id: ShardId, pins: LeftPins) {
        self.pins.borrow_mut().insert(id, pins);
    }

    /// Gives a shard that is being opened the pins from before it was closed.
    pub(crate) fn return_pins(&self, shard: &Shard) {
        self.pins.borrow().get(&shard.id()).into_iter().for_each(|pins| shard.replication.adopt_pins(pins));
    }

    /// Returns the paths of a closed shard that readers still have pinned.
    pub(crate) fn pinned(&self, id: ShardId) -> Vec<String> {
        self.pins.borrow().get(&id).into_iter().flat_map(LeftPins::paths).map(str::to_owned).collect()
    }

    /// Serves a peer's stream to a shard, until the stream ends or the shard is removed.
    pub(crate) fn serve(&self, id: ShardId, priority: Priority, serving: impl Future<Output = ()> + 'static) {
        if let Some(open) = self.open.borrow_mut().get_mut(&id) {
            open.streams.retain(|stream| !stream.is_ended());
            open.streams.push(Core::current().spawn(priority, serving));
        }
    }

    /// Removes a shard, and ends the streams of its peers. They would otherwise go on to call the closed shard, also
    /// after it was opened again.
    pub(crate) fn remove(&self, id: &ShardId) -> Option<Shard> {
        let removed = self.open.borrow_mut().remove(id)?;
        removed.streams.iter().for_each(Task::abort);
        Some(removed.shard)
    }
}

impl fmt::Debug for OpenShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OpenShards({:?})", self.open.borrow().keys().collect::<Vec<_>>())
    }
}
