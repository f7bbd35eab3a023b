//! `ringway bucket`: lists, makes and sets buckets, through any node.

use std::io::{self, Write};
use std::time::Duration;

use clap::{Args, Subcommand};

use super::forget::{self, ForgetBucket};
use super::keep::{in_largest_unit, in_words, loss_by_keeping};
use super::restore::{self, RestoreBucket, bucket_name};
use crate::cli::client::args::{ReadArgs, WriteArgs};
use crate::cli::client::endpoint::{cluster_client, read_client};
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::moment::local_text;
use crate::cli::process::output::{Output, bytes, count, list as numbers, print, shown};
use crate::daemon::buckets::{BucketChange, BucketChanged, BucketRow};
use crate::daemon::routes;
use crate::daemon::units::{self, DAY, Unit};

/// Longest time that a bucket keeps its versions.
const KEEP_MAX: Duration = Duration::from_secs(3650 * DAY.as_secs());

/// Commands about buckets.
#[derive(Subcommand, Debug)]
pub(crate) enum BucketCommand {
    /// List the buckets with their sizes, and how far back each can be restored.
    ///
    /// A deleted bucket is listed for as long as versions of it are kept.
    List(ListBuckets),
    /// Make a bucket, as CreateBucket does.
    Create(CreateBucket),
    /// Set the quota of a bucket, or the time for which it can be restored.
    ///
    /// A quota counts keys and the parts of open uploads. A write beyond it gets 403 `QuotaExceeded`.
    ///
    /// `--keep` is a promise: within that time, no deleted or replaced version of the bucket gives way. These versions
    /// count toward the quota, and the bucket's puts are refused when the disks run short. Without `--keep`, the
    /// versions count for nothing, and give way to writes.
    ///
    /// A shorter time, `off` and `default` say which versions go or lose their promise, and ask first. They stay while
    /// a restore from the bucket runs. The settings can be changed on a full disk.
    Set(SetBucket),
    /// Give a bucket the keys that it had at a time, or in a backup.
    ///
    /// The command shows its plan first. If the nodes lack a version, it names that and changes nothing. Keys that came
    /// later go to the bucket's past. While they are there, another restore undoes this one. A restore within a shard
    /// moves no bytes, and needs no room. Clients see each key change by itself; what one of them writes meanwhile
    /// stays, and is named if the plan changes that key. An interrupted restore goes on when the command is repeated
    /// with the same time.
    Restore(RestoreBucket),
    /// Erase the deleted and replaced versions of a bucket, or of one key, from every disk and log.
    ///
    /// The present keys stay, and so do backups. The command says what goes, and asks first. It overrides `--keep`, and
    /// without `--key` it ends the restores from the bucket. It then waits until every node has confirmed that none of
    /// its files has the versions, and names the other nodes with exit code 9. Repeat it for them later.
    Forget(ForgetBucket),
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
    /// Time such as 12h or 7d. `off` keeps no versions. `default` promises nothing, and follows the nodes' `[trash]`.
    #[arg(long, value_name = "TIME", value_parser = keep, required_unless_present = "quota")]
    keep: Option<Keep>,
    /// Most bytes, such as 500GiB or 2TiB, or `off`.
    #[arg(long, value_name = "SIZE", value_parser = quota)]
    quota: Option<u64>,
    #[command(flatten)]
    consent: Consent,
}

/// Seconds for which a bucket keeps its versions, if it has a time of its own.
#[derive(Clone, Copy, Debug)]
struct Keep(Option<u64>);

pub(crate) fn run(command: BucketCommand, output: Output, quiet: bool) -> Result<(), Failure> {
    match command {
        BucketCommand::List(args) => list(&args, output),
        BucketCommand::Create(args) => create(args, output),
        BucketCommand::Set(args) => set(args, output),
        BucketCommand::Forget(args) => forget::run(&args, output),
        BucketCommand::Restore(args) => restore::run(&args, output, quiet),
    }
}

