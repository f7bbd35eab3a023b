//! Budgets for the past of a shard: what one holder affords, and what the voters afford together. Pure.
//!
//! Forgetting is global, so one node with a foreign program on its disk must not decide it. A majority does. But the
//! past also has to fit the smallest disk, which its size and Ringway's own bytes tell.

use std::collections::BTreeSet;

use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::wire;
use crate::store::segment::{PastUse, TrashRules, fair_share};
use crate::uring::{Reach, Room, Space};

/// Reserves that stay free at least. Parts of uploads stop at two, and a tick takes a moment.
const RESERVES_FREE: u64 = 4;
/// Share of a disk, in percent, that a promised past leaves to the other buckets.
const MARGIN_PERCENT: u8 = 10;
const UNLIMITED: Room = Room { bytes: u64::MAX, inodes: u64::MAX };

/// Room that a holder, or a majority, has for the past of a shard. A version counts as an inode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Budget {
    /// Time for which versions without a promise stay.
    pub(super) keep: Nanos,
    /// Charge of those versions, as the holder has seen it.
    pub(super) seen: Room,
    /// Most that those versions may take.
    pub(super) affords: Room,
    /// Most bytes of them that the disk would hold without foreign files.
    pub(super) fits: u64,
    /// Room of the shard's contents and versions at which the reserve is reached, after all has given way.
    pub(super) capacity: Room,
    /// Most room that a promised past leaves to the other buckets.
    pub(super) margin: Room,
}

/// Figures of the shards on one disk, as one of them sees them.
pub(super) struct Disk<'a> {
    pub(super) rules: &'a TrashRules,
    pub(super) own: PastUse,
    pub(super) others: &'a [PastUse],
    /// Room that writes wait for.
    pub(super) wanted: Room,
    /// Room of the shard's contents and versions.
    pub(super) stored: Room,
    /// Versions that take the place of deleted entries in memory.
    pub(super) below_peak: u64,
}

/// Word of one voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Told {
    Budget(Budget),
    /// The voter has had no time to announce a budget.
    NotYet,
    Silent,
}

impl Disk<'_> {
    /// Returns the room that is to stay free.
    fn floor(&self, space: Space) -> Room {
        let reserve = space.reserve();
        let reserves = Room { bytes: RESERVES_FREE * reserve.bytes, inodes: 2 * reserve.inodes };
        space.share(self.rules.free_percent).most(reserves).plus(self.wanted)
    }

    /// Returns whether the disk lacks free room, even after the forgotten versions have gone.
    pub(super) fn is_short(&self, space: Space) -> bool {
        self.floor(space).less(space.free().plus(self.leaving())) != Room::default()
    }

    /// Returns the budget of the shard. A file system that tells no size limits nothing.
    pub(super) fn budget(&self, space: Option<Space>) -> Budget {
        let rules = self.rules;
        let share = |limit, of: fn(&PastUse) -> u64| fair_share(limit, self.others.iter().map(of).collect());
        let yielding = self.all().fold(self.leaving(), |sum, one| sum.plus(one.yielding));
        let firm_bytes = self.all().map(|one| one.firm_bytes).fold(0, u64::saturating_add);
        let mut budget = Budget {
            keep: rules.keep.into(),
            seen: self.own.yielding,
            fits: u64::MAX,
            capacity: UNLIMITED,
            ..Budget::default()
        };
        let mut limit = Room { bytes: rules.max_bytes, ..UNLIMITED };
        if let Some(space) = space {
            let by_free = space.free().plus(yielding).less(self.floor(space));
            let by_size = space.total.saturating_sub(self.floor(space).bytes).saturating_sub(firm_bytes);
            let mut by_share = space.share(rules.max_percent);
            by_share.inodes = if space.inodes == 0 { u64::MAX } else { by_share.inodes };
            limit = limit.least(by_free).least(by_share);
            // Copies count in `firm_bytes`, and take no room.
            budget.fits = share(by_size.max(by_free.bytes), |one| one.yielding.bytes);
            budget.capacity = space.room(Reach::ToReserve).plus(yielding).plus(self.stored);
            budget.margin = space.share(MARGIN_PERCENT);
        }
        if !rules.keep.is_zero() {
            let by_count =
                share(rules.max_files as u64, |one| one.beyond_peak).saturating_add(self.below_peak);
            let inodes = share(limit.inodes, |one| one.yielding.inodes).min(by_count);
            budget.affords = Room { bytes: share(limit.bytes, |one| one.yielding.bytes), inodes };
        }
        budget
    }

    fn leaving(&self) -> Room {
        let counted = self.all().filter(|_| !broken::is(Broken::LeavingUncounted));
        counted.fold(Room::default(), |sum, one| sum.plus(one.leaving))
    }

    fn all(&self) -> impl Iterator<Item = &PastUse> {
        self.others.iter().chain([&self.own])
    }
}

