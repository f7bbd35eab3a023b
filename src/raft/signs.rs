//! Signs of life between the nodes. One sign for each pair of nodes stands for the heartbeats of all groups that sleep.
//!
//! A node sends signs to the members of the groups that it leads and that sleep, and they answer. Both sides learn by
//! that whether the other one runs, and whether it was started again: each process draws a session at its start. A node
//! gives no sign while one of its cores hangs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};

use crate::base::config::RaftConfig;
use crate::base::ids::{Nanos, NodeId};
use crate::uring::Core;

/// Number that a process draws at its start.
pub(super) type Session = [u8; 16];

/// Signs of life of one process. All of its cores share them.
#[derive(Debug)]
pub struct NodeSigns {
    /// Session of this process. Without one, no group sleeps.
    session: OnceLock<Session>,
    interval: Nanos,
    /// Silence after which a node does not count as running. A follower without a heartbeat waits as long.
    silence: Nanos,
    /// Time without a change after which a group may sleep.
    idle: Nanos,
    /// Time at which each core last ran.
    cores: Vec<AtomicU64>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Last sign of each other node.
    heard: BTreeMap<NodeId, (Session, Nanos)>,
    /// Number of groups that need the signs of each node.
    watched: BTreeMap<NodeId, usize>,
}

/// Claim of a group on the signs of some nodes.
#[derive(Debug)]
pub(super) struct Watched {
    signs: Arc<NodeSigns>,
    nodes: Vec<NodeId>,
}

impl Drop for Watched {
    fn drop(&mut self) {
        let mut state = self.signs.lock();
        for node in &self.nodes {
            if let Some(count) = state.watched.get_mut(node) {
                *count -= 1;
            }
        }
        state.watched.retain(|_, count| *count > 0);
    }
}

impl NodeSigns {
    /// Returns the signs of a process with this number of cores. Its groups may sleep after `idle` without a change.
    #[must_use]
    pub fn new(cores: u16, times: &RaftConfig, idle: Nanos) -> Self {
        Self {
            session: OnceLock::new(),
            interval: times.heartbeat,
            silence: times.election_max.plus(times.election_min),
            idle,
            cores: (0..cores).map(|_| AtomicU64::new(0)).collect(),
            state: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Lets the groups sleep from now on. All members of the cluster have to support that.
    pub fn switch_on(&self) {
        self.session.get_or_init(|| Core::current().random());
    }

    /// Returns whether groups may sleep.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.session.get().is_some()
    }

    /// Returns the interval at which every core has to call `core_runs`.
    #[must_use]
    pub fn interval(&self) -> Nanos {
        self.interval
    }

    /// Notes that a core runs.
    pub fn core_runs(&self, core: u16, now: Nanos) {
        if let Some(at) = self.cores.get(usize::from(core)) {
            at.store(now.0, Ordering::Relaxed);
        }
    }

    /// Returns the session of this process, unless a core hangs.
    pub(super) fn own(&self, now: Nanos) -> Option<Session> {
        let runs = |at: &AtomicU64| now.since(Nanos(at.load(Ordering::Relaxed))) < self.silence;
        self.session.get().copied().filter(|_| self.cores.iter().all(runs))
    }

    pub(super) fn idle(&self) -> Nanos {
        self.idle
    }

    pub(super) fn silence(&self) -> Nanos {
        self.silence
    }

    pub(super) fn session(&self) -> Option<Session> {
        self.session.get().copied()
    }

    /// Notes a sign of another node.
    pub(super) fn heard(&self, node: NodeId, session: Session, now: Nanos) {
        self.lock().heard.insert(node, (session, now));
    }

    /// Returns the session of a node that has given a sign within `silence`.
    pub(super) fn running(&self, node: NodeId, now: Nanos, silence: Nanos) -> Option<Session> {
        let heard = self.lock().heard.get(&node).copied();
        heard.filter(|(_, at)| now.since(*at) < silence).map(|(session, _)| session)
    }

    /// Exchanges signs with some nodes for as long as the result exists.
    pub(super) fn watch(self: &Arc<Self>, nodes: Vec<NodeId>) -> Watched {
        let mut state = self.lock();
        nodes.iter().for_each(|node| *state.watched.entry(*node).or_default() += 1);
        drop(state);
        Watched { signs: Arc::clone(self), nodes }
    }

    /// Returns the nodes whose signs a group needs.
    pub(super) fn watched(&self) -> Vec<NodeId> {
        self.lock().watched.keys().copied().collect()
    }

    /// Answers a sign of another node with the own one.
    pub(super) fn answer(&self, peer: Option<NodeId>, sign: &[u8]) -> Result<Vec<u8>, String> {
        let now = Core::current().now();
        let session: Session = sign.try_into().map_err(|_| "a sign has 16 bytes")?;
        self.heard(peer.ok_or("only nodes give signs")?, session, now);
        self.own(now).map(Vec::from).ok_or_else(|| "a core of this node hangs, or sleeps are off".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_counts_as_running_while_it_sends_keepalives_and_sends_none_while_a_core_hangs() {
        let times = RaftConfig::default();
        let signs = Arc::new(NodeSigns::new(2, &times, Nanos::from_secs(5)));
        let start = Nanos::from_secs(100);
        let silence = signs.silence();
        assert_eq!(signs.own(start), None, "sleeps are off");
        signs.session.get_or_init(|| [7; 16]);
        signs.core_runs(0, start);
        assert_eq!(signs.own(start), None, "core 1 has not run yet");
        signs.core_runs(1, start);
        assert_eq!(signs.own(start), Some([7; 16]));
        assert_eq!(signs.own(start.plus(silence)), None);
        let node = NodeId(3);
        signs.heard(node, [3; 16], start);
        assert_eq!(signs.running(node, start, silence), Some([3; 16]));
        assert_eq!(signs.running(node, start.plus(silence), silence), None);
        let one = signs.watch(vec![node]);
        let two = signs.watch(vec![node, NodeId(4)]);
        drop(one);
        assert_eq!(signs.lock().watched, BTreeMap::from([(node, 1), (NodeId(4), 1)]));
        drop(two);
        assert!(signs.lock().watched.is_empty());
    }
}
