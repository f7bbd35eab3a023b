//! Time limit of the whole command: the `--timeout` or `--within` that the command line has.
//!
//! No command starts the limit, because the name of its flag is enough. Every request to a node ends with the limit,
//! and a thread ends the process if the command waits for anything else.
//!
//! The default of such a flag is no limit of the whole command. Reading or copying large files may take longer, and a
//! frozen node is noticed by its silence.

use std::time::{Duration, Instant};
use std::{io, process, thread};

use clap::ArgMatches;
use clap::parser::ValueSource;
use parking_lot::{Mutex, MutexGuard};

use super::exit::Exit;
use super::log;
use crate::daemon::units::Unit;

/// Time after the limit in which a running node can still tell what it has waited for.
pub(crate) const GRACE: Duration = Duration::from_secs(2);
/// Silence after which a node counts as frozen, unless a limit is given. A command then ends within ten seconds.
const SILENCE: Duration = Duration::from_secs(8);
/// Time after the grace in which the command can fail with a message of its own.
const LAST_WORD: Duration = Duration::from_secs(1);
/// Longest limit that counts. A longer one could overflow the clock.
const TIME_MAX: Duration = Duration::from_secs(u32::MAX as u64);

static LIMIT: Mutex<Limit> = Mutex::new(Limit { time: None, end: None });

struct Limit {
    time: Option<Duration>,
    /// End of the command. A command that runs until it is stopped has none.
    end: Option<Instant>,
}

/// Starts the limit of a command line, if it has one. For `run` and `--watch` it limits only the silence of a node.
pub(crate) fn start(program: &ArgMatches) -> io::Result<()> {
    let command = std::iter::successors(Some(program), |above| Some(above.subcommand()?.1)).last();
    let command = command.unwrap_or(program);
    let is_given = |flag: &str| {
        command.ids().any(|id| id == flag) && command.value_source(flag) == Some(ValueSource::CommandLine)
    };
    let given = |flag| Unit::Seconds.time(command.get_raw(flag)?.next()?.to_str()?).ok();
    let time = ["timeout", "within"].into_iter().filter(|flag| is_given(flag)).find_map(given);
    // `members add --within 0` means that the command does not wait for the groups.
    let Some(time) = time.filter(|time| !time.is_zero()).map(|time| time.min(TIME_MAX)) else {
        return Ok(());
    };
    let lasts = program.subcommand_name() == Some("run") || is_given("watch");
    *limit() = Limit { time: Some(time), end: (!lasts).then(|| Instant::now() + time) };
    let watch = move || {
        while let Some(end) = end() {
            let Some(rest) = (end + GRACE + LAST_WORD).checked_duration_since(Instant::now()) else {
                let _else_directly = log::detach();
                log::finish(Some(&format!("ringway: {}", passed())));
                process::exit(i32::from(Exit::Unreachable.code()));
            };
            thread::sleep(rest);
        }
    };
    thread::Builder::new().name("ringway-limit".to_owned()).spawn(watch).map(drop)
}

/// Waits for a person, whose time does not count.
pub(super) fn uncounted<T>(wait: impl FnOnce() -> T) -> T {
    let mut limit = limit();
    let began = Instant::now();
    let answer = wait();
    limit.end = limit.end.map(|end| end + began.elapsed());
    answer
}

/// Returns the end of the command, if it has a limit.
pub(crate) fn end() -> Option<Instant> {
    limit().end
}

/// Returns whether the command has a limit that has passed.
pub(crate) fn is_over() -> bool {
    end().is_some_and(|end| end <= Instant::now())
}

/// Returns the milliseconds for which a node may wait: the usual time, or the rest of the limit if that is shorter.
pub(crate) fn millis(usual: Duration) -> u64 {
    let time = end().map_or(usual, |end| usual.min(end.saturating_duration_since(Instant::now())));
    // Rounded up, so that the limit has passed when the node gives up.
    u64::try_from(time.as_micros().div_ceil(1000)).unwrap_or(u64::MAX).max(1)
}

/// Returns the silence after which a node counts as frozen.
pub(crate) fn silence() -> Duration {
    limit().time.unwrap_or(SILENCE)
}

/// Returns the words for a limit that has passed.
pub(crate) fn passed() -> String {
    format!("the time limit of {} has passed", humantime::format_duration(silence()))
}

fn limit() -> MutexGuard<'static, Limit> {
    LIMIT.lock()
}
