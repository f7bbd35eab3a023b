//! Room of a past that may not give way. Its own bucket is refused while the others still have room. Pure.

use super::budget::Budget;
use crate::base::limits::ENTRIES_MAX;
use crate::base::problems::{Action, Advice, Problem, ProblemKind, Severity, advice};
use crate::uring::Room;

/// Share of its room, in percent, from which on a past has a notice.
const NOTICE_PERCENT: u128 = 80;
/// Most entries of a manifest that a past leaves to the other buckets.
const ENTRIES_MARGIN: u64 = ENTRIES_MAX as u64 / 10;

/// Limit that the past of a bucket meets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PastLimit {
    /// The space or the inodes of a majority's disks.
    Disks,
    /// The entries of a shard.
    Entries,
    /// The quota of the bucket.
    Quota,
}

/// Past under a promise or a hold, and the figures that limit it.
pub(super) struct FirmPast {
    pub(super) charge: Room,
    pub(super) is_promised: bool,
    /// Bytes that the quota leaves to a promised past.
    pub(super) below_quota: Option<u64>,
    /// Room of the shard's contents and versions.
    pub(super) stored: Room,
    /// Entries of the manifest that do not give way.
    pub(super) firm_entries: u64,
    pub(super) budget: Option<Budget>,
}

impl PastLimit {
    /// Returns what a past has filled, for a message.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::Disks => "the room that the disks have for them",
            Self::Entries => "the number of objects that a shard has for them",
            Self::Quota => "the bucket's quota",
        }
    }
}

impl FirmPast {
    /// Returns the limit for which the bucket takes no put. The quota depends on the size of the put.
    pub(super) fn refusal(&self) -> Option<PastLimit> {
        let mut limits = self.limits().filter(|(limit, ..)| *limit != PastLimit::Quota);
        limits.find(|(_, _, left)| *left == 0).map(|(limit, ..)| limit)
    }

    /// Returns the problem of a bucket that takes no put, or soon will not. `refused` is the limit of a put that
    /// this node has just refused: a large one meets it before it is reached.
    pub(super) fn problem(&self, bucket: &str, refused: Option<PastLimit>) -> Option<Problem> {
        let is_near = |(_, has, left): &(PastLimit, u64, u64)| {
            100 * u128::from(*has) >= NOTICE_PERCENT * (u128::from(*has) + u128::from(*left))
        };
        let full = self.limits().find(|(_, _, left)| *left == 0).map(|(limit, ..)| limit).or(refused);
        let limit = full.or_else(|| Some(self.limits().find(is_near)?.0))?;
        let why = if self.is_promised { "`--keep` promises" } else { "a restore holds" };
        let (what, severity) = match full {
            Some(_) => ("takes no puts", Severity::Degraded),
            None => ("will soon take no puts", Severity::Notice),
        };
        let how = if full.is_some() { "filled" } else { "filled most of" };
        let message =
            format!("the bucket {bucket} {what}: the old versions that {why} have {how} {}", limit.words());
        Some(
            Problem::advising(ProblemKind::PastFull, message, self.remedy(bucket, limit))
                .with_severity(severity),
        )
    }

    fn remedy(&self, bucket: &str, limit: PastLimit) -> Advice {
        let more = match limit {
            PastLimit::Disks => "add space, ",
            PastLimit::Quota => "raise the quota, ",
            PastLimit::Entries => "",
        };
        let forget = Action::ForgetPast(bucket);
        match self.is_promised {
            true => advice!(
                "{more}shorten the time with {}, or erase the versions with {}",
                Action::SetKeep(bucket),
                forget
            ),
            false => advice!("{more}let the restore end, or erase the versions with {}", forget),
        }
    }

    /// Returns each limit with the amount that the past has, and the amount that the bucket may still add.
    fn limits(&self) -> impl Iterator<Item = (PastLimit, u64, u64)> {
        let Room { bytes, inodes: versions } = self.charge;
        let on_disks = self.budget.into_iter().flat_map(move |budget| {
            let left = budget.capacity.less(self.stored).less(self.charge.least(budget.margin));
            [(PastLimit::Disks, bytes, left.bytes), (PastLimit::Disks, versions, left.inodes)]
        });
        let entries = (ENTRIES_MAX as u64).saturating_sub(self.firm_entries + versions.min(ENTRIES_MARGIN));
        let by_quota = self.below_quota.map(|room| (PastLimit::Quota, bytes, room.saturating_sub(bytes)));
        on_disks.chain([(PastLimit::Entries, versions, entries)]).chain(by_quota)
    }
}
