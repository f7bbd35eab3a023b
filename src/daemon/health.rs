//! Routes about damaged segments: scrubs, and files that somebody has changed.

use ringway::engine::{
    Engine, LocateError, ScrubReport, SegmentPage, SegmentStatus, Shard, ShardError, ShardHealth, TailStatus,
    block_on,
};
use ringway::ids::{Nanos, ShardId};
use serde::{Deserialize, Serialize};

use super::http::Refusal;

/// Request to read segments again and repair the damaged ones.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct ScrubBody {
    pub(crate) shard: u32,
    /// Paths of the segments. Empty for all segments on the node.
    #[serde(default)]
    pub(crate) paths: Vec<String>,
    pub(crate) timeout_millis: u64,
}

/// Request to give a file of the node's engine its registered content again.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct RestoreBody {
    pub(crate) shard: u32,
    pub(crate) path: String,
}

/// Answer to `RestoreBody`.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct RestoreReport {
    /// Whether the file had other content.
    pub(crate) restored: bool,
}

/// Segment of a page, with what this node knows of its file.
#[derive(Serialize, Deserialize)]
pub(crate) struct SegmentRow {
    #[serde(flatten)]
    pub(crate) segment: SegmentStatus,
    /// Time at which the node last verified the file, in seconds since 1970. `None` if the file is not there, or if an
    /// older node answers.
    #[serde(default)]
    pub(crate) verified: Option<u64>,
}

/// Page of a manifest.
#[derive(Serialize, Deserialize)]
pub(crate) struct SegmentRows {
    pub(crate) segments: Vec<SegmentRow>,
    pub(crate) next: Option<String>,
    /// Growing files of the shard, on the first page. Empty if an older node answers.
    #[serde(default)]
    pub(crate) growing: Vec<TailStatus>,
}

/// Returns a page of a manifest, with the times of verification.
pub(super) fn segments(
    shard: &Shard,
    after: Option<String>,
    limit: usize,
) -> Result<SegmentRows, ShardError> {
    // A file that is sealed between the two requests is among the segments.
    let growing = if after.is_none() { shard.tails().wait()?.tails } else { Vec::new() };
    let SegmentPage { segments, next } = shard.segments(after, limit).or_elsewhere().wait()?;
    let paths = segments.iter().map(|segment| segment.path.clone()).collect();
    let verified = shard.verified_at(paths).or_elsewhere().wait()?;
    let rows = segments.into_iter().zip(verified).map(|(segment, verified)| SegmentRow { segment, verified });
    Ok(SegmentRows { segments: rows.collect(), next, growing })
}

pub(super) fn scrub(engine: &Engine, asked: ScrubBody) -> Result<ScrubReport, Refusal> {
    let shard = engine.shard(ShardId(asked.shard)).map_err(|error| (404, error.to_string()))?;
    let timeout = Nanos::from_millis(asked.timeout_millis);
    let done = match asked.paths.is_empty() {
        true => shard.scrub(timeout),
        false => shard.scrub_paths(asked.paths, timeout),
    };
    done.wait().map_err(refused)
}

pub(super) fn restore(engine: &Engine, asked: RestoreBody) -> Result<RestoreReport, Refusal> {
    let shard = engine.shard(ShardId(asked.shard)).map_err(|error| (404, error.to_string()))?;
    let restored = shard.restore_file(asked.path).wait().map_err(refused)?;
    Ok(RestoreReport { restored })
}

/// Returns the health of all shards on the node.
pub(super) fn all(engine: &Engine) -> Result<Vec<ShardHealth>, Refusal> {
    let asked: Vec<_> = (0..engine.config().shards)
        .filter_map(|shard| engine.shard(ShardId(shard)).ok().map(|shard| shard.health().or_elsewhere()))
        .collect();
    let answered = asked.into_iter().filter_map(|health| match block_on(health) {
        Err(ShardError::Elsewhere(_)) => None,
        health => Some(health.map_err(|error| (503, error.to_string()))),
    });
    answered.collect()
}

fn refused(error: LocateError) -> Refusal {
    let code = match error {
        LocateError::NotFound => 404,
        LocateError::File { .. } => 409,
        LocateError::NotHere { .. }
        | LocateError::Behind { .. }
        | LocateError::Stopped
        | LocateError::Busy
        | _ => 503,
    };
    (code, error.to_string())
}
