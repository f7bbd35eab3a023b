//! State that all connections of a core share.

use crate::base::limits::{CORE_LOADS_MAX, PEER_LOADS_MAX};
use crate::base::stats::TransportStats;
use crate::uring::{QuotaPool, Socket};

use super::credit::Budgets;
use super::options::Who;

/// State that all connections of a core share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) stats: TransportStats,
    pub(super) budgets: Budgets,
    /// Budgets of puts. The idle streams of slow clients would otherwise hold the credit that consensus needs.
    pub(super) put_budgets: Budgets,
    /// Permits for payloads that are read into memory to be sent.
    pub(super) loads: QuotaPool<Who>,
    /// Whether each connection uses the congestion control that suits its round trip.
    pub(super) suits_distance: bool,
}

impl Default for Shared {
    fn default() -> Self {
        let loads = QuotaPool::new(CORE_LOADS_MAX, PEER_LOADS_MAX);
        Self {
            stats: TransportStats::default(),
            budgets: Budgets::default(),
            put_budgets: Budgets::default(),
            loads,
            suits_distance: false,
        }
    }
}

impl Shared {
    /// Gives a connection the congestion control that suits its round trip, if the options say so. See
    /// kernel-notes/congestion.md.
    pub(super) fn suit_distance(&self, socket: &Socket) {
        if self.suits_distance {
            socket.suit_distance();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::NodeId;
    use crate::uring::{Permit, Semaphore};

    #[test]
    fn payloads_in_memory_are_bounded_for_each_peer_and_for_all_but_each_peer_gets_one() {
        let shared = Shared::default();
        let peers: Vec<_> = (1..=6).map(|node| shared.loads.of(Who::Node(NodeId(node)))).collect();
        let all = |places: &Semaphore| -> Vec<Permit> {
            std::iter::from_fn(|| places.has_room().then(|| places.take())).collect()
        };
        let held: Vec<_> = peers.iter().map(all).collect();
        let counts: Vec<_> = held.iter().map(Vec::len).collect();
        assert_eq!(counts, [PEER_LOADS_MAX, PEER_LOADS_MAX, PEER_LOADS_MAX, PEER_LOADS_MAX, 1, 1]);
        assert_eq!(shared.loads.taken(), CORE_LOADS_MAX + 2);
    }
}
