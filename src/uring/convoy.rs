//! Lets files that were begun together reach their flush together. Otherwise they come a few at a time, and each few
//! take a flush of their own. A file never waits for one that has not been begun.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use crate::base::ids::Nanos;

use super::core::Core;
use super::task_channels::Notify;
use super::timer::deadline;

/// Bytes of a round. The next round is on its way while this one is flushed.
const ROUND_BYTES_MAX: u64 = 16 << 20;
/// Bytes that a smaller file counts as, so that a round has at most 512 files. A shared flush writes each
/// changed block of folders and inodes, and the next files change the same blocks.
const FILE_BYTES_MIN: u64 = ROUND_BYTES_MAX / 512;
/// Time without an arrival after which the files that wait go on, and the longest wait of all.
const QUIET: Nanos = Nanos::from_millis(50);
const PATIENCE: Nanos = Nanos::from_millis(250);

/// Files on their way to one step. A round takes members until it is full, or until the first one arrives.
#[derive(Default)]
pub(crate) struct Convoy(RefCell<Weak<Round>>);

#[derive(Default)]
struct Round {
    bytes: Cell<u64>,
    /// Members that have neither arrived nor left.
    coming: Cell<usize>,
    /// Times at which the first and the last of the waiting members have arrived.
    arrivals: Cell<Option<(Nanos, Nanos)>>,
    complete: Notify,
}

/// Place in a round. Dropping the value leaves the round.
pub(crate) struct Member(Rc<Round>);

impl Convoy {
    /// Adds one member for files of these sizes.
    pub(crate) fn join(&self, sizes: impl IntoIterator<Item = u64>) -> Member {
        let is_open =
            |round: &Rc<Round>| round.arrivals.get().is_none() && round.bytes.get() < ROUND_BYTES_MAX;
        let round = self.0.borrow().upgrade().filter(is_open).unwrap_or_default();
        self.0.replace(Rc::downgrade(&round));
        let bytes: u64 = sizes.into_iter().map(|bytes| bytes.max(FILE_BYTES_MIN)).sum();
        round.bytes.update(|others| others + bytes);
        round.coming.update(|coming| coming + 1);
        Member(round)
    }
}

impl Member {
    /// Waits for the other members of the round, as long as they keep coming.
    pub(crate) async fn arrive(self) {
        let round = Rc::clone(&self.0);
        let now = Core::current().now();
        let waiting = round.arrivals.get().filter(|arrivals| now < end_of(*arrivals));
        let first = waiting.map_or(now, |(first, _)| first);
        round.arrivals.set(Some((first, now)));
        drop(self);
        while round.coming.get() > 0
            && let Some(arrivals) = round.arrivals.get().filter(|(since, _)| *since == first)
            && Core::current().now() < end_of(arrivals)
        {
            let _either = deadline(end_of(arrivals), round.complete.notified()).await;
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.0.coming.update(|coming| coming - 1);
        if self.0.coming.get() == 0 {
            self.0.complete.notify();
        }
    }
}

/// Returns the time at which waiting members go on without the others.
fn end_of(arrivals: (Nanos, Nanos)) -> Nanos {
    arrivals.0.plus(PATIENCE).min(arrivals.1.plus(QUIET))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uring::test_ring::{core, settle};
    use crate::uring::{Priority, Task};

    fn arrive(core: &Core, member: Member) -> Task<()> {
        let task = core.spawn(Priority::Urgent, member.arrive());
        settle(core);
        task
    }

    #[test]
    fn a_member_waits_for_those_of_its_round_and_for_no_other() {
        let (core, ..) = core();
        let convoy = Convoy::default();
        assert!(arrive(&core, convoy.join([1])).is_ended(), "it is alone");
        let [first, second, third] = [1; 3].map(|bytes| convoy.join([bytes]));
        let first = arrive(&core, first);
        let _late = convoy.join([1]);
        let second = arrive(&core, second);
        assert!(!first.is_ended() && !second.is_ended());
        core.enter(|| drop(third));
        settle(&core);
        assert!(first.is_ended() && second.is_ended());
        let convoy = Convoy::default();
        let full = convoy.join([0; 512]);
        let _next = convoy.join([1]);
        assert!(arrive(&core, full).is_ended());
    }

    #[test]
    fn members_go_on_after_a_pause_and_in_any_case_after_the_patience() {
        for (step, waited) in [(60, 60), (40, 280)] {
            let (core, script, _) = core();
            let convoy = Convoy::default();
            let mut members = Vec::from_iter((0..20).map(|_| convoy.join([1]))).into_iter();
            let first = arrive(&core, members.next().expect("there are twenty"));
            let mut millis = 0;
            while !first.is_ended() {
                millis += step;
                script.borrow_mut().now = Nanos::from_millis(millis);
                assert!(!arrive(&core, members.next().expect("it ends earlier")).is_ended());
            }
            assert_eq!(millis, waited);
        }
    }
}
