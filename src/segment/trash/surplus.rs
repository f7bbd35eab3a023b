//! Chooses the files that have to leave the trash of a file system. Pure.
//!
//! The versions of each bucket are one *group*, and all other files are another. The largest group gives way first, so
//! that the churn of one bucket leaves the few versions of another. A bucket with a time of its own, or with a restore,
//! is *protected*: it gives way only to the reserve and to the limit of files.

use std::collections::BinaryHeap;

use super::index::{Class, Group, Loss, Owner, TAKEN_MAX, Table, charge};
use crate::ids::{Nanos, ShardId, UnixNanos};
use crate::segment::private_names::SegmentVersion;
use crate::uring::Room;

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
    spares_protected: bool,
    is_limit: bool,
}

/// Files whose names the caller has to unlink.
type Taken = Vec<(ShardId, SegmentVersion)>;

impl Table {
    /// Takes some of the files out that have to leave a file system: those that are too old, those beyond the limits,
    /// and what is lacking. Returns `None` if there is nothing to do. The caller unlinks the files, and calls again.
    pub(super) fn take_surplus(&mut self, number: u64, lack: &mut Lack, now: UnixNanos) -> Option<Taken> {
        let mut taken = Vec::new();
        let mut steps = self.take_old(number, now, lack, &mut taken)?;
        if steps == 0 {
            steps = self.forget_dropped(number)?;
        }
        if steps == 0 {
            let pressure = self.pressure(number, *lack, now)?;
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

    pub(super) fn is_protected(&self, owner: &Owner, now: UnixNanos) -> bool {
        let rules = owner.as_ref().and_then(|(shard, name)| Some(self.bins.get(shard)?.history.rules(name)));
        rules.is_some_and(|rules| rules.keep.is_some() || rules.held_until > now.0)
    }

    /// Returns the room of the groups that are not protected.
    pub(super) fn unprotected(&self, number: u64, now: UnixNanos) -> Room {
        let groups = self.devices.get(&number).into_iter().flat_map(|device| &device.groups);
        let unprotected = groups.filter(|(owner, _)| !self.is_protected(owner, now));
        unprotected.fold(Room::default(), |sum, (_, group)| sum.plus(group.room))
    }

    fn is_held(&self, owner: &Owner, now: UnixNanos) -> bool {
        let until = owner.as_ref().and_then(|(shard, name)| {
            let bin = self.bins.get(shard)?;
            Some(bin.history.rules(name).held_until.max(bin.unsure_until.0))
        });
        !self.rules.keep.is_zero() && until.is_some_and(|until| until > now.0)
    }

    /// Takes notes out whose time is over. Returns their number.
    fn take_old(&mut self, number: u64, now: UnixNanos, lack: &mut Lack, taken: &mut Taken) -> Option<usize> {
        let groups = self.devices.get(&number)?.groups.iter().filter(|(owner, _)| !self.is_held(owner, now));
        let old = groups.flat_map(|(owner, group)| {
            let keep = self.keep_of(owner);
            let is_old = move |at: UnixNanos| now.0.saturating_sub(at.0) >= keep.0;
            Class::ALL
                .into_iter()
                .flat_map(move |class| group.of_class(class).take_while(move |key| is_old(key.1)))
        });
        let old = Vec::from_iter(old.take(TAKEN_MAX));
        for (class, _, shard, version) in &old {
            if let Some(note) = self.forget(*shard, *version).filter(|_| matches!(class, Class::Kept(_))) {
                lack.count(note.bytes);
                taken.push((*shard, *version));
            }
        }
        Some(old.len())
    }

    /// Takes notes without a file out while there are too many notes. Returns their number.
    fn forget_dropped(&mut self, number: u64) -> Option<usize> {
        let groups = &self.devices.get(&number)?.groups;
        let notes: usize = groups.values().map(|group| group.order.len()).sum();
        let surplus = notes.saturating_sub(self.rules.max_files).min(TAKEN_MAX);
        let with_dropped = groups.values().filter(|group| group.of_class(Class::Dropped).next().is_some());
        let largest = with_dropped.take_while(|_| surplus > 0).max_by_key(|group| group.order.len());
        let keys = largest.into_iter().flat_map(|group| group.of_class(Class::Dropped));
        let keys = Vec::from_iter(keys.take(surplus));
        keys.iter().for_each(|(.., shard, version)| drop(self.forget(*shard, *version)));
        Some(keys.len())
    }

    /// Returns the first reason to drop files early that some file can meet.
    fn pressure(&self, number: u64, lack: Lack, now: UnixNanos) -> Option<Pressure> {
        let device = self.devices.get(&number)?;
        let unprotected = self.unprotected(number, now);
        let beyond_share = unprotected.less(device.limit);
        let beyond_count =
            Room { bytes: 0, inodes: device.room.inodes.saturating_sub(self.rules.max_files as u64) };
        let reasons = [
            (beyond_share, true, true),
            (beyond_count, false, true),
            (lack.for_share, true, false),
            (lack.for_writes, true, false),
            (lack.for_writes, false, false),
        ];
        reasons.into_iter().find_map(|(room, spares_protected, is_limit)| {
            let there = if spares_protected { unprotected } else { device.room };
            let counts_files = room.bytes == 0;
            let amount = if counts_files { room.inodes } else { room.bytes };
            (amount > 0 && there.inodes > 0).then_some(Pressure {
                amount,
                counts_files,
                spares_protected,
                is_limit,
            })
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
        let Pressure { mut amount, counts_files, spares_protected, is_limit } = pressure;
        let size = |group: &Group| if counts_files { group.room.inodes } else { group.room.bytes };
        let groups = self.devices.get(&number)?.groups.iter();
        let groups = groups.filter(|(owner, _)| !(spares_protected && self.is_protected(owner, now)));
        let mut largest = BinaryHeap::from_iter(groups.map(|(owner, group)| (size(group), owner.clone())));
        while amount > 0 && taken.len() < TAKEN_MAX {
            let Some((before, owner)) = largest.pop() else { break };
            let Some((.., shard, version)) = self.devices[&number].groups[&owner].first_kept() else {
                continue;
            };
            let bytes = self.item(shard, version).map_or(0, |(note, _)| note.bytes);
            let freed = if counts_files { 1 } else { charge(bytes) };
            self.lose(shard, version, if is_limit { Loss::Limit } else { Loss::Space }, now);
            taken.push((shard, version));
            lack.count(bytes);
            amount = amount.saturating_sub(freed);
            largest.extend((before > freed).then(|| (before - freed, owner)));
        }
        Some(taken.len())
    }
}

impl Lack {
    /// Returns whether anything has to go.
    pub(super) fn is_some(self) -> bool {
        self != Self::default()
    }

    /// Counts a file of this size that goes.
    fn count(&mut self, bytes: u64) {
        let freed = Room { bytes: charge(bytes), inodes: 1 };
        self.for_share = self.for_share.less(freed);
        self.for_writes = self.for_writes.less(freed);
    }
}
