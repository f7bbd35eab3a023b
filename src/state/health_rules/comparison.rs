//! Compares the manifests of replicas. Nodes tell each other the digests of their manifests at one or two log indexes.
//! Digests of the same index differ only if the state machines of two nodes have parted, which no other check finds.

use std::collections::BTreeMap;

use crate::base::ids::{Digest, LogIndex, NodeId};
use crate::state::manifest::ManifestMark;

/// Other node whose manifest differs from this node's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parted {
    /// The other node.
    pub node: NodeId,
    /// Log index at which both manifests were compared.
    pub index: LogIndex,
}

/// Results of the comparisons, and digests that this node cannot compare yet.
#[derive(Debug, Default)]
pub struct Comparisons {
    waiting: BTreeMap<NodeId, Vec<ManifestMark>>,
    parted: BTreeMap<NodeId, LogIndex>,
}

impl Comparisons {
    /// Takes the digests of another node's manifest. They replace those that still wait.
    pub fn take(&mut self, node: NodeId, marks: Vec<ManifestMark>) {
        self.waiting.insert(node, marks);
    }

    /// Compares the digests that this node can compare now. Returns the nodes whose manifests are newly found to
    /// differ.
    pub fn compare(&mut self, own: impl Fn(LogIndex) -> Option<Digest>) -> Vec<Parted> {
        let mut news = Vec::new();
        for (node, marks) in &mut self.waiting {
            marks.retain(|mark| {
                let Some(found) = own(mark.index) else { return true };
                if found == mark.digest {
                    self.parted.remove(node);
                } else if self.parted.insert(*node, mark.index).is_none() {
                    news.push(Parted { node: *node, index: mark.index });
                }
                false
            });
        }
        news
    }

    /// Forgets nodes that are no replicas any more.
    pub fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.waiting.retain(|node, _| is_member(*node));
        self.parted.retain(|node, _| is_member(*node));
    }

    /// Returns the nodes whose manifests differ from this node's.
    pub fn parted(&self) -> impl Iterator<Item = Parted> {
        self.parted.iter().map(|(node, index)| Parted { node: *node, index: *index })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(index: u64, digest: u8) -> ManifestMark {
        ManifestMark { index: LogIndex(index), digest: Digest([digest; 32]) }
    }

    #[test]
    fn a_difference_is_found_once_this_node_has_come_to_the_index() {
        let mut all = Comparisons::default();
        all.take(NodeId(2), vec![mark(5, 1), mark(9, 2)]);
        all.take(NodeId(3), vec![mark(5, 7)]);
        let at = |to: u64, digest: u8| move |index: LogIndex| (index.0 == to).then_some(Digest([digest; 32]));
        let parted = Parted { node: NodeId(3), index: LogIndex(5) };
        assert_eq!(all.compare(at(5, 1)), [parted]);
        assert_eq!(all.compare(at(5, 1)), []);
        all.take(NodeId(3), vec![mark(8, 3)]);
        assert_eq!(all.compare(at(8, 9)), [], "it is known already");
        assert_eq!(all.compare(at(9, 2)), []);
        assert!(all.waiting[&NodeId(2)].is_empty(), "both digests were compared");
        assert!(all.parted().eq([parted].map(|one| Parted { index: LogIndex(8), ..one })));
        all.take(NodeId(3), vec![mark(12, 3)]);
        assert_eq!(all.compare(at(12, 3)), []);
        assert_eq!(all.parted().count(), 0, "the node has begun anew");
    }
}
