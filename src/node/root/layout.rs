//! Names of the files and folders below a node's root. README.md in this folder describes the layout.

use std::path::{Path, PathBuf};

use crate::base::config::NodeConfig;
use crate::base::ids::GroupId;
use crate::shard::types::error::OpenError;
use crate::store::segment::take_lock;
use crate::uring::{Dir, Errno, File};

/// Empty file in the folder of a shard that other nodes hold.
pub const ELSEWHERE: &str = "elsewhere";

/// Returns the parent of the folder that holds a group's log and snapshots, and the name of that folder.
pub(crate) fn group_place(config: &NodeConfig, group: GroupId) -> (PathBuf, &'static str) {
    match group.shard() {
        Some(shard) => (config.shard_dir(shard), "raft"),
        None => (config.root.clone(), "cluster"),
    }
}

/// Returns the folder that holds a group's log and snapshots.
pub(crate) fn group_folder(config: &NodeConfig, group: GroupId) -> PathBuf {
    let (above, name) = group_place(config, group);
    above.join(name)
}

/// Returns the folder that holds a store's private folder: the parent of the segments' folder.
pub(crate) fn beside(segments: &Path) -> &Path {
    segments.parent().unwrap_or(segments)
}

/// Returns a path as the text that the ring takes.
pub(crate) fn text(path: &Path) -> Result<String, OpenError> {
    let text = path.to_str().map(str::to_owned);
    text.ok_or_else(|| OpenError::Files { path: path.to_owned(), why: "the path is not UTF-8".to_owned() })
}

/// Returns the folder `name` below another one. The folder is created durably if it is missing.
pub(crate) async fn folder(above: &Dir, name: &str) -> Result<Dir, Errno> {
    let dir = above.make_dir(name).await?;
    above.sync().await?;
    Ok(dir)
}

/// Locks a data root against other processes.
pub(crate) async fn lock_root(path: &Path, root: &Dir) -> Result<File, OpenError> {
    let lock = take_lock(root, &text(path)?).await;
    lock.map_err(|error| OpenError::files(path, error))
}

#[cfg(test)]
mod tests {
    use crate::state::manifest::RESERVED_COMPONENT;
    use crate::store::segment::PRIVATE_FOLDER;

    #[test]
    fn no_manifest_takes_the_name_of_the_private_folder() {
        assert_eq!(RESERVED_COMPONENT, PRIVATE_FOLDER);
    }
}
