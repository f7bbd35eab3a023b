//! Progress of each holder of a stream, and what follows for a majority. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, NodeId};

/// Lanes in a row to one peer that may fail after the peer has answered. Each one sends all bytes again.
const FAILURES_MAX: u32 = 3;

/// Lanes of one stream.
#[derive(Default)]
pub(super) struct Tally {
    /// Sets of voters, each of which needs a majority. There are two while the voters change.
    pub(super) voters: Vec<BTreeSet<NodeId>>,
    lanes: BTreeMap<NodeId, Lane>,
}

/// State of the latest lane to one holder.
#[derive(Clone, Copy, Default)]
pub(super) struct Lane {
    pub(super) phase: Phase,
    /// Position up to which the lane has taken its pieces.
    pub(super) taken: u64,
    /// Position up to which the holder has written them.
    pub(super) written: u64,
    pub(super) confirmed: Option<LogIndex>,
    /// Whether the holder has told that the stream fits.
    pub(super) fits: bool,
    pub(super) has_answered: bool,
    failures: u32,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// No lane runs, and one may begin.
    #[default]
    Idle,
    Running,
    /// The holder has no room for this stream.
    Full,
    /// The holder cannot take this stream.
    Failed,
}

impl Tally {
    pub(super) fn lane_mut(&mut self, node: NodeId) -> &mut Lane {
        self.lanes.entry(node).or_default()
    }

    /// Notes the end of a lane. Its confirmation no longer counts, because the holder may have lost its disk.
    pub(super) fn end_lane(&mut self, node: NodeId, phase: Phase) {
        let lane = self.lane_mut(node);
        let failures = lane.failures + u32::from(lane.has_answered);
        let phase = if phase == Phase::Idle && failures >= FAILURES_MAX { Phase::Failed } else { phase };
        *lane = Lane { phase, failures, ..Lane::default() };
    }

    /// Forgets the failures of the peers that have caught up with the majority.
    pub(super) fn forget_mended_failures(&mut self) {
        if self.lanes.values().any(|lane| lane.failures > 0) {
            let position = self.written_by_majority().max(1);
            self.lanes
                .values_mut()
                .filter(|lane| lane.written >= position)
                .for_each(|lane| lane.failures = 0);
        }
    }

    /// Lets new lanes begin to the peers that were given up.
    pub(super) fn readmit_peers(&mut self, own: NodeId) {
        self.lanes.retain(|node, lane| *node == own || lane.phase == Phase::Running);
    }

    pub(super) fn lane(&self, node: NodeId) -> Lane {
        self.lanes.get(&node).copied().unwrap_or_default()
    }

    pub(super) fn running(&self) -> impl Iterator<Item = (NodeId, &Lane)> {
        self.lanes.iter().filter(|(_, lane)| lane.phase == Phase::Running).map(|(node, lane)| (*node, lane))
    }

    /// Returns the position up to which a majority has written the stream.
    pub(super) fn written_by_majority(&self) -> u64 {
        let positions = self.lanes.values().map(|lane| lane.written);
        positions.filter(|position| self.is_majority(|lane| lane.written >= *position)).max().unwrap_or(0)
    }

    /// Returns whether a majority keeps its drafts for an entry with this `since`.
    pub(super) fn is_confirmed(&self, since: LogIndex) -> bool {
        let least = if broken::is(Broken::OldConfirmationCounted) { LogIndex(0) } else { since };
        let has_confirmed = |lane: &Lane| lane.confirmed >= Some(least);
        if broken::is(Broken::ObjectNamedEarly) {
            return self.lanes.values().any(has_confirmed);
        }
        self.is_majority(has_confirmed)
    }

    pub(super) fn fits_majority(&self) -> bool {
        self.is_majority(|lane| lane.fits)
    }

    pub(super) fn is_majority_running(&self) -> bool {
        self.is_majority(|lane| lane.phase == Phase::Running)
    }

    /// Returns whether so many voters have refused the stream that the others are no majority.
    pub(super) fn is_hopeless(&self) -> bool {
        !self.voters.is_empty()
            && !self.is_majority(|lane| matches!(lane.phase, Phase::Idle | Phase::Running))
    }

    pub(super) fn has_full_voter(&self) -> bool {
        self.voters.iter().flatten().any(|node| self.lane(*node).phase == Phase::Full)
    }

    fn is_majority(&self, counts: impl Fn(&Lane) -> bool) -> bool {
        let has_most = |set: &BTreeSet<NodeId>| {
            let counted = set.iter().filter(|node| counts(&self.lane(**node)));
            counted.count() > set.len() / 2
        };
        !self.voters.is_empty() && self.voters.iter().all(has_most)
    }
}
