//! Table of a store's drafts. Pure.
//!
//! A draft may go when its stream has ended, its promise has ended, and no unlanded version needs its content.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use super::rule::{Applied, Promise};
use crate::base::broken::{self, Broken};
use crate::base::digest::VerifiedChunks;
use crate::base::ids::{Digest, Nanos, SegmentId};
use crate::store::segment::disk::identity::Identity;

/// End of the name of a draft that is older than a recovery.
const RECOVERED: &str = ".recovered";

/// Name of a draft's file. A later draft has a higher number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::store::segment) struct DraftName {
    number: u64,
    /// Whether a recovery may have dropped the draft's entry.
    pub(super) is_recovered: bool,
}

/// Stream whose draft is not finished.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Arrival {
    pub(crate) expected_bytes: Option<u64>,
    pub(crate) is_join: bool,
    pub(crate) began: Nanos,
    /// Time of the last write. `None` during the flush.
    pub(crate) progressed: Option<Nanos>,
}

/// Draft whose content is known. It stays for as long as a task has a clone of its `Rc`.
#[derive(Debug)]
pub(in crate::store::segment) struct Whole {
    pub(in crate::store::segment) name: DraftName,
    pub(in crate::store::segment) chunks: VerifiedChunks,
    pub(in crate::store::segment) identity: Identity,
    /// Whether its flush has succeeded. Otherwise the draft is only copied from.
    pub(super) is_flushed: bool,
}

/// State of a draft's file.
#[derive(Clone, Debug)]
pub(super) enum Phase {
    Arriving(Arrival),
    Whole(Rc<Whole>),
    /// The file is from an earlier process, or may have changed. It has this length.
    Unhashed(u64),
    /// The file is of no use, and is yet to be removed.
    Void,
}

/// Other names of a draft's file. All names of a file have one mode and one time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Links {
    None,
    /// Versions without attributes have the file. This one was the first.
    Plain(SegmentId),
    /// A version has the file that shares it with no other.
    Sole(SegmentId),
    Unknown,
}

/// Facts of a shard that decide about its drafts. All are of one moment.
pub(crate) struct Needs<'a> {
    pub(crate) applied: Applied,
    /// Returns the number of unlanded versions with a root.
    pub(crate) of_root: &'a dyn Fn(Digest) -> usize,
    /// Returns the roots of the unlanded versions with a length.
    pub(crate) of_length: &'a dyn Fn(u64) -> &'a [Digest],
    /// Returns whether another node offers an unlanded version with a root.
    pub(crate) is_offered: &'a dyn Fn(Digest) -> bool,
}

/// Drafts to remove, and the lengths of those whose roots decide that.
#[derive(Default, Debug)]
pub(super) struct Due {
    pub(super) removals: Vec<DraftName>,
    pub(super) hashes: BTreeSet<u64>,
}

#[derive(Debug)]
pub(super) struct Row {
    pub(super) phase: Phase,
    pub(super) promise: Promise,
    pub(super) links: Links,
    pub(super) has_stream: bool,
    /// Whether the root comes from the disk and not from the stream. Rot may have changed it.
    pub(super) is_doubted: bool,
}

/// Drafts by their names, with an index for each question.
#[derive(Default, Debug)]
pub(super) struct Table {
    rows: BTreeMap<DraftName, Row>,
    next: u64,
    arriving: BTreeSet<DraftName>,
    /// Whole drafts. Of each root, those without other names come first.
    by_root: BTreeSet<(Digest, bool, DraftName)>,
    unhashed: BTreeSet<(u64, DraftName)>,
    ended: BTreeSet<DraftName>,
}

impl DraftName {
    const FIRST: Self = Self { number: 0, is_recovered: false };
    const LAST: Self = Self { number: u64::MAX / 2, is_recovered: true };

    /// Returns `None` for a name that Ringway does not give.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let number = u64::from_str_radix(text.get(..16)?, 16).ok()?;
        let name = Self { number, is_recovered: text.ends_with(RECOVERED) };
        (number < Self::LAST.number / 2 && name.to_string() == text).then_some(name)
    }

    pub(super) fn recovered(self) -> Self {
        Self { is_recovered: true, ..self }
    }
}

impl fmt::Display for DraftName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{}", self.number, if self.is_recovered { RECOVERED } else { "" })
    }
}

impl Table {
    /// Adds the draft of a new stream.
    pub(super) fn begin(&mut self, arrival: Arrival) -> DraftName {
        let name = DraftName { number: self.next, is_recovered: false };
        let phase = Phase::Arriving(arrival);
        self.insert(
            name,
            Row { phase, promise: Promise::None, links: Links::None, has_stream: true, is_doubted: false },
        );
        name
    }

    /// Adds a draft of an earlier process.
    pub(super) fn inherit(&mut self, name: DraftName, bytes: u64, links: Links) {
        let phase = Phase::Unhashed(bytes);
        self.insert(
            name,
            Row { phase, promise: Promise::Unknown, links, has_stream: false, is_doubted: true },
        );
    }

    /// Changes a draft, if it exists.
    pub(super) fn change<T>(&mut self, name: DraftName, change: impl FnOnce(&mut Row) -> T) -> Option<T> {
        let mut row = self.remove(name)?;
        let result = change(&mut row);
        self.insert(name, row);
        Some(result)
    }

    pub(super) fn note_progress(&mut self, name: DraftName, at: Option<Nanos>) {
        if let Some(Row { phase: Phase::Arriving(arrival), .. }) = self.rows.get_mut(&name) {
            arrival.progressed = at;
        }
    }

