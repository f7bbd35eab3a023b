//! Signals that stop a command, Ctrl-C and SIGTERM, and the one that makes a node read its configuration again.

use std::io::{IsTerminal, stderr};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use std::{process, thread};

use rustix::event::{Timespec, poll};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::exit::{Exit, Failure};

/// Returns a flag that Ctrl-C and SIGTERM set.
pub(crate) fn stop_signal() -> Result<Arc<AtomicBool>, Failure> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        // The second signal ends the process at once.
        signal_hook::flag::register_conditional_shutdown(signal, 130, Arc::clone(&stop))?;
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    Ok(stop)
}

/// Returns a flag that SIGHUP sets.
pub(crate) fn reload_signal() -> Result<Arc<AtomicBool>, Failure> {
    let reload = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGHUP, Arc::clone(&reload))?;
    Ok(reload)
}

/// Sleeps until the time is over or a signal comes. The kernel prefers the main thread for a signal.
pub(crate) fn pause(length: Duration) {
    let _interrupted = poll(&mut [], Timespec::try_from(length).ok().as_ref());
}

/// Ends the command at a signal and prints a line. This suits commands that need no clean-up.
pub(crate) fn end_on_signal() -> Result<(), Failure> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    let wait = move || {
        if signals.forever().next().is_some() {
            // The line may already contain a progress bar, and the `^C` that the terminal prints.
            let clear = if stderr().is_terminal() { "\r\x1b[2K" } else { "" };
            eprintln!("{clear}ringway: interrupted");
            process::exit(i32::from(Exit::Interrupted.code()));
        }
    };
    thread::Builder::new().name("ringway-signals".to_owned()).spawn(wait).map(drop)?;
    Ok(())
}
