//! Signals that `ringway run` passes on to its engine, and the names of signals.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ringway::internal::ProcessGroup;
use signal_hook::consts::{SIGALRM, SIGHUP, SIGQUIT, SIGTSTP, SIGUSR1, SIGUSR2, SIGWINCH};
use signal_hook::iterator::Signals;
use signal_hook::low_level::signal_name;

use crate::cli::process::exit::Failure;
use crate::cli::process::stop::{ignores_hang_up, stop_signal};

/// Signals of this process.
pub(super) struct Relay {
    passed_on: Signals,
    stop: Arc<AtomicBool>,
    /// Whether the parent has made this process ignore SIGHUP, as nohup(1) does.
    pub(super) ignores_hang_up: bool,
    had_terminal: bool,
}

impl Relay {
    pub(super) fn install() -> Result<Self, Failure> {
        let ignores_hang_up = ignores_hang_up();
        let had_terminal = has_terminal();
        // Ctrl-Z would stop this process alone, and the engine would outlast its lease.
        signal_hook::flag::register(SIGTSTP, Arc::default())?;
        let passed_on = Signals::new([SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH])?;
        Ok(Self { passed_on, stop: stop_signal()?, ignores_hang_up, had_terminal })
    }

    /// Sends the signals that have come to the engine's first process. Without an engine, only SIGQUIT has an effect.
    pub(super) fn pass_on(&mut self, engine: Option<&ProcessGroup>) {
        for signal in self.passed_on.pending() {
            // The same signal asks for a reload while the terminal exists.
            let is_hung_up =
                signal == SIGHUP && self.had_terminal && !self.ignores_hang_up && !has_terminal();
            if is_hung_up || (signal == SIGQUIT && engine.is_none()) {
                self.stop.store(true, Ordering::Relaxed);
            } else if let Some(engine) = engine {
                engine.signal_leader(signal);
            }
        }
    }

    /// Returns whether the command was told to stop.
    pub(super) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Reads the name of a signal, with or without `SIG` and in any case, or its number.
pub(super) fn parse(text: &str) -> Result<i32, String> {
    let given = text.trim().to_ascii_uppercase();
    let is_named = |signal: &i32| {
        let name = signal_name(*signal);
        name.is_some_and(|name| name == given || name[3..] == given || given == signal.to_string())
    };
    (1..32).find(is_named).ok_or_else(|| "expected a signal such as TERM, SIGINT or 3".to_owned())
}

/// Returns whether this process has a controlling terminal.
fn has_terminal() -> bool {
    File::options().read(true).custom_flags(libc::O_NONBLOCK).open("/dev/tty").is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_signal_is_read_by_its_name_and_its_number_and_nothing_else_is() {
        for (signal, name) in (1..32).filter_map(|signal| Some((signal, signal_name(signal)?))) {
            for text in [name, &name[3..], &name.to_lowercase(), &format!(" {signal} ")] {
                assert_eq!(parse(text), Ok(signal), "{text}");
            }
        }
        assert!(["", "0", "SIG", "-15", "99", "INT TERM", "é"].iter().all(|text| parse(text).is_err()));
    }
}
