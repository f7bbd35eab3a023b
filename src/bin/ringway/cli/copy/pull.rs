//! `ringway pull`: copies a directory from `ringway serve`.

use std::io::{self, Write};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;
use ringway::admin::access::CertificateRole;
use ringway::admin::copy::{LeftOutReason, PullError, PullOptions, PullOutcome, PullProgress, PullRequest};

use super::args::{self, SecretFile, TlsOfPeer, expanded};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, bytes, count, print};
use crate::cli::process::progress_bar::bar;
use crate::cli::process::stop::stop_signal;
use crate::daemon::Address;
use crate::daemon::units::Unit;

/// Maximum number of entries that the text of a pull names, of those that the source does not replicate.
const LEFT_OUT_SHOWN: usize = 20;

/// `ringway pull`.
#[derive(Args, Debug)]
pub(crate) struct Pull {
    /// Address of `ringway serve`.
    address: Address,
    /// Directory to fill; created if missing.
    dest: PathBuf,
    #[command(flatten)]
    secret: SecretFile,
    #[command(flatten)]
    tls: TlsOfPeer,
    /// Also copy empty folders, modes, modification times, and symbolic links that stay inside the tree.
    #[arg(long)]
    archive: bool,
    /// Delete files that an earlier pull created and the source no longer has. Nothing is deleted if the source lists
    /// no file at all.
    #[arg(long)]
    delete: bool,
    /// As --delete, and also if the source lists no file at all, as it does when its disk is not mounted.
    #[arg(long)]
    delete_all: bool,
    /// Pull only files that match. `*` matches within a name, `**` also across folders; a pattern without `/` matches
    /// names at any depth, and a folder stands for everything in it. Can be repeated.
    #[arg(long, value_name = "PATTERN")]
    include: Vec<String>,
    /// Leave matching files alone: they are neither fetched nor deleted. Can be repeated.
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Change nothing, and list what would be fetched and deleted.
    #[arg(long)]
    dry_run: bool,
    /// Largest number of bytes to receive in a second, such as 500K, 10MiB or 1.5G.
    #[arg(long, value_name = "RATE", value_parser = Unit::BytesPerSecond.flag(1..=u64::MAX))]
    limit: Option<u64>,
    /// Wait on a full disk instead of failing.
    #[arg(long)]
    wait_for_space: bool,
    /// Number of cores to use for a copy of 64 MiB or more, from 1 to 9. By default as many as the process may use, at
    /// most 4.
    #[arg(long)]
    cores: Option<NonZeroU16>,
}

pub(crate) fn run(args: Pull, output: Output, quiet: bool) -> Result<(), Failure> {
    let (access, tls) = args::of_peer(&args.secret.secret_file, &args.tls, CertificateRole::Pull)?;
    if let Some(problem) = tls.and_then(|tls| tls.problem()) {
        tracing::warn!("{problem}");
    }
    let stop = stop_signal()?;
    let options = PullOptions {
        address: args.address.reach().map_err(|error| Failure::new(Exit::Unreachable, error))?,
        dest: expanded(&args.dest)?,
        delete: args.delete,
        wait_for_space: args.wait_for_space,
        cores: args.cores,
    };
    let mut request = PullRequest::new(options);
    (request.delete_all, request.archive) = (args.delete_all, args.archive);
    (request.include, request.exclude) = (args.include, args.exclude);
    (request.dry_run, request.bytes_per_second) = (args.dry_run, args.limit);
    let bar = bar(quiet);
    let waits = AtomicBool::new(false);
    let busy = AtomicBool::new(false);
    let shown = bar.clone();
    let has_begun = AtomicBool::new(false);
    let tell = move |progress: PullProgress| {
        if !shown.is_hidden() {
            shown.set_length(progress.bytes);
            shown.set_position(progress.bytes_done);
            if progress.bytes > 0 && !has_begun.swap(true, Ordering::Relaxed) {
                // Files that existed before say nothing about the transfer rate.
                shown.reset_eta();
            }
            let message = format!("{}/{} files", progress.segments_done, progress.segments);
            shown.set_message(match progress {
                PullProgress { waits_for_space: true, .. } if args.wait_for_space => {
                    "disk full, waiting".to_owned()
                }
                PullProgress { waits_for_source: true, .. } => "source busy, waiting".to_owned(),
                _ => message,
            });
        }
        if args.wait_for_space && progress.waits_for_space && !waits.swap(true, Ordering::Relaxed) {
            tracing::warn!("the disk is full; waiting for room");
        }
        if progress.waits_for_source && !busy.swap(true, Ordering::Relaxed) {
            tracing::warn!("the source is busy; waiting for its turn");
        }
    };
    let outcome = ringway::admin::copy::pull_secured(request, access, &stop, tell);
    bar.finish_and_clear();
    let outcome = outcome.map_err(|error| {
        if matches!(error, PullError::Plain { .. }) {
            return args::plain_refused(&error);
        }
        let failure = Failure::from(error);
        if failure.exit == Exit::DiskFull { failure.at(args.dest.display()) } else { failure }
    })?;
    print(output, &outcome, |out| tell_people(&outcome, out))?;
    check_whole(&outcome)
}