fn keep(text: &str) -> Result<Keep, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "default" => Ok(Keep(None)),
        "off" | "0" => Ok(Keep(Some(0))),
        _ => units::duration(text.trim())
            .filter(|time| *time <= KEEP_MAX && (time.is_zero() || time.as_secs() > 0))
            .map(|time| Keep(Some(time.as_secs())))
            .ok_or_else(|| {
                Unit::Seconds
                    .explain(text, "give a time from 1s to 3650d, such as 12h or 7d, or `off`, or `default`")
            }),
    }
}

/// Returns 0 for `off`. Other stores read the number 0 in opposite ways, so it is refused.
fn quota(text: &str) -> Result<u64, String> {
    if text.trim().eq_ignore_ascii_case("off") {
        return Ok(0);
    }
    let bytes = Unit::Bytes.parse(text).ok().filter(|bytes| *bytes > 0);
    bytes.ok_or_else(|| Unit::Bytes.explain(text, "give a size above 0, such as 500GiB or 2TiB, or `off`"))
}

fn quota_use(row: &BucketRow) -> u64 {
    row.bytes + row.upload_bytes + row.promised_bytes
}

fn quota_text(row: &BucketRow) -> String {
    let Some(quota) = row.quota_bytes.filter(|quota| *quota > 0) else { return "-".to_owned() };
    let percent = u128::from(quota_use(row)) * 100 / u128::from(quota);
    format!("{percent}% of {}", bytes(quota))
}

fn second_text(second: u64) -> String {
    local_text(Duration::from_secs(second))
}

fn keep_text(seconds: Option<u64>) -> String {
    match seconds {
        None => "default".to_owned(),
        Some(0) => "off".to_owned(),
        Some(seconds) => {
            let (number, unit) = in_largest_unit(seconds);
            format!("{number}{}", &unit[..1])
        }
    }
}

fn create(args: CreateBucket, output: Output) -> Result<(), Failure> {
    let endpoint = cluster_client(&args.node)?;
    let change = BucketChange { bucket: args.name, create: true, keep_seconds: None, quota_bytes: None };
    let done = endpoint.patient().retry::<routes::ChangeBucket>(&change)?;
    print(output, &done, |out| match done.changed {
        true => writeln!(out, "created bucket {} in shard {}", done.bucket, done.shard),
        false => writeln!(out, "bucket {} exists already, in shard {}", done.bucket, done.shard),
    })
}

fn set(args: SetBucket, output: Output) -> Result<(), Failure> {
    let endpoint = cluster_client(&args.node)?;
    if let Some(Keep(seconds)) = args.keep {
        args.consent.ask(|| loss_by_keeping(&endpoint, &args.name, seconds))?;
    }
    let send = |keep_seconds, quota_bytes| {
        let change = BucketChange { bucket: args.name.clone(), create: false, keep_seconds, quota_bytes };
        endpoint.patient().retry::<routes::ChangeBucket>(&change)
    };
    let of_quota = args.quota.map(|quota| send(None, Some(quota))).transpose()?;
    let of_keep = args.keep.map(|Keep(seconds)| send(seconds, None)).transpose()?;
    let join = |one: BucketChanged, other: BucketChanged| BucketChanged {
        changed: one.changed || other.changed,
        ..one
    };
    let done = of_quota.into_iter().chain(of_keep).reduce(join).expect("clap requires one of the two flags");
    print(output, &done, |out| write_settings(out, &args))?;
    let listed = endpoint.get::<routes::Buckets>().map(|all| all.buckets).unwrap_or_default();
    let Some(row) = listed.iter().find(|row| row.name == done.bucket) else { return Ok(()) };
    let used = quota_use(row);
    if args.quota.is_some_and(|quota| quota > 0 && used >= quota) {
        log::say(&format!("the bucket has {} already, so it takes no further bytes", bytes(used)));
    }
    if args.keep.is_some_and(|Keep(seconds)| seconds != Some(0)) && row.restorable_since.is_none() {
        log::say(
            "no holder of the bucket has a trash, so nothing is kept; see trash.keep_seconds of those nodes",
        );
    }
    Ok(())
}

