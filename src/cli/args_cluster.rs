//! Arguments of the commands about the cluster as a whole.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::args::{OfShard, Reading, Steered, Within};
use super::args_placement::{Pin, Replicas};
use crate::daemon::Address;
use crate::daemon::units::Unit;

/// `ringway cluster`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Cluster {
    /// Change to make; without one, the cluster is shown.
    #[command(subcommand)]
    pub(crate) command: Option<ClusterCommand>,
    /// Admin address of any node.
    #[arg(long, required = true, env = "RINGWAY_ENDPOINT", hide_env_values = true)]
    pub(crate) endpoint: Option<Address>,
    /// File with the authority of the node's certificate, for an admin address with TLS.
    #[arg(long, env = "RINGWAY_AUTHORITY_FILE", hide_env_values = true)]
    pub(crate) authority_file: Option<PathBuf>,
    /// File with the cluster's secret or a token, for a node that asks for it.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: Option<PathBuf>,
    /// Show the cluster again every second.
    #[arg(long)]
    pub(crate) watch: bool,
    /// Show only the verdict and the problems of all nodes, and exit with 8 unless the cluster is healthy.
    #[arg(long, conflicts_with = "watch")]
    pub(crate) check: bool,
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
    Shards(Reading),
    /// Continue one shard that has lost its majority for good, from its furthest survivor. The other shards run on.
    ///
    /// Changes that only the lost nodes have are lost. Start those nodes instead if you can: that loses nothing.
    Recover(super::recover_shard::RecoverShard),
    /// Keep a shard on a node. The shard moves there if the node has no copy.
    Pin(Pin),
    /// Remove a pin of `cluster pin`. A pin that the node requests for its `[register.N]` stays.
    Unpin(Pin),
    /// Let a growing file go on with the copies that answer; below level 10, let the voters change without it.
    ///
    /// Acknowledged appends of that file may then be lost. Ask the node that reports the problem `growing_file_behind`.
    /// Starting the voters that are down may end the problem too, and loses nothing.
    AcceptLoss(super::args_follow::AcceptLoss),
    /// Remove a growing file that no engine will seal, with all of its appends.
    ///
    /// `ringway segments` lists the growing files. A writer that still has the file is refused from then on.
    RemoveGrowing(super::args_follow::RemoveGrowing),
    /// Print a token that lets new nodes join until it expires (`ringway join`).
    Token(Token),
    /// Remove the node that is asked from the cluster. Its disk is left as it is.
    Leave(Removal),
    /// Remove every member that the leader takes for dead.
    RemoveDead(Removal),
}

