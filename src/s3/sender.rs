//! Tells whether the sender of a request still waits for its answer.
//!
//! A client that has given up retries its write elsewhere, and goes on to later ones. Its first attempt must then not
//! commit. The kernel is asked, because a node that wakes from a pause reads a request before the end of its stream.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use parking_lot::{Mutex, MutexGuard};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::wire::error::{Code, Error};

/// Accepted connection, below TLS. Its senders share the socket, because a duplicate would take a second descriptor.
pub(super) struct Connection {
    socket: Arc<Mutex<TcpStream>>,
    /// Channel that is dropped once no answer can be sent.
    open: Option<watch::Sender<()>>,
}

/// Client or node at the other end of a connection.
#[derive(Clone)]
pub(super) struct Sender {
    socket: Weak<Mutex<TcpStream>>,
    open: watch::Receiver<()>,
}

/// Senders that wait for the same work, by a name of that work.
#[derive(Default)]
pub(super) struct Audiences(Mutex<BTreeMap<String, Weak<Audience>>>);

/// Senders of the requests in progress that ask for the same work.
#[derive(Default)]
pub(super) struct Audience {
    senders: Mutex<Vec<Weak<Sender>>>,
    /// Held by the request that does the work.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl Connection {
    pub(super) fn new(stream: TcpStream) -> (Self, Sender) {
        let socket = Arc::new(Mutex::new(stream));
        let open = watch::Sender::new(());
        let sender = Sender { socket: Arc::downgrade(&socket), open: open.subscribe() };
        (Self { socket, open: Some(open) }, sender)
    }

    pub(super) fn socket(&self) -> MutexGuard<'_, TcpStream> {
        self.socket.lock()
    }
}

impl Sender {
    pub(super) fn has_left(&self) -> bool {
        let Some(socket) = self.socket.upgrade().filter(|_| self.open.has_changed().is_ok()) else {
            return true;
        };
        let socket = socket.lock();
        // An event is reported even if a signal is pending.
        poll(&mut [PollFd::new(&*socket, PollFlags::RDHUP)], Some(&Timespec::default())) == Ok(1)
    }

    /// Waits until the connection has ended.
    pub(super) async fn until_left(&self) {
        let _closed = self.open.clone().changed().await;
    }

    /// Returns the error to count and to log. The refusal of an abandoned write says nothing about its request.
    pub(super) fn explain(&self, error: Error) -> Error {
        let is_refusal =
            matches!(error.code, Code::InvalidArgument | Code::BucketAlreadyExists | Code::BucketNotEmpty);
        if is_refusal && self.has_left() { left() } else { error }
    }
}

impl Audiences {
    /// Adds a sender to those that wait for some work, for as long as its request has it.
    pub(super) fn join(&self, work: String, sender: &Arc<Sender>) -> Arc<Audience> {
        let mut all = self.0.lock();
        all.retain(|_, audience| audience.strong_count() > 0);
        let audience = all.get(&work).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(work, Arc::downgrade(&audience));
        audience.senders.lock().retain(|sender| sender.strong_count() > 0);
        audience.senders.lock().push(Arc::downgrade(sender));
        audience
    }
}

impl Audience {
    pub(super) fn has_left(&self) -> bool {
        self.senders.lock().iter().filter_map(Weak::upgrade).all(|sender| sender.has_left())
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.socket()).poll_read(context, into)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.socket()).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.socket()).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.socket()).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open = None;
        Pin::new(&mut *self.socket()).poll_shutdown(context)
    }
}

/// Returns the error of a request that has changed nothing, because its sender has left.
pub(super) fn left() -> Error {
    Code::RequestTimeout.because("the client has closed its connection before the commit")
}
