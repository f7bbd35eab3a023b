//! Connection of `ringway run` to its node.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::cli::access::secret::read_random;
use crate::cli::client::args::WatchedShard;
use crate::cli::client::endpoint::{ANSWER_TIME, write_client_within};
use crate::cli::files::cuts;
use crate::cli::process::exit::{Exit, Failure};
use crate::daemon::cuts::messages::{CutAnswer, Message, Permit, RunBody, RunReport, RunnerReport, receive};
use crate::daemon::routes;

/// Time without an answer after which a node counts as frozen. Its lease has ended by then.
const SILENCE: Duration = Duration::from_secs(2);
/// Interval between two checks of the token.
const TOKEN_INTERVAL: Duration = Duration::from_secs(5);

/// Connection to the node.
pub(super) struct Link {
    of: Arc<WatchedShard>,
    node: UnixStream,
    pub(super) told: RunReport,
    /// Check of the token that is under way, and the time of the last one. It runs in a thread, because a lookup of the
    /// node's name must not delay the engine's stop.
    check: Option<JoinHandle<Result<(), Failure>>>,
    checked_at: Instant,
    is_token_refused: bool,
}

impl Link {
    /// Connects to the node. `stop_time` is the operator's time between the stop signal and SIGKILL.
    pub(super) fn connect(of: &Arc<WatchedShard>, stop_time: Option<Duration>) -> Result<Self, Failure> {
        let mut random = [[0; 8]; 2];
        read_random(random.as_flattened_mut())?;
        let [socket, key] = random.map(u64::from_le_bytes);
        let body = RunBody::new(of.shard.id, [socket, key], stop_time);
        let listener = UnixListener::bind_addr(&body.address()?)?;
        listener.set_nonblocking(true)?;
        let told = write_client_within(&of.node, SILENCE)?.call::<routes::Run>(&body)?;
        // The node has sent the key before its answer.
        for mut node in listener.incoming().map_while(Result::ok) {
            let mut sent = [0; 8];
            node.set_nonblocking(true)?;
            if node.read_exact(&mut sent).is_ok() && sent == key.to_le_bytes() {
                node.set_nonblocking(false)?;
                node.set_read_timeout(Some(SILENCE))?;
                let of = Arc::clone(of);
                let checked_at = Instant::now();
                return Ok(Self { of, node, told, check: None, checked_at, is_token_refused: false });
            }
        }
        Err(Failure::new(Exit::Unreachable, "the node has not connected to this process"))
    }

    /// Asks the node for the permit. With `takes_lock`, a permit comes with the engine's lock.
    pub(super) fn ask(&self, takes_lock: bool) -> io::Result<(Permit, Option<OwnedFd>)> {
        Message::Ask { takes_lock }.send(&self.node)?;
        receive(&self.node)
    }

    /// Tells the node of an event. A node that misses the end of an engine sees the end of the connection.
    pub(super) fn tell(&self, report: RunnerReport) {
        let _seen_at_the_next_question = Message::Report(report).send(&self.node);
    }

    /// Checks now and then that the node still accepts the token in the file. Returns a new reason why it does not.
    pub(super) fn check_token(&mut self) -> Option<String> {
        if self.check.is_none() && self.checked_at.elapsed() >= TOKEN_INTERVAL {
            let of = Arc::clone(&self.of);
            let check = move || {
                let endpoint = write_client_within(&of.node, SILENCE)?;
                Ok(endpoint.call::<routes::Run>(&RunBody::check(of.shard.id)).map(drop)?)
            };
            (self.check, self.checked_at) = (thread::Builder::new().spawn(check).ok(), Instant::now());
        }
        let refusal = match self.check.take_if(|check| check.is_finished())?.join().ok()? {
            Ok(()) => None,
            Err(failure) if is_about_token(&failure) => Some(failure.message),
            Err(_) => return None,
        };
        if std::mem::replace(&mut self.is_token_refused, refusal.is_some()) == refusal.is_some() {
            return None;
        }
        self.tell(RunnerReport::Token { refused_file: refusal.as_ref().map(|_| token_file(&self.of)) });
        refusal
    }

    /// Waits until a majority has every commit. This connection serves if the token no longer does.
    pub(super) fn wait_for_cut(&self) -> Result<(), Failure> {
        match cuts::wait(&self.of, &[]) {
            Err(failure) if is_about_token(&failure) => {}
            done => return done.map(drop),
        }
        let millis = self.of.within.millis();
        self.node.set_read_timeout(Some(Duration::from_millis(millis) + ANSWER_TIME))?;
        Message::Report(RunnerReport::Wait { millis }).send(&self.node)?;
        receive::<CutAnswer>(&self.node)?.0.cut.map_err(Failure::failed)
    }
}

/// Returns whether a failure ends when the operator replaces the file with the token.
pub(super) fn is_about_token(failure: &Failure) -> bool {
    matches!(failure.exit, Exit::Auth | Exit::Config)
}

pub(super) fn token_file(of: &WatchedShard) -> String {
    of.node.secret_file.display().to_string()
}
