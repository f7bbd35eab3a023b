//! Links between hosts: delay, rate, partitions, cuts and corruption.

use ringway::{Nanos, NodeId};

use super::super::node::State;
use super::super::rng::Chance;
use super::super::world::{Event, World};
use super::{NetEvent, Segment};

/// One direction between two hosts.
#[derive(Clone, Debug)]
pub struct Link {
    /// One-way delay.
    pub latency: Nanos,
    /// Bytes per microsecond.
    pub rate: u64,
    /// Probability that a byte of a segment is changed and passes the checksums.
    pub corruption: Chance,
    /// Number of further bytes after which all connections between the two hosts are reset.
    pub cut_after: Option<u64>,
    busy: Nanos,
}

/// Rule against the connections that one host dials to another one. Connections from the other side still work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wall {
    /// Open connections are reset, and dials are refused.
    Refuses,
    /// All packets are dropped, also those of open connections.
    Drops,
    /// Dials succeed, and no connection carries a byte: a relay that is stopped.
    Stalls,
}

impl World {
    /// Sets a rule against the connections that `from` dials to `to`.
    pub fn set_wall(&mut self, from: NodeId, to: NodeId, wall: Wall) {
        self.note(from, "wall", &[to.0, wall as u64]);
        self.net.walls.insert((from, to), wall);
        for conn in self.conns_of(from) {
            if self.wall_of(conn) == Some(Wall::Refuses) {
                self.reset_both(conn);
            }
        }
    }

    pub(super) fn wall_of(&self, conn: u64) -> Option<Wall> {
        let [dialler, acceptor] = &self.net.conns.get(&conn)?.ends;
        self.net.walls.get(&(dialler.node, acceptor.node)).copied()
    }

    /// Returns one direction between two hosts, for changing.
    pub fn link(&mut self, from: NodeId, to: NodeId) -> &mut Link {
        let Self { net, rng, options, .. } = self;
        net.links.entry((from, to)).or_insert_with(|| {
            let latency = if from == to { Nanos(8_000) } else { rng.time(options.net.latency) };
            let (rate, corruption) = (options.net.rate, options.net.corruption);
            Link { latency, rate, corruption, cut_after: None, busy: Nanos(0) }
        })
    }

    /// Blocks all traffic from one host to another. The other direction stays open.
    pub fn block(&mut self, from: NodeId, to: NodeId) {
        self.note(from, "block", &[to.0]);
        self.net.blocked.insert((from, to));
    }

    /// Blocks all traffic between `these` hosts and `those`, in both directions.
    pub fn partition(&mut self, these: &[NodeId], those: &[NodeId]) {
        for one in these {
            for other in those {
                self.block(*one, *other);
                self.block(*other, *one);
            }
        }
    }

    /// Opens one direction again.
    pub fn unblock(&mut self, from: NodeId, to: NodeId) {
        self.note(from, "unblock", &[to.0]);
        self.net.blocked.remove(&(from, to));
        self.try_again();
    }

    /// Opens all directions again.
    pub fn heal(&mut self) {
        self.note(NodeId(0), "heal", &[]);
        self.net.blocked.clear();
        self.net.walls.clear();
        self.try_again();
    }

    /// Resets all connections between two hosts, as a middlebox does.
    pub fn cut(&mut self, one: NodeId, other: NodeId) {
        self.note(one, "cut", &[other.0]);
        for conn in self.conns_of(one) {
            let [dialler, acceptor] = &self.net.conns[&conn].ends;
            let between = [(one, other), (other, one)];
            if between.contains(&(dialler.node, acceptor.node)) {
                self.reset_both(conn);
            }
        }
    }

    pub(super) fn conns_of(&self, node: NodeId) -> Vec<u64> {
        let touches = |conn: &super::Conn| conn.ends.iter().any(|end| end.node == node);
        self.net.conns.iter().filter(|(_, conn)| touches(conn)).map(|(id, _)| *id).collect()
    }

