//! Requests about the trash at the admin endpoint.

use serde::{Deserialize, Serialize};

use super::formats::Bytes;
use crate::base::ids::{NodeId, ShardId};
use crate::daemon::http::{Refusal, declined, invalid, not_found};
use crate::daemon::{buckets, watch};
use crate::flows::undelete::{TrashSelection, TrashSource};
use crate::handles::engine::Engine;
use crate::shard::types::change::ChangeError;
use crate::shard::types::trash::{TrashError, TrashListing, TrashRestored};
use crate::store::segment::TrashStatus;

/// Reason why a key is named although a version of it is back.
const MAYBE_NOT_LAST: &str = "it may have had a later version: no node knows all of the time after this one";

/// Request for a page of the files in all members' trashes.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TrashListBody {
    /// Number of the shard.
    pub shard: u32,
    /// Position `next` of the page before.
    #[serde(default)]
    pub after: Option<String>,
    /// Members that are not asked.
    #[serde(default)]
    pub skipped: Vec<u64>,
}

/// Request for a piece of a file in a member's trash.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TrashContentBody {
    /// Number of the shard.
    pub shard: u32,
    /// Id of the file's segment, as the list has it.
    pub segment: String,
    /// Root of the file's digest tree.
    pub root: String,
    /// Member whose trash is read.
    pub node: u64,
    /// Position of the first byte.
    pub offset: u64,
}

/// Request to restore files into a shard.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TrashRestoreBody {
    /// Number of the shard.
    pub shard: u32,
    /// Files to restore. One of `paths`, `since` and `segment` is required, and a file has to meet all that are given.
    pub selection: TrashSelection,
}

/// Request to empty this node's trash.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TrashEmptyBody {
    /// Shard whose files go. `None` for all.
    #[serde(default)]
    pub shard: Option<u32>,
}

/// Files that have left this node's trash, and the past that no trash has.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TrashEmptied {
    /// Number and space of the files. The other fields are 0.
    #[serde(flatten)]
    pub gone: TrashStatus,
    /// Buckets whose earlier versions stay, up to 100 of each shard. `POST /v1/buckets/forget` erases them.
    #[serde(default)]
    pub buckets_with_past: Vec<String>,
    /// Shards with buckets of which no holder has answered. Their buckets may have earlier versions too.
    #[serde(default)]
    pub silent_shards: Vec<u32>,
}

pub(super) fn list(engine: &Engine, args: &TrashListBody) -> Result<TrashListing, Refusal> {
    engine.trash_page(known(engine, args.shard)?, args.after.as_deref(), &args.skipped).map_err(refused)
}

pub(super) fn content(engine: &Engine, args: &TrashContentBody) -> Result<Bytes, Refusal> {
    let version = args.segment.parse().ok().zip(args.root.parse().ok());
    let (id, root) = version.ok_or_else(|| invalid("segment and root must be as the list has them"))?;
    let read = engine.read_trashed(args.node, (known(engine, args.shard)?, id, root), args.offset);
    read.map(Bytes::from).map_err(refused)
}

pub(super) fn empty(engine: &Engine, args: &TrashEmptyBody) -> Result<TrashEmptied, Refusal> {
    let shard = args.shard.map(|shard| known(engine, shard)).transpose()?;
    let gone = engine.admin().empty_trash(shard).wait().map_err(refused)?;
    let (buckets_with_past, silent_shards) = buckets::with_past(engine, args.shard);
    Ok(TrashEmptied { gone, buckets_with_past, silent_shards })
}

/// Returns the other node that restores into a shard. One with buckets has no engine, so any writer will do.
pub(super) fn other_writer(engine: &Engine, args: &TrashRestoreBody) -> Option<NodeId> {
    let has_buckets =
        engine.admin().cluster().wait().is_ok_and(|cluster| cluster.bucket_shards.contains(&args.shard));
    let writer = has_buckets.then(|| buckets::writer_of(engine, ShardId(args.shard)).ok()).flatten();
    writer.filter(|node| *node != engine.config().node)
}

/// Restores into a shard that this node holds.
pub(super) fn restore(engine: &Engine, args: &TrashRestoreBody) -> Result<TrashRestored, Refusal> {
    let selection = &args.selection;
    if selection.paths.is_empty() && selection.since.is_none() && selection.segment.is_none() {
        return Err(invalid("name paths, since or segment"));
    }
    let shard = known(engine, args.shard)?;
    let doubtful = buckets::maybe_not_last(engine, shard, selection)?;
    let mut done = bring_back(engine, shard, selection)?;
    doubtful.into_iter().for_each(|path| done.fail(path, MAYBE_NOT_LAST));
    Ok(done)
}

/// Brings back the files that are missing in a watched directory, and then those that are in a trash. In the other
/// order, the watcher could delete a file between the two steps.
fn bring_back(engine: &Engine, shard: ShardId, selection: &TrashSelection) -> Result<TrashRestored, Refusal> {
    let selects = |path: &str| selection.segment.is_none() && selection.has_path(path);
    let missing = watch::discard(engine, shard.0, &selects)?;
    let mut done = engine.admin().restore_trashed(shard, selection).map_err(refused)?;
    // The second step may have found the files of the first one.
    done.present = done.present.saturating_sub(missing.restored.len() as u64);
    done.restored += missing.restored.len() as u64;
    missing.failed.into_iter().for_each(|(path, why)| done.fail(path, why));
    Ok(done)
}

fn known(engine: &Engine, shard: u32) -> Result<ShardId, Refusal> {
    engine.shard(ShardId(shard)).map(|shard| shard.id()).map_err(not_found)
}

fn refused(error: TrashError) -> Refusal {
    let is_later = matches!(error, TrashError::NoAnswer(_) | TrashError::Change(ChangeError::Stopped))
        || matches!(&error, TrashError::Change(error) if error.is_retryable());
    declined(is_later, error)
}
