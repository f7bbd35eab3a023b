//! Arguments of a node's cores, and what follows from the configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use super::duty_board::DutyBoard;
use super::facts::EngineFacts;
use super::founding::Founding;
use super::read_queues::ReadQueues;
use super::request::Request;
use crate::base::clocks::Clocks;
use crate::base::config::{CONGESTION_AUTO, DigestConfig, NodeConfig, RaftConfig};
use crate::base::digest::{Kernel, UnknownKernel};
use crate::base::ids::{GroupId, Nanos, ShardId};
use crate::base::limits::{
    CORE_GROUPS_UNSTRETCHED, CORE_HEARTBEAT_GAP, LOG_ENTRIES_KEPT, MAILBOX_MESSAGES_MAX, SCRUB_PERIOD,
};
use crate::base::problems::Problems;
use crate::net::auth::SecretSet;
use crate::net::transfer::{Limits, Resolver};
use crate::node::host::file_owners::FileOwners;
use crate::raft::{GroupConfig, NodeSigns, Resolve};
use crate::shard::OwnDataHook;
use crate::shard::replica::Addresses;
use crate::shard::types::error::OpenError;
use crate::shard::types::presence::Presences;
use crate::state::cluster::HealthRules;
use crate::store::blocking::digests::kernel;
use crate::store::segment::{PastBoard, TrashIndex};
use crate::uring::{Congestion, MailReceiver, MailSender, WriteScheduler, mailbox};

/// Name in `status` of a core that has its own thread.
const HOST_THREAD: &str = "pinned";
/// Name in `status` of a core that the simulator drives.
pub(crate) const HOST_SIMULATOR: &str = "simulator";

/// Arguments for opening a core. The cores of a node get clones that differ in `index` only.
#[derive(Clone)]
pub(crate) struct CoreParts {
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) index: u16,
    pub(crate) secrets: SecretSet,
    pub(crate) boot: [u8; 16],
    pub(crate) kernel: Kernel,
    /// Write scheduler of the root's device.
    pub(crate) scheduler: WriteScheduler,
    /// Limits in bytes per second, shared by all cores.
    pub(crate) limits: Limits,
    /// The embedder's choice of source nodes.
    pub(crate) resolver: Option<Resolver>,
    /// Period in which every segment is read again. `None` if only requested scrubs run.
    pub(crate) scrub_period: Option<Nanos>,
    /// The engine's part in the comparison of replicas.
    pub(crate) own_data: Option<OwnDataHook>,
    /// Whether the node removes the engine's own files once their segments are deleted.
    pub(crate) removes_deleted: bool,
    /// Shards in which the node does that in any case, each while its watcher's record exists.
    pub(crate) formerly_watched: BTreeMap<ShardId, PathBuf>,
    /// Shards that have a watcher on this node.
    pub(crate) watched: Vec<ShardId>,
    /// Whether a storage engine may write to the segments' folders.
    pub(crate) may_have_engine: bool,
    /// Whether the node has the handles that a watcher or an adapter needs. A node without threads has none.
    pub(crate) has_handles: bool,
    /// Owners of the files that land with attributes.
    pub(crate) owners: FileOwners,
    /// Silence after which this node, as the cluster's leader, takes a member for unhealthy or dead.
    pub(crate) health_rules: HealthRules,
    /// Rule by which the node may found a cluster.
    pub(crate) founding: Founding,
    /// Number of copies that a cluster gets if it has never had rules of placement. 0 means one on every node.
    pub(crate) first_copies: u32,
    /// Shards that this node asks to hold, because its engine writes them.
    pub(crate) assigned: Vec<ShardId>,
    /// Facts that the engine tells of itself, shared with the handle.
    pub(crate) engine_facts: Arc<EngineFacts>,
    /// Leases that the node holds, shared by all cores.
    pub(crate) duties: Arc<DutyBoard>,
    /// Signs of life that stand for the heartbeats of sleeping groups, shared by all cores.
    pub(crate) signs: Arc<NodeSigns>,
    /// Clocks of the cluster's voters, shared by all cores.
    pub(crate) clocks: Clocks,
    /// Room that the pasts of the shards take.
    pub(crate) pasts: PastBoard,
    /// Problems of the node, shared by all cores.
    pub(crate) problems: Problems,
    /// Notes on the shards that are not open, shared by all cores.
    pub(crate) presences: Presences,
    /// Table of the trash, shared by all cores. `None` if the node has no trash.
    pub(crate) trash: Option<TrashIndex>,
    pub(crate) cores: Vec<MailSender<Request>>,
    pub(crate) reads: ReadQueues,
    /// Name in `status` of the host that runs the core.
    pub(crate) host: &'static str,
}

