//! `ringway scrub` and `ringway repair`: find damaged files of a running node, and decide about changed ones.

use std::time::Duration;

use clap::Args;
use ringway::status::ScrubReport;
use serde::Serialize;

use super::change::{Durability, Register, register};
use crate::cli::client::args::{LIMIT_MIN, OfShard, Within, WriteArgs};
use crate::cli::client::each_shard::each_shard;
use crate::cli::client::endpoint::{Endpoint, write_client};
use crate::cli::process::exit::Failure;
use crate::cli::process::limit;
use crate::cli::process::output::{Output, bytes, count, print};
use crate::daemon::units::{DAY, Unit};
use crate::daemon::{RestoreBody, ScrubBody, routes};

/// Time to wait for an answer, in addition to the time limit of the scrub.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// `ringway scrub`.
#[derive(Args, Debug)]
pub(crate) struct Scrub {
    #[command(flatten)]
    node: WriteArgs,
    /// Shard to read. Without it, all shards of the node; with paths, shard 0.
    #[arg(long)]
    shard: Option<u32>,
    /// Time limit of the whole command, such as 90 or 10m. The scrub goes on after that.
    #[arg(long, value_name = "SECONDS", default_value = "86400")]
    #[arg(value_parser = Unit::Seconds.time_flag(LIMIT_MIN..=DAY * 30))]
    within: Duration,
    /// Paths relative to the shard's directory; all segments without any.
    paths: Vec<String>,
}

/// `ringway repair`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("way").required(true))]
pub(crate) struct Repair {
    #[command(flatten)]
    node: WriteArgs,
    #[command(flatten)]
    shard: OfShard,
    #[command(flatten)]
    within: Within,
    /// Give the file its registered content again. The present one moves to `.ringway/quarantine`.
    #[arg(long, group = "way")]
    restore: bool,
    /// Register the present content of the file on every replica.
    #[arg(long, group = "way")]
    update: bool,
    /// Path relative to the shard's directory.
    path: String,
}

#[derive(Serialize)]
struct ScrubbedShards {
    shards: Vec<ScrubbedShard>,
}

#[derive(Serialize)]
struct ScrubbedShard {
    shard: u32,
    #[serde(flatten)]
    report: ScrubReport,
}

pub(crate) fn scrub(args: &Scrub, output: Output, quiet: bool) -> Result<(), Failure> {
    let endpoint = write_client(&args.node)?;
    let shards = match args.shard {
        Some(shard) => vec![shard],
        None if !args.paths.is_empty() => vec![0],
        None => endpoint.shards()?,
    };
    let one = |shard: u32| {
        let endpoint = endpoint.within(args.within + ANSWER_TIME);
        let timeout_millis = limit::millis(args.within);
        let body = ScrubBody { shard, paths: args.paths.clone(), timeout_millis };
        Ok(ScrubbedShard { shard, report: endpoint.call::<routes::Scrub>(&body)? })
    };
    let lines = each_shard(&shards, quiet, one, || tell(&endpoint, &shards))?;
    let report = ScrubbedShards { shards: lines };
    print(output, &report, |out| {
        for ScrubbedShard { shard, report } in &report.shards {
            let read = count(report.segments - report.unread, "segment");
            writeln!(out, "shard {shard}: read {read}, {} damaged", report.damaged.len())?;
            for found in &report.damaged {
                let what = match found.chunks {
                    0 => "the file was gone or had changed".to_owned(),
                    chunks => count(u64::from(chunks), "damaged chunk"),
                };
                let end = if found.repaired { "repaired" } else { "not repaired yet" };
                writeln!(out, "  {}: {what}, {end}", found.path)?;
            }
        }
        Ok(())
    })?;
    let reports = || report.shards.iter().map(|line| &line.report);
    let unread: u64 = reports().map(|report| report.unread).sum();
    let left = reports().flat_map(|report| &report.damaged).filter(|found| !found.repaired).count();
    match (unread, left) {
        (0, 0) => Ok(()),
        (0, left) => Err(Failure::failed(format!(
            "{} not repaired yet; `ringway status` names those that no node can serve",
            count(left as u64, "segment")
        ))),
        (unread, _) => {
            Err(Failure::failed(format!("{} not read yet; the scrub goes on", count(unread, "segment"))))
        }
    }
}

/// Prints the progress on standard error.
fn tell(endpoint: &Endpoint, shards: &[u32]) {
    let status = endpoint.get::<routes::Status>();
    for of in status.iter().flat_map(|status| &status.health).filter(|of| shards.contains(&of.shard)) {
        let read = bytes(of.bytes_scrubbed);
        let waiting = count(of.waiting, "segment");
        eprintln!("shard {}: {read} read since the node's start, {waiting} to read", of.shard);
    }
}

pub(crate) fn repair(args: Repair, output: Output) -> Result<(), Failure> {
    let Repair { node, shard, within, restore, update: _, path } = args;
    if !restore {
        let register_again = Register {
            node,
            shard,
            within,
            durability: Durability::default(),
            update: true,
            paths: vec![path],
        };
        return register(&register_again, output);
    }
    let body = RestoreBody { shard: shard.id, path };
    let done = write_client(&node)?.call::<routes::RestoreFile>(&body)?;
    print(output, &done, |out| match done.restored {
        true => writeln!(out, "{} has its registered content again", body.path),
        false => writeln!(out, "{} has its registered content already", body.path),
    })
}
