//! TCP connections. They send from and receive into owned buffers. Dropping a pending receive cancels it, so that it
//! cannot take the bytes of a later one (kernel-notes/cancellation.md).

#![expect(clippy::wildcard_enum_match_arm, reason = "an answer of another kind is a bug of the ring")]

use std::net::SocketAddr;
use std::rc::Rc;

use super::buffer::{Buffer, Span};
use super::core::Core;
use super::errno::Errno;
use super::file::{Extent, counted, submit};
use super::handle::Handle;
use super::op::{Op, Outcome, SocketOptions};
use super::operation::Operation;

/// A listening socket.
#[derive(Debug)]
pub struct Listener {
    handle: Rc<Handle>,
    address: SocketAddr,
}

/// One TCP connection. Clones share the descriptor: one may send while another receives.
#[derive(Clone, Debug)]
pub struct Socket(Rc<Handle>);

/// Connection on its way from one core of a node to another. If no core adopts it, it stays open until the process
/// ends.
#[derive(Debug)]
pub struct Loose(i32);

/// Zero-copy send in progress. If it is dropped, the core still waits for its end.
#[must_use = "its buffer comes back with its end"]
pub struct ZeroCopySend(Operation);

impl ZeroCopySend {
    /// Waits until the bytes are queued on the connection. Returns their number.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn sent(&mut self) -> Result<usize, Errno> {
        self.0.sent().await
    }

    /// Waits until the kernel no longer uses the buffer. Returns the number of bytes sent, and whether the kernel
    /// copied them after all.
    pub async fn finish(self) -> (Result<(usize, bool), Errno>, Buffer) {
        let (result, back) = self.0.await;
        let buffer = back.expect("the ring gives the buffer back with the last completion");
        let result = result.map(|outcome| match outcome {
            Outcome::Sent { bytes, copied } => (bytes, copied),
            // A kernel without zero-copy sends has copied the bytes.
            Outcome::Count(bytes) => (bytes, true),
            other => unreachable!("a zero-copy send completed with {other:?}"),
        });
        (result, buffer)
    }
}

impl Listener {
    /// Listens on `address`. With port 0 the system chooses a port.
    ///
    /// # Errors
    /// `ADDRESS_IN_USE`, or the kernel's error.
    pub async fn bind(address: SocketAddr, backlog: u32) -> Result<Self, Errno> {
        Self::bind_with(address, backlog, SocketOptions::default()).await
    }

    /// Listens on `address` as `bind` does, with options for the connections that it will accept.
    ///
    /// # Errors
    /// The errors of `bind`.
    pub async fn bind_with(address: SocketAddr, backlog: u32, options: SocketOptions) -> Result<Self, Errno> {
        match submit(Op::Listen { address, backlog, options }).await.0? {
            Outcome::Listening(raw, address) => {
                Ok(Self { handle: Rc::new(Handle::new(&Core::current(), raw)), address })
            }
            other => unreachable!("a listen completed with {other:?}"),
        }
    }

    /// Returns the address that the listener is bound to, with the actual port.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Accepts the next connection. Returns it with the address of its peer.
    ///
    /// # Errors
    /// The kernel's error, for example when no descriptor is left.
    pub async fn accept(&self) -> Result<(Socket, SocketAddr), Errno> {
        match submit(Op::Accept { listener: Rc::clone(&self.handle) }).await.0? {
            Outcome::Accepted(raw, from) => Ok((Socket(Rc::new(Handle::new(&Core::current(), raw))), from)),
            other => unreachable!("an accept completed with {other:?}"),
        }
    }
}

impl Socket {
    /// Connects to `address`.
    ///
    /// # Errors
    /// `REFUSED`, or the kernel's error.
    pub async fn connect(address: SocketAddr, options: SocketOptions) -> Result<Self, Errno> {
        match submit(Op::Connect { address, options }).await.0? {
            Outcome::Opened(raw) => Ok(Self(Rc::new(Handle::new(&Core::current(), raw)))),
            other => unreachable!("a connect completed with {other:?}"),
        }
    }

    /// Receives at least one byte into `buffer[span]`. Returns 0 once the peer has closed the connection.
    pub async fn receive(&self, buffer: Buffer, span: Span) -> (Result<usize, Errno>, Buffer) {
        counted(Op::Receive { socket: Rc::clone(&self.0), buffer, span, all: false }).await
    }

    /// Receives the whole of `buffer[span]`. Returns fewer bytes only if the peer has closed the connection.
    pub async fn receive_all(&self, mut buffer: Buffer, span: Span) -> (Result<usize, Errno>, Buffer) {
        let mut count = 0;
        while count < span.len() {
            let rest = span.start + count..span.end;
            let op = Op::Receive { socket: Rc::clone(&self.0), buffer, span: rest, all: true };
            let (result, back) = counted(op).await;
            buffer = back;
            match result {
                Ok(0) => break,
                Ok(more) => count += more,
                Err(Errno::INTERRUPTED) => {}
                Err(errno) => return (Err(errno), buffer),
            }
        }
        (Ok(count), buffer)
    }

