//! Start of a node: the waits for its own name and for older members, and the settings that depend on its surroundings.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use ringway::{Engine, NoAnswer, OpenError};

use super::systemd;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::stop::{pause, reload_signal};
use crate::daemon::{self, Address, AddressError, FileError, Host, Loaded};

/// Interval between two look-ups of the node's name, and between two looks at a node that is not ready.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a node without a name reads its file again, and repeats its warning.
const WARN_INTERVAL: Duration = Duration::from_secs(30);

/// Reads the configuration, and waits until the node's own names resolve: a new pod gets its name after its start.
/// Returns `None` if the node is told to stop first.
pub(super) fn load(path: &Path, stop: &AtomicBool) -> Result<Option<Loaded>, Failure> {
    let reload = reload_signal()?;
    while !stop.load(Ordering::Relaxed) {
        let error = match daemon::load(path) {
            Ok(loaded) => return Ok(Some(loaded)),
            Err(error) => error,
        };
        let FileError::Address { source: AddressError::Unresolved { given, .. }, .. } = &error else {
            return Err(Failure::new(Exit::Config, error));
        };
        // The level is that of an error, so that `--quiet` does not hide why the node is not there.
        tracing::error!("{error}; the node waits for its own name; correct the file if the name is wrong");
        systemd::waiting(&format!("waiting until {given:?} resolves"));
        let begun = Instant::now();
        loop {
            pause(LOOK_INTERVAL);
            if stop.load(Ordering::Relaxed)
                || reload.swap(false, Ordering::Relaxed)
                || begun.elapsed() >= WARN_INTERVAL
                || given.parse::<Address>().and_then(|name| name.resolve()).is_ok()
            {
                break;
            }
        }
    }
    systemd::stopping();
    Ok(None)
}

/// Repeats the opening of an old root while a member runs an older version. Returns `None` if the node is told to stop.
pub(super) fn outwait_older_members<T>(
    stop: &AtomicBool,
    open: impl Fn() -> Result<T, OpenError>,
) -> Result<Option<T>, OpenError> {
    let mut warned: Option<Instant> = None;
    while !stop.load(Ordering::Relaxed) {
        let error = match open() {
            Err(error @ OpenError::OlderMember { .. }) => error,
            opened => return opened.map(Some),
        };
        if warned.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
            warned = Some(Instant::now());
            tracing::error!("the node waits: {error}");
            systemd::waiting("waiting until no member runs an older version");
        }
        pause(LOOK_INTERVAL);
    }
    systemd::stopping();
    Ok(None)
}

/// Returns the executor of the node's cores.
pub(super) fn host(given: Option<Host>, loaded: &Loaded) -> Result<Host, Failure> {
    let host = given.unwrap_or(loaded.host);
    host.check().map_err(|error| Failure::new(Exit::Usage, error))?;
    if host != Host::Pinned && loaded.node.cores.pin {
        let exit = if given.is_some() { Exit::Usage } else { Exit::Config };
        return Err(Failure::new(exit, "cores.pin binds threads of the host `pinned`, and no other's"));
    }
    Ok(host)
}

/// Warns once the node is ready if the cluster has another number of copies than the file, where 0 means no number.
pub(super) fn compare_copies(engine: Engine, configured: u32) -> io::Result<()> {
    if configured == 0 {
        return Ok(());
    }
    let compare = move || {
        while matches!(engine.status().wait().map(|status| status.ready), Ok(false) | Err(NoAnswer::Busy)) {
            thread::sleep(LOOK_INTERVAL);
        }
        let present = engine.admin().placement().wait().ok().and_then(|placement| placement.copies);
        if let Some(present) = present.filter(|present| *present != configured) {
            tracing::warn!(
                "`copies = {configured}` has no effect: the cluster has {present}; use `ringway cluster replicas`"
            );
        }
    };
    thread::Builder::new().name("ringway-copies".to_owned()).spawn(compare).map(drop)
}
