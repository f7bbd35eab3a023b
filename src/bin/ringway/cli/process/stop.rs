//! Signals: those that stop a command, the one that makes a node read its configuration again, and stray ones.
//!
//! The main thread installs the handlers before a command does anything else. A flag keeps a signal that comes early.

use std::io::{IsTerminal, stderr};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fs, process, thread};

use rustix::event::{Timespec, poll};
use signal_hook::consts::{SIGALRM, SIGHUP, SIGINT, SIGTERM, SIGUSR1, SIGUSR2, SIGXFSZ};
use signal_hook::iterator::Signals;
use signal_hook::low_level::signal_name;

use super::exit::{Exit, Failure};
use super::log;

/// Returns the flag that Ctrl-C and SIGTERM set from the first call on.
pub(crate) fn stop_signal() -> Result<Arc<AtomicBool>, Failure> {
    static STOP: OnceLock<Arc<AtomicBool>> = OnceLock::new();
    let is_first = STOP.get().is_none();
    let stop = STOP.get_or_init(Arc::default);
    if is_first {
        for signal in [SIGINT, SIGTERM] {
            // The second signal ends the process at once.
            signal_hook::flag::register_conditional_shutdown(signal, 130, Arc::clone(stop))?;
            signal_hook::flag::register(signal, Arc::clone(stop))?;
        }
    }
    Ok(Arc::clone(stop))
}

/// Returns the flag that SIGHUP sets from the first call on.
pub(crate) fn reload_signal() -> Result<Arc<AtomicBool>, Failure> {
    static RELOAD: OnceLock<Arc<AtomicBool>> = OnceLock::new();
    let is_first = RELOAD.get().is_none();
    let reload = RELOAD.get_or_init(Arc::default);
    if is_first {
        signal_hook::flag::register(SIGHUP, Arc::clone(reload))?;
    }
    Ok(Arc::clone(reload))
}

/// Lets SIGHUP stop the command cleanly, unless the process ignores it.
pub(crate) fn stop_on_hang_up() -> Result<(), Failure> {
    if !ignores_hang_up() {
        signal_hook::flag::register(SIGHUP, stop_signal()?)?;
    }
    Ok(())
}

/// Returns whether the parent may have made the process ignore SIGHUP, as nohup(1) does.
pub(crate) fn ignores_hang_up() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored =
        status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    ignored.is_none_or(|mask| mask & (1 << (SIGHUP - 1)) != 0)
}

/// Keeps a server alive at the signals that its own writes may raise.
pub(crate) fn survive_own_writes() -> Result<(), Failure> {
    ringway::internal::ignore_terminal_stops();
    // A write beyond `ulimit -f` then fails like any other. A line about it could raise the signal again.
    signal_hook::flag::register(SIGXFSZ, Arc::default())?;
    Ok(())
}

/// Keeps a server alive at signals that mean nothing to it, such as those that scripts send after rotating a log.
pub(crate) fn survive_stray_signals() -> Result<(), Failure> {
    let mut signals = Signals::new([SIGUSR1, SIGUSR2, SIGALRM])?;
    let tell = move || {
        signals.forever().filter_map(signal_name).for_each(|name| tracing::warn!("{name} has no effect"))
    };
    thread::Builder::new().name("ringway-signals".to_owned()).spawn(tell).map(drop)?;
    Ok(())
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
            // The command has to end also if its standard error is closed or full.
            let _else_directly = log::detach();
            log::finish(Some(&format!("{clear}ringway: interrupted")));
            process::exit(i32::from(Exit::Interrupted.code()));
        }
    };
    thread::Builder::new().name("ringway-signals".to_owned()).spawn(wait).map(drop)?;
    Ok(())
}
