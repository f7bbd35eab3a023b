//! Configuration of a node.
//!
//! An embedder or the parser of the configuration file fills a [`NodeConfig`], and [`NodeConfig::check`] validates it.
//! Later code relies on the checked values and does not check them again. This module reads no file.

mod connections;
mod rates;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use crate::base::error::convertible;
use crate::base::ids::{ClusterId, GroupId, Nanos, NodeId, ShardId};
use crate::base::limits::{
    CORES_MAX, ELECTION_MAX_DEFAULT, ELECTION_MIN_DEFAULT, HEARTBEAT_DEFAULT, NODES_MAX, SHARDS_MAX,
    SLAB_BUFFERS_DEFAULT, SLAB_BUFFERS_MIN, SNAPSHOT_LOG_ENTRIES,
};

pub use connections::{ConnectionTimeouts, TlsMode};
pub use rates::{Direction, Rates, Work, WorkShares};

/// Address of a member whose host name does not resolve yet. No connection is made to it.
pub const UNKNOWN_HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(0, 0, 0, 1));

/// Configuration of one node, from an embedder or a configuration file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeConfig {
    /// Id of the cluster, the same on every node.
    pub cluster: ClusterId,
    /// Id of this node.
    pub node: NodeId,
    /// Directory of the node's own files, created if it does not exist.
    pub root: PathBuf,
    /// Address on which the node accepts connections from peers.
    pub listen: SocketAddr,
    /// First members of the cluster, including this node, with the addresses at which the others reach them.
    pub members: BTreeMap<NodeId, SocketAddr>,
    /// Number of shards in the cluster, fixed when the root is created.
    pub shards: u32,
    /// Directories of the shards' segments, for shards whose segments are not stored in the root. No two may have the
    /// same parent folder, because Ringway keeps its own folder there, beside the segments.
    pub segments: BTreeMap<ShardId, PathBuf>,
    /// Number of cores and the resources that they may use.
    pub cores: CoreConfig,
    /// Times and thresholds of consensus.
    pub raft: RaftConfig,
    /// Options for moving segments between nodes.
    pub transfer: TransferConfig,
    /// Options for the digests of segments.
    pub digest: DigestConfig,
}

/// Number of cores and the resources that they may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoreConfig {
    /// Number of threads. Group `g` runs on core `g % count`.
    pub count: u16,
    /// Whether core `n` is bound to the n-th processor that the process may use.
    pub pin: bool,
    /// Registered buffers of each core. Each buffer holds one chunk.
    pub slab_buffers: u16,
}

/// Times and thresholds of consensus.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RaftConfig {
    /// Interval between a leader's heartbeats.
    pub heartbeat: Nanos,
    /// Shortest time after the end of a leader's lease until a follower starts an election.
    pub election_min: Nanos,
    /// Longest time after the end of a leader's lease until a follower starts an election, and the length of the lease.
    pub election_max: Nanos,
    /// Number of entries after the last snapshot at which the next snapshot is taken.
    pub snapshot_entries: u64,
}

/// Options for moving segments between nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransferConfig {
    /// Whether files are read and written with O_DIRECT where the file system supports it.
    pub direct: bool,
    /// Congestion control of connections: one of `CONGESTION_CONTROLS`, or `CONGESTION_AUTO`; `None` means the system's
    /// default. If the system lacks it or does not allow it, connections use the default. The log warns of that, and
    /// status shows it.
    pub congestion: Option<&'static str>,
    /// Whether a large segment is fetched from several nodes at once, so that its origin sends it about once.
    pub spread: Spread,
    /// Time for which a node keeps the file of a deleted segment after it has applied the deletion. Until then, readers
    /// can still open the file by its name. The default is half a second, the maximum one hour. A reader that needs the
    /// file longer pins it.
    pub delete_grace: Nanos,
    /// Rate limits.
    pub rates: Rates,
}

