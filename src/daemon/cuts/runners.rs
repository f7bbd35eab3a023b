//! Connections between a node and the processes of `ringway run`.
//!
//! The runner listens on an abstract Unix socket, and names it in a request to the admin endpoint. The node connects,
//! which works only on the same host, and sends the request's key. The runner then asks with one byte at a time. The
//! engine's lock travels as a descriptor, so the engine's user needs no access to the node's files.

use std::fs::{File, TryLockError};
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use ringway::engine::{Engine, Shard};
use ringway::ids::ShardId;
use ringway::internal::cuts::CutRequest;
use rustix::io::retry_on_intr;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use serde::{Deserialize, Serialize};

use super::requests::{answer_within, with_section};
use super::{Directory, all};
use crate::daemon::http::Refusal;

/// Most runners of a node, each with a thread.
const RUNNERS_MAX: usize = 1024;
/// Longest answer. A reason may have a path.
const ANSWER_BYTES_MAX: usize = 8192;
/// Longest time for which a stopping node waits for engines. systemd kills a service after 90 s.
const ENGINES_TIME_MAX: Duration = Duration::from_secs(60);
/// Time for a runner to notice the end of its permit, and for a killed engine to go.
const NOTICE_TIME: Duration = Duration::from_secs(2);
/// Time for the last cuts of a stopping node.
const LAST_CUT_TIME: Duration = Duration::from_secs(5);
/// Interval at which a stopping node looks whether the engines have ended.
const LOOK: Duration = Duration::from_millis(20);

/// Connections of this process's node, each with the time that its engine has to stop. `None` while the node stops.
static RUNNERS: Mutex<Option<Connections>> = Mutex::new(None);

type Connections = Vec<(Weak<UnixStream>, Duration)>;

/// Request of a runner to be connected.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct RunBody {
    pub(crate) shard: u32,
    /// Random number in the name of the runner's socket.
    pub(crate) socket: u64,
    /// Random number by which the runner knows the node's connection. Every user of the host can see the socket.
    pub(crate) key: u64,
    /// Time between SIGTERM and SIGKILL.
    pub(crate) stop_millis: u64,
}

/// Answer to `RunBody`.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct RunReport {
    pub(crate) directory: PathBuf,
}

/// Number of the permit under which the engine may run, or the reason why it may not.
pub(crate) type Permit = Result<u64, String>;

impl RunBody {
    /// Returns the address of the runner's socket.
    pub(crate) fn address(&self) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(format!("ringway-run-{:016x}", self.socket))
    }
}

/// Lets runners connect until `finish`.
pub(crate) fn admit() {
    *runners() = Some(Vec::new());
}

/// Connects to a runner, and answers its questions until it goes.
pub(crate) fn connect(engine: &Engine, args: &RunBody) -> Result<RunReport, Refusal> {
    let later = |why: &dyn std::fmt::Display| (503, why.to_string());
    // The keepers go after `finish`, so their absence says nothing then.
    let directory = with_section(args.shard);
    runners().as_ref().ok_or_else(|| later(&"the node is stopping"))?;
    let directory = directory?;
    let shard = engine.shard(ShardId(args.shard)).map_err(|error| (404, error.to_string()))?;
    let text = shard.directory().to_str().ok_or((409, "the directory's path is not UTF-8".to_owned()))?;
    let report = RunReport { directory: text.into() };
    let mut stream =
        args.address().and_then(|address| UnixStream::connect_addr(&address)).map_err(|error| {
            let elsewhere =
                "the node is on another host or in another network namespace; run the command beside it";
            if error.kind() == io::ErrorKind::ConnectionRefused {
                (409, elsewhere.to_owned())
            } else {
                later(&error)
            }
        })?;
    stream.write_all(&args.key.to_le_bytes()).map_err(|error| later(&error))?;
    let (stream, mut runners) = (Arc::new(stream), runners());
    let runners = runners.as_mut().ok_or_else(|| later(&"the node is stopping"))?;
    runners.retain(|(stream, _)| stream.strong_count() > 0);
    if runners.len() >= RUNNERS_MAX {
        return Err(later(&format!("the node has {RUNNERS_MAX} runners already")));
    }
    runners.push((Arc::downgrade(&stream), Duration::from_millis(args.stop_millis)));
    let work = move || {
        if let Err(error) = serve(&stream, &directory, &shard) {
            tracing::debug!(%error, "a runner has gone");
        }
    };
    thread::Builder::new().name("ringway-runner".to_owned()).spawn(work).map_err(|error| later(&error))?;
    Ok(report)
}

