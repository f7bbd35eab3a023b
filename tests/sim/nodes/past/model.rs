//! Model of the past of a shard's buckets. It remembers every key that the log has ever made, and forgets none.
//!
//! Each replica's manifest is compared with it after each change of a bucket, each snapshot and each start. The model
//! also judges each entry that forgets a version, by the simulator's true time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ringway::internal::buckets::{BUCKET_RECORDS, BUCKET_SETTINGS, KEEP_LABEL, bucket_of};
use ringway::limits::GENERATION_INDEX_LEAP;
use ringway::manifest::{Change, Changes, Entry, State};
use ringway::status::UnixNanos;
use ringway::{Digest, LogIndex, Nanos, SegmentId};

use crate::nodes::checks::Found;
use crate::nodes::tails::found;
use crate::nodes::{millis, secs};

use super::derived::Derived;

/// Most states of a bucket that are derived from one manifest.
const DERIVED_MAX: usize = 64;
/// Longest time from the proposal of an entry to its commit. A date that is further from the commit is wrong.
const COMMITS_WITHIN: Nanos = secs(600);
/// Time that is assumed for the commit of an entry with a wrong date.
const USUAL_COMMIT: Nanos = millis(100);

/// Key or record of a bucket, with all that a restore gives back.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Object {
    pub key: Arc<str>,
    pub id: SegmentId,
    pub root: Digest,
    pub bytes: u64,
    labels: Vec<(String, String)>,
    sealed_at: UnixNanos,
    dated_at: UnixNanos,
}

/// Objects by their ids, each with the entry that has removed it.
type Spans = BTreeMap<SegmentId, (Object, Option<LogIndex>)>;

/// Past of all buckets of one shard.
#[derive(Default)]
pub struct Past {
    /// Last command that any node has applied.
    pub applied: LogIndex,
    /// Whether a recovery has gone on from an entry that the checkers were not told. The model then ends.
    is_forked: bool,
    /// Every folder of the shard's root, because any may become a bucket.
    folders: BTreeMap<String, Folder>,
    /// Content and size of each version that has been forgotten or erased.
    pub forgotten: BTreeSet<(Digest, u64)>,
}

#[derive(Default)]
struct Folder {
    lives: BTreeMap<SegmentId, Life>,
    has_record: bool,
    was_bucket: bool,
    keep: Option<Nanos>,
    /// Last entry whose versions the bucket has given up.
    horizon: LogIndex,
    /// Objects that a version keeps now.
    kept: BTreeSet<SegmentId>,
    /// First entry that has kept each content.
    first_kept: BTreeMap<Digest, LogIndex>,
}

struct Life {
    object: Object,
    /// Entry that has removed the object, and the true time of that.
    removed: Option<(LogIndex, UnixNanos)>,
    /// Entry from which on no past has the object, whatever the horizon says.
    struck_at: Option<LogIndex>,
}

impl Object {
    /// Returns the object that an entry is or keeps.
    pub fn of(entry: &Entry) -> Self {
        let kept = entry.kept();
        Self {
            key: kept.map_or_else(|| entry.shared_path(), |kept| Arc::clone(&kept.key)),
            id: kept.map_or(entry.id, |kept| kept.born),
            root: entry.root,
            bytes: entry.bytes,
            labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            sealed_at: entry.sealed_at,
            dated_at: kept.map_or(entry.dated_at, |kept| kept.born_at),
        }
    }
}

impl Past {
    /// Takes an entry, if no node has applied it before. `is_foreseen` says whether the checkers know from which entry
    /// a recovery goes on.
    pub fn apply(
        &mut self,
        changes: &Changes,
        state: &State,
        now: UnixNanos,
        is_foreseen: bool,
    ) -> Result<(), Found> {
        let index = state.applied();
        if index <= self.applied {
            return Ok(());
        }
        self.is_forked |= !is_foreseen && self.leaps_to(index);
        self.applied = index;
        if self.is_forked {
            return Ok(());
        }
        self.note_settings(changes);
        self.note_keys(changes, state, removal_time(state, now));
        self.note_erasure(state);
        self.note_forgotten(changes, state, now)?;
        for (name, folder) in self.folders.iter_mut().filter(|(_, folder)| folder.was_bucket) {
            if !folder.has_record && folder.kept.is_empty() {
                folder.strike_removed(index);
            }
            folder.check_horizon(name, state)?;
        }
        Ok(())
    }

    /// Checks that a manifest gives the model's state of each bucket at each index from the horizon on. With `derives`,
    /// the code of a restore has to find these states too, which takes much longer.
    pub fn compare(&self, state: &State, derives: bool) -> Result<(), Found> {
        if self.is_forked || self.leaps_to(state.applied()) {
            return Ok(());
        }
        for (name, folder) in self.folders.iter().filter(|(_, folder)| folder.was_bucket) {
            let Some(horizon) = state.horizon(name).map(|at| LogIndex(at.index)) else { return Ok(()) };
            // All these states are equal exactly if each object begins and ends at the same entries.
            let expected = folder.spans(horizon, state.applied());
            let derived = spans(state, name, horizon);
            if let Some(id) =
                expected.keys().chain(derived.keys()).find(|id| expected.get(*id) != derived.get(*id))
            {
                let what = format!(
                    "{name} at {} with the horizon {horizon} has {:?}, and the model {:?}",
                    state.applied(),
                    derived.get(id),
                    expected.get(id)
                );
                return Err(found("past", what));
            }
            if derives {
                check_derived(state, name, horizon, &expected)?;
            }
        }
        Ok(())
    }

