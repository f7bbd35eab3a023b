//! A node's own part in an erasure: its trash, and the confirmation that none of its files has the erased past.

use std::path::Path;

use crate::base::ids::{LogIndex, ShardId};
use crate::node::root::layout::{beside, group_folder};
use crate::node::root::shard_generation::list_name;
use crate::node::shards::delete::may_have_segments;
use crate::node::state::core_node::CoreNode;
use crate::shard::types::erasure::{ErasureScope, NodeErasure, Remains};
use crate::state::manifest::{VERSIONS_PREFIX, is_below_puts};
use crate::store::records::read_whole;
use crate::store::segment::{EarlierTimes, PRIVATE_FOLDER, TrashedPaths};
use crate::uring::{Dir, Errno};

/// Counts the files of a scope in the node's trash.
pub(crate) async fn count_trashed(node: &CoreNode, shard: ShardId, scope: &ErasureScope) -> NodeErasure {
    let Some(trash) = &node.trash else { return NodeErasure::default() };
    of_trash(trash.select(shard, &|path| scope.has(path)).await, None)
}

/// Erases a scope from the node's trash, and tells what the node still has of it. The core must be the shard's.
pub(crate) async fn erase_here(
    node: &CoreNode,
    shard: ShardId,
    scope: &ErasureScope,
    index: LogIndex,
) -> NodeErasure {
    // A replica moves files to the trash until its purge has ended, so this look comes first.
    let of_replica = in_replica(node, shard, index).await;
    let times = if scope.path.is_some() { EarlierTimes::Stay } else { EarlierTimes::End };
    let erased = match &node.trash {
        Some(trash) => trash.erase(shard, &|path| scope.has(path), times).await,
        None => Ok(TrashedPaths::default()),
    };
    let of_files = match &erased {
        Ok(erased) => erased.has_expected.then(|| Remains::passing("files are on their way to its trash")),
        Err(error) => Some(Remains::passing(format!("its trash cannot be erased: {error}"))),
    };
    let remains = match of_replica.or(of_files).or(unnamed(node, shard).await) {
        None => set_aside(node, shard, scope)
            .await
            .unwrap_or_else(|errno| Some(Remains::passing(format!("its folders cannot be read: {errno}")))),
        remains => remains,
    };
    of_trash(erased.unwrap_or_default(), remains)
}

fn of_trash(trashed: TrashedPaths, remains: Option<Remains>) -> NodeErasure {
    NodeErasure { trash_files: trashed.kept.inodes, trash_bytes: trashed.kept.bytes, remains }
}

/// Looks for files of the trash whose paths the node did not know, as after a crash or without its log.
async fn unnamed(node: &CoreNode, shard: ShardId) -> Option<Remains> {
    let files = node.trash.as_ref()?.select(shard, &str::is_empty).await.kept.inodes;
    (files > 0).then(|| Remains {
        why: format!(
            "its trash has files without a path ({files}), which may be erased versions; look at them, and empty it"
        ),
        is_lasting: true,
    })
}

async fn in_replica(node: &CoreNode, id: ShardId, index: LogIndex) -> Option<Remains> {
    if let Some(shard) = node.shards.get(&id) {
        return shard.erasure.confirm(index).err().map(Remains::passing);
    }
    let has_log = !matches!(names_in(&group_folder(&node.parts.config, id.group())).await.as_deref(), Ok([]));
    (has_log || may_have_segments(&node.root, id).await)
        .then(|| Remains::passing("it has a copy of the shard that is neither open nor deleted"))
}

/// Looks for files that only an operator removes: the log before a `rejoin`, the quarantine, the files that a
/// recovery has left to this node alone, and the changed or damaged keys of a shard that it has given up.
async fn set_aside(node: &CoreNode, shard: ShardId, scope: &ErasureScope) -> Result<Option<Remains>, Errno> {
    let config = &node.parts.config;
    let lasting = |path: &Path, what: &str| {
        Some(Remains {
            why: format!("{} {what}; look at it, and remove it", path.display()),
            is_lasting: true,
        })
    };
    let folder = config.shard_dir(shard);
    if let Some(name) = names_in(&folder).await?.iter().find(|name| name.contains(".aside-")) {
        return Ok(lasting(&folder.join(name), "was set aside, and may have the erased versions"));
    }
    let folder = beside(&config.segments_dir(shard)).join(PRIVATE_FOLDER).join("quarantine");
    for name in names_in(&folder).await?.iter().filter(|name| name.strip_suffix(".why").is_none()) {
        let why = read_whole(&open(&folder).await?, &format!("{name}.why")).await?.unwrap_or_default();
        if may_be_of(scope, String::from_utf8_lossy(&why).lines().next().unwrap_or_default()) {
            return Ok(lasting(&folder.join(name), "is in the quarantine, and may be an erased version"));
        }
    }
    let list = list_name(shard);
    let listed = read_whole(&node.root, &list).await?.unwrap_or_default();
    if String::from_utf8_lossy(&listed).lines().any(|path| !path.is_empty() && may_be_of(scope, path)) {
        let what = "lists files that may be erased versions, which have to go first";
        return Ok(lasting(&config.root.join(list), what));
    }
    if node.shards.get(&shard).is_none() {
        let left = config.segments_dir(shard).join(scope.path.as_ref().unwrap_or(&scope.bucket));
        let is_left = match names_in(&left).await {
            Err(Errno::NOT_A_DIRECTORY) => true,
            names => scope.path.is_none() && !names?.is_empty(),
        };
        if is_left {
            return Ok(lasting(&left, "has stayed without its shard, and may have an erased version"));
        }
    }
    Ok(None)
}

/// Returns whether a file of the quarantine may have content of a scope. `whence` is its former path, if that is known.
/// The path of a kept version does not tell its key, and neither does that of a part or the note of a draft.
fn may_be_of(scope: &ErasureScope, whence: &str) -> bool {
    match whence.strip_prefix(VERSIONS_PREFIX).and_then(|name| name.split_once('+')) {
        Some((bucket, _)) => bucket == scope.bucket,
        None => scope.has(whence) || is_below_puts(whence) || !whence.contains('/'),
    }
}

/// Returns the names in a folder. A missing folder has none.
async fn names_in(folder: &Path) -> Result<Vec<String>, Errno> {
    let names = match open(folder).await {
        Err(Errno::NOT_FOUND) => return Ok(Vec::new()),
        dir => dir?.list().await?,
    };
    Ok(names.into_iter().filter_map(|name| String::from_utf8(name.bytes).ok()).collect())
}

async fn open(folder: &Path) -> Result<Dir, Errno> {
    Dir::open_root(folder.to_str().ok_or(Errno::INVALID)?).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A draft that a recovery had set aside kept the content of an erased version, and its node confirmed.
    #[test]
    fn only_a_file_with_the_path_of_another_key_or_bucket_is_known_to_be_no_erased_version() {
        let scope = ErasureScope { bucket: "lake".to_owned(), path: Some("lake/a".to_owned()) };
        let version = |bucket: &str| format!("{VERSIONS_PREFIX}{bucket}+7.10000");
        let draft = "the content of a put that the recovered shard does not list";
        for whence in ["lake/a", version("lake").as_str(), ".ringway-puts/uploads/1", draft, ""] {
            assert!(may_be_of(&scope, whence), "{whence}");
        }
        for whence in ["lake/b", "sea/a", version("lakes").as_str()] {
            assert!(!may_be_of(&scope, whence), "{whence}");
        }
    }
}
