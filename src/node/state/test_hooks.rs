//! Hooks for tests, with the feature `sim`. They observe what a core's shards apply and when the core is open, and put
//! deliberate faults into its stores. Without the feature they compile to nothing.

use std::rc::Rc;

use super::core_node::CoreNode;
use super::core_parts::group_config;
use crate::base::config::RaftConfig;
use crate::base::ids::ShardId;
use crate::base::limits::{DERIVE_PAGE_ENTRIES, LOOK_FIRST_RECORDS};
use crate::net::transfer::Limits;
use crate::net::transport::Transport;
use crate::raft::{Group, GroupConfig, Hook};
use crate::shard::Shard;
use crate::state::cluster::{ClusterState, Level};
use crate::state::manifest::State;
use crate::store::segment::{LockedStore, OpenError, Store, StoreOptions};

#[cfg(feature = "sim")]
use crate::{raft::Applied, store::segment::Sabotage};

/// Observer of the cores of a simulated node.
#[cfg(feature = "sim")]
pub trait Watch {
    /// Called when a shard's manifest has applied an entry or a snapshot. After a start, this includes the entries that
    /// the log replays.
    fn applied(&self, shard: ShardId, applied: &Applied<'_, State>);

    /// Called when a core is open: its files are recovered, and its groups take part.
    fn opened(&self, probe: CoreProbe);

    /// Called before a shard is opened on a running node.
    fn opens_shard(&self, shard: ShardId) {
        let _unused = shard;
    }

    /// Called when a running node has opened a shard.
    fn opened_shard(&self, shard: &Shard) {
        let _unused = shard;
    }

    /// Returns the number of manifest entries that are compared with the inventory in one turn.
    fn derive_page(&self) -> usize {
        DERIVE_PAGE_ENTRIES
    }

    /// Returns the number of records up to which a store looks at all files before it opens.
    fn looks_first(&self) -> usize {
        LOOK_FIRST_RECORDS
    }

    /// Changes the times and limits of the node's groups.
    fn group_config(&self, config: GroupConfig) -> GroupConfig {
        config
    }

    /// Returns the highest level of the cluster that the node takes part in, as if its build were the last release.
    fn supported_level(&self) -> Level {
        Level::BUILD
    }

    /// Returns the fault that the stores of the node have.
    fn sabotage(&self) -> Sabotage {
        Sabotage::None
    }
}

/// Access to everything that runs on one core of a node, for inspection. It keeps nothing alive.
#[cfg(feature = "sim")]
#[derive(Clone)]
pub struct CoreProbe(std::rc::Weak<CoreNode>);

#[cfg(feature = "sim")]
impl CoreProbe {
    pub(crate) fn new(node: &Rc<CoreNode>) -> Self {
        Self(Rc::downgrade(node))
    }

    /// Returns the shards of the core. There are none after the core's process has ended.
    #[must_use]
    pub fn shards(&self) -> Vec<Shard> {
        self.0.upgrade().map(|node| node.shards.values().collect()).unwrap_or_default()
    }

    /// Returns the cluster group, if this is core 0.
    #[must_use]
    pub fn cluster(&self) -> Option<Group<ClusterState>> {
        Some(self.0.upgrade()?.control.as_ref()?.group.clone())
    }

    /// Returns the limits of the node's bytes per second.
    #[must_use]
    pub fn limits(&self) -> Option<Limits> {
        Some(self.0.upgrade()?.parts.limits.clone())
    }

    /// Returns the connections of the core.
    #[must_use]
    pub fn transport(&self) -> Option<Transport> {
        Some(self.0.upgrade()?.transport.clone())
    }
}

/// Hooks of one core.
#[derive(Clone, Default)]
pub(crate) struct Hooks {
    #[cfg(feature = "sim")]
    pub(crate) watch: Option<Rc<dyn Watch>>,
}

impl Hooks {
    /// Reports that the core is open.
    pub(crate) fn opened(&self, node: &Rc<CoreNode>) {
        #[cfg(feature = "sim")]
        if let Some(watch) = &self.watch {
            watch.opened(CoreProbe::new(node));
        }
        #[cfg(not(feature = "sim"))]
        let _unused = node;
    }

    /// Reports that a shard is about to be opened while the node runs.
    pub(crate) fn opens_shard(&self, shard: ShardId) {
        #[cfg(feature = "sim")]
        if let Some(watch) = &self.watch {
            watch.opens_shard(shard);
        }
        #[cfg(not(feature = "sim"))]
        let _unused = shard;
    }

    /// Reports that a shard was opened while the node runs.
    pub(crate) fn opened_shard(&self, shard: &Shard) {
        #[cfg(feature = "sim")]
        if let Some(watch) = &self.watch {
            watch.opened_shard(shard);
        }
        #[cfg(not(feature = "sim"))]
        let _unused = shard;
    }

    /// Returns the hook that a shard's group calls when it applies an entry.
    #[cfg(feature = "sim")]
    pub(crate) fn on_apply(&self, shard: ShardId, hook: Hook<State>) -> Hook<State> {
        let Some(watch) = self.watch.clone() else { return hook };
        Rc::new(move |applied| {
            watch.applied(shard, &applied);
            hook(applied);
        })
    }

    /// Returns the hook that a shard's group calls when it applies an entry.
    #[cfg(not(feature = "sim"))]
    pub(crate) fn on_apply(&self, _shard: ShardId, hook: Hook<State>) -> Hook<State> {
        hook
    }

    /// Returns the number of manifest entries that are compared with the inventory in one turn.
    pub(crate) fn derive_page(&self) -> usize {
        #[cfg(feature = "sim")]
        if let Some(watch) = &self.watch {
            return watch.derive_page();
        }
        DERIVE_PAGE_ENTRIES
    }

    /// Returns the number of records up to which a store looks at all files before it opens.
    pub(crate) fn looks_first(&self) -> usize {
        #[cfg(feature = "sim")]
        if let Some(watch) = &self.watch {
            return watch.looks_first();
        }
        LOOK_FIRST_RECORDS
    }

    /// Returns the times and limits of the node's groups.
    pub(crate) fn group_config(&self, raft: &RaftConfig) -> GroupConfig {
        let config = group_config(raft);
        #[cfg(feature = "sim")]
        if let Some(watch) = &self.watch {
            return watch.group_config(config);
        }
        config
    }

    /// Returns the highest level of the cluster that the node takes part in.
    pub(crate) fn supported_level(&self) -> Level {
        #[cfg(feature = "sim")]
        if let Some(watch) = &self.watch {
            return watch.supported_level();
        }
        #[cfg(feature = "sim")]
        if let Some(level) = level_of_environment() {
            return level;
        }
        Level::BUILD
    }

    /// Locks a shard's store.
    pub(crate) async fn lock_store(&self, options: StoreOptions) -> Result<LockedStore, OpenError> {
        let locked = Store::lock(options).await?;
        #[cfg(feature = "sim")]
        if let Some(watch) = &self.watch {
            return Ok(locked.sabotaged(watch.sabotage()));
        }
        Ok(locked)
    }
}

/// Returns the level in the variable `RINGWAY_LEVEL`. Tests with real processes act as the last release with it.
#[cfg(feature = "sim")]
fn level_of_environment() -> Option<Level> {
    let level = Level(std::env::var("RINGWAY_LEVEL").ok()?.parse().ok()?);
    (Level::PREVIOUS..=Level::BUILD).contains(&level).then_some(level)
}
