//! Connections between a node and the processes of `ringway run`. `messages` has the protocol.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::Directory;
use super::messages::{CutAnswer, Message, RunBody, RunReport, RunnerReport, answer};
use super::requests::{cut_of, with_section};
use super::run_keeper::KnownRuns;
use super::runs::RunState;
use crate::base::ids::ShardId;
use crate::base::job::{Job, JobSignal};
use crate::daemon::http::{Refusal, conflict, not_found, unavailable};
use crate::daemon::presets::{self, Stop};
use crate::flows::cuts::CutRequest;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;

/// Most runners of a node, each with a thread.
const RUNNERS_MAX: usize = 1024;

/// Runners that a node admits. `None` before its start, and while it stops.
#[derive(Default)]
pub(super) struct Admission(Mutex<Option<Runners>>);

/// Runners of a node. Dropping the value ends their connections.
#[derive(Default)]
pub(super) struct Runners {
    connections: Vec<Connected>,
    /// Ways in which the presets of the shards stop their engines.
    stops: BTreeMap<u32, Stop>,
}

/// Job that serves one connection.
struct Connected {
    job: Job,
    stream: Weak<UnixStream>,
    /// Time that the runner's engine has to stop.
    stop_time: Duration,
}

/// Connection to one runner.
struct Connection {
    stream: Arc<UnixStream>,
    admission: Arc<Admission>,
    runs: Arc<KnownRuns>,
    directory: Directory,
    shard: Shard,
    /// Whether the runner has the engine's lock, and has told of no end since.
    has_engine: bool,
    /// File with the runner's token, if the node no longer accepts that.
    refused_file: Option<String>,
}

/// Lets runners connect until the node stops or its keepers are dropped. `engines` has the preset of each shard.
pub fn admit(engine: &Engine, engines: &BTreeMap<u32, String>) {
    let stops = engines.iter().filter_map(|(shard, preset)| Some((*shard, presets::stop(preset)?))).collect();
    *engine.local::<Admission>().0.lock() = Some(Runners { connections: Vec::new(), stops });
}

/// Connects to a runner, and answers its questions until it goes.
pub fn connect(engine: &Engine, args: &RunBody) -> Result<RunReport, Refusal> {
    let stopping = || unavailable("the node is stopping");
    // The keepers go after the admission is closed, so their absence says nothing then.
    let directory = with_section(engine, args.shard);
    let admission = engine.local::<Admission>();
    let stop = admission.0.lock().as_ref().ok_or_else(stopping)?.stops.get(&args.shard).copied();
    let directory = directory?;
    let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
    let text = shard.directory().to_str().ok_or(conflict("the directory's path is not UTF-8"))?;
    let (stop_signal, stop_millis) = stop.map(|stop| (stop.signal, stop.seconds * 1000)).unzip();
    let report = RunReport { directory: text.into(), stop_signal, stop_millis, takes_reports: true };
    if args.only_checks {
        return Ok(report);
    }
    let mut stream =
        args.address().and_then(|address| UnixStream::connect_addr(&address)).map_err(|error| {
            let elsewhere =
                "the node is on another host or in another network namespace; run the command beside it";
            if error.kind() == io::ErrorKind::ConnectionRefused {
                conflict(elsewhere)
            } else {
                unavailable(error)
            }
        })?;
    stream.write_all(&args.key.to_le_bytes()).map_err(unavailable)?;
    let stream = Arc::new(stream);
    let mut runners = admission.0.lock();
    let connections = &mut runners.as_mut().ok_or_else(stopping)?.connections;
    connections.retain(|one| !one.job.is_finished());
    if connections.len() >= RUNNERS_MAX {
        return Err(unavailable(format!("the node has {RUNNERS_MAX} runners already")));
    }
    let stop_millis = stop_millis.filter(|_| args.follows_preset).unwrap_or(args.stop_millis);
    let weak_stream = Arc::downgrade(&stream);
    let connection = Connection {
        stream,
        admission: Arc::clone(&admission),
        runs: engine.local(),
        directory,
        shard,
        has_engine: false,
        refused_file: None,
    };
    let job = Job::spawn("ringway-runner", move |signal| connection.serve(signal)).map_err(unavailable)?;
    connections.push(Connected { job, stream: weak_stream, stop_time: Duration::from_millis(stop_millis) });
    Ok(report)
}

/// Returns whether a process of an engine has the lock of a directory.
pub(super) fn has_engine(directory: &Directory) -> bool {
    matches!(lock(directory), Err(TryLockError::WouldBlock))
}

impl Admission {
    /// Ends all permits. The connections end when the result is dropped.
    pub(super) fn close(&self) -> Runners {
        self.0.lock().take().unwrap_or_default()
    }

