//! Arguments that the commands for a running node share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::daemon::units::Unit;
use crate::daemon::{Address, AddressError};

/// Time limit of a change.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Within {
    /// Seconds to wait for a leader and for the result. The time to read new files does not count.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = Unit::Seconds.flag(1..=86_400_u32))]
    pub(crate) timeout: u32,
}

impl Within {
    pub(crate) fn millis(self) -> u64 {
        u64::from(self.timeout) * 1000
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
    /// Admin address of the node to ask.
    #[arg(long, env = "RINGWAY_ENDPOINT", hide_env_values = true, value_parser = admin_address)]
    pub(crate) endpoint: Address,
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
    /// File with the cluster's secret or a token, for a node that asks for it.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: Option<PathBuf>,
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

/// Reads an admin address, or the URL of its status page.
pub(crate) fn admin_address(text: &str) -> Result<Address, AddressError> {
    let rest = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    rest.map_or(text, |rest| rest.trim_end_matches('/')).parse()
}

/// Returns the word of a value, which the admin endpoint takes too.
pub(crate) fn value_word(value: impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}
