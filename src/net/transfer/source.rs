//! Sources of a segment and their state, for choosing among them. Safety does not depend on this state.

use std::collections::BTreeMap;

use crate::base::ids::{Incarnation, LogIndex, Nanos, NodeId, SegmentId};
use crate::base::limits::BACKOFF;
use crate::base::log_target;
use crate::base::stats::LogThrottle;

use super::circuit_breaker::CircuitBreaker;
use super::failure::Failure;
use super::resolve::{Panicked, Resolver};

/// Latest announcement of a node about a shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Announced {
    /// Incarnation of the node's data root.
    pub incarnation: Incarnation,
    /// Highest index up to which every entry is installed there, superseded or deleted.
    pub installed: LogIndex,
    /// Highest index that the node has applied.
    pub applied: LogIndex,
    /// Highest index up to which every entry is installed there except for `exceptions`. At or above `installed`.
    pub held_to: LogIndex,
    /// Log indexes at or below `held_to` with a segment that the node cannot serve now.
    pub exceptions: Vec<u64>,
    /// First log index with a kept version that the node lacks. The fields above tell nothing of such versions.
    pub first_lacked_version: Option<LogIndex>,
    /// Number of segments that the node is serving to all peers.
    pub load: u32,
    /// Whether the node takes no new data, because its disk is full.
    pub is_full: bool,
}

#[derive(Debug, Default)]
struct Source {
    announced: Option<Announced>,
    fetches: u32,
    failures: u32,
    rests_until: Nanos,
    /// Whether the source rests because it was out of reach.
    was_out_of_reach: bool,
    /// Number of shares in a row that did not arrive in time.
    late: u32,
    /// Time until which the node is asked for no share. Other requests are not affected.
    shares_from: Nanos,
    aside: CircuitBreaker,
}

/// Other replicas of the shard, as sources.
#[derive(Debug, Default)]
pub struct Sources {
    nodes: BTreeMap<NodeId, Source>,
    /// Embedder's choice of sources.
    resolver: Option<Resolver>,
    panic_told: LogThrottle,
}

impl Sources {
    /// Replaces the set of nodes. The state of nodes that stay is kept.
    pub fn set(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        let mut known = std::mem::take(&mut self.nodes);
        self.nodes = nodes.into_iter().map(|node| (node, known.remove(&node).unwrap_or_default())).collect();
    }

    /// Records a node's announcement. One from a node that is no replica is ignored. Returns the previous announcement
    /// if the node holds another part of the shard now.
    pub fn announce(&mut self, node: NodeId, announced: Announced) -> Option<Announced> {
        let source = self.nodes.get_mut(&node)?;
        let is_new_life =
            source.announced.as_ref().is_some_and(|told| told.incarnation != announced.incarnation);
        if is_new_life {
            source.aside.forget();
        }
        let before = source.announced.take().unwrap_or_default();
        let is_other = (before.held_to, &before.exceptions) != (announced.held_to, &announced.exceptions)
            || before.first_lacked_version != announced.first_lacked_version;
        source.announced = Some(announced);
        is_other.then_some(before)
    }

    /// Lets a node be asked again at once, if it was out of reach.
    pub fn came_back(&mut self, node: NodeId) {
        if let Some(source) = self.nodes.get_mut(&node).filter(|source| source.was_out_of_reach) {
            source.rest_no_more();
        }
    }

    /// Lets every node be asked again at once.
    pub fn rest_no_more(&mut self) {
        self.nodes.values_mut().for_each(Source::rest_no_more);
    }

    /// Returns the latest announcement of a node.
    #[must_use]
    pub fn announced(&self, node: NodeId) -> Option<&Announced> {
        self.nodes.get(&node)?.announced.as_ref()
    }