    fn is_closed(&self) -> bool {
        self.0.lock().is_none()
    }
}

impl Runners {
    /// Returns the longest time that one of the engines has to stop.
    pub(super) fn stop_time(&self) -> Duration {
        let connected = self.connections.iter().filter(|one| !one.job.is_finished());
        connected.map(|one| one.stop_time).max().unwrap_or_default()
    }
}

impl Drop for Runners {
    fn drop(&mut self) {
        for stream in self.connections.iter().filter_map(|one| one.stream.upgrade()) {
            let _closed_already = stream.shutdown(Shutdown::Both);
        }
    }
}

impl Connection {
    fn serve(mut self, signal: &JobSignal) {
        let _attached = self.directory.control.attach();
        let shard = self.shard.id().0;
        self.runs.change(|runs, _| runs.on(shard).runners += 1);
        // A runner that has given up on a frozen node takes no answer, and has still sent its report.
        while let Ok(message) = Message::read(&*self.stream) {
            match message {
                Message::Ask { takes_lock } => self.ask(takes_lock),
                Message::Report(report) => self.note(report, signal),
            }
        }
        if self.admission.is_closed() {
            self.end(RunState::Interrupted, "the node is stopping");
        } else {
            self.end(RunState::Failed, "`ringway run` was killed");
        }
        self.note(RunnerReport::Token { refused_file: None }, signal);
        self.runs.change(|runs, _| runs.on(shard).runners -= 1);
    }

    fn ask(&mut self, takes_lock: bool) {
        if takes_lock {
            self.end(RunState::Interrupted, "the node has ended its permit");
        }
        let (permit, held) = match self.permit() {
            Ok(_) if takes_lock => match lock(&self.directory) {
                // The keeper may have ended the permit and found no engine, just before the lock was taken.
                Ok(file) => (self.permit(), Some(file)),
                Err(TryLockError::WouldBlock) => (Err("another engine runs on this node".to_owned()), None),
                Err(TryLockError::Error(error)) => {
                    let path = self.directory.engine_lock.display();
                    (Err(format!("the node cannot lock {path}: {error}")), None)
                }
            },
            permit => (permit, None),
        };
        let sent =
            answer(&self.stream, &permit.clone().map(|(_, number)| number), held.as_ref().map(AsFd::as_fd));
        if let (Ok((epoch, _)), Some(_), Ok(())) = (permit, &held, sent) {
            self.has_engine = true;
            self.runs.change(|runs, now| runs.begin(self.shard.id().0, epoch, now));
        }
    }

    fn note(&mut self, report: RunnerReport, signal: &JobSignal) {
        let shard = self.shard.id().0;
        match report {
            RunnerReport::Ended { state, why } => self.end(state, &why),
            RunnerReport::Leaves => self.runs.change(|runs, now| runs.leave(shard, now)),
            RunnerReport::Token { refused_file } => self.runs.change(|runs, _| {
                let files = &mut runs.on(shard).refused_files;
                let former = files.iter().position(|file| Some(file) == self.refused_file.as_ref());
                former.map(|at| files.remove(at));
                files.extend(refused_file.clone());
                self.refused_file = refused_file;
            }),
            RunnerReport::Wait { millis } => {
                let asked = self.directory.control.ask(CutRequest::Wait);
                let cut = cut_of(signal.wait_within(asked, Duration::from_millis(millis)))
                    .map(drop)
                    .map_err(|refusal| refusal.to_string());
                let _has_gone = answer(&self.stream, &CutAnswer { cut }, None);
            }
            RunnerReport::Unknown(_) => {}
        }
    }

    fn end(&mut self, state: RunState, why: &str) {
        if std::mem::take(&mut self.has_engine) {
            self.runs.change(|runs, now| runs.end(self.shard.id().0, state, why, now));
        }
    }

    /// Returns the epoch of the lease with the number of the `Permit`.
    fn permit(&self) -> Result<(u64, u64), String> {
        if self.admission.is_closed() {
            return Err("the node is stopping".to_owned());
        }
        self.directory.control.permit_with_epoch().ok_or_else(|| match self.shard.writer() {
            None => format!("the node does not have the writer lease of shard {}", self.shard.id().0),
            Some(_) => {
                "the node fetches the last cut, or hands the lease over; see `ringway status`".to_owned()
            }
        })
    }
}

/// Takes the engine's lock. The descriptor does not permit to write.
fn lock(directory: &Directory) -> Result<File, TryLockError> {
    let opened =
        File::options().read(true).custom_flags(libc::O_CREAT).mode(0o600).open(&directory.engine_lock);
    let file = opened.map_err(TryLockError::Error)?;
    file.try_lock().map(|()| file)
}
