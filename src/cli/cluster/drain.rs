//! `ringway drain`: prepares a node for maintenance. Other nodes get its leases and the groups that it leads, and
//! each of its files has a good copy elsewhere.

use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use ringway::engine::{ClusterReport, CopyReport, NodeStatus};
use serde::Serialize;

use super::removal::{wait_for_copies, write_losses};
use crate::cli::client::args::WriteArgs;
use crate::cli::client::endpoint::{Done, Endpoint, RequestError, write_client};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, count, print};
use crate::daemon::units::Unit;
use crate::daemon::{DutyBody, TransferBody};

/// Time for a change of the plan to be committed.
const COMMIT_MILLIS: u64 = 10_000;
/// Interval between two looks at the node.
const LOOK: Duration = Duration::from_millis(200);

/// `ringway drain`.
#[derive(Args, Debug)]
pub(crate) struct Drain {
    #[command(flatten)]
    node: WriteArgs,
    /// Let the node take new work again, and cancel its removal.
    #[arg(long)]
    undo: bool,
    /// Do not wait for files that too few other nodes have, or for a majority of their holders, and list them.
    #[arg(long)]
    accept_loss: bool,
    /// Seconds to wait until the node leads nothing. Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = Unit::Seconds.flag(1..=3600_u32))]
    within: u32,
}

#[derive(Serialize)]
struct Drained {
    node: u64,
    drained: bool,
    /// Groups that other nodes lead now.
    transferred: usize,
    copies: Vec<CopyReport>,
}

pub(crate) fn run(args: &Drain, output: Output) -> Result<(), Failure> {
    let endpoint = write_client(&args.node)?;
    let node = endpoint.status()?.node;
    plan(&endpoint, node, !args.undo)?;
    let transferred = if args.undo { 0 } else { hand_over(&endpoint, args.within)? };
    let copies = if args.undo { None } else { wait_for_copies(&args.node, args.accept_loss)? };
    let drained = Drained { node, drained: !args.undo, transferred, copies: Vec::from_iter(copies) };
    print(output, &drained, |out| match args.undo {
        true => writeln!(out, "node {node} takes new work again"),
        false => {
            let groups = count(transferred as u64, "group");
            writeln!(
                out,
                "node {node} leads nothing ({groups} handed over) and can be stopped; afterwards, run this with --undo"
            )?;
            drained.copies.iter().try_for_each(|report| write_losses(out, report))
        }
    })
}

/// Notes in the cluster whether the node is drained. A cluster that does not know such plans has no leases either.
fn plan(endpoint: &Endpoint, node: u64, is_drained: bool) -> Result<(), Failure> {
    let level: ClusterReport = endpoint.get("/v1/cluster")?;
    if level.leases.is_empty() {
        return Ok(());
    }
    let body = DutyBody::Plan {
        node,
        duty: None,
        priority: None,
        drained: Some(is_drained),
        zone: None,
        timeout_millis: COMMIT_MILLIS,
    };
    match endpoint.post::<Done>("/v1/duties", &body) {
        Err(error) if error.is_conflict() => Ok(()),
        done => done.map(drop).map_err(Failure::from),
    }
}

/// Transfers every group that the node leads, and waits until it leads none and holds no lease.
fn hand_over(endpoint: &Endpoint, within: u32) -> Result<usize, Failure> {
    let end = Instant::now() + Duration::from_secs(within.into());
    let (mut transferred, mut last) = (0, None);
    loop {
        let status = endpoint.status()?;
        let led: Vec<u32> = led_by(&status).collect();
        let holds = holds_lease(endpoint, status.node)?;
        if led.is_empty() && !holds {
            return Ok(transferred);
        }
        if Instant::now() >= end {
            let why = last.map(|error: RequestError| format!(": {}", Failure::from(error).message));
            let why =
                format!("the node still leads groups {led:?} or holds a lease{}", why.unwrap_or_default());
            return Err(Failure::new(Exit::NotReady, why));
        }
        for group in led {
            let others = status.members.iter().filter(|member| member.node != status.node);
            let voters = others
                .filter(|member| member.seats.iter().any(|replica| replica.group == group && replica.voter));
            for voter in voters {
                match endpoint.post::<Done>("/v1/transfer-leader", &TransferBody { group, to: voter.node }) {
                    Ok(_) => {
                        transferred += 1;
                        break;
                    }
                    Err(error) => last = Some(error),
                }
            }
        }
        thread::sleep(LOOK);
    }
}

fn led_by(status: &NodeStatus) -> impl Iterator<Item = u32> {
    status.groups.iter().filter(|group| group.leader == Some(status.node)).map(|group| group.group)
}

fn holds_lease(endpoint: &Endpoint, node: u64) -> Result<bool, Failure> {
    let report: ClusterReport = endpoint.get("/v1/cluster")?;
    Ok(report
        .leases
        .iter()
        .chain(&report.shard_leases)
        .any(|lease| lease.mode != "off" && lease.holder == Some(node)))
}
