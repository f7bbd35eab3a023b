//! Adopts a copied root (`ringway adopt`): the root becomes that of another node.
//!
//! The new node must keep no promise of the original one. Adoption therefore removes the Raft logs with their votes,
//! the membership, the numbers of the original's proposals, and the cluster's group. Committed entries stay, as a
//! snapshot that names no members. So only later entries come from the peers.
//!
//! The inventory is removed as well: no segment counts before its file was read and digested again. A file that the
//! original had pinned, and that its engine had deleted, gets its name back.
//!
//! Copies of growing files have no digests, and a root that was copied while its node ran may have records of bytes
//! that its files lack. So these copies are set aside, and the peers send them again.
//!
//! The new identity is written last. Until it is durable, the root is refused as before, and adopting it again
//! continues the work.

use std::path::{Path, PathBuf};

use super::stopped_root::{
    RootError, disk, find_identity, group_aside, group_error, lock_all, open, open_if_there, private_folder,
    set_aside,
};
use crate::base::config::NodeConfig;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{GroupId, Incarnation, LogIndex, NodeId, ShardId};
use crate::node::root::identity::Identity;
use crate::node::root::layout::group_place;
use crate::raft::{self, condense};
use crate::state::manifest::{SafePath, State};
use crate::store::records::{QUEUE, SESSION, is_events};
use crate::store::segment::{INVENTORY, SegmentVersion, TAILS_FOLDER};
use crate::uring::{Dir, Errno};

/// Result of adopting a root.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Adopted {
    /// Node to which the root belonged.
    pub from: NodeId,
    /// Incarnation of the root from now on.
    pub incarnation: Incarnation,
    /// Last entry that the manifest of each shard contains. `None` for a shard that was never written to, or whose log
    /// or snapshot was damaged. The peers supply the whole of a damaged shard.
    pub shards: Vec<(ShardId, Option<LogIndex>)>,
    /// Files of the original node that were set aside, because nothing reads them any more. They are its cluster's
    /// group, damaged groups, copies of growing files, and queued changes that were not registered.
    pub aside: Vec<PathBuf>,
}

/// Error of adopting a root. In most cases nothing has changed. If the disk refused an operation or a group cannot be
/// read, no node can use the root until its adoption is completed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AdoptError {
    /// The root cannot be used, belongs to another cluster, or has another number of shards.
    #[error(transparent)]
    Root(#[from] RootError),
    /// The root belongs to this node already.
    #[error("the root is node {node}'s own; there is nothing to adopt")]
    Own {
        /// Id of the node.
        node: NodeId,
    },
}

impl Classified for AdoptError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Root(error) => error.kind(),
            Self::Own { .. } => ErrorKind::Config,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(AdoptError);

/// Gives a copied root to the node that `config` names. No node may be running on it.
///
/// # Errors
/// `AdoptError`.
pub(crate) async fn adopt_root(config: &NodeConfig) -> Result<Adopted, AdoptError> {
    let root = open(&config.root).await?;
    let (original, is_copied) = find_identity(config, &root).await?;
    let identity = Identity { node: config.node, ..original };
    identity.expect(config.cluster, config.node, config.shards).map_err(RootError::Identity)?;
    if original.node == config.node && !is_copied {
        return Err(AdoptError::Own { node: config.node });
    }
    let _locks = lock_all(config).await?;
    let mut shards = Vec::new();
    let mut aside = Vec::new();
    for shard in (0..config.shards).map(ShardId) {
        shards.push((shard, adopt_shard(config, shard, &mut aside).await?));
    }
    aside.extend(group_aside(config, GroupId::CLUSTER).await?);
    let renewed = identity.renew(&root).await.map_err(RootError::Identity)?;
    Ok(Adopted { from: original.node, incarnation: renewed.incarnation, shards, aside })
}

