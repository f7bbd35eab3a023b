//! Announcements that nodes send each other about a shard: how far it is installed, which segments are missing, and the
//! node's load.
//!
//! Announcements are soft state. A node sends one after every change and every second, so a lost one costs only a
//! moment.

use std::rc::Rc;

use super::parts::Shard;
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::base::wire::{Announce, Body, Class, Purpose};
use crate::net::transfer::{Announced, Driver};
use crate::net::transport::Stream;
use crate::shard::replication::{LOAD_FULL, LOAD_IMPATIENT};
use crate::uring::{Core, Priority, Task, sleep, timeout};

/// Longest time between two announcements.
const INTERVAL: Nanos = Nanos::from_secs(1);
/// Longest such time while the shard's group sleeps.
const SLEEP_INTERVAL: Nanos = Nanos::from_secs(30);
/// Time for which changes are gathered into one announcement, unless a call waits for it.
const GATHER: Nanos = Nanos::from_millis(2);
/// Pause before a node that does not answer is tried again.
const REST: Nanos = Nanos::from_millis(500);
impl Shard {
    /// Receives the announcements of a peer until its stream ends.
    pub async fn receive_announcements(self, node: NodeId, mut stream: Stream) {
        if let Some(driver) = self.replication.driver() {
            driver.came_back(node);
        }
        let lasts = Rc::new(());
        while let Ok(message) = stream.receive().await {
            let told = match message.decode() {
                Ok(Body::Announce(told)) => told,
                Ok(Body::Compare(told)) if told.shard == self.replica.id => {
                    self.health.receive_digests(node, &told);
                    continue;
                }
                Ok(Body::Suspect(told)) if told.shard == self.replica.id => {
                    self.health.suspect(told.segment);
                    continue;
                }
                Ok(Body::Budget(told)) if told.shard == self.replica.id => {
                    self.buckets.hear(node, &told, &lasts);
                    continue;
                }
                _ => return,
            };
            if told.shard != self.replica.id {
                return;
            }
            if told.load & LOAD_IMPATIENT != 0 {
                self.replication.end_gathering(told.applied.max(told.held_to));
            }
            let mut exceptions = told.exceptions;
            let lacked = exceptions.pop_if(|last| *last & Announced::LACKED_VERSION != 0);
            let announced = Announced {
                incarnation: told.incarnation,
                installed: told.installed,
                applied: told.applied,
                held_to: told.held_to,
                exceptions,
                first_lacked_version: lacked.map(|index| LogIndex(index & !Announced::LACKED_VERSION)),
                load: told.load & !(LOAD_FULL | LOAD_IMPATIENT),
                is_full: told.load & LOAD_FULL != 0,
            };
            if let Some(driver) = self.replication.driver() {
                driver.announce(node, announced);
            }
            self.replica.changed.notify();
        }
    }

    /// Keeps one announcing task for each other member.
    pub(super) async fn announce_forever(self) {
        let mut told = std::collections::BTreeMap::<NodeId, Task<()>>::new();
        while !self.replica.is_stopped() {
            let changed = self.replica.changed.notified();
            let others: Vec<NodeId> =
                self.replica.members().into_iter().filter(|node| *node != self.replica.node).collect();
            let known =
                |driver: &Driver| driver.with_sources(|sources| sources.nodes().eq(others.iter().copied()));
            if let Some(driver) = self.replication.driver().filter(|driver| !known(driver)) {
                driver.set_sources(others.iter().copied());
                self.proposals.retire_soon();
            }
            for node in &others {
                told.entry(*node).or_insert_with(|| {
                    self.replica.spawn_to_end(Priority::Urgent, self.clone().announce_to(*node))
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

    async fn announce_to(self, node: NodeId) {
        while !self.replica.is_stopped() {
            if let Some(peer) = self.replica.peer(node) {
                let opened = self
                    .replica
                    .transport
                    .open_stream(peer, self.replica.id.group(), Class::Control, Purpose::Soft)
                    .await;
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
        let mut last = None::<Announce>;
        let mut compared = None;
        let mut told_budget = None;
        let mut due = Nanos(0);
        while !self.replica.is_stopped() {
            let changed = self.replica.changed.notified();
            let hidden_landed = self.replication.hidden_landed.notified();
            let now = self.replication.announcement();
            // A change of the load alone causes no announcement. The load is sent with the next change, or after the
            // interval.
            let is_told = |last: &Announce| {
                let news = LOAD_FULL | (now.load & LOAD_IMPATIENT);
                Announce { load: (now.load & !news) | (last.load & news), ..last.clone() } == now
            };
            if !last.as_ref().is_some_and(is_told) {
                if stream.send(now.clone()).await.is_err() {
                    return;
                }
                (last, due) = (Some(now), Core::current().now().plus(self.interval()));
            }
            if self.health.send_health(node, stream, &mut compared).await.is_err() {
                return;
            }
            if let Some(budget) = self.buckets.announcement().filter(|now| Some(now) != told_budget.as_ref())
            {
                if stream.send(budget.clone()).await.is_err() {
                    return;
                }
                told_budget = Some(budget);
            }
            due = due.min(Core::current().now().plus(self.interval()));
            let _either = timeout(due.since(Core::current().now()), changed).await;
            if Core::current().now() >= due {
                last = None;
            }
            let _either = timeout(GATHER, hidden_landed).await;
        }
    }

    /// Returns the longest time between two announcements.
    fn interval(&self) -> Nanos {
        if self.replica.group().is_asleep() { SLEEP_INTERVAL } else { INTERVAL }
    }
}
