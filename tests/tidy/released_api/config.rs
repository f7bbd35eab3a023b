//! Items of `ringway::config` at level 1.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::PathBuf;

use ringway::config::*;
use ringway::ids::{ClusterId, GroupId, Nanos, NodeId, ShardId};

structs! {
    Rates {
        receive: Option<u64>, serve: Option<u64>, shard_receive: Option<u64>, shard_serve: Option<u64>,
        shares: WorkShares,
    }
    WorkShares { live: u8, catch_up: u8, scrub: u8 }
    NodeConfig {
        cluster: ClusterId, node: NodeId, root: PathBuf, listen: SocketAddr,
        members: BTreeMap<NodeId, SocketAddr>, shards: u32, segments: BTreeMap<ShardId, PathBuf>,
        cores: CoreConfig, raft: RaftConfig, transfer: TransferConfig, digest: DigestConfig,
    }
    CoreConfig { count: u16, pin: bool, slab_buffers: u16 }
    RaftConfig { heartbeat: Nanos, election_min: Nanos, election_max: Nanos, snapshot_entries: u64 }
    TransferConfig {
        direct: bool, congestion: Option<&'static str>, spread: Spread, delete_grace: Nanos, rates: Rates,
    }
    DigestConfig { kernel: Option<&'static str> }
}

enums! {
    Direction { Receive, Serve }
    Work { Live, CatchUp, Scrub }
    Spread { Auto, Always, Never }
    ConfigError {
        ClusterZero, NodeZero, NotAMember { node: NodeId }, AddressTwice { address: SocketAddr },
        OutOfBounds { name: &'static str, given: u64, least: u64, most: u64 }, ElectionTimes,
        UnknownCongestion { given: &'static str }, SharesTooLarge { sum: u64 },
        NotAbsolute { path: PathBuf }, NoSuchShard { shard: ShardId },
        SharedFolder { shard: ShardId, other: ShardId, folder: PathBuf },
    }
}

traits! {
    Clone, Debug, Eq, Send, Sync, Unpin => NodeConfig;
    Clone, Eq, Error, Send, Sync, Unpin => ConfigError;
    Copy, Debug, Default, Eq, Send, Sync, Unpin => Rates WorkShares CoreConfig RaftConfig
        TransferConfig Spread DigestConfig;
    Copy, Debug, Eq, Ord, Send, Sync, Unpin => Direction Work;
}

calls! {
    Direction::place: fn(Direction) -> usize;
    Direction::word: fn(Direction) -> &'static str;
    Rates::of_node: fn(&Rates, Direction) -> Option<u64>;
    Rates::of_shard: fn(&Rates, Direction) -> Option<u64>;
    Rates::check: fn(&Rates) -> Result<(), ConfigError>;
    Work::place: fn(Work) -> usize;
    Work::word: fn(Work) -> &'static str;
    WorkShares::of: fn(WorkShares, Work) -> u8;
    NodeConfig::check: fn(&NodeConfig) -> Result<(), ConfigError>;
    NodeConfig::shard_dir: fn(&NodeConfig, ShardId) -> PathBuf;
    NodeConfig::segments_dir: fn(&NodeConfig, ShardId) -> PathBuf;
    NodeConfig::core_of: fn(&NodeConfig, GroupId) -> u16;
}

constants! {
    [&str; 2] => CONGESTION_CONTROLS;
    [&str; 5] => DIGEST_KERNELS;
}

const _: ([Direction; 2], [Work; 3]) = (Direction::ALL, Work::ALL);
const _: (usize, &str) = (Direction::Serve.place(), Direction::Serve.word());
const _: (usize, &str) = (Work::Scrub.place(), Work::Scrub.word());
