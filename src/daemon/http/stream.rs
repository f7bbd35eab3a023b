//! Connection of a client of the admin endpoint, with TLS or without.

use std::cell::RefCell;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::{ServerConfig, ServerConnection};

use super::document::Refusal;
use crate::store::blocking::cached::CachedPart;

/// First byte of a client that speaks TLS.
const TLS_FIRST_BYTE: u8 = 22;
/// Longest wait of one write. The kernel wakes a writer only when a third of the socket's buffer is free, but a new
/// write takes any free space. So the progress of a slow reader shows in time.
const WRITE_WAIT: Duration = Duration::from_secs(1);

/// Connection of a client.
pub(super) struct Stream<'a> {
    socket: &'a TcpStream,
    tls: Option<RefCell<ServerConnection>>,
}

impl<'a> Stream<'a> {
    /// Returns the connection. A client that speaks plain HTTP where TLS is due gets a refusal.
    pub(super) fn begin(
        socket: &'a TcpStream,
        tls: Option<Arc<ServerConfig>>,
        until: Instant,
    ) -> (Self, Result<(), Refusal>) {
        let plain = Self { socket, tls: None };
        let Some(config) = tls else { return (plain, Ok(())) };
        let mut first = [0];
        let peeked = Timed { socket, until }
            .call(|socket, left| socket.set_read_timeout(Some(left)).and_then(|()| socket.peek(&mut first)));
        if peeked.is_ok_and(|count| count == 1) && first[0] != TLS_FIRST_BYTE {
            return (plain, Err((400, "this address speaks TLS: use https".to_owned())));
        }
        match ServerConnection::new(config) {
            Ok(connection) => (Self { socket, tls: Some(RefCell::new(connection)) }, Ok(())),
            Err(error) => (plain, Err((503, error.to_string()))),
        }
    }

    pub(super) fn is_of_loopback(&self) -> bool {
        self.socket.peer_addr().is_ok_and(|peer| peer.ip().to_canonical().is_loopback())
    }

    /// Returns whether the connection has TLS.
    pub(super) fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns whether a TLS handshake is not complete. No answer can reach the client before its end.
    pub(super) fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.borrow().is_handshaking())
    }

    /// Appends received bytes and returns their number. Returns 0 at the end of the stream.
    pub(super) fn receive(&self, into: &mut Vec<u8>, until: Instant, late: &str) -> Result<usize, Refusal> {
        let mut chunk = [0; 8 << 10];
        let mut socket = Timed { socket: self.socket, until };
        let read = match &self.tls {
            None => socket.read(&mut chunk),
            Some(tls) => rustls::Stream::new(&mut *tls.borrow_mut(), &mut socket).read(&mut chunk),
        };
        match read {
            Ok(count) => {
                into.extend_from_slice(&chunk[..count]);
                Ok(count)
            }
            Err(error) if error.kind() == ErrorKind::TimedOut => Err((408, late.to_owned())),
            Err(error) => Err((400, error.to_string())),
        }
    }

    /// Sends all bytes, after the rest of the handshake if there is one.
    pub(super) fn send(&self, bytes: &[u8], until: Instant) -> io::Result<()> {
        let mut socket = Timed { socket: self.socket, until };
        match &self.tls {
            None => socket.write_all(bytes)?,
            Some(tls) => rustls::Stream::new(&mut *tls.borrow_mut(), &mut socket).write_all(bytes)?,
        }
        self.flush(until)
    }

    /// Sends some more of a part over a connection without TLS. Returns the number of bytes.
    pub(super) fn send_cached(&self, part: &CachedPart, sent: usize, until: Instant) -> io::Result<usize> {
        assert!(!self.is_encrypted(), "the kernel would send plain text");
        Timed { socket: self.socket, until }.call(|socket, left| {
            socket.set_write_timeout(Some(left.min(WRITE_WAIT))).and_then(|()| part.send(socket, sent))
        })
    }

    /// Sends what TLS has encrypted and not sent yet.
    fn flush(&self, until: Instant) -> io::Result<()> {
        let Some(tls) = &self.tls else { return Ok(()) };
        let mut tls = tls.borrow_mut();
        while tls.wants_write() {
            tls.write_tls(&mut Timed { socket: self.socket, until })?;
        }
        Ok(())
    }

    /// Ends this side's direction of the connection.
    pub(super) fn end(&self, until: Instant) -> io::Result<()> {
        if let Some(tls) = &self.tls {
            tls.borrow_mut().send_close_notify();
            self.flush(until)?;
        }
        self.socket.shutdown(Shutdown::Write)
    }
}

/// Socket whose calls fail with `TimedOut` from a deadline on. One call of rustls makes any number of calls to the
/// socket, so a time-out of the socket alone would begin anew with every byte.
struct Timed<'a> {
    socket: &'a TcpStream,
    until: Instant,
}

impl Timed<'_> {
    /// Repeats a call with the remaining time, until it succeeds or fails for good.
    fn call(&self, mut call: impl FnMut(&TcpStream, Duration) -> io::Result<usize>) -> io::Result<usize> {
        loop {
            match call(self.socket, left(self.until).ok_or(ErrorKind::TimedOut)?) {
                Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock) => {}
                done => return done,
            }
        }
    }
}

impl Read for Timed<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.call(|mut socket, left| socket.set_read_timeout(Some(left)).and_then(|()| socket.read(into)))
    }
}

impl Write for Timed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.call(|mut socket, left| {
            socket.set_write_timeout(Some(left.min(WRITE_WAIT))).and_then(|()| socket.write_vectored(parts))
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the remaining time, or `None` if it is over. A socket rejects a timeout of zero.
fn left(until: Instant) -> Option<Duration> {
    until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
}
