//! Bytes of a copy that are no witness for their source.

use std::ops::Range;

/// Bytes that came from a single copy while some member was silent. They would repeat that copy's damage, and outvote
/// a sound copy of the silent member. One range covers all of them, so it may cover other bytes too.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Unconfirmed {
    start: u64,
    end: u64,
}

impl Unconfirmed {
    /// Returns the offsets of the bytes.
    #[must_use]
    pub fn range(self) -> Range<u64> {
        self.start..self.end
    }

    /// Returns whether there are no such bytes.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.range().is_empty()
    }

    /// Adds bytes, with those between them and the earlier ones.
    pub fn add(&mut self, more: Range<u64>) {
        if self.is_empty() {
            *self = Self::from(more);
        } else if !more.is_empty() {
            *self = Self::from(self.start.min(more.start)..self.end.max(more.end));
        }
    }

    /// Removes bytes that are confirmed or gone, unless they are in the middle.
    pub fn remove(&mut self, less: Range<u64>) {
        if less.contains(&self.start) {
            *self = Self::from(less.end..self.end);
        } else if less.start < self.end && self.end <= less.end {
            *self = Self::from(self.start..less.start);
        }
    }

    /// Returns the end of the longest beginning of a span whose bytes are all of one kind, and whether they are
    /// confirmed.
    #[must_use]
    pub fn first_part(self, span: &Range<u64>) -> (u64, bool) {
        let next = [self.start, self.end].into_iter().find(|edge| *edge > span.start);
        (span.end.min(next.unwrap_or(u64::MAX)), !self.range().contains(&span.start))
    }
}

impl From<Range<u64>> for Unconfirmed {
    fn from(range: Range<u64>) -> Self {
        if range.is_empty() { Self::default() } else { Self { start: range.start, end: range.end } }
    }
}
