//! Start of a node: the waits for its own name and for older members, and the settings that depend on its surroundings.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use crate::base::error::{Error, ErrorKind};
use crate::base::job::Job;
use crate::base::log_target;
use crate::base::problems::{Action, Advice, Tools};
use crate::daemon::address::{Address, AddressError};
use crate::daemon::config::file::FileError;
use crate::daemon::config::load::{Loaded, load};
use crate::daemon::host::Host;
use crate::handles::engine::Engine;
use crate::shard::types::error::OpenError;
use crate::shard::types::reply::NoAnswer;

/// Interval between two look-ups of the node's name, two openings of an old root, and two polls of its readiness.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the caller is asked whether the start waits on.
const ASK_INTERVAL: Duration = Duration::from_millis(50);
/// Time after which a node without a name reads its file again, and repeats its warning.
const WARN_INTERVAL: Duration = Duration::from_secs(30);

/// Function that gets the reason for a wait, and returns whether the wait goes on.
type KeepWaiting<'a> = &'a mut dyn FnMut(&str) -> bool;

/// Reads the configuration, and waits until the node's own names resolve: a new pod gets its name after its start.
pub fn wait_for_config(path: &Path, keep_waiting: KeepWaiting<'_>) -> Result<Loaded, Error> {
    loop {
        let error = match load(path) {
            Ok(loaded) => return Ok(loaded),
            Err(error) => error,
        };
        let FileError::Address { source: AddressError::Unresolved { given, .. }, .. } = &error else {
            return Err(Error::new(ErrorKind::Config, error));
        };
        // The level is that of an error, so that `--quiet` does not hide why the node is not there.
        tracing::error!(
            target: log_target::LIFECYCLE,
            "{error}; the node waits for its own name; correct the file if the name is wrong"
        );
        let begun = Instant::now();
        loop {
            pause(keep_waiting, &format!("waiting until {given:?} resolves"), &error)?;
            let resolves = || given.parse::<Address>().and_then(|name| name.resolve()).is_ok();
            if begun.elapsed() >= WARN_INTERVAL || resolves() {
                break;
            }
        }
    }
}

/// Retries the opening of an old root while a member runs an older version.
pub(super) fn outwait_older_members<T>(
    keep_waiting: KeepWaiting<'_>,
    open: impl Fn() -> Result<T, OpenError>,
) -> Result<T, Error> {
    let mut warned: Option<Instant> = None;
    loop {
        let error = match open() {
            Err(error @ OpenError::OlderMember { .. }) => error,
            opened => return Ok(opened?),
        };
        if warned.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
            warned = Some(Instant::now());
            tracing::error!(target: log_target::LIFECYCLE, "the node waits: {error}");
        }
        pause(keep_waiting, "waiting until no member runs an older version", &error)?;
    }
}

/// Returns the executor of the node's cores.
pub fn choose_host(given: Option<Host>, loaded: &Loaded) -> Result<Host, Error> {
    let host = given.unwrap_or(loaded.host);
    host.check().map_err(|error| Error::new(ErrorKind::InvalidInput, error))?;
    if host != Host::Pinned && loaded.node.cores.pin {
        let kind = if given.is_some() { ErrorKind::InvalidInput } else { ErrorKind::Config };
        return Err(Error::new(kind, "cores.pin binds threads of the host `pinned`, and no other's"));
    }
    Ok(host)
}

/// Warns once the node is ready if the cluster has another number of copies than the file, where 0 means no number.
pub(super) fn compare_copies(engine: Engine, configured: u32, tools: Tools) -> io::Result<Option<Job>> {
    if configured == 0 {
        return Ok(None);
    }
    let job = Job::periodic("ringway-copies", RETRY_INTERVAL, move |_| {
        if matches!(engine.status().wait().map(|status| status.ready), Ok(false) | Err(NoAnswer::Busy)) {
            return ControlFlow::Continue(());
        }
        let present = engine.admin().placement().wait().ok().and_then(|placement| placement.copies);
        if let Some(present) = present.filter(|present| *present != configured) {
            tracing::warn!(
                target: log_target::LIFECYCLE,
                "`copies = {configured}` has no effect: the cluster has {present}; use {}",
                Advice::from(Action::SetCopies(configured)).text(tools)
            );
        }
        ControlFlow::Break(())
    });
    job.map(Some)
}

/// Sleeps until the next attempt, unless the caller ends the wait.
fn pause(keep_waiting: KeepWaiting<'_>, reason: &str, cause: &dyn fmt::Display) -> Result<(), Error> {
    let began = Instant::now();
    while began.elapsed() < RETRY_INTERVAL {
        if !keep_waiting(reason) {
            return Err(Error::new(ErrorKind::Interrupted, cause).context("the start has stopped waiting"));
        }
        thread::sleep(ASK_INTERVAL);
    }
    Ok(())
}
