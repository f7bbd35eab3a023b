//! Starts the engine under each permit of the node, and stops it.

use std::ffi::OsString;
use std::fs;
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::{self, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use ringway::internal::{Foreground, ProcessGroup};
use signal_hook::consts::{SIGCONT, SIGINT, SIGKILL, SIGTERM};

use super::link::{Link, is_about_token, token_file};
use super::signals::{self, Relay};
use crate::cli::client::args::WatchedShard;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::stop::pause;
use crate::daemon::cuts::messages::{RunnerReport, STOP_TIME};
use crate::daemon::cuts::runs::RunState;
use crate::daemon::units::Unit;

/// Interval between two questions to the node, and between two looks at the engine.
const LOOK: Duration = Duration::from_millis(50);
/// Pause before a node that is away is tried again.
const RETRY: Duration = Duration::from_millis(100);
/// Pause before a token that was refused is read again. The node counts each refusal.
const TOKEN_RETRY: Duration = Duration::from_secs(1);

/// `ringway run`.
#[derive(Args, Debug)]
#[command(mut_arg("timeout", |timeout| timeout.help("Seconds to wait for the last cut")))]
pub(crate) struct Run {
    #[command(flatten)]
    of: WatchedShard,
    #[command(flatten)]
    engine: EngineArgs,
}

#[derive(Args, Debug)]
struct EngineArgs {
    /// Signal that stops the engine, such as INT. Without it: the signal of the node's preset, or TERM.
    #[arg(long, value_name = "SIGNAL", value_parser = signals::parse)]
    stop_signal: Option<i32>,
    /// Seconds between that signal and SIGKILL. The node's preset may have a longer default. Also with a unit, as in
    /// 10m.
    #[arg(long, value_name = "SECONDS", default_value = "10")]
    #[arg(value_parser = Unit::Seconds.flag(0..=3600_u32))]
    stop_timeout: Option<u32>,
    /// Engine with its arguments, after `--`. It has to stay in the foreground.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

struct Runner {
    args: EngineArgs,
    signals: Relay,
    quiet: bool,
    /// Last line on standard error.
    said: String,
}

/// Reason to stop the engine.
enum End {
    /// The engine has ended by itself, or the command was told to stop.
    Finished,
    /// The permit has ended, for this reason.
    Refused(String),
    /// The node is dead or frozen.
    Silent,
}

/// Runs the command. If the engine has run to its end, the process exits with the engine's code.
pub(crate) fn run(Run { of, engine: args }: Run, quiet: bool) -> Result<(), Failure> {
    let mut runner = Runner { args, signals: Relay::install()?, quiet, said: String::new() };
    let of = Arc::new(of);
    let mut was_accepted = false;
    while !runner.signals.is_stopped() {
        match Link::connect(&of, runner.args.stop_time()) {
            Ok(mut link) => {
                was_accepted = true;
                if let Some(status) = runner.follow(&mut link, &of)? {
                    log::finish(None);
                    process::exit(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)));
                }
            }
            Err(Failure { exit: Exit::Unreachable, message, .. }) => {
                runner.say(format!("waiting: {message}"))
            }
            // The secret may have changed long ago, and no operator would start this command again.
            Err(failure) if was_accepted && is_about_token(&failure) => {
                runner.say(format!("waiting: {}; {}", failure.message, replace_token(&of)));
                pause(TOKEN_RETRY);
            }
            Err(failure) => return Err(failure),
        }
        runner.rest(RETRY, None);
    }
    Ok(())
}

fn replace_token(of: &WatchedShard) -> String {
    format!("put a valid token into {}, which this command reads again", token_file(of))
}

impl Run {
    /// Lets the node's preset choose the time that the command line does not give.
    pub(crate) fn drop_default(&mut self, given: &ArgMatches) {
        self.engine
            .stop_timeout
            .take_if(|_| given.value_source("stop_timeout") == Some(ValueSource::DefaultValue));
    }
}

impl EngineArgs {
    fn stop_time(&self) -> Option<Duration> {
        self.stop_timeout.map(|seconds| Duration::from_secs(seconds.into()))
    }
}

