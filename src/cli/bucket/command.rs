//! `ringway bucket`: lists, makes and sets buckets, through any node.

use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, Subcommand};

use super::restore::{self, RestoreBucket, bucket_name};
use crate::cli::client::args::{ReadArgs, WriteArgs};
use crate::cli::client::endpoint::{again, cluster_client, read_client};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::moment::local_text;
use crate::cli::process::output::{Output, bytes, count, list as numbers, print, shown};
use crate::daemon::buckets::{BucketChange, BucketChanged, BucketList, BucketRow};
use crate::daemon::units::{self, DAY};

/// Longest time that a bucket keeps its versions.
const KEEP_MAX: Duration = Duration::from_secs(3650 * DAY.as_secs());

/// Commands about buckets.
#[derive(Subcommand, Debug)]
pub(crate) enum BucketCommand {
    /// List the buckets with their sizes, and how far back each can be restored.
    ///
    /// A deleted bucket is listed for as long as a trash has its keys.
    List(ListBuckets),
    /// Make a bucket, as CreateBucket does.
    Create(CreateBucket),
    /// Set the time for which a bucket can be restored.
    ///
    /// Within that time, the bucket's deleted and replaced versions give way only to a full disk and to
    /// `trash.max_files`. A shorter time drops the older versions at once.
    Set(SetBucket),
    /// Give a bucket the keys that it had at a time, or in a backup.
    ///
    /// The command shows its plan first. If the nodes lack a version, it names that and changes nothing. Keys that came
    /// later go to the trash, so another restore undoes this one. Clients see each key change by itself; what one
    /// of them writes meanwhile stays, and is named if the plan changes that key. An interrupted restore goes on when
    /// the command is repeated with the same time.
    Restore(RestoreBucket),
}

/// `ringway bucket list`.
#[derive(Args, Debug)]
pub(crate) struct ListBuckets {
    #[command(flatten)]
    node: ReadArgs,
    /// Only this bucket, with all that is known of it.
    #[arg(value_parser = bucket_name)]
    name: Option<String>,
}

/// `ringway bucket create`.
#[derive(Args, Debug)]
pub(crate) struct CreateBucket {
    #[command(flatten)]
    node: WriteArgs,
    /// Name of the bucket.
    #[arg(value_parser = bucket_name)]
    name: String,
}

/// `ringway bucket set`.
#[derive(Args, Debug)]
pub(crate) struct SetBucket {
    #[command(flatten)]
    node: WriteArgs,
    /// Name of the bucket.
    #[arg(value_parser = bucket_name)]
    name: String,
    /// Time such as 12h or 7d. `off` keeps no trash, and `default` leaves it to each node's `[trash]`.
    #[arg(long, value_name = "TIME", value_parser = keep)]
    keep: Keep,
}

/// Seconds for which a bucket keeps its versions, if it has a time of its own.
#[derive(Clone, Copy, Debug)]
struct Keep(Option<u64>);

pub(crate) fn run(command: BucketCommand, output: Output, quiet: bool) -> Result<(), Failure> {
    match command {
        BucketCommand::List(args) => list(&args, output),
        BucketCommand::Create(args) => create(args, output),
        BucketCommand::Set(args) => set(args, output),
        BucketCommand::Restore(args) => restore::run(&args, output, quiet),
    }
}

fn keep(text: &str) -> Result<Keep, &'static str> {
    match text.trim().to_ascii_lowercase().as_str() {
        "default" => Ok(Keep(None)),
        "off" | "0" => Ok(Keep(Some(0))),
        _ => units::duration(text.trim())
            .filter(|time| *time <= KEEP_MAX && (time.is_zero() || time.as_secs() > 0))
            .map(|time| Keep(Some(time.as_secs())))
            .ok_or("give a time from 1s to 3650d, such as 12h or 7d, or `off`, or `default`"),
    }
}

fn keep_text(seconds: Option<u64>) -> String {
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    match seconds {
        None => "default".to_owned(),
        Some(0) => "off".to_owned(),
        Some(seconds) => {
            let (unit, letter) =
                units.into_iter().find(|(unit, _)| seconds.is_multiple_of(*unit)).unwrap_or((1, 's'));
            format!("{}{letter}", seconds / unit)
        }
    }
}

fn create(args: CreateBucket, output: Output) -> Result<(), Failure> {
    let endpoint = cluster_client(&args.node)?;
    let change = BucketChange { bucket: args.name, create: true, keep_seconds: None };
    let done: BucketChanged = again(|| endpoint.post_patiently("/v1/buckets", &change))?;
    print(output, &done, |out| match done.changed {
        true => writeln!(out, "created bucket {} in shard {}", done.bucket, done.shard),
        false => writeln!(out, "bucket {} exists already, in shard {}", done.bucket, done.shard),
    })
}

