//! `ringway deletions`: lists, confirms or discards the deletions that a watched directory holds back, and the cuts
//! that are kept after a large loss.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::kept_cut;
use crate::cli::client::args::WatchedShard;
use crate::cli::client::endpoint::write_client_within;
use crate::cli::process::confirm::confirm;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, count, print};
use crate::daemon::watch::{DeletionsAction, DeletionsBody, DeletionsReport};

/// Time to wait for an answer, in addition to the time limit of the request.
const ANSWER_TIME: Duration = Duration::from_secs(30);

/// Command for held deletions and kept cuts.
#[derive(Subcommand, Debug)]
pub(crate) enum DeletionsCommand {
    /// List the files whose deletion is held back, or that only a kept cut has.
    List(Deletions),
    /// Delete these files on every node.
    Confirm {
        #[command(flatten)]
        which: Deletions,
        /// Do not ask before the files are deleted.
        #[arg(short, long)]
        yes: bool,
    },
    /// Bring these files back into the directory. No file is replaced.
    Discard {
        #[command(flatten)]
        which: Deletions,
        /// Copy the whole kept cut to this new directory on this host, and leave the shard as it is.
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
    let (Deletions { of, cut }, action, end) = match command {
        DeletionsCommand::List(which) => (which, DeletionsAction::List, "held back"),
        DeletionsCommand::Confirm { which, .. } => (which, DeletionsAction::Confirm, "deleted on every node"),
        DeletionsCommand::Discard { which, .. } => (which, DeletionsAction::Discard, "back in the directory"),
    };
    let (shard, endpoint) = (of.shard.id, write_client_within(&of.node, of.within.timeout + ANSWER_TIME)?);
    let post = |action| -> Result<DeletionsReport, Failure> {
        let timeout_millis = of.within.millis();
        Ok(endpoint.post("/v1/deletions", &DeletionsBody { shard, action, timeout_millis, cut: *cut })?)
    };
    // An older node would take a request about one cut for one about all deletions.
    let listed = || match post(DeletionsAction::List)? {
        listed if listed.cuts.is_empty() && cut.is_some() => Err(no_cut(shard)),
        listed => Ok(listed),
    };
    match command {
        DeletionsCommand::Confirm { yes, .. } => {
            // A kept cut that cannot be read goes too.
            let held = listed()
                .map(|listed| Some(listed.files))
                .or_else(|failure| cut.map_or(Ok(None), |_| Err(failure)))?;
            let files = held.map_or("the files of all kept cuts".to_owned(), |held| count(held, "file"));
            confirm(&format!("Delete {files} of shard {shard} on every node?"), *yes || held == Some(0))?;
        }
        DeletionsCommand::Discard { to: Some(to), .. } => {
            let kept = listed()?.cuts.pop().ok_or_else(|| no_cut(shard))?;
            let report = DeletionsReport::of(kept_cut::copy(&endpoint, shard, &kept.head, to)?);
            let (files, cut) = (count(report.files, "file"), kept.cut);
            let report = DeletionsReport { cuts: vec![kept], ..report };
            return print(output, &report, |out| {
                writeln!(out, "shard {shard}: {files} of cut {cut} copied to {}", to.display())
            });
        }
        DeletionsCommand::List(_) | DeletionsCommand::Discard { .. } => {
            _ = cut.map(|_| listed()).transpose()?
        }
    }
    let report = post(action)?;
    print(output, &report, |out| {
        if action == DeletionsAction::List && !report.cuts.is_empty() {
            write_kept(out, &report)?;
            if !report.gives_no_cut {
                let (files, cuts) =
                    (count(report.files, "deleted file"), count(report.cuts.len() as u64, "kept cut"));
                return writeln!(out, "shard {shard}: {files} in {cuts}");
            }
            writeln!(out, "the directory gives no cut; without `--cut`, a decision is about these files:")?;
        }
        report.paths.iter().try_for_each(|path| writeln!(out, "{}", path.escape_debug()))?;
        writeln!(out, "shard {shard}: {} {end}", count(report.files, "file"))
    })
}

fn no_cut(shard: u32) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("shard {shard} keeps no such cut; `ringway deletions list` shows the kept ones"),
    )
}

fn write_kept(out: &mut dyn Write, report: &DeletionsReport) -> io::Result<()> {
    for kept in &report.cuts {
        let (files, seconds) = (count(kept.files, "file"), kept.age_millis / 1000);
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