    pub(super) fn remove(&mut self, name: DraftName) -> Option<Row> {
        let row = self.rows.remove(&name)?;
        self.index(name, &row, false);
        Some(row)
    }

    /// Makes the drafts void that may go, and returns the work that is due.
    pub(super) fn take_due(&mut self, needs: &Needs<'_>) -> Due {
        let mut due = Due::default();
        let mut is_lacking = BTreeMap::new();
        let mut spares = BTreeMap::new();
        let mut ended = Vec::from_iter(self.ended.iter().copied());
        // Of equal drafts, those that have served a version go first.
        ended.sort_by_cached_key(|name| self.rows[name].links == Links::None);
        for name in ended {
            let row = &self.rows[&name];
            let goes = match &row.phase {
                Phase::Void | Phase::Arriving(_) => true,
                Phase::Whole(_) | Phase::Unhashed(_) if !row.promise.has_ended(needs.applied) => false,
                Phase::Whole(_) | Phase::Unhashed(_) if broken::is(Broken::AwaitedDraftDropped) => true,
                Phase::Unhashed(bytes) if (needs.of_length)(*bytes).is_empty() => true,
                Phase::Unhashed(bytes) => {
                    due.hashes.insert(*bytes);
                    false
                }
                Phase::Whole(whole) if Rc::strong_count(whole) > 1 => false,
                // The file may be the damaged last copy of a version of its length.
                Phase::Whole(whole)
                    if row.is_doubted
                        && *is_lacking
                            .entry(whole.chunks.len())
                            .or_insert_with_key(|bytes| self.may_be_last(*bytes, needs)) =>
                {
                    false
                }
                Phase::Whole(whole) => self.take_spare(whole.chunks.root(), row, needs, &mut spares),
            };
            if goes {
                self.change(name, |row| row.phase = Phase::Void);
                due.removals.push(name);
            }
        }
        due
    }

    pub(super) fn row(&self, name: DraftName) -> Option<&Row> {
        self.rows.get(&name)
    }

    pub(super) fn names(&self) -> impl ExactSizeIterator<Item = DraftName> {
        self.rows.keys().copied()
    }

    /// Returns the drafts whose streams have ended.
    pub(super) fn ended(&self) -> impl Iterator<Item = &Row> {
        self.ended.iter().map(|name| &self.rows[name])
    }

    pub(super) fn arrivals(&self) -> impl Iterator<Item = Arrival> {
        self.arriving.iter().filter_map(|name| match self.rows[name].phase {
            Phase::Arriving(arrival) => Some(arrival),
            Phase::Whole(_) | Phase::Unhashed(_) | Phase::Void => None,
        })
    }

    /// Returns the drafts with a root. Those without other names come first.
    pub(super) fn with_root(&self, root: Digest) -> impl Iterator<Item = (&Rc<Whole>, &Row)> {
        let keys = self.by_root.range((root, false, DraftName::FIRST)..=(root, true, DraftName::LAST));
        keys.map(|(.., name)| &self.rows[name]).filter_map(|row| match &row.phase {
            Phase::Whole(whole) => Some((whole, row)),
            Phase::Arriving(_) | Phase::Unhashed(_) | Phase::Void => None,
        })
    }

    pub(super) fn unhashed(&self, bytes: u64) -> impl Iterator<Item = DraftName> {
        self.unhashed.range((bytes, DraftName::FIRST)..=(bytes, DraftName::LAST)).map(|(_, name)| *name)
    }

    /// Returns whether each unlanded version of a root has a draft without this one. Under steady puts of equal content
    /// the root is awaited at all times. `spares` counts the drafts of each root that are left.
    fn take_spare(
        &self,
        root: Digest,
        row: &Row,
        needs: &Needs<'_>,
        spares: &mut BTreeMap<Digest, usize>,
    ) -> bool {
        let needed = (needs.of_root)(root);
        if needed == 0 {
            return true;
        }
        let sound = || self.with_root(root).filter(|(_, row)| !row.is_doubted).count();
        let left = spares.entry(root).or_insert_with(sound);
        let others = *left - usize::from(!row.is_doubted);
        if others >= needed {
            *left = others;
        }
        others >= needed
    }

    /// Returns whether an unlanded version of this length has neither a draft nor another node that offers it.
    fn may_be_last(&self, bytes: u64, needs: &Needs<'_>) -> bool {
        let has_source = |root: Digest| self.with_root(root).next().is_some() || (needs.is_offered)(root);
        !(needs.of_length)(bytes).iter().copied().all(has_source)
    }

    fn insert(&mut self, name: DraftName, row: Row) {
        self.next = self.next.max(name.number + 1);
        self.index(name, &row, true);
        self.rows.insert(name, row);
    }

    fn index(&mut self, name: DraftName, row: &Row, is_listed: bool) {
        fn set<K: Ord>(index: &mut BTreeSet<K>, key: K, is_listed: bool) {
            let has_changed = if is_listed { index.insert(key) } else { index.remove(&key) };
            debug_assert!(has_changed, "each index follows the rows");
        }
        match &row.phase {
            Phase::Arriving(_) => set(&mut self.arriving, name, is_listed),
            Phase::Whole(whole) => {
                set(&mut self.by_root, (whole.chunks.root(), row.links != Links::None, name), is_listed);
            }
            Phase::Unhashed(bytes) => set(&mut self.unhashed, (*bytes, name), is_listed),
            Phase::Void => {}
        }
        if !row.has_stream {
            set(&mut self.ended, name, is_listed);
        }
    }
}