impl Budget {
    /// Returns the budget of a shard with these sets of voters, once a majority of each has announced one.
    /// `yielding` is the present charge of the versions without a promise.
    pub(super) fn agreed(
        voters: &[BTreeSet<NodeId>],
        yielding: Room,
        told: impl Fn(NodeId) -> Told,
    ) -> Option<Self> {
        let told = |node| match told(node) {
            Told::NotYet if broken::is(Broken::BudgetsUnawaited) => Told::Budget(Self::default()),
            Told::Silent if broken::is(Broken::SilentVoterAffords) => Told::NotYet,
            Told::Budget(budget) => Told::Budget(budget.with_unseen(yielding.less(budget.seen))),
            other @ (Told::NotYet | Told::Silent) => other,
        };
        let sets =
            Vec::from_iter(voters.iter().map(|set| Vec::from_iter(set.iter().map(|node| told(*node)))));
        let announced = |one: &Told| if let Told::Budget(budget) = one { Some(*budget) } else { None };
        let is_known = |set: &Vec<Told>| set.iter().filter_map(announced).count() > set.len() / 2;
        if sets.is_empty() || !sets.iter().all(is_known) {
            return None;
        }
        // The highest figure that a majority of each set reaches.
        let by_majority = |of: fn(&Self) -> u64| {
            let of_set = |set: &Vec<Told>| {
                let mut figures = Vec::from_iter(set.iter().map(|one| match one {
                    Told::Budget(budget) => of(budget),
                    Told::NotYet => u64::MAX,
                    Told::Silent => 0,
                }));
                figures.sort_unstable();
                figures[if broken::is(Broken::OneBudgetDecides) { 0 } else { (set.len() - 1) / 2 }]
            };
            sets.iter().map(of_set).min().unwrap_or_default()
        };
        let all = || sets.iter().flatten().filter_map(announced);
        let fits = all().map(|one| one.fits).min().filter(|_| !broken::is(Broken::SmallestDiskIgnored));
        let fits = fits.unwrap_or(u64::MAX);
        Some(Self {
            keep: Nanos(by_majority(|one| one.keep.0)),
            seen: yielding,
            affords: Room {
                bytes: by_majority(|one| one.affords.bytes).min(fits),
                inodes: by_majority(|one| one.affords.inodes),
            },
            fits,
            capacity: Room {
                bytes: by_majority(|one| one.capacity.bytes),
                inodes: by_majority(|one| one.capacity.inodes),
            },
            margin: all().map(|one| one.margin).fold(UNLIMITED, Room::least),
        })
    }

    /// Lets versions stay that the holder has not judged yet. A deletion makes some without taking any room.
    fn with_unseen(self, unseen: Room) -> Self {
        Self { affords: self.affords.plus(unseen), fits: self.fits.saturating_add(unseen.bytes), ..self }
    }

    /// Returns the frame that announces the budget.
    pub(crate) fn frame(self, shard: ShardId) -> wire::Budget {
        wire::Budget {
            shard,
            keep_nanos: self.keep.0,
            seen_bytes: self.seen.bytes,
            seen_versions: self.seen.inodes,
            bytes: self.affords.bytes,
            versions: self.affords.inodes,
            fitting_bytes: self.fits,
            capacity_bytes: self.capacity.bytes,
            capacity_inodes: self.capacity.inodes,
            margin_bytes: self.margin.bytes,
            margin_inodes: self.margin.inodes,
        }
    }

    pub(super) fn of_frame(told: &wire::Budget) -> Self {
        Self {
            keep: Nanos(told.keep_nanos),
            seen: Room { bytes: told.seen_bytes, inodes: told.seen_versions },
            affords: Room { bytes: told.bytes, inodes: told.versions },
            fits: told.fitting_bytes,
            capacity: Room { bytes: told.capacity_bytes, inodes: told.capacity_inodes },
            margin: Room { bytes: told.margin_bytes, inodes: told.margin_inodes },
        }
    }
}