    /// Returns whether a segment that leaves one host now can reach the other.
    pub(super) fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        let up = self.nodes.get(&to).is_some_and(|node| node.state != State::Off);
        up && !self.net.blocked.contains(&(from, to))
    }

    pub(super) fn latency(&mut self, from: NodeId, to: NodeId) -> Nanos {
        let jitter = self.rng.time(self.options.net.jitter);
        self.link(from, to).latency.plus(jitter)
    }

    /// Sends a segment after the segments that are already on the link.
    pub(super) fn transmit(&mut self, conn: u64, side: usize, segment: Segment) {
        let Some(ends) = self.net.conns.get(&conn).map(|conn| &conn.ends) else { return };
        let (from, to) = (ends[side].node, ends[1 - side].node);
        let bytes = if let Segment::Bytes(bytes) = &segment { bytes.len() as u64 } else { 64 };
        let now = self.now;
        let latency = self.latency(from, to);
        let link = self.link(from, to);
        link.busy = link.busy.max(now).plus(Nanos(bytes * 1000 / link.rate.max(1)));
        let mut due = link.busy.plus(latency);
        if from != to && self.rng.happens(self.options.net.loss) {
            due = due.plus(self.rng.time(self.options.net.retransmission));
        }
        let Some(conn_of) = self.net.conns.get_mut(&conn) else { return };
        let end = &mut conn_of.ends[side];
        end.last_due = end.last_due.max(due);
        end.transit.push_back((end.last_due, segment));
        let due = end.last_due;
        self.at(due, Event::Net(NetEvent::Segment(conn, side)));
    }

    /// Delivers the segments that are due, in order. Stops if the direction is blocked.
    pub(super) fn deliver(&mut self, conn: u64, side: usize) {
        loop {
            let now = self.now;
            let Some(ends) = self.net.conns.get(&conn).map(|conn| &conn.ends) else { return };
            let (from, to) = (ends[side].node, ends[1 - side].node);
            if ends[side].stalled || ends[side].transit.front().is_none_or(|(due, _)| *due > now) {
                return;
            }
            let open = self.reaches(from, to) && self.wall_of(conn).is_none_or(|wall| wall == Wall::Refuses);
            let off = self.nodes.get(&from).is_none_or(|node| node.state == State::Off);
            let Some(conn_of) = self.net.conns.get_mut(&conn) else { return };
            let end = &mut conn_of.ends[side];
            if !open {
                // A reset is not sent again, nor are the segments before it. A host without power sends nothing again.
                if off || end.transit.iter().any(|(_, segment)| matches!(segment, Segment::Reset)) {
                    end.transit.clear();
                }
                end.stalled = !end.transit.is_empty();
                return;
            }
            let Some((_, segment)) = end.transit.pop_front() else { return };
            self.arrive(conn, side, segment);
        }
    }

    /// Schedules retries after a change of the blocked directions. Senders notice the change at their next attempt.
    pub(super) fn try_again(&mut self) {
        let mut due = Vec::new();
        for (id, conn) in &self.net.conns {
            for side in 0..2 {
                let (mine, peer) = (&conn.ends[side], &conn.ends[1 - side]);
                if mine.stalled && self.reaches(mine.node, peer.node)
                    || mine.ack_stalled && self.reaches(peer.node, mine.node)
                {
                    due.push((*id, side));
                }
            }
        }
        for (conn, side) in due {
            let delay = self.rng.time(self.options.net.retransmission);
            self.after(delay, Event::Net(NetEvent::Retry(conn, side)));
        }
    }

    pub(super) fn retry(&mut self, conn: u64, side: usize) {
        let Some(ends) = self.net.conns.get(&conn).map(|conn| &conn.ends) else { return };
        let (mine, peer) = (ends[side].node, ends[1 - side].node);
        let (out, back) = (self.reaches(mine, peer), self.reaches(peer, mine));
        let Some(conn_of) = self.net.conns.get_mut(&conn) else { return };
        let end = &mut conn_of.ends[side];
        end.stalled &= !out;
        let ack = end.ack_stalled && back;
        end.ack_stalled &= !back;
        self.deliver(conn, side);
        if ack {
            self.acknowledge(conn, side);
        }
    }

    /// Changes a random byte with the link's probability of corruption.
    pub(super) fn corrupt(&mut self, from: NodeId, to: NodeId, bytes: &mut [u8]) {
        let chance = self.link(from, to).corruption;
        if !bytes.is_empty() && self.rng.happens(chance) {
            let at = self.rng.index(bytes.len());
            let mask = self.rng.within(1..=255) as u8;
            bytes[at] ^= mask;
            self.note(from, "corrupt", &[to.0, at as u64]);
        }
    }

    /// Returns how many bytes of a segment pass before a planned cut; `None` if the cut is not within the segment.
    pub(super) fn cut_within(&mut self, from: NodeId, to: NodeId, bytes: u64) -> Option<u64> {
        let left = self.link(from, to).cut_after.as_mut()?;
        if *left > bytes {
            *left -= bytes;
            return None;
        }
        let pass = *left;
        self.link(from, to).cut_after = None;
        Some(pass)
    }
}
