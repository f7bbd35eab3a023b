//! Removes nodes, and waits until other nodes have their files.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use ringway::status::CopyReport;
use serde::Serialize;

use crate::cli::client::args::WriteArgs;
use crate::cli::client::endpoint::{COMMIT_MILLIS, Endpoint};
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, list, print};
use crate::cli::process::{limit, log};
use crate::daemon::{MemberBody, routes};

/// Time after which the node says what it waits for.
const WAIT_MILLIS: u64 = 2_000;
/// Time to wait for an answer. The node completes a question that it has begun, and the holders look at every file.
const ANSWER_TIME: Duration = Duration::from_secs(900);

/// `ringway cluster leave` and `ringway cluster remove-dead`.
#[derive(Args, Debug)]
pub(crate) struct Removal {
    #[command(flatten)]
    pub(super) admin: WriteArgs,
    /// Do not wait for files that too few other nodes have, or for a majority of their holders, and list them.
    #[arg(long)]
    pub(super) accept_loss: bool,
    #[command(flatten)]
    pub(super) consent: Consent,
}

/// Last text about what a command waits for.
#[derive(Default)]
struct Waiting(String);

impl Waiting {
    /// Shows the text if it has changed. The hint follows the first one.
    fn show(&mut self, text: String, hint: &str) {
        if text != self.0 {
            log::say(&format!("waiting: {text}"));
        }
        if std::mem::replace(&mut self.0, text).is_empty() {
            eprintln!("`--accept-loss` goes on without waiting. {hint}");
        }
    }
}

/// Says what goes with the removal of these nodes, if there are any.
pub(super) fn loss_by_removal(nodes: &[u64], accept_loss: bool) -> Option<String> {
    let files = if accept_loss { ", and gives up the files that no other node has" } else { "" };
    (!nodes.is_empty())
        .then(|| format!("this removes node {} and its copies from the cluster{files}", list(nodes)))
}

/// Removes a node as soon as its copies may go.
pub(super) fn remove_member(
    endpoint: &Endpoint,
    node: u64,
    accept_loss: bool,
) -> Result<Option<CopyReport>, Failure> {
    let endpoint = endpoint.within(ANSWER_TIME);
    let mut waiting = Waiting::default();
    let mut expect_answer = false;
    loop {
        let limited = |millis| limit::millis(Duration::from_millis(millis));
        let timeout_millis = limited(COMMIT_MILLIS);
        let wait_millis = Some(limited(WAIT_MILLIS));
        let body = MemberBody::Remove { node, timeout_millis, accept_loss, expect_answer, wait_millis };
        match endpoint.call::<routes::ChangeMembers>(&body) {
            Err(error) if error.is_locked() => {
                // A node that falls silent during the wait is not taken for dead: its files were needed a moment ago.
                expect_answer = true;
                let hint = "If you interrupt this command, repeat it later, or cancel the removal with `ringway \
                            drain --undo` on that node.";
                waiting.show(Failure::from(error).message, hint);
            }
            Err(error) if error.is_hindered() => {
                waiting.show(Failure::from(error).message, "Nothing has changed yet.");
            }
            done => return Ok(done?.copies),
        }
        if limit::is_over() {
            let why = format!("node {node} is not removed yet: {}; repeat the command", limit::passed());
            return Err(Failure::new(Exit::Unreachable, why));
        }
    }
}

/// Writes what a command has not waited for.
pub(super) fn write_losses(out: &mut dyn Write, report: &CopyReport) -> io::Result<()> {
    if report.moving > 0 {
        writeln!(out, "accepted: {} of the node's shards had not moved to other nodes", report.moving)?;
    }
    report.waits.iter().try_for_each(|wait| writeln!(out, "accepted: {wait}"))?;
    let lists =
        [("accepted", &report.at_risk, report.more_at_risk), ("lost", &report.lost, report.more_lost)];
    for (label, files, more) in lists {
        files.iter().try_for_each(|file| writeln!(out, "{label}: {file}"))?;
        if more > 0 {
            writeln!(out, "{label}: {more} more files")?;
        }
    }
    Ok(())
}

#[derive(Serialize)]
struct Removed {
    removed: Vec<u64>,
    copies: Vec<CopyReport>,
}

pub(super) fn remove(
    endpoint: &Endpoint,
    nodes: &[u64],
    accept_loss: bool,
    output: Output,
) -> Result<(), Failure> {
    let mut done = Removed { removed: Vec::new(), copies: Vec::new() };
    let mut failure = None;
    for node in nodes {
        match remove_member(endpoint, *node, accept_loss) {
            Ok(report) => {
                done.removed.push(*node);
                done.copies.extend(report);
            }
            Err(error) if done.removed.is_empty() => return Err(error),
            // The files that were lost with the nodes before this one are still named.
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    print(output, &done, |out| {
        if nodes.is_empty() {
            return writeln!(out, "no member is dead");
        }
        done.removed.iter().try_for_each(|node| writeln!(out, "node {node} was removed from the cluster"))?;
        done.copies.iter().try_for_each(|report| write_losses(out, report))
    })?;
    failure.map_or(Ok(()), Err)
}
