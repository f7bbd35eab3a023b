//! Arguments of the commands that prepare a cluster, and that help with its maintenance.

use std::path::PathBuf;

use clap::Args;

use super::args::{Reading, Steered};
use crate::daemon::Address;
use crate::daemon::units::Unit;

/// `ringway config init`.
#[derive(Args, Debug)]
pub(crate) struct Init {
    /// Directory for the files; created if missing.
    pub(crate) dir: PathBuf,
    /// Address of a node for the others, such as 10.0.0.1:7400. Once for each node, in the order of their numbers.
    #[arg(long, value_name = "ADDRESS", required = true)]
    pub(crate) member: Vec<Address>,
    /// Number of shards, which stays as it is.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub(crate) shards: u32,
    /// Number of nodes that hold each shard. Without it, every node holds every shard.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) copies: Option<u16>,
    /// Directory of each node's own files on its host. If several nodes share a host, each gets its number as an end.
    #[arg(long, default_value = "/var/lib/ringway/node")]
    pub(crate) root: PathBuf,
}

/// `ringway drain`.
#[derive(Args, Debug)]
pub(crate) struct Drain {
    #[command(flatten)]
    pub(crate) node: Steered,
    /// Let the node take new work again.
    #[arg(long)]
    pub(crate) undo: bool,
    /// Do not wait for files that too few other nodes have, and list them.
    #[arg(long)]
    pub(crate) accept_loss: bool,
    /// Seconds to wait until the node leads nothing.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = Unit::Seconds.flag(1..=3600_u32))]
    pub(crate) within: u32,
}

/// `ringway support`.
#[derive(Args, Debug)]
pub(crate) struct Support {
    #[command(flatten)]
    pub(crate) node: Reading,
    /// Directory to make.
    pub(crate) dir: PathBuf,
}