impl Runner {
    /// Runs the engine under each permit of one connection. Returns its status if it is not to run again.
    fn follow(&mut self, link: &mut Link, of: &WatchedShard) -> Result<Option<ExitStatus>, Failure> {
        while !self.signals.is_stopped() {
            let (permit, lock) = match link.ask(true) {
                Ok((Ok(permit), Some(lock))) => (permit, lock),
                Ok((Err(why), _)) => {
                    self.say(format!("waiting: {why}"));
                    check_token(link, of);
                    self.rest(LOOK, None);
                    continue;
                }
                Ok((Ok(_), None)) | Err(_) => return Ok(None),
            };
            let terminal = Foreground::of_input();
            let mut engine = self.start(link, &lock, terminal.as_ref()).inspect_err(|failure| {
                link.tell(RunnerReport::Ended { state: RunState::Failed, why: failure.message.clone() });
            })?;
            let end = self.watch(&mut engine, link, of, permit);
            let why = match &end {
                End::Finished => None,
                End::Refused(why) => Some(why.as_str()),
                End::Silent => Some("the node does not answer"),
            };
            why.iter().for_each(|why| self.say(format!("stopping the engine: {why}")));
            let status = self.end(engine, link);
            // The terminal sends Ctrl-C to the engine alone.
            let is_interrupted = status.signal() == Some(SIGINT) || status.code() == Some(128 + SIGINT);
            let is_meant = (terminal.is_some() && is_interrupted) || self.signals.is_stopped();
            drop(terminal);
            let Some(why) = why.filter(|_| !self.signals.is_stopped()) else {
                let state = if is_meant || status.success() { RunState::Finished } else { RunState::Failed };
                link.tell(RunnerReport::Ended { state, why: status.to_string() });
                // The lock is still held, so a stopping node and a hand-over wait for this cut too.
                return self.last_cut(link, status).map(Some);
            };
            link.tell(RunnerReport::Ended { state: RunState::Interrupted, why: why.to_owned() });
            if matches!(end, End::Silent) {
                return Ok(None);
            }
        }
        link.tell(RunnerReport::Leaves);
        Ok(None)
    }

    fn start(
        &mut self,
        link: &Link,
        lock: &OwnedFd,
        terminal: Option<&Foreground>,
    ) -> Result<ProcessGroup, Failure> {
        let directory = &link.told.directory;
        let unreached = format!("this process cannot reach the node's directory {}", directory.display());
        fs::metadata(directory).map_err(|error| Failure::new(Exit::Config, error).at(unreached))?;
        let (program, arguments) = self.args.command.split_first().expect("the command is required");
        let mut command = Command::new(program);
        let unstarted = format!("cannot start {}", program.display());
        command.args(arguments).env("RINGWAY_DIRECTORY", directory);
        // A terminal stops a process that reads from it in the background.
        if terminal.is_none() && io::stdin().is_terminal() && Foreground::is_taken() {
            command.stdin(Stdio::null());
            self.say(
                "the engine gets no input, because this command is in the terminal's background".to_owned(),
            );
        }
        self.say(format!("starting the engine on {}", directory.display()));
        // The new engine reads its configuration anyway, and could die before it has handlers.
        self.signals.pass_on(None);
        ProcessGroup::start(command, lock.as_fd(), terminal, self.signals.ignores_hang_up)
            .map_err(|error| Failure::from(error).at(unstarted))
    }

    /// Waits until the engine has to stop.
    fn watch(&mut self, engine: &mut ProcessGroup, link: &mut Link, of: &WatchedShard, permit: u64) -> End {
        loop {
            self.rest(LOOK, Some(engine));
            check_token(link, of);
            match link.ask(false).map(|(permit, _)| permit) {
                _ if engine.collect().is_some() || self.signals.is_stopped() => return End::Finished,
                Ok(Ok(now)) if now == permit => {}
                Ok(Ok(_)) => return End::Refused("the node's lease was interrupted".to_owned()),
                Ok(Err(why)) => return End::Refused(why),
                Err(_) => return End::Silent,
            }
        }
    }

    /// Ends all processes of the engine, and returns the status of the first one.
    fn end(&mut self, mut engine: ProcessGroup, link: &Link) -> ExitStatus {
        let time = self.args.stop_time().or(link.told.stop_millis.map(Duration::from_millis));
        let began = Instant::now();
        let time = time.unwrap_or(STOP_TIME);
        engine.signal(self.args.stop_signal.or(link.told.stop_signal).unwrap_or(SIGTERM));
        // A stopped process would not see the signal.
        engine.signal(SIGCONT);
        loop {
            if let Some(status) = engine.collect().filter(|_| !engine.signal(0)) {
                return status;
            }
            if began.elapsed() >= time {
                engine.signal(SIGKILL);
                self.say(format!(
                    "killing the engine: it has not ended within {} s; see --stop-signal and --stop-timeout",
                    time.as_secs()
                ));
            }
            self.rest(LOOK, Some(&engine));
        }
    }

    /// Waits for the cut of an engine that has ended. The command does not succeed without that cut.
    fn last_cut(&mut self, link: &Link, status: ExitStatus) -> Result<ExitStatus, Failure> {
        self.say(format!("the engine has ended ({status}); waiting for the last cut"));
        match link.wait_for_cut().map_err(|why| why.at("the engine's last commits may be on this node only"))
        {
            Ok(()) => {}
            Err(failure) if status.success() => return Err(failure),
            Err(failure) => log::say(&format!("ringway: {}", failure.message)),
        }
        Ok(status)
    }

    fn rest(&mut self, time: Duration, engine: Option<&ProcessGroup>) {
        pause(time);
        self.signals.pass_on(engine);
    }

    fn say(&mut self, line: String) {
        if !self.quiet && line != self.said {
            log::say(&format!("ringway: {line}"));
        }
        self.said = line;
    }
}

/// Warns if the node would not accept this command again.
fn check_token(link: &mut Link, of: &WatchedShard) {
    if let Some(why) = link.check_token() {
        let remedy = replace_token(of);
        log::say(&format!("ringway: the engine will not start after a restart of the node: {why}; {remedy}"));
    }
}
