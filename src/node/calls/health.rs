//! Reports and scrubs the segments of a shard, and brings a segment before it is opened.

use super::find::{Located, RETRY_AFTER_MILLIS, locate};
use crate::base::ids::Nanos;
use crate::shard::Shard;
use crate::shard::types::error::LocateError;
use crate::shard::types::health::{DamagedSegment, ScrubReport, ShardHealth};
use crate::shard::types::lookup::SegmentRef;
use crate::uring::{Core, deadline};

pub(crate) fn figures(shard: &Shard) -> ShardHealth {
    let figures = shard.health.figures();
    ShardHealth {
        shard: shard.id().0,
        oldest_verification: figures.oldest,
        scrubbed: figures.answered,
        waiting: figures.asked - figures.answered,
        bytes_scrubbed: figures.bytes,
        damaged_chunks: figures.damaged_chunks,
        damaged_segments: figures.damaged,
        repaired_segments: figures.repaired,
        changed_files: shard.health.changed_files(),
        parted: shard.health.parted().into_iter().map(|parted| parted.node.0).collect(),
        readable: shard.readers.readable().map(|index| index.0),
        uploads: shard.uploads.count(),
        upload_bytes: shard.uploads.bytes(),
    }
}

pub(crate) async fn scrub(
    shard: &Shard,
    which: Option<&[SegmentRef]>,
    within: Nanos,
) -> Result<ScrubReport, LocateError> {
    let ids = match which {
        Some(which) => Some(which.iter().map(|one| find(shard, one)).collect::<Result<Vec<_>, _>>()?),
        None => None,
    };
    let before = shard.health.figures();
    let until = shard.health.scrub(ids);
    let is_over = || {
        shard.health.figures().answered >= until
            && !shard.health.is_checking()
            && shard.health.findings(before.damaged).iter().all(|found| found.is_over)
    };
    let done = async {
        while !is_over() {
            shard.changed().await;
        }
    };
    // After the time limit the report has what is known by then.
    let _in_time = deadline(Core::current().now().plus(within), done).await;
    let damaged = shard.health.findings(before.damaged).into_iter().map(|found| DamagedSegment {
        segment: found.id.to_string(),
        path: found.path,
        chunks: found.chunks,
        repaired: found.is_over,
    });
    Ok(ScrubReport {
        segments: until - before.asked,
        unread: until.saturating_sub(shard.health.figures().answered),
        damaged: damaged.collect(),
    })
}

/// Returns the id of a segment of the manifest, whether its file is here or not.
fn find(shard: &Shard, which: &SegmentRef) -> Result<crate::base::ids::SegmentId, LocateError> {
    let machine = shard.group().machine();
    let state = machine.borrow();
    let entry = match which {
        SegmentRef::Id(id) => state.entry(id),
        SegmentRef::Path(path) => state.by_path(path),
    };
    entry.map(|entry| entry.id).ok_or(LocateError::NotFound)
}

/// Waits until the file of a segment is here. A segment counts as unknown only once this node has applied everything
/// that was committed when the request came.
pub(crate) async fn bring(shard: &Shard, which: &SegmentRef, within: Nanos) -> Result<Located, LocateError> {
    let until = Core::current().now().plus(within);
    let mut is_caught_up = false;
    // The path may get a newer version during the wait.
    let mut impatience = None;
    loop {
        let found = locate(shard, which);
        match &found {
            Err(LocateError::NotFound) if !is_caught_up => {
                let left = until.since(Core::current().now());
                if shard.group().read_barrier(left).await.is_err() {
                    return Err(LocateError::Behind { retry_after_millis: RETRY_AFTER_MILLIS });
                }
                is_caught_up = true;
            }
            Err(LocateError::NotHere { .. }) => {
                if impatience.replace(shard.replication.hurry_here()).is_none() {
                    shard.replication.hurry(find(shard, which)?);
                }
                if deadline(until, shard.changed()).await.is_err() {
                    return found;
                }
            }
            _ => return found,
        }
    }
}
