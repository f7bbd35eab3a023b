//! Reserve of a file system: bytes and inodes that new data leaves free, so that logs, snapshots and deletions go on.
//!
//! A look at the file system takes a system call on another thread. Between two looks, the reserve counts what it has
//! granted. It looks again after a second, or after an eighth of the room is gone, because others write too.
//!
//! btrfs shows writes and removals only after a commit. There the granted room stays in the account until the reserve
//! has caused a commit, which it does when that room begins to matter. See kernel-notes/free-space.md.

use std::cell::Cell;

use super::core::Core;
use super::file::Dir;
use super::op::Space;
use super::semaphore::Semaphore;
use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;

/// Part of a file system that is reserved, and the limits of that in bytes.
const BYTES_PART: u64 = 64;
const BYTES_MIN: u64 = 4 << 20;
const BYTES_MAX: u64 = 1 << 30;
/// Part of the inodes that is reserved, and the limit of that.
const INODES_PART: u64 = 16;
const INODES_MAX: u64 = 1024;
/// Room below which the reserve counts as reached.
const MARGIN: Room = Room { bytes: 1 << 20, inodes: 8 };
/// Part of the room that is granted between two looks.
const UNSEEN_PART: u64 = 8;
/// Part of the room that is granted between two commits. No look shows what the other shards of the disk have granted
/// meanwhile, so the part is small enough for all of them.
const UNCOMMITTED_PART: u64 = 64;
/// Smallest space that a file with content takes.
const BLOCK_BYTES: u64 = 4096;

/// Amount of a file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Room {
    /// Number of bytes.
    pub bytes: u64,
    /// Number of inodes.
    pub inodes: u64,
}

/// How far a write may go.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(clippy::enum_variant_names, reason = "each names its place beside the reserve")]
pub enum Reach {
    /// Up to twice the reserve. This is for the parts of uploads, to which no kept cut or version gives way.
    BeforeReserve,
    /// Up to the reserve. This is for new data.
    ToReserve,
    /// Into the first half of the reserve. This is for data that was promised already.
    IntoReserve,
}

/// Admission of writes to the file system of one folder.
#[derive(Debug)]
pub struct Reserve {
    dir: Dir,
    /// Time and result of the last look. A file system that does not answer refuses nothing.
    seen: Cell<Option<(Nanos, Option<Space>)>>,
    looks: Cell<u64>,
    /// Number of the looks that were to show every change, which takes a commit on btrfs.
    full_looks: Cell<u64>,
    looking: Semaphore,
    /// Room of the grants that exist.
    granted: Cell<Room>,
    /// Room that was used, and that the last look may not show.
    used: Cell<Room>,
    /// Whether the file system shows changes only after a commit.
    is_late: Cell<bool>,
    committed_at: Cell<Option<Nanos>>,
}

/// Room for one write. Keep the value until the file system has allocated the room.
#[derive(Debug)]
pub struct Grant<'a>(&'a Reserve, Room);

impl Room {
    /// Returns the room of one new file.
    #[must_use]
    pub fn of_file(bytes: u64) -> Self {
        Self { bytes: bytes.next_multiple_of(BLOCK_BYTES), inodes: 1 }
    }

    /// Returns the room of further bytes in a file.
    #[must_use]
    pub fn of_bytes(bytes: u64) -> Self {
        Self { bytes, inodes: 0 }
    }

    /// Returns the sum of two amounts.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            inodes: self.inodes.saturating_add(other.inodes),
        }
    }

    /// Returns what is left without another amount.
    #[must_use]
    pub fn less(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(other.bytes),
            inodes: self.inodes.saturating_sub(other.inodes),
        }
    }

    /// Returns the smaller bytes and the fewer inodes of two amounts.
    pub(crate) fn least(self, other: Self) -> Self {
        self.less(self.less(other))
    }

    /// Returns the larger bytes and the more inodes of two amounts.
    pub(crate) fn most(self, other: Self) -> Self {
        self.plus(other.less(self))
    }

    fn part(self, divisor: u64) -> Self {
        Self { bytes: self.bytes / divisor, inodes: self.inodes / divisor }
    }

    fn holds(self, other: Self) -> bool {
        self.bytes >= other.bytes && self.inodes >= other.inodes
    }
}

