//! Deletes a shard's files from a node that does not hold it any more.
//!
//! A marker in the shard's folder is durable first. While it exists, the node does not open the shard at its start. The
//! mark of the group's log stays in the data root: if the shard returns, its leader admits the new log (decision D15).

use std::pin::Pin;

use super::store::delete_stored;
use crate::base::ids::ShardId;
use crate::node::root::layout::{ELSEWHERE, beside, text};
use crate::node::state::core_node::CoreNode;
use crate::shard::Shard;
use crate::store::records::LogMark;
use crate::store::segment::{PRIVATE_FOLDER, TRASH_FOLDER};
use crate::uring::{Dir, Errno};

/// Folder with files of unknown origin. It is not deleted unless it is empty.
const QUARANTINE: &str = "quarantine";
/// Folder with the notes on the files that cuts have landed. These files stay, and the shard may return.
const CUT_NOTES: &str = "cuts";

/// Returns whether this node has deleted the shard, or has begun to.
pub(crate) async fn is_elsewhere(root: &Dir, shard: ShardId) -> bool {
    match root.open_dir(&shard.group().folder()).await {
        Ok(dir) => dir.stat_name(ELSEWHERE).await.is_ok(),
        Err(_) => false,
    }
}

/// Returns whether a shard that is not open may still have segments. Its log is marked as lost after the last of them.
pub(crate) async fn may_have_segments(root: &Dir, shard: ShardId) -> bool {
    LogMark::load(root, shard.group())
        .await
        .map_or(true, |mark| mark.is_some_and(|mark| mark.newest_file > 0))
}

/// Lets the node open the shard again at its start.
pub(crate) async fn is_here(root: &Dir, shard: ShardId) -> Result<(), Errno> {
    let dir = match root.open_dir(&shard.group().folder()).await {
        Err(errno) if errno.is_shortage() => return Err(errno),
        Err(_) => return Ok(()),
        Ok(dir) => dir,
    };
    dir.remove(ELSEWHERE).await?;
    dir.sync().await
}

/// Keeps the node from opening the shard at its start. Returns the shard's folder.
async fn mark_elsewhere(root: &Dir, shard: ShardId) -> Result<Dir, Errno> {
    let dir = root.make_dir(&shard.group().folder()).await?;
    match dir.create(ELSEWHERE, false, 0).await {
        Ok(_) | Err(Errno::EXISTS) => {}
        Err(errno) => return Err(errno),
    }
    dir.sync().await?;
    root.sync().await?;
    Ok(dir)
}

/// Deletes the files of a shard that this node has stopped. Files of the engine stay, and so does the trash.
pub(crate) async fn delete(node: &CoreNode, id: ShardId, shard: Option<&Shard>) -> Result<(), String> {
    let errno = |errno: Errno| errno.to_string();
    let dir = mark_elsewhere(&node.root, id).await.map_err(errno)?;
    match shard {
        Some(shard) => shard.replication.delete_segments().await.map_err(|error| error.to_string())?,
        None => delete_stored(node, id).await?,
    }
    // The log is lost on purpose. If the shard returns, nobody may take its new log for this one.
    if let Ok(Some(mark)) = LogMark::load(&node.root, id.group()).await
        && mark.newest_file > 0
    {
        let lost = LogMark { is_lost: true, newest_file: 0, ..mark };
        lost.store(&node.root, id.group()).await.map_err(errno)?;
    }
    let segments = node.parts.config.segments_dir(id);
    let above = text(beside(&segments)).map_err(|error| error.to_string())?;
    let private = Dir::open_root(&above).await.map_err(errno)?;
    let opened = private.open_dir(PRIVATE_FOLDER).await;
    if opened.as_ref().err().is_none_or(|why| why.is_shortage()) {
        let private = opened.map_err(errno)?;
        remove_all_but(&private, &[QUARANTINE, TRASH_FOLDER, CUT_NOTES]).await.map_err(errno)?;
        let _not_empty = private.remove_dir(QUARANTINE).await;
        private.sync().await.map_err(errno)?;
    }
    let _not_empty = private.remove_dir(PRIVATE_FOLDER).await;
    let own = segments.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    remove_all_but(&dir, &[ELSEWHERE, PRIVATE_FOLDER, own]).await.map_err(errno)?;
    dir.sync().await.map_err(errno)
}

/// Removes everything in a directory except for some names.
async fn remove_all_but(dir: &Dir, kept: &[&str]) -> Result<(), Errno> {
    for entry in dir.list().await? {
        let Ok(name) = String::from_utf8(entry.bytes) else { continue };
        if kept.contains(&name.as_str()) {
            continue;
        }
        if entry.is_dir {
            let inner = dir.open_dir(&name).await?;
            let emptying: Pin<Box<dyn Future<Output = Result<(), Errno>> + '_>> =
                Box::pin(remove_all_but(&inner, &[]));
            emptying.await?;
            dir.remove_dir(&name).await?;
        } else {
            dir.remove(&name).await?;
        }
    }
    Ok(())
}
