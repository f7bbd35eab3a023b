//! Derives the state of a bucket at one place of its log from the pages of a manifest. Pure.
//!
//! A version was in that state if its entry precedes the place, and its removal does not. The pages are of different
//! moments, so the live keys are read first. A key that goes meanwhile is then among the kept versions, with the same
//! `born`, and may be found twice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use crate::base::buckets::{Moment, Stamp};
use crate::base::ids::Nanos;
use crate::shard::types::buckets::{BucketVersion, Horizon, KeptVersion, VersionId};

/// Versions of a bucket at one place of its log, as far as the pages so far have them.
pub struct Derivation {
    moment: Moment,
    /// Entry up to which all precede the place, whatever their times.
    floor: u64,
    found: BTreeMap<String, Found>,
    /// Last entry before the place that is known to have changed these versions.
    index: u64,
}

/// Version that a path had at the place.
pub(crate) struct Found {
    /// Key or kept version that has the content now.
    pub(crate) source: BucketVersion,
    pub(crate) born: VersionId,
    pub(crate) born_at: u64,
}

/// State of a bucket at one place of its log.
#[derive(Default)]
pub struct PastState {
    /// Record and keys by their paths. Each has the path and the id under which its content is found now.
    pub versions: BTreeMap<String, BucketVersion>,
    /// Last entry of the state that is known to have changed these versions.
    pub index: u64,
    /// Reason why versions may be missing.
    pub gap: Option<String>,
}

/// Keys that were written after a time, and within its second.
#[derive(Default)]
pub(crate) struct LaterInSecond {
    time: u64,
    keys: BTreeSet<String>,
}

impl Derivation {
    /// Begins the state at a moment. The moment must not follow the index at which the first page is read.
    #[must_use]
    pub fn new(moment: Moment, horizon: Horizon) -> Self {
        let floor = if moment.follows(horizon.earliest) { horizon.earliest.index } else { 0 };
        Self { moment, floor, found: BTreeMap::new(), index: floor }
    }

    /// Begins the state after an entry.
    #[must_use]
    pub fn after(index: u64) -> Self {
        Self::new(Moment::by_time(u64::MAX).at_most(index), Horizon::default())
    }

    /// Adds a live key or record, with the time of its entry.
    pub fn add_live(&mut self, version: &BucketVersion, born_at: u64) {
        if self.note(Stamp { index: version.id.0, time: born_at }) {
            self.insert(version.path.clone(), Found { source: version.clone(), born: version.id, born_at });
        }
    }

    /// Adds a kept version, after all live ones.
    pub fn add_kept(&mut self, kept: &KeptVersion) {
        let KeptVersion { ref version, ref key, born, born_at, removed_at } = *kept;
        let is_born = self.note(Stamp { index: born.0, time: born_at });
        let is_removed = self.note(Stamp { index: version.id.0, time: removed_at });
        if is_born && !is_removed {
            self.insert(key.clone(), Found { source: version.clone(), born, born_at });
        }
    }

    /// Returns the state. `horizon` is that of the last page, because versions may have been forgotten meanwhile.
    #[must_use]
    pub fn finish(self, horizon: Horizon) -> PastState {
        let gap = (!self.precedes(horizon.earliest)).then(|| before(horizon.earliest.time));
        let index = if gap.is_none() { self.index.max(horizon.earliest.index) } else { self.index };
        let versions = self.found.into_iter().map(|(path, found)| (path, found.source)).collect();
        PastState { versions, index, gap }
    }

    /// Returns the versions by the paths that they had.
    pub(crate) fn into_found(self) -> BTreeMap<String, Found> {
        self.found
    }

    /// Notes an entry that has changed a version. Returns whether the entry precedes the place.
    fn note(&mut self, entry: Stamp) -> bool {
        let precedes = self.precedes(entry);
        if precedes {
            self.index = self.index.max(entry.index);
        }
        precedes
    }

    fn insert(&mut self, path: String, found: Found) {
        // With an equal `born`, the key has gone since its page, and the kept version has its content.
        if self.found.get(&path).is_none_or(|other| other.born <= found.born) {
            self.found.insert(path, found);
        }
    }

    fn precedes(&self, entry: Stamp) -> bool {
        entry.index <= self.floor || self.moment.follows(entry)
    }
}

impl LaterInSecond {
    pub(crate) fn new(time: u64) -> Self {
        Self { time, keys: BTreeSet::new() }
    }

    /// Notes the time at which a key has got a version.
    pub(crate) fn add(&mut self, key: &str, born_at: u64) {
        if born_at > self.time && born_at / Nanos::SECOND.0 == self.time / Nanos::SECOND.0 {
            self.keys.insert(key.to_owned());
        }
    }

    /// Returns the number of these keys that begin with a text.
    pub(crate) fn count(&self, prefix: &str) -> u64 {
        self.keys.iter().filter(|key| key.starts_with(prefix)).count() as u64
    }
}

/// Returns the reason why an earlier time than this one has no state.
pub(crate) fn before(since: u64) -> String {
    format!("the bucket goes back only to {}", second_text(since))
}

/// Returns the state that a time names. `states` has one for each of its moments, and `chosen` is an index of theirs.
///
/// # Errors
/// The states differ, and none is chosen. Or no state has the chosen index.
pub(crate) fn choose(mut states: Vec<PastState>, chosen: Option<u64>) -> Result<PastState, String> {
    states.dedup_by(|later, earlier| match (&later.gap, &earlier.gap) {
        (None, None) => later.index == earlier.index,
        (later, earlier) => later.is_some() && earlier.is_some(),
    });
    let known = || states.iter().filter(|state| state.gap.is_none());
    let choices = Vec::from_iter(known().map(|state| format!("`--index {}`", state.index))).join(" or ");
    let at = match chosen {
        _ if choices.is_empty() => Some(0),
        None => (states.len() == 1).then_some(0),
        Some(index) => states.iter().position(|state| state.gap.is_none() && state.index == index),
    };
    match (at, chosen) {
        (Some(at), _) => Ok(states.swap_remove(at)),
        (None, Some(index)) => {
            Err(format!("the state at that time does not end with entry {index}; give {choices}"))
        }
        (None, None) if known().count() < states.len() => Err(format!(
            "the clocks have fallen, so that time occurs twice, and the first state is forgotten; give {choices}"
        )),
        (None, None) => Err(format!(
            "the clocks have fallen, so that time occurs twice; give {choices}, by the clocks before and after the fall"
        )),
    }
}

/// Returns the first whole second from a time on, as `--at` takes it.
pub(crate) fn second_text(time: u64) -> String {
    let seconds = Duration::from_secs(time.div_ceil(Nanos::SECOND.0));
    humantime::format_rfc3339_seconds(UNIX_EPOCH + seconds).to_string()
}
