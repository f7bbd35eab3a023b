//! Digest of a whole manifest, kept up to date with each change. Replicas that have applied the same log entries have
//! the same digest, so a difference shows that their state machines have parted.
//!
//! The digest is the sum of one SHA-256 for each entry, so a change costs the same in a manifest of any size. It finds
//! faults, and resists no attack: a peer that lies about it only harms itself.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use ring::digest::{SHA256, digest};

use super::entry::Entry;
use super::keys::ById;
use super::state::State;
use crate::base::ids::{Digest, LogIndex, SegmentId};

/// Distance of the log indexes whose digests are remembered. Nodes are rarely at the same index while there are writes.
const MARK_DISTANCE: u64 = 1024;
/// Number of remembered digests.
const MARKS_MAX: usize = 16;

/// Digest of a manifest at one log index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ManifestMark {
    /// Log index of the last applied entry.
    pub index: LogIndex,
    /// Digest of all segments and of the floor at that index.
    pub digest: Digest,
}

/// Digest of the present segments, and earlier ones.
#[derive(Debug, Default)]
pub(super) struct ManifestSum {
    lanes: [u64; 4],
    marks: VecDeque<ManifestMark>,
    /// Bytes of the entry that is being hashed. They are hashed by one call.
    scratch: Vec<u8>,
    /// Entries of a snapshot that `lanes` lacks: those after this id, up to this log index.
    unsummed: Option<(SegmentId, LogIndex)>,
}

impl ManifestSum {
    /// Returns the digest of a snapshot whose entries are hashed later, so that a start does not wait for that.
    pub(super) fn without_entries_to(index: LogIndex) -> Self {
        Self { unsummed: Some((SegmentId::default(), index)), ..Self::default() }
    }

    /// Adds up to `count` entries that the digest lacks.
    fn add_unsummed(&mut self, by_id: &BTreeSet<ById>, count: usize) {
        let Some((mut after, to)) = self.unsummed.take() else { return };
        let later = by_id.range::<SegmentId, _>((Excluded(after), Unbounded));
        let mut left = later.take_while(|ById(entry)| entry.id.index <= to);
        for ById(entry) in left.by_ref().take(count) {
            self.add(entry);
            after = entry.id;
        }
        self.unsummed = left.next().map(|_| (after, to));
    }

    fn is_unsummed(&self, entry: &Entry) -> bool {
        self.unsummed.is_some_and(|(after, to)| entry.id > after && entry.id.index <= to)
    }

    pub(super) fn add(&mut self, entry: &Entry) {
        // A batch that is refused puts old entries back.
        if self.is_unsummed(entry) {
            return;
        }
        let added = lanes(entry, &mut self.scratch);
        self.lanes.iter_mut().zip(added).for_each(|(lane, added)| *lane = lane.wrapping_add(added));
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        if self.is_unsummed(entry) {
            return;
        }
        let removed = lanes(entry, &mut self.scratch);
        self.lanes.iter_mut().zip(removed).for_each(|(lane, removed)| *lane = lane.wrapping_sub(removed));
    }

    /// Counts a rise of the floor. Replicas with different floors would decide later batches differently.
    pub(super) fn add_to_floor(&mut self, entries: u64) {
        self.lanes[0] = self.lanes[0].wrapping_add(entries);
    }

    /// Remembers the digest if `index` is one of those that nodes compare.
    pub(super) fn leave(&mut self, index: LogIndex) {
        if index.0 == 0 || self.unsummed.is_some() || !index.0.is_multiple_of(MARK_DISTANCE) {
            return;
        }
        if self.marks.len() == MARKS_MAX {
            self.marks.pop_front();
        }
        self.marks.push_back(ManifestMark { index, digest: self.digest() });
    }

    pub(super) fn digest(&self) -> Digest {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(self.lanes.map(u64::to_le_bytes).as_flattened());
        Digest(bytes)
    }
}

impl State {
    /// Hashes up to `count` more entries of the snapshot from which the state was made.
    pub fn sum_more(&mut self, count: usize) {
        self.sum.add_unsummed(&self.by_id, count);
    }

    /// Returns whether all entries are hashed. Until then, `mark` has to hash the others.
    #[must_use]
    pub fn is_summed(&self) -> bool {
        self.sum.unsummed.is_none()
    }

    /// Returns the digest of the present segments.
    #[must_use]
    pub fn mark(&self) -> ManifestMark {
        let mut sum =
            ManifestSum { lanes: self.sum.lanes, unsummed: self.sum.unsummed, ..ManifestSum::default() };
        sum.add_unsummed(&self.by_id, usize::MAX);
        ManifestMark { index: self.applied(), digest: sum.digest() }
    }

    /// Returns the last remembered digest of an earlier log index.
    #[must_use]
    pub fn earlier_mark(&self) -> Option<ManifestMark> {
        self.sum.marks.back().copied()
    }

    /// Returns the digest at a log index, if it is the present one or is remembered.
    #[must_use]
    pub fn digest_at(&self, index: LogIndex) -> Option<Digest> {
        let earlier = self.sum.marks.iter().find(|mark| mark.index == index);
        let now = (index == self.applied() && self.is_summed()).then(|| self.mark());
        now.or(earlier.copied()).map(|mark| mark.digest)
    }
}

/// Returns the SHA-256 of an entry as four numbers. Every field of variable length is preceded by its length.
fn lanes(entry: &Entry, bytes: &mut Vec<u8>) -> [u64; 4] {
    bytes.clear();
    let numbers = [
        entry.id.index.0,
        entry.id.ordinal.into(),
        entry.bytes,
        entry.version.into(),
        entry.origin.0,
        entry.tier.0.into(),
        entry.sealed_at.0,
        entry.proposed_at.0,
        entry.flat().is_some().into(),
        entry.path.len() as u64,
        entry.labels().len() as u64,
    ];
    bytes.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
    bytes.extend_from_slice(&entry.root.0);
    bytes.extend_from_slice(&entry.flat().unwrap_or_default().0);
    bytes.extend_from_slice(entry.path.as_bytes());
    for (name, value) in entry.labels() {
        for text in [name, value] {
            bytes.extend_from_slice(&(text.len() as u64).to_le_bytes());
            bytes.extend_from_slice(text.as_bytes());
        }
    }
    if let Some(kept) = entry.kept() {
        let numbers =
            [kept.born.index.0, kept.born.ordinal.into(), kept.born_at.0, kept.ran.0, entry.dated_at.0];
        bytes.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
        bytes.push(kept.is_replaced.into());
        bytes.extend_from_slice(kept.key.as_bytes());
    }
    let digest = digest(&SHA256, bytes);
    let lane = |at: usize| {
        let bytes = digest.as_ref()[at * 8..][..8].try_into().expect("eight bytes");
        u64::from_le_bytes(bytes)
    };
    [lane(0), lane(1), lane(2), lane(3)]
}