/// Asks the node for the permit. With `takes_lock`, a permit comes with the engine's lock.
pub(crate) fn request_permit(
    mut node: &UnixStream,
    takes_lock: bool,
) -> io::Result<(Permit, Option<OwnedFd>)> {
    node.write_all(&[u8::from(takes_lock)])?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let (mut bytes, mut passed) = ([0; ANSWER_BYTES_MAX], RecvAncillaryBuffer::new(&mut space));
    // The kernel delivers a message of this size in one piece.
    let receive = || recvmsg(node, &mut [IoSliceMut::new(&mut bytes)], &mut passed, RecvFlags::CMSG_CLOEXEC);
    let count = retry_on_intr(receive)?.bytes;
    let lock = passed.drain().find_map(|message| {
        if let RecvAncillaryMessage::ScmRights(mut files) = message { files.next() } else { None }
    });
    Ok((serde_json::from_slice(&bytes[..count])?, lock))
}

/// Stops the engines and waits for a last cut of each directory that this node writes, both for a limited time.
pub(crate) fn finish() {
    let connections = runners().take().unwrap_or_default();
    let times = connections.iter().filter(|(stream, _)| stream.strong_count() > 0).map(|(_, time)| *time);
    let until = Instant::now() + times.max().unwrap_or_default().min(ENGINES_TIME_MAX) + NOTICE_TIME;
    let mut written = all();
    let has_engine = |directory: &Directory| matches!(lock(directory), Err(TryLockError::WouldBlock));
    // A lease that has just lapsed may come back in time.
    written.retain(|_, directory| {
        let status = directory.control.status();
        directory.has_section && (status.is_writer || status.uncut_since.is_some() || has_engine(directory))
    });
    for (shard, directory) in &written {
        while has_engine(directory) {
            if Instant::now() >= until {
                tracing::warn!(shard, "the engine has not ended; its further commits are in no cut");
                break;
            }
            thread::sleep(LOOK);
        }
    }
    let replies: Vec<_> =
        written.iter().map(|(shard, one)| (shard, one.control.ask(CutRequest::Wait))).collect();
    let until = Instant::now() + LAST_CUT_TIME;
    for (shard, reply) in replies {
        if let Err((_, why)) = answer_within(reply, until.saturating_duration_since(Instant::now())) {
            tracing::warn!(shard, "the node stops without a last cut: {why}");
        }
    }
    for stream in connections.iter().filter_map(|(stream, _)| stream.upgrade()) {
        let _closed_already = stream.shutdown(Shutdown::Both);
    }
}

fn runners() -> MutexGuard<'static, Option<Connections>> {
    RUNNERS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(mut runner: &UnixStream, directory: &Directory, shard: &Shard) -> io::Result<()> {
    let (_attached, mut takes_lock) = (directory.control.attach(), [0]);
    while runner.read_exact(&mut takes_lock).is_ok() {
        let (answer, held) = match permit(directory, shard) {
            Ok(_) if takes_lock == [1] => match lock(directory) {
                // The keeper may have ended the permit and found no engine, just before the lock was taken.
                Ok(file) => (permit(directory, shard), Some(file)),
                Err(TryLockError::WouldBlock) => (Err("another engine runs on this node".to_owned()), None),
                Err(TryLockError::Error(error)) => {
                    (Err(format!("the node cannot lock {}: {error}", directory.engine_lock.display())), None)
                }
            },
            answer => (answer, None),
        };
        let files = held.as_ref().map(AsFd::as_fd);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut passed = SendAncillaryBuffer::new(&mut space);
        passed.extend(files.map(|_| SendAncillaryMessage::ScmRights(files.as_slice())));
        sendmsg(runner, &[IoSlice::new(&serde_json::to_vec(&answer)?)], &mut passed, SendFlags::NOSIGNAL)?;
    }
    Ok(())
}

fn permit(directory: &Directory, shard: &Shard) -> Permit {
    if runners().is_none() {
        return Err("the node is stopping".to_owned());
    }
    directory.control.permit().ok_or_else(|| match shard.writer() {
        None => format!("the node does not have the writer lease of shard {}", shard.id().0),
        Some(_) => "the node lands the last cut, or hands the lease over; see `ringway status`".to_owned(),
    })
}

/// Takes the engine's lock. The descriptor does not permit to write.
fn lock(directory: &Directory) -> Result<File, TryLockError> {
    let opened =
        File::options().read(true).custom_flags(libc::O_CREAT).mode(0o600).open(&directory.engine_lock);
    let file = opened.map_err(TryLockError::Error)?;
    file.try_lock().map(|()| file)
}
