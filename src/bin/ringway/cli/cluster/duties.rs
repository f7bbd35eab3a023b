//! `ringway cluster plan`, `lease` and `hand-over`, and `ringway transfer-leader`: which node does which work.

use clap::{Args, ValueEnum};

use crate::cli::client::args::{WriteArgs, value_word};
use crate::cli::client::endpoint::{COMMIT_MILLIS, Endpoint, cluster_client};
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, print};
use crate::daemon::units::Unit;
use crate::daemon::{DutyBody, Empty, TransferBody, routes};

/// `ringway transfer-leader`.
#[derive(Args, Debug)]
pub(crate) struct TransferLeader {
    #[command(flatten)]
    node: WriteArgs,
    /// Raft group: 0 is the cluster's, shard s has group s + 1.
    #[arg(long)]
    group: u32,
    /// Member that becomes the leader.
    #[arg(long)]
    to: u64,
}

/// `ringway cluster plan`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("value").required(true).multiple(true))]
pub(crate) struct Plan {
    #[command(flatten)]
    admin: WriteArgs,
    /// Number of the node.
    #[arg(long)]
    node: u64,
    /// Duty of the node's engine.
    #[arg(long, value_enum, group = "value")]
    duty: Option<DutyName>,
    /// Preference as the holder of a lease; 0 means never.
    #[arg(long, group = "value")]
    priority: Option<u32>,
    /// Whether the node takes no new work and hands its leases over.
    #[arg(long, group = "value")]
    drained: Option<bool>,
    /// Failure domain, such as a rack.
    #[arg(long, group = "value")]
    zone: Option<String>,
}

/// `ringway cluster lease`.
#[derive(Args, Debug)]
pub(crate) struct Lease {
    #[command(flatten)]
    admin: WriteArgs,
    /// Lease to change.
    #[arg(value_enum)]
    lease: LeaseName,
    /// Choice of the holder.
    #[arg(long, value_enum)]
    mode: ModeName,
    /// Shard that gets a rule of its own; with `--mode off` it has the cluster's rule again.
    #[arg(long)]
    shard: Option<u32>,
    /// Silence in milliseconds after which the holder has lost the lease. A new cluster has 1500. Also with a unit, as
    /// in 1.5s.
    #[arg(long, value_name = "MILLIS", value_parser = Unit::Millis.flag(0..=u32::MAX))]
    silence: Option<u32>,
    /// Time in milliseconds for which a node that lost the lease is avoided. A new cluster has 60000. Also with a unit,
    /// as in 1.5s.
    #[arg(long, value_name = "MILLIS", value_parser = Unit::Millis.flag(0..=u32::MAX))]
    cool_down: Option<u32>,
    /// Longest time in milliseconds for which the holder completes its work before it hands the lease over. A new
    /// cluster has 5000. Also with a unit, as in 1.5s.
    #[arg(long, value_name = "MILLIS", value_parser = Unit::Millis.flag(0..=u32::MAX))]
    hand_over: Option<u32>,
}

/// `ringway cluster hand-over`.
#[derive(Args, Debug)]
pub(crate) struct HandOver {
    #[command(flatten)]
    admin: WriteArgs,
    /// Lease to hand over.
    #[arg(value_enum)]
    lease: LeaseName,
    /// Shard whose lease alone is handed over.
    #[arg(long)]
    shard: Option<u32>,
    /// Number of the next holder. Without it, the best node is chosen.
    #[arg(long)]
    to: Option<u64>,
}

/// Duty of a node's engine.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DutyName {
    /// Everything.
    Standalone,
    /// Ingestion and queries.
    Writer,
    /// Queries.
    Reader,
    /// Compaction.
    Compactor,
}

/// Work that a lease is for.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseName {
    /// Changing the segments.
    Writer,
    /// Compaction.
    Compactor,
}

/// Choice of a lease's holder.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ModeName {
    /// There is no lease.
    Off,
    /// The cluster chooses the first holder, and an operator replaces it.
    Manual,
    /// The cluster also replaces a holder that does not answer.
    Automatic,
}

pub(crate) fn transfer_leader(args: &TransferLeader, output: Output) -> Result<(), Failure> {
    let body = TransferBody { group: args.group, to: args.to };
    let done = cluster_client(&args.node)?.call::<routes::TransferLeader>(&body)?;
    print(output, &done, |out| writeln!(out, "node {} leads group {}", args.to, args.group))
}

fn post(endpoint: &Endpoint, body: &DutyBody) -> Result<Empty, Failure> {
    Ok(endpoint.call::<routes::ChangeDuties>(body)?)
}

pub(super) fn plan(args: Plan, output: Output) -> Result<(), Failure> {
    let Plan { admin, node, duty, priority, drained, zone } = args;
    let duty = duty.map(value_word);
    let body = DutyBody::Plan { node, duty, priority, drained, zone, timeout_millis: COMMIT_MILLIS };
    print(output, &post(&cluster_client(&admin)?, &body)?, |out| {
        writeln!(out, "the plan for node {node} is committed")
    })
}

pub(super) fn lease(args: &Lease, output: Output) -> Result<(), Failure> {
    let lease = value_word(args.lease);
    let mode = value_word(args.mode);
    if args.shard.is_some() && mode == "off" && args.silence.or(args.cool_down).or(args.hand_over).is_some() {
        tracing::warn!("the times have no effect: with `--mode off`, the shard has those of the cluster");
    }
    let body = DutyBody::Lease {
        lease: lease.clone(),
        mode: mode.clone(),
        shard: args.shard,
        silence_millis: args.silence,
        cool_down_millis: args.cool_down,
        hand_over_millis: args.hand_over,
        timeout_millis: COMMIT_MILLIS,
    };
    let endpoint = cluster_client(&args.admin)?;
    print(output, &post(&endpoint, &body)?, |out| match args.shard {
        Some(shard) if mode == "off" => {
            writeln!(out, "shard {shard} has the cluster's rule for the {lease} lease")
        }
        Some(shard) => writeln!(out, "the {lease} lease of shard {shard} is {mode}"),
        None => writeln!(out, "the {lease} lease is {mode}"),
    })
}

pub(super) fn hand_over(args: &HandOver, output: Output) -> Result<(), Failure> {
    let lease = value_word(args.lease);
    let body = DutyBody::HandOver {
        lease: lease.clone(),
        shard: args.shard,
        to: args.to,
        timeout_millis: COMMIT_MILLIS,
    };
    let endpoint = cluster_client(&args.admin)?;
    let of = args.shard.map(|shard| format!(" of shard {shard}")).unwrap_or_default();
    let done = post(&endpoint, &body)?;
    let holder = args.to.or_else(|| {
        let report = endpoint.get::<routes::Cluster>().ok()?;
        let mut all = report.leases.iter().chain(&report.shard_leases);
        all.find(|one| one.lease == lease && one.shard == args.shard)?.holder
    });
    let holder = holder.map_or("another node".to_owned(), |node| format!("node {node}"));
    print(output, &done, |out| writeln!(out, "{holder} holds the {lease} lease{of}"))
}
