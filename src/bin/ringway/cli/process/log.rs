//! Log of the command: events with their time on standard error.
//!
//! `RUST_LOG` selects events by module and level, such as `info,ringway::raft=debug`, and overrides the flags.
//!
//! A command that serves others logs through a queue, and never waits for the reader. Every other command writes
//! directly, and loses no line.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, OnceLock};
use std::{panic, thread};

use ringway::admin::node::log_layer;
use ringway::internal::selects_events;
use ringway::status::Problem;
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, reload};

use super::log_queue::LogQueue;
use super::output::InOrder;
use crate::s3;

/// Levels that hold unless a setting replaces them.
const DEFAULT_LEVELS: &str = "warn,openraft=off";

type Setter = Box<dyn Fn(Option<Targets>) + Send + Sync>;

/// Changes the levels of the log. Missing if `RUST_LOG` has set them.
static SETTER: OnceLock<Setter> = OnceLock::new();

/// Queue before standard error. Missing if the command writes directly.
static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// Makes the log independent of its reader from now on. Call `finish` before the process ends.
pub(crate) fn detach() -> io::Result<()> {
    // A descriptor of its own keeps the writer from holding the lock of `io::stderr`.
    let queue = LogQueue::start(io::stderr().as_fd().try_clone_to_owned()?.into())?;
    let _only_once = QUEUE.set(queue);
    // The panic of a core aborts the process, so the hook waits for the lines.
    panic::set_hook(Box::new(|panic| {
        let trace = Some(Backtrace::capture()).filter(|trace| trace.status() == BacktraceStatus::Captured);
        let trace = trace.map(|trace| format!("\n{trace}")).unwrap_or_default();
        finish(Some(&format!("thread '{}' {panic}{trace}", thread::current().name().unwrap_or("<unnamed>"))));
    }));
    Ok(())
}

/// Writes a line for people, whatever the level of the log is.
pub(crate) fn say(line: &str) {
    let _nobody_to_tell = writer().write_all(format!("{line}\n").as_bytes());
}

/// Writes a last line, and waits until the reader has the whole log or has stalled.
pub(crate) fn finish(last: Option<&str>) {
    last.into_iter().for_each(say);
    QUEUE.get().iter().for_each(|queue| queue.flush());
}

/// Returns the problem of a log that its reader does not take.
pub(crate) fn problem() -> Option<Problem> {
    QUEUE.get()?.problem()
}

fn writer() -> Box<dyn Write> {
    match QUEUE.get() {
        Some(queue) => Box::new(InOrder(&**queue)),
        None => Box::new(InOrder(io::stderr())),
    }
}

/// Sets the levels of the log by the configuration of a node. With `None`, the flags count again.
///
/// # Errors
/// The text is no list of modules and levels.
pub(crate) fn set(levels: Option<&str>) -> Result<(), String> {
    let targets = levels.map(|text| targets_of("log", text)).transpose()?.flatten();
    match SETTER.get() {
        Some(set) => set(targets),
        None if targets.is_some() => say("ringway: the key `log` has no effect while RUST_LOG is set"),
        None => {}
    }
    Ok(())
}

/// Parses the levels of a setting: `LEVEL`, `TARGET` or `TARGET=LEVEL`, with commas between them. Leaves out each entry
/// that selects nothing, with a warning. Returns `None` if none remains.
pub(crate) fn targets_of(setting: &str, text: &str) -> Result<Option<Targets>, String> {
    let example = "such as `info` or `warn,ringway::raft=debug`";
    let wrong = |error| format!("{setting}: {text:?} is no list of modules and levels, {example}: {error}");
    let parse = |list: &str| list.parse::<Targets>().map_err(wrong);
    let mut given = String::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        if parse(entry)?.iter().all(|(target, _)| target == s3::REQUEST_LOG || selects_events(target)) {
            given.extend([",", entry]);
        } else {
            say(&format!(
                "ringway: {setting}: {entry:?} has no effect: it names no level and no module, {example}"
            ));
        }
    }
    (!given.is_empty()).then(|| parse(&format!("{DEFAULT_LEVELS}{given}"))).transpose()
}

