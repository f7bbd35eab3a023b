//! Gives up files that are kept for readers: when they are too many or too old, and when the disk is full. The oldest
//! reader ends first, and then the limit is checked again.

use std::rc::Rc;

use super::state::{Readers, Shortage};
use super::versions::ReadableVersions;
use crate::base::ids::Nanos;
use crate::base::limits::{KEPT_FOR_READERS_BYTES_MIN, KEPT_FOR_READERS_TIME};
use crate::uring::Core;

/// Time after the removal of files in which a refused file is tried again, and its last refusal stops counting.
const ROOM_SHOWS_WITHIN: Nanos = Nanos::from_secs(5);
const DISK_FULL: &str = "the disk is full";

impl Readers {
    /// Ends the oldest reader of removed files, because the disk is full. `review` goes on if that was too little.
    pub(crate) fn make_room(self: &Rc<Self>) {
        if self.shortage.get().is_none() {
            self.end_readers_for_room(1);
        }
    }

    /// Applies the limits of bytes and time to the readers on this node, and follows up on a full disk.
    pub(super) fn limit_kept(self: &Rc<Self>) {
        let now = Core::current().now();
        let excess = || {
            let versions = self.versions.borrow();
            self.excess(versions.bytes(), versions.oldest(), now)
        };
        while let Some(why) = excess() {
            self.give_up_oldest(why);
        }
        let Some(shortage) = self.shortage.get().filter(|shortage| now >= shortage.look_at) else { return };
        self.shortage.set(None);
        let keeps_any = self.kept_count() > 0 || self.oldest_lent().is_some();
        if keeps_any && self.replication.takes_no_data() {
            // With the doubling, many small readers do not keep the disk full for long.
            self.end_readers_for_room(shortage.freed_bytes.saturating_mul(2).max(1));
        }
    }

    /// Returns the limit that kept files exceed, if the oldest one is kept since this time.
    pub(super) fn excess(&self, bytes: u64, oldest: Option<Nanos>, now: Nanos) -> Option<&'static str> {
        if bytes > self.replica.manifest().bytes_total().max(KEPT_FOR_READERS_BYTES_MIN) {
            Some("they take more space than all segments of the manifest")
        } else if oldest.is_some_and(|at| now.since(at) > KEPT_FOR_READERS_TIME) {
            Some("the oldest was kept for an hour")
        } else {
            None
        }
    }

    /// Ends the oldest readers, until the files that they kept have so many bytes.
    fn end_readers_for_room(self: &Rc<Self>, bytes: u64) {
        let mut freed_bytes = 0;
        while freed_bytes < bytes {
            let here = self.versions.borrow().oldest();
            freed_bytes += match self.oldest_lent() {
                Some((since, id)) if here.is_none_or(|here| since < here) => self.give_up_lent(id, DISK_FULL),
                _ if here.is_some() => self.give_up_oldest(DISK_FULL),
                _ => break,
            };
        }
        let look_at = Core::current().now().plus(self.replication.delete_grace()).plus(ROOM_SHOWS_WITHIN);
        self.shortage.set(Some(Shortage { look_at, freed_bytes }));
    }

    fn give_up_oldest(self: &Rc<Self>, why: &str) -> u64 {
        self.give_up_by(why, ReadableVersions::give_up_oldest)
    }
}
