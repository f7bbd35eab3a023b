//! Announcements that nodes send each other about a shard: how far it is installed, which segments are missing, and the
//! node's load.
//!
//! Announcements are soft state. A node sends one after every change and every second, so a lost one costs only a
//! moment.

use std::rc::Rc;

use crate::cluster::Level;
use crate::ids::{Nanos, NodeId};
use crate::limits::ANNOUNCE_EXCEPTIONS_MAX;
use crate::shard::context::{Inner, Shard};
use crate::transfer::{Announced, Driver};
use crate::transport::{Peer, Stream};
use crate::uring::{Core, Priority, Task, sleep, timeout};
use crate::wire::{Announce, Body, Class, Purpose};

/// Longest time between two announcements.
const INTERVAL: Nanos = Nanos::from_secs(1);
/// Longest such time while the shard's group sleeps.
const SLEEP_INTERVAL: Nanos = Nanos::from_secs(30);
/// Time for which changes are gathered into one announcement.
const GATHER: Nanos = Nanos::from_millis(2);
/// Pause before a node that does not answer is tried again.
const REST: Nanos = Nanos::from_millis(500);
/// Bit of the load that tells a full disk. An earlier build takes such a node for a busy one.
const FULL: u32 = 1 << 31;

impl Shard {
    /// Receives the announcements of a peer until its stream ends.
    pub async fn receive_announcements(self, node: NodeId, mut stream: Stream) {
        if let Some(driver) = self.0.replication.driver.get() {
            driver.came_back(node);
        }
        while let Ok(message) = stream.receive().await {
            let told = match message.decode() {
                Ok(Body::Announce(told)) => told,
                Ok(Body::Compare(told)) if told.shard == self.0.id => {
                    self.0.receive_digests(node, &told);
                    continue;
                }
                Ok(Body::Suspect(told)) if told.shard == self.0.id => {
                    self.0.is_suspected(told.segment);
                    continue;
                }
                _ => return,
            };
            if told.shard != self.0.id {
                return;
            }
            let announced = Announced {
                incarnation: told.incarnation,
                installed: told.installed,
                applied: told.applied,
                held_to: told.held_to,
                exceptions: told.exceptions,
                load: told.load & !FULL,
                is_full: told.load & FULL != 0,
            };
            if let Some(driver) = self.0.replication.driver.get() {
                driver.announce(node, announced);
            }
            self.0.changed.notify();
        }
    }
}

impl Inner {
    /// Keeps one announcing task for each other member.
    pub(in crate::shard) async fn announce_forever(self: Rc<Self>) {
        let mut told = std::collections::BTreeMap::<NodeId, Task<()>>::new();
        while !self.stopped.get() {
            let changed = self.changed.notified();
            let others: Vec<NodeId> = self.members().into_iter().filter(|node| *node != self.node).collect();
            let known =
                |driver: &Driver| driver.with_sources(|sources| sources.nodes().eq(others.iter().copied()));
            if let Some(driver) = self.replication.driver.get().filter(|driver| !known(driver)) {
                driver.set_sources(others.iter().copied());
                self.retire_soon();
            }
            for node in &others {
                told.entry(*node).or_insert_with(|| {
                    Core::current().spawn(Priority::Urgent, Rc::clone(&self).announce_to(*node))
                });
            }
            told.retain(|node, task| {
                let stays = others.contains(node);
                if !stays {
                    task.abort();
                }
                stays
            });
            let _either = timeout(self.interval(), changed).await;
        }
        // A task that is dialling would keep the store of a closed shard locked.
        for task in told.values() {
            task.abort();
        }
    }

    async fn announce_to(self: Rc<Self>, node: NodeId) {
        while !self.stopped.get() {
            let address = self.addresses.borrow().get(&node).copied();
            if let Some(address) = address {
                let peer = Peer { node: Some(node), address };
                let opened =
                    self.transport.open_stream(peer, self.id.group(), Class::Control, Purpose::Soft).await;
                if let Ok(stream) = opened {
                    self.send_announcements(node, &stream).await;
                }
            }
            sleep(REST).await;
        }
    }

    /// Sends announcements until the stream breaks. The interval counts from the last one, because the peer's own
    /// announcements wake this task. A node that does not know this member yet drops the first ones.
    async fn send_announcements(&self, node: NodeId, stream: &Stream) {
        let (mut last, mut compared, mut due) = (None::<Announce>, None, Nanos(0));
        while !self.stopped.get() {
            let changed = self.changed.notified();
            let now = self.announcement();
            // A change of the load alone causes no announcement. The load is sent with the next change, or after the
            // interval.
            let is_told = |last: &Announce| {
                Announce { load: (now.load & !FULL) | (last.load & FULL), ..last.clone() } == now
            };
            if !last.as_ref().is_some_and(is_told) {
                if stream.send(now.clone()).await.is_err() {
                    return;
                }
                (last, due) = (Some(now), Core::current().now().plus(self.interval()));
            }
            if self.send_health(node, stream, &mut compared).await.is_err() {
                return;
            }
            due = due.min(Core::current().now().plus(self.interval()));
            let _either = timeout(due.since(Core::current().now()), changed).await;
            if Core::current().now() >= due {
                last = None;
            }
            sleep(GATHER).await;
        }
    }

    /// Returns the longest time between two announcements.
    fn interval(&self) -> Nanos {
        if self.group().is_asleep() { SLEEP_INTERVAL } else { INTERVAL }
    }

    fn announcement(&self) -> Announce {
        let installed = self.replication.installed.borrow();
        let stuck = &self.replication.stuck.borrow().reasons;
        let are_many = stuck.len() > ANNOUNCE_EXCEPTIONS_MAX / 2;
        let (held_to, exceptions) = match are_many && self.proposals.level.get() >= Level::ANNOUNCED_RANGE {
            true => installed.held_around(stuck.keys().next_back().map(|id| id.index)),
            false => installed.held(),
        };
        Announce {
            incarnation: self.incarnation,
            shard: self.id,
            load: self.serve_limiter.serving() | if self.takes_no_data() { FULL } else { 0 },
            installed: installed.installed(),
            applied: self.watermarks().applied,
            held_to,
            exceptions,
        }
    }
}
