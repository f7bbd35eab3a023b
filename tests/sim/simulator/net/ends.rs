//! Ends of connections: close, shutdown, reset, kill, power cut.

use ringway::NodeId;

use super::super::node::{Descriptor, Target};
use super::super::world::World;
use super::Segment;

impl World {
    /// Closes the program's side. The peer gets a reset if the program has left bytes unread, otherwise an end of
    /// stream.
    pub(in super::super) fn close_socket(&mut self, conn: u64, side: usize) {
        let Some(end) = self.net.conns.get(&conn).map(|conn| &conn.ends[side]) else { return };
        self.leave(conn, side, !end.arrived.is_empty());
    }

    /// Closes the side of a killed process.
    pub(in super::super) fn abandon_socket(&mut self, _node: NodeId, descriptor: &Descriptor) {
        let Target::Socket(conn, side) = descriptor.target else { return };
        let resets = self.rng.happens(self.options.net.kill_resets);
        let Some(end) = self.net.conns.get(&conn).map(|conn| &conn.ends[side]) else { return };
        let unread = !end.arrived.is_empty();
        self.leave(conn, side, resets || unread);
    }

    fn leave(&mut self, conn: u64, side: usize, resets: bool) {
        let Some(end) = self.net.conns.get_mut(&conn).map(|conn| &mut conn.ends[side]) else { return };
        end.socket = false;
        end.receives.clear();
        end.sends.clear();
        end.rooms.clear();
        end.notices.clear();
        let (gone, shut) = (end.reset, end.shut);
        if resets && !gone {
            self.transmit(conn, side, Segment::Reset);
        } else if !gone && !shut {
            self.transmit(conn, side, Segment::Fin);
        }
        self.forget(conn);
    }

    /// Shuts the program's side down in both directions. Waiting operations complete.
    pub(super) fn shut_down(&mut self, conn: u64, side: usize) {
        let Some(end) = self.net.conns.get_mut(&conn).map(|conn| &mut conn.ends[side]) else { return };
        let before = std::mem::replace(&mut end.shut, true);
        self.pump_sends(conn, side);
        if !before {
            self.transmit(conn, side, Segment::Fin);
        }
        self.pump_receives(conn, side);
    }

    /// Answers with a reset for a socket that the host does not know.
    pub(super) fn refuse(&mut self, conn: u64, side: usize) {
        let Some(found) = self.net.conns.get_mut(&conn) else { return };
        found.ends[side].socket = false;
        if found.ends[1 - side].socket {
            self.transmit(conn, side, Segment::Reset);
        }
    }

    /// Applies a reset at one side. Waiting operations fail.
    pub(super) fn reset_end(&mut self, conn: u64, side: usize) {
        let Some(end) = self.net.conns.get_mut(&conn).map(|conn| &mut conn.ends[side]) else { return };
        end.reset = true;
        end.transit.clear();
        end.stalled = false;
        // If a send and a receive wait, either of them may report the reset.
        if self.rng.coin() {
            self.pump_sends(conn, side);
        }
        self.pump_receives(conn, side);
        self.pump_sends(conn, side);
        self.pump_notices(conn, side);
    }

    pub(super) fn reset_both(&mut self, conn: u64) {
        self.reset_end(conn, 0);
        self.reset_end(conn, 1);
    }

    /// Drops a connection that neither side uses any more.
    pub(super) fn forget(&mut self, conn: u64) {
        let Some(found) = self.net.conns.get(&conn) else { return };
        let over = |side: usize| {
            let end = &found.ends[side];
            !end.socket && (end.transit.is_empty() || !found.ends[1 - side].socket)
        };
        if found.dial.is_none() && over(0) && over(1) {
            self.net.conns.remove(&conn);
        }
    }

    /// Removes the sockets of a host that lost its power. The peers get no message, and unsent data is lost.
    pub(in super::super) fn unplug(&mut self, node: NodeId) {
        self.net.listeners.retain(|_, listener| listener.node != node);
        for conn in self.conns_of(node) {
            for side in 0..2 {
                let Self { net, rng, .. } = self;
                let Some(end) = net.conns.get_mut(&conn).map(|conn| &mut conn.ends[side]) else { continue };
                if end.node != node {
                    continue;
                }
                end.socket = false;
                end.receives.clear();
                end.sends.clear();
                end.rooms.clear();
                end.notices.clear();
                end.arrived.clear();
                let left = if end.stalled { 0 } else { rng.index(end.transit.len() + 1) };
                end.transit.truncate(left);
                end.stalled = false;
            }
            if let Some(found) = self.net.conns.get_mut(&conn)
                && found.ends[0].node == node
            {
                found.dial = None;
            }
            self.forget(conn);
        }
    }

    /// Reconnects a host. It answers peers that still send to its old sockets.
    pub(in super::super) fn replug(&mut self, _node: NodeId) {
        self.try_again();
    }
}
