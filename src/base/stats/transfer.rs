//! Counters of a shard's transfers and proposals. Counting allocates nothing once a node is known as a peer, because
//! chunks are counted while they are transferred.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use super::{Counter, Histogram};
use crate::base::ids::{NodeId, UnixNanos};

/// Number of reasons for which a fetch can fail. Each has its own counter, and `transfer::Failure` names them.
pub const FAILURES_COUNTED: usize = 8;
/// Number of counters for refusals by sources. Each code has its own, except that the last one also counts all higher
/// codes.
pub const REFUSALS_COUNTED: usize = 8;

/// Counters of the transfers of one shard, or of one pull.
#[derive(Debug, Default)]
pub struct TransferStats {
    /// Received bytes of payload.
    pub bytes_fetched: Counter,
    /// Received bytes in chunks with a wrong digest.
    pub bytes_refetched: Counter,
    /// Received bytes in chunks that other cores of the node fetched and wrote.
    pub bytes_lent: Counter,
    /// Chunks that other cores of the node fetched and wrote.
    pub chunks_lent: Counter,
    /// Sent bytes of payload.
    pub bytes_served: Counter,
    /// Sent bytes of segments that this node was still fetching itself.
    pub bytes_relayed: Counter,
    /// Chunks that a resumed fetch found verified in the staging file.
    pub chunks_reused: Counter,
    /// Chunks that arrived with a wrong digest.
    pub chunks_refetched: Counter,
    /// Small chunks that were hashed together with others.
    pub chunks_together: Counter,
    /// Segments that were added to the fetch plan.
    pub planned: Counter,
    /// Segments that were requested again while they were already in the fetch plan.
    pub planned_already: Counter,
    /// Segments that were requested, or about to be fetched, and were already stored on this node.
    pub held_already: Counter,
    /// Segments that this node registered itself. Their files are pinned and not fetched.
    pub own: Counter,
    /// Landed segments whose content this node already had. The content was shared or copied on this node, and not
    /// fetched.
    pub linked: Counter,
    /// Bytes of the segments in `linked`.
    pub bytes_linked: Counter,
    /// Times that a segment did not fit the fetch plan. Such a segment is added when the plan has space.
    pub left_out: Counter,
    /// Landed segments.
    pub landed: Counter,
    /// Time from planning a segment until it landed.
    pub landing: Histogram,
    /// Failed fetches.
    pub failed: Counter,
    /// Failed fetches, by the reason of the failure.
    pub failures: [Counter; FAILURES_COUNTED],
    /// Refusals that this core received from sources, by code.
    pub refusals: [Counter; REFUSALS_COUNTED],
    /// Times that a segment was due and no node could be asked for it, because none is known or all of them are paused.
    pub no_source: Counter,
    /// Comparisons of manifest and disk.
    pub walk: WalkStats,
    /// Counters for each other node.
    pub peers: Peers,
}

impl TransferStats {
    /// Counts a refusal by its code.
    pub fn count_refusal(&self, code: u16) {
        self.refusals[usize::from(code).min(REFUSALS_COUNTED - 1)].count();
    }
}

/// Counters of the comparisons between a shard's manifest and its disk.
#[derive(Debug, Default)]
pub struct WalkStats {
    /// Completed comparisons.
    pub walks: Counter,
    /// Manifest entries that were compared.
    pub entries: Counter,
    /// Compared entries whose segments were stored on this node.
    pub held: Counter,
    /// Compared entries whose segments were missing and not yet known to be missing.
    pub found: Counter,
    /// Start time of the latest comparison, or 0 before the first.
    pub began: Cell<UnixNanos>,
    /// End time of the latest comparison, or 0 before the first.
    pub ended: Cell<UnixNanos>,
}

/// Counters of the transfers between this node and another one.
#[derive(Debug, Default)]
pub struct PeerStats {
    /// Payload bytes received from the other node.
    pub bytes_fetched: Counter,
    /// Payload bytes sent to the other node.
    pub bytes_served: Counter,
    /// Landed segments with the other node as their source.
    pub landed: Counter,
    /// Failed fetches from the other node, including those of parts of a segment, if the other node or the connection
    /// to it caused the failure.
    pub failed: Counter,
    /// Chunks from the other node that had a wrong digest.
    pub chunks_refetched: Counter,
    /// Times that the other node was set aside as a source because of wrong digests.
    pub set_aside: Counter,
}

/// Counters for each node. There are at most as many as the shard has members.
#[derive(Debug, Default)]
pub struct Peers(RefCell<BTreeMap<NodeId, PeerStats>>);

impl Peers {
    /// Sets the nodes to count. The counters of all other nodes are dropped.
    pub fn set(&self, nodes: impl IntoIterator<Item = NodeId>) {
        let mut known = self.0.take();
        let counted = nodes.into_iter().map(|node| (node, known.remove(&node).unwrap_or_default()));
        self.0.replace(counted.collect());
    }

    /// Applies `count` to the counters of a node, if that node is counted.
    pub fn count(&self, node: NodeId, count: impl FnOnce(&PeerStats)) {
        if let Some(peer) = self.0.borrow().get(&node) {
            count(peer);
        }
    }

    /// Calls `look` with the counters of each node, in the order of their ids, and returns the results.
    pub fn map<T>(&self, mut look: impl FnMut(NodeId, &PeerStats) -> T) -> Vec<T> {
        self.0.borrow().iter().map(|(node, peer)| look(*node, peer)).collect()
    }
}

/// Counters of the batches that this node proposed for one shard, by their outcome.
#[derive(Debug, Default)]
pub struct ProposalStats {
    /// Batches that were committed.
    pub committed: Counter,
    /// Batches that were refused by the manifest, or because a file differs from its announced content.
    pub refused: Counter,
    /// Batches that no leader accepted in time. They were not applied.
    pub not_taken: Counter,
    /// Batches that were sent and whose outcome this node does not know.
    pub unknown: Counter,
    /// Batches that this node could not propose, because too many are outstanding, its disk failed, or the node is
    /// stopping.
    pub failed: Counter,
    /// Time of committed batches from the digest of their files until this node learnt of the commit.
    pub commit: Histogram,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_are_counted_and_those_that_stay_keep_their_count() {
        let peers = Peers::default();
        let fetch = |node| peers.count(NodeId(node), |peer| peer.bytes_fetched.add(5));
        peers.set([NodeId(1), NodeId(2)]);
        (1..=3).for_each(fetch);
        peers.set([NodeId(2), NodeId(3)]);
        (2..=3).for_each(fetch);
        let bytes = peers.map(|node, peer| (node.0, peer.bytes_fetched.get()));
        assert_eq!(bytes, [(2, 10), (3, 5)]);
    }

    #[test]
    fn a_refusal_beyond_the_table_is_counted_in_its_last_slot() {
        let stats = TransferStats::default();
        [1, 7, 8, u16::MAX].into_iter().for_each(|code| stats.count_refusal(code));
        let counts: Vec<u64> = stats.refusals.iter().map(Counter::get).collect();
        assert_eq!(counts, [0, 1, 0, 0, 0, 0, 0, 3]);
    }
}
