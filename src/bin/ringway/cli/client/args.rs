//! Arguments that the commands for a running node share.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::address::AdminAddress;
use crate::cli::process::limit;
use crate::daemon::units::{DAY, Unit};

/// Shortest time limit.
pub(crate) const LIMIT_MIN: Duration = Duration::from_millis(1);

/// Time limit of a change.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Within {
    /// Time limit of the whole command, such as 10 or 500ms. The default limits only the wait for a leader and for the
    /// result.
    #[arg(long, value_name = "SECONDS", default_value = "30")]
    #[arg(value_parser = Unit::Seconds.time_flag(LIMIT_MIN..=DAY))]
    pub(crate) timeout: Duration,
}

impl Within {
    /// Returns the time for which the node may wait from now on.
    pub(crate) fn millis(self) -> u64 {
        limit::millis(self.timeout)
    }
}

/// A shard of the node.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct OfShard {
    /// Shard.
    #[arg(long = "shard", value_name = "SHARD", default_value_t = 0)]
    pub(crate) id: u32,
}

/// A running node to ask.
#[derive(Args, Debug)]
pub(crate) struct EndpointArgs {
    /// Admin address or URL of the node to ask. A list with commas is for commands that any node can answer.
    #[arg(long, env = "RINGWAY_ENDPOINT", hide_env_values = true, required = true, value_delimiter = ',')]
    pub(crate) endpoint: Vec<AdminAddress>,
    /// File with the authority of the node's certificate, for an admin address with TLS.
    #[arg(long, env = "RINGWAY_AUTHORITY_FILE", hide_env_values = true)]
    pub(crate) authority_file: Option<PathBuf>,
}

/// A running node to change.
#[derive(Args, Debug)]
pub(crate) struct WriteArgs {
    #[command(flatten)]
    pub(crate) endpoint: EndpointArgs,
    /// File with the cluster's secret, or with a token that permits changes.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: PathBuf,
}

/// A running node that is only read.
#[derive(Args, Debug)]
pub(crate) struct ReadArgs {
    #[command(flatten)]
    pub(crate) endpoint: EndpointArgs,
    /// File with the cluster's secret or a token. Without it, only `--check` answers, in one word.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: Option<PathBuf>,
    /// Time limit of the whole command, such as 3 or 500ms. Without it, a frozen node is given up after 8 s.
    #[arg(long, value_name = "SECONDS", value_parser = Unit::Seconds.time_flag(LIMIT_MIN..=DAY))]
    pub(crate) timeout: Option<Duration>,
}

/// Shard whose directory a node watches.
#[derive(Args, Debug)]
pub(crate) struct WatchedShard {
    #[command(flatten)]
    pub(crate) node: WriteArgs,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    #[command(flatten)]
    pub(crate) within: Within,
}

/// Returns the word of a value, which the admin endpoint takes too.
pub(crate) fn value_word(value: impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}
