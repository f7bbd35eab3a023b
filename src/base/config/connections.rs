//! Time limits and encryption of the connections between nodes.

use crate::base::ids::Nanos;
use crate::base::limits::{DIAL_TIMEOUT, HANDSHAKE_TIMEOUT, IDLE_TIMEOUT};

/// Time limits of the connections between nodes. They can change while a node runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectionTimeouts {
    /// Longest time to connect to a peer, from 100 milliseconds to 1 minute.
    pub connect: Nanos,
    /// Longest time of a handshake, from 100 milliseconds to 1 minute.
    pub handshake: Nanos,
    /// Silence after which a connection is closed, from 1 to 40 seconds.
    pub idle: Nanos,
}

impl Default for ConnectionTimeouts {
    fn default() -> Self {
        Self { connect: DIAL_TIMEOUT, handshake: HANDSHAKE_TIMEOUT, idle: IDLE_TIMEOUT }
    }
}

impl ConnectionTimeouts {
    /// Returns the name of the first limit that is out of its range.
    #[must_use]
    pub fn out_of_range(&self) -> Option<&'static str> {
        let least = Nanos::from_millis(100);
        let most = Nanos::from_secs(60);
        // A payload at the lowest rate takes as long again, and the kernel gives the connection up after a minute.
        let idle = Nanos::SECOND..=Nanos::from_secs(40);
        let ranges = [
            ("connect", self.connect, least..=most),
            ("handshake", self.handshake, least..=most),
            ("idle", self.idle, idle),
        ];
        ranges.into_iter().find(|(_, time, range)| !range.contains(time)).map(|(name, ..)| name)
    }
}

/// Whether a node's connections use TLS. Each node has its own setting, so that a running cluster changes from plain
/// connections to `Require` node by node, through `Accept`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsMode {
    /// Accepts TLS and plain connections. Dials with TLS, and without it only those peers that have never used it.
    Accept,
    /// Refuses plain connections, and never dials without TLS.
    Require,
}
