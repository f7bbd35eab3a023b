//! Serves the content of segments to tools: the digests of a segment's chunks, and single chunks. A client verifies
//! each chunk by its digest. Every answer is small, so an interrupted client goes on where it was.

use std::os::unix::fs::FileExt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::current::become_current;
use super::formats::Bytes;
use super::health::at_paths;
use super::views::Views;
use crate::base::error::{Error, ErrorKind};
use crate::base::ids::{SegmentId, ShardId};
use crate::base::problems::{Problem, ProblemKind};
use crate::daemon::http::{Refusal, invalid, not_found, unavailable};
use crate::handles::engine::Engine;
use crate::handles::view::append_segments;
use crate::shard::types::error::LocateError;
use crate::store::blocking::segment_chunks::SegmentChunks;
use crate::uring::block_on;

/// Time in which a node brings a segment that it does not have.
const BRING_TIME: Duration = Duration::from_secs(5);

/// Request for the digests of a segment's chunks.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChunksBody {
    /// Number of the shard.
    pub shard: u32,
    /// Path of the segment.
    pub path: String,
    /// Takes the node's own state, even if that lacks acknowledged changes.
    #[serde(default)]
    pub stale: bool,
}

/// Answer to `ChunksBody`.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChunksReport {
    /// Id of the segment.
    pub segment: String,
    /// Size of the segment.
    pub bytes: u64,
    /// Root of the segment's digest tree.
    pub root: String,
    /// Digest of each chunk. All chunks but the last one have 1 MiB.
    pub chunks: Vec<String>,
    /// Whether a leader has confirmed that no acknowledged change is lacking. A node of 0.1.19 asks none.
    #[serde(default)]
    pub current: bool,
}

/// Request for the content of one chunk.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ContentBody {
    /// Number of the shard.
    pub shard: u32,
    /// Id of the segment.
    pub segment: String,
    /// Position of the chunk, from 0.
    pub chunk: u32,
    /// View that has the segment. The present manifest without it.
    #[serde(default)]
    pub view: Option<String>,
    /// Ids of segments of the view, whose whole contents follow the chunk in this order. The answer may end before any
    /// of them: beyond 2 MiB or 256 segments, or at one that cannot be read.
    #[serde(default)]
    pub further: Vec<String>,
}

pub(super) fn chunks(engine: &Engine, args: &ChunksBody) -> Result<ChunksReport, Refusal> {
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
    become_current(&shard, args.stale)?;
    let is_it =
        |problem: &Problem| problem.shard == Some(args.shard) && problem.path.as_ref() == Some(&args.path);
    if let Some(lost) = engine.problems().iter().find(|one| one.kind == ProblemKind::FileLost && is_it(one)) {
        return Err(unavailable(Error::new(ErrorKind::Damaged, lost)));
    }
    // A segment that is damaged or on its way is fetched first.
    let named = |error| at_paths(refused(error), args.shard, std::slice::from_ref(&args.path));
    let segment = shard.open_within(args.path.as_str(), BRING_TIME).wait().map_err(named)?;
    let chunks = shard.admin().chunks(segment.id).wait().map_err(named)?;
    Ok(ChunksReport {
        segment: chunks.id().to_string(),
        bytes: chunks.bytes(),
        root: chunks.root().to_string(),
        chunks: chunks.digests().map(|digest| digest.to_string()).collect(),
        current: !args.stale,
    })
}

pub(super) fn content(engine: &Engine, views: &Views, args: &ContentBody) -> Result<Bytes, Refusal> {
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;

    let id: SegmentId = args.segment.parse().map_err(|_| invalid("segment must be the id of a segment"))?;
    let further: Result<Vec<SegmentId>, _> = args.further.iter().map(|id| id.parse()).collect();
    let further = further.map_err(|_| invalid("further must have ids of segments"))?;
    let view = args.view.as_deref().map(|name| views.get(name)).transpose()?;
    let opened = match &view {
        Some(view) => block_on(view.open(id)),
        None if !further.is_empty() => return Err(invalid("further needs a view")),
        None => block_on(shard.open_file(id)),
    };
    let segment = opened.map_err(refused)?;
    let offset = u64::from(args.chunk) * SegmentChunks::CHUNK_BYTES as u64;
    let left = segment.bytes.checked_sub(offset).filter(|left| *left > 0);
    let left = left.ok_or_else(|| invalid("the segment has fewer chunks"))?;
    let bytes = usize::try_from(left).unwrap_or(usize::MAX).min(SegmentChunks::CHUNK_BYTES);
    let mut content = vec![0; bytes];
    segment.file.read_exact_at(&mut content, offset).map_err(unavailable)?;
    if let Some(view) = &view {
        append_segments(view, further, &mut content);
    }
    Ok(content.into())
}

fn refused(error: LocateError) -> Refusal {
    if matches!(error, LocateError::NotFound) { not_found(error) } else { unavailable(error) }
}
