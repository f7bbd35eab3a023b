//! `ringway deletions`: lists, confirms or discards the deletions that a watched directory holds back, and the cuts
//! that are kept after a large loss.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::kept_cut;
use crate::cli::client::args::WatchedShard;
use crate::cli::client::endpoint::write_client_within;
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, count, print};
use crate::daemon::routes;
use crate::daemon::watch::{DeletionsAction, DeletionsBody, DeletionsReport};

/// Time to wait for an answer, in addition to the time limit of the request.
const ANSWER_TIME: Duration = Duration::from_secs(30);

/// Command for held deletions and kept cuts.
#[derive(Subcommand, Debug)]
pub(crate) enum DeletionsCommand {
    /// List the files whose deletion is held back, or that only a kept cut has.
    List(Deletions),
    /// Delete these files on every node.
    ///
    /// The command shows the files and asks. It deletes nothing if the list has changed before the answer.
    Confirm {
        #[command(flatten)]
        which: Deletions,
        #[command(flatten)]
        consent: Consent,
    },
    /// Bring these files back into the directory. No file is replaced.
    Discard {
        #[command(flatten)]
        which: Deletions,
        /// Copy the whole kept cut to this new directory on this host, and leave the shard as it is. A repetition
        /// resumes the copy.
        #[arg(long, value_name = "DIR")]
        to: Option<PathBuf>,
    },
}

/// Deletions that a command is about.
#[derive(Args, Debug)]
pub(crate) struct Deletions {
    #[command(flatten)]
    of: WatchedShard,
    /// Number of one kept cut. Without it, `discard` takes the newest one, and the other commands all.
    #[arg(long, value_name = "NUMBER")]
    cut: Option<u64>,
}

pub(crate) fn run(command: &DeletionsCommand, output: Output) -> Result<(), Failure> {
    let (Deletions { of, cut }, action) = match command {
        DeletionsCommand::List(which) => (which, DeletionsAction::List),
        DeletionsCommand::Confirm { which, .. } => (which, DeletionsAction::Confirm),
        DeletionsCommand::Discard { which, .. } => (which, DeletionsAction::Discard),
    };
    let shard = of.shard.id;
    let endpoint = write_client_within(&of.node, of.within.timeout + ANSWER_TIME)?;
    let post = |action, list_id| -> Result<DeletionsReport, Failure> {
        let body = DeletionsBody { shard, action, timeout_millis: of.within.millis(), cut: *cut, list_id };
        Ok(endpoint.call::<routes::Deletions>(&body)?)
    };
    // A node lists nothing for a cut that it does not keep.
    let listed = || match post(DeletionsAction::List, None)? {
        listed if listed.cuts.is_empty() && cut.is_some() => Err(no_cut(shard)),
        listed => Ok(listed),
    };
    let mut list_id = None;
    match command {
        DeletionsCommand::Confirm { consent, .. } => list_id = ask(*consent, shard, cut.is_some(), &listed)?,
        DeletionsCommand::Discard { to: Some(to), .. } => {
            let kept = listed()?.cuts.pop().ok_or_else(|| no_cut(shard))?;
            let report = DeletionsReport::of(kept_cut::copy(&endpoint, shard, &kept.head, to)?);
            let files = count(report.files, "file");
            let cut = kept.cut;
            let report = DeletionsReport { cuts: vec![kept], ..report };
            return print(output, &report, |out| {
                writeln!(out, "shard {shard}: {files} of cut {cut} copied to {}", to.display())
            });
        }
        DeletionsCommand::List(_) | DeletionsCommand::Discard { .. } => {
            _ = cut.map(|_| listed()).transpose()?
        }
    }
    let report = post(action, list_id)?;
    print(output, &report, |out| write_report(out, shard, &report, action))
}

/// Shows the files and asks whether to delete them. Returns the id by which the node binds the answer to these files,
/// unless `--yes` has answered for all files.
fn ask(
    consent: Consent,
    shard: u32,
    names_cut: bool,
    listed: &dyn Fn() -> Result<DeletionsReport, Failure>,
) -> Result<Option<String>, Failure> {
    let mut shown = names_cut.then(listed).transpose()?;
    let mut is_asked = false;
    consent.ask(|| {
        is_asked = true;
        shown = match shown.take().map_or_else(listed, Ok) {
            Err(failure) if failure.exit != Exit::Failed => return Err(failure),
            listed => listed.ok(),
        };
        // A kept cut that cannot be read goes too.
        let Some(shown) = &shown else {
            return Ok(Some(format!(
                "this deletes the files of all kept cuts of shard {shard} on every node"
            )));
        };
        if shown.files == 0 {
            return Ok(None);
        }
        write_report(&mut io::stderr(), shard, shown, DeletionsAction::List)?;
        Ok(Some(format!("this deletes {} of shard {shard} on every node", count(shown.files, "file"))))
    })?;
    Ok(is_asked.then(|| shown.and_then(|shown| shown.list_id).unwrap_or_default()))
}

fn write_report(
    out: &mut dyn Write,
    shard: u32,
    report: &DeletionsReport,
    action: DeletionsAction,
) -> io::Result<()> {
    if action == DeletionsAction::List && !report.cuts.is_empty() {
        write_kept(out, report)?;
        if !report.gives_no_cut {
            let files = count(report.files, "deleted file");
            let cuts = count(report.cuts.len() as u64, "kept cut");
            return writeln!(out, "shard {shard}: {files} in {cuts}");
        }
        writeln!(out, "the directory gives no cut; without `--cut`, a decision is about these files:")?;
    }
    let end = match action {
        DeletionsAction::List => "held back",
        DeletionsAction::Confirm => "deleted on every node",
        DeletionsAction::Discard => "back in the directory",
    };
    report.paths.iter().try_for_each(|path| writeln!(out, "{}", path.escape_debug()))?;
    writeln!(out, "shard {shard}: {} {end}", count(report.files, "file"))
}

fn no_cut(shard: u32) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("shard {shard} keeps no such cut; `ringway deletions list` shows the kept ones"),
    )
}

fn write_kept(out: &mut dyn Write, report: &DeletionsReport) -> io::Result<()> {
    for kept in &report.cuts {
        let files = count(kept.files, "file");
        let seconds = kept.age_millis / 1000;
        let end = if kept.is_held { "; it stays until you confirm or discard it" } else { "" };
        writeln!(
            out,
            "cut {}, made {seconds} s ago, has {files} with {} bytes that the last cut lacks{end}",
            kept.cut, kept.bytes
        )?;
        kept.paths.iter().try_for_each(|path| writeln!(out, "  {}", path.escape_debug()))?;
    }
    Ok(())
}