impl CoreParts {
    /// Returns the arguments of a node's first core with the default settings, and the mailbox of each core. Idle
    /// groups sleep after `sleep_after`. The caller has checked the configuration.
    pub(crate) fn new(
        config: NodeConfig,
        secrets: SecretSet,
        boot: [u8; 16],
        sleep_after: Nanos,
    ) -> Result<(Self, Vec<MailReceiver<Request>>), OpenError> {
        let (cores, mailboxes) = (0..config.cores.count).map(|_| mailbox(MAILBOX_MESSAGES_MAX)).unzip();
        let parts = Self {
            index: 0,
            secrets,
            boot,
            kernel: kernel_of(config.digest)?,
            scheduler: WriteScheduler::new(),
            limits: Limits::new(&config.transfer.rates, config.shards),
            resolver: None,
            scrub_period: Some(SCRUB_PERIOD),
            own_data: None,
            removes_deleted: false,
            formerly_watched: BTreeMap::new(),
            watched: Vec::new(),
            may_have_engine: true,
            has_handles: false,
            owners: FileOwners::default(),
            health_rules: HealthRules::default(),
            founding: Founding::Together,
            first_copies: 0,
            assigned: Vec::new(),
            engine_facts: Arc::default(),
            duties: Arc::default(),
            signs: Arc::new(NodeSigns::new(config.cores.count, &shard_times(&config), sleep_after)),
            clocks: Clocks::new(config.node),
            pasts: PastBoard::default(),
            problems: Problems::default(),
            presences: Presences::new(config.shards),
            trash: None,
            cores,
            reads: ReadQueues::new(config.cores.count),
            host: HOST_THREAD,
            config: Arc::new(config),
        };
        Ok((parts, mailboxes))
    }

    /// Returns the arguments of another core of the node.
    pub(crate) fn for_core(&self, index: u16) -> Self {
        Self { index, ..self.clone() }
    }

    /// Returns the mailbox of the core that runs a group.
    pub(crate) fn core_of(&self, group: GroupId) -> &MailSender<Request> {
        &self.cores[usize::from(self.config.core_of(group))]
    }

    pub(crate) fn is_simulated(&self) -> bool {
        self.host == HOST_SIMULATOR
    }
}

/// Returns the congestion control with which connections begin.
pub(crate) fn congestion(config: &NodeConfig) -> Option<Congestion> {
    let named = |name| match name {
        CONGESTION_AUTO => Congestion::Cubic,
        name => Congestion::named(name).expect("the configuration was checked"),
    };
    config.transfer.congestion.map(named)
}

/// Returns a function that looks up a member's address, first in this node's address book and then in the group's
/// membership.
pub(crate) fn resolver(addresses: &Addresses) -> Resolve {
    let addresses = Rc::clone(addresses);
    Rc::new(move |node, member| {
        let known = addresses.borrow().get(&node).copied();
        known.or_else(|| member.address.parse().ok())
    })
}

/// Returns the times of the shards' groups. With many groups on a core they are longer than the configured ones.
///
/// All groups are awake after a start and after the loss of a node. If their heartbeats take the whole core, elections
/// time out and begin again, and no group ever sleeps.
pub(crate) fn shard_times(config: &NodeConfig) -> RaftConfig {
    stretched(config.raft, config.shards.div_ceil(config.cores.count.max(1).into()))
}

fn stretched(times: RaftConfig, groups: u32) -> RaftConfig {
    if groups <= CORE_GROUPS_UNSTRETCHED {
        return times;
    }
    let factor = (u64::from(groups) * CORE_HEARTBEAT_GAP.0).div_ceil(times.heartbeat.0.max(1));
    let [heartbeat, election_min, election_max] = [times.heartbeat, times.election_min, times.election_max]
        .map(|time| Nanos(time.0.saturating_mul(factor)));
    RaftConfig { heartbeat, election_min, election_max, ..times }
}

/// Returns a group's times and limits from the configuration.
pub(crate) fn group_config(raft: &RaftConfig) -> GroupConfig {
    GroupConfig {
        heartbeat: raft.heartbeat,
        election_min: raft.election_min,
        election_max: raft.election_max,
        snapshot_log_entries: raft.snapshot_entries,
        log_entries_kept: LOG_ENTRIES_KEPT.min(raft.snapshot_entries / 4),
        ..GroupConfig::default()
    }
}

/// Returns the digest kernel of a node: the one that its configuration names, or the fastest.
fn kernel_of(config: DigestConfig) -> Result<Kernel, OpenError> {
    let Some(name) = config.kernel else { return Ok(kernel()) };
    let bad = |why: String| OpenError::Core { why };
    let kernel: Kernel = name.parse().map_err(|error: UnknownKernel| bad(error.to_string()))?;
    kernel.require().map_err(|error| bad(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::config::CONGESTION_CONTROLS;

    #[test]
    fn only_many_groups_on_a_core_stretch_the_times() {
        let times = RaftConfig::default();
        assert_eq!(stretched(times, 256), times);
        let slow = stretched(times, 1024);
        assert_eq!(
            [slow.heartbeat, slow.election_min, slow.election_max],
            [800, 1600, 3200].map(Nanos::from_millis)
        );
        assert_eq!(stretched(slow, 1024), slow, "times that are long enough stay");
    }

    #[test]
    fn every_configurable_congestion_control_is_known() {
        assert_eq!(CONGESTION_CONTROLS, Congestion::ALL.map(Congestion::name));
    }

    /// Regression test: a node had other times than the group in the failover test, and a new leader took more than a
    /// second.
    #[test]
    fn the_default_times_are_those_of_the_failover_test() {
        assert_eq!(group_config(&RaftConfig::default()), GroupConfig::default());
    }
}
