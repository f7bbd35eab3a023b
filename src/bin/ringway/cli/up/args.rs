//! Arguments of `ringway up`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::daemon::presets;

/// `ringway up`.
#[derive(Args, Debug)]
pub(crate) struct Up {
    /// Number of nodes, 1 to 9. A new root gets 3; an existing one keeps its number.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) nodes: Option<u16>,
    /// Number of shards, 1 to 64. A new root gets 2, or 1 with `--watch`; an existing one keeps its number.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) shards: Option<u32>,
    /// Number of nodes that hold each shard of a new root, 1 to 9. Without it, every node holds every shard.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) copies: Option<u16>,
    /// Directory of the nodes' roots; created if missing, never removed.
    #[arg(long, default_value = "ringway-data")]
    pub(crate) root: PathBuf,
    /// Directory whose files are copied to node 1 and registered. A later import adds new files and updates changed
    /// ones; it deletes none. Without this option, a new root gets sample files.
    #[arg(long)]
    pub(crate) import: Option<PathBuf>,
    /// Directory of a running engine, which node 1 replicates from its place to the other nodes. The root remembers it.
    #[arg(long, value_name = "DIR", requires = "engine", conflicts_with_all = ["import", "copies"])]
    pub(crate) watch: Option<PathBuf>,
    /// Engine that writes the watched directory.
    #[arg(long, requires = "watch", value_parser = PossibleValuesParser::new(presets::names()))]
    pub(crate) engine: Option<String>,
    /// Let every node serve S3, and print the variables for clients. A new root then gets no sample files.
    #[arg(long)]
    pub(crate) s3: bool,
    /// Stop when every node has every segment.
    #[arg(long)]
    pub(crate) exit_when_synced: bool,
    /// First of the consecutive ports on 127.0.0.1 of a new root: one for each node, then one for each status page,
    /// then one for each S3 endpoint. 0 chooses free ports.
    #[arg(long, default_value_t = 0)]
    pub(crate) port: u16,
}

/// Verbosity of the command on standard error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verbosity {
    pub(crate) verbose: u8,
    pub(crate) quiet: bool,
}
