//! Ages of uploads, in hours for which this node has run. A wall clock that is wrong would end uploads that are in use.
//!
//! After each hour the node notes the latest use of any upload, and stores these marks. An upload without a use since
//! the mark of seven days ago is old. A stop, a lost file and a move of the shard only make uploads younger.

use std::collections::VecDeque;

use crate::base::ids::{LogIndex, UnixNanos};
use crate::base::wire::{RecordFormat, RecordLayout};
use crate::state::manifest::Entry;
use crate::store::records::{read_whole, replace};
use crate::uring::{Dir, Errno};

/// Hours without a use after which an upload ends.
const UNUSED_HOURS_MAX: usize = 7 * 24;
/// Name of the file in a shard's folder.
const NAME: &str = "upload-ages";
const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYUPAGE", version: 1, layout: RecordLayout::ChecksumOfFields };

/// Place in the history of a shard. The time only tells a log index from the same one after a recovery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Moment {
    index: LogIndex,
    time: UnixNanos,
}

/// Marks of the last hours, the oldest one first.
#[derive(Default)]
pub(super) struct Ages(VecDeque<Moment>);

impl Moment {
    pub(super) fn of(entry: &Entry) -> Self {
        Self { index: entry.id.index, time: entry.proposed_at }
    }

    /// Returns the first moment that is before neither of two.
    pub(super) fn latest(self, other: Self) -> Self {
        Self { index: self.index.max(other.index), time: self.time.max(other.time) }
    }
}

impl Ages {
    /// Reads the marks of earlier processes.
    pub(super) async fn load(journal: &Dir) -> Self {
        let Some(read) = read_whole(journal, NAME).await.transpose() else { return Self::default() };
        read.ok().and_then(|bytes| Self::decode(&bytes)).unwrap_or_else(|| {
            tracing::warn!("the ages of uploads cannot be read; their seven days begin again");
            Self::default()
        })
    }

    /// Notes the latest use at the end of an hour.
    pub(super) fn mark(&mut self, latest: Moment) {
        self.0.push_back(latest);
        self.0.drain(..self.0.len().saturating_sub(UNUSED_HOURS_MAX + 1));
    }

    pub(super) async fn store(&self, journal: &Dir) -> Result<(), Errno> {
        replace(journal, NAME, async |_| Ok(self.encode())).await
    }

    /// Returns whether a use is at least seven days ago.
    pub(super) fn is_old(&self, used: Moment) -> bool {
        self.0.iter().nth_back(UNUSED_HOURS_MAX).is_some_and(|mark| mark.latest(used) == *mark)
    }

    fn encode(&self) -> Vec<u8> {
        let bytes = Vec::from_iter(
            self.0.iter().flat_map(|mark| [mark.index.0, mark.time.0]).flat_map(u64::to_le_bytes),
        );
        FORMAT.encode_with_capacity(bytes.len(), |writer| writer.put(&bytes))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, _) = FORMAT.decode(bytes, |fields| fields.take(fields.left())).ok()?.as_chunks();
        let marks = numbers.as_chunks().0.iter().map(|[index, time]| Moment {
            index: LogIndex(u64::from_le_bytes(*index)),
            time: UnixNanos(u64::from_le_bytes(*time)),
        });
        Some(Self(marks.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::chance::Chance;

    #[test]
    fn a_use_is_old_after_seven_days_whatever_its_time_and_a_reused_index_is_not() {
        let mut chance = Chance(1);
        let mut ages = Ages::default();
        let mut uses = Vec::new();
        for hour in 0..220 {
            uses.push(Moment { index: LogIndex(hour), time: UnixNanos(chance.below(1000)) });
            ages.mark(uses.iter().copied().reduce(Moment::latest).unwrap());
            let mut bytes = ages.encode();
            ages = Ages::decode(&bytes).unwrap();
            assert!(uses.iter().all(|used| ages.is_old(*used) == (hour - used.index.0 >= 168)));
            assert!(!ages.is_old(Moment { index: LogIndex(0), time: UnixNanos(1000) }));
            let at = chance.below(bytes.len() as u64) as usize;
            bytes[at] ^= 1;
            assert!(Ages::decode(&bytes).is_none());
        }
    }
}
