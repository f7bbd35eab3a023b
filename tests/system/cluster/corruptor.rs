//! Proxy in front of a node that changes frames so that TCP does not notice.
//!
//! The proxy forwards whole frames in both directions and corrects the checksum of those that it changes. So only the
//! tag can reveal a changed header or body, and only the digest a changed payload.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use ringway::wire::{HEADER_BYTES, Header, Kind};

/// Part of a frame in which the proxy flips one bit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    /// Sequence number in the header, with a corrected checksum.
    Header,
    /// Body, with a corrected checksum.
    Body,
    /// Payload, which has bytes of a segment.
    Payload,
}

/// Settings of a proxy, and counters of its work.
#[derive(Default)]
pub struct Plan {
    part: Option<Part>,
    /// Interval between two changes, counted in frames that have the part.
    every: u64,
    /// Maximum number of changes.
    most: u64,
    seen: AtomicU64,
    pub changed: AtomicU64,
    /// Number of directions of connections that had a changed frame and have ended since.
    pub ended: AtomicU64,
}

impl Plan {
    pub fn new(part: Part, every: u64, most: u64) -> Arc<Self> {
        Arc::new(Self { part: Some(part), every, most, ..Self::default() })
    }

    /// Changes the frame if its turn has come. Returns whether it did.
    fn change(&self, head: &mut [u8; HEADER_BYTES], control: &mut [u8], payload: &mut [u8]) -> bool {
        let header = Header::decode(head).expect("it was decoded before");
        let has_part = match self.part {
            None => false,
            Some(Part::Payload) => !payload.is_empty(),
            Some(Part::Header) => header.tagged,
            // The last frame of the handshake is tagged, too, but has no body.
            Some(Part::Body) => header.tagged && header.body_bytes > 0,
        };
        let is_turn = || (self.seen.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(self.every);
        if !has_part || !is_turn() {
            return false;
        }
        let turn = self.changed.fetch_add(1, Ordering::Relaxed);
        if turn >= self.most {
            self.changed.fetch_sub(1, Ordering::Relaxed);
            return false;
        }
        let mut header = header;
        let flip = |bytes: &mut [u8]| {
            let at = usize::try_from(turn.wrapping_mul(7919)).expect("64 bits") % bytes.len();
            bytes[at] ^= 1 << (turn % 8);
        };
        match self.part.expect("it is one that the frame has") {
            Part::Payload => flip(payload),
            Part::Body => flip(&mut control[..header.body_bytes]),
            Part::Header => header.sequence ^= 1 << (turn % 8),
        }
        header.checksum = header.checksum_over(&control[..header.body_bytes]);
        *head = header.encode();
        true
    }
}

/// Listens in front of `target` until the process ends, and changes frames as the plan says.
pub fn corrupt(target: SocketAddr, plan: &Arc<Plan>) -> SocketAddr {
    let listener = TcpListener::bind((target.ip(), 0)).expect("a port is free");
    let at = listener.local_addr().expect("it is bound");
    let plan = Arc::clone(plan);
    thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            // If the node does not run yet, its peer dials again.
            let Ok(far) = TcpStream::connect(target) else { continue };
            for (from, to) in [(&near, &far), (&far, &near)] {
                let _either = from.set_nodelay(true);
                let (from, to) = (from.try_clone().expect("room"), to.try_clone().expect("room"));
                let plan = Arc::clone(&plan);
                thread::spawn(move || {
                    let mut is_changed = false;
                    let _ended = pass(&from, &to, &plan, &mut is_changed);
                    plan.ended.fetch_add(u64::from(is_changed), Ordering::Relaxed);
                    let _both = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
                });
            }
        }
    });
    at
}

/// Forwards frames until either side ends.
fn pass(mut from: &TcpStream, mut to: &TcpStream, plan: &Plan, is_changed: &mut bool) -> io::Result<()> {
    let mut whole = Vec::new();
    loop {
        let mut head = [0; HEADER_BYTES];
        from.read_exact(&mut head)?;
        let header = Header::decode(&head).map_err(io::Error::other)?;
        assert!(header.payload_bytes == 0 || header.kind == Kind::Chunk, "{header:?}");
        let (mut control, mut payload) = (vec![0; header.control_bytes()], vec![0; header.payload_bytes]);
        from.read_exact(&mut control)?;
        from.read_exact(&mut payload)?;
        // A changed header or body ends the connection, so later changes on it would not count.
        if !*is_changed || plan.part == Some(Part::Payload) {
            *is_changed |= plan.change(&mut head, &mut control, &mut payload);
        }
        whole.clear();
        whole.extend_from_slice(&head);
        whole.extend_from_slice(&control);
        whole.extend_from_slice(&payload);
        to.write_all(&whole)?;
    }
}
