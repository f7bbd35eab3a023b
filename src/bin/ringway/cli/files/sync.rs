//! `ringway sync`: brings the shards of a node up to date in parallel, each with its own result.

use std::thread;
use std::time::Duration;

use clap::Args;
use ringway::status::NodeStatus;
use serde::Serialize;

use crate::cli::client::args::{LIMIT_MIN, WriteArgs};
use crate::cli::client::each_shard::{LOOK, each_shard};
use crate::cli::client::endpoint::{Endpoint, cluster_client, write_client};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::limit;
use crate::cli::process::output::{Output, bytes, count, print};
use crate::daemon::units::{DAY, Unit};
use crate::daemon::{SyncBody, SyncReport, routes};

/// Time to wait for an answer, in addition to the time limit of the attempt.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// `ringway sync`.
#[derive(Args, Debug)]
pub(crate) struct Sync {
    #[command(flatten)]
    node: WriteArgs,
    /// Shard to wait for; all shards of the node without it.
    #[arg(long)]
    shard: Option<u32>,
    /// Another member to wait for.
    #[arg(long, value_name = "NODE")]
    to: Option<u64>,
    /// Time limit of the whole command, such as 90 or 10m. The default limits each attempt.
    #[arg(long, value_name = "SECONDS", default_value = "60")]
    #[arg(value_parser = Unit::Seconds.time_flag(LIMIT_MIN..=DAY))]
    within: Duration,
    /// Attempts for each shard.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    attempts: u32,
}

#[derive(Serialize)]
struct SyncedShards {
    shards: Vec<SyncedShard>,
}

#[derive(Serialize)]
struct SyncedShard {
    shard: u32,
    attempts: u32,
    #[serde(flatten)]
    done: Option<SyncReport>,
    error: Option<String>,
}

pub(crate) fn run(args: &Sync, output: Output, quiet: bool) -> Result<(), Failure> {
    let endpoint = if args.to.is_some() { cluster_client(&args.node) } else { write_client(&args.node) }?;
    let shards = match args.shard {
        Some(shard) => vec![shard],
        None => endpoint.shards()?,
    };
    let one = |shard| sync_shard(&endpoint.within(args.within + ANSWER_TIME), args, shard);
    let lines = each_shard(&shards, quiet, one, || tell(&endpoint, args.to, &shards))?;
    let report = SyncedShards { shards: lines };
    let told = print(output, &report, |out| {
        report.shards.iter().try_for_each(|line| match (&line.done, &line.error) {
            (Some(done), _) => {
                let way = done
                    .snapshot
                    .map_or_else(String::new, |index| format!(", through a snapshot of entry {index}"));
                write!(out, "shard {}: up to date with log entry {}{way}", line.shard, done.due)?;
                if let (Some(landed), Some(fetched)) = (done.landed, done.bytes_fetched) {
                    write!(out, "; fetched {} of {}", count(landed, "segment"), bytes(fetched))?;
                }
                writeln!(out)
            }
            (None, error) => {
                let why = error.as_deref().unwrap_or_default();
                let tries = count(line.attempts, "attempt");
                writeln!(out, "shard {}: {why}, after {tries}", line.shard)
            }
        })
    });
    told?;
    let failed = report.shards.iter().filter(|line| line.done.is_none()).count();
    if failed == 0 {
        return Ok(());
    }
    let failed = count(failed as u64, "shard");
    let all = report.shards.len();
    let why =
        format!("{failed} of {all} not up to date in time; the fetched files stay, so repeat the command");
    Err(Failure::new(Exit::Unreachable, why))
}

/// Brings one shard up to date, with repeated attempts. Only temporary failures are tried again.
fn sync_shard(endpoint: &Endpoint, args: &Sync, shard: u32) -> Result<SyncedShard, Failure> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let body = SyncBody { shard, to: args.to, timeout_millis: limit::millis(args.within) };
        match endpoint.call::<routes::SyncShard>(&body) {
            Ok(done) => return Ok(SyncedShard { shard, attempts, done: Some(done), error: None }),
            Err(error) if !error.is_passing() => return Err(error.into()),
            Err(error) if attempts >= args.attempts || error.is_given_up() || limit::is_over() => {
                let Failure { message, .. } = error.into();
                return Ok(SyncedShard { shard, attempts, done: None, error: Some(message) });
            }
            // The node may still be starting.
            Err(_) => thread::sleep(LOOK),
        }
    }
}

/// Prints the progress on standard error.
fn tell(endpoint: &Endpoint, to: Option<u64>, shards: &[u32]) {
    let status = endpoint.status();
    if let (Some(node), Ok(status)) = (to, &status) {
        return tell_of(node, status, shards);
    }
    for shard in status.iter().flat_map(|status| &status.shards).filter(|of| shards.contains(&of.shard)) {
        let missing = count(shard.missing, "segment");
        let installed = shard.installed;
        let fetching = shard.fetching;
        let fetched = bytes(shard.bytes_fetched);
        eprintln!(
            "shard {}: at change {installed} of {}, {missing} missing, {fetching} being fetched, {fetched} received",
            shard.shard, shard.committed
        );
    }
}

/// Prints the progress of another member, as far as the answering node knows it.
fn tell_of(node: u64, status: &NodeStatus, shards: &[u32]) {
    let replicas =
        status.members.iter().filter(|member| member.node == node).flat_map(|member| &member.seats);
    for (replica, shard) in replicas.filter_map(|replica| Some((replica, replica.group.checked_sub(1)?))) {
        let of = status.shards.iter().find(|of| of.shard == shard && shards.contains(&shard));
        if let (Some(installed), Some(of)) = (replica.installed, of) {
            eprintln!("shard {shard}: node {node} is at change {installed} of {}", of.committed);
        }
    }
}
