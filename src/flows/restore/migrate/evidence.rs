//! Derives the state of a bucket at one place of its log. Pure.
//!
//! A version was in that state if its entry precedes the place, and its removal does not. The manifest has the versions
//! that are still there, and the notes have the others. The state is exact if the notes have no gap since that place.

use std::collections::BTreeMap;

use crate::base::buckets::{Doubt, Life, Moment, NotedRange, Stamp, reach};
use crate::base::ids::{Nanos, NodeId};
use crate::flows::restore::past::{PastState, second_text};
use crate::shard::types::buckets::{BucketNote, BucketVersion, LivePage, VersionId};

/// Most places that are tried for one content. Many keys may share it.
const PLACES_MAX: usize = 16;

/// Lead over this node's clock from which the time of an entry is known to be wrong.
const LEAD_MAX: u64 = 60 * Nanos::SECOND.0;

/// Versions and notes of a bucket's keys, as the members have told them.
pub(crate) struct Evidence {
    pub(crate) live: LivePage,
    removed: BTreeMap<(VersionId, String), Removed>,
    /// Ranges of each member that has told all of its notes.
    pub(crate) noted: Vec<NodeNotes>,
    /// Reasons why the other members have not.
    pub(crate) silent: Vec<String>,
}

/// Ranges in which one member has lacked no note.
pub(crate) struct NodeNotes {
    pub(crate) era: u64,
    pub(crate) ranges: Vec<NotedRange>,
}

struct Removed {
    version: BucketVersion,
    life: Option<Life>,
    /// Members whose trash has the content, or expects it.
    nodes: Vec<NodeId>,
}

/// Place from which a content can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    Live(VersionId),
    Trash(NodeId, VersionId),
}

/// Places of each content, by its root.
pub(crate) type Places = BTreeMap<String, Vec<Place>>;

impl NodeNotes {
    /// Keeps the parts that later ranges of the member have too. It may have forgotten a note between two pages.
    pub(crate) fn narrow(&mut self, era: u64, later: &[NotedRange]) {
        let later = if era == self.era { later } else { &[] };
        let shared = |own: &NotedRange, other: &NotedRange| {
            NotedRange { to: own.to.min(other.to), ..*own }.after(other.from)
        };
        self.ranges =
            self.ranges.iter().flat_map(|own| later.iter().filter_map(|other| shared(own, other))).collect();
    }
}

impl Evidence {
    pub(crate) fn new(live: LivePage) -> Self {
        Self { live, removed: BTreeMap::new(), noted: Vec::new(), silent: Vec::new() }
    }

    pub(crate) fn add_note(&mut self, node: NodeId, note: BucketNote) {
        let BucketNote { version, life, is_kept, is_pending } = note;
        let era = self.era();
        let key = (version.id, version.root.clone());
        let known = self.removed.entry(key).or_insert_with(|| Removed {
            version: BucketVersion::default(),
            life: None,
            nodes: Vec::new(),
        });
        // A node that got a snapshot has no time, and one that found the file at a start has no labels either.
        let worth = |life: Option<Life>| life.map(|life| Some(life.era) == era);
        if known.version.path.is_empty() || worth(life) > worth(known.life) {
            (known.version, known.life) = (version, life);
        }
        if is_kept || is_pending {
            known.nodes.push(node);
        }
    }

    /// Returns the first time of the log's era, if the log has a time.
    pub(crate) fn era(&self) -> Option<u64> {
        self.live.clock.as_ref().map(|clock| clock.era.time)
    }

    /// Returns the state at a time, or after the entry `ceiling` if that is earlier. Times are in nanoseconds.
    pub(crate) fn state_at(&self, time: u64, present: u64, ceiling: u64) -> PastState {
        let (moment, after, gap) = match self.whole_since(time, present) {
            Ok((moment, after)) => (moment.at_most(ceiling), Some(after), None),
            Err(gap) => (Moment::by_time(time), None, Some(gap)),
        };
        let mut state = PastState {
            gap,
            index: after.map_or(0, |after| after.index.min(ceiling)),
            ..PastState::default()
        };
        // A version of an early release has no time. It is only known to precede the era.
        let is_in_era = after.is_some() || self.era().is_some_and(|era| era <= time);
        let live = self.live.versions.iter().map(|(version, began)| (version, *began, None));
        // Notes from before the gap-free part may be of entries that a recovery has left out.
        let counts = |life: &Life| {
            after.is_none_or(|after| Some(life.era) == self.era() && life.ended.index > after.index)
        };
        let removed = self.removed.values().filter_map(|one| Some((&one.version, one.life.filter(counts)?)));
        for (version, began, ended) in
            live.chain(removed.map(|(version, life)| (version, life.began, Some(life.ended))))
        {
            let began = Stamp { index: version.id.0, time: began };
            let earlier = [began].into_iter().chain(ended).filter(|stamp| moment.follows(*stamp));
            state.index = earlier.map(|stamp| stamp.index).fold(state.index, u64::max);
            let is_newest = state.versions.get(&version.path).is_none_or(|other| other.id < version.id);
            let is_removed = |ended| moment.follows(ended);
            if moment.follows(began)
                && (began.time > 0 || is_in_era)
                && !ended.or_else(|| self.removal_of(version, counts)).is_some_and(is_removed)
                && is_newest
            {
                state.versions.insert(version.path.clone(), version.clone());
            }
        }
        state
    }

