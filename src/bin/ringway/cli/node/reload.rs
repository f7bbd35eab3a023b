//! `ringway reload`: lets a running node read its configuration again.

use std::path::{Path, PathBuf};

use clap::Args;
use ringway::admin::node::ReloadReport;

use crate::cli::access::secret::read_token;
use crate::cli::client::address::AdminAddress;
use crate::cli::client::args::EndpointArgs;
use crate::cli::client::endpoint::{Endpoint, RequestError, client};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, print};
use crate::daemon::{self, routes};

/// `ringway reload`.
#[derive(Args, Debug)]
pub(crate) struct Reload {
    /// Configuration of a node on this host. Its admin address and its secret replace the other options.
    #[arg(long)]
    config: Option<PathBuf>,
    /// Admin address or URL of the node to ask. Required without `--config`.
    #[arg(long, env = "RINGWAY_ENDPOINT", hide_env_values = true, value_delimiter = ',')]
    #[arg(required_unless_present = "config")]
    endpoint: Vec<AdminAddress>,
    /// File with the authority of the node's certificate, for an admin address with TLS.
    #[arg(long, env = "RINGWAY_AUTHORITY_FILE", hide_env_values = true)]
    authority_file: Option<PathBuf>,
    /// File with the cluster's secret, or with a token that permits changes. Required without `--config`.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true, required_unless_present = "config")]
    secret_file: Option<PathBuf>,
}

/// Runs `ringway reload`.
pub(crate) fn run(args: &Reload, output: Output) -> Result<(), Failure> {
    let report = match &args.config {
        Some(config) => reload_node_of(config)?,
        None => {
            let token = read_token(args.secret_file.as_ref().expect("clap requires it without --config"))?;
            let node =
                EndpointArgs { endpoint: args.endpoint.clone(), authority_file: args.authority_file.clone() };
            client(&node)?.with_token(&token).call::<routes::Reload>(&routes::NoBody).map_err(failure)?
        }
    };
    print(output, &report, |out| {
        for (what, keys) in [("taken up", &report.changed), ("needs a restart", &report.needs_restart)] {
            keys.iter().try_for_each(|key| writeln!(out, "{what}: {key}"))?;
        }
        if report.changed.is_empty() && report.needs_restart.is_empty() {
            writeln!(out, "nothing has changed")?;
        }
        Ok(())
    })
}

/// Lets the node with this configuration read it again.
fn reload_node_of(config: &Path) -> Result<ReloadReport, Failure> {
    let loaded = daemon::load(config)?;
    let node = Endpoint::of_node(&loaded)?;
    let request = |token: String| node.clone().with_token(&token).call::<routes::Reload>(&routes::NoBody);
    match (request(read_token(&loaded.secret_file)?), &loaded.previous_secret_file) {
        // The node learns a new secret only by this reload.
        (Err(error), Some(previous)) if error.is_unauthorized() => {
            request(read_token(previous)?).map_err(failure)
        }
        (answer, _) => answer.map_err(failure),
    }
}

/// Returns the failure of a reload. A node refuses one if it cannot use its configuration.
fn failure(error: RequestError) -> Failure {
    if error.is_conflict() { Failure { exit: Exit::Config, ..error.into() } } else { error.into() }
}
