//! Looks at this node's disk, makes its budget for the past, and tells the disk's other shards what this one takes.

use std::rc::Rc;

use super::budget::{Budget, Disk};
use super::state::{Buckets, Leaving};
use super::surplus::yielding;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::problems::{Problem, ProblemKind};
use crate::state::manifest::State;
use crate::store::segment::PastUse;
use crate::uring::{Core, Room};

/// Interval of the reviews, and that while the disk is short of room.
const LOOK: Nanos = Nanos::SECOND;
const PRESSED_LOOK: Nanos = Nanos::from_millis(100);
/// Time in which a tick follows a budget of the majority. After it, this node is alone with its lack.
const OUTVOTED_AFTER: Nanos = Nanos::from_secs(2);
/// Longest time for which forgotten versions count as free. A reader may keep their files.
const LEAVING_MAX: Nanos = Nanos::from_secs(10);
/// Time within which the entries that forget versions share one record.
const LEAVING_TOGETHER: Nanos = Nanos::from_millis(100);

impl Buckets {
    /// Tells the other shards of the disk what this one takes.
    pub(crate) fn post(&self, state: &State) {
        let used = self.past_use(state);
        // No write of this node waits for a past that the other voters afford.
        let posted = if self.stays_outvoted() { PastUse { yielding: Room::default(), ..used } } else { used };
        if !self.replica.is_stopped() {
            self.replica.past_seat.post(posted);
        }
    }

    /// Counts the room of files as free until they are gone. Otherwise each review would see the same lack again.
    pub(super) fn note_leaving(&self, ids: impl Iterator<Item = SegmentId>, room: Room) {
        let now = Core::current().now();
        let mut leaving = self.leaving.borrow_mut();
        match leaving.back_mut().filter(|recent| now.since(recent.since) < LEAVING_TOGETHER) {
            Some(recent) => {
                recent.ids.extend(ids);
                recent.room = recent.room.plus(room);
            }
            None => leaving.push_back(Leaving { ids: ids.collect(), room, since: now }),
        }
    }

    pub(super) async fn review_forever(self: Rc<Self>) {
        let outvoted = self.replica.problems.reporter();
        loop {
            // Quick looks bring an outvoted node no room, and each costs a commit on btrfs.
            let is_pressed = self.replica.has_new_formats() && self.review().await && !self.stays_outvoted();
            outvoted.set(self.outvoted_problem());
            if self.replica.stops_within(if is_pressed { PRESSED_LOOK } else { LOOK }).await {
                return;
            }
        }
    }

    /// Makes the budget of this node. Returns whether the disk waits for room from the past.
    async fn review(&self) -> bool {
        let replica = &self.replica;
        let now = Core::current().now();
        let had_leaving = !self.leaving.borrow().is_empty();
        self.drop_left(now);
        self.voices.borrow_mut().review(&replica.members(), now);
        // These figures precede the look. A file that goes meanwhile counts twice, and never not at all.
        let others = replica.past_seat.others();
        let disk = Disk {
            rules: &self.rules,
            own: self.past_use(&replica.manifest()),
            others: &others,
            wanted: replica.past_seat.wanted(),
            stored: self.table.borrow().stored,
            below_peak: replica.manifest().below_live_peak(),
        };
        let can_act = had_leaving || replica.past_seat.yielding() != Room::default();
        let was_reached = replica.is_reserve_reached();
        let space = replica.reserves.files.space(|space| can_act && disk.is_short(space)).await;
        let budget = disk.budget(space);
        let lacks = |budget: Budget| disk.own.yielding.less(budget.affords) != Room::default();
        let is_outvoted = lacks(budget) && !self.agreed_budget().is_some_and(lacks);
        self.outvoted_since.set(is_outvoted.then(|| self.outvoted_since.get().unwrap_or(now)));
        if self.own_budget.replace(Some(budget)) != Some(budget)
            || was_reached != replica.is_reserve_reached()
        {
            replica.changed.notify();
        }
        self.post(&replica.manifest());
        self.budgeted.notify();
        let is_near = |space| disk.is_short(space) || disk.own.leaving != Room::default();
        replica.past_seat.yielding() != Room::default() && space.is_some_and(is_near)
    }

    /// Stops counting the room of files that are gone. A file is not held from the start of its removal on, which
    /// takes seconds if it is large. The inventory knows it until the end.
    fn drop_left(&self, now: Nanos) {
        self.leaving.borrow_mut().retain_mut(|one| {
            while one.ids.pop_if(|id| self.replica.store.inventory.root_of(*id).is_none()).is_some() {}
            now.since(one.since) < LEAVING_MAX && !one.ids.is_empty()
        });
    }

    /// Returns what the shard takes on a disk.
    pub(crate) fn past_use(&self, state: &State) -> PastUse {
        let table = self.table.borrow();
        let yielding = yielding(state, &table);
        self.yielding.set(yielding);
        let pasts = table.pasts.values().fold(Room::default(), |sum, past| sum.plus(*past));
        PastUse {
            firm_bytes: state.live_bytes().saturating_add(pasts.less(yielding).bytes),
            yielding,
            beyond_peak: yielding.inodes.saturating_sub(state.below_live_peak()),
            leaving: self.leaving.borrow().iter().fold(Room::default(), |sum, one| sum.plus(one.room)),
        }
    }

    fn stays_outvoted(&self) -> bool {
        self.outvoted_since.get().is_some_and(|since| Core::current().now().since(since) >= OUTVOTED_AFTER)
            && !broken::is(Broken::OutvotedNodeHurries)
    }

    /// Returns the problem of a node that is to keep nothing, and has to keep what the other voters do.
    fn outvoted_problem(&self) -> Option<Problem> {
        (self.rules.keep.is_zero() && self.stays_outvoted()).then(|| {
            let what = "this node keeps old versions of buckets although its trash.keep_seconds is 0, because a \
                        majority of the shard's nodes keeps them";
            let remedy = "give all nodes the same trash.keep_seconds, or give the buckets `--keep off`";
            Problem::new(ProblemKind::TrashFailing, what, remedy).in_shard(self.replica.id)
        })
    }
}