fn set(args: SetBucket, output: Output) -> Result<(), Failure> {
    let endpoint = cluster_client(&args.node)?;
    let Keep(keep_seconds) = args.keep;
    let change = BucketChange { bucket: args.name, create: false, keep_seconds };
    let done: BucketChanged = again(|| endpoint.post_patiently("/v1/buckets", &change))?;
    print(output, &done, |out| match keep_seconds {
        None => writeln!(out, "bucket {} keeps its versions as each node's [trash] says", done.bucket),
        Some(0) => writeln!(out, "bucket {} keeps no trash", done.bucket),
        Some(_) => writeln!(out, "bucket {} keeps its versions for {}", done.bucket, keep_text(keep_seconds)),
    })?;
    let listed = endpoint.get::<BucketList>("/v1/buckets").map(|all| all.buckets).unwrap_or_default();
    let has_no_trash = |row: &BucketRow| row.name == done.bucket && row.restorable_since.is_none();
    if keep_seconds != Some(0) && listed.iter().any(has_no_trash) {
        log::say(
            "no holder of the bucket has a trash, so nothing is kept; see trash.keep_seconds of those nodes",
        );
    }
    Ok(())
}

fn list(args: &ListBuckets, output: Output) -> Result<(), Failure> {
    let endpoint = read_client(&args.node)?;
    let mut listed: BucketList = again(|| endpoint.get("/v1/buckets"))?;
    listed.buckets.retain(|row| args.name.as_ref().is_none_or(|name| *name == row.name));
    let is_whole = listed.silent_shards.is_empty();
    if let Some(name) = args.name.as_ref().filter(|_| listed.buckets.is_empty() && is_whole) {
        return Err(Failure::failed(format!("there is no bucket {name}; see `ringway bucket list`")));
    }
    print(output, &listed, |out| {
        match (&args.name, &listed.buckets[..]) {
            (Some(_), [row]) => write_one(out, row),
            (_, rows) => write_table(out, rows),
        }?;
        listed.silent_nodes.iter().try_for_each(|node| writeln!(out, "the trash of node {node} was not read"))
    })?;
    if is_whole || (args.name.is_some() && !listed.buckets.is_empty()) {
        return Ok(());
    }
    let shards = numbers(&Vec::from_iter(listed.silent_shards.iter().copied().map(u64::from)));
    Err(Failure::new(
        Exit::Incomplete,
        format!("the buckets of shard {shards} are missing: no holder answers"),
    ))
}

fn write_table(out: &mut dyn Write, rows: &[BucketRow]) -> io::Result<()> {
    if rows.is_empty() {
        return writeln!(out, "no buckets; `ringway bucket create NAME` makes one");
    }
    let head =
        ["bucket", "objects", "size", "trash", "keep", "goes back to", "uploads", "shard", "nodes", "folder"];
    let cells = |row: &BucketRow| {
        [
            shown(&row.name) + state(row),
            row.objects.to_string(),
            bytes(row.bytes),
            bytes(row.trash_bytes),
            keep_text(row.keep_seconds),
            row.restorable_since.map_or_else(|| "-".to_owned(), local_text),
            row.uploads.to_string(),
            row.shard.to_string(),
            numbers(&row.holders).replace(' ', ""),
            row.folder.as_deref().map_or_else(|| "-".to_owned(), shown),
        ]
    };
    let lines = Vec::from_iter([head.map(str::to_owned)].into_iter().chain(rows.iter().map(cells)));
    let widths: [usize; 10] =
        std::array::from_fn(|at| lines.iter().map(|line| line[at].chars().count()).max().unwrap_or(0));
    for line in &lines {
        let padded = line.iter().zip(widths).enumerate().map(|(at, (cell, width))| match at {
            1..=3 | 6 | 7 => format!("{cell:>width$}"),
            _ => format!("{cell:width$}"),
        });
        writeln!(out, "{}", Vec::from_iter(padded).join("  ").trim_end())?;
    }
    Ok(())
}

fn write_one(out: &mut dyn Write, row: &BucketRow) -> io::Result<()> {
    writeln!(out, "bucket:        {}{}", shown(&row.name), state(row))?;
    writeln!(out, "size:          {} of {}", count(row.objects, "object"), bytes(row.bytes))?;
    writeln!(out, "open uploads:  {}", row.uploads)?;
    writeln!(out, "trash:         {} of {}", count(row.trash_files, "version"), bytes(row.trash_bytes))?;
    writeln!(out, "keep:          {}", keep_text(row.keep_seconds))?;
    let since =
        row.restorable_since.map_or_else(|| "no time; it needs level 17, and a trash".to_owned(), local_text);
    writeln!(out, "goes back to:  {since}")?;
    writeln!(out, "shard:         {}, on node {}", row.shard, numbers(&row.holders))?;
    writeln!(
        out,
        "folder:        {}",
        row.folder.as_deref().map_or_else(|| "none on this node".to_owned(), shown)
    )
}

fn state(row: &BucketRow) -> &'static str {
    match (row.is_deleted, row.is_restoring) {
        (true, _) => " (deleted)",
        (false, true) => " (restore unfinished)",
        (false, false) => "",
    }
}
