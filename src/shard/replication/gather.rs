//! Lets the landings of new objects wait for each other, so that they share their flushes. Their content is durable
//! meanwhile, in a draft or in the log. Whoever waits for a landing ends that wait.

use std::cell::Cell;

use super::state::Replication;
use crate::base::config::Work;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::types::change::Durability;
use crate::state::manifest::Entry;
use crate::uring::{Notify, timeout};

/// Longest wait of a landing for others.
pub(super) const GATHER_MAX: Nanos = Nanos::from_millis(50);
/// Time that a stop or a look-up gives a gathered object to land.
const LANDED_WITHIN: Nanos = Nanos::from_millis(500);

/// Range of the log whose objects wait.
#[derive(Default)]
pub(super) struct Gathering {
    /// Index up to which no landing waits.
    due_to: Cell<LogIndex>,
    /// Index of the last applied entry with a missing segment.
    newest: Cell<LogIndex>,
    raised: Notify,
    /// Numbers of the tasks that wait for landings on this node, and on all members.
    here: Cell<usize>,
    everywhere: Cell<usize>,
}

/// Wait for landings. No landing gathers while the value exists.
pub(crate) struct Impatience<'a>(&'a Cell<usize>);

impl Drop for Impatience<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl Replication {
    /// Lets objects land at once on this node, until the result is dropped.
    #[must_use]
    pub(crate) fn hurry_here(&self) -> Impatience<'_> {
        self.begin_impatience(&self.gathering.here)
    }

    /// Does the same on all members. The announcements of this node ask them for it.
    #[must_use]
    pub(crate) fn hurry_everywhere(&self) -> Impatience<'_> {
        if !self.is_impatient() {
            self.replica.changed.notify();
            self.hidden_landed.notify();
        }
        self.begin_impatience(&self.gathering.everywhere)
    }

    /// Hurries all members if one of these segments is an object that lacks this durability.
    #[must_use]
    pub(crate) fn hurry_for(&self, ids: &[SegmentId], durability: Durability) -> Option<Impatience<'_>> {
        let is_object = |id| self.replica.manifest().entry(id).is_none_or(|entry| entry.is_object());
        (ids.iter().any(is_object) && !self.has_reached(durability, ids)).then(|| self.hurry_everywhere())
    }

    /// Ends the wait of the objects that gather now, and of those up to an index that are yet to be applied.
    pub(crate) fn end_gathering(&self, to: LogIndex) {
        let Gathering { due_to, newest, raised, .. } = &self.gathering;
        let to = to.max(newest.get());
        if to > due_to.get() {
            due_to.set(to);
            raised.notify();
        }
    }

    /// Lands an object that gathers, and waits a moment for its file.
    pub(crate) async fn land_gathered(&self, entry: &Entry) {
        let id = entry.id;
        let is_new = entry.is_object() && self.installed().lacks_by_entry(id);
        if is_new && self.is_near(entry) && self.absence(id).is_none() {
            self.end_gathering(id.index);
            let has_landed = || (!self.lacks(id)).then_some(());
            let _either = timeout(LANDED_WITHIN, self.replica.changed.until(has_landed)).await;
        }
    }

    /// Lands the objects that gather and removes their drafts, so that the directory of a stopped node has them.
    pub(crate) async fn land_before_stop(&self) {
        if self.driver().is_none() || self.replica.is_stopped() {
            return;
        }
        let newest = self.gathering.newest.get();
        let _impatience = self.hurry_here();
        self.hurry_links();
        let has_landed = || {
            let awaited = self.awaited.borrow();
            let inline = self.inline.borrow();
            let links = self.linking.queue.borrow();
            let rounds = inline.fresh_after(None).chain(links.fresh_after(None));
            let queued = awaited.applied.iter().chain(&awaited.active).copied().chain(rounds);
            let mut waiting = queued.filter(|id| self.lacks(*id)).chain(self.first_to_rescue());
            waiting.all(|id| id.index > newest).then_some(())
        };
        let land = async {
            self.replica.changed.until(has_landed).await;
            self.remove_free_drafts().await;
        };
        let _left_to_the_next_start = timeout(LANDED_WITHIN, Box::pin(land)).await;
    }

    /// Notes a missing segment of an applied entry. An engine may wait for the watermark to pass its own file.
    pub(super) fn note_for_gathering(&self, entry: &Entry) {
        let Gathering { newest, here, everywhere, .. } = &self.gathering;
        newest.set(entry.id.index);
        let may_wait =
            entry.is_object() && here.get() + everywhere.get() == 0 && self.work_of_applied() == Work::Live;
        if !may_wait {
            self.end_gathering(entry.id.index);
        }
    }

    /// Waits until the landing of a segment is due.
    pub(super) async fn gather(&self, id: SegmentId) {
        let is_due = || (!self.is_gathered(id)).then_some(());
        if timeout(GATHER_MAX, self.gathering.raised.until(is_due)).await.is_err() {
            self.end_gathering(id.index);
        }
    }

    pub(super) fn is_gathered(&self, id: SegmentId) -> bool {
        id.index > self.gathering.due_to.get() && id.index <= self.gathering.newest.get()
    }

    /// Returns whether this node asks the other members to land at once.
    pub(super) fn is_impatient(&self) -> bool {
        self.gathering.everywhere.get() > 0
    }

    fn begin_impatience<'a>(&self, count: &'a Cell<usize>) -> Impatience<'a> {
        self.end_gathering(LogIndex(0));
        count.set(count.get() + 1);
        Impatience(count)
    }
}
