//! Operations on connections by poll(2). Each operation is tried at once. If it would block, it is tried again whenever
//! its connection is ready. See kernel-notes/without-io-uring.md.

#![expect(clippy::wildcard_enum_match_arm, reason = "another operation here is a bug of `ThreadRing`")]

use std::net::SocketAddr;
use std::os::fd::IntoRawFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{RecvFlags, SendFlags, SocketFlags, acceptfrom_with, connect, recv, send, sockopt};

use crate::base::ids::Nanos;
use crate::uring::errno::Errno;
use crate::uring::op::{Completion, Op, Outcome};

use super::call::{borrowed, errno};
use super::sys;

/// Operation that waits for its connection.
struct Wait {
    token: u64,
    op: Op,
    /// Number of bytes that the operation has moved.
    moved: usize,
    /// Socket of a connect. The operation owns it until the connect has finished.
    connecting: Option<i32>,
}

/// Waiting operations of one ring, in order of arrival.
#[derive(Default)]
pub(super) struct Waits {
    waits: Vec<Wait>,
    polled: Vec<PollFd<'static>>,
}

impl Wait {
    /// Returns the descriptor and the events that poll(2) has to watch.
    fn place(&self) -> (i32, PollFlags) {
        match &self.op {
            Op::Accept { listener } => (listener.raw(), PollFlags::IN),
            Op::Receive { socket, .. } => (socket.raw(), PollFlags::IN),
            Op::Send { socket, .. } | Op::SendZeroCopy { socket, .. } | Op::Room { socket } => {
                (socket.raw(), PollFlags::OUT)
            }
            other => match self.connecting {
                Some(raw) => (raw, PollFlags::OUT),
                None => unreachable!("{other:?} waits for no connection"),
            },
        }
    }

    /// Does what is possible without waiting. Returns None if the operation has to wait.
    fn attempt(&mut self) -> Option<Result<Outcome, Errno>> {
        match &mut self.op {
            Op::Accept { listener } => unless_it_blocks(accept(listener.raw())),
            Op::Receive { socket, buffer, span, all } => {
                let fd = borrowed(socket.raw());
                let whole = if *all { span.len() } else { 1 };
                move_bytes(&mut self.moved, whole, |moved| {
                    let rest = &mut buffer.memory_mut()[span.start + moved..span.end];
                    recv(fd, rest, RecvFlags::DONTWAIT).map(|(bytes, _)| bytes)
                })
            }
            Op::Send { socket, buffer, span, .. } | Op::SendZeroCopy { socket, buffer, span } => {
                let fd = borrowed(socket.raw());
                move_bytes(&mut self.moved, span.len(), |moved| {
                    let rest = &buffer.memory()[span.start + moved..span.end];
                    send(fd, rest, SendFlags::DONTWAIT | SendFlags::NOSIGNAL)
                })
            }
            // Only poll(2) can tell, and it has reported the connection as ready.
            Op::Room { .. } => Some(Ok(Outcome::Done)),
            other => match self.connecting {
                Some(raw) => Some(connected(raw)),
                None => unreachable!("{other:?} waits for no connection"),
            },
        }
    }

    fn complete(self, result: Result<Outcome, Errno>) -> Completion {
        if let (Some(raw), Err(_)) = (self.connecting, &result) {
            sys::close(raw);
        }
        Completion { token: self.token, result, buffer: self.op.into_buffer(), more: false }
    }
}

fn unless_it_blocks<T>(result: Result<T, Errno>) -> Option<Result<T, Errno>> {
    if matches!(result, Err(Errno::AGAIN | Errno::INTERRUPTED)) { None } else { Some(result) }
}

/// Moves bytes until `whole` of them are moved, or the call would block. An error after the first bytes is not
/// reported, because the next operation meets it again.
fn move_bytes(
    moved: &mut usize,
    whole: usize,
    mut more: impl FnMut(usize) -> rustix::io::Result<usize>,
) -> Option<Result<Outcome, Errno>> {
    loop {
        match more(*moved).map_err(errno) {
            Ok(bytes) => {
                *moved += bytes;
                if bytes == 0 || *moved >= whole {
                    return Some(Ok(Outcome::Count(*moved)));
                }
            }
            Err(Errno::AGAIN) => return None,
            Err(Errno::INTERRUPTED) => {}
            Err(_) if *moved > 0 => return Some(Ok(Outcome::Count(*moved))),
            Err(errno) => return Some(Err(errno)),
        }
    }
}

/// Accepts a connection without waiting. `ThreadRing` has made the listener non-blocking.
fn accept(listener: i32) -> Result<Outcome, Errno> {
    let (fd, from) = acceptfrom_with(borrowed(listener), SocketFlags::CLOEXEC).map_err(errno)?;
    let from = from.and_then(|from| SocketAddr::try_from(from).ok()).ok_or(Errno::INVALID)?;
    let raw = fd.into_raw_fd();
    sys::set_nodelay(raw);
    Ok(Outcome::Accepted(raw, from))
}