    /// Returns whether the model still follows the log.
    pub fn goes_on(&self) -> bool {
        !self.is_forked
    }

    /// Returns the content of each key of a bucket after an entry, and that of its record.
    pub fn contents(&self, bucket: &str, index: LogIndex) -> BTreeMap<Arc<str>, Digest> {
        let lives = self.folders.get(bucket).into_iter().flat_map(|folder| folder.lives.values());
        let then = lives.filter(|life| life.object.id.index <= index && life.removed_up_to(index).is_none());
        then.map(|life| (Arc::clone(&life.object.key), life.object.root)).collect()
    }

    /// Returns whether an entry may repeat an earlier change of a path. A restore brings the contents of keys back.
    pub fn may_repeat(&self, path: &str, content: Option<Digest>, index: LogIndex) -> bool {
        let folder = bucket_of(path).and_then(|name| self.folders.get(name));
        folder.filter(|folder| folder.was_bucket).is_some_and(|folder| {
            content.is_none_or(|root| folder.first_kept.get(&root).is_some_and(|first| *first < index))
        })
    }

    fn leaps_to(&self, index: LogIndex) -> bool {
        index.0.saturating_sub(self.applied.0) >= GENERATION_INDEX_LEAP / 2
    }

    fn folder(&mut self, name: &str) -> &mut Folder {
        self.folders.entry(name.to_owned()).or_default()
    }

    fn note_settings(&mut self, changes: &Changes) {
        for change in &changes.of_operations {
            let (entry, is_there) = match change {
                Change::Registered(entry) | Change::Updated { entry, .. } => (entry, true),
                Change::Deleted { entry, .. } => (entry, false),
                Change::Unchanged { .. } => continue,
            };
            let path = entry.path().as_str();
            if let Some(name) = path.strip_prefix(BUCKET_SETTINGS) {
                let seconds = entry.label(KEEP_LABEL).and_then(|seconds| seconds.parse().ok());
                self.folder(name).keep = seconds.filter(|_| is_there).map(secs);
            } else if let Some(name) = path.strip_prefix(BUCKET_RECORDS) {
                let folder = self.folder(name);
                folder.has_record = is_there;
                folder.was_bucket = true;
            }
        }
    }

    fn note_keys(&mut self, changes: &Changes, state: &State, time: UnixNanos) {
        let index = state.applied();
        for entry in changes.came() {
            let object = Object::of(entry);
            let Some(name) = bucket_of(&object.key) else { continue };
            let folder = self.folder(name);
            if entry.kept().is_some() {
                folder.kept.insert(object.id);
                folder.first_kept.entry(object.root).or_insert(index);
            } else {
                folder.lives.insert(object.id, Life { object, removed: None, struck_at: None });
            }
        }
        let records = changes.went().filter_map(|entry| entry.path().as_str().strip_prefix(BUCKET_RECORDS));
        let deleted = BTreeSet::from_iter(records);
        for entry in changes.went().filter(|entry| entry.kept().is_none()) {
            let Some(name) = bucket_of(entry.path().as_str()) else { continue };
            let folder = self.folder(name);
            let is_bucket = folder.has_record || deleted.contains(name);
            if is_bucket && folder.keep == Some(Nanos(0)) && state.held_at(name).is_none() {
                folder.horizon = index;
            }
            if let Some(life) = folder.lives.get_mut(&entry.id) {
                life.removed = Some((index, time));
                life.struck_at = (!is_bucket || entry.id.index == index).then_some(index);
            }
        }
    }

    fn note_erasure(&mut self, state: &State) {
        let index = state.applied();
        for (name, folder) in self.folders.iter_mut().filter(|_| state.erased_at() == index) {
            // The horizon of a deleted bucket ends with its last version.
            let is_gone = !folder.has_record && state.kept(name, None).next().is_none();
            if is_gone || state.horizon(name).is_some_and(|horizon| horizon.index == index.0) {
                folder.horizon = index;
            }
        }
    }