/// Whether large segments are fetched from several nodes at once.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Spread {
    /// Fetches from several nodes on other machines. Nodes of one machine share the page cache, which holds the
    /// origin's file; their staging files would have to be read from disk.
    #[default]
    Auto,
    /// Fetches from several nodes, even on the same machine.
    Always,
    /// Fetches from one node at a time.
    Never,
}

/// Options for the digests of segments.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct DigestConfig {
    /// Digest kernel, one of `DIGEST_KERNELS`; `None` means the fastest one on this machine. All kernels compute the
    /// same digests. A node does not open on a machine that lacks the configured kernel.
    pub kernel: Option<&'static str>,
}

/// Setting with which each connection uses the congestion control that suits it: bbr from a round trip of 5 ms on,
/// where a lost packet slows cubic down a lot, and cubic below, where bbr takes more processor time.
pub const CONGESTION_AUTO: &str = "auto";
/// Names of the congestion controls that can be configured.
pub const CONGESTION_CONTROLS: [&str; 2] = ["cubic", "bbr"];

/// Names of the digest kernels.
pub const DIGEST_KERNELS: [&str; 5] = ["ring", "sha-ni", "avx2", "avx512", "arm-sha2"];

/// Error in a configuration.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConfigError {
    /// The cluster has no id. Draw one at random, once, for all of its nodes.
    #[error("the cluster's id is zero; draw one at random, once")]
    ClusterZero,
    /// A node id is 0; node ids count from 1.
    #[error("node ids count from 1; 0 is none")]
    NodeZero,
    /// The node is not among the members.
    #[error("node {node} is not among the members")]
    NotAMember {
        /// Id of the node.
        node: NodeId,
    },
    /// Two members have the same address.
    #[error("two members have the address {address}")]
    AddressTwice {
        /// The address.
        address: SocketAddr,
    },
    /// A number is outside its bounds.
    #[error("{name} is {given}; it must be from {least} to {most}")]
    OutOfBounds {
        /// Name of the option in the configuration file.
        name: &'static str,
        /// Configured value.
        given: u64,
        /// Smallest allowed value.
        least: u64,
        /// Greatest allowed value.
        most: u64,
    },
    /// The election times are invalid. `election_min` must be at least twice the heartbeat, and less than
    /// `election_max`.
    #[error("raft: election_min must be at least twice the heartbeat, and below election_max")]
    ElectionTimes,
    /// The congestion control is not one of `CONGESTION_CONTROLS`.
    #[error("{given} is no congestion control that can be asked for; {CONGESTION_CONTROLS:?} are")]
    UnknownCongestion {
        /// Configured name.
        given: &'static str,
    },
    /// The shares of the kinds of work add up to more than 100 per cent.
    #[error("live_share, catch_up_share and scrub_share are {sum} per cent together; 100 is all")]
    SharesTooLarge {
        /// Sum of the shares, in per cent.
        sum: u64,
    },
    /// A path is not absolute.
    #[error("{path} is not an absolute path")]
    NotAbsolute {
        /// Configured path.
        path: PathBuf,
    },
    /// A directory for segments is configured for a shard that does not exist.
    #[error("segments are configured for shard {shard}, which is not there")]
    NoSuchShard {
        /// Id of the shard.
        shard: ShardId,
    },
    /// The segment directories of two shards have the same parent folder, so that their private folders would be the
    /// same.
    #[error(
        "the segments of shards {other} and {shard} are both in {folder}; give each shard a folder of its own"
    )]
    SharedFolder {
        /// First shard.
        shard: ShardId,
        /// Second shard.
        other: ShardId,
        /// Common parent folder.
        folder: PathBuf,
    },
}

convertible!(ConfigError, Config);

impl Default for CoreConfig {
    fn default() -> Self {
        Self { count: 1, pin: false, slab_buffers: SLAB_BUFFERS_DEFAULT }
    }
}

