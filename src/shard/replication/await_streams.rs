//! Delays the fetch of a new object while its stream may still arrive. An entry names only the root, and may overtake
//! the bytes of its stream or its opening. So the length is the only hint, and a wrong guess costs only time.

use std::rc::Rc;

use super::state::Replication;
use crate::base::config::Work;
use crate::base::ids::{Digest, Nanos, SegmentId};
use crate::store::segment::{Arrival, Want};
use crate::uring::{Core, Priority, sleep, timeout};

/// Time after its entry in which a stream is expected to open.
const OPENS_WITHIN: Nanos = Nanos::from_millis(100);
/// Time without a write after which a stream is not waited for, and the whole wait for one that still gets bytes. A
/// proposer cuts a trailing stream earlier, so a longer one is that of another client.
const SILENCE_MAX: Nanos = Nanos::from_secs(3);
/// Longest wait for a join or a flush, which go at the pace of this disk.
const WAIT_MAX: Nanos = Nanos::from_secs(30);
/// Interval of the looks at the objects that wait.
const LOOK: Nanos = Nanos::from_millis(25);

impl Replication {
    /// Lets the objects without a source try a draft that a stream has finished.
    pub(super) fn offer_draft(&self, root: Digest) {
        if let Some((driver, content)) = self.driver().zip(self.awaited.borrow().contents.get(&root)) {
            // A fetch in progress may be landing, and has to report that.
            let is_queued = |id: &SegmentId| {
                !self.is_repairing(*id)
                    && driver.with_plan(|plan| plan.contains(*id) && plan.source_of(*id).is_none())
            };
            content.sourceless.iter().copied().filter(is_queued).for_each(|id| driver.forget(id));
        }
        self.awaited.borrow_mut().offer(root);
        self.begin_objects();
    }

    /// Has an object without a source fetched later, unless a draft comes. Returns false if no stream is expected.
    pub(super) fn await_stream(self: &Rc<Self>, id: SegmentId) -> bool {
        if !self.may_be_streamed(id) {
            return false;
        }
        let mut streaming = self.streaming.borrow_mut();
        if streaming.is_empty() {
            self.replica.spawn(Priority::Bulk, Rc::clone(self).fetch_unstreamed());
        }
        streaming.entry(id).or_insert_with(|| Core::current().now());
        true
    }

    /// Waits a moment for a busy stream of an object's length. An older file with equal content would be read again.
    pub(super) async fn prefer_stream(&self, want: &Want) {
        let store = &self.replica.store;
        let start = Core::current().now();
        let is_busy = |one: &Arrival| {
            one.expected_bytes == Some(want.len)
                && one.began <= start
                && one.progressed.is_none_or(|at| at.plus(OPENS_WITHIN) > start)
        };
        let is_over = || {
            (store.drafts.has_unused_draft(want.root) || !store.drafts.arrivals().iter().any(is_busy))
                .then_some(())
        };
        if is_over().is_none() && self.may_be_streamed(want.id) && store.inventory.may_have_content(want.root)
        {
            let _either = timeout(OPENS_WITHIN, store.drafts.drafts_changed().until(is_over)).await;
        }
    }

    fn may_be_streamed(&self, id: SegmentId) -> bool {
        self.installed().lacks_by_entry(id) && self.work_of_applied() == Work::Live
    }

    async fn fetch_unstreamed(self: Rc<Self>) {
        while !self.streaming.borrow().is_empty() && !self.replica.is_stopped() {
            sleep(LOOK).await;
            let now = Core::current().now();
            let arrivals = self.replica.store.drafts.arrivals();
            let state = self.replica.manifest();
            self.streaming.borrow_mut().retain(|id, since| {
                let entry =
                    state.entry(id).filter(|entry| self.awaited.borrow().is_sourceless(*id, entry.root));
                let Some(entry) = entry else { return false };
                let waits = may_arrive(entry.bytes, *since, now, &arrivals);
                if !waits {
                    self.fetch_from_others(entry, self.work_of_applied());
                }
                waits
            });
        }
    }
}

/// Returns whether a stream may still bring an object of this length, which has waited from `since` on.
fn may_arrive(bytes: u64, since: Nanos, now: Nanos, arrivals: &[Arrival]) -> bool {
    let opened_by = since.plus(OPENS_WITHIN);
    let may_bring = |one: &Arrival| {
        one.began <= opened_by
            && one.expected_bytes.is_none_or(|expected| expected == bytes)
            && one.progressed.is_none_or(|at| now.since(at) < SILENCE_MAX)
            && now.since(since) < if one.is_join || one.progressed.is_none() { WAIT_MAX } else { SILENCE_MAX }
    };
    now < opened_by || arrivals.iter().any(may_bring)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_waits_only_for_an_early_stream_that_moves_and_may_have_its_length() {
        // Each case has the stream's length, whether it joins, its opening, its last write, and the end of the wait.
        let cases = [
            (Some(8), false, 0, u64::MAX, 100),
            (Some(7), false, 101, u64::MAX, 100),
            (Some(7), false, 0, u64::MAX, 3000),
            (None, false, 0, u64::MAX, 3000),
            (Some(7), true, 100, 500, 3500),
            (Some(7), true, 0, u64::MAX, 30_000),
        ];
        for (expected_bytes, is_join, began, last, end) in cases {
            let waits = |now: u64| {
                let progressed = Some(Nanos::from_millis(now.min(last)));
                let arrival =
                    Arrival { expected_bytes, is_join, began: Nanos::from_millis(began), progressed };
                may_arrive(7, Nanos(0), Nanos::from_millis(now), &[arrival])
            };
            assert!(waits(end - 1) && !waits(end), "{expected_bytes:?} from {began} to {last}");
        }
    }
}