    /// Returns whether a node has announced a segment, and has not failed since it last answered.
    #[must_use]
    pub fn offers(&self, node: NodeId, id: SegmentId) -> bool {
        let source = self.nodes.get(&node).filter(|source| source.failures == 0);
        source.and_then(|source| source.announced.as_ref()).is_some_and(|told| told.holds(id))
    }

    /// Sets the embedder's resolver, which is asked first for the sources of a segment.
    pub fn resolve_by(&mut self, resolver: Resolver) {
        self.resolver = Some(resolver);
    }

    /// Returns the replicas that the embedder names for a segment. `None` if there is no resolver, or if it panicked.
    pub(super) fn listed(&self, origin: NodeId, path: &str, now: Nanos) -> Option<Vec<NodeId>> {
        match self.resolver.as_ref()?.ask(origin, path) {
            Ok(mut nodes) => {
                nodes.retain(|node| self.nodes.contains_key(node));
                // An object has no origin, so a resolver that goes by the origin never learns a source.
                (origin != NodeId(0) || !nodes.is_empty()).then_some(nodes)
            }
            Err(Panicked) => {
                if self.panic_told.is_due(now) {
                    tracing::error!(
                        target: log_target::TRANSFER,
                        path,
                        "the engine's function that chooses sources panicked; every replica is a source now"
                    );
                }
                None
            }
        }
    }

    /// Returns the first of the listed nodes that may be asked now.
    pub(super) fn first_of(&self, listed: &[NodeId], tried: &[NodeId], now: Nanos) -> Option<NodeId> {
        let may_be = |node: &NodeId| {
            let source = self.nodes.get(node);
            !tried.contains(node)
                && source.is_some_and(|source| source.rests_until <= now && !source.aside.is_aside(now))
        };
        listed.iter().copied().find(may_be)
    }

    /// Returns the best node to ask for a segment. Nodes that announced the segment come first, then its origin, then
    /// any other; the least load decides among equals. A node that is set aside is chosen only when no other is left.
    /// Returns `None` if all nodes have been tried or rest.
    #[must_use]
    pub fn choose(&self, id: SegmentId, origin: NodeId, tried: &[NodeId], now: Nanos) -> Option<NodeId> {
        let untried = || self.nodes.iter().filter(|(node, _)| !tried.contains(node));
        let is_good = untried().any(|(_, source)| !source.aside.is_aside(now));
        let is_meant = |source: &Source| !is_good || !source.aside.is_aside(now);
        let candidates = untried().filter(|(_, source)| is_meant(source) && source.rests_until <= now);
        let rank = |node: NodeId, source: &Source| {
            let tells = source.announced.as_ref().is_some_and(|told| told.holds(id));
            let likely = if tells {
                0
            } else if node == origin {
                1
            } else {
                2
            };
            let told = source.announced.as_ref().map_or(0, |told| told.load);
            // The announced load is the node's own claim, and may be any number.
            let load = source.fetches.saturating_add(told);
            (likely, load, node)
        };
        candidates.map(|(node, source)| rank(*node, source)).min().map(|(_, _, node)| node)
    }

    /// Returns the nodes, except for `source`, that announced a segment and may be asked for a share of it.
    #[must_use]
    pub fn holders(&self, id: SegmentId, source: NodeId, now: Nanos) -> Vec<NodeId> {
        let holds = |other: &Source| other.announced.as_ref().is_some_and(|told| told.holds(id));
        let others = self.nodes.iter().filter(|(node, other)| **node != source && holds(other));
        others.map(|(node, _)| *node).filter(|node| self.may_share(*node, now)).collect()
    }

    /// Whether a node may be asked for a share now.
    #[must_use]
    pub fn may_share(&self, node: NodeId, now: Nanos) -> bool {
        let is_ready = |source: &Source| source.rests_until.max(source.shares_from) <= now;
        self.nodes.get(&node).is_some_and(|source| is_ready(source) && !source.aside.is_aside(now))
    }

