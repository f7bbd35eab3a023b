//! `ringway deletions`: lists, confirms or discards the deletions that a watched directory holds back.

use std::time::Duration;

use super::args::Output;
use super::args_health::{Deletions, DeletionsCommand};
use super::ask::{steered_within, token};
use super::confirm::confirm;
use super::exit::Failure;
use super::output::{count, print};
use crate::daemon::watch::{DeletionsAction, DeletionsBody, DeletionsReport};

/// Time to wait for an answer, in addition to the time limit of the request.
const ANSWER_TIME: Duration = Duration::from_secs(30);

pub(crate) fn run(asked: &Deletions, output: Output) -> Result<(), Failure> {
    let (of, action, end) = match &asked.command {
        DeletionsCommand::List(of) => (of, DeletionsAction::List, "held back"),
        DeletionsCommand::Confirm { of, .. } => (of, DeletionsAction::Confirm, "deleted on every node"),
        DeletionsCommand::Discard(of) => (of, DeletionsAction::Discard, "back in the directory"),
    };
    let (shard, timeout_millis) = (of.shard.id, of.within.millis());
    let endpoint = steered_within(&of.node, Duration::from_millis(timeout_millis) + ANSWER_TIME)?;
    let token = token(&of.node.secret_file)?;
    let post = |action| -> Result<DeletionsReport, Failure> {
        Ok(endpoint.post("/v1/deletions", &token, &DeletionsBody { shard, action, timeout_millis })?)
    };
    if let DeletionsCommand::Confirm { yes, .. } = asked.command {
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
