//! Decides which backups of one founding go. The module is pure.
//!
//! Only the order of the backups says which one is newer. A backup goes when, for each of its shards, enough newer
//! backups stay that can replace it:
//! - Only complete backups replace a complete one.
//! - A shard that lacks files replaces no shard that lacks none, and a stale shard replaces nothing.
//! - If the shard lacks files, one of the newer backups lacks no more of them.
//! - If the shard has files, one of the newer backups has files in it too.

use std::collections::BTreeMap;

const DAY_SECONDS: i64 = 24 * 60 * 60;

/// Number and age of the backups to keep. A backup goes if either lets it go.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Keep {
    pub(super) count: Option<u32>,
    pub(super) days: Option<u32>,
}

/// Backup, as far as the rules need it.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// Time by the clock of its host, in seconds since 1970.
    pub(super) time: i64,
    pub(super) is_complete: bool,
    pub(super) parts: Vec<Part>,
}

/// Shard in a backup.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part {
    pub(super) shard: u32,
    pub(super) state: PartState,
    pub(super) has_files: bool,
    /// Number of the version's files that the part lacks.
    pub(super) lacks: usize,
}

/// State of a shard in a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PartState {
    /// The part is the shard's version of that moment.
    Whole,
    /// The part lacks files of that version.
    Lacking,
    /// The part may be of an earlier version.
    Stale,
}

/// Decision about one backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// The backup is among those to keep.
    Stays,
    /// The backup would go if the newer ones were complete.
    NewerIncomplete,
    /// The backup is the last one with files in some shard.
    NewerEmpty,
    /// The backup goes.
    Goes,
}

/// Rank of a part. A part replaces those of its own rank and of lower ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Rank {
    Stale,
    Lacking,
    Whole,
    OfCompleteBackup,
}

/// Newer parts of one shard that stay and have at least some rank.
#[derive(Clone, Copy, Default)]
struct Newer {
    count: u32,
    has_files: bool,
    /// Fewest files that one of the parts lacks.
    lacks: Option<usize>,
}

/// Returns the verdict on each backup. The backups are in the order of their numbers, and the last one was just made.
pub(super) fn verdicts(backups: &[Candidate], keep: Keep) -> Vec<Verdict> {
    let mut newer: BTreeMap<(u32, Rank), Newer> = BTreeMap::new();
    let mut verdicts = Vec::new();
    for (backup, age) in backups.iter().rev().zip(ages(backups)) {
        let is_old = keep.days.is_some_and(|days| age > i64::from(days) * DAY_SECONDS);
        let needed = if is_old { Some(1) } else { keep.count.map(|count| count.max(1)) };
        let is_enough = |newer: Newer| needed.is_some_and(|needed| newer.count >= needed);
        let from = |part: &Part, rank: Rank| newer.get(&(part.shard, rank)).copied().unwrap_or_default();
        let replacing = |part: &Part| from(part, rank(backup, part).max(Rank::Lacking));
        let parts = || backup.parts.iter();
        let verdict = if backup.parts.is_empty() || !parts().all(|part| is_enough(from(part, Rank::Stale))) {
            Verdict::Stays
        } else if !parts().all(|part| is_enough(replacing(part)) && replacing(part).lacks <= Some(part.lacks))
        {
            Verdict::NewerIncomplete
        } else if parts().any(|part| part.has_files && !replacing(part).has_files) {
            Verdict::NewerEmpty
        } else {
            Verdict::Goes
        };
        for part in parts().filter(|_| verdict != Verdict::Goes) {
            let ranks = [Rank::Stale, Rank::Lacking, Rank::Whole, Rank::OfCompleteBackup];
            for lower in ranks.into_iter().filter(|lower| *lower <= rank(backup, part)) {
                let newer = newer.entry((part.shard, lower)).or_default();
                let lacks = Some(newer.lacks.map_or(part.lacks, |lacks| lacks.min(part.lacks)));
                *newer =
                    Newer { count: newer.count + 1, has_files: newer.has_files || part.has_files, lacks };
            }
        }
        verdicts.push(verdict);
    }
    verdicts.reverse();
    verdicts
}

fn rank(backup: &Candidate, part: &Part) -> Rank {
    match part.state {
        PartState::Whole if backup.is_complete => Rank::OfCompleteBackup,
        PartState::Whole => Rank::Whole,
        PartState::Lacking => Rank::Lacking,
        PartState::Stale => Rank::Stale,
    }
}

/// Returns the age of each backup in seconds, the newest first. The longest step from one backup to the next does not
/// count, because it may be a jump of the clock.
fn ages(backups: &[Candidate]) -> impl Iterator<Item = i64> {
    let now = backups.last().map_or(0, |last| last.time);
    backups.iter().rev().scan((now, 0), move |(next, longest), backup| {
        (*longest, *next) = ((*next - backup.time).max(*longest), backup.time);
        Some(now - backup.time - *longest)
    })
}
