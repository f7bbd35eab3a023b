//! Arguments of the commands about growing files.

use std::path::PathBuf;

use clap::Args;

use super::args::{OfShard, Steered};

/// `ringway follow`.
#[derive(Args, Debug)]
pub(crate) struct Follow {
    #[command(flatten)]
    pub(crate) node: Steered,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    /// File to write; standard output without it.
    #[arg(long, value_name = "FILE")]
    pub(crate) to: Option<PathBuf>,
    /// File with the command's place; `FILE.place` with `--to FILE`.
    #[arg(long, value_name = "FILE")]
    pub(crate) state: Option<PathBuf>,
    /// Name under which the node reports the command's lag.
    #[arg(long, value_name = "NAME")]
    pub(crate) reader: Option<String>,
    /// Attempts at a node that does not answer, five in a second.
    #[arg(long, default_value_t = 150)]
    pub(crate) attempts: u32,
    /// Path relative to the shard's directory.
    pub(crate) path: String,
}

/// `ringway cluster accept-loss`.
#[derive(Args, Debug)]
pub(crate) struct AcceptLoss {
    #[command(flatten)]
    pub(crate) node: Steered,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    /// Path of the growing file, as the problem names it.
    pub(crate) path: String,
}

/// `ringway cluster remove-growing`.
#[derive(Args, Debug)]
pub(crate) struct RemoveGrowing {
    #[command(flatten)]
    pub(crate) node: Steered,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    /// Do not ask.
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Path of the growing file.
    pub(crate) path: String,
}