    /// Sends the whole of `buffer[span]`. With `more`, further bytes follow at once (MSG_MORE).
    pub async fn send_all(&self, mut buffer: Buffer, span: Span, more: bool) -> (Result<(), Errno>, Buffer) {
        let mut count = 0;
        while count < span.len() {
            let rest = span.start + count..span.end;
            let (result, back) =
                counted(Op::Send { socket: Rc::clone(&self.0), buffer, span: rest, more }).await;
            buffer = back;
            match result {
                Ok(0) => return (Err(Errno::BROKEN_PIPE), buffer),
                Ok(sent) => count += sent,
                Err(Errno::INTERRUPTED) => {}
                Err(errno) => return (Err(errno), buffer),
            }
        }
        (Ok(()), buffer)
    }

    /// Sends the whole of `buffer[span]`, without copying where the route supports it. Returns the buffer when the
    /// kernel no longer uses it, and true if the kernel copied a part after all (kernel-notes/send-zerocopy.md).
    pub async fn send_zero_copy(&self, mut buffer: Buffer, span: Span) -> (Result<bool, Errno>, Buffer) {
        let mut count = 0;
        let mut any_copied = false;
        while count < span.len() {
            let rest = span.start + count..span.end;
            let (result, back) = self.start_zero_copy(buffer, rest).finish().await;
            buffer = back;
            match result {
                Ok((0, _)) => return (Err(Errno::BROKEN_PIPE), buffer),
                Ok((bytes, copied)) => {
                    count += bytes;
                    any_copied |= copied;
                }
                Err(Errno::INTERRUPTED) => {}
                Err(errno) => return (Err(errno), buffer),
            }
        }
        (Ok(any_copied), buffer)
    }

    /// Starts a zero-copy send of `buffer[span]`. The next send on the connection may start once these bytes are
    /// queued; the buffer returns later.
    pub fn start_zero_copy(&self, buffer: Buffer, span: Span) -> ZeroCopySend {
        ZeroCopySend(submit(Op::SendZeroCopy { socket: Rc::clone(&self.0), buffer, span }))
    }

    /// Sends an extent from the page cache without copying it. Returns false if the file ends before the extent does.
    /// The bytes up to there have been sent then.
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn send_extent(&self, extent: &Extent) -> Result<bool, Errno> {
        let mut sent = 0;
        while sent < extent.bytes {
            let op = Op::SendFile {
                socket: Rc::clone(&self.0),
                file: Rc::clone(extent.file.handle()),
                offset: extent.offset + sent as u64,
                bytes: extent.bytes - sent,
            };
            match submit(op).await.0 {
                Ok(Outcome::Count(0)) => return Ok(false),
                Ok(Outcome::Count(more)) => sent += more,
                Ok(other) => unreachable!("a send completed with {other:?}"),
                Err(Errno::AGAIN) => submit(Op::Room { socket: Rc::clone(&self.0) }).await.0.map(|_| ())?,
                Err(Errno::INTERRUPTED) => {}
                Err(errno) => return Err(errno),
            }
        }
        Ok(true)
    }

    /// Returns the congestion control of the connection, if the ring can tell.
    #[must_use]
    pub fn congestion(&self) -> Option<String> {
        self.0.core()?.congestion(self.0.raw()).ok()
    }

    /// Gives the connection the congestion control that suits its round trip.
    pub fn suit_distance(&self) {
        if let Some(core) = self.0.core() {
            core.suit_distance(self.0.raw());
        }
    }

    /// Shuts the connection down in both directions. Pending receives and sends complete.
    pub async fn shut_down(&self) {
        let _already_down = submit(Op::Shutdown { socket: Rc::clone(&self.0) }).await.0;
    }

    /// Shuts the connection down without waiting for it. Bytes of zero-copy sends that the peer has not taken after
    /// `SEND_GRACE` are dropped, so that their buffers return.
    pub fn abort(&self) {
        let core = Core::current();
        core.detach(Op::Shutdown { socket: Rc::clone(&self.0) });
        core.drop_later(Rc::clone(&self.0));
    }

    /// Gives the connection to another core. No operation on it may be in flight.
    #[must_use]
    pub fn release(self) -> Loose {
        Loose(self.0.release())
    }

    /// Takes over a connection that another core released.
    #[must_use]
    pub fn adopt(loose: Loose) -> Self {
        let core = Core::current();
        core.adopt(loose.0);
        Self(Rc::new(Handle::new(&core, loose.0)))
    }
}
