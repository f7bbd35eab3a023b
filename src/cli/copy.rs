//! `ringway serve` and `ringway pull`: replicate a directory without a cluster.

use std::cell::Cell;
use std::env;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use ringway::engine::{
    self, CertificateRole, PullError, PullOptions, PullOutcome, PullProgress, PullRequest, ServeError,
    ServeOptions,
};
use serde::Serialize;

use super::access;
use super::args::{Output, Pull, Serve};
use super::cache::digests_of;
use super::exit::{Exit, Failure};
use super::output::{announce, bytes, count, print};
use super::progress_bar::bar;
use super::renewal;
use super::stop::stop_signal;
use crate::daemon::home;

/// Time for which an address in use is tried again, and the pause between two attempts.
const ADDRESS_WAIT: Duration = Duration::from_secs(1);
const ADDRESS_PAUSE: Duration = Duration::from_millis(20);

/// Maximum number of entries that the text of a pull names, of those that the source does not replicate.
const LEFT_OUT_SHOWN: usize = 20;

#[derive(Serialize)]
struct Ready {
    listening: String,
}

/// Replaces `~` at the start of a path that no shell has expanded.
fn expanded(path: &Path) -> Result<PathBuf, Failure> {
    let refused = || Failure::new(Exit::Usage, format!("{} is not {}", path.display(), home::NOT_EXPANDED));
    home::expand(Path::new(""), path, env::var_os("HOME")).ok_or_else(refused)
}

pub(crate) fn serve(mut asked: Serve, output: Output, quiet: bool) -> Result<(), Failure> {
    asked.dir = expanded(&asked.dir)?;
    asked.cache = asked.cache.as_deref().map(expanded).transpose()?;
    let (access, tls) = access::of_peer(&asked.secret.secret_file, &asked.tls, CertificateRole::Serve)?;
    let renewals = renewal::watch(access.clone(), tls)?;
    let stop = stop_signal()?;
    let listen = asked.listen.resolve().map_err(Failure::failed)?;
    // The address is checked now, because the digests may take an hour. The server listens after they are done.
    check_address(listen).map_err(|error| {
        Failure::failed(format!("cannot listen on {listen}: {error}; choose another --listen"))
    })?;
    let cache = digests_of(&asked.dir, asked.cache);
    let options = ServeOptions { dir: asked.dir, listen, cache };
    let bar = bar(quiet);
    let tell = |progress: engine::DigestProgress| {
        bar.set_length(progress.bytes);
        bar.set_position(progress.bytes_done);
        bar.set_message("digesting");
    };
    let shown = bar.clone();
    let has_listened = Rc::new(Cell::new(false));
    let listens = Rc::clone(&has_listened);
    let ready = move |address: SocketAddr| {
        shown.finish_and_clear();
        let ready = Ready { listening: address.to_string() };
        announce(output, &ready, &format!("listening on {address}"));
        listens.set(true);
    };
    engine::serve_renewing(&options, access, renewals, &stop, &tell, ready).map_err(|error| {
        let exit = if matches!(error, ServeError::Secret { .. }) { Exit::Config } else { Exit::Failed };
        Failure::new(exit, error)
    })?;
    has_listened
        .get()
        .then_some(())
        .ok_or_else(|| Failure::new(Exit::Interrupted, "interrupted before it listened"))
}

/// Checks that the address can be listened on. An address in use is tried again for a second, because the kernel holds
/// the socket of a killed `serve` for some milliseconds.
fn check_address(listen: SocketAddr) -> io::Result<()> {
    let begun = Instant::now();
    loop {
        match TcpListener::bind(listen) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && begun.elapsed() < ADDRESS_WAIT => {
                thread::sleep(ADDRESS_PAUSE);
            }
            bound => return bound.map(drop),
        }
    }
}

pub(crate) fn pull(asked: Pull, output: Output, quiet: bool) -> Result<(), Failure> {
    let (access, tls) = access::of_peer(&asked.secret.secret_file, &asked.tls, CertificateRole::Pull)?;
    if let Some(problem) = tls.and_then(|tls| tls.problem()) {
        tracing::warn!("{problem}");
    }
    let stop = stop_signal()?;
    let options = PullOptions {
        address: asked.address.reach().map_err(|error| Failure::new(Exit::Unreachable, error))?,
        dest: expanded(&asked.dest)?,
        delete: asked.delete,
        wait_for_space: asked.wait_for_space,
        cores: asked.cores,
    };
    let mut request = PullRequest::new(options);
    (request.delete_all, request.archive) = (asked.delete_all, asked.archive);
    (request.include, request.exclude) = (asked.include, asked.exclude);
    (request.dry_run, request.bytes_per_second) = (asked.dry_run, asked.limit);
    let (bar, waits, busy) = (bar(quiet), AtomicBool::new(false), AtomicBool::new(false));
    let (shown, has_begun) = (bar.clone(), AtomicBool::new(false));
    let tell = move |progress: PullProgress| {
        shown.set_length(progress.bytes);
        shown.set_position(progress.bytes_done);
        if progress.bytes > 0 && !has_begun.swap(true, Ordering::Relaxed) {
            // Files that existed before say nothing about the transfer rate.
            shown.reset_eta();
        }
        let message = format!("{}/{} files", progress.segments_done, progress.segments);
        shown.set_message(match progress {
            PullProgress { waits_for_space: true, .. } if asked.wait_for_space => {
                "disk full, waiting".to_owned()
            }
            PullProgress { waits_for_source: true, .. } => "source busy, waiting".to_owned(),
            _ => message,
        });
        if asked.wait_for_space && progress.waits_for_space && !waits.swap(true, Ordering::Relaxed) {
            tracing::warn!("the disk is full; waiting for room");
        }
        if progress.waits_for_source && !busy.swap(true, Ordering::Relaxed) {
            tracing::warn!("the source is busy; waiting for its turn");
        }
    };
    let outcome = engine::pull_secured(request, access, &stop, tell);
    bar.finish_and_clear();
    let outcome = outcome.map_err(|error| Failure::new(exit_of(&error), error))?;
    print(output, &outcome, |out| tell_people(&outcome, out))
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
        let (fetched, deleted) = (plan.fetch.len() as u64, plan.delete.len() as u64);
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

#[expect(clippy::wildcard_enum_match_arm, reason = "the library's error may grow")]
fn exit_of(error: &PullError) -> Exit {
    match error {
        PullError::Secret { .. } => Exit::Config,
        PullError::Pattern(_) => Exit::Usage,
        PullError::Refused { .. } => Exit::Auth,
        PullError::Unreachable { .. } | PullError::Busy { .. } => Exit::Unreachable,
        PullError::DiskFull => Exit::DiskFull,
        PullError::Interrupted => Exit::Interrupted,
        _ => Exit::Failed,
    }
}
