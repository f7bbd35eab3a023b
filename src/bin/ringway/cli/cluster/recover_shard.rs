//! `ringway cluster recover`: continues one shard that has lost its majority, while the cluster runs.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use ringway::status::{ShardRecovery, ShardSurvivor};

use crate::cli::client::args::WriteArgs;
use crate::cli::client::endpoint::cluster_client;
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, count, list, print};
use crate::daemon::{RecoveryBody, routes};

/// Time for the recovery.
const RECOVERY_MILLIS: u64 = 60_000;
/// Time to wait for an answer, in addition to the time limit of the request.
const ANSWER_TIME: Duration = Duration::from_secs(10);
/// Number of paths printed for a survivor.
const PATHS_SHOWN: usize = 20;

/// `ringway cluster recover`.
#[derive(Args, Debug)]
pub(crate) struct RecoverShard {
    #[command(flatten)]
    admin: WriteArgs,
    /// Number of the shard.
    #[arg(long)]
    shard: u32,
    /// Let the shard go on empty if no node that answers has its log, or without changes of a node that answers.
    #[arg(long)]
    accept_loss: bool,
    /// Recover the shard. Without it, the command prints what it would do.
    #[arg(long)]
    yes: bool,
}

pub(super) fn run(args: &RecoverShard, output: Output) -> Result<(), Failure> {
    let RecoverShard { shard, accept_loss, yes, .. } = *args;
    let body = RecoveryBody { shard, confirmed: yes, accept_loss, timeout_millis: RECOVERY_MILLIS };
    let endpoint = cluster_client(&args.admin)?.within(Duration::from_millis(RECOVERY_MILLIS) + ANSWER_TIME);
    let report = endpoint.call::<routes::Recover>(&body)?;
    print(output, &report, |out| write_report(out, &report))
}

fn write_report(out: &mut dyn Write, report: &ShardRecovery) -> io::Result<()> {
    let ShardRecovery { shard, node, .. } = report;
    report.survivors.iter().try_for_each(|survivor| write_survivor(out, survivor))?;
    if report.survivors.is_empty() {
        writeln!(out, "No node that answers has a log of shard {shard}. All of its files are lost.")?;
    } else {
        writeln!(out, "Whatever was committed or appended beyond the state of node {node} is lost.")?;
    }
    if !report.without_log.is_empty() {
        writeln!(out, "Holders without a log that opens: {}.", list(&report.without_log))?;
    }
    if !report.silent.is_empty() {
        writeln!(
            out,
            "No answer from: {}. They must not run on without the cluster: they could still take writes. When they \
             return, they keep and list the files that only they have.",
            list(&report.silent)
        )?;
    }
    match report.done {
        true => writeln!(out, "Done: shard {shard} goes on from node {node}."),
        false => writeln!(out, "Nothing was changed. With --yes shard {shard} goes on from node {node}."),
    }
}

fn write_survivor(out: &mut dyn Write, survivor: &ShardSurvivor) -> io::Result<()> {
    let ShardSurvivor { node, term, index, committed, missing, .. } = survivor;
    writeln!(out, "node {node}: last entry {index} of term {term}; committed up to {committed}")?;
    if *missing > 0 {
        writeln!(out, "  it lacks {} of the shard:", count(*missing, "file"))?;
        survivor.missing_paths.iter().take(PATHS_SHOWN).try_for_each(|path| writeln!(out, "    {path:?}"))?;
    }
    survivor.growing.iter().try_for_each(|file| {
        let lost = if file.further { ", of which some are not taken over" } else { "" };
        writeln!(out, "  growing file {:?}: {}{lost}", file.path, count(file.bytes, "byte"))
    })
}
