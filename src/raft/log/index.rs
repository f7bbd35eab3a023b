//! In-memory index of the log: file and offset of each entry.

use std::collections::{BTreeSet, VecDeque};

use crate::base::ids::{LogIndex, Term};
use crate::raft::types::LogPosition;

/// Location of an entry's record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Spot {
    /// Not written yet. The ticket distinguishes the entry from an earlier one with the same index.
    Waiting(u64),
    /// Written to a file.
    Written(Written),
}

/// Location of a record in a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Written {
    /// Number of the file.
    pub(super) file: u64,
    /// Offset of the record.
    pub(super) offset: u32,
    /// Size of the record with its padding.
    pub(super) bytes: u32,
}

#[derive(Clone, Copy, Debug)]
struct Place {
    term: Term,
    spot: Spot,
}

/// Index of all entries that are not purged.
#[derive(Debug, Default)]
pub(super) struct Index {
    purged: LogPosition,
    first: u64,
    places: VecDeque<Place>,
    /// Indexes of the entries that have the content of small files.
    with_files: BTreeSet<u64>,
}

impl Index {
    /// Returns an empty index that starts after `purged`.
    pub(super) fn new(purged: LogPosition) -> Self {
        Self { purged, first: purged.index.0 + 1, ..Self::default() }
    }

    /// Returns the position of the last entry that is in a snapshot and purged.
    pub(super) fn purged(&self) -> LogPosition {
        self.purged
    }

    /// Returns the position of the last entry, or of the last purged one if there is none.
    pub(super) fn last(&self) -> LogPosition {
        self.places
            .back()
            .map_or(self.purged, |place| LogPosition { term: place.term, index: LogIndex(self.end() - 1) })
    }

    /// Returns the indexes of all entries.
    pub(super) fn range(&self) -> std::ops::Range<u64> {
        self.first..self.end()
    }

    fn end(&self) -> u64 {
        self.first + self.places.len() as u64
    }

    fn place(&self, index: u64) -> Option<&Place> {
        self.places.get(usize::try_from(index.checked_sub(self.first)?).ok()?)
    }

    /// Returns the position and the location of the entry at `index`.
    pub(super) fn get(&self, index: u64) -> Option<(LogPosition, Spot)> {
        self.place(index).map(|place| (LogPosition { term: place.term, index: LogIndex(index) }, place.spot))
    }

    /// Adds the entry after the last one. The first entry of an index that purged nothing may have any index.
    pub(super) fn push(&mut self, point: LogPosition, spot: Spot) {
        if self.places.is_empty() && self.purged == LogPosition::START {
            self.first = point.index.0;
        }
        assert_eq!(point.index.0, self.end(), "entries come one behind the other");
        self.places.push_back(Place { term: point.term, spot });
    }

    /// Notes that the last entry has the content of small files.
    pub(super) fn last_has_files(&mut self) {
        self.with_files.insert(self.end() - 1);
    }

    /// Returns whether the entry at `index` has the content of small files.
    pub(super) fn has_files(&self, index: u64) -> bool {
        self.with_files.contains(&index)
    }

    /// Returns the first entry from `from` on that has the content of small files.
    pub(super) fn next_with_files(&self, from: LogIndex) -> Option<LogIndex> {
        self.with_files.range(from.0..).next().copied().map(LogIndex)
    }

    /// Sets the first index of an empty log whose earlier files were removed.
    pub(super) fn begin_at(&mut self, index: u64) {
        assert!(self.places.is_empty(), "only an empty log begins");
        self.first = index;
    }

    /// Records that the entry with `ticket` was written. Returns false if the entry is void by now.
    pub(super) fn wrote(&mut self, index: u64, ticket: u64, at: Written) -> bool {
        let Some(offset) = index.checked_sub(self.first).and_then(|offset| usize::try_from(offset).ok())
        else {
            return false;
        };
        match self.places.get_mut(offset) {
            Some(place) if place.spot == Spot::Waiting(ticket) => {
                place.spot = Spot::Written(at);
                true
            }
            _ => false,
        }
    }

    /// Removes the entries after `index`. Returns the file number of each that was written.
    pub(super) fn truncate_after(&mut self, index: u64) -> Vec<u64> {
        let keep = usize::try_from((index + 1).saturating_sub(self.first)).unwrap_or(usize::MAX);
        let gone = self.places.split_off(keep.min(self.places.len()));
        self.with_files.split_off(&(index + 1));
        files_of(gone)
    }

    /// Removes the entries up to `point`. Returns the file number of each that was written.
    pub(super) fn purge(&mut self, point: LogPosition) -> Vec<u64> {
        if point <= self.purged {
            return Vec::new();
        }
        self.purged = point;
        let behind = point.index.0 + 1;
        let count = usize::try_from(behind.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let gone = self.places.drain(..count.min(self.places.len())).collect();
        self.first = self.first.max(behind);
        self.with_files = self.with_files.split_off(&behind);
        files_of(gone)
    }

    /// Returns the file number of each written entry.
    pub(super) fn files(&self) -> impl Iterator<Item = u64> + '_ {
        self.places.iter().filter_map(|place| match place.spot {
            Spot::Written(at) => Some(at.file),
            Spot::Waiting(_) => None,
        })
    }
}

fn files_of(places: VecDeque<Place>) -> Vec<u64> {
    let file = |place: Place| match place.spot {
        Spot::Written(at) => Some(at.file),
        Spot::Waiting(_) => None,
    };
    places.into_iter().filter_map(file).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(term: u64, index: u64) -> LogPosition {
        LogPosition { term: Term(term), index: LogIndex(index) }
    }

    fn at(file: u64) -> Spot {
        Spot::Written(Written { file, offset: 0, bytes: 32 })
    }

    #[test]
    fn purging_and_truncating_leave_the_middle_and_name_the_files() {
        let mut index = Index::new(LogPosition::START);
        for n in 1..=6 {
            index.push(point(1, n), at(n / 3));
        }
        assert_eq!(index.purge(point(1, 2)), [0, 0]);
        assert_eq!(index.truncate_after(4), [1, 2]);
        assert_eq!((index.range(), index.last(), index.purged()), (3..5, point(1, 4), point(1, 2)));
        assert_eq!(index.purge(point(1, 1)), [] as [u64; 0], "purging goes one way");
        assert_eq!(index.purge(point(2, 9)), [1, 1]);
        assert_eq!(
            (index.range(), index.last()),
            (10..10, point(2, 9)),
            "a snapshot may be ahead of the log"
        );
        index.push(point(2, 10), at(3));
    }

    #[test]
    fn a_late_write_of_a_truncated_entry_does_not_take_the_place_of_its_successor() {
        let mut index = Index::new(LogPosition::START);
        index.push(point(1, 1), Spot::Waiting(1));
        index.truncate_after(0);
        index.push(point(2, 1), Spot::Waiting(2));
        let place = Written { file: 0, offset: 0, bytes: 32 };
        assert!(!index.wrote(1, 1, place));
        assert!(index.wrote(1, 2, place));
        assert_eq!(index.get(1), Some((point(2, 1), Spot::Written(place))));
    }
}
