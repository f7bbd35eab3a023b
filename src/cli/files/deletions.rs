//! `ringway deletions`: lists, confirms or discards the deletions that a watched directory holds back.

use std::time::Duration;

use clap::Subcommand;

use crate::cli::client::args::WatchedShard;
use crate::cli::client::endpoint::write_client_within;
use crate::cli::process::confirm::confirm;
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, count, print};
use crate::daemon::watch::{DeletionsAction, DeletionsBody, DeletionsReport};

/// Time to wait for an answer, in addition to the time limit of the request.
const ANSWER_TIME: Duration = Duration::from_secs(30);

/// Command for the deletions that a watched directory holds back.
#[derive(Subcommand, Debug)]
pub(crate) enum DeletionsCommand {
    /// List the files whose deletion is held back.
    List(WatchedShard),
    /// Delete these files on every node.
    Confirm {
        #[command(flatten)]
        of: WatchedShard,
        /// Do not ask before the files are deleted.
        #[arg(short, long)]
        yes: bool,
    },
    /// Bring these files back into the directory. No file is replaced.
    Discard(WatchedShard),
}

pub(crate) fn run(command: &DeletionsCommand, output: Output) -> Result<(), Failure> {
    let (of, action, end) = match command {
        DeletionsCommand::List(of) => (of, DeletionsAction::List, "held back"),
        DeletionsCommand::Confirm { of, .. } => (of, DeletionsAction::Confirm, "deleted on every node"),
        DeletionsCommand::Discard(of) => (of, DeletionsAction::Discard, "back in the directory"),
    };
    let (shard, timeout_millis) = (of.shard.id, of.within.millis());
    let endpoint = write_client_within(&of.node, Duration::from_millis(timeout_millis) + ANSWER_TIME)?;
    let post = |action| -> Result<DeletionsReport, Failure> {
        Ok(endpoint.post("/v1/deletions", &DeletionsBody { shard, action, timeout_millis })?)
    };
    if let DeletionsCommand::Confirm { yes, .. } = *command {
        let held = post(DeletionsAction::List)?.files;
        confirm(
            &format!("Delete {} of shard {shard} on every node?", count(held, "file")),
            yes || held == 0,
        )?;
    }
    let report = post(action)?;
    print(output, &report, |out| {
        report.paths.iter().try_for_each(|path| writeln!(out, "{}", path.escape_debug()))?;
        writeln!(out, "shard {shard}: {} {end}", count(report.files, "file"))
    })
}