impl Space {
    /// Returns the reserve of the file system.
    #[must_use]
    pub fn reserve(self) -> Room {
        let bytes = (self.total / BYTES_PART).clamp(BYTES_MIN, BYTES_MAX);
        Room { bytes, inodes: (self.inodes / INODES_PART).min(INODES_MAX) }
    }

    /// Returns what a write may take.
    #[must_use]
    pub fn room(self, reach: Reach) -> Room {
        let kept = match reach {
            _ if broken::is(Broken::ReserveIgnored) => Room::default(),
            Reach::BeforeReserve => self.left_by_parts(),
            Reach::ToReserve => self.reserve(),
            Reach::IntoReserve => self.reserve().part(2),
        };
        self.free().less(kept)
    }

    /// Returns what has to be freed, so that the reserve is well out of reach.
    #[must_use]
    pub fn lack(self) -> Room {
        self.reserve().plus(MARGIN).plus(MARGIN).less(self.free())
    }

    /// Returns the room that the parts of uploads leave free. Kept data goes a whole reserve later, so that the growth
    /// of the logs does not cost it.
    pub(crate) fn left_by_parts(self) -> Room {
        self.reserve().plus(self.reserve()).plus(MARGIN).plus(MARGIN)
    }

    /// Returns a share of the file system. A file system that tells no size, or no inodes, has a share of 0.
    #[must_use]
    pub fn share(self, percent: u8) -> Room {
        let of = |total: u64| total / 100 * u64::from(percent.min(100));
        Room { bytes: of(self.total), inodes: of(self.inodes) }
    }

    /// Returns the room that is free for this process.
    #[must_use]
    pub fn free(self) -> Room {
        Room { bytes: self.available, inodes: if self.inodes == 0 { u64::MAX } else { self.free_inodes } }
    }
}

impl Reserve {
    /// Time for which a look counts.
    pub const LOOK_LASTS: Nanos = Nanos::SECOND;

    /// Returns the admission for a folder's file system.
    #[must_use]
    pub fn on(dir: Dir) -> Self {
        let (seen, looks, full_looks, granted, used, is_late, committed_at) = Default::default();
        Self {
            dir,
            seen,
            looks,
            full_looks,
            looking: Semaphore::new(1),
            granted,
            used,
            is_late,
            committed_at,
        }
    }

