//! Readings of the voters' clocks, and the time on which they agree. Pure.
//!
//! A clock is kept as its *offset* from this node's steady time, so a reading stays current without another message.

use std::collections::BTreeMap;

use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId, UnixNanos};
use crate::base::limits::CLOCK_TOLERANCE;

/// Time for which the reading of another node counts.
const HEARD_FOR: Nanos = Nanos::from_secs(10);
/// Time for which the steady clock alone carries the agreed time.
const CARRIED_FOR: Nanos = Nanos::from_secs(3600);
/// Change of this node's offset that needs no step of its clock: its two clocks are read one after the other.
const JITTER: u128 = Nanos::MILLISECOND.0 as u128;
/// Time in which two clocks may drift apart by one nanosecond.
const DRIFT_NANOS: u64 = 10_000;

/// Both clocks of this node at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Now {
    pub(crate) wall: UnixNanos,
    pub(crate) steady: Nanos,
}

/// Time on which the voters agree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Agreed {
    pub(crate) time: UnixNanos,
    /// Whether the majority is a sole voter. Nothing tells a jump of its clock from time that has passed.
    pub(crate) is_of_one_clock: bool,
}

/// Clocks of the voters, as one node knows them.
#[derive(Debug)]
pub(super) struct Readings {
    node: NodeId,
    voters: Vec<NodeId>,
    heard: BTreeMap<NodeId, Heard>,
    /// Offset of this node's clock at the last comparison.
    own: i128,
    /// Offsets of the voters that counted then, in rising order.
    offsets: Vec<i128>,
    anchor: Option<Anchor>,
}

/// Bounds of another node's offset. It has read its clock between the question and the answer.
#[derive(Clone, Copy, Debug)]
struct Heard {
    low: i128,
    high: i128,
    at: Nanos,
}

/// Offset of the agreed time.
#[derive(Clone, Copy, Debug)]
struct Anchor {
    offset: i128,
    /// Steady time at which a clock has last confirmed it.
    at: Nanos,
}

impl Now {
    fn offset(self) -> i128 {
        offset(self.wall, self.steady)
    }

    /// Returns the time of a clock with this offset.
    fn time_of(self, offset: i128) -> UnixNanos {
        if offset.abs_diff(self.offset()) <= JITTER {
            return self.wall;
        }
        UnixNanos(u64::try_from((offset + i128::from(self.steady.0)).max(0)).unwrap_or(u64::MAX))
    }
}

impl Readings {
    pub(super) fn new(node: NodeId) -> Self {
        Self { node, voters: Vec::new(), heard: BTreeMap::new(), own: 0, offsets: Vec::new(), anchor: None }
    }

    /// Sets the nodes whose clocks count, and drops the readings that are too old.
    pub(super) fn set_voters(&mut self, voters: Vec<NodeId>, now: Now) {
        // The word of one clock must not outvote a second one.
        self.anchor.take_if(|_| self.voters.len() == 1 && voters != self.voters);
        self.voters = voters;
        self.compare(now);
    }

    /// Notes the answer of a node that was asked at a steady time.
    pub(super) fn note(&mut self, node: NodeId, told: UnixNanos, asked: Nanos, now: Now) {
        let new = Heard { low: offset(told, now.steady), high: offset(told, asked), at: now.steady };
        // A slow answer must not blur what a fast one has told.
        let narrowed = self.heard.get(&node).map(|old| {
            let drift = i128::from(now.steady.since(old.at).0 / DRIFT_NANOS);
            Heard { low: new.low.max(old.low - drift), high: new.high.min(old.high + drift), ..new }
        });
        self.heard.insert(node, narrowed.filter(|both| both.low <= both.high).unwrap_or(new));
        self.compare(now);
    }

    /// Compares the clocks again if that of this node was set.
    pub(super) fn notice_step(&mut self, now: Now) {
        if now.offset().abs_diff(self.own) > JITTER {
            self.compare(now);
        }
    }

    pub(super) fn agreed(&self, now: Now) -> Option<Agreed> {
        let anchor = self.anchor.filter(|anchor| now.steady.since(anchor.at) <= CARRIED_FOR)?;
        Some(Agreed { time: now.time_of(anchor.offset), is_of_one_clock: self.voters.len() == 1 })
    }

    /// Returns the times of the voters that were heard, in rising order.
    pub(super) fn times(&self, now: Now) -> impl DoubleEndedIterator<Item = UnixNanos> {
        self.offsets.iter().map(move |offset| now.time_of(*offset))
    }

    /// Returns whether a majority of the voters has told its time. The clocks may differ.
    pub(super) fn has_heard_majority(&self) -> bool {
        2 * self.offsets.len() > self.voters.len()
    }

    pub(super) fn has_heard_all(&self) -> bool {
        !self.voters.is_empty() && self.offsets.len() == self.voters.len()
    }

    fn compare(&mut self, now: Now) {
        let own = now.offset();
        self.own = own;
        self.heard
            .retain(|node, heard| self.voters.contains(node) && now.steady.since(heard.at) <= HEARD_FOR);
        // Right clocks give this node's own time, whatever the network's delay. Otherwise the lower bound counts, so
        // that no entry is dated after its answer.
        let estimate = |heard: &Heard| if (heard.low..=heard.high).contains(&own) { own } else { heard.low };
        self.offsets.clear();
        self.offsets.extend(self.heard.values().map(estimate));
        self.offsets.extend(self.voters.contains(&self.node).then_some(own));
        self.offsets.sort_unstable();
        let carried = self.anchor.filter(|anchor| now.steady.since(anchor.at) <= CARRIED_FOR);
        // The carried time is a witness too: of two clocks, it tells the one that has jumped.
        let confirmed = || {
            let anchor = carried?;
            let nearest = self.offsets.iter().copied().min_by_key(|offset| offset.abs_diff(anchor.offset))?;
            agree(nearest, anchor.offset).then_some(nearest)
        };
        let found = self.median(carried).or_else(confirmed).map(|offset| Anchor { offset, at: now.steady });
        self.anchor = found.or(carried);
    }

    /// Returns the middle offset, if a majority of the voters agrees with it. Of two middle ones, it is the nearer to
    /// the carried time, or else the lower.
    fn median(&self, carried: Option<Anchor>) -> Option<i128> {
        if broken::is(Broken::OwnClockTrusted) {
            return Some(self.own);
        }
        let count = self.offsets.len();
        let has_majority = |middle: &i128| {
            2 * self.offsets.iter().filter(|offset| agree(**offset, *middle)).count() > self.voters.len()
        };
        let middles = [count.checked_sub(1)? / 2, count / 2].map(|at| self.offsets[at]);
        let distance = |middle: &i128| carried.map(|anchor| middle.abs_diff(anchor.offset));
        middles.into_iter().filter(has_majority).min_by_key(distance)
    }
}

fn offset(wall: UnixNanos, steady: Nanos) -> i128 {
    i128::from(wall.0) - i128::from(steady.0)
}

fn agree(one: i128, other: i128) -> bool {
    one.abs_diff(other) <= CLOCK_TOLERANCE.0.into()
}
