//! A simulated network: ordered byte streams between hosts, with delay, windows, partitions, resets and corruption.
//!
//! To a program the network behaves as TCP does. Within a connection bytes keep their order, and loss appears as delay.
//! A partition appears as silence. A killed process appears as an end of stream or a reset. A host without power is
//! silent until it is back.

mod accept;
mod cable;
mod ends;
mod file;
mod requests;
mod stream;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;

use ringway::uring::Errno;
use ringway::{Nanos, NodeId};

pub use cable::{Link, Wall};

/// State of the network.
#[derive(Debug, Default)]
pub struct Net {
    conns: BTreeMap<u64, Conn>,
    listeners: BTreeMap<u64, Listener>,
    blocked: BTreeSet<(NodeId, NodeId)>,
    /// Rules against the connections that the first host dials to the second one.
    walls: BTreeMap<(NodeId, NodeId), Wall>,
    links: BTreeMap<(NodeId, NodeId), Link>,
}

/// An event on the network.
#[derive(Clone, Copy, Debug)]
pub enum NetEvent {
    /// A submitted operation starts late, by plan.
    Request(u64),
    /// An operation fails, by plan.
    Fail(u64, Errno),
    /// The first segment of a dial arrives at its target. The second number is the attempt.
    Syn(u64, u32),
    /// The answer to a dial arrives at the dialling host. The last field says whether the dial is refused.
    Answer(u64, u32, bool),
    /// A segment that one side sent is due at the other.
    Segment(u64, usize),
    /// One side retries to reach the other.
    Retry(u64, usize),
    /// An acknowledgement arrives at one side.
    Ack(u64, usize),
    /// One side processes the operations that its program has submitted.
    Pump(u64, usize),
    /// A listener processes the operations that its program has submitted.
    PumpListener(u64),
    /// A cancellation takes effect.
    Cancel(u64),
    /// A zero-copy send returns its buffer.
    Notice(u64),
}

/// A listening socket.
#[derive(Debug)]
struct Listener {
    node: NodeId,
    address: SocketAddr,
    backlog: usize,
    ready: VecDeque<u64>,
    accepts: VecDeque<u64>,
}

/// A connection. Side 0 dialled, side 1 accepted.
#[derive(Debug)]
struct Conn {
    ends: [End; 2],
    dial: Option<u64>,
    listener: Option<u64>,
}

/// One side of a connection. The counters refer to the bytes that this side sends.
#[derive(Debug)]
struct End {
    node: NodeId,
    address: SocketAddr,
    /// Whether the host knows the socket.
    socket: bool,
    arrived: VecDeque<u8>,
    /// Whether the peer's end of stream has arrived.
    ended: bool,
    reset: bool,
    /// Whether an operation has reported the reset. Later operations see an ordinary end of stream, as on Linux.
    told: bool,
    /// Whether the program has shut the socket down.
    shut: bool,
    receives: VecDeque<u64>,
    sends: VecDeque<u64>,
    rooms: Vec<u64>,
    notices: VecDeque<(u64, u64)>,
    window: usize,
    sent: u64,
    /// Bytes that arrived at the peer's host.
    delivered: u64,
    /// Bytes that the peer's program has read.
    consumed: u64,
    /// Last acknowledged values of `delivered` and `consumed`.
    known: (u64, u64),
    transit: VecDeque<(Nanos, Segment)>,
    last_due: Nanos,
    stalled: bool,
    ack_under_way: bool,
    ack_stalled: bool,
}

#[derive(Debug)]
enum Segment {
    Established,
    Bytes(Vec<u8>),
    Fin,
    Reset,
}

impl End {
    /// Returns whether the next operation reports the reset as an error. Only the first one does, and none if the reset
    /// came after the peer's end of stream.
    fn tell_reset(&mut self) -> bool {
        self.reset && !self.ended && !std::mem::replace(&mut self.told, true)
    }

    /// Returns the free bytes of the window.
    fn room(&self) -> usize {
        self.window.saturating_sub((self.sent - self.known.1) as usize)
    }

    fn new(node: NodeId, address: SocketAddr, window: usize) -> Self {
        Self {
            node,
            address,
            socket: false,
            arrived: VecDeque::new(),
            ended: false,
            reset: false,
            told: false,
            shut: false,
            receives: VecDeque::new(),
            sends: VecDeque::new(),
            rooms: Vec::new(),
            notices: VecDeque::new(),
            window,
            sent: 0,
            delivered: 0,
            consumed: 0,
            known: (0, 0),
            transit: VecDeque::new(),
            last_due: Nanos(0),
            stalled: false,
            ack_under_way: false,
            ack_stalled: false,
        }
    }
}
