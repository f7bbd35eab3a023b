//! `ringway fetch`: writes the content of one segment, or its end from an offset, to a file or to standard output.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use ringway::Digest;
use ringway::admin::repair::SegmentChunks;

use super::stale::{AllowStale, warn_of_stale};
use super::target::Target;
use crate::cli::client::args::{OfShard, WriteArgs};
use crate::cli::client::endpoint::{Endpoint, cluster_client, repeated};
use crate::cli::process::exit::{Exit, Failure, at};
use crate::daemon::units::Unit;
use crate::daemon::{ChunksBody, ChunksReport, ContentBody, routes};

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
    /// File to create or replace, in one step when the content is complete. With `--from`, the rest is appended to it,
    /// if it is empty or has just the bytes before. Without this option, the content goes to standard output.
    #[arg(long)]
    to: Option<PathBuf>,
    #[command(flatten)]
    stale: AllowStale,
}

/// One version of a path, at a node.
struct Version<'a> {
    endpoint: &'a Endpoint,
    shard: u32,
    chunks: SegmentChunks,
    is_current: bool,
}

pub(crate) fn run(args: &Fetch) -> Result<(), Failure> {
    let endpoint = cluster_client(&args.node)?;
    let version = Version::of(&endpoint, args.shard.id, &args.path, args.stale)?;
    if !version.is_current {
        warn_of_stale(args.shard.id);
    }
    if args.from > version.chunks.bytes() {
        let why = format!("{} has {} bytes, and not {}", args.path, version.chunks.bytes(), args.from);
        return Err(Failure::new(Exit::Usage, why));
    }
    let Some(path) = &args.to else { return version.write(args.from, &mut io::stdout().lock()) };
    check_fit(&version, path, args)?;
    let mut target = Target::new(path, args.from > 0);
    version.write(args.from, &mut target)?;
    Ok(target.finish()?)
}

/// Refuses to append to other bytes than those of the version. A file without bytes gets only the end.
fn check_fit(version: &Version<'_>, path: &Path, args: &Fetch) -> Result<(), Failure> {
    let bytes = fs::metadata(path).ok().filter(fs::Metadata::is_file).map_or(0, |facts| facts.len());
    let why = if args.from == 0 || bytes == 0 {
        return Ok(());
    } else if bytes != args.from {
        format!("it has {bytes} bytes, and not {}; give its size as `--from`", args.from)
    } else if version.begins_with(&mut File::open(path).map_err(at(path))?, bytes)? {
        return Ok(());
    } else {
        format!("it is not the beginning of what {:?} has now; fetch it without `--from`", args.path)
    };
    Err(Failure::new(Exit::Usage, why).at(path.display()))
}

/// Writes the current content of a segment.
pub(super) fn fetch_segment(
    endpoint: &Endpoint,
    shard: u32,
    path: &str,
    out: &mut impl Write,
) -> Result<(), Failure> {
    Version::of(endpoint, shard, path, AllowStale::default())?.write(0, out)
}

/// Reads as many bytes as a segment has, and returns whether they are its content. Only its digests are fetched.
pub(super) fn compare_segment(
    endpoint: &Endpoint,
    shard: u32,
    path: &str,
    file: &mut dyn Read,
) -> Result<bool, Failure> {
    let version = Version::of(endpoint, shard, path, AllowStale::default())?;
    version.begins_with(file, version.chunks.bytes())
}

impl<'a> Version<'a> {
    /// Returns the version that a path has now, with the verified digests of its chunks.
    fn of(endpoint: &'a Endpoint, shard: u32, path: &str, stale: AllowStale) -> Result<Self, Failure> {
        let ask =
            |stale| endpoint.call::<routes::Chunks>(&ChunksBody { shard, path: path.to_owned(), stale });
        let report: ChunksReport = repeated(|| stale.ask(ask))?;
        let chunks = read(&report).ok_or_else(|| damaged("the list of chunks"))?;
        Ok(Self { endpoint, shard, chunks, is_current: report.current })
    }

    /// Writes the content from an offset on. No byte is written before its chunk was verified.
    fn write(&self, from: u64, out: &mut impl Write) -> Result<(), Failure> {
        let size = SegmentChunks::CHUNK_BYTES as u64;
        let first = u32::try_from(from / size).unwrap_or(u32::MAX);
        let mut skipped = usize::try_from(from % size).expect("less than a chunk");
        for chunk in first..self.chunks.count() {
            out.write_all(&self.chunk(chunk)?[skipped..])?;
            skipped = 0;
        }
        Ok(out.flush()?)
    }

    /// Reads so many bytes, which the version has, and returns whether they are its first ones. Only a chunk within
    /// which they end is fetched.
    fn begins_with(&self, file: &mut dyn Read, bytes: u64) -> Result<bool, Failure> {
        let size = SegmentChunks::CHUNK_BYTES as u64;
        let mut content = Vec::new();
        for chunk in (0..self.chunks.count()).take_while(|chunk| u64::from(*chunk) * size < bytes) {
            let wanted = size.min(bytes - u64::from(chunk) * size);
            content.clear();
            Read::take(&mut *file, wanted).read_to_end(&mut content)?;
            let fits = match wanted == size || bytes == self.chunks.bytes() {
                true => self.chunks.is_chunk(chunk, &content),
                false => content.len() as u64 == wanted && self.chunk(chunk)?.starts_with(&content),
            };
            if !fits {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the verified content of a chunk. A damaged answer is asked for again.
    fn chunk(&self, chunk: u32) -> Result<Vec<u8>, Failure> {
        let segment = self.chunks.id().to_string();
        let body = ContentBody { shard: self.shard, segment, chunk, view: None, further: Vec::new() };
        for _ in 0..CHUNK_ATTEMPTS {
            let content = self.endpoint.retry::<routes::Content>(&body)?.bytes;
            if self.chunks.is_chunk(chunk, &content) {
                return Ok(content);
            }
        }
        Err(damaged(&format!("chunk {chunk}")))
    }
}

fn read(report: &ChunksReport) -> Option<SegmentChunks> {
    let digests = report.chunks.iter().map(|digest| digest.parse().ok()).collect::<Option<Vec<Digest>>>()?;
    SegmentChunks::verify(report.segment.parse().ok()?, report.root.parse().ok()?, report.bytes, digests)
}

fn damaged(what: &str) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("{what} arrived damaged; ask another node, and run `ringway verify` there"),
    )
}
