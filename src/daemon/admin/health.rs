//! Routes about missing and damaged segments: catch-up, scrubs, and files that have changed in place.

use serde::{Deserialize, Serialize};

use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::daemon::http::{Refusal, not_found, unavailable};
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::error::LocateError;
use crate::shard::types::health::{ScrubReport, ShardHealth};
use crate::shard::types::presence::ShardError;
use crate::shard::types::status::{SegmentPage, SegmentStatus};
use crate::shard::types::sync::{SyncError, Synced};
use crate::shard::types::tail::TailStatus;
use crate::uring::block_on;

/// Request to read segments again and repair the damaged ones.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ScrubBody {
    /// Number of the shard.
    pub shard: u32,
    /// Paths of the segments. Empty for all segments on the node.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Time to wait.
    pub timeout_millis: u64,
}

/// Request to give a file of the node's engine its registered content again.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoreBody {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the segment.
    pub path: String,
}

/// Answer to `RestoreBody`.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoreReport {
    /// Whether the file had other content.
    pub restored: bool,
}

/// Segment of a page, with what this node knows of its file.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SegmentRow {
    #[serde(flatten)]
    pub segment: SegmentStatus,
    /// Time at which the node last verified the file, in seconds since 1970. `None` if the file is not there.
    pub verified: Option<u64>,
}

/// Page of a manifest.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SegmentRows {
    /// Segments in the order of their paths.
    pub segments: Vec<SegmentRow>,
    /// Path after which the next page begins. `None` at the end.
    pub next: Option<String>,
    /// Growing files of the shard, on the first page.
    pub growing: Vec<TailStatus>,
    /// Whether a leader has confirmed that no acknowledged change is lacking. A node of 0.1.19 asks none.
    #[serde(default)]
    pub current: bool,
}

/// Returns a page of a manifest, with the times of verification.
pub(super) fn segments(
    shard: &Shard,
    after: Option<String>,
    limit: usize,
    current: bool,
) -> Result<SegmentRows, ShardError> {
    // A file that is sealed between the two requests is among the segments.
    let growing = if after.is_none() { shard.admin().tails().wait()?.tails } else { Vec::new() };
    let SegmentPage { segments, next } = shard.segments(after, limit).or_elsewhere().wait()?;
    let paths = segments.iter().map(|segment| segment.path.clone()).collect();
    let verified = shard.verified_at(paths).or_elsewhere().wait()?;
    let rows = segments.into_iter().zip(verified).map(|(segment, verified)| SegmentRow { segment, verified });
    Ok(SegmentRows { segments: rows.collect(), next, growing, current })
}

pub(super) fn scrub(engine: &Engine, args: ScrubBody) -> Result<ScrubReport, Refusal> {
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
    let timeout = Nanos::from_millis(args.timeout_millis);
    let done = match args.paths.is_empty() {
        true => shard.admin().scrub(timeout),
        false => shard.admin().scrub_paths(args.paths.clone(), timeout),
    };
    done.wait().map_err(|error| at_paths(refused(error), args.shard, &args.paths))
}

pub(super) fn restore(engine: &Engine, args: RestoreBody) -> Result<RestoreReport, Refusal> {
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
    let restored = shard.admin().restore_file(args.path.clone()).wait();
    let restored = restored.map_err(|error| at_paths(refused(error), args.shard, &[args.path]))?;
    Ok(RestoreReport { restored })
}

/// Returns the health of all shards on the node.
pub(super) fn all(engine: &Engine) -> Result<Vec<ShardHealth>, Refusal> {
    let replies: Vec<_> = (0..engine.config().shards)
        .filter_map(|shard| {
            engine.shard(ShardId(shard)).ok().map(|shard| shard.admin().health().or_elsewhere())
        })
        .collect();
    let answered = replies.into_iter().filter_map(|health| match block_on(health) {
        Err(ShardError::Elsewhere(_)) => None,
        health => Some(health.map_err(unavailable)),
    });
    answered.collect()
}

/// Adds to a refusal the paths that the request was about.
pub(super) fn at_paths(refusal: Refusal, shard: u32, paths: &[String]) -> Refusal {
    match paths {
        [] => refusal,
        [path] => refusal.context(format!("{path:?} of shard {shard}")),
        _ => refusal.context(format!("one of {paths:?} of shard {shard}")),
    }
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
    Refusal::new(code, error)
}

/// Request to bring a shard up to date.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SyncBody {
    /// Number of the shard.
    pub shard: u32,
    /// Member to bring up to date. `None` for the node that answers.
    #[serde(default)]
    pub to: Option<u64>,
    /// Time to wait.
    pub timeout_millis: u64,
}

/// Result of bringing a shard up to date.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SyncReport {
    /// Log index up to which all segments are installed on the node.
    pub due: u64,
    /// Index of the snapshot that the node installed in place of log entries, if there was one.
    pub snapshot: Option<u64>,
    /// Number of segments that landed meanwhile. `None` for another member.
    pub landed: Option<u64>,
    /// Bytes received meanwhile. `None` for another member.
    pub bytes_fetched: Option<u64>,
}

pub(super) fn sync(engine: &Engine, args: &SyncBody) -> Result<SyncReport, Refusal> {
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
    let timeout = Nanos::from_millis(args.timeout_millis);
    let report = match args.to {
        Some(node) => {
            let due = shard.admin().sync_member(NodeId(node), timeout).wait().map_err(|error| {
                let is_unknown = matches!(error, SyncError::NotAMember { .. });
                if is_unknown { not_found(error) } else { unavailable(error) }
            })?;
            SyncReport { due: due.0, snapshot: None, landed: None, bytes_fetched: None }
        }
        None => {
            let Synced { due, snapshot, landed, bytes_fetched } =
                shard.admin().sync(timeout).wait().map_err(unavailable)?;
            let snapshot = snapshot.map(|index| index.0);
            SyncReport { due: due.0, snapshot, landed: Some(landed), bytes_fetched: Some(bytes_fetched) }
        }
    };
    Ok(report)
}
