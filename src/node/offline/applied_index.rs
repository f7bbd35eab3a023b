//! Reads from a stopped node's disk how much of a shard's log was committed, without starting the node.

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;

use crate::base::config::NodeConfig;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{LogIndex, ShardId};
use crate::node::host::run_core::{core, drive};
use crate::node::root::layout::group_folder;
use crate::raft::{OpenError, inspect};
use crate::shard::types::error::NoSuchShard;
use crate::state::manifest::State;
use crate::uring::{Dir, Errno};

/// State of a shard's group on a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnDisk {
    /// The group's folder does not exist. Either no node has run here, or another disk is mounted.
    Missing,
    /// The group has never written anything.
    Fresh,
    /// Last entry that the group knew to be committed. The group applies the log up to this entry when it starts.
    /// Entries that other members have committed since are not included.
    Applied(LogIndex),
}

/// Error of reading the state of a shard from a disk.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OnDiskError {
    /// The configuration has no such shard.
    #[error(transparent)]
    NoShard(NoSuchShard),
    /// The log or the snapshot is damaged. `ringway rejoin` sets it aside.
    #[error("{path}: {why}")]
    Damaged {
        /// Path of the group's folder.
        path: PathBuf,
        /// Kind of damage, with the place.
        why: String,
    },
    /// The disk cannot be read.
    #[error("{path}: {why}")]
    Disk {
        /// Path of the group's folder.
        path: PathBuf,
        /// Reason.
        why: String,
    },
    /// No ring can be created.
    #[error("{why}")]
    Ring {
        /// Reason, with the remedy.
        why: String,
    },
}

impl Classified for OnDiskError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::NoShard(_) => ErrorKind::NotFound,
            Self::Damaged { .. } => ErrorKind::Damaged,
            Self::Disk { .. } | Self::Ring { .. } => ErrorKind::Other,
        }
    }
}

convertible!(OnDiskError);

/// Reads from the disk how much of a shard's log was committed. The call starts nothing and changes nothing. The node
/// must not be running: otherwise the result may be outdated.
///
/// # Errors
/// `OnDiskError`.
pub fn last_applied_on_disk(config: &NodeConfig, shard: ShardId) -> Result<OnDisk, OnDiskError> {
    if shard.0 >= config.shards {
        return Err(OnDiskError::NoShard(NoSuchShard { shard, count: config.shards }));
    }
    let path = group_folder(config, shard.group());
    let core = core().map_err(|error| OnDiskError::Ring { why: error.to_string() })?;
    let never = AtomicBool::new(false);
    drive(&core, read(path, shard), &never).expect("nobody says stop, so it was driven to its end")
}

async fn read(path: PathBuf, shard: ShardId) -> Result<OnDisk, OnDiskError> {
    let disk = |why: &dyn fmt::Display| OnDiskError::Disk { path: path.clone(), why: why.to_string() };
    let Some(text) = path.to_str() else { return Err(disk(&Errno::INVALID)) };
    let dir = match Dir::open_root(text).await {
        Err(Errno::NOT_FOUND) => return Ok(OnDisk::Missing),
        dir => dir.map_err(|errno| disk(&errno))?,
    };
    match inspect::<State>(&dir, shard.group()).await {
        Ok(found) if found.is_fresh => Ok(OnDisk::Fresh),
        Ok(found) => Ok(OnDisk::Applied(found.committed)),
        Err(error) if OpenError::is_damage(&error) => {
            Err(OnDiskError::Damaged { path: path.clone(), why: error.to_string() })
        }
        Err(error) => Err(disk(&error)),
    }
}
