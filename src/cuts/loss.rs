//! Measure of a loss of files, for cuts and for watched directories, and the losses of the recent cuts. Pure.

use std::collections::{BTreeMap, VecDeque};

use super::format::Head;
use crate::ids::Nanos;

/// Size below which a single file is no large loss.
const SINGLE_BYTES_MIN: u128 = 1 << 20;
/// Time for which a former cut can still be kept. It is shorter than the time for which its segments stay.
pub(super) const RECENT: Nanos = Nanos::from_secs(55);
/// Cuts between two searches for paths that no recent cut lacks.
const PRUNE_CUTS: u64 = 64;

/// Files that a directory has lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Loss {
    /// Sum of their sizes.
    pub bytes: u128,
    /// Number of the files.
    pub files: u64,
}

/// Cut whose successor has lost files, with all that it has lost since.
#[derive(Clone, Copy, Debug)]
pub(super) struct Former {
    pub(super) head: Head,
    pub(super) bytes: u128,
    pub(super) loss: Loss,
    pub(super) ended: Nanos,
}

/// Recent cuts that have lost less than a tenth.
#[derive(Default, Debug)]
pub(super) struct Formers {
    cuts: VecDeque<Former>,
    /// Number of the cut that has brought a file, unless all of these cuts have it.
    born: BTreeMap<String, u64>,
}

impl Loss {
    /// Time in nanoseconds within which deletions count as one loss.
    pub const WINDOW: i128 = 15 * 60 * 1_000_000_000;

    /// Returns the loss of files with these sizes.
    pub fn of(sizes: impl IntoIterator<Item = u64>) -> Self {
        sizes.into_iter().fold(Self::default(), |sum, bytes| sum.plus(Self { bytes: bytes.into(), files: 1 }))
    }

    /// Returns whether more is lost than remains.
    #[must_use]
    pub fn exceeds(self, remaining: u128) -> bool {
        self.counts() && self.bytes > remaining
    }

    /// Returns whether the loss has at least `of / parts` bytes.
    pub(super) fn is_part(self, parts: u128, of: u128) -> bool {
        self.counts() && self.bytes * parts >= of
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self { bytes: self.bytes + other.bytes, files: self.files + other.files }
    }

    fn counts(self) -> bool {
        self.files > 1 || self.bytes >= SINGLE_BYTES_MIN
    }
}

impl Former {
    fn is_due(&self) -> bool {
        self.loss.is_part(10, self.bytes)
    }
}

impl Formers {
    /// Returns the recent cuts as they will be when the successor of `last` has lost these files.
    pub(super) fn after(&self, last: Former, lost: &[(&str, u64)]) -> Vec<Former> {
        let mut lost = Vec::from_iter(
            lost.iter().map(|(path, bytes)| (self.born.get(*path).copied().unwrap_or(0), Loss::of([*bytes]))),
        );
        lost.sort_unstable();
        let (mut rest, mut sum) = (lost.into_iter().peekable(), Loss::default());
        let recent = self.cuts.iter().filter(|one| last.ended.since(one.ended) < RECENT).chain([&last]);
        Vec::from_iter(recent.map(|one| {
            while let Some((_, loss)) = rest.next_if(|(born, _)| *born <= one.head.summary.number) {
                sum = sum.plus(loss);
            }
            Former { loss: one.loss.plus(sum), ..*one }
        }))
    }

    /// Returns the cuts to keep of those that have lost a tenth: the last one, and the one that has lost most.
    pub(super) fn chosen(cuts: &[Former]) -> Vec<Former> {
        let due = || cuts.iter().filter(|one| one.is_due());
        let mut chosen =
            Vec::from_iter(due().max_by_key(|one| one.loss.bytes).into_iter().chain(due().next_back()));
        chosen.dedup_by_key(|one| one.head);
        chosen.into_iter().copied().collect()
    }

    /// Notes a committed cut. `cuts` is the result of `after`, if the cut has lost files.
    pub(super) fn note(&mut self, number: u64, now: Nanos, cuts: Option<Vec<Former>>, new: Vec<String>) {
        if let Some(cuts) = cuts {
            self.cuts = cuts.into_iter().filter(|one| !one.is_due()).collect();
        }
        while self.cuts.pop_front_if(|one| now.since(one.ended) >= RECENT).is_some() {}
        let Some(first) = self.cuts.front().map(|one| one.head.summary.number) else {
            return self.born.clear();
        };
        self.born.extend(new.into_iter().map(|path| (path, number)));
        if number.is_multiple_of(PRUNE_CUTS) {
            self.born.retain(|_, born| *born > first);
        }
    }
}
