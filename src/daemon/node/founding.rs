//! Founding of a cluster in the background, and the end of the permit that a sole first member needs for it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::ending::Ending;
use crate::base::error::Error;
use crate::base::job::{Job, JobSignal};
use crate::base::limits::BOOTSTRAP_TIMEOUT;
use crate::base::log_target;
use crate::handles::engine::Engine;
use crate::node::root::permit::Permit;
use crate::shard::types::error::BootstrapError;
use crate::shard::types::reply::NoAnswer;

/// Interval between two polls for a permit or a cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Founds the cluster if `is_asked`, and voids a permit that is left when the node has a cluster. A failure is the end
/// of the node.
pub(super) fn start(engine: Engine, permit: Permit, is_asked: bool, ending: Arc<Ending>) -> io::Result<Job> {
    Job::spawn("ringway-found", move |signal| {
        if let Err(error) = run(&engine, &permit, is_asked, signal) {
            ending.set(Err(error));
        }
    })
}

fn run(engine: &Engine, permit: &Permit, is_asked: bool, signal: &JobSignal) -> Result<(), Error> {
    let mut refusal = if is_asked { attempt(engine, None)? } else { None };
    while refusal.is_some() || permit.is_unspent() {
        match engine.status().wait().map(|status| status.members.iter().any(|one| !one.role.is_empty())) {
            Ok(true) => {
                if let Err(error) = permit.void() {
                    tracing::warn!(target: log_target::LIFECYCLE, "the node has a cluster, and {error}");
                }
                break;
            }
            Ok(false) if refusal.is_some() && permit.is_unspent() => refusal = attempt(engine, refusal)?,
            Ok(false) | Err(NoAnswer::Busy) => {}
            Err(NoAnswer::Stopped) => break,
        }
        if !signal.sleep(POLL_INTERVAL) {
            break;
        }
    }
    Ok(())
}

/// Tries to found the cluster. Returns the reason if the node may not, and logs it unless it is the `last` one.
fn attempt(engine: &Engine, last: Option<String>) -> Result<Option<String>, Error> {
    match engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait() {
        Ok(()) => tracing::info!(target: log_target::LIFECYCLE, "the cluster is founded"),
        Err(BootstrapError::AlreadyFounded) => {
            tracing::info!(target: log_target::LIFECYCLE, "the cluster was founded before");
        }
        Err(error @ BootstrapError::NotAllowed { .. }) => {
            let why = error.to_string();
            if last.is_none_or(|last| last != why) {
                // The level is that of an error, so that `--quiet` does not hide why the node does not serve.
                tracing::error!(target: log_target::LIFECYCLE, "{why}");
            }
            return Ok(Some(why));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(None)
}
