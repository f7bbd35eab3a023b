//! Budgets that the other members have announced, and the members that have fallen silent.

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use super::budget::{Budget, Told};
use crate::base::ids::{Nanos, NodeId};

/// Time without a stream after which a voter is silent. A member that runs has opened one by then.
const SILENT_AFTER: Nanos = Nanos::from_secs(3);

#[derive(Default)]
pub(super) struct Voices(BTreeMap<NodeId, Voice>);

enum Voice {
    /// The budget counts for as long as the stream that has brought it.
    Heard(Budget, Weak<()>),
    Missed {
        since: Nanos,
    },
}

impl Voices {
    pub(super) fn hear(&mut self, node: NodeId, budget: Budget, stream: &Rc<()>) {
        self.0.insert(node, Voice::Heard(budget, Rc::downgrade(stream)));
    }

    /// Notes which of these members have no stream, and forgets all others.
    pub(super) fn review(&mut self, members: &[NodeId], now: Nanos) {
        self.0.retain(|node, voice| match voice {
            Voice::Heard(_, stream) => stream.strong_count() > 0,
            Voice::Missed { .. } => members.contains(node),
        });
        for node in members {
            self.0.entry(*node).or_insert(Voice::Missed { since: now });
        }
    }

    pub(super) fn told(&self, node: NodeId, now: Nanos) -> Told {
        match self.0.get(&node) {
            Some(Voice::Heard(budget, _)) => Told::Budget(*budget),
            Some(Voice::Missed { since }) if now.since(*since) >= SILENT_AFTER => Told::Silent,
            Some(Voice::Missed { .. }) | None => Told::NotYet,
        }
    }
}