/// Fails if the copy lacks content of the source. Links and special files have none.
fn check_whole(outcome: &PullOutcome) -> Result<(), Failure> {
    use LeftOutReason::{OutsideLink, Special, Symlink};
    let mut lacking =
        outcome.left_out.iter().filter(|one| !matches!(one.reason, Symlink | OutsideLink | Special));
    let Some(first) = lacking.next() else { return Ok(()) };
    let more = match lacking.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let why = format!(
        "the copy lacks {}{more}: {}; correct that at the source, or leave it out with --exclude",
        first.path, first.reason
    );
    Err(Failure::new(Exit::Incomplete, why))
}

/// Writes a pull's result as text: the figures, then the first entries that the source does not replicate.
fn tell_people(outcome: &PullOutcome, out: &mut dyn Write) -> io::Result<()> {
    let PullOutcome { report, left_out, plan, .. } = outcome;
    if let Some(plan) = plan {
        plan.fetch
            .iter()
            .try_for_each(|file| writeln!(out, "fetch {} ({})", file.path, bytes(file.bytes)))?;
        for (verb, paths) in [("create", &plan.create), ("update", &plan.update), ("delete", &plan.delete)] {
            paths.iter().try_for_each(|path| writeln!(out, "{verb} {path}"))?;
        }
        let fetched = plan.fetch.len() as u64;
        let deleted = plan.delete.len() as u64;
        let missing = report.bytes - report.bytes_reused;
        return writeln!(
            out,
            "would fetch {}, {}, and delete {}; nothing was changed",
            count(fetched, "file"),
            bytes(missing),
            count(deleted, "file")
        );
    }
    writeln!(
        out,
        "{}, {}: {} fetched, {} here already, {} skipped, {} removed, in {:.3} s{}",
        count(report.segments, "file"),
        bytes(report.bytes),
        bytes(report.bytes_fetched),
        bytes(report.bytes_reused),
        report.skipped,
        report.removed,
        report.seconds,
        rate(report.bytes_fetched, report.seconds)
    )?;
    for one in left_out.iter().take(LEFT_OUT_SHOWN) {
        writeln!(out, "not carried: {}: {}", one.path, one.reason)?;
    }
    match left_out.len().saturating_sub(LEFT_OUT_SHOWN) {
        0 => Ok(()),
        more => writeln!(out, "not carried: {more} more; `-o json` lists all"),
    }
}

/// Returns the rate at which bytes were received and verified. Returns an empty text if none were received.
#[expect(
    clippy::as_conversions,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "for people"
)]
fn rate(fetched: u64, seconds: f64) -> String {
    match fetched > 0 && seconds > 0.0 {
        true => format!(", {}/s verified", bytes((fetched as f64 / seconds) as u64)),
        false => String::new(),
    }
}
