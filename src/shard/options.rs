//! Values that a shard is built from, and the errors of its start.

use std::cell::RefCell;
use std::rc::Rc;

use crate::base::clocks::Clocks;
use crate::base::config::Spread;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{Incarnation, Nanos, NodeId, ShardId};
use crate::base::problems::Problems;
use crate::net::transfer::{Helpers, LocalShards, Pacer, Resolver, ServeLimiter};
use crate::net::transport::Transport;
use crate::shard::health::HealthOptions;
use crate::shard::readers::ChunkCache;
use crate::shard::replica::Addresses;
use crate::state::manifest::State;
use crate::store::records::{QueueFileError, SessionFileError};
use crate::store::segment::{DiskError, PastBoard, Store, TrashRules};
use crate::uring::{Dir, Errno, WriteScheduler};

/// Values that a shard is built from.
pub struct ShardOptions {
    /// Number of the shard.
    pub id: ShardId,
    /// This node.
    pub node: NodeId,
    /// This node's incarnation.
    pub incarnation: Incarnation,
    /// Manifest to which the shard's group applies its entries.
    pub manifest: Rc<RefCell<State>>,
    /// Store of the shard's files on this disk, already recovered.
    pub store: Rc<Store>,
    /// Connections of the core.
    pub transport: Transport,
    /// Addresses of the nodes.
    pub addresses: Addresses,
    /// Limits and counts the segments that the core serves to other nodes.
    pub serve_limiter: Rc<ServeLimiter>,
    /// Verified chunks of the core's readers.
    pub chunk_cache: Rc<ChunkCache>,
    /// Folder of the node's own records of this shard.
    pub journal: Dir,
    /// Write admission of the device that holds these records.
    pub scheduler: WriteScheduler,
    /// Whether large segments are fetched from several nodes at once.
    pub spread: Spread,
    /// Time for which the file of a deleted segment stays.
    pub delete_grace: Nanos,
    /// The node's other cores, if they are to help with large segments.
    pub helpers: Option<Rc<Helpers>>,
    /// The node's other shards.
    pub neighbours: LocalShards,
    /// The embedder's function that chooses sources.
    pub resolver: Option<Resolver>,
    /// Limits on the bytes that the shard receives.
    pub pacer: Pacer,
    /// Limits on the bytes that the shard serves.
    pub serving: Pacer,
    /// Settings of scrubs and comparisons.
    pub health: HealthOptions,
    /// Number of manifest entries that one turn compares with the inventory.
    pub derive_page: usize,
    /// Problems of the node.
    pub problems: Problems,
    /// Clocks of the cluster's voters.
    pub clocks: Clocks,
    /// Room that the pasts of the node's shards take.
    pub pasts: PastBoard,
    /// Limits of the pasts without a promise.
    pub past_rules: TrashRules,
}

/// Reason why a shard could not begin to work.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StartError {
    /// The disk of the segments refuses an operation.
    #[error(transparent)]
    Segments(DiskError),
    /// The record of the node's session cannot be read.
    #[error(transparent)]
    Session(SessionFileError),
    /// The queue of the node's registrar cannot be read.
    #[error(transparent)]
    Queue(QueueFileError),
    /// The disk refuses an operation on the event files.
    #[error("the files of events: {errno}")]
    Events {
        /// Error of the disk.
        #[source]
        errno: Errno,
    },
}

impl Classified for StartError {
    fn kind(&self) -> ErrorKind {
        ErrorKind::Other
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(StartError);
