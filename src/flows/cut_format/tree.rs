//! Entries of one cut, as its chain of records gives them. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::format::{Basis, Entry, Head, Id, Patterns, Record, Step};
use crate::flows::migrate::HeldEntries;

/// Cost of one record in a chain, in steps. A record is a segment, and a start reads it by itself.
const RECORD_STEPS: usize = 16;
/// Steps that a chain may have in any case.
const STEPS_FREE: usize = 1024;

#[derive(Clone, Default, Debug)]
pub(crate) struct Tree {
    pub(crate) head: Option<Head>,
    pub(crate) patterns: Patterns,
    pub(crate) entries: BTreeMap<String, Entry>,
    pub(in crate::flows) held: HeldEntries,
    pub(crate) bytes: u128,
    /// Paths that the records have deleted since this was last cleared. A log has its last entry, if that is whole.
    pub(crate) ended: BTreeMap<String, Option<Entry>>,
    /// Records of the cut, the first one first.
    pub(crate) chain: Vec<Id>,
    steps: usize,
    /// Whether the manifest has lost segments of the cut, so that the next one has to begin a new chain.
    pub(crate) is_broken: bool,
}

impl Tree {
    /// Applies the records that lead to a head. Returns the paths whose entries have changed.
    pub(crate) fn advance(&mut self, head: Head, records: Vec<(Id, Record)>) -> Vec<String> {
        let mut changed = Vec::new();
        let mut before = BTreeMap::new();
        for (id, Record { basis, steps }) in records {
            if let Basis::Empty(patterns) = basis {
                before = mem::replace(self, Self { patterns, ..Self::default() }).entries;
            }
            self.chain.push(id);
            self.steps += RECORD_STEPS + steps.len();
            let mut previous = None;
            for (path, entry) in steps {
                if entry.is_some() {
                    self.ended.remove(&path);
                } else {
                    let last = self.entries.get(&path).filter(|_| previous.as_ref() == Some(&path));
                    self.ended.entry(path.clone()).or_insert(last.cloned());
                }
                previous = Some(path.clone());
                if before.remove(&path) != entry || entry.is_none() {
                    changed.push(path.clone());
                }
                self.set(path, entry);
            }
        }
        self.head = Some(head);
        changed.extend(before.into_keys());
        changed
    }

    fn set(&mut self, path: String, entry: Option<Entry>) {
        if let Some(before) = self.entries.remove(&path) {
            self.bytes -= u128::from(before.bytes());
            if before.is_held {
                self.held.remove(&path);
            }
        }
        if let Some(entry) = entry {
            self.bytes += u128::from(entry.bytes());
            if entry.is_held {
                self.held.insert(&path, entry.bytes());
            }
            self.entries.insert(path, entry);
        }
        debug_assert!(self.held.sizes().len() <= self.entries.len(), "only entries are held");
        debug_assert!(self.bytes == 0 || !self.entries.is_empty(), "only entries have bytes");
    }

    /// Returns the records of the next cut. They begin a new chain if the present one has twice the needed length.
    ///
    /// `ends` has the logs that the cut deletes, with their last entries. A new chain also repeats the `earlier` ones.
    pub(crate) fn next(
        &self,
        patterns: &Patterns,
        mut steps: BTreeMap<String, Option<Entry>>,
        earlier: Vec<Step>,
        ends: Vec<Step>,
        next: &mut dyn FnMut() -> Id,
    ) -> Vec<(Id, Record)> {
        let goes_on =
            !self.is_broken && self.patterns == *patterns && self.steps < 2 * self.entries.len() + STEPS_FREE;
        let both = |(path, entry): Step| {
            entry.map(|last| (path.clone(), Some(last))).into_iter().chain([(path, None)])
        };
        if let Some(last) = self.chain.last().filter(|_| goes_on) {
            return Record::chain(
                Basis::After(*last),
                ends.into_iter().flat_map(both).chain(steps).collect(),
                next,
            );
        }
        for (path, entry) in &self.entries {
            steps.entry(path.clone()).or_insert_with(|| Some(entry.clone()));
        }
        let all = earlier
            .into_iter()
            .chain(ends)
            .flat_map(both)
            .chain(steps.into_iter().filter(|step| step.1.is_some()));
        Record::chain(Basis::Empty(patterns.clone()), all.collect(), next)
    }

    /// Returns the paths of all segments of the cut.
    pub(crate) fn segments(&self) -> BTreeSet<String> {
        let pieces =
            self.entries.iter().flat_map(|(of, entry)| entry.pieces().iter().map(|one| one.path(of)));
        let records = self.chain.iter().map(|id| id.record_path());
        pieces.chain(records).chain(self.head.map(|head| head.path())).collect()
    }
}
