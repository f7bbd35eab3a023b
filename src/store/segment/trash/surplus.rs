//! Chooses the files that have to leave the trash of a file system. Pure.
//!
//! The versions of each bucket are one *group*, and all other files are another. The largest group gives way first, so
//! that the churn of one bucket leaves the few versions of another. A bucket with a time of its own, or with a restore,
//! is *protected*: it gives way only to the reserve and to the limit of files.

use std::collections::BinaryHeap;

use super::index::{Class, Group, Loss, Owner, TAKEN_MAX, Table};
use crate::base::ids::{Nanos, ShardId, UnixNanos};
use crate::store::segment::private_names::SegmentVersion;
use crate::uring::Room;

/// Notes without a file may exceed the limit of files by this part of it. Otherwise a full trash would forget them at
/// once, and a quiet bucket its past.
const DROPPED_PART: usize = 8;
/// Time in which a shard tells the settings of its buckets again, after damage to its file of notes.
const UNSURE: Nanos = Nanos::from_secs(3600);

/// Room that a trash has to give up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Lack {
    /// Room that the free share of the file system lacks.
    pub(super) for_share: Room,
    /// Room that writes lack.
    pub(super) for_writes: Room,
}

/// Reason to drop files early, with the amount that has to go.
#[derive(Clone, Copy)]
struct Pressure {
    amount: u64,
    /// Whether the amount is one of files, and not of bytes.
    counts_files: bool,
    spares: Spared,
    is_limit: bool,
}

/// Groups that a pressure leaves alone.
#[derive(Clone, Copy)]
enum Spared {
    Protected,
    /// Those whose next file a running restore may read.
    Sources,
    None,
}

/// Files whose names the caller has to unlink.
type Taken = Vec<(ShardId, SegmentVersion)>;

impl Table {
    /// Takes some of the files out that have to leave a file system: those that are too old, those beyond the limits,
    /// and what is lacking. Returns `None` if there is nothing to do. The caller unlinks the files, and calls again.
    pub(super) fn take_surplus(&mut self, number: u64, lack: &mut Lack, now: UnixNanos) -> Option<Taken> {
        let mut taken = Vec::new();
        let mut steps = self.take_old(number, lack, &mut taken)?;
        if steps == 0 {
            steps = self.forget_dropped(number, now)?;
        }
        if steps == 0 {
            let pressure = self.pressure(number, *lack)?;
            steps = self.take_early(number, pressure, now, lack, &mut taken)?;
        }
        (steps > 0).then_some(taken)
    }

    /// Returns the time for which the versions of a group stay.
    pub(super) fn keep_of(&self, owner: &Owner) -> Nanos {
        let own = owner.as_ref().and_then(|(shard, name)| self.bins.get(shard)?.history.rules(name).keep);
        let own = own.filter(|_| !self.rules.keep.is_zero());
        own.map_or(self.rules.keep.into(), |seconds| Nanos(seconds.saturating_mul(Nanos::SECOND.0)))
    }

    pub(super) fn is_protected(&self, owner: &Owner) -> bool {
        let rules = owner.as_ref().and_then(|(shard, name)| Some(self.bins.get(shard)?.history.rules(name)));
        rules.is_some_and(|rules| rules.keep.is_some() || rules.held_until > 0)
    }

    /// Returns the room of the groups that are not protected.
    pub(super) fn unprotected(&self, number: u64) -> Room {
        self.room_but(Spared::Protected, number)
    }

    /// Returns the room of the newest versions that a bucket can keep beside the other groups, and beside the sources
    /// of its restore.
    pub(super) fn lasting_room(&self, number: u64, owner: &Owner) -> Option<Room> {
        let device = self.devices.get(&number)?;
        let others = || device.groups.iter().filter(|(other, _)| *other != owner);
        let files_max = self.rules.max_files as u64;
        let sources = self.sources(number, owner).map_or(0, |(group, since)| {
            group.of_class(Class::OF_BUCKET).filter(|(_, removed_at, ..)| *removed_at >= since).count() as u64
        });
        let files = fair_share(files_max, others().map(|(_, group)| group.room.inodes).collect());
        let files = files.min(files_max.saturating_sub(sources));
        let (shard, name) = owner.as_ref()?;
        if self.bins.get(shard)?.history.rules(name).keep.is_some() {
            return Some(Room { bytes: u64::MAX, inodes: files });
        }
        let rivals = || others().filter(|(other, _)| !self.is_protected(other)).map(|(_, group)| group.room);
        Some(Room {
            bytes: fair_share(device.limit.bytes, rivals().map(|room| room.bytes).collect()),
            inodes: fair_share(device.limit.inodes, rivals().map(|room| room.inodes).collect()).min(files),
        })
    }

    fn room_but(&self, spared: Spared, number: u64) -> Room {
        let groups = self.devices.get(&number).into_iter().flat_map(|device| &device.groups);
        let exposed = groups.filter(|(owner, _)| !self.spares(spared, number, owner));
        exposed.fold(Room::default(), |sum, (_, group)| sum.plus(group.room))
    }

    fn spares(&self, spared: Spared, number: u64, owner: &Owner) -> bool {
        match spared {
            Spared::Protected => self.is_protected(owner),
            Spared::Sources => self.sources(number, owner).is_some_and(|(group, since)| {
                group.first_kept().is_some_and(|(_, removed_at, ..)| removed_at >= since)
            }),
            Spared::None => false,
        }
    }

    /// Returns the group of a bucket that is being restored, and the removal from which its versions are sources.
    fn sources(&self, number: u64, owner: &Owner) -> Option<(&Group, UnixNanos)> {
        let (shard, name) = owner.as_ref()?;
        let since = self.bins.get(shard)?.history.sources_since(name)?;
        Some((self.devices.get(&number)?.groups.get(owner)?, since))
    }