    /// Checks that each version that goes has had its time, unless its bucket has given it up before.
    fn note_forgotten(&mut self, changes: &Changes, state: &State, now: UnixNanos) -> Result<(), Found> {
        let index = state.applied();
        for change in &changes.of_operations {
            let Change::Deleted { entry, reason } = change else { continue };
            let Some(kept) = entry.kept() else { continue };
            self.forgotten.insert((entry.root, entry.bytes));
            let folder = self.folder(kept.bucket());
            folder.kept.remove(&kept.born);
            let Some(life) = folder.lives.get_mut(&kept.born) else { continue };
            if state.erased_at() == index && &**reason != "forgotten" {
                life.struck_at = Some(index);
            } else if let Some((removed, at)) = life.removed.filter(|(removed, _)| *removed > folder.horizon)
            {
                let age = Nanos(now.0.saturating_sub(at.0));
                if let Some(keep) = folder.keep.filter(|keep| age < *keep) {
                    let what = format!("entry {index} forgets {kept:?} after {age:?} of {keep:?}");
                    return Err(found("promise", what));
                }
                folder.horizon = removed;
            }
        }
        Ok(())
    }
}

impl Folder {
    /// Notes that nothing is left of a deleted bucket. It then counts as one that has never existed.
    fn strike_removed(&mut self, index: LogIndex) {
        for life in self.lives.values_mut().filter(|life| life.removed.is_some()) {
            life.struck_at.get_or_insert(index);
        }
    }

    /// Checks that the horizon passes no hold, and no entry whose versions are all there.
    fn check_horizon(&self, name: &str, state: &State) -> Result<(), Found> {
        let Some((horizon, switch)) = state.horizon(name).zip(state.switched()) else { return Ok(()) };
        let what = format!("the horizon of {name} is {} at {}", horizon.index, state.applied());
        match state.held_at(name) {
            Some(held) if held.0 < horizon.index => {
                Err(found("holds", format!("{what}, and {held} is held")))
            }
            _ if horizon.index > self.horizon.0.max(switch.index) => {
                Err(found("past", format!("{what}, and no version after {} is missing", self.horizon)))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the objects of the states from one entry to another.
    fn spans(&self, from: LogIndex, to: LogIndex) -> Spans {
        let lives = self.lives.values().filter(|life| {
            life.object.id.index <= to
                && life.removed_up_to(from).is_none()
                && life.struck_at.is_none_or(|struck| struck > to)
        });
        lives.map(|life| (life.object.id, (life.object.clone(), life.removed_up_to(to)))).collect()
    }
}

impl Life {
    fn removed_up_to(&self, index: LogIndex) -> Option<LogIndex> {
        self.removed.map(|(removed, _)| removed).filter(|removed| *removed <= index)
    }
}

/// Returns the entries of a manifest that have or keep the state of a bucket after an entry, by their keys.
pub fn sources<'a>(state: &'a State, bucket: &str, index: LogIndex) -> BTreeMap<Arc<str>, &'a Entry> {
    let all = since(state, bucket, index).into_iter().map(|entry| (Object::of(entry), entry));
    all.filter(|(object, _)| object.id.index <= index).map(|(object, entry)| (object.key, entry)).collect()
}

/// Derives the states of a bucket at the horizon and around later changes, and compares them with the model's spans.
fn check_derived(state: &State, bucket: &str, horizon: LogIndex, spans: &Spans) -> Result<(), Found> {
    let changes = spans.iter().flat_map(|(id, (_, removed))| [Some(id.index), *removed]).flatten();
    let around = changes.filter(|index| *index > horizon).flat_map(|index| [LogIndex(index.0 - 1), index]);
    let indexes = BTreeSet::from_iter(around.chain([horizon]));
    for index in indexes.iter().copied().step_by(indexes.len().div_ceil(DERIVED_MAX)) {
        let then = spans
            .values()
            .filter(|(object, removed)| object.id.index <= index && removed.is_none_or(|at| at > index));
        let contents = then.map(|(object, _)| (Arc::clone(&object.key), object.root)).collect();
        Derived::begin(state, bucket, index).check(state, &contents)?;
    }
    Ok(())
}

/// Returns the objects of a bucket that a manifest has from an entry on.
fn spans(state: &State, bucket: &str, from: LogIndex) -> Spans {
    let span = |entry: &Entry| {
        let object = Object::of(entry);
        (object.id, (object, entry.kept().map(|_| entry.id.index)))
    };
    since(state, bucket, from).into_iter().map(span).collect()
}

/// Returns the record and the keys of a bucket, and the versions that entries after one have removed.
fn since<'a>(state: &'a State, bucket: &str, index: LogIndex) -> Vec<&'a Entry> {
    let folder = format!("{bucket}/");
    let keys = state.after_path(Some(&folder)).take_while(|entry| entry.path().as_str().starts_with(&folder));
    let versions = state.kept(bucket, None).filter(|version| version.id.index > index);
    let record = state.by_path(&format!("{BUCKET_RECORDS}{bucket}"));
    record.into_iter().chain(keys).chain(versions).map(|entry| &**entry).collect()
}

/// Returns the true time at which the entry that has just been committed was proposed.
fn removal_time(state: &State, now: UnixNanos) -> UnixNanos {
    let date = state.clock().map(|clock| clock.now);
    let is_right = |date: &u64| now.0.checked_sub(*date).is_some_and(|late| late <= COMMITS_WITHIN.0);
    UnixNanos(date.filter(is_right).unwrap_or(now.0 - USUAL_COMMIT.0))
}