    /// Returns the time when the first resting source may be asked again.
    #[must_use]
    pub fn next_rested(&self, now: Nanos) -> Option<Nanos> {
        self.nodes.values().map(|source| source.rests_until).filter(|at| *at > now).min()
    }

    /// Counts a fetch from the node that begins.
    pub fn begin(&mut self, node: NodeId) {
        if let Some(source) = self.nodes.get_mut(&node) {
            source.fetches += 1;
        }
    }

    /// Ends a fetch that was given up. That says nothing about the node.
    pub fn release(&mut self, node: NodeId) {
        if let Some(source) = self.nodes.get_mut(&node) {
            source.fetches = source.fetches.saturating_sub(1);
        }
    }

    /// Ends a fetch. The node rests if it, or the way to it, was at fault.
    pub fn end(&mut self, node: NodeId, done: Result<(), Failure>, now: Nanos) {
        let Some(source) = self.nodes.get_mut(&node) else { return };
        source.fetches = source.fetches.saturating_sub(1);
        let Some(failure) = done.err().filter(|failure| failure.blames_source()) else {
            source.failures = 0;
            return;
        };
        if source.rests_until <= now {
            source.rests_until = now.plus(BACKOFF.nth_delay(source.failures));
            source.failures = source.failures.saturating_add(1);
            source.was_out_of_reach = failure.is_out_of_reach();
        }
    }

    /// Ends a share of the node, which arrived in time or did not. In the second case the node is asked for no share
    /// for a while, longer each time. As a source it is asked as before.
    pub fn share_ended(&mut self, node: NodeId, came: bool, now: Nanos) {
        let Some(source) = self.nodes.get_mut(&node) else { return };
        source.fetches = source.fetches.saturating_sub(1);
        if came {
            source.late = 0;
        } else if source.shares_from <= now {
            source.shares_from = now.plus(BACKOFF.nth_delay(source.late));
            source.late = source.late.saturating_add(1);
        }
    }

    /// Records damaged chunks of a node. Returns true if the node is set aside for them now.
    pub fn damaged(&mut self, node: NodeId, now: Nanos) -> bool {
        self.nodes.get_mut(&node).is_some_and(|source| source.aside.damaged(now))
    }

    /// Returns the time for which a node is still set aside.
    #[must_use]
    pub fn aside(&self, node: NodeId, now: Nanos) -> Nanos {
        self.nodes.get(&node).map_or_else(Nanos::default, |source| source.aside.rest(now))
    }

    /// Returns the nodes in ascending order.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }

    /// Returns the number of nodes.
    #[must_use]
    pub fn count(&self) -> usize {
        self.nodes.len()
    }
}

impl Source {
    fn rest_no_more(&mut self) {
        self.rests_until = Nanos::default();
        self.failures = 0;
    }
}

impl Announced {
    /// Mark of the second of the `exceptions`: the first two stand for all indexes from one to the other.
    pub const RANGE_END: u64 = 1 << 63;
    /// Mark of the last of the exceptions in a frame, which is the `first_lacked_version`.
    pub const LACKED_VERSION: u64 = 1 << 62;

    /// Whether the node announced that it can serve the segment.
    #[must_use]
    pub fn holds(&self, id: SegmentId) -> bool {
        let is_in_range = matches!(self.exceptions[..], [first, last, ..]
            if last >= Self::RANGE_END && (first..=last - Self::RANGE_END).contains(&id.index.0));
        let may_lack = id.is_kept() && self.first_lacked_version.is_some_and(|first| first <= id.index);
        id.index <= self.held_to && !is_in_range && !may_lack && !self.exceptions.contains(&id.index.0)
    }

