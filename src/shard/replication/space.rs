//! Whether the disks of a shard take new data: those of this node by their reserves, and those of the other voters by
//! their announcements.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::state::Replication;
use crate::base::ids::{Nanos, NodeId};
use crate::base::limits::INLINE_FILE_BYTES_MAX;
use crate::base::problems::{Problem, ProblemKind};
use crate::net::transfer::Driver;
use crate::shard::replica::FullDisks;
use crate::uring::{Core, Grant, Reach, Room};

/// Time for which a file that did not fit makes the node count as full. The file is tried again before that.
const REFUSAL_LASTS: Nanos = Nanos::from_secs(3);
/// Longest time in which a past gives way on a full disk, and the pause between two looks for that.
const PAST_GIVES_WAY: Nanos = Nanos::from_secs(6);
const PAST_LOOK: Nanos = Nanos::from_millis(50);

/// Room for the small contents of a batch, as files and in the log.
pub(crate) type Grants<'a> = (Option<Grant<'a>>, Grant<'a>);

impl Replication {
    /// Looks at the disks if that is due, and returns whether `lacks_space`.
    pub(crate) async fn look_at_space(&self) -> bool {
        self.replica.look_at_reserves().await;
        self.lacks_space()
    }

    /// Returns whether this node takes no new data, or too many other voters do not.
    pub(crate) fn lacks_space(&self) -> bool {
        self.replica.is_reserve_reached() || self.lacks_majority_with_space()
    }

    /// Returns the problem of a shard that refuses writes through every node, for lack of space.
    pub(crate) fn full_problem(&self, is_writer: impl FnOnce() -> bool) -> Option<Problem> {
        let is_full = self.takes_no_data();
        let what = match self.lacks_space_in_majority(is_full) {
            true => "no write is taken, because no majority of its nodes has space",
            false if !is_full || !is_writer() => return None,
            false if self.passes_puts_on() => "only puts are taken, because the disk of its writer is full",
            false => "no write is taken, because the disk of its writer is full",
        };
        let remedy = "add space on the full disks, or delete files; writes resume by themselves";
        Some(Problem::new(ProblemKind::ShardFull, what, remedy))
    }

    /// Returns whether this node tells the others that it is full. That is also so while one file does not fit.
    pub(crate) fn takes_no_data(&self) -> bool {
        let waits = || self.installed().missing().next().is_some();
        let is_refused = || Core::current().now() < self.refused_at.get().plus(REFUSAL_LASTS);
        self.replica.is_reserve_reached() || (self.is_full.get() && is_refused() && waits())
    }

    /// Returns whether other voters have announced a full disk, and the rest are no majority.
    pub(crate) fn lacks_majority_with_space(&self) -> bool {
        self.lacks_space_in_majority(false)
    }

    /// Returns whether this node or another one may have no room for a small part of an upload.
    pub(crate) fn lacks_room_for_parts(&self) -> bool {
        let is_other_full = |driver: &Rc<Driver>| {
            driver.with_sources(|all| {
                all.nodes().any(|node| all.announced(node).is_some_and(|told| told.is_full))
            })
        };
        !self.replica.reserves.files.has_room(Room::of_file(INLINE_FILE_BYTES_MAX), Reach::BeforeReserve)
            || self.driver().is_some_and(is_other_full)
    }

    /// Returns whether this node takes puts although it is full, because the other voters are a majority with room.
    /// Its log has to take their entries anyway.
    pub(crate) fn passes_puts_on(&self) -> bool {
        !self.lacks_space_in_majority(true)
    }

    fn lacks_space_in_majority(&self, is_own_full: bool) -> bool {
        let Some(driver) = self.driver() else { return false };
        driver.with_sources(|sources| {
            let is_full = |node: &NodeId| match *node == self.replica.node {
                true => is_own_full,
                false => sources.announced(*node).is_some_and(|told| told.is_full),
            };
            if !is_own_full && !sources.nodes().any(|node| is_full(&node)) {
                return false;
            }
            // A voter that is down takes nothing either, and the full one would have to log every put.
            let heard = Vec::from_iter(
                self.replica.transport.connections().into_iter().filter_map(|one| one.peer.node),
            );
            let takes =
                |node: &&NodeId| (**node == self.replica.node || heard.contains(node)) && !is_full(node);
            let lacks = |set: &BTreeSet<NodeId>| {
                set.iter().any(is_full) && set.iter().filter(takes).count() <= set.len() / 2
            };
            self.replica.group().voter_sets().iter().any(lacks)
        })
    }

    /// Waits while a disk is full, and a past is about to give way.
    async fn wait_for_past(&self, until: Nanos) {
        while self.lacks_space() && self.replica.past_seat.gives_way() && Core::current().now() < until {
            if self.replica.stops_within(PAST_LOOK).await {
                return;
            }
            self.replica.look_at_reserves().await;
        }
    }

    /// Grants room for the files of a batch, of which the log carries so many bytes.
    pub(crate) async fn admit_puts(&self, files: Room, logged: u64) -> Result<Grants<'_>, FullDisks> {
        let until = Core::current().now().plus(PAST_GIVES_WAY);
        if self.lacks_space() {
            Box::pin(self.wait_for_past(until)).await;
        }
        // These files are committed, and will take their room.
        let waiting = self.waiting_in_log() as u64;
        let waiting = Room { bytes: waiting * INLINE_FILE_BYTES_MAX, inodes: waiting };
        // The log may be on the same file system.
        let files = files.plus(Room::of_bytes(logged));
        let own = || {
            self.replica.changed.notify();
            FullDisks::Own
        };
        let for_files = self.replica.store.space.grant(files, Reach::ToReserve).await.map_err(|_| own())?;
        if !self.replica.reserves.files.has_room(waiting, Reach::IntoReserve) {
            self.replica.reserves.files.look_if_due().await;
            self.replica
                .reserves
                .files
                .has_room(waiting, Reach::IntoReserve)
                .then_some(())
                .ok_or_else(own)?;
        }
        let for_log = self
            .replica
            .reserves
            .log
            .grant(Room::of_bytes(logged), Reach::ToReserve)
            .await
            .ok_or_else(own)?;
        // The announcements may have come meanwhile, because the put's own stream has filled the disks.
        if self.lacks_majority_with_space() {
            Box::pin(self.wait_for_past(until)).await;
        }
        match self.lacks_majority_with_space() {
            true => Err(FullDisks::Others),
            false => Ok((for_files, for_log)),
        }
    }
}
