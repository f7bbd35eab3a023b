//! `ringway bucket restore`: orders a restore, shows its plan and its progress, and sends it the contents of a backup.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use ringway::admin::backup::Backups;
use ringway::internal::buckets::{BucketVersion, SavedBucket, saved_bucket};
use serde::Serialize;

use crate::cli::client::args::WriteArgs;
use crate::cli::client::endpoint::{Endpoint, cluster_client};
use crate::cli::client::time::TypedTime;
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, bytes, count, print, shown, write};
use crate::cli::process::progress_bar::bar;
use crate::cli::process::{log, moment};
use crate::daemon::buckets::{FedPiece, Order, Phase, RestoreProgress, RestoreStep};
use crate::daemon::routes;
use crate::s3::{check_bucket, key_of};

/// Bytes of paths and labels after which a request has enough keys of a backup.
const KEYS_BYTES: usize = 256 << 10;
/// Bytes of a key in a request, besides those texts.
const KEY_BYTES: usize = 128;
/// Interval of the lines about the progress, where no bar is shown.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// `ringway bucket restore`.
#[derive(Args, Debug)]
pub(crate) struct RestoreBucket {
    #[command(flatten)]
    node: WriteArgs,
    /// Name of the bucket. It may be deleted.
    #[arg(value_parser = source_name)]
    name: String,
    /// Time of the state: an age such as 2h, or a time such as 14:05, "yesterday 14:05:30" or 2026-12-24T18:00:00Z. A
    /// time without a zone is local.
    #[arg(long, value_name = "TIME", value_parser = TypedTime::parse, required_unless_present = "from")]
    at: Option<TypedTime>,
    /// Last log entry of the state, for a time that occurs twice because the clocks fell. The command names both.
    #[arg(long, value_name = "NUMBER", conflicts_with = "from")]
    index: Option<u64>,
    /// Only the keys that begin with this text, such as `tables/orders/`.
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Put the keys into this bucket, and leave the other one as it is. It is made if it does not exist.
    #[arg(long = "as", value_name = "NEW", value_parser = bucket_name)]
    target: Option<String>,
    /// Take the keys from this directory of backups: from the newest backup that has the bucket, and had ended by
    /// `--at`.
    #[arg(long, value_name = "BACKUPS")]
    from: Option<PathBuf>,
    /// Restore what is there, also for a time before `goes back to`, or if the nodes or the backup lack some versions.
    /// The exit code is then 9.
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    consent: Consent,
}

/// Output of the command.
#[derive(Serialize)]
struct Restored<'a> {
    bucket: &'a str,
    target: &'a str,
    backup: Option<&'a str>,
    #[serde(flatten)]
    progress: &'a RestoreProgress,
}

/// Conversation with the node that restores.
struct Run<'a> {
    endpoint: Endpoint,
    order: &'a Order,
    saved: Option<&'a SavedBucket>,
    /// Name of the job, and its node once that is known.
    step: RestoreStep,
}

/// Reads the name of a bucket, also as `s3://NAME/`.
pub(super) fn bucket_name(text: &str) -> Result<String, String> {
    let name = text.trim().trim_start_matches("s3://").trim_end_matches('/');
    match name.split_once('/') {
        Some((bucket, _)) => Err(format!("name the bucket {bucket:?} alone")),
        None => check_bucket(name).map(|()| name.to_owned()).map_err(|error| error.message),
    }
}

pub(super) fn run(args: &RestoreBucket, output: Output, quiet: bool) -> Result<(), Failure> {
    // No key begins with a slash.
    let prefix = args.prefix.trim_start_matches('/');
    let typed = args.at.as_ref();
    let exact = typed.filter(|_| args.from.is_none()).map(|time| time.in_cluster(&args.node)).transpose()?;
    let at = exact.or(typed.map(|time| time.since_epoch)).map(|time| time.as_secs());
    let saved = args
        .from
        .as_ref()
        .map(|dir| saved_bucket(&Backups::open(dir)?, &args.name, prefix, at))
        .transpose()?;
    let lacking = saved.as_ref().map_or(&[][..], |saved| &saved.lacking);
    let order = Order {
        bucket: args.name.clone(),
        target: args.target.clone(),
        prefix: prefix.to_owned(),
        at: saved.as_ref().map_or(at, |saved| saved.time).unwrap_or_default(),
        at_nanos: exact.map_or(0, |time| time.subsec_nanos().into()),
        index: args.index,
        words: args.at.as_ref().map(|time| time.words.clone()).unwrap_or_default(),
        backup: saved.as_ref().map(|saved| saved.backup.clone()),
        is_incomplete: !lacking.is_empty(),
        partial: args.partial,
    };
    let mut progress = if order.is_incomplete && !order.partial {
        let error =
            Some("the backup lacks keys; choose another one with `--at`, or give `--partial`".to_owned());
        RestoreProgress { phase: Phase::Lacking, at: order.at, error, ..RestoreProgress::default() }
    } else {
        let step =
            RestoreStep { job: ringway::admin::new_cluster_id().to_string(), ..RestoreStep::default() };
        Run { endpoint: cluster_client(&args.node)?, order: &order, saved: saved.as_ref(), step }
            .run(args, output, quiet)?
    };
    for (path, why) in lacking {
        progress.fail(if path.is_empty() { "" } else { key_of(&order.bucket, path) }, why);
    }
    let restored = Restored {
        bucket: &order.bucket,
        target: order.target(),
        backup: order.backup.as_deref(),
        progress: &progress,
    };
    print(output, &restored, |out| write_result(out, &order, &progress))?;
    verdict(&order, &progress)
}

