//! Offline work on the data root of a stopped node: locks the root, so that no node starts, and sets files aside.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::base::config::NodeConfig;
use crate::base::error::{Classified, Error, ErrorKind, convertible};
use crate::base::ids::{GroupId, ShardId};
use crate::node::root::identity::{Identity, IdentityError};
use crate::node::root::layout::{beside, group_place};
use crate::store::segment::{PRIVATE_FOLDER, hold, take_lock};
use crate::uring::{Dir, Errno, File};

/// Error of working on a stopped node's data root.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RootError {
    /// A running node uses the data root.
    #[error("{path}: a node runs on it; stop it first")]
    InUse {
        /// Folder that the running node has locked.
        path: PathBuf,
    },
    /// The data root was never used by a node.
    #[error("{root}: no node was ever here")]
    NoNode {
        /// Path of the data root.
        root: PathBuf,
    },
    /// The root's identity cannot be used.
    #[error(transparent)]
    Identity(IdentityError),
    /// No ring for disk operations could be created.
    #[error("{why}")]
    Ring {
        /// Explanation.
        why: String,
    },
    /// A disk operation failed.
    #[error("cannot {doing} {path}: {errno}")]
    Disk {
        /// Operation that failed.
        doing: &'static str,
        /// Path of the file or folder.
        path: PathBuf,
        /// Error of the kernel.
        #[source]
        errno: Errno,
    },
    /// The state of a group's files cannot be determined.
    #[error("{path}: {why}")]
    Group {
        /// Folder of the group.
        path: PathBuf,
        /// Explanation.
        why: String,
    },
}

impl RootError {
    /// Returns the error for a ring that could not be created, for use in `map_err`.
    pub(crate) fn ring(error: impl fmt::Display) -> Self {
        Self::Ring { why: error.to_string() }
    }

    /// Returns whether the disk is full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::Identity(error) => error.is_disk_full(),
            Self::Disk { errno, .. } => errno.is_disk_full(),
            Self::InUse { .. } | Self::NoNode { .. } | Self::Ring { .. } | Self::Group { .. } => false,
        }
    }
}

impl Classified for RootError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Identity(_) | Self::NoNode { .. } => ErrorKind::Config,
            Self::InUse { .. } => ErrorKind::Conflict,
            Self::Ring { .. } | Self::Disk { .. } | Self::Group { .. } => ErrorKind::Other,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(RootError);

/// Returns a function for `map_err` that adds the failed operation and its path to a kernel error.
pub(crate) fn disk(doing: &'static str, path: &Path) -> impl Fn(Errno) -> RootError + use<> {
    let path = path.to_owned();
    move |errno| RootError::Disk { doing, path: path.clone(), errno }
}

/// Returns the error of the group or store at `path`. A lack of space or of descriptors keeps its number.
pub(crate) fn group_error(path: &Path, error: impl Into<Error>) -> RootError {
    let error: Error = error.into();
    match error.errno().filter(|errno| ErrorKind::of_errno(*errno).is_some()) {
        Some(errno) => disk("work on", path)(Errno(errno)),
        None => RootError::Group { path: path.to_owned(), why: error.to_string() },
    }
}

/// Returns the identity of the configured root, and whether the root is a copy.
pub(crate) async fn find_identity(config: &NodeConfig, root: &Dir) -> Result<(Identity, bool), RootError> {
    let found = Identity::found(root).await.map_err(RootError::Identity)?;
    found.ok_or_else(|| RootError::NoNode { root: config.root.clone() })
}

/// Returns the cluster group, and then the groups of the shards.
pub(crate) fn all_groups(config: &NodeConfig) -> impl Iterator<Item = GroupId> + use<> {
    std::iter::once(GroupId::CLUSTER).chain((0..config.shards).map(|shard| ShardId(shard).group()))
}

pub(crate) async fn open(path: &Path) -> Result<Dir, RootError> {
    let failed = disk("open", path);
    Dir::open_root(path.to_str().ok_or(failed(Errno::INVALID))?).await.map_err(failed)
}

/// Opens a folder. Returns `None` if it does not exist.
pub(crate) async fn open_if_there(path: &Path) -> Result<Option<Dir>, RootError> {
    match open(path).await {
        Ok(dir) => Ok(Some(dir)),
        Err(RootError::Disk { errno: Errno::NOT_FOUND, .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the path of a shard's private folder.
pub(crate) fn private_folder(config: &NodeConfig, shard: ShardId) -> PathBuf {
    beside(&config.segments_dir(shard)).join(PRIVATE_FOLDER)
}

/// Takes the locks that a running node holds, so that no node starts until they are dropped.
pub(crate) async fn lock_all(config: &NodeConfig) -> Result<Vec<File>, RootError> {
    let mut locks = Vec::new();
    let stores = (0..config.shards).map(|shard| private_folder(config, ShardId(shard)));
    for path in stores.chain([config.root.clone()]) {
        let Some(private) = open_if_there(&path).await? else { continue };
        // Earlier builds lock the stores only. A refused command leaves their roots unchanged.
        if path == config.root && private.stat_name("lock").await.is_err() {
            continue;
        }
        match hold(&private).await {
            Ok(Some(lock)) => locks.push(lock),
            Ok(None) => return Err(RootError::InUse { path }),
            Err(error) => return Err(RootError::Disk { doing: "lock", path, errno: error.errno }),
        }
    }
    Ok(locks)
}

/// Takes the lock of a shard that a running node does not have open. With `waits`, the call outlasts an attempt of the
/// node to open it. Returns `None` if the group is in use.
pub(crate) async fn lock_closed(config: &NodeConfig, group: GroupId, waits: bool) -> Option<File> {
    let private = open(&private_folder(config, group.shard()?)).await.ok()?;
    if waits { take_lock(&private, "").await.ok() } else { hold(&private).await.ok()? }
}

/// Renames a group's folder to a name that no node reads. Returns the new path, or `None` if there is no such folder.
pub(crate) async fn group_aside(config: &NodeConfig, group: GroupId) -> Result<Option<PathBuf>, RootError> {
    let (above, name) = group_place(config, group);
    set_aside(&above, name).await
}

/// Renames `name` durably to a name that no node reads. Returns the new path, or `None` if `name` does not exist.
pub(crate) async fn set_aside(above: &Path, name: &str) -> Result<Option<PathBuf>, RootError> {
    let failed = disk("set aside", &above.join(name));
    let Some(dir) = open_if_there(above).await? else { return Ok(None) };
    let names = dir.list().await.map_err(&failed)?;
    let has = |name: &str| names.iter().any(|found| found.bytes == name.as_bytes());
    if !has(name) {
        return Ok(None);
    }
    let free = (1_u64..).map(|number| format!("{name}.aside-{number}")).find(|name| !has(name));
    let Some(aside) = free else { return Err(failed(Errno::NO_SPACE)) };
    dir.rename(name, &dir, &aside).await.map_err(&failed)?;
    dir.sync().await.map_err(&failed)?;
    Ok(Some(above.join(aside)))
}