    /// Grants room, or returns `None` if a new look shows that there is none.
    pub async fn grant(&self, need: Room, reach: Reach) -> Option<Grant<'_>> {
        if self.is_look_due(need)
            || self.is_commit_due(need, reach)
            || (reach == Reach::BeforeReserve && !self.has_room(need, reach))
        {
            Box::pin(self.look(need, reach)).await;
        }
        self.has_room(need, reach).then(|| {
            self.granted.set(self.granted.get().plus(need));
            Grant(self, need)
        })
    }

    /// Returns the space of the file system for a decision, without the room that is granted. Returns `None` if the
    /// file system tells none.
    ///
    /// `is_short` tells whether a figure would make the caller refuse or give up data. Such a figure has every write
    /// and every removal so far. That takes a commit on btrfs, so it should be false if the caller cannot act.
    pub async fn space(&self, is_short: impl Fn(Space) -> bool) -> Option<Space> {
        self.look_if_due().await;
        if is_short(self.ungranted()?) {
            let before = self.full_looks.get();
            self.looking.room().await;
            let _turn = self.looking.take();
            // Callers that wait at the same time share a look that has begun after their calls.
            if self.full_looks.get() == before {
                self.full_looks.set(before + 1);
                Box::pin(self.read(self.is_late.get())).await;
            }
        }
        self.ungranted()
    }

    /// Returns whether there is room, as far as the last look tells.
    #[must_use]
    pub fn has_room(&self, need: Room, reach: Reach) -> bool {
        self.room(reach).is_none_or(|room| room.holds(need.plus(self.granted.get()).plus(self.used.get())))
    }

    /// Counts room that a write takes without a grant.
    pub fn count(&self, room: Room) {
        self.used.set(self.used.get().plus(room));
    }

    /// Returns whether new data has to wait, as far as the last look tells.
    #[must_use]
    pub fn is_reached(&self) -> bool {
        self.room(Reach::ToReserve).is_some_and(|room| !room.holds(MARGIN.plus(self.used.get())))
    }

    /// Looks at the file system, unless the last look still counts.
    pub async fn look_if_due(&self) {
        if self.is_look_due(Room::default()) {
            Box::pin(self.look(Room::default(), Reach::ToReserve)).await;
        }
    }

    fn ungranted(&self) -> Option<Space> {
        let space = self.seen.get()?.1?;
        let taken = self.granted.get().plus(self.used.get());
        let available = space.available.saturating_sub(taken.bytes);
        Some(Space { available, free_inodes: space.free_inodes.saturating_sub(taken.inodes), ..space })
    }

    fn room(&self, reach: Reach) -> Option<Room> {
        Some(self.seen.get()?.1?.room(reach))
    }

    fn is_look_due(&self, need: Room) -> bool {
        let unseen = need.plus(self.granted.get()).plus(self.used.get()).plus(MARGIN.part(UNSEEN_PART));
        self.seen.get().is_none_or(|(at, _)| Core::current().now().since(at) >= Self::LOOK_LASTS)
            || self.room(Reach::ToReserve).is_some_and(|room| !room.part(UNSEEN_PART).holds(unseen))
    }

    /// Returns whether changes that do not show yet could decide about a write.
    fn is_commit_due(&self, need: Room, reach: Reach) -> bool {
        let used = self.used.get();
        let unseen = need.plus(self.granted.get()).plus(used).plus(MARGIN.part(UNCOMMITTED_PART));
        let is_recent = |at| Core::current().now().since(at) < Self::LOOK_LASTS;
        self.is_late.get()
            && self.room(reach).is_some_and(|room| !room.part(UNCOMMITTED_PART).holds(unseen))
            && (used != Room::default() || !self.committed_at.get().is_some_and(is_recent))
    }

    /// Waits for a look that has begun after the call. Callers that wait at the same time share it.
    async fn look(&self, need: Room, reach: Reach) {
        let before = self.looks.get();
        self.looking.room().await;
        let _turn = self.looking.take();
        if self.looks.get() == before {
            self.looks.set(before + 1);
            self.read(false).await;
        }
        if self.is_commit_due(need, reach) {
            self.read(true).await;
        }
    }

    /// Reads the figures of the file system. The caller has the turn.
    async fn read(&self, commits: bool) {
        let used = self.used.get();
        let found = self.dir.look_at_space(commits).await.ok();
        let now = Core::current().now();
        if found.is_some_and(|(_, is_late)| is_late) {
            self.is_late.set(true);
        } else {
            self.used.set(self.used.get().less(used));
            self.committed_at.set(Some(now));
        }
        // Some file systems in user space give no size.
        self.seen.set(Some((now, found.map(|(space, _)| space).filter(|space| space.total > 0))));
    }
}

impl Drop for Grant<'_> {
    fn drop(&mut self) {
        self.0.granted.set(self.0.granted.get().less(self.1));
        self.0.count(self.1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_reserve_grows_with_the_disk_within_its_limits_and_half_of_it_stays_for_the_log() {
        for (total, reserve) in [(60, 4), (6400, 100), (1 << 30, 1024)] {
            let space = Space { total: total * MIB, available: reserve * MIB, inodes: 0, free_inodes: 0 };
            assert_eq!(space.room(Reach::ToReserve), Room { bytes: 0, inodes: u64::MAX });
            assert_eq!(space.room(Reach::IntoReserve).bytes, reserve * MIB / 2);
            assert_eq!(space.lack(), Room::of_bytes(2 * MIB));
        }
    }

    #[test]
    fn inodes_have_a_reserve_of_their_own() {
        let space = Space { total: 1 << 40, available: 1 << 40, inodes: 1600, free_inodes: 90 };
        assert_eq!(space.room(Reach::ToReserve).inodes, 0);
        assert_eq!(space.room(Reach::IntoReserve).inodes, 40);
        assert_eq!(space.lack(), Room { bytes: 0, inodes: 26 });
    }
}