impl Run<'_> {
    fn run(mut self, args: &RestoreBucket, output: Output, quiet: bool) -> Result<RestoreProgress, Failure> {
        let mut progress = self.begin()?;
        while progress.phase == Phase::Planning {
            progress = self.send(self.step.clone())?;
        }
        if progress.has_ended() {
            return Ok(progress);
        }
        let mut plan = Vec::new();
        write_plan(&mut plan, self.order, &progress)?;
        match output {
            Output::Json if quiet => {}
            Output::Json => log::say(String::from_utf8_lossy(&plan).trim_end()),
            _ => write(|out| out.write_all(&plan))?,
        }
        let confirmed = args.consent.ask(|| Ok(loss(self.order, &progress)));
        let answer = self.send(RestoreStep { confirmed: Some(confirmed.is_ok()), ..self.step.clone() });
        confirmed?;
        let interrupted = |failure: Failure| failure.at(unfinished(self.order));
        self.follow(answer.map_err(interrupted)?, quiet).map_err(interrupted)
    }

    /// Sends the order, and the keys of a backup.
    fn begin(&mut self) -> Result<RestoreProgress, Failure> {
        let mut rest = self.saved.map_or(&[][..], |saved| &saved.keys);
        let mut order = Some(self.order.clone());
        loop {
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|key| {
                let has_room = bytes < KEYS_BYTES;
                bytes += request_bytes(key);
                has_room
            });
            let (keys, later) = rest.split_at(fitting.count());
            rest = later;
            let step = RestoreStep {
                order: order.take(),
                keys: keys.to_vec(),
                has_more: !rest.is_empty(),
                ..self.step.clone()
            };
            let progress = self.send(step)?;
            self.step.node = Some(progress.node);
            if rest.is_empty() || progress.has_ended() {
                return Ok(progress);
            }
        }
    }

    /// Shows the progress until the restore has ended, and reads the pieces that the node wants.
    fn follow(&self, mut progress: RestoreProgress, quiet: bool) -> Result<RestoreProgress, Failure> {
        let bar = bar(quiet);
        bar.set_length(progress.bytes);
        let mut told_at = Instant::now();
        while !progress.has_ended() {
            let keys = format!("{} of {}", progress.done, count(progress.changes(), "key"));
            let moved = progress.done_bytes + progress.moving_bytes;
            if bar.is_hidden() && !quiet && told_at.elapsed() >= LINE_INTERVAL {
                log::say(&format!("restored {keys}, {} of {}", bytes(moved), bytes(progress.bytes)));
                told_at = Instant::now();
            }
            bar.set_message(keys);
            bar.set_position(moved);
            let pieces = progress
                .wanted
                .iter()
                .map(|piece| self.read(&piece.root, piece.offset, piece.bytes))
                .collect();
            progress = self
                .send(RestoreStep { round: progress.round, pieces, ..self.step.clone() })
                .inspect_err(|_| bar.abandon())?;
        }
        bar.finish_and_clear();
        Ok(progress)
    }

    fn read(&self, root: &str, offset: u64, count: u64) -> FedPiece {
        let saved = self.saved.ok_or_else(|| io::Error::other("the command has no backup"));
        let read = saved
            .and_then(|saved| saved.read(root, offset, usize::try_from(count).map_err(io::Error::other)?));
        let encoded = read.and_then(|bytes| {
            let mut text = vec![0; bytes.len().div_ceil(3) * 4];
            STANDARD.encode_slice(&bytes, &mut text).map_err(io::Error::other)?;
            String::from_utf8(text).map_err(io::Error::other)
        });
        FedPiece { error: encoded.as_ref().err().map(ToString::to_string), content: encoded.ok() }
    }

    fn send(&self, step: RestoreStep) -> Result<RestoreProgress, Failure> {
        Ok(self.endpoint.patient().retry::<routes::RestoreBucket>(&step)?)
    }
}

fn source_name(text: &str) -> Result<String, String> {
    let has_key = text.trim().trim_start_matches("s3://").trim_end_matches('/').contains('/');
    bucket_name(text)
        .map_err(|why| if has_key { why + "; `restore` takes the rest as --prefix" } else { why })
}