    fn is_held(&self, owner: &Owner) -> bool {
        let Some((shard, name)) = owner.as_ref().filter(|_| !self.rules.keep.is_zero()) else { return false };
        self.bins.get(shard).is_some_and(|bin| {
            bin.history.rules(name).held_until > 0
                || bin.unsure_since.is_some_and(|at| self.clock.age(at) < UNSURE)
        })
    }

    /// Takes notes out whose time is over. Returns their number.
    fn take_old(&mut self, number: u64, lack: &mut Lack, taken: &mut Taken) -> Option<usize> {
        let groups = self.devices.get(&number)?.groups.iter().filter(|(owner, _)| !self.is_held(owner));
        let old = groups.flat_map(|(owner, group)| {
            let keep = self.keep_of(owner);
            Class::ALL.map(|class| group.older_than(keep, class, &self.clock))
        });
        let old = Vec::from_iter(old.flatten().take(TAKEN_MAX));
        for (class, _, shard, version) in &old {
            let bytes = self.item(*shard, *version).map_or(0, |(note, _)| self.charge_of(*shard, note));
            if self.forget(*shard, *version).is_some() && matches!(class, Class::Kept(_)) {
                lack.count(bytes);
                taken.push((*shard, *version));
            }
        }
        Some(old.len())
    }

    /// Takes notes without a file out while there are too many notes. Returns their number.
    fn forget_dropped(&mut self, number: u64, now: UnixNanos) -> Option<usize> {
        let groups = &self.devices.get(&number)?.groups;
        let notes: usize = groups.values().map(|group| group.order.len()).sum();
        let dropped: usize = groups.values().map(|group| group.dropped).sum();
        let limit = self.rules.max_files;
        let surplus = notes.saturating_sub(limit).min(dropped.saturating_sub(limit / DROPPED_PART));
        let Some((owner, most)) = groups.iter().max_by_key(|(_, group)| group.dropped) else {
            return Some(0);
        };
        let keys = Vec::from_iter(most.of_class(Class::Dropped).take(surplus.min(TAKEN_MAX)));
        if let Some((shard, bucket)) = owner.clone().filter(|_| !keys.is_empty() && self.is_protected(owner))
        {
            self.report(shard, Loss::Protected(bucket), now);
        }
        keys.iter().for_each(|(.., shard, version)| drop(self.forget(*shard, *version)));
        Some(keys.len())
    }

    /// Returns the first reason to drop files early that some file can meet.
    fn pressure(&self, number: u64, lack: Lack) -> Option<Pressure> {
        let device = self.devices.get(&number)?;
        let unprotected = self.unprotected(number);
        let beyond_share = unprotected.less(device.limit);
        let beyond_count =
            Room { bytes: 0, inodes: device.room.inodes.saturating_sub(self.rules.max_files as u64) };
        let reasons = [
            (beyond_share, Spared::Protected, true),
            (beyond_count, Spared::Sources, true),
            (beyond_count, Spared::None, true),
            (lack.for_share, Spared::Protected, false),
            (lack.for_writes, Spared::Protected, false),
            (lack.for_writes, Spared::None, false),
        ];
        reasons.into_iter().find_map(|(room, spares, is_limit)| {
            let counts_files = room.bytes == 0;
            let amount = if counts_files { room.inodes } else { room.bytes };
            let can_be_met = amount > 0 && self.room_but(spares, number).inodes > 0;
            can_be_met.then_some(Pressure { amount, counts_files, spares, is_limit })
        })
    }

    /// Drops the first files of the groups that are largest at the time. Returns their number.
    fn take_early(
        &mut self,
        number: u64,
        pressure: Pressure,
        now: UnixNanos,
        lack: &mut Lack,
        taken: &mut Taken,
    ) -> Option<usize> {
        let Pressure { mut amount, counts_files, spares, is_limit } = pressure;
        let size = |group: &Group| if counts_files { group.room.inodes } else { group.room.bytes };
        let groups = self.devices.get(&number)?.groups.iter();
        let mut largest = BinaryHeap::from_iter(groups.map(|(owner, group)| (size(group), owner.clone())));
        while amount > 0 && taken.len() < TAKEN_MAX {
            let Some((before, owner)) = largest.pop() else { break };
            if self.spares(spares, number, &owner) {
                continue;
            }
            let Some((.., shard, version)) = self.devices[&number].groups[&owner].first_kept() else {
                continue;
            };
            let bytes = self.item(shard, version).map_or(0, |(note, _)| self.charge_of(shard, note));
            let freed = if counts_files { 1 } else { bytes };
            self.lose(shard, version, if is_limit { Loss::Limit } else { Loss::Space }, now);
            taken.push((shard, version));
            lack.count(bytes);
            amount = amount.saturating_sub(freed);
            largest.extend((before > freed).then(|| (before - freed, owner)));
        }
        Some(taken.len())
    }
}

/// Returns the most that one group keeps of a limit beside groups of these sizes, if the largest gives way first.
pub(crate) fn fair_share(limit: u64, mut others: Vec<u64>) -> u64 {
    others.sort_unstable();
    let mut rest = limit;
    for (at, size) in others.iter().enumerate() {
        let equal = rest / (others.len() - at + 1) as u64;
        if *size >= equal {
            return equal;
        }
        rest -= size;
    }
    rest
}

impl Lack {
    /// Returns whether anything has to go.
    pub(super) fn is_some(self) -> bool {
        self != Self::default()
    }

    /// Counts a file that goes, and frees so many bytes.
    fn count(&mut self, bytes: u64) {
        let freed = Room { bytes, inodes: 1 };
        self.for_share = self.for_share.less(freed);
        self.for_writes = self.for_writes.less(freed);
    }
}
