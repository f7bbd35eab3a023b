//! Waits of a node's start as the process has them: without a limit, until a signal ends them.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ringway::{Error, ErrorKind};

use super::systemd;
use crate::cli::process::exit::Failure;
use crate::cli::process::stop::reload_signal;
use crate::daemon::{Loaded, wait_for_config};

/// Function that gets the reason for a wait, and returns whether the wait goes on.
type KeepWaiting = Box<dyn FnMut(&str) -> bool + Send>;

/// Reads the configuration, and waits until the node's own names resolve. Returns `None` if the node is told to stop.
pub(super) fn load(path: &Path, stop: &Arc<AtomicBool>) -> Result<Option<Loaded>, Failure> {
    until_stopped(stop, |mut keep_waiting| wait_for_config(path, &mut keep_waiting))
}

/// Runs a step that may wait. SIGHUP begins a waiting step again, which then reads the corrected file. Returns `None`
/// if the node is told to stop first.
pub(super) fn until_stopped<T>(
    stop: &Arc<AtomicBool>,
    step: impl Fn(KeepWaiting) -> Result<T, Error>,
) -> Result<Option<T>, Failure> {
    while !stop.load(Ordering::Relaxed) {
        let stop = Arc::clone(stop);
        let reload = reload_signal()?;
        let mut told = String::new();
        let keep_waiting = move |reason: &str| {
            if reason != told {
                systemd::waiting(reason);
                reason.clone_into(&mut told);
            }
            !stop.load(Ordering::Relaxed) && !reload.swap(false, Ordering::Relaxed)
        };
        match step(Box::new(keep_waiting)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            done => return Ok(Some(done?)),
        }
    }
    systemd::stopping();
    Ok(None)
}
