//! Checks that every node reaches the same content within a time after the last fault, and keeps that content.

use std::collections::BTreeMap;

use ringway::{Nanos, NodeId};

use super::{Verdict, hold};

/// Contents of the nodes, as digests.
#[derive(Debug)]
pub struct Converges {
    within: Nanos,
    expected: u64,
    since: Nanos,
    seen: BTreeMap<NodeId, (u64, Nanos)>,
}

impl Converges {
    /// Returns a checker that gives the nodes this long.
    #[must_use]
    pub fn within(length: Nanos) -> Self {
        Self { within: length, expected: 0, since: Nanos(0), seen: BTreeMap::new() }
    }

    /// Restarts the time, because a fault has happened or ended, or because the expected content has changed.
    pub fn disturbed(&mut self, now: Nanos, expected: u64) {
        (self.expected, self.since) = (expected, now);
    }

    /// Records a node's present content.
    ///
    /// # Errors
    /// The node had reached the expected content and left it again, although nothing disturbed it.
    pub fn observe(&mut self, now: Nanos, node: NodeId, content: u64) -> Verdict {
        let before = self.seen.insert(node, (content, now));
        let was_there = before.is_some_and(|(content, at)| content == self.expected && at >= self.since);
        hold(!was_there || content == self.expected, || {
            format!("{node} had {:x} and has {content:x} at {now}", self.expected)
        })
    }

    /// Checks that all of these nodes have reached the expected content once the time is over.
    ///
    /// # Errors
    /// The time is over, and a node lacks the expected content.
    pub fn verdict(&self, now: Nanos, nodes: &[NodeId]) -> Verdict {
        if now < self.since.plus(self.within) {
            return Ok(());
        }
        for node in nodes {
            let seen = self.seen.get(node);
            let there = seen.is_some_and(|(content, at)| *content == self.expected && *at >= self.since);
            hold(there, || format!("{node} has {seen:x?}, not {:x}, at {now}", self.expected))?;
        }
        Ok(())
    }
}
