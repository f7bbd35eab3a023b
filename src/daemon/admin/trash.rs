//! Requests about the trash at the admin endpoint.

use serde::{Deserialize, Serialize};

use crate::base::ids::{Nanos, ShardId};
use crate::daemon::http::{Answer, Refusal, declined, json, not_found, parse, unavailable};
use crate::daemon::passing::{answer_of, passed_on};
use crate::daemon::{buckets, watch};
use crate::flows::undelete::{TrashSelection, TrashSource};
use crate::handles::engine::Engine;
use crate::shard::types::change::ChangeError;
use crate::shard::types::trash::{TrashError, TrashRestored};

/// Time for another node to restore. It answers when it has done all.
const RESTORE_TIME: Nanos = Nanos::from_secs(24 * 3600);
/// Reason why a key is named although a version of it is back.
const MAYBE_NOT_LAST: &str =
    "it may have had a later version: no node has the notes of some of the time after this one";

/// Request for a page of the files in all members' trashes.
#[derive(Serialize, Deserialize, Debug)]
pub struct TrashListBody {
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
pub struct TrashContentBody {
    pub shard: u32,
    pub segment: String,
    pub root: String,
    pub node: u64,
    pub offset: u64,
}

/// Request to restore files into a shard.
#[derive(Serialize, Deserialize, Debug)]
pub struct TrashRestoreBody {
    pub shard: u32,
    pub selection: TrashSelection,
}

/// Request to empty this node's trash.
#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct TrashEmptyBody {
    /// Shard whose files go. `None` for all.
    #[serde(default)]
    pub shard: Option<u32>,
}

/// Answers a request whose path begins with `/v1/trash/`.
pub(super) fn route(engine: &Engine, path: &str, body: String) -> Result<Answer, Refusal> {
    let known = |shard| engine.shard(ShardId(shard)).map(|shard| shard.id()).map_err(not_found);
    let text = match path {
        "/v1/trash/list" => {
            let TrashListBody { shard, after, skipped } = parse(&body)?;
            engine.trash_page(known(shard)?, after.as_deref(), &skipped).map(json)
        }
        "/v1/trash/content" => {
            let TrashContentBody { shard, segment, root, node, offset } = parse(&body)?;
            let version = segment.parse().ok().zip(root.parse().ok());
            let (id, root) =
                version.ok_or((400, "segment and root must be as the list has them".to_owned()))?;
            let read = engine.read_trashed(node, (known(shard)?, id, root), offset);
            return read.map(Answer::content).map_err(refused);
        }
        "/v1/trash/restore" => return restore_anywhere(engine, body),
        "/v1/trash/empty" => {
            let TrashEmptyBody { shard } = parse(&body)?;
            engine.admin().empty_trash(shard.map(known).transpose()?).wait().map(json)
        }
        _ => return Err((404, format!("{path} does not exist"))),
    };
    text.map(|text| Answer::json(200, text)).map_err(refused)
}

/// Restores into a shard. One with buckets has no engine, so any node that may write it will do.
fn restore_anywhere(engine: &Engine, body: String) -> Result<Answer, Refusal> {
    let TrashRestoreBody { shard, .. } = parse(&body)?;
    let has_buckets =
        engine.admin().cluster().wait().is_ok_and(|cluster| cluster.bucket_shards.contains(&shard));
    let writer = has_buckets.then(|| buckets::writer_of(engine, ShardId(shard)).ok()).flatten();
    let Some(node) = writer.filter(|node| *node != engine.config().node) else {
        return restore_here(engine, &body);
    };
    let answer =
        engine.admin().read_at(node, passed_on("/v1/trash/restore", body.clone()), RESTORE_TIME).wait();
    let answer = answer.map_err(|error| unavailable(format!("node {node} does not answer: {error}")))?;
    answer_of("", answer)
}

/// Restores into a shard that this node holds.
pub(super) fn restore_here(engine: &Engine, body: &str) -> Result<Answer, Refusal> {
    let TrashRestoreBody { shard, selection } = parse(body)?;
    if selection.paths.is_empty() && selection.since.is_none() && selection.segment.is_none() {
        return Err((400, "name paths, since or segment".to_owned()));
    }
    let shard = engine.shard(ShardId(shard)).map_err(not_found)?.id();
    let doubtful = buckets::maybe_not_last(engine, shard, &selection)?;
    let mut done = restore(engine, shard, &selection)?;
    doubtful.into_iter().for_each(|path| done.fail(path, MAYBE_NOT_LAST));
    Ok(Answer::json(200, json(done)))
}

/// Brings back the files that are missing in a watched directory, and then those that are in a trash. In the other
/// order, the watcher could delete a file between the two steps.
fn restore(engine: &Engine, shard: ShardId, selection: &TrashSelection) -> Result<TrashRestored, Refusal> {
    let selects = |path: &str| selection.segment.is_none() && selection.has_path(path);
    let missing = watch::discard(engine, shard.0, &selects)?;
    let mut done = engine.admin().restore_trashed(shard, selection).map_err(refused)?;
    // The second step may have found the files of the first one.
    done.present = done.present.saturating_sub(missing.restored.len() as u64);
    done.restored += missing.restored.len() as u64;
    missing.failed.into_iter().for_each(|(path, why)| done.fail(path, why));
    Ok(done)
}

fn refused(error: TrashError) -> Refusal {
    let is_later = matches!(error, TrashError::NoAnswer(_) | TrashError::Change(ChangeError::Stopped))
        || matches!(&error, TrashError::Change(error) if error.is_retryable());
    declined(is_later, error)
}