/// Starts a connect. Returns true if it has finished.
fn begin(raw: i32, address: SocketAddr) -> Result<bool, Errno> {
    sys::set_waiting(raw, false)?;
    match connect(borrowed(raw), &address).map_err(errno) {
        Ok(()) => Ok(true),
        // An interrupted connect continues in the background, like one that has to wait.
        Err(Errno(libc::EINPROGRESS) | Errno::INTERRUPTED) => Ok(false),
        Err(errno) => Err(errno),
    }
}

/// Returns the result of a connect. The socket is blocking afterwards, as sendfile(2) expects it.
fn connected(raw: i32) -> Result<Outcome, Errno> {
    sockopt::socket_error(borrowed(raw)).map_err(errno)?.map_err(errno)?;
    sys::set_waiting(raw, true)?;
    Ok(Outcome::Opened(raw))
}

impl Waits {
    /// Starts an operation. Returns its completion if it finishes at once. `socket` is the socket of a connect.
    pub(super) fn start(&mut self, token: u64, op: Op, socket: Option<i32>) -> Option<Completion> {
        let mut wait = Wait { token, op, moved: 0, connecting: socket };
        let result = match (&wait.op, socket) {
            (Op::Connect { address, .. }, Some(raw)) => match begin(raw, *address) {
                Ok(true) => wait.attempt(),
                Ok(false) => None,
                Err(errno) => Some(Err(errno)),
            },
            (Op::Room { .. }, _) => None,
            _ if self.is_behind(self.waits.len(), wait.place()) => None,
            _ => wait.attempt(),
        };
        match result {
            Some(result) => Some(wait.complete(result)),
            None => {
                self.waits.push(wait);
                None
            }
        }
    }

    /// Whether one of the first `count` operations waits for the same event. Bytes have to move in the order of the
    /// operations.
    fn is_behind(&self, count: usize, place: (i32, PollFlags)) -> bool {
        self.waits[..count].iter().any(|earlier| earlier.place() == place)
    }

    /// Cancels an operation that waits here. The bytes that it has moved are its result.
    pub(super) fn cancel(&mut self, token: u64) -> Option<Completion> {
        let at = self.waits.iter().position(|wait| wait.token == token)?;
        let wait = self.waits.remove(at);
        let result = if wait.moved > 0 { Ok(Outcome::Count(wait.moved)) } else { Err(Errno::CANCELED) };
        Some(wait.complete(result))
    }

    /// Cancels all waiting operations.
    pub(super) fn cancel_all(&mut self, out: &mut Vec<Completion>) {
        out.extend(self.waits.drain(..).map(|wait| wait.complete(Err(Errno::CANCELED))));
    }

    /// Continues every operation whose connection is ready. With `until`, it first waits for one of them, for that
    /// descriptor to become readable, or for the time limit. Returns whether the descriptor is readable.
    pub(super) fn go_on(&mut self, until: Option<(i32, Option<Nanos>)>, out: &mut Vec<Completion>) -> bool {
        if self.waits.is_empty() && until.is_none() {
            return false;
        }
        let mut polled = std::mem::take(&mut self.polled);
        polled.clear();
        polled.extend(self.waits.iter().map(|wait| {
            let (raw, flags) = wait.place();
            PollFd::from_borrowed_fd(borrowed(raw), flags)
        }));
        polled.extend(until.map(|(raw, _)| PollFd::from_borrowed_fd(borrowed(raw), PollFlags::IN)));
        let limit = until.map_or(Some(Nanos(0)), |(_, limit)| limit).map(|limit| Timespec {
            tv_sec: i64::try_from(limit.0 / Nanos::SECOND.0).unwrap_or(i64::MAX),
            tv_nsec: (limit.0 % Nanos::SECOND.0) as i64,
        });
        // An error means a signal, or that memory is short for now. The caller looks again.
        let any = poll(&mut polled, limit.as_ref()).is_ok_and(|count| count > 0);
        if any {
            let mut at = 0;
            for found in &polled[..self.waits.len()] {
                let is_ready = !found.revents().is_empty();
                let result = if is_ready && !self.is_behind(at, self.waits[at].place()) {
                    self.waits[at].attempt()
                } else {
                    None
                };
                match result {
                    Some(result) => out.push(self.waits.remove(at).complete(result)),
                    None => at += 1,
                }
            }
        }
        let is_woken =
            any && until.is_some() && polled.last().is_some_and(|found| !found.revents().is_empty());
        self.polled = polled;
        is_woken
    }
}