impl Default for RaftConfig {
    /// Returns times far above the tail latency of a flush, with which a new leader is elected in under a second
    /// (`limits::ELECTION_MIN_DEFAULT`).
    fn default() -> Self {
        Self {
            heartbeat: HEARTBEAT_DEFAULT,
            election_min: ELECTION_MIN_DEFAULT,
            election_max: ELECTION_MAX_DEFAULT,
            snapshot_entries: SNAPSHOT_LOG_ENTRIES,
        }
    }
}

impl Default for TransferConfig {
    fn default() -> Self {
        Self {
            direct: true,
            congestion: Some(CONGESTION_AUTO),
            spread: Spread::Auto,
            delete_grace: Nanos::from_millis(500),
            rates: Rates::default(),
        }
    }
}

impl NodeConfig {
    /// Checks the values that the types do not restrict.
    ///
    /// # Errors
    /// The first invalid value.
    pub fn check(&self) -> Result<(), ConfigError> {
        if self.cluster == ClusterId::default() {
            return Err(ConfigError::ClusterZero);
        }
        if self.node == NodeId(0) || self.members.contains_key(&NodeId(0)) {
            return Err(ConfigError::NodeZero);
        }
        if !self.members.contains_key(&self.node) {
            return Err(ConfigError::NotAMember { node: self.node });
        }
        let mut seen = Vec::new();
        for address in self.members.values() {
            // The host names of several members may not resolve yet.
            if seen.contains(&address) && address.ip() != UNKNOWN_HOST {
                return Err(ConfigError::AddressTwice { address: *address });
            }
            seen.push(address);
        }
        bounded("members", self.members.len() as u64, 1, NODES_MAX as u64)?;
        bounded("shards", u64::from(self.shards), 1, SHARDS_MAX as u64)?;
        bounded("cores", u64::from(self.cores.count), 1, CORES_MAX as u64)?;
        bounded("slab_buffers", u64::from(self.cores.slab_buffers), u64::from(SLAB_BUFFERS_MIN), 4096)?;
        bounded("snapshot_entries", self.raft.snapshot_entries, 16, 1 << 32)?;
        let raft = self.raft;
        if raft.election_min.0 < raft.heartbeat.0.saturating_mul(2)
            || raft.election_max <= raft.election_min
            || raft.heartbeat.0 == 0
        {
            return Err(ConfigError::ElectionTimes);
        }
        bounded("delete_grace_millis", self.transfer.delete_grace.0 / 1_000_000, 0, 3_600_000)?;
        let is_known = |name: &&str| *name == CONGESTION_AUTO || CONGESTION_CONTROLS.contains(name);
        if let Some(given) = self.transfer.congestion.filter(|name| !is_known(name)) {
            return Err(ConfigError::UnknownCongestion { given });
        }
        self.transfer.rates.check()?;
        for path in std::iter::once(&self.root).chain(self.segments.values()) {
            if !path.is_absolute() {
                return Err(ConfigError::NotAbsolute { path: path.clone() });
            }
        }
        if let Some(shard) = self.segments.keys().find(|shard| shard.0 >= self.shards) {
            return Err(ConfigError::NoSuchShard { shard: *shard });
        }
        let mut folders = BTreeMap::new();
        for shard in (0..self.shards).map(ShardId) {
            let folder = self.segments_dir(shard).parent().map(Path::to_owned).unwrap_or_default();
            if let Some(other) = folders.insert(folder.clone(), shard) {
                return Err(ConfigError::SharedFolder { shard, other, folder });
            }
        }
        Ok(())
    }

    /// Returns the directory of a shard's own files.
    #[must_use]
    pub fn shard_dir(&self, shard: ShardId) -> PathBuf {
        self.root.join(shard.group().folder())
    }

    /// Returns the directory that holds a shard's segments.
    #[must_use]
    pub fn segments_dir(&self, shard: ShardId) -> PathBuf {
        self.segments.get(&shard).cloned().unwrap_or_else(|| self.shard_dir(shard).join("segments"))
    }