async fn adopt_shard(
    config: &NodeConfig,
    shard: ShardId,
    aside: &mut Vec<PathBuf>,
) -> Result<Option<LogIndex>, RootError> {
    let (above, name) = group_place(config, shard.group());
    let folder = above.join(name);
    let manifest = match open_if_there(&folder).await? {
        None => None,
        Some(dir) => match condense::<State>(&dir, shard.group()).await {
            Ok(manifest) => Some(manifest),
            Err(error) if raft::OpenError::is_damage(&error) => {
                aside.extend(group_aside(config, shard.group()).await?);
                None
            }
            Err(error) => return Err(group_error(&folder, error)),
        },
    };
    if let Some(private) = open_if_there(&private_folder(config, shard)).await? {
        let segments = config.segments_dir(shard);
        if let Some(manifest) = &manifest {
            unpin(&private, &segments, manifest).await?;
        }
        empty(&private, "staging", &segments).await?;
        let failed = disk("remove the inventory beside", &segments);
        private.remove(INVENTORY).await.map_err(&failed)?;
        private.sync().await.map_err(&failed)?;
    }
    if let Some(dir) = open_if_there(&above).await? {
        let failed = disk("remove the session and the events in", &above);
        dir.remove(SESSION).await.map_err(&failed)?;
        for name in dir.list().await.map_err(&failed)?.into_iter().filter(|name| is_events(&name.bytes)) {
            dir.remove(&String::from_utf8_lossy(&name.bytes)).await.map_err(&failed)?;
        }
        dir.sync().await.map_err(&failed)?;
    }
    aside.extend(set_aside(&above, QUEUE).await?);
    aside.extend(set_aside(&private_folder(config, shard), TAILS_FOLDER).await?);
    let applied = manifest.map(|manifest| manifest.applied());
    Ok(applied.filter(|applied| *applied > LogIndex(0)))
}

/// Gives each pinned file its name back if the name is gone, then removes all pins.
async fn unpin(private: &Dir, segments: &Path, manifest: &State) -> Result<(), RootError> {
    let failed = disk("let go of the pins beside", segments);
    let pins = match private.open_dir("pins").await {
        Err(Errno::NOT_FOUND) => return Ok(()),
        pins => pins.map_err(&failed)?,
    };
    let Some(root) = open_if_there(segments).await? else { return Ok(()) };
    for name in pins.list().await.map_err(&failed)? {
        let version = std::str::from_utf8(&name.bytes).ok().and_then(SegmentVersion::parse);
        let entry = version
            .and_then(|version| manifest.entry(&version.id).filter(|entry| entry.root == version.root));
        if let (Some(version), Some(entry)) = (version, entry) {
            let (folder, last) = folder_of(&root, entry.path()).await.map_err(&failed)?;
            match pins.link(&version.to_string(), &folder, last).await {
                Ok(()) => folder.sync().await.map_err(&failed)?,
                Err(Errno::EXISTS) => {}
                Err(errno) => return Err(failed(errno)),
            }
        }
    }
    empty(private, "pins", segments).await
}

/// Returns the folder of a manifest's path, and the last component of the path. Missing folders are created.
async fn folder_of<'a>(root: &Dir, path: SafePath<'a>) -> Result<(Dir, &'a str), Errno> {
    let mut names = path.as_str().split('/');
    let last = names.next_back().unwrap_or_default();
    let mut folder = root.clone();
    for name in names {
        let below = folder.make_dir(name).await?;
        folder.sync().await?;
        folder = below;
    }
    Ok((folder, last))
}

/// Removes the files in one of the private folders.
async fn empty(private: &Dir, name: &str, segments: &Path) -> Result<(), RootError> {
    let failed = disk("empty a private folder beside", segments);
    let folder = match private.open_dir(name).await {
        Err(Errno::NOT_FOUND) => return Ok(()),
        folder => folder.map_err(&failed)?,
    };
    for name in folder.list().await.map_err(&failed)? {
        if let Ok(name) = std::str::from_utf8(&name.bytes) {
            folder.remove(name).await.map_err(&failed)?;
        }
    }
    folder.sync().await.map_err(&failed)?;
    Ok(())
}