fn request_bytes(key: &BucketVersion) -> usize {
    KEY_BYTES
        + key.path.len()
        + key.labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
}

/// Returns the words for the keys and their time.
fn subject(order: &Order, progress: &RestoreProgress) -> String {
    let keys = if order.prefix.is_empty() {
        order.bucket.clone()
    } else {
        format!("{}/{}*", order.bucket, shown(&order.prefix))
    };
    let into = order.target.as_ref().map(|target| format!(" into {target}")).unwrap_or_default();
    match &order.backup {
        Some(backup) => format!("{keys} as in backup {}{into}", shown(backup)),
        None => format!("{keys} as at {}{into}", moment::local_text(progress.time())),
    }
}

/// Says which keys of the target a plan takes away, if any.
fn loss(order: &Order, progress: &RestoreProgress) -> Option<String> {
    let RestoreProgress { replaced, deleted, can_be_undone, .. } = *progress;
    let end = if can_be_undone { "" } else { " for good" };
    (replaced + deleted > 0).then(|| {
        format!(
            "this replaces {} and deletes {deleted} in bucket {}{end}",
            count(replaced, "key"),
            order.target()
        )
    })
}

fn write_plan(out: &mut dyn Write, order: &Order, progress: &RestoreProgress) -> io::Result<()> {
    let RestoreProgress { added, replaced, deleted, unchanged, .. } = *progress;
    let kind = if progress.is_resumed { "resuming" } else { "plan for" };
    writeln!(out, "{kind} {}:", subject(order, progress))?;
    if progress.creates_bucket {
        writeln!(out, "  make the bucket {}", order.target())?;
    }
    let size = bytes(progress.bytes);
    writeln!(
        out,
        "  add {}, replace {replaced}, delete {deleted}, leave {unchanged}; {size}",
        count(added, "key")
    )?;
    if progress.later_in_second > 0 {
        let keys = count(progress.later_in_second, "key");
        let next = moment::text(Duration::from_secs(progress.at.saturating_add(1)));
        writeln!(out, "  {keys} changed later within that second; `--at {next}` includes those writes")?;
    }
    if progress.failed > 0 || order.is_incomplete {
        writeln!(out, "  some keys are lacking, and stay as they are")?;
    }
    match (replaced + deleted, progress.can_be_undone) {
        (0, _) => Ok(()),
        (_, true) if progress.undoing_needs_room => {
            writeln!(
                out,
                "  the present versions are kept while there is room; `--keep` makes that a promise"
            )
        }
        (_, true) => writeln!(out, "  the present versions are kept"),
        (_, false) => writeln!(out, "  the present versions are gone for good: the bucket keeps none"),
    }
}

fn write_result(out: &mut dyn Write, order: &Order, progress: &RestoreProgress) -> io::Result<()> {
    for failure in &progress.failures {
        let key = if failure.key.is_empty() { String::new() } else { format!("{}: ", shown(&failure.key)) };
        writeln!(out, "not restored: {key}{}", shown(&failure.why))?;
    }
    if let more @ 1.. = progress.failed - progress.failures.len() as u64 {
        writeln!(out, "not restored: {more} more")?;
    }
    if progress.phase == Phase::Done && progress.failed == 0 {
        writeln!(out, "restored {}: {} changed", subject(order, progress), count(progress.done, "key"))?;
    } else if progress.done > 0 {
        writeln!(out, "changed {} of {}", progress.done, count(progress.changes(), "key"))?;
    }
    Ok(())
}

/// Returns the words for a restore that has begun. An age or the newest backup may mean another time in the next
/// command.
fn unfinished(order: &Order) -> String {
    format!(
        "the restore is unfinished, and the same command with `--at {}` resumes it",
        moment::text(order.time())
    )
}

fn verdict(order: &Order, progress: &RestoreProgress) -> Result<(), Failure> {
    let exit = match progress.phase {
        Phase::Done if progress.failed == 0 => return Ok(()),
        Phase::Done => return Err(Failure::new(Exit::Incomplete, "some keys were not restored")),
        Phase::Lacking => Exit::Incomplete,
        Phase::Full => Exit::DiskFull,
        Phase::Unavailable => Exit::Unreachable,
        Phase::Planning | Phase::Planned | Phase::Restoring | Phase::Failed => Exit::Failed,
    };
    let rest = match (progress.done, progress.phase) {
        (0, Phase::Unavailable) => "the same command tries again".to_owned(),
        (0, _) => "no key was changed".to_owned(),
        _ => unfinished(order),
    };
    let why = shown(progress.error.as_deref().unwrap_or_default());
    Err(Failure::new(exit, format!("{}: {why}; {rest}", subject(order, progress))))
}