    /// Returns the core that runs a group. The cluster group runs on core 0, and the shards follow in turn.
    #[must_use]
    pub fn core_of(&self, group: GroupId) -> u16 {
        let core = group.0 % u32::from(self.cores.count);
        u16::try_from(core).expect("below the number of cores")
    }
}

fn bounded(name: &'static str, given: u64, least: u64, most: u64) -> Result<(), ConfigError> {
    if (least..=most).contains(&given) {
        return Ok(());
    }
    Err(ConfigError::OutOfBounds { name, given, least, most })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> NodeConfig {
        NodeConfig {
            cluster: ClusterId([1; 16]),
            node: NodeId(1),
            root: PathBuf::from("/data"),
            listen: SocketAddr::from(([127, 0, 0, 1], 7001)),
            members: BTreeMap::from([
                (NodeId(1), SocketAddr::from(([127, 0, 0, 1], 7001))),
                (NodeId(2), SocketAddr::from(([127, 0, 0, 1], 7002))),
            ]),
            shards: 2,
            segments: BTreeMap::new(),
            cores: CoreConfig::default(),
            raft: RaftConfig::default(),
            transfer: TransferConfig::default(),
            digest: DigestConfig::default(),
        }
    }

    #[test]
    fn a_plain_configuration_passes() {
        assert_eq!(config().check(), Ok(()));
    }

    #[test]
    fn each_mistake_is_named() {
        let broken = |change: fn(&mut NodeConfig)| {
            let mut config = config();
            change(&mut config);
            config.check().expect_err("it is broken")
        };
        assert_eq!(broken(|c| c.cluster = ClusterId::default()), ConfigError::ClusterZero);
        assert_eq!(broken(|c| c.node = NodeId(0)), ConfigError::NodeZero);
        assert_eq!(broken(|c| c.node = NodeId(9)), ConfigError::NotAMember { node: NodeId(9) });
        assert!(matches!(
            broken(|c| {
                let first = c.members[&NodeId(1)];
                c.members.insert(NodeId(2), first);
            }),
            ConfigError::AddressTwice { .. }
        ));
        assert!(matches!(broken(|c| c.shards = 0), ConfigError::OutOfBounds { name: "shards", .. }));
        assert!(matches!(broken(|c| c.cores.slab_buffers = 1), ConfigError::OutOfBounds { .. }));
        assert_eq!(broken(|c| c.raft.election_min = c.raft.heartbeat), ConfigError::ElectionTimes);
        // Earlier, "reno" silently became "cubic".
        let given = "reno";
        assert_eq!(
            broken(|c| c.transfer.congestion = Some("reno")),
            ConfigError::UnknownCongestion { given }
        );
        assert_eq!(broken(|c| c.transfer.rates.shares.live = 71), ConfigError::SharesTooLarge { sum: 101 });
        assert!(matches!(broken(|c| c.root = PathBuf::from("data")), ConfigError::NotAbsolute { .. }));
        assert!(matches!(
            broken(|c| {
                c.segments.insert(ShardId(2), PathBuf::from("/x"));
            }),
            ConfigError::NoSuchShard { .. }
        ));
    }

    /// Without this check, the second shard found the first one's lock and reported that another process used its
    /// segments.
    #[test]
    fn two_shards_cannot_share_a_folder_of_segments() {
        let mut config = config();
        config.segments = BTreeMap::from([
            (ShardId(0), PathBuf::from("/disk/shard-0")),
            (ShardId(1), PathBuf::from("/disk/shard-1")),
        ]);
        let shard = ShardId(1);
        let other = ShardId(0);
        let folder = PathBuf::from("/disk");
        assert_eq!(config.check(), Err(ConfigError::SharedFolder { shard, other, folder }));
        config.segments.insert(ShardId(1), PathBuf::from("/disk/1/segments"));
        assert_eq!(config.check(), Ok(()));
    }
}
