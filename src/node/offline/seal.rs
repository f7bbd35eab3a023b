//! Moves the data root of a stopped node to another disk or host. The original is sealed, and no node starts on it. The
//! seal is then removed from the copy, which continues with the original's logs and votes.
//!
//! A copy without a seal may be an older state, which would break the promises that the node has made since. Such a
//! copy comes back in another incarnation, by `adopt`.

use std::path::PathBuf;

use super::stopped_root::{RootError, find_identity, lock_all, open};
use crate::base::config::NodeConfig;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::Incarnation;
use crate::node::root::identity::Identity;
use crate::uring::Errno;

/// Error of sealing a root or of removing its seal. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SealError {
    /// The root cannot be used, or belongs to another node.
    #[error(transparent)]
    Root(#[from] RootError),
    /// The root has no seal.
    #[error(
        "{root}: the root has no seal; seal the stopped original with `ringway seal` and copy it again, or use \
         `ringway adopt`"
    )]
    NotSealed {
        /// Path of the root.
        root: PathBuf,
    },
    /// The root is the sealed original, not a copy.
    #[error(
        "{root}: this is the sealed original, not its copy; --undo takes the seal back if no copy was started"
    )]
    Original {
        /// Path of the root.
        root: PathBuf,
    },
}

impl Classified for SealError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Root(error) => error.kind(),
            Self::NotSealed { .. } | Self::Original { .. } => ErrorKind::Config,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(SealError);

/// Seals the root of a stopped node. Returns the root's incarnation.
pub(crate) async fn seal_root(config: &NodeConfig) -> Result<Incarnation, SealError> {
    let root = open(&config.root).await?;
    let identity = Identity::load(&root).await.map_err(RootError::Identity)?;
    let identity = identity.ok_or_else(|| RootError::NoNode { root: config.root.clone() })?;
    identity.expect(config.cluster, config.node, config.shards).map_err(RootError::Identity)?;
    let _locks = lock_all(config).await?;
    let sealed = identity.with_seal(&root, true).await.map_err(RootError::Identity)?;
    Ok(sealed.incarnation)
}

/// Removes the seal of a copied root, so that the node starts on it. With `undo`, removes the seal of the original.
/// Returns the root's incarnation.
pub(crate) async fn take_seal(config: &NodeConfig, undo: bool) -> Result<Incarnation, SealError> {
    let root = open(&config.root).await?;
    let (identity, is_copied) = find_identity(config, &root).await?;
    identity.expect(config.cluster, config.node, config.shards).map_err(RootError::Identity)?;
    if !identity.is_sealed {
        return Err(SealError::NotSealed { root: config.root.clone() });
    }
    if !is_copied && !undo {
        return Err(SealError::Original { root: config.root.clone() });
    }
    let _locks = lock_all(config).await?;
    let taken = identity.with_seal(&root, false).await.map_err(RootError::Identity)?;
    Ok(taken.incarnation)
}
