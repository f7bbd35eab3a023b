//! `ringway token` and `ringway cluster token`: tokens for admin endpoints, and for nodes that join.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use ringway::admin::access::{TokenRight, limited_token};
use ringway::admin::members::JoinToken;
use serde::Serialize;

use super::secret;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, make_private, print};
use crate::daemon::clock::since_epoch;
use crate::daemon::units::{DAY, Unit};

/// `ringway token`.
#[derive(Args, Debug)]
pub(crate) struct Token {
    /// File with the cluster's secret.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    secret_file: PathBuf,
    /// Permit only to read the status and the names of files, and no content.
    #[arg(long)]
    read_only: bool,
    /// Days after which the token ends; without this option, it ends with the secret. Also with a unit, as in 12h.
    #[arg(long, value_parser = Unit::Days.time_flag(Duration::ZERO..=DAY * u32::MAX))]
    days: Option<Duration>,
}

/// `ringway cluster token`.
#[derive(Args, Debug)]
pub(crate) struct ClusterToken {
    /// File with the cluster's secret.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    secret_file: PathBuf,
    /// Seconds for which the token is valid. Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 3600)]
    #[arg(value_parser = Unit::Seconds.flag(1..=2_592_000_u32))]
    valid: u32,
}

#[derive(Serialize)]
struct Made {
    token: String,
}

/// Runs `ringway token`.
pub(crate) fn make_token(args: &Token, output: Output) -> Result<(), Failure> {
    let (_, token) = secret::read_with_token(&args.secret_file)?;
    let right = if args.read_only { TokenRight::Read } else { TokenRight::Change };
    let ends_at = args.days.map(|time| since_epoch().as_secs() + time.as_secs());
    let made = Made { token: limited_token(&token, right, ends_at) };
    make_private()?;
    print(output, &made, |out| writeln!(out, "{}", made.token))
}

pub(crate) fn new_token(args: &ClusterToken, output: Output) -> Result<(), Failure> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(Failure::failed)?;
    let token = JoinToken::new(&secret::read(&args.secret_file)?, now.as_secs() + u64::from(args.valid));
    let token = token.map_err(|error| Failure::new(Exit::Config, error))?.to_text();
    make_private()?;
    print(output, &Made { token: token.clone() }, |out| writeln!(out, "{token}"))
}