fn write_settings(out: &mut dyn Write, args: &SetBucket) -> io::Result<()> {
    let name = &args.name;
    match args.quota {
        None => {}
        Some(0) => writeln!(out, "bucket {name} has no quota")?,
        Some(quota) => writeln!(out, "bucket {name} has a quota of {}", bytes(quota))?,
    }
    match args.keep {
        None => Ok(()),
        Some(Keep(None)) => {
            writeln!(out, "bucket {name} promises nothing, and keeps its versions as the nodes' [trash] says")
        }
        Some(Keep(Some(0))) => writeln!(out, "bucket {name} keeps no earlier versions"),
        Some(Keep(Some(seconds))) => {
            writeln!(out, "bucket {name} keeps its versions for {}", in_words(seconds))
        }
    }
}

fn list(args: &ListBuckets, output: Output) -> Result<(), Failure> {
    let endpoint = read_client(&args.node)?;
    let mut listed = endpoint.retry::<routes::Buckets>(&routes::NoBody)?;
    listed.buckets.retain(|row| args.name.as_ref().is_none_or(|name| *name == row.name));
    let is_whole = listed.silent_shards.is_empty();
    if let Some(name) = args.name.as_ref().filter(|_| listed.buckets.is_empty() && is_whole) {
        let why = format!("there is no bucket {name}; see `ringway bucket list`");
        return Err(ringway::Error::new(ringway::ErrorKind::NotFound, why).into());
    }
    print(output, &listed, |out| {
        match (&args.name, &listed.buckets[..]) {
            (Some(_), [row]) => write_one(out, row),
            (_, rows) => write_table(out, rows),
        }?;
        listed.silent_nodes.iter().try_for_each(|node| writeln!(out, "node {node} has not answered"))
    })?;
    if is_whole || (args.name.is_some() && !listed.buckets.is_empty()) {
        return Ok(());
    }
    let shards = numbers(&Vec::from_iter(listed.silent_shards.iter().copied().map(u64::from)));
    Err(Failure::new(
        Exit::Incomplete,
        format!("the buckets of shard {shards} are missing: no holder with a majority answers"),
    ))
}

fn write_table(out: &mut dyn Write, rows: &[BucketRow]) -> io::Result<()> {
    if rows.is_empty() {
        return writeln!(out, "no buckets; `ringway bucket create NAME` makes one");
    }
    let head = [
        "bucket",
        "objects",
        "size",
        "quota",
        "trash",
        "keep",
        "goes back to",
        "uploads",
        "shard",
        "nodes",
        "folder",
    ];
    let cells = |row: &BucketRow| {
        [
            shown(&row.name) + state(row),
            row.objects.to_string(),
            bytes(row.bytes),
            quota_text(row),
            bytes(row.trash_bytes),
            keep_text(row.keep_seconds),
            row.restorable_since.map_or_else(|| "-".to_owned(), second_text),
            row.uploads.to_string(),
            row.shard.to_string(),
            numbers(&row.holders).replace(' ', ""),
            row.folder.as_deref().map_or_else(|| "-".to_owned(), shown),
        ]
    };
    let lines = Vec::from_iter([head.map(str::to_owned)].into_iter().chain(rows.iter().map(cells)));
    let widths: [usize; 11] =
        std::array::from_fn(|at| lines.iter().map(|line| line[at].chars().count()).max().unwrap_or(0));
    for line in &lines {
        let padded = line.iter().zip(widths).enumerate().map(|(at, (cell, width))| match at {
            1..=4 | 7 | 8 => format!("{cell:>width$}"),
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
    writeln!(out, "quota:         {}", quota_text(row))?;
    writeln!(out, "expiry:        {}", count(row.expiry_rules, "rule"))?;
    writeln!(out, "trash:         {} of {}", count(row.trash_files, "version"), bytes(row.trash_bytes))?;
    writeln!(out, "keep:          {}", keep_text(row.keep_seconds))?;
    let since = row.restorable_since.map_or_else(|| "no time; it needs a trash".to_owned(), second_text);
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
