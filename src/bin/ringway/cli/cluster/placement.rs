//! `ringway cluster replicas`, `pin`, `unpin` and `shards`: the number of copies, and the nodes that hold each shard.

use std::io::{self, Write};
use std::str::FromStr;

use clap::Args;
use ringway::status::{PlacedShard, PlacementReport, PlannedMove};

use crate::cli::client::args::{ReadArgs, WriteArgs};
use crate::cli::client::endpoint::{COMMIT_MILLIS, cluster_client, read_client};
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, count, list, print};
use crate::daemon::units::Unit;
use crate::daemon::{PinBody, PlacementBody, routes};

/// `ringway cluster replicas`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("rule").required(true).multiple(true))]
pub(crate) struct Replicas {
    #[command(flatten)]
    admin: WriteArgs,
    /// Number of nodes that hold each shard, or `all`.
    #[arg(group = "rule")]
    copies: Option<Copies>,
    /// Number of shards that are copied at a time. A new cluster has 4.
    #[arg(long, group = "rule")]
    moves: Option<u32>,
    /// Whether no new move begins, for the time of a maintenance.
    #[arg(long, group = "rule")]
    hold: Option<bool>,
    /// Silence of a node in seconds after which its shards get copies elsewhere; 0 means never. A new cluster has 600.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", group = "rule", value_parser = Unit::Seconds.flag(0..=u32::MAX))]
    replace_after: Option<u32>,
    /// Change nothing, and show which shards would move.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

/// `ringway cluster pin` and `ringway cluster unpin`.
#[derive(Args, Debug)]
pub(crate) struct Pin {
    #[command(flatten)]
    admin: WriteArgs,
    /// Shard.
    #[arg(long)]
    shard: u32,
    /// Node that the shard is kept on.
    #[arg(long)]
    node: u64,
}

/// Number of copies; 0 for one on every node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Copies(pub(crate) u32);

impl FromStr for Copies {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            _ if text == "all" => Ok(Self(0)),
            Ok(copies) if copies > 0 => Ok(Self(copies)),
            _ => Err("expected a number from 1, or `all`".to_owned()),
        }
    }
}

/// Changes the rules of placement, or shows what would follow.
pub(super) fn replicas(args: &Replicas, output: Output) -> Result<(), Failure> {
    let body = PlacementBody {
        copies: args.copies.map(|copies| copies.0),
        moves: args.moves,
        held: args.hold,
        replace_after_seconds: args.replace_after,
        dry_run: args.dry_run,
        timeout_millis: COMMIT_MILLIS,
    };
    let endpoint = cluster_client(&args.admin)?;
    if let Some(copies) = body.copies.filter(|copies| *copies > 0 && !args.dry_run) {
        args.consent.ask(|| Ok(loss_by_lowering(&endpoint.get::<routes::Placement>()?, copies)))?;
    }
    let report = endpoint.call::<routes::ChangePlacement>(&body)?;
    if let Ok(status) = endpoint.status() {
        warn_of_few_nodes(body.copies, status.members.len());
    }
    print(output, &report, |out| {
        write_rules(out, &report)?;
        if !args.dry_run {
            return writeln!(out, "the rules are committed; `ringway cluster shards` shows the moves");
        }
        match report.plan.len() {
            0 => writeln!(out, "no shard would move"),
            _ => report.plan.iter().try_for_each(|one| write_move(out, one)),
        }
    })
}

/// Says which copies go if each shard keeps only this number, unless none does.
fn loss_by_lowering(present: &PlacementReport, copies: u32) -> Option<String> {
    let is_lower = present.copies.is_none_or(|before| copies < before);
    let shards =
        present.shards.iter().filter(|shard| shard.replicas.len() as u64 > u64::from(copies)).count();
    (is_lower && shards > 0).then(|| {
        let shards = count(shards as u64, "shard");
        format!("this keeps {shards} on only {}, and deletes the other copies", count(copies, "node"))
    })
}

/// Sets or removes an operator's pin, and shows its shard.
pub(super) fn pin(args: &Pin, pinned: bool, output: Output) -> Result<(), Failure> {
    let body = PinBody { shard: args.shard, node: args.node, pinned, timeout_millis: COMMIT_MILLIS };
    let endpoint = cluster_client(&args.admin)?;
    let report = endpoint.call::<routes::Pin>(&body)?;
    print(output, &report, |out| {
        write_rules(out, &report)?;
        report.shards.iter().filter(|one| one.shard == args.shard).try_for_each(|one| write_shard(out, one))
    })
}

/// Shows the nodes that hold each shard.
pub(super) fn shards(args: &ReadArgs, output: Output) -> Result<(), Failure> {
    let report = read_client(args)?.get::<routes::Placement>()?;
    print(output, &report, |out| {
        write_rules(out, &report)?;
        report.shards.iter().try_for_each(|shard| write_shard(out, shard))
    })
}

fn write_rules(out: &mut dyn Write, report: &PlacementReport) -> io::Result<()> {
    let copies = match report.copies {
        Some(copies) => format!("{copies} copies of each shard"),
        None => "every node holds every shard".to_owned(),
    };
    let after = match report.replace_after_seconds {
        0 => "silent nodes are not replaced".to_owned(),
        seconds => format!("silent nodes are replaced after {seconds} s"),
    };
    let held = if report.held { "; moves are held" } else { "" };
    writeln!(out, "{copies}; {} shards move at a time; {after}{held}", report.moves)
}

fn write_shard(out: &mut dyn Write, shard: &PlacedShard) -> io::Result<()> {
    let replica = |replica: &ringway::status::PlacedReplica| match replica.state.as_str() {
        "present" => replica.node.to_string(),
        state => format!("{} ({state})", replica.node),
    };
    let replicas: Vec<String> = shard.replicas.iter().map(replica).collect();
    write!(out, "shard {}: nodes {}", shard.shard, replicas.join(", "))?;
    for pin in &shard.pins {
        write!(out, "; pinned to node {} by the {}", pin.node, pin.by)?;
        pin.obstacle.iter().try_for_each(|obstacle| write!(out, " ({obstacle})"))?;
    }
    match &shard.waits_for {
        Some(why) => writeln!(out, "; {why}"),
        None => writeln!(out),
    }
}

fn write_move(out: &mut dyn Write, planned: &PlannedMove) -> io::Result<()> {
    write!(out, "shard {}:", planned.shard)?;
    if !planned.to.is_empty() {
        write!(out, " copied to {}", list(&planned.to))?;
    }
    match planned.from.is_empty() {
        true => writeln!(out),
        false => writeln!(out, " deleted from {}", list(&planned.from)),
    }
}

/// Warns of a number of copies that the cluster is too small for.
pub(crate) fn warn_of_few_nodes(copies: Option<u32>, nodes: usize) {
    if let Some(copies) = copies.filter(|copies| *copies as usize > nodes) {
        tracing::warn!(
            "{copies} copies need as many nodes; each shard has at most {nodes} until more nodes join"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_copies_is_a_number_or_all() {
        assert_eq!((Copies::from_str("3"), Copies::from_str("all")), (Ok(Copies(3)), Ok(Copies(0))));
        for wrong in ["0", "", "-1", "three", "4294967296"] {
            assert!(Copies::from_str(wrong).is_err(), "{wrong}");
        }
    }
}
