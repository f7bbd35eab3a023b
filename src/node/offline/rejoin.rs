//! Recovery of a node whose log or snapshot of a group is damaged, on an operator's command. The group's files are set
//! aside, and the node is silent in that group until the group's leader admits the log that begins anew (D15). Its
//! peers send it the group again. The segments on its disk stay and are not fetched again.
//!
//! The mark that the log is lost is durable before the first file is moved. Without it, the node would vote with an
//! empty log against entries that it had acknowledged.

use std::path::PathBuf;

use super::stopped_root::{
    RootError, all_groups, disk, group_aside, group_error, lock_all, lock_closed, open,
};
use crate::base::broken::{self, Broken};
use crate::base::config::NodeConfig;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{GroupId, Incarnation, ShardId};
use crate::node::root::identity::Identity;
use crate::node::root::layout::group_folder;
use crate::raft::{self, inspect};
use crate::state::cluster::ClusterState;
use crate::state::manifest::State;
use crate::store::records::{LogMark, LogMarkError};
use crate::uring::{Dir, Errno, File};

/// Result of setting groups aside. The node keeps its incarnation: only the logs that were set aside begin anew.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rejoining {
    /// Incarnation of the data root before.
    pub before: Incarnation,
    /// Incarnation of the data root now. It has not changed, since the logs are admitted anew one by one.
    pub now: Incarnation,
    /// Groups that were set aside, with the new paths of their files.
    pub aside: Vec<(GroupId, PathBuf)>,
}

/// Error of setting groups aside.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RejoinError {
    /// The data root cannot be used.
    #[error(transparent)]
    Root(#[from] RootError),
    /// The data root belongs to another node or another cluster.
    #[error("{root}: the root is another node's than the configuration's")]
    Other {
        /// Path of the data root.
        root: PathBuf,
    },
    /// The log and the snapshot of every group are intact.
    #[error("every group's log and snapshot read as they should; name a group to set it aside all the same")]
    NothingDamaged,
    /// The shard does not exist.
    #[error("there is no shard {shard}")]
    NoShard {
        /// Number of the shard.
        shard: ShardId,
    },
}

impl Classified for RejoinError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Root(error) => error.kind(),
            Self::Other { .. } => ErrorKind::Config,
            Self::NoShard { .. } => ErrorKind::NotFound,
            Self::NothingDamaged => ErrorKind::Conflict,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(RejoinError);

/// Sets the named groups aside, or the damaged ones if none is named. If the node runs, only shards that it does not
/// have open are set aside.
///
/// # Errors
/// `RejoinError`. If a file cannot be moved, its group may be marked as lost already. A repeated call then continues.
pub(crate) async fn set_aside(config: &NodeConfig, named: &[GroupId]) -> Result<Rejoining, RejoinError> {
    let known = |group: &GroupId| group.shard().is_none_or(|shard| shard.0 < config.shards);
    if let Some(shard) = named.iter().find(|group| !known(group)).and_then(|group| group.shard()) {
        return Err(RejoinError::NoShard { shard });
    }
    let root = open(&config.root).await?;
    let identity = Identity::load(&root).await.map_err(RootError::Identity)?;
    let identity = identity.ok_or_else(|| RootError::NoNode { root: config.root.clone() })?;
    if (identity.cluster, identity.node) != (config.cluster, config.node) {
        return Err(RejoinError::Other { root: config.root.clone() });
    }
    let (groups, _locks) = choose(config, &root, named).await?;
    let incarnation = identity.incarnation;
    let now = match broken::is(Broken::RejoinRenews) {
        true => identity.renew(&root).await.map_err(RootError::Identity)?.incarnation,
        false => incarnation,
    };
    let mut aside = Vec::new();
    for group in groups {
        // A group that this node never had is not lost: the node may be the one that founds it.
        if !is_new(config, &root, group).await {
            let mark = LogMark { incarnation, is_lost: true, ..LogMark::default() };
            mark.store(&root, group).await.map_err(disk("mark the lost log in", &config.root))?;
        }
        aside.extend(group_aside(config, group).await?.map(|path| (group, path)));
    }
    Ok(Rejoining { before: incarnation, now, aside })
}

/// Returns the groups to set aside, and the locks that keep a node from opening them.
async fn choose(
    config: &NodeConfig,
    root: &Dir,
    named: &[GroupId],
) -> Result<(Vec<GroupId>, Vec<File>), RejoinError> {
    let (mut locks, in_use) = match lock_all(config).await {
        Err(in_use @ RootError::InUse { .. }) => (Vec::new(), Some(RejoinError::Root(in_use))),
        locks => (locks?, None),
    };
    let is_named = !named.is_empty();
    let mut groups = Vec::new();
    for group in all_groups(config).filter(|group| !is_named || named.contains(group)) {
        if let Some(in_use) = &in_use {
            match lock_closed(config, group, is_named).await {
                Some(lock) => locks.push(lock),
                None if is_named => return Err(in_use.clone()),
                None => continue,
            }
        }
        if is_named || is_damaged(config, root, group).await? {
            groups.push(group);
        }
    }
    if groups.is_empty() { Err(in_use.unwrap_or(RejoinError::NothingDamaged)) } else { Ok((groups, locks)) }
}

/// Returns whether nothing of the group was ever written here.
async fn is_new(config: &NodeConfig, root: &Dir, group: GroupId) -> bool {
    let is_fresh = match open(&group_folder(config, group)).await {
        Ok(dir) => inspect::<State>(&dir, group).await.is_ok_and(|found| found.is_fresh),
        Err(_) => true,
    };
    is_fresh && LogMark::load(root, group).await == Ok(None)
}

/// Returns whether the mark, the log or the snapshot of a group is damaged.
async fn is_damaged(config: &NodeConfig, root: &Dir, group: GroupId) -> Result<bool, RootError> {
    match LogMark::load(root, group).await {
        Err(LogMarkError::Damaged) => return Ok(true),
        Err(LogMarkError::Disk { errno }) if errno.is_damage() => return Ok(true),
        Ok(_) | Err(LogMarkError::Version { .. } | LogMarkError::Disk { .. }) => {}
    }
    let path = group_folder(config, group);
    let dir = match open(&path).await {
        Err(RootError::Disk { errno: Errno::NOT_FOUND, .. }) => return Ok(false),
        dir => dir?,
    };
    let found = match group.shard() {
        Some(_) => inspect::<State>(&dir, group).await,
        None => inspect::<ClusterState>(&dir, group).await,
    };
    match found {
        Ok(_) => Ok(false),
        Err(error) if raft::OpenError::is_damage(&error) => Ok(true),
        Err(error) => Err(group_error(&path, error)),
    }
}
