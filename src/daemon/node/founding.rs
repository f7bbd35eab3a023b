//! Founding of a cluster by `ringway node`, and `ringway config permit`, which a sole first member needs for it.

use std::io;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ringway::admin::members::BootstrapError;
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::internal::Permit;
use ringway::{Engine, NoAnswer};
use serde::Serialize;

use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::output::{Output, print};
use crate::daemon;

/// Interval between two looks for a permit or a cluster.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Serialize)]
struct Permitted {
    file: String,
}

/// Writes a new permit for the node of a configuration.
pub(crate) fn permit(config: &Path, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(config)?;
    let refused = |why| Err(Failure::new(Exit::Config, why).at(config.display()));
    if loaded.node.members.len() > 1 {
        return refused("several first members need no permit; start all of them, and one with --bootstrap");
    }
    let permit = Permit::of(config, &loaded.node.root);
    if permit.is_needless() {
        return refused("the node's data root has a cluster already; a permit is for an empty root");
    }
    let file = permit.write(&loaded.secret_file).map_err(at(config))?.display().to_string();
    let permitted = Permitted { file };
    print(output, &permitted, |out| {
        writeln!(out, "created {}\nWith --bootstrap, the node now founds a cluster, once.", permitted.file)
    })
}

/// Founds the cluster if `is_asked`, and voids a permit that is left when the node has a cluster. A thread of its own
/// does so, so that the process reacts to signals while it waits for other members.
pub(super) fn begin(
    engine: Engine,
    permit: Permit,
    is_asked: bool,
) -> io::Result<JoinHandle<Result<(), Failure>>> {
    thread::Builder::new().name("ringway-found".to_owned()).spawn(move || run(&engine, &permit, is_asked))
}

fn run(engine: &Engine, permit: &Permit, is_asked: bool) -> Result<(), Failure> {
    let mut refusal = if is_asked { attempt(engine, None)? } else { None };
    while refusal.is_some() || permit.is_unspent() {
        match engine.status().wait().map(|status| status.members.iter().any(|one| !one.role.is_empty())) {
            Ok(true) => {
                permit.void().unwrap_or_else(|error| tracing::warn!("the node has a cluster, and {error}"));
                break;
            }
            Ok(false) if refusal.is_some() && permit.is_unspent() => refusal = attempt(engine, refusal)?,
            Ok(false) | Err(NoAnswer::Busy) => {}
            Err(_) => break,
        }
        thread::sleep(LOOK_INTERVAL);
    }
    Ok(())
}

/// Tries to found the cluster. Returns the reason if the node may not, and logs it unless it is the `last` one.
fn attempt(engine: &Engine, last: Option<String>) -> Result<Option<String>, Failure> {
    match engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait() {
        Ok(()) => tracing::info!("the cluster is founded"),
        Err(BootstrapError::AlreadyFounded) => tracing::info!("the cluster was founded before"),
        Err(error @ BootstrapError::NotAllowed { .. }) => {
            let why = error.to_string();
            if last.is_none_or(|last| last != why) {
                // The level is that of an error, so that `--quiet` does not hide why the node does not serve.
                tracing::error!("{why}");
            }
            return Ok(Some(why));
        }
        Err(error @ BootstrapError::Unreachable { .. }) => {
            return Err(Failure::new(Exit::Unreachable, error));
        }
        Err(error) => return Err(Failure::failed(error)),
    }
    Ok(None)
}
