//! Parts of a log for which a node has the note of every version that has left a bucket.

use super::clock::Stamp;

/// Entries after `from`, up to `to`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct NotedRange {
    /// Entry before the range. Its time may be that of the entry after it.
    pub from: Stamp,
    /// Index of the last entry.
    pub to: u64,
}

impl NotedRange {
    /// Returns the part after an entry. It is empty if the range ends with that entry.
    #[must_use]
    pub fn after(self, entry: Stamp) -> Option<Self> {
        let from = if entry.index > self.from.index { entry } else { self.from };
        (from.index <= self.to).then_some(Self { from, ..self })
    }
}

/// Returns the earliest entry after which the ranges together leave no gap up to an index. Returns `None` if no range
/// reaches that index.
#[must_use]
pub fn reach(ranges: impl IntoIterator<Item = NotedRange>, index: u64) -> Option<Stamp> {
    let mut ranges = Vec::from_iter(ranges.into_iter().filter(|range| range.from.index <= index));
    ranges.sort_unstable_by_key(|range| std::cmp::Reverse(range.to));
    let mut earliest: Option<Stamp> = None;
    for range in ranges {
        if range.to < earliest.map_or(index, |stamp| stamp.index) {
            break;
        }
        earliest = Some(earliest.map_or(range.from, |stamp| stamp.min(range.from)));
    }
    earliest
}
