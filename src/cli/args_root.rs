//! Arguments of the commands that work on the data root of a stopped node.

use std::path::PathBuf;

use clap::Args;

/// `ringway adopt`.
#[derive(Args, Debug)]
pub(crate) struct Adopt {
    /// Configuration of the new node, with the copy as its root.
    #[arg(long)]
    pub(crate) config: PathBuf,
    /// Number of that node, as a confirmation.
    #[arg(long)]
    pub(crate) node: u64,
}

/// `ringway recover`.
#[derive(Args, Debug)]
pub(crate) struct Recover {
    /// Configuration of the node.
    #[arg(long)]
    pub(crate) config: PathBuf,
    /// Copy of another node's data root, with or without its segments. Of each group, the log that reaches furthest
    /// counts, and of each growing file the furthest copy. Can be repeated.
    #[arg(long)]
    pub(crate) root: Vec<PathBuf>,
    /// Let a shard go on, empty or from an outdated log, if no given root has its log as a holder. Otherwise it waits
    /// for `ringway cluster recover`.
    #[arg(long)]
    pub(crate) accept_loss: bool,
    /// Change the root. Without it, the command prints what it would do.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// `ringway seal`.
#[derive(Args, Debug)]
pub(crate) struct Seal {
    /// Configuration of the node.
    #[arg(long)]
    pub(crate) config: PathBuf,
}

/// `ringway take`.
#[derive(Args, Debug)]
pub(crate) struct Take {
    /// Configuration of the node, with the path of the copy.
    #[arg(long)]
    pub(crate) config: PathBuf,
    /// Unseal the original. Only if no copy was ever started.
    #[arg(long)]
    pub(crate) undo: bool,
}

/// `ringway rejoin`.
#[derive(Args, Debug)]
pub(crate) struct Rejoin {
    /// Configuration of the node.
    #[arg(long)]
    pub(crate) config: PathBuf,
    /// Replace the cluster's group, damaged or not.
    #[arg(long)]
    pub(crate) cluster: bool,
    /// Replace this shard's group, damaged or not. Can be repeated.
    #[arg(long)]
    pub(crate) shard: Vec<u32>,
}
