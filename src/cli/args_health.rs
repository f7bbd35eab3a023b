//! Arguments of the commands that bring the files of a running node up to date, or repair them.

use clap::{Args, Subcommand};

use super::args::{OfShard, Steered, Within};
use crate::daemon::units::Unit;

/// `ringway scrub`.
#[derive(Args, Debug)]
pub(crate) struct Scrub {
    #[command(flatten)]
    pub(crate) node: Steered,
    /// Shard to read. Without it, all shards of the node; with paths, shard 0.
    #[arg(long)]
    pub(crate) shard: Option<u32>,
    /// Seconds to wait. The scrub goes on after that.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 86_400)]
    #[arg(value_parser = Unit::Seconds.flag(1..=2_592_000_u32))]
    pub(crate) within: u32,
    /// Paths relative to the shard's directory; all segments without any.
    pub(crate) paths: Vec<String>,
}

/// `ringway repair`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("way").required(true))]
pub(crate) struct Repair {
    #[command(flatten)]
    pub(crate) node: Steered,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    #[command(flatten)]
    pub(crate) within: Within,
    /// Give the file its registered content again. The present one moves to `.ringway/quarantine`.
    #[arg(long, group = "way")]
    pub(crate) restore: bool,
    /// Register the present content of the file on every replica.
    #[arg(long, group = "way")]
    pub(crate) update: bool,
    /// Path relative to the shard's directory.
    pub(crate) path: String,
}

/// `ringway deletions`.
#[derive(Args, Debug)]
pub(crate) struct Deletions {
    #[command(subcommand)]
    pub(crate) command: DeletionsCommand,
}

/// Command for the deletions that a watched directory holds back.
#[derive(Subcommand, Debug)]
pub(crate) enum DeletionsCommand {
    /// List the files whose deletion is held back.
    List(WatchedShard),
    /// Delete these files on every node.
    Confirm {
        #[command(flatten)]
        of: WatchedShard,
        /// Do not ask before the files are deleted.
        #[arg(short, long)]
        yes: bool,
    },
    /// Bring these files back into the directory. No file is replaced.
    Discard(WatchedShard),
}

/// Shard whose directory a node watches.
#[derive(Args, Debug)]
pub(crate) struct WatchedShard {
    #[command(flatten)]
    pub(crate) node: Steered,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    #[command(flatten)]
    pub(crate) within: Within,
}

/// `ringway sync`.
#[derive(Args, Debug)]
pub(crate) struct Sync {
    #[command(flatten)]
    pub(crate) node: Steered,
    /// Shard to wait for; all shards of the node without it.
    #[arg(long)]
    pub(crate) shard: Option<u32>,
    /// Another member to wait for.
    #[arg(long, value_name = "NODE")]
    pub(crate) to: Option<u64>,
    /// Seconds for each attempt.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    #[arg(value_parser = Unit::Seconds.flag(1..=86_400_u32))]
    pub(crate) within: u32,
    /// Attempts for each shard.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) attempts: u32,
}
