//! `ringway segments`: lists the segments and the growing files of a shard.

use clap::Args;
use clap::builder::RangedU64ValueParser;
use ringway::status::TailStatus;
use serde::Serialize;

use super::follow::write_tail;
use super::stale::{AllowStale, warn_of_stale};
use crate::cli::client::args::{OfShard, ReadArgs};
use crate::cli::client::endpoint::{Endpoint, PAGE, RequestError, read_client};
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, print};
use crate::daemon::{SegmentRow, SegmentRows, SegmentsQuery, routes};

/// `ringway segments`.
#[derive(Args, Debug)]
pub(crate) struct Segments {
    #[command(flatten)]
    node: ReadArgs,
    #[command(flatten)]
    shard: OfShard,
    /// Path after which the list begins.
    #[arg(long)]
    after: Option<String>,
    /// Largest number of segments; all without it.
    #[arg(long, value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    limit: Option<usize>,
    #[command(flatten)]
    stale: AllowStale,
}

/// Segments and growing files of a shard.
#[derive(Serialize, Default)]
struct Listing {
    segments: Vec<SegmentRow>,
    growing: Vec<TailStatus>,
    current: bool,
}

fn page(
    endpoint: &Endpoint,
    shard: u32,
    after: Option<&str>,
    limit: usize,
    stale: bool,
) -> Result<SegmentRows, RequestError> {
    endpoint.call::<routes::Segments>(&SegmentsQuery { shard, after: after.map(str::to_owned), limit, stale })
}

pub(crate) fn run(args: &Segments, output: Output) -> Result<(), Failure> {
    let mut all = Listing { current: true, ..Listing::default() };
    let endpoint = read_client(&args.node)?;
    let mut is_stale = false;
    let mut after = args.after.clone();
    loop {
        let rest = args.limit.map_or(PAGE, |limit| limit.saturating_sub(all.segments.len()).min(PAGE));
        let ask = |stale| Ok((page(&endpoint, args.shard.id, after.as_deref(), rest, stale)?, stale));
        // Only the first stale page waits for a leader.
        let (page, stale) = if is_stale { ask(true) } else { args.stale.ask(ask) }?;
        is_stale = stale;
        all.current &= page.current;
        all.segments.extend(page.segments);
        all.growing.extend(page.growing);
        after = page.next;
        if after.is_none() || args.limit.is_some_and(|limit| all.segments.len() >= limit) {
            break;
        }
    }
    if !all.current {
        warn_of_stale(args.shard.id);
    }
    print(output, &all, |out| {
        let width =
            all.segments.iter().map(|row| row.segment.segment.len()).fold("segment".len(), usize::max);
        if !all.segments.is_empty() {
            writeln!(out, "{:<width$}  {:>12}  {:<7}  {:<64}  path", "segment", "bytes", "file", "digest")?;
        }
        all.segments.iter().map(|row| &row.segment).try_for_each(|segment| {
            let here = if segment.here { "here" } else { "missing" };
            writeln!(
                out,
                "{:<width$}  {:>12}  {here:<7}  {}  {}",
                segment.segment, segment.bytes, segment.root, segment.path
            )
        })?;
        if !all.growing.is_empty() {
            writeln!(out, "growing files:")?;
        }
        all.growing.iter().try_for_each(|tail| write_tail(out, tail))
    })
}
