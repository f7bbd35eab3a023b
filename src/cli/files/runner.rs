//! `ringway run`: runs an engine while its node permits it. `daemon::cuts::runners` has the node's side.

use std::ffi::OsString;
use std::io::{self, IsTerminal, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{self, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use clap::Args;
use ringway::internal::ProcessGroup;
use signal_hook::consts::{SIGKILL, SIGTERM, SIGTSTP};

use super::cuts;
use crate::cli::access::secret::read_random;
use crate::cli::client::args::WatchedShard;
use crate::cli::client::endpoint::write_client_within;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::stop::stop_signal;
use crate::daemon::cuts::runners::{RunBody, RunReport, request_permit};
use crate::daemon::units::Unit;

/// Interval between two questions to the node, and between two looks at the engine.
const LOOK: Duration = Duration::from_millis(50);
/// Pause before a node that is away is tried again.
const RETRY: Duration = Duration::from_millis(100);
/// Time without an answer after which a node counts as frozen. Its lease has ended by then.
const SILENCE: Duration = Duration::from_secs(2);

/// `ringway run`.
#[derive(Args, Debug)]
#[command(mut_arg("timeout", |timeout| timeout.help("Seconds to wait for the last cut")))]
pub(crate) struct Run {
    #[command(flatten)]
    of: WatchedShard,
    /// Seconds between SIGTERM and SIGKILL when the engine has to stop. Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    #[arg(value_parser = Unit::Seconds.flag(0..=3600_u32))]
    stop_timeout: u32,
    /// Engine with its arguments, after `--`. It has to stay in the foreground.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

struct Runner<'a> {
    args: &'a Run,
    stop: Arc<AtomicBool>,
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
pub(crate) fn run(args: &Run, quiet: bool) -> Result<(), Failure> {
    let mut runner = Runner { args, stop: stop_signal()?, quiet, said: String::new() };
    // Ctrl-Z would stop this process alone, and the engine would outlast its lease.
    signal_hook::flag::register(SIGTSTP, Arc::default())?;
    while !runner.is_stopped() {
        match connect(args) {
            Ok((node, directory)) => {
                if let Some(status) = runner.follow(&node, &directory)? {
                    log::finish(None);
                    process::exit(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)));
                }
            }
            Err(Failure { exit: Exit::Unreachable, message }) => runner.say(format!("waiting: {message}")),
            Err(failure) => return Err(failure),
        }
        thread::sleep(RETRY);
    }
    Ok(())
}

impl Runner<'_> {
    /// Runs the engine under each permit of one connection. Returns its status if it is not to run again.
    fn follow(&mut self, node: &UnixStream, directory: &Path) -> Result<Option<ExitStatus>, Failure> {
        while !self.is_stopped() {
            let (permit, lock) = match request_permit(node, true) {
                Ok((Ok(permit), Some(lock))) => (permit, lock),
                Ok((Err(why), _)) => {
                    self.say(format!("waiting: {why}"));
                    thread::sleep(LOOK);
                    continue;
                }
                Ok((Ok(_), None)) | Err(_) => break,
            };
            let mut engine = self.start(directory, &lock)?;
            let end = self.watch(&mut engine, node, permit);
            match &end {
                End::Finished => {}
                End::Refused(why) => self.say(format!("stopping the engine: {why}")),
                End::Silent => self.say("stopping the engine: the node does not answer".to_owned()),
            }
            let status = self.end(engine);
            match if self.is_stopped() { End::Finished } else { end } {
                // The lock is still held, so a stopping node and a hand-over wait for this cut too.
                End::Finished => return self.last_cut(status).map(Some),
                End::Refused(_) => {}
                End::Silent => break,
            }
        }
        Ok(None)
    }

    fn start(&mut self, directory: &Path, lock: &OwnedFd) -> Result<ProcessGroup, Failure> {
        let unreached = format!("this process cannot reach the node's directory {}", directory.display());
        fs::metadata(directory).map_err(|error| Failure::new(Exit::Config, error).at(unreached))?;
        let (program, arguments) = self.args.command.split_first().expect("the command is required");
        let mut command = Command::new(program);
        command.args(arguments).env("RINGWAY_DIRECTORY", directory);
        // A terminal stops a process of another group that reads from it.
        if io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }
        self.say(format!("starting the engine on {}", directory.display()));
        ProcessGroup::start(command, lock.as_fd())
            .map_err(|error| Failure::failed(format!("cannot start {}: {error}", program.display())))
    }

    /// Waits until the engine has to stop.
    fn watch(&self, engine: &mut ProcessGroup, node: &UnixStream, permit: u64) -> End {
        loop {
            thread::sleep(LOOK);
            let answer = request_permit(node, false);
            match answer.map(|(permit, _)| permit) {
                _ if engine.collect().is_some() || self.is_stopped() => return End::Finished,
                Ok(Ok(now)) if now == permit => {}
                Ok(Ok(_)) => return End::Refused("the node's lease was interrupted".to_owned()),
                Ok(Err(why)) => return End::Refused(why),
                Err(_) => return End::Silent,
            }
        }
    }

    /// Ends all processes of the engine, and returns the status of the first one.
    fn end(&mut self, mut engine: ProcessGroup) -> ExitStatus {
        let (began, seconds) = (Instant::now(), self.args.stop_timeout);
        engine.signal(SIGTERM);
        loop {
            if let Some(status) = engine.collect().filter(|_| !engine.signal(0)) {
                return status;
            }
            if began.elapsed().as_secs() >= u64::from(seconds) {
                engine.signal(SIGKILL);
                self.say(format!("killing the engine: it has not ended within {seconds} s"));
            }
            thread::sleep(LOOK);
        }
    }

    /// Waits for the cut of an engine that has ended. The command does not succeed without that cut.
    fn last_cut(&mut self, status: ExitStatus) -> Result<ExitStatus, Failure> {
        self.say(format!("the engine has ended ({status}); waiting for the last cut"));
        let cut = cuts::wait(&self.args.of, &[]);
        match cut.map_err(|failure| failure.at("the engine's last commits may be on this node only")) {
            Ok(_) => {}
            Err(failure) if status.success() => return Err(failure),
            Err(failure) => log::say(&format!("ringway: {}", failure.message)),
        }
        Ok(status)
    }

    fn say(&mut self, line: String) {
        if !self.quiet && line != self.said {
            log::say(&format!("ringway: {line}"));
        }
        self.said = line;
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Returns a connection to the node, and the directory of the shard.
fn connect(Run { of, stop_timeout, .. }: &Run) -> Result<(UnixStream, PathBuf), Failure> {
    let mut random = [[0; 8]; 2];
    read_random(random.as_flattened_mut())?;
    let [socket, key] = random.map(u64::from_le_bytes);
    let body = RunBody { shard: of.shard.id, socket, key, stop_millis: u64::from(*stop_timeout) * 1000 };
    let listener = UnixListener::bind_addr(&body.address()?)?;
    listener.set_nonblocking(true)?;
    let endpoint = write_client_within(&of.node, SILENCE)?;
    let RunReport { directory } = endpoint.post("/v1/run", &body)?;
    // The node has sent the key before its answer.
    for mut node in listener.incoming().map_while(Result::ok) {
        let mut sent = [0; 8];
        node.set_nonblocking(true)?;
        if node.read_exact(&mut sent).is_ok() && sent == key.to_le_bytes() {
            node.set_nonblocking(false)?;
            node.set_read_timeout(Some(SILENCE))?;
            return Ok((node, directory));
        }
    }
    Err(Failure::new(Exit::Unreachable, "the node has not connected to this process"))
}
