//! `ringway cluster` and its subcommands.

use clap::{Args, Subcommand};
use ringway::status::Severity;

use super::duties::{HandOver, Lease, Plan, hand_over, lease, plan};
use super::growing::{self, AcceptLoss, RemoveGrowing};
use super::placement::{self, Pin, Replicas};
use super::recover_shard;
use super::removal::{Removal, loss_by_removal, remove};
use super::show;
use crate::cli::access::token::{ClusterToken, new_token};
use crate::cli::client::args::ReadArgs;
use crate::cli::client::endpoint::{cluster_client, write_client};
use crate::cli::process::exit::Failure;
use crate::cli::process::output::Output;
use crate::daemon::routes;

/// `ringway cluster`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Cluster {
    /// Change to make; without one, the cluster is shown.
    #[command(subcommand)]
    command: Option<ClusterCommand>,
    #[command(flatten)]
    node: ReadArgs,
    /// Show the cluster again every second.
    #[arg(long)]
    watch: bool,
    /// Show only the verdict and the problems of all nodes, and exit with 8 unless the cluster is healthy.
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    /// Check as `--check` does, and exit with 8 only for a problem or a warning of at least this severity.
    #[arg(long, value_name = "SEVERITY", value_parser = show::severity(), conflicts_with_all = ["watch", "check"])]
    check_at: Option<Severity>,
}

/// Changes of duties and leases, asked of any node.
#[derive(Subcommand, Debug)]
pub(crate) enum ClusterCommand {
    /// Change the duty of a node, its priority, its zone, or whether it is drained.
    Plan(Plan),
    /// Switch a lease on or off, or change its times.
    ///
    /// With the writer lease, only the primary writer may change the segments. With the compactor lease, only one node
    /// may compact.
    Lease(Lease),
    /// Hand a lease over to another node.
    HandOver(HandOver),
    /// Change the number of copies of each shard, and how shards move between nodes.
    Replicas(Replicas),
    /// Show which nodes hold each shard, the shards that move, and what they wait for.
    Shards(ReadArgs),
    /// Continue one shard that has lost its majority for good, from its furthest survivor. The other shards run on.
    ///
    /// Changes that only the lost nodes have are lost. Start those nodes instead if you can: that loses nothing.
    Recover(recover_shard::RecoverShard),
    /// Keep a shard on a node. The shard moves there if the node has no copy.
    Pin(Pin),
    /// Remove a pin of `cluster pin`. A pin that the node requests for its `[register.N]` stays.
    Unpin(Pin),
    /// Let a growing file go on with the copies that answer.
    ///
    /// Acknowledged appends of that file may then be lost. Ask the node that reports the problem `growing_file_behind`.
    /// Starting the voters that are down may end the problem too, and loses nothing.
    AcceptLoss(AcceptLoss),
    /// Remove a growing file that no engine will seal, with all of its appends.
    ///
    /// `ringway segments` lists the growing files. A writer that still has the file is refused from then on.
    RemoveGrowing(RemoveGrowing),
    /// Print a token that lets new nodes join until it expires (`ringway join`).
    Token(ClusterToken),
    /// Remove the node that is asked from the cluster. Its disk is left as it is.
    Leave(Removal),
    /// Remove every member that the leader takes for dead.
    RemoveDead(Removal),
}

pub(crate) fn run(args: Cluster, output: Output) -> Result<(), Failure> {
    let Cluster { command, node, watch, check, check_at } = args;
    match command {
        None => {
            if check || check_at.is_some() {
                show::check(&node, output, check_at)
            } else {
                show::table(&node, output, watch)
            }
        }
        Some(ClusterCommand::Plan(args)) => plan(args, output),
        Some(ClusterCommand::Lease(args)) => lease(&args, output),
        Some(ClusterCommand::HandOver(args)) => hand_over(&args, output),
        Some(ClusterCommand::Replicas(args)) => placement::replicas(&args, output),
        Some(ClusterCommand::Pin(args)) => placement::pin(&args, true, output),
        Some(ClusterCommand::Unpin(args)) => placement::pin(&args, false, output),
        Some(ClusterCommand::Shards(args)) => placement::shards(&args, output),
        Some(ClusterCommand::Recover(args)) => recover_shard::run(&args, output),
        Some(ClusterCommand::AcceptLoss(args)) => growing::accept_loss(args, output),
        Some(ClusterCommand::RemoveGrowing(args)) => growing::remove_growing(args, output),
        Some(ClusterCommand::Token(args)) => new_token(&args, output),
        Some(ClusterCommand::Leave(Removal { admin, accept_loss, consent })) => {
            let endpoint = write_client(&admin)?;
            let own = endpoint.status()?.node;
            consent.ask(|| Ok(loss_by_removal(&[own], accept_loss)))?;
            remove(&endpoint, &[own], accept_loss, output)
        }
        Some(ClusterCommand::RemoveDead(Removal { admin, accept_loss, consent })) => {
            let endpoint = cluster_client(&admin)?;
            let report = endpoint.get::<routes::Cluster>()?;
            let dead: Vec<u64> = report.in_state("dead").map(|member| member.node).collect();
            consent.ask(|| Ok(loss_by_removal(&dead, accept_loss)))?;
            remove(&endpoint, &dead, accept_loss, output)
        }
    }
}
