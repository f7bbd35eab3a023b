//! Paths by which payloads leave on a connection: the one in use, the reason for it, and the bytes sent by each
//! (decision D10). See kernel-notes/send-zerocopy.md and kernel-notes/sendfile.md.

use std::cell::Cell;
use std::fmt;
use std::net::SocketAddr;

use crate::base::stats::{Sent, SentStats};
use crate::uring::{Core, Errno, REGISTERED_BUFFERS, ZERO_COPY_SEND};

/// Path by which a connection sends payloads in registered buffers that are large enough to matter. Payloads in the
/// page cache leave by reference on every connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendPath {
    /// The kernel sends the payload from its buffer, without a copy.
    ZeroCopy,
    /// The kernel copies the payload.
    Copy(WhyCopy),
}

/// Reason why a connection copies payloads in buffers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WhyCopy {
    /// The peer is on this machine's loopback, where the kernel copies in any case.
    Loopback,
    /// The kernel has no zero-copy send that reports copies.
    Unsupported,
    /// The core's buffers are not registered, so that each send would have to lock its pages.
    Unregistered,
    /// The payload is encrypted, for which it has to be copied.
    Encrypted,
    /// The kernel has reported so many copies that zero-copy sends do not pay on this route.
    Reported,
    /// The kernel has refused a zero-copy send.
    Refused {
        /// Error that the kernel returned.
        errno: Errno,
    },
}

impl fmt::Display for SendPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ZeroCopy => "zero-copy",
            Self::Copy(_) => "copy",
        })
    }
}

impl fmt::Display for WhyCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loopback => f.write_str("the kernel copies on loopback"),
            Self::Unsupported => f.write_str("zero-copy sends with reports are not to be had"),
            Self::Unregistered => f.write_str("the core's buffers are not registered"),
            Self::Encrypted => f.write_str("TLS encrypts what is sent"),
            Self::Reported => f.write_str("the kernel copied what was sent by zero-copy"),
            Self::Refused { errno } => write!(f, "the kernel refused a zero-copy send: {errno}"),
        }
    }
}

/// Send path of one connection, and the bytes sent by each path.
pub(super) struct SendPaths {
    buffers: Cell<SendPath>,
    sent: SentStats,
}

impl SendPaths {
    /// Chooses the path to an address before anything is known of the route. Zero-copy is tried where it can pay; the
    /// kernel's reports tell whether it does.
    pub(super) fn new(core: &Core, address: &SocketAddr, is_encrypted: bool) -> Self {
        let probe = core.probe();
        let first = if is_encrypted {
            SendPath::Copy(WhyCopy::Encrypted)
        } else if !probe.uses(ZERO_COPY_SEND) {
            SendPath::Copy(WhyCopy::Unsupported)
        } else if address.ip().to_canonical().is_loopback() {
            SendPath::Copy(WhyCopy::Loopback)
        } else if !probe.uses(REGISTERED_BUFFERS) {
            SendPath::Copy(WhyCopy::Unregistered)
        } else {
            SendPath::ZeroCopy
        };
        Self { buffers: Cell::new(first), sent: SentStats::default() }
    }

    /// Switches from zero-copy sends to copies. Returns false if the connection copied already.
    pub(super) fn give_zero_copy_up(&self, why: WhyCopy) -> bool {
        let was_zero_copy = self.now() == SendPath::ZeroCopy;
        if was_zero_copy {
            self.buffers.set(SendPath::Copy(why));
        }
        was_zero_copy
    }

    pub(super) fn count(&self, sent: Sent) {
        self.sent.add(sent);
    }

    /// Returns the path of large payloads in buffers.
    pub(super) fn now(&self) -> SendPath {
        self.buffers.get()
    }

    pub(super) fn sent(&self) -> Sent {
        self.sent.get()
    }
}