/// Sends the events of the library to standard error. The default level is `warn`, and the flags change it.
pub(crate) fn start(verbose: u8, quiet: bool) {
    let level = match (quiet, verbose) {
        (true, _) => Level::ERROR,
        (false, 0) => Level::WARN,
        (false, 1) => Level::INFO,
        (false, 2) => Level::DEBUG,
        (false, _) => Level::TRACE,
    };
    // openraft logs each step of its workers, which is thousands of lines per second on an idle node.
    let consensus = if verbose >= 3 { level.into() } else { LevelFilter::OFF };
    let by_flags = Targets::new().with_default(level).with_target("openraft", consensus);
    let given = std::env::var_os("RUST_LOG").unwrap_or_default();
    let given = targets_of("RUST_LOG", &given.to_string_lossy());
    let given = given.inspect_err(|why| say(&format!("ringway: {why}"))).unwrap_or_default();
    let is_fixed = given.is_some();
    let choose = move |setting: &str, given: Option<Targets>| {
        if given.is_some() && verbose > 0 {
            say(&format!("ringway: --verbose has no effect on the log while {setting} is set"));
        }
        given.unwrap_or_else(|| by_flags.clone()).with_target(s3::REQUEST_LOG, Level::INFO)
    };
    let is_colourful = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let lines =
        tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(is_colourful).with_target(false);
    let (filter, handle) = reload::Layer::new(choose("RUST_LOG", given));
    tracing_subscriber::registry().with(log_layer()).with(lines.with_filter(filter)).init();
    let set = move |new: Option<Targets>| {
        // Without a subscriber, there is no log to change.
        let _ended = handle.reload(choose("the key `log`", new));
    };
    if !is_fixed {
        let _only_once = SETTER.set(Box::new(set));
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::{self, Command, Stdio};

    use super::*;

    const CHILD: &str = "RINGWAY_TEST_ABORTS";

    fn logs(text: &str, module: &str) -> bool {
        targets_of("log", text).ok().flatten().expect("a list").would_enable(module, &Level::INFO)
    }

    #[test]
    fn a_target_selects_the_modules_below_it_and_no_others() {
        let levels = " error, ringway::raft=debug,ringway::daemon=info,";
        assert!(logs(levels, "ringway::raft::serve") && logs(levels, "ringway::daemon::s3"));
        assert!(!logs(levels, "ringway::segment"));
    }

    #[test]
    fn warnings_stay_on_unless_a_level_switches_them_off() {
        let warns = |text| {
            let targets = targets_of("log", text).expect("a list").expect("it is not empty");
            targets.would_enable("ringway::segment", &Level::WARN)
        };
        assert_eq!(
            ["warning,openraft", "ringway::raft=debug", "error", "off"].map(warns),
            [true, true, false, false]
        );
    }

    #[test]
    fn an_entry_that_selects_nothing_is_left_out() {
        let counts = |text| targets_of("log", text).expect("a list").is_some();
        assert_eq!(
            ["verbose", "ringway::store=info", "ringway::segment::landing=info"].map(counts),
            [false; 3]
        );
        assert_eq!(["ringway=info", "ringway::segment", "ringway::daemon::s3=info"].map(counts), [true; 3]);
    }

    #[test]
    fn the_consensus_library_logs_only_if_it_is_named() {
        assert!(logs("info", "ringway::raft") && !logs("info", "openraft::core"));
        assert!(logs("warn,openraft=info", "openraft::core"));
    }

    /// The child logs more than a pipe holds, so lines wait in the queue when it panics.
    #[test]
    fn the_last_lines_before_an_abort_come_out() {
        if std::env::var_os(CHILD).is_some() {
            detach().expect("a thread");
            start(0, false);
            (0..3000).for_each(|number| tracing::warn!("{number:999}."));
            let _caught = panic::catch_unwind(|| panic!("the reason"));
            process::abort();
        }
        let mut command = Command::new(std::env::current_exe().expect("it runs"));
        command.arg("the_last_lines_before_an_abort").env(CHILD, "1").env_remove("RUST_LOG");
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it starts");
        let mut pipe = child.stderr.take().expect("piped");
        let mut log = String::new();
        while pipe.by_ref().take(16 << 10).read_to_string(&mut log).expect("text") > 0 {
            thread::sleep(std::time::Duration::from_millis(2));
        }
        assert_eq!(child.wait().expect("it ends").code(), None);
        assert_eq!(log.matches(" WARN ").count(), 3000);
        assert!(log.split_once(" 2999.").is_some_and(|(_, rest)| rest.contains("the reason")));
    }
}
