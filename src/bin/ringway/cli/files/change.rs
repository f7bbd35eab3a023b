//! `ringway register`, `ringway delete` and `ringway compact`: change the manifest of a shard.

use std::collections::BTreeSet;

use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::cli::client::args::{OfShard, Within, WriteArgs, value_word};
use crate::cli::client::endpoint::{Endpoint, PAGE, cluster_client, each_segment, write_client};
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::Failure;
use crate::cli::process::limit;
use crate::cli::process::output::{Output, count, print};
use crate::daemon::{ChangeBody, ChangeReport, CompactBody, SegmentRow, routes};

/// When a change counts as done.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Durability {
    /// The entry is committed, and the files may be on this node only.
    Committed,
    /// The files are on a majority of the replicas.
    #[default]
    Quorum,
    /// The files are on every replica.
    All,
}

/// `ringway register`.
#[derive(Args, Debug)]
pub(crate) struct Register {
    #[command(flatten)]
    pub(crate) node: WriteArgs,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    #[command(flatten)]
    pub(crate) within: Within,
    /// When the command succeeds.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) durability: Durability,
    /// Replace the content of paths that are registered already.
    #[arg(long)]
    pub(crate) update: bool,
    /// Paths relative to the shard's directory.
    #[arg(required = true)]
    pub(crate) paths: Vec<String>,
}

/// `ringway delete`.
#[derive(Args, Debug)]
pub(crate) struct Delete {
    #[command(flatten)]
    node: WriteArgs,
    #[command(flatten)]
    shard: OfShard,
    #[command(flatten)]
    within: Within,
    /// Reason for events and logs.
    #[arg(long, default_value = "operator")]
    reason: String,
    /// Fail and delete nothing if a path is not registered.
    #[arg(long)]
    strict: bool,
    /// List the registered paths, and delete nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    /// Paths relative to the shard's directory.
    #[arg(required = true)]
    paths: Vec<String>,
}

/// `ringway compact`.
#[derive(Args, Debug)]
pub(crate) struct Compact {
    #[command(flatten)]
    node: WriteArgs,
    #[command(flatten)]
    shard: OfShard,
    #[command(flatten)]
    within: Within,
    /// When the command succeeds. Unless it is `committed`, a majority gets the new files before the sources go.
    #[arg(long, value_enum, default_value_t)]
    durability: Durability,
    /// Name of the compaction job. The reason of the deletions has it.
    #[arg(long)]
    job: String,
    /// Path of a segment that the new files replace. Can be repeated.
    #[arg(long, required = true)]
    source: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    /// Paths of the new files, relative to the shard's directory.
    paths: Vec<String>,
}

pub(crate) fn register(args: &Register, output: Output) -> Result<(), Failure> {
    let kind = if args.update { "update" } else { "register" };
    let body = registration(args.shard, kind, &args.paths, args.within, args.durability);
    let report = write_client(&args.node)?.patient().call::<routes::Change>(&body)?;
    print(output, &report, |out| {
        let ChangeReport { index, landed, replicas, .. } = report;
        let files = count(args.paths.len() as u64, "file");
        let rest = if landed < replicas { "; the others fetch them" } else { "" };
        writeln!(out, "registered {files} (log entry {index}); copied to {landed} of {replicas} nodes{rest}")
    })?;
    check_reached(&report)
}

fn registration(
    shard: OfShard,
    kind: &str,
    paths: &[String],
    within: Within,
    durability: Durability,
) -> ChangeBody {
    ChangeBody {
        durability: value_word(durability),
        impatient: limit::end().is_some(),
        ..ChangeBody::new(shard.id, kind, paths.to_vec(), within.millis())
    }
}

fn check_reached(report: &ChangeReport) -> Result<(), Failure> {
    match report.reached {
        true => Ok(()),
        false => Err(Failure::failed(
            "registered, but fewer nodes than asked have the files by now; copying goes on",
        )),
    }
}