/// `ringway cluster leave` and `ringway cluster remove-dead`.
#[derive(Args, Debug)]
pub(crate) struct Removal {
    #[command(flatten)]
    pub(crate) asked: Steered,
    /// Do not wait for files that too few other nodes have, and list them.
    #[arg(long)]
    pub(crate) accept_loss: bool,
    /// Do not ask.
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// `ringway cluster plan`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("value").required(true).multiple(true))]
pub(crate) struct Plan {
    #[command(flatten)]
    pub(crate) asked: Steered,
    /// Number of the node.
    #[arg(long)]
    pub(crate) node: u64,
    /// Duty of the node's engine.
    #[arg(long, value_enum, group = "value")]
    pub(crate) duty: Option<DutyName>,
    /// Preference as the holder of a lease; 0 means never.
    #[arg(long, group = "value")]
    pub(crate) priority: Option<u32>,
    /// Whether the node takes no new work and hands its leases over.
    #[arg(long, group = "value")]
    pub(crate) drained: Option<bool>,
    /// Failure domain, such as a rack.
    #[arg(long, group = "value")]
    pub(crate) zone: Option<String>,
}

/// `ringway cluster lease`.
#[derive(Args, Debug)]
pub(crate) struct Lease {
    #[command(flatten)]
    pub(crate) asked: Steered,
    /// Lease to change.
    #[arg(value_enum)]
    pub(crate) lease: LeaseName,
    /// Choice of the holder.
    #[arg(long, value_enum)]
    pub(crate) mode: ModeName,
    /// Shard that gets a rule of its own; with `--mode off` it has the cluster's rule again.
    #[arg(long)]
    pub(crate) shard: Option<u32>,
    /// Silence in milliseconds after which the holder has lost the lease.
    /// Also with a unit, as in 1.5s.
    #[arg(long, value_name = "MILLIS")]
    #[arg(value_parser = Unit::Millis.flag(0..=u32::MAX))]
    pub(crate) silence: Option<u32>,
    /// Time in milliseconds for which a node that lost the lease is avoided.
    /// Also with a unit, as in 1.5s.
    #[arg(long, value_name = "MILLIS")]
    #[arg(value_parser = Unit::Millis.flag(0..=u32::MAX))]
    pub(crate) cool_down: Option<u32>,
    /// Longest time in milliseconds for which the holder completes its work before it hands the lease over.
    /// Also with a unit, as in 1.5s.
    #[arg(long, value_name = "MILLIS")]
    #[arg(value_parser = Unit::Millis.flag(0..=u32::MAX))]
    pub(crate) hand_over: Option<u32>,
}

/// `ringway cluster hand-over`.
#[derive(Args, Debug)]
pub(crate) struct HandOver {
    #[command(flatten)]
    pub(crate) asked: Steered,
    /// Lease to hand over.
    #[arg(value_enum)]
    pub(crate) lease: LeaseName,
    /// Shard whose lease alone is handed over.
    #[arg(long)]
    pub(crate) shard: Option<u32>,
    /// Number of the next holder. Without it, the best node is chosen.
    #[arg(long)]
    pub(crate) to: Option<u64>,
}

/// `ringway cluster token`.
#[derive(Args, Debug)]
pub(crate) struct Token {
    /// File with the cluster's secret.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: PathBuf,
    /// Seconds for which the token is valid.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    #[arg(value_parser = Unit::Seconds.flag(1..=2_592_000_u32))]
    pub(crate) valid: u32,
}

/// `ringway join`.
#[derive(Args, Debug)]
pub(crate) struct Join {
    /// Admin address of a member of the cluster. Can be repeated.
    #[arg(long, required = true)]
    pub(crate) seed: Vec<Address>,
    /// File with the authority of the members' certificates, for admin addresses with TLS.
    #[arg(long)]
    pub(crate) authority_file: Option<PathBuf>,
    /// File with a token of `ringway cluster token`. Only the first start needs it.
    #[arg(long)]
    pub(crate) token_file: PathBuf,
    /// Directory of the new node's files. Its configuration is written there.
    #[arg(long)]
    pub(crate) root: PathBuf,
    /// Address to listen on.
    #[arg(long)]
    pub(crate) listen: SocketAddr,
    /// Address where the other nodes reach this one, if it is not the one to listen on.
    #[arg(long)]
    pub(crate) address: Option<SocketAddr>,
    /// Address of the node's own admin endpoint.
    #[arg(long)]
    pub(crate) admin: Option<SocketAddr>,
    /// Number of the new node. Without it, the node gets the next free one.
    #[arg(long)]
    pub(crate) node: Option<u64>,
    /// Directory with `authority.pem` and the node's certificate, as `ringway certs` makes it. The node then requires
    /// TLS for its connections.
    #[arg(long, value_name = "DIR")]
    pub(crate) certs: Option<PathBuf>,
}

/// `ringway compact`.
#[derive(Args, Debug)]
pub(crate) struct Compact {
    #[command(flatten)]
    pub(crate) node: Steered,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    #[command(flatten)]
    pub(crate) within: Within,
    /// Name of the compaction job. The reason of the deletions has it.
    #[arg(long)]
    pub(crate) job: String,
    /// Path of a segment that the new files replace. Can be repeated.
    #[arg(long, required = true)]
    pub(crate) source: Vec<String>,
    /// Paths of the new files, relative to the shard's directory.
    pub(crate) paths: Vec<String>,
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
