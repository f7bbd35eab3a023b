//! Checks that a group has at most one leader in a term, and that no node goes back to an earlier term.

use std::collections::BTreeMap;

use ringway::NodeId;
use ringway::status::{GroupId, Term};

use super::{Verdict, hold};

/// Leader of each term, and the latest term of each node.
#[derive(Default, Debug)]
pub struct OneLeader {
    leaders: BTreeMap<(GroupId, Term), NodeId>,
    terms: BTreeMap<(NodeId, GroupId), Term>,
}

impl OneLeader {
    /// Records that a node claims to lead.
    ///
    /// # Errors
    /// Another node leads in this term.
    pub fn leads(&mut self, group: GroupId, term: Term, node: NodeId) -> Verdict {
        let first = *self.leaders.entry((group, term)).or_insert(node);
        hold(first == node, || format!("group {group}, term {term}: {first} leads and so does {node}"))?;
        self.in_term(group, term, node)
    }

    /// Records the term that a node reports. Terms are durable, so a restart does not excuse an earlier one.
    ///
    /// # Errors
    /// The node was in a later term before.
    pub fn in_term(&mut self, group: GroupId, term: Term, node: NodeId) -> Verdict {
        let before = self.terms.insert((node, group), term).unwrap_or_default();
        hold(before <= term, || format!("group {group}: {node} went from term {before} back to {term}"))
    }

    /// Forgets the terms of a node that lost its disk on purpose. The node may begin with the first term again.
    pub fn emptied(&mut self, node: NodeId) {
        self.terms.retain(|(other, _), _| *other != node);
    }
}