    /// Returns the places from which the contents of a state can be read.
    pub(crate) fn places_of(&self, state: &PastState) -> Places {
        let mut all: Places =
            state.versions.values().map(|version| (version.root.clone(), Vec::new())).collect();
        for (version, _) in &self.live.versions {
            all.get_mut(&version.root).into_iter().for_each(|places| places.push(Place::Live(version.id)));
        }
        for Removed { version, nodes, .. } in self.removed.values() {
            let places = all.get_mut(&version.root).filter(|places| places.len() < PLACES_MAX);
            places
                .into_iter()
                .for_each(|places| places.extend(nodes.iter().map(|node| Place::Trash(*node, version.id))));
        }
        all.values_mut().for_each(|places| places.truncate(PLACES_MAX));
        all
    }

    /// Returns each version that the members know, with the time of its entry.
    pub(crate) fn births(&self) -> impl Iterator<Item = (&BucketVersion, u64)> {
        let live = self.live.versions.iter().map(|(version, began)| (version, *began));
        live.chain(self.removed.values().filter_map(|one| Some((&one.version, one.life?.began))))
    }

    /// Returns the removal of a version that has gone since the manifest listed it.
    fn removal_of(&self, version: &BucketVersion, counts: impl Fn(&Life) -> bool) -> Option<Stamp> {
        Some(self.removed.get(&(version.id, version.root.clone()))?.life.filter(counts)?.ended)
    }

    fn first_change_after(&self, moment: Moment) -> Option<Stamp> {
        let live =
            self.live.versions.iter().map(|(version, time)| Stamp { index: version.id.0, time: *time });
        let removed = self.removed.values().filter_map(|one| {
            let life = one.life.filter(|life| Some(life.era) == self.era())?;
            Some([Stamp { index: one.version.id.0, time: life.began }, life.ended])
        });
        live.chain(removed.flatten()).filter(|stamp| !moment.follows(*stamp)).min()
    }

    /// Returns the place of a time, and the entry after which the notes have no gap. The error says what is lacking.
    fn whole_since(&self, time: u64, present: u64) -> Result<(Moment, Stamp), String> {
        let Some(clock) = &self.live.clock else {
            return Err(
                "the log of the bucket's shard has no time yet, as just after an upgrade or a recovery"
                    .to_owned(),
            );
        };
        let moment = clock.moment(time, present).map_err(|Doubt { from, until }| {
            format!(
                "the clocks of the shard's leaders have differed, so the times from {} to {} name no single state",
                second_text(from - from % Nanos::SECOND.0),
                second_text(until)
            )
        })?;
        if let Some(next) = self.first_change_after(moment).filter(|next| next.time > present + LEAD_MAX) {
            return Err(format!(
                "the next change after that time is dated {}, by a clock that was ahead, so it may have come earlier",
                second_text(next.time)
            ));
        }
        let ranges = self
            .noted
            .iter()
            .filter(|one| one.era == clock.era.time)
            .flat_map(|one| one.ranges.iter().copied());
        let why = match reach(ranges, self.live.index) {
            Some(after) if moment.follows(after) => return Ok((moment, after)),
            Some(after) if after.index <= clock.era.index => format!(
                "the log has times only since {}, when the shard got its first bucket, an upgrade or a recovery",
                second_text(after.time)
            ),
            Some(after) => {
                format!("the nodes have notes of the bucket's changes only since {}", second_text(after.time))
            }
            None => {
                "no node has notes of the bucket's changes; see `[trash]` in their configurations".to_owned()
            }
        };
        Err([why].into_iter().chain(self.silent.iter().cloned()).collect::<Vec<_>>().join("; "))
    }
}
