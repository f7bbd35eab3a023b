//! Losses of the recent cuts. Pure.

use std::collections::{BTreeMap, VecDeque};

use crate::base::ids::Nanos;
use crate::flows::cut_format::format::Head;
use crate::flows::directory::loss::Loss;

/// Time for which a former cut can still be kept. It is shorter than the time for which its segments stay.
pub(super) const RECENT: Nanos = Nanos::from_secs(55);
/// Cuts between two searches for paths that no recent cut lacks.
const PRUNE_CUTS: u64 = 64;

/// Recent cut whose successor has lost files. The losses of later cuts add up, so a slow removal shows too.
#[derive(Clone, Copy, Debug)]
pub(super) struct Former {
    pub(super) head: Head,
    /// Size of all files of the cut.
    pub(super) bytes: u128,
    /// Files of the cut that later cuts have lost.
    pub(super) loss: Loss,
    /// Time at which its successor was made.
    pub(super) ended: Nanos,
}

/// Recent cuts that have lost files, but less than a tenth. Further losses may still make one of them worth keeping.
#[derive(Default, Debug)]
pub(super) struct Formers {
    /// The cuts, the oldest one first.
    cuts: VecDeque<Former>,
    /// Number of the first cut that had the file, for each file that is newer than the oldest of `cuts`. The loss of a
    /// file counts only for the cuts that had it. A file without an entry is in all of `cuts`.
    first_cuts: BTreeMap<String, u64>,
}

impl Former {
    /// Returns whether the cut has lost a tenth of its bytes.
    fn is_due(&self) -> bool {
        self.loss.is_part(10, self.bytes)
    }
}

impl Formers {
    /// Returns the recent cuts as they will be when the successor of `last` has lost these files.
    pub(super) fn after(&self, last: Former, lost: &[(&str, u64)]) -> Vec<Former> {
        let first_cut = |path: &str| self.first_cuts.get(path).copied().unwrap_or(0);
        let mut lost = Vec::from_iter(lost.iter().map(|(path, bytes)| (first_cut(path), *bytes)));
        lost.sort_unstable();
        let recent = self.cuts.iter().filter(|one| last.ended.since(one.ended) < RECENT).chain([&last]);
        // A cut has all the lost files that the one before it has, so the sum goes on from there.
        let mut sum = Loss::default();
        let mut counted = 0;
        let mut after = Vec::new();
        for one in recent {
            let uncounted = &lost[counted..];
            let count = uncounted.partition_point(|(first, _)| *first <= one.head.summary.number);
            sum = sum.plus(Loss::of(uncounted[..count].iter().map(|(_, bytes)| *bytes)));
            counted += count;
            after.push(Former { loss: one.loss.plus(sum), ..*one });
        }
        after
    }

    /// Returns the cuts to keep of those that have lost a tenth: the last one, and the one that has lost most.
    pub(super) fn chosen(cuts: &[Former]) -> Vec<Former> {
        let due = || cuts.iter().filter(|one| one.is_due());
        let worst = due().max_by_key(|one| one.loss.bytes);
        let last = due().next_back();
        let mut chosen = Vec::from_iter(worst.into_iter().chain(last).copied());
        chosen.dedup_by_key(|one| one.head);
        chosen
    }

    /// Notes a committed cut with its `new` paths. `cuts` is the result of `after`, if the cut has lost files.
    pub(super) fn note(&mut self, number: u64, now: Nanos, cuts: Option<Vec<Former>>, new: Vec<String>) {
        if let Some(cuts) = cuts {
            // The cuts that have lost a tenth were kept or passed over by `chosen`.
            self.cuts = cuts.into_iter().filter(|one| !one.is_due()).collect();
        }
        let expired = self.cuts.iter().take_while(|one| now.since(one.ended) >= RECENT).count();
        self.cuts.drain(..expired);
        let Some(oldest) = self.cuts.front().map(|one| one.head.summary.number) else {
            self.first_cuts.clear();
            return;
        };
        self.first_cuts.extend(new.into_iter().map(|path| (path, number)));
        if number.is_multiple_of(PRUNE_CUTS) {
            self.first_cuts.retain(|_, first| *first > oldest);
        }
    }
}