pub(crate) fn delete(args: &Delete, output: Output) -> Result<(), Failure> {
    if args.dry_run {
        return would_delete(args, output);
    }
    let endpoint = cluster_client(&args.node)?;
    args.consent.ask(|| loss_by_deletion(&endpoint, args.shard, &args.paths, args.strict))?;
    let mut body = ChangeBody::new(args.shard.id, "delete", args.paths.clone(), args.within.millis());
    (body.reason, body.strict) = (args.reason.clone(), args.strict);
    let report = endpoint.patient().call::<routes::Change>(&body)?;
    print(output, &report, |out| {
        let deleted = count((args.paths.len() - report.absent.len()) as u64, "path");
        writeln!(out, "deleted {deleted} (log entry {})", report.index)?;
        report.absent.iter().try_for_each(|path| writeln!(out, "not registered: {path}"))
    })
}

/// Says which files a deletion would remove, if any.
fn loss_by_deletion(
    endpoint: &Endpoint,
    shard: OfShard,
    paths: &[String],
    is_strict: bool,
) -> Result<Option<String>, Failure> {
    let found = registered(endpoint, shard, paths)?;
    let is_refused = is_strict && found.len() < named(paths).len();
    let Some(first) = found.first().filter(|_| !is_refused) else { return Ok(None) };
    let more = if found.len() > 1 { format!(" and {} more", found.len() - 1) } else { String::new() };
    Ok(Some(format!("this deletes {:?}{more} of shard {} on every node", first.segment.path, shard.id)))
}

fn named(paths: &[String]) -> BTreeSet<&str> {
    paths.iter().map(|path| path.trim_start_matches("./")).collect()
}

/// Returns the segments that a deletion names.
fn registered(endpoint: &Endpoint, shard: OfShard, paths: &[String]) -> Result<Vec<SegmentRow>, Failure> {
    let named = named(paths);
    let mut found = Vec::new();
    let page = |after: Option<&str>| endpoint.segments(shard.id, after, PAGE);
    each_segment(page, |row| {
        found.extend(Some(row).filter(|row| named.contains(row.segment.path.as_str())))
    })?;
    Ok(found)
}

/// Lists the segments that a deletion would remove.
fn would_delete(args: &Delete, output: Output) -> Result<(), Failure> {
    let found = AllSegments { segments: registered(&cluster_client(&args.node)?, args.shard, &args.paths)? };
    print(output, &found, |out| {
        found.segments.iter().try_for_each(|row| writeln!(out, "would delete {}", row.segment.path))?;
        let absent = args.paths.len().saturating_sub(found.segments.len());
        if absent > 0 { writeln!(out, "not registered: {}", count(absent as u64, "path")) } else { Ok(()) }
    })
}

#[derive(Serialize)]
pub(super) struct AllSegments {
    pub(super) segments: Vec<SegmentRow>,
}

/// Replaces segments by their compaction.
pub(crate) fn compact(args: &Compact, output: Output) -> Result<(), Failure> {
    let body = CompactBody {
        shard: args.shard.id,
        job: args.job.clone(),
        outputs: args.paths.clone(),
        sources: args.source.clone(),
        durability: value_word(args.durability),
        timeout_millis: args.within.millis(),
        impatient: limit::end().is_some(),
    };
    let endpoint = write_client(&args.node)?;
    if args.paths.is_empty() {
        args.consent.ask(|| loss_by_deletion(&endpoint, args.shard, &args.source, false))?;
    }
    let mut report = endpoint.patient().call::<routes::Compact>(&body)?;
    // A node of 0.1.19 answers at the commit. It waits for the copies when the files are registered again.
    let is_alone = report.landed == 1 && report.replicas > 1 && !args.paths.is_empty();
    if is_alone && args.durability != Durability::Committed {
        let again = registration(args.shard, "register", &args.paths, args.within, args.durability);
        report = ChangeReport { index: report.index, ..endpoint.patient().call::<routes::Change>(&again)? };
    }
    print(output, &report, |out| {
        let new = args.paths.len() as u64;
        let old = args.source.len() as u64;
        writeln!(out, "{} replaced by {}", count(old, "segment"), count(new, "segment"))
    })?;
    check_reached(&report)
}
