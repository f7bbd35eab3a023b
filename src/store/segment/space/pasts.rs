//! Room that the buckets' pasts take on the disks of a node. Only a node knows all shards of a disk, so each shard
//! posts its figures here, and reads those of the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, ShardId};
use crate::uring::{Core, Room};

/// Time for which a write that lacks room counts after its last attempt.
const WANTED_FOR: Nanos = Nanos::SECOND;
/// Time in which the looks at a disk, and the announcements of the other nodes, show room that a past has freed.
const SHOWS_WITHIN: Nanos = Nanos::from_millis(1500);

/// Figures of all open shards of a node. Clones are the same table, on any thread.
#[derive(Clone, Debug, Default)]
pub struct PastBoard(Arc<Mutex<BTreeMap<ShardId, Row>>>);

/// Place of one shard on the board. The shard leaves the board with this value.
#[derive(Debug)]
pub(crate) struct PastSeat {
    board: PastBoard,
    shard: ShardId,
    device: u64,
}

/// Figures of one shard. A version counts as an inode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct PastUse {
    /// Bytes that do not give way: live segments, and versions under a promise or a hold.
    pub(crate) firm_bytes: u64,
    /// Versions that give way to a write.
    pub(crate) yielding: Room,
    /// Number of these beyond the shard's peak of live entries.
    pub(crate) beyond_peak: u64,
    /// Versions that are forgotten, and whose files are still there.
    pub(crate) leaving: Room,
}

#[derive(Debug, Default)]
struct Row {
    device: u64,
    used: PastUse,
    /// Room of the largest write that waits, and the time at which that ends.
    wanted: (Room, Nanos),
    /// Time until which freed room may not show.
    shows_at: Nanos,
}

impl PastBoard {
    /// Returns the bytes that the pasts on a file system would free for a write.
    pub(crate) fn yielding_bytes_on(&self, device: u64) -> u64 {
        let rows = self.0.lock();
        rows.values().filter(|row| row.device == device).map(|row| row.used.yielding.bytes).sum()
    }

    /// Returns the place of a shard whose files are on this file system.
    pub(crate) fn seat(&self, shard: ShardId, device: u64) -> PastSeat {
        PastSeat { board: self.clone(), shard, device }
    }
}

impl PastSeat {
    /// Replaces the figures of the shard.
    pub(crate) fn post(&self, used: PastUse) {
        let mut rows = self.board.0.lock();
        let row = rows.entry(self.shard).or_default();
        if row.used.leaving != Room::default() {
            row.shows_at = Core::current().now().plus(SHOWS_WITHIN);
        }
        (row.device, row.used) = (self.device, used);
    }

    /// Removes the figures of a shard that has stopped, and forgets nothing any more.
    pub(crate) fn leave(&self) {
        self.board.0.lock().remove(&self.shard);
    }

    /// Asks the pasts of the file system for the room of a write.
    pub(crate) fn want(&self, room: Room) {
        let now = Core::current().now();
        if let Some(row) = self.board.0.lock().get_mut(&self.shard) {
            let others = if now < row.wanted.1 { row.wanted.0 } else { Room::default() };
            row.wanted = (room.most(others), now.plus(WANTED_FOR));
        }
    }

    /// Returns the room that writes wait for on the file system.
    pub(crate) fn wanted(&self) -> Room {
        let now = Core::current().now();
        self.sum(|row| if now < row.wanted.1 { row.wanted.0 } else { Room::default() })
    }

    /// Returns the room that the pasts of the file system would free for a write, or are freeing.
    pub(crate) fn yielding(&self) -> Room {
        self.sum(|row| row.used.yielding.plus(row.used.leaving))
    }

    /// Returns whether a write that lacks room may get some from the pasts of the file system.
    pub(crate) fn gives_way(&self) -> bool {
        if broken::is(Broken::PastUnawaited) {
            return false;
        }
        let now = Core::current().now();
        let is_unshown = |row: &Row| row.device == self.device && now < row.shows_at;
        self.yielding() != Room::default() || self.board.0.lock().values().any(is_unshown)
    }

    /// Returns the figures of the other shards of the file system.
    pub(crate) fn others(&self) -> Vec<PastUse> {
        let rows = self.board.0.lock();
        let others = rows.iter().filter(|(shard, row)| **shard != self.shard && row.device == self.device);
        others.map(|(_, row)| row.used).collect()
    }

    fn sum(&self, of: impl Fn(&Row) -> Room) -> Room {
        let rows = self.board.0.lock();
        rows.values().filter(|row| row.device == self.device).map(of).fold(Room::default(), Room::plus)
    }
}