    /// Returns the highest index up to which the node has installed the kept versions too.
    #[must_use]
    pub fn installed_with_past(&self) -> LogIndex {
        self.first_lacked_version
            .map_or(self.installed, |first| self.installed.min(LogIndex(first.0.saturating_sub(1))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::BACKOFF_FIRST;
    use crate::base::limits::SOURCE_ASIDE;

    const ID: SegmentId = SegmentId { index: LogIndex(5), ordinal: 0 };

    fn told(installed: u64, load: u32) -> Announced {
        Announced { held_to: LogIndex(installed), load, ..Announced::default() }
    }

    #[test]
    fn a_holder_that_is_idle_goes_before_a_busy_origin() {
        let mut sources = Sources::default();
        sources.set([NodeId(1), NodeId(2), NodeId(3)]);
        sources.announce(NodeId(1), told(9, 7));
        sources.announce(NodeId(2), told(9, 0));
        sources.announce(NodeId(3), told(4, 0));
        assert_eq!(sources.choose(ID, NodeId(1), &[], Nanos(0)), Some(NodeId(2)));
        assert_eq!(sources.choose(ID, NodeId(1), &[NodeId(2)], Nanos(0)), Some(NodeId(1)));
        assert_eq!(sources.choose(ID, NodeId(1), &[NodeId(2), NodeId(1)], Nanos(0)), Some(NodeId(3)));
        assert_eq!(sources.choose(ID, NodeId(1), &[NodeId(1), NodeId(2), NodeId(3)], Nanos(0)), None);
    }

    #[test]
    fn an_absurd_announced_load_does_not_overflow_into_the_first_rank() {
        let mut sources = Sources::default();
        sources.set([NodeId(1), NodeId(2)]);
        sources.announce(NodeId(1), told(9, u32::MAX));
        sources.announce(NodeId(2), told(9, 3));
        sources.begin(NodeId(1));
        assert_eq!(sources.choose(ID, NodeId(1), &[], Nanos(0)), Some(NodeId(2)));
    }

    #[test]
    fn without_announcements_the_origin_is_asked_first() {
        let mut sources = Sources::default();
        sources.set([NodeId(1), NodeId(2)]);
        assert_eq!(sources.choose(ID, NodeId(2), &[], Nanos(0)), Some(NodeId(2)));
    }

    #[test]
    fn a_node_whose_shares_do_not_come_is_asked_for_none_for_a_while_and_stays_a_source() {
        let mut sources = Sources::default();
        sources.set([NodeId(1), NodeId(2)]);
        for node in [1, 2] {
            sources.announce(NodeId(node), told(9, 0));
        }
        let mut now = Nanos(1);
        for rest in [1, 2, 4] {
            assert_eq!(sources.holders(ID, NodeId(2), now), [NodeId(1)]);
            for _ in 0..2 {
                sources.begin(NodeId(1));
                assert_eq!(sources.choose(ID, NodeId(1), &[], now), Some(NodeId(2)), "it has more to do");
                sources.share_ended(NodeId(1), false, now);
            }
            assert_eq!(sources.holders(ID, NodeId(2), now), []);
            assert_eq!(
                sources.choose(ID, NodeId(1), &[], now),
                Some(NodeId(1)),
                "for all of a segment it is asked"
            );
            now = now.plus(Nanos(BACKOFF_FIRST.0 * rest));
        }
        sources.share_ended(NodeId(1), true, now);
        sources.share_ended(NodeId(1), false, now);
        assert!(sources.may_share(NodeId(1), now.plus(BACKOFF_FIRST)), "the first of another row");
    }

    #[test]
    fn a_source_that_was_out_of_reach_is_asked_at_once_when_it_comes_and_one_that_failed_otherwise_is_not() {
        for (failure, is_asked) in
            [(Failure::Unreachable, true), (Failure::NotAllowed, true), (Failure::Corrupt, false)]
        {
            let mut sources = Sources::default();
            sources.set([NodeId(1)]);
            sources.end(NodeId(1), Err(failure), Nanos(1));
            sources.came_back(NodeId(1));
            assert_eq!(sources.choose(ID, NodeId(1), &[], Nanos(1)).is_some(), is_asked, "{failure:?}");
            sources.rest_no_more();
            assert_eq!(sources.choose(ID, NodeId(1), &[], Nanos(1)), Some(NodeId(1)));
        }
    }

    /// Returns two sources. Node 1 is set aside at second 3.
    fn with_one_aside() -> Sources {
        let mut sources = Sources::default();
        sources.set([NodeId(1), NodeId(2)]);
        sources.announce(NodeId(1), told(9, 0));
        let found = [1, 2, 3].map(|second| sources.damaged(NodeId(1), Nanos::from_secs(second)));
        assert_eq!(found, [false, false, true]);
        sources
    }

    #[test]
    fn a_source_that_is_set_aside_is_asked_as_the_last_one_but_not_while_others_back_off() {
        let mut sources = with_one_aside();
        let now = Nanos::from_secs(4);
        let choose = |sources: &Sources, tried: &[NodeId]| sources.choose(ID, NodeId(1), tried, now);
        assert_eq!(choose(&sources, &[]), Some(NodeId(2)), "it says that it has it, and is its origin");
        assert!(sources.holders(ID, NodeId(2), now).is_empty(), "nor is it asked for a share");
        sources.end(NodeId(2), Err(Failure::Unreachable), now);
        assert_eq!(choose(&sources, &[]), None, "the other one rests for a moment");
        assert_eq!(choose(&sources, &[NodeId(2)]), Some(NodeId(1)), "the other one has not got it");
        sources.set([NodeId(1)]);
        assert_eq!(choose(&sources, &[]), Some(NodeId(1)));
    }

    #[test]
    fn a_source_that_was_set_aside_returns_in_a_new_incarnation_or_after_its_time() {
        let mut sources = with_one_aside();
        let now = Nanos::from_secs(4);
        sources.announce(NodeId(1), told(20, 0));
        assert_eq!(sources.aside(NodeId(1), now), SOURCE_ASIDE.since(Nanos::SECOND), "in the same life");
        assert_eq!(sources.choose(ID, NodeId(1), &[], now.plus(SOURCE_ASIDE)), Some(NodeId(1)));
        sources.announce(NodeId(1), Announced { incarnation: Incarnation([1; 16]), ..told(20, 0) });
        assert_eq!(sources.aside(NodeId(1), now), Nanos(0));
        assert_eq!(sources.choose(ID, NodeId(1), &[], now), Some(NodeId(1)));
    }

    #[test]
    fn an_announcement_returns_the_previous_one_only_if_the_holdings_changed() {
        let mut sources = Sources::default();
        sources.set([NodeId(1)]);
        let except =
            |load, exceptions: &[u64]| Announced { exceptions: exceptions.to_vec(), ..told(9, load) };
        assert_eq!(sources.announce(NodeId(1), except(0, &[4])), Some(Announced::default()));
        assert_eq!(sources.announce(NodeId(1), except(7, &[4])), None, "it is as it was");
        assert_eq!(sources.announce(NodeId(1), except(7, &[5])), Some(except(7, &[4])));
        assert_eq!(sources.announce(NodeId(2), except(0, &[])), None, "no replica");
    }

    #[test]
    fn a_source_that_fails_backs_off_longer_each_time_and_comes_back() {
        let mut sources = Sources::default();
        sources.set([NodeId(1)]);
        sources.begin(NodeId(1));
        sources.end(NodeId(1), Err(Failure::NoProgress), Nanos(0));
        assert_eq!(sources.choose(ID, NodeId(1), &[], Nanos(0)), None);
        let first = sources.next_rested(Nanos(0)).expect("it rests");
        assert_eq!(first, BACKOFF_FIRST);
        assert_eq!(sources.choose(ID, NodeId(1), &[], first), Some(NodeId(1)));
        sources.end(NodeId(1), Err(Failure::NoProgress), first);
        assert_eq!(sources.next_rested(first), Some(first.plus(Nanos(BACKOFF_FIRST.0 * 2))));
    }
}
