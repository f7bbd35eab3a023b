//! `ringway fetch`: writes the content of one segment, or its end from an offset, to a file or to standard output.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use ringway::engine::SegmentChunks;
use ringway::ids::Digest;

use super::target::Target;
use crate::cli::client::args::{OfShard, WriteArgs};
use crate::cli::client::endpoint::{Endpoint, again, cluster_client};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::daemon::units::Unit;
use crate::daemon::{ChunksBody, ChunksReport, ContentBody};

/// Number of attempts at a chunk that arrives damaged.
const CHUNK_ATTEMPTS: u32 = 5;

/// `ringway fetch`.
#[derive(Args, Debug)]
pub(crate) struct Fetch {
    #[command(flatten)]
    node: WriteArgs,
    #[command(flatten)]
    shard: OfShard,
    /// Path of the segment.
    path: String,
    /// Number of bytes to leave out at the beginning. Also with a unit, as in 10MiB.
    #[arg(long, value_name = "BYTES", default_value_t = 0, value_parser = Unit::Bytes.flag(0..=u64::MAX))]
    from: u64,
    /// File to create or replace, in one step when the content is complete. With `--from`, the rest is appended to it.
    /// Without this option, the content goes to standard output.
    #[arg(long)]
    to: Option<PathBuf>,
}

pub(crate) fn run(args: &Fetch) -> Result<(), Failure> {
    match &args.to {
        None => fetch(args, &mut io::stdout().lock()),
        Some(path) => {
            warn_of_misfit(path, args.from);
            let mut target = Target::new(path, args.from > 0);
            fetch(args, &mut target)?;
            target.finish().map_err(Failure::failed)
        }
    }
}

/// Warns if the appended bytes will not be at their offset. That is no error, because a file may hold only an end.
fn warn_of_misfit(path: &Path, from: u64) {
    let bytes = fs::metadata(path).map_or(0, |facts| facts.len());
    if from > 0 && bytes > 0 && bytes != from {
        let path = path.display();
        log::say(&format!(
            "ringway: {path} has {bytes} bytes, and not {from}; it will not be a copy of the segment"
        ));
    }
}

fn fetch(args: &Fetch, out: &mut impl Write) -> Result<(), Failure> {
    fetch_segment(&cluster_client(&args.node)?, args.shard.id, &args.path, args.from, out)
}

/// Writes the content of a segment from an offset on. No byte is written before its chunk was verified.
pub(super) fn fetch_segment(
    endpoint: &Endpoint,
    shard: u32,
    path: &str,
    from: u64,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let chunks = chunks_of(endpoint, shard, path)?;
    if from > chunks.bytes() {
        let why = format!("{path} has {} bytes, and not {from}", chunks.bytes());
        return Err(Failure::new(Exit::Usage, why));
    }
    let size = SegmentChunks::CHUNK_BYTES as u64;
    let first = u32::try_from(from / size).unwrap_or(u32::MAX);
    let mut skipped = usize::try_from(from % size).expect("less than a chunk");
    for chunk in first..chunks.count() {
        let content = chunk_of(endpoint, &chunks, shard, chunk)?;
        let written = out.write_all(&content[skipped..]);
        written.map_err(Failure::failed)?;
        skipped = 0;
    }
    out.flush().map_err(Failure::failed)
}

/// Reads as many bytes as a segment has, and returns whether they are its content. Only its digests are fetched.
pub(super) fn compare_segment(
    endpoint: &Endpoint,
    shard: u32,
    path: &str,
    file: &mut dyn Read,
) -> Result<bool, Failure> {
    let chunks = chunks_of(endpoint, shard, path)?;
    let mut rest = file.take(chunks.bytes());
    let mut content = Vec::new();
    for chunk in 0..chunks.count() {
        content.clear();
        rest.by_ref().take(SegmentChunks::CHUNK_BYTES as u64).read_to_end(&mut content)?;
        if !chunks.is_chunk(chunk, &content) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the verified digests of a segment's chunks.
fn chunks_of(endpoint: &Endpoint, shard: u32, path: &str) -> Result<SegmentChunks, Failure> {
    let body = ChunksBody { shard, path: path.to_owned() };
    let report: ChunksReport = again(|| endpoint.post("/v1/chunks", &body))?;
    read(&report).ok_or_else(|| damaged("the list of chunks"))
}

fn read(report: &ChunksReport) -> Option<SegmentChunks> {
    let digests = report.chunks.iter().map(|digest| digest.parse().ok()).collect::<Option<Vec<Digest>>>()?;
    SegmentChunks::verify(report.segment.parse().ok()?, report.root.parse().ok()?, report.bytes, digests)
}

/// Returns the verified content of a chunk. A damaged answer is asked for again.
fn chunk_of(endpoint: &Endpoint, chunks: &SegmentChunks, shard: u32, chunk: u32) -> Result<Vec<u8>, Failure> {
    let body =
        ContentBody { shard, segment: chunks.id().to_string(), chunk, view: None, further: Vec::new() };
    for _ in 0..CHUNK_ATTEMPTS {
        let content = again(|| endpoint.post_for_bytes("/v1/content", &body))?;
        if chunks.is_chunk(chunk, &content) {
            return Ok(content);
        }
    }
    Err(damaged(&format!("chunk {chunk}")))
}

fn damaged(what: &str) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("{what} arrived damaged; ask another node, and run `ringway verify` there"),
    )
}
