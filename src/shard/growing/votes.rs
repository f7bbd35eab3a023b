//! Decides among the digests that the copies of a `Tail` have for one span. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::base::ids::{Digest, NodeId};

/// Digest of one copy.
#[derive(Clone, Copy)]
pub(super) struct Vote {
    pub(super) digest: Digest,
    /// Whether the bytes are confirmed, so that they do not merely repeat those of another copy.
    pub(super) is_witness: bool,
}

/// Digests of one span.
pub(super) struct Votes {
    pub(super) span: Range<u64>,
    /// Vote of this node, unless it cannot read its bytes.
    pub(super) own: Option<Vote>,
    /// Whether this node had its bytes before the comparison's opening.
    pub(super) is_own_counted: bool,
    pub(super) others: BTreeMap<NodeId, Vote>,
    /// Number of silent members whose copies were part of a dispute about these bytes.
    pub(super) disputing: usize,
}

impl Votes {
    pub(super) fn own_digest(&self) -> Option<Digest> {
        self.own.map(|vote| vote.digest)
    }

    pub(super) fn counted(&self) -> impl Iterator<Item = Vote> {
        self.own.filter(|_| self.is_own_counted).into_iter().chain(self.others.values().copied())
    }

    pub(super) fn has_two_witnesses(&self) -> bool {
        self.witnesses().count() >= 2
    }

    /// Returns whether no copy is known to differ from this node's.
    pub(super) fn is_unanimous(&self) -> bool {
        self.disputing == 0 && self.others.values().all(|vote| Some(vote.digest) == self.own_digest())
    }

    /// Returns the digest of more than half of the witnesses. Fewer than two witnesses outvote no copy.
    pub(super) fn majority(&self) -> Option<Digest> {
        if !self.has_two_witnesses() {
            let first = self.counted().next()?.digest;
            return (self.disputing == 0 && self.counted().all(|vote| vote.digest == first)).then_some(first);
        }
        let digests = || self.witnesses().map(|vote| vote.digest);
        let all = digests().count() + self.disputing;
        digests().find(|digest| 2 * digests().filter(|other| other == digest).count() > all)
    }

    fn witnesses(&self) -> impl Iterator<Item = Vote> {
        self.counted().filter(|vote| vote.is_witness)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Capital letters are witnesses, and equal letters are equal bytes.
    fn winner(copies: &str) -> Option<char> {
        let vote = |letter: u8| Vote {
            digest: Digest([letter.to_ascii_lowercase(); 32]),
            is_witness: letter.is_ascii_uppercase(),
        };
        let others = (1..).map(NodeId).zip(copies.bytes().map(vote)).collect();
        let votes = Votes { span: 0..1, own: None, is_own_counted: false, others, disputing: 0 };
        votes.majority().map(|digest| char::from(digest.0[0]))
    }

    #[test]
    fn only_two_witnesses_outvote_a_copy() {
        for copies in ["AAB", "AAbbb", "Aa", "a"] {
            assert_eq!(winner(copies), Some('a'), "{copies}");
        }
        for copies in ["AB", "AaB", "AaaaB", "aaB", "Ab", "Aab", "aab", "AABB"] {
            assert_eq!(winner(copies), None, "{copies}");
        }
    }
}
