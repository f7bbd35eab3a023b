//! Write scheduler of one device (decision D13). Writes of the Raft log go first. The depth is the number of bulk
//! writes that run at the same time. It is the smallest one that keeps their throughput.
//!
//! - An urgent write is always admitted at once.
//! - A bulk write starts when the depth allows it, all bulk writes before it have started, and no urgent write runs.
//! - A bulk write waits for urgent ones for at most `BULK_PATIENCE`, so that endless commits do not starve it.
//!
//! Two searches find the depth while writes run. `depth_beside_log.rs` serves a device that has seen an urgent write
//! recently. Without one for `BULK_ALONE_AFTER`, no flush would suffer from a deeper queue, and `depth_without_log.rs`
//! finds the fastest depth.
//!
//! All cores of the process share the device, and so they share its scheduler. Beside mailboxes, cores share little
//! else.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::{Mutex, MutexGuard};

use super::core::Core;
use super::depth_beside_log::ContendedDepth;
use super::depth_without_log::IdleDepth;
use super::timer::sleep_until;
use crate::base::ids::Nanos;
use crate::base::limits::{BULK_ALONE_AFTER, BULK_PATIENCE};

/// Write scheduler of one device. Clones refer to the same one, on any core.
#[derive(Clone)]
pub struct WriteScheduler(Arc<Mutex<Admission>>);

/// Permit of an urgent write: the write and the flush of the log. The write counts as running until the permit is
/// dropped.
#[must_use = "the write is urgent only while its permit lives"]
pub struct Urgent(WriteScheduler);

/// Permit of a bulk write, or of several small ones that together are at most one chunk. The write counts as running
/// until the permit is dropped.
#[must_use = "the place is held only while the permit lives"]
pub struct Bulk {
    scheduler: WriteScheduler,
    bytes: u64,
}

/// State and counters of a scheduler.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WriteSchedulerFigures {
    /// Number of bulk writes that may run at the same time now.
    pub depth: usize,
    /// Number of bulk writes that run now.
    pub bulk: usize,
    /// Number of urgent writes that run now.
    pub urgent: usize,
    /// Number of bulk writes that wait now.
    pub waiting: usize,
    /// Number of bulk writes that started beside an urgent one, after waiting for `BULK_PATIENCE`.
    pub impatient: u64,
}

struct Admission {
    /// Search for the depth while urgent writes occur.
    climb: ContendedDepth,
    /// Search for the depth while only bulk writes occur.
    race: IdleDepth,
    urgent: usize,
    /// Time at which the last urgent write began or ended.
    urgent_at: Option<Nanos>,
    bulk: usize,
    /// Time since which only urgent writes have kept the first waiting bulk write from starting.
    blocked_since: Option<Nanos>,
    seen: Nanos,
    waiting: VecDeque<(u64, Waker)>,
    tickets: u64,
    impatient: u64,
}

enum Verdict {
    Start,
    /// The depth is reached, or an earlier bulk write waits.
    Full,
    /// An urgent write runs. The bulk write may start when it has ended, or at this time.
    Until(Nanos),
}

impl Admission {
    fn new() -> Self {
        Self {
            climb: ContendedDepth::new(),
            race: IdleDepth::new(),
            urgent: 0,
            urgent_at: None,
            bulk: 0,
            blocked_since: None,
            seen: Nanos(0),
            waiting: VecDeque::new(),
            tickets: 0,
            impatient: 0,
        }
    }

    /// Whether no urgent write has run for `BULK_ALONE_AFTER`.
    fn is_alone(&self, now: Nanos) -> bool {
        self.urgent == 0 && self.urgent_at.is_none_or(|at| now.since(at) > BULK_ALONE_AFTER)
    }

    /// Returns the number of bulk writes that may run at the same time.
    fn depth(&self, now: Nanos) -> usize {
        if self.is_alone(now) { self.race.depth() } else { self.climb.depth() }
    }

    /// Starts the bulk write with `ticket`, or a new one, if it may start now.
    fn try_start(&mut self, ticket: Option<u64>, now: Nanos) -> Verdict {
        let first = self.waiting.front().map(|(first, _)| *first);
        if self.bulk >= self.depth(now) || (first.is_some() && first != ticket) {
            return Verdict::Full;
        }
        if self.urgent > 0 {
            let patience_ends = self.blocked_since.get_or_insert(now).plus(BULK_PATIENCE);
            if now < patience_ends {
                return Verdict::Until(patience_ends);
            }
            self.impatient += 1;
        }
        self.pass(now, 0);
        if self.is_alone(now) {
            self.race.begin(now);
        }
        self.blocked_since = None;
        self.bulk += 1;
        if first.is_some() {
            self.waiting.pop_front();
            self.wake_first();
        }
        Verdict::Start
    }

    /// Records the time since the last event, and the bytes of a write that ends now.
    fn pass(&mut self, now: Nanos, bytes: u64) {
        let is_full = self.bulk >= self.climb.depth() && !self.is_alone(now);
        let busy = if is_full { now.since(self.seen) } else { Nanos(0) };
        self.climb.record(now, busy, if is_full { bytes } else { 0 });
        self.seen = now;
    }

    fn end_bulk(&mut self, now: Option<Nanos>, bytes: u64) {
        if let Some(now) = now {
            self.pass(now, bytes);
            if self.is_alone(now) {
                self.race.end(now, bytes, self.bulk - 1);
            } else {
                self.race.interrupt();
            }
        }
        self.bulk -= 1;
        self.wake_first();
    }

    fn begin_urgent(&mut self, now: Option<Nanos>) {
        self.urgent += 1;
        self.urgent_at = now.or(self.urgent_at);
    }

    fn end_urgent(&mut self, now: Option<Nanos>) {
        self.urgent -= 1;
        self.urgent_at = now.or(self.urgent_at);
        if self.urgent == 0 {
            self.wake_first();
        }
    }

    fn wait(&mut self, ticket: &mut Option<u64>, waker: &Waker) {
        if let Some((_, known)) = self.waiting.iter_mut().find(|(other, _)| Some(*other) == *ticket) {
            known.clone_from(waker);
            return;
        }
        self.tickets += 1;
        *ticket = Some(self.tickets);
        self.waiting.push_back((self.tickets, waker.clone()));
    }

    fn leave(&mut self, ticket: u64) {
        let was_first = self.waiting.front().is_some_and(|(first, _)| *first == ticket);
        self.waiting.retain(|(other, _)| *other != ticket);
        if was_first {
            self.blocked_since = None;
            self.wake_first();
        }
    }

    fn wake_first(&self) {
        if let Some((_, waker)) = self.waiting.front() {
            waker.wake_by_ref();
        }
    }
}

/// Returns the current core's time. None while a core is torn down.
fn present() -> Option<Nanos> {
    Core::try_current().map(|core| core.now())
}

impl WriteScheduler {
    /// Creates a scheduler for a device. All writes to the device have to use this scheduler.
    #[must_use]
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(Admission::new())))
    }

    fn lock(&self) -> MutexGuard<'_, Admission> {
        self.0.lock()
    }

    /// Admits an urgent write. The call never waits.
    pub fn urgent(&self) -> Urgent {
        self.lock().begin_urgent(present());
        Urgent(self.clone())
    }

    /// Waits until a bulk write of `bytes` may start. Dropping the future leaves the queue.
    pub async fn bulk(&self, bytes: usize) -> Bulk {
        let mut place = Place { scheduler: self, ticket: None };
        let mut patience = pin!(None);
        poll_fn(|context| {
            loop {
                let until = match place.ask(Core::current().now(), context.waker()) {
                    Verdict::Start => return Poll::Ready(()),
                    Verdict::Full => return Poll::Pending,
                    Verdict::Until(at) => at,
                };
                patience.set(Some(sleep_until(until)));
                let ended = patience.as_mut().as_pin_mut().map(|sleep| sleep.poll(context));
                if ended != Some(Poll::Ready(())) {
                    return Poll::Pending;
                }
            }
        })
        .await;
        Bulk { scheduler: self.clone(), bytes: bytes as u64 }
    }

    /// Returns the state and the counters of the scheduler.
    #[must_use]
    pub fn figures(&self) -> WriteSchedulerFigures {
        let state = self.lock();
        WriteSchedulerFigures {
            depth: present().map_or(state.climb.depth(), |now| state.depth(now)),
            bulk: state.bulk,
            urgent: state.urgent,
            waiting: state.waiting.len(),
            impatient: state.impatient,
        }
    }
}

/// Entry in the queue of bulk writes.
struct Place<'a> {
    scheduler: &'a WriteScheduler,
    ticket: Option<u64>,
}

impl Place<'_> {
    /// Tries to start, and queues the write if it may not. Both happen under one lock, so that no write can end
    /// unnoticed in between.
    fn ask(&mut self, now: Nanos, waker: &Waker) -> Verdict {
        let mut state = self.scheduler.lock();
        let verdict = state.try_start(self.ticket, now);
        match verdict {
            Verdict::Start => self.ticket = None,
            Verdict::Full | Verdict::Until(_) => state.wait(&mut self.ticket, waker),
        }
        verdict
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.scheduler.lock().leave(ticket);
        }
    }
}

impl Drop for Urgent {
    fn drop(&mut self) {
        self.0.lock().end_urgent(present());
    }
}

impl Drop for Bulk {
    fn drop(&mut self) {
        self.scheduler.lock().end_bulk(present(), self.bytes);
    }
}

impl Default for WriteScheduler {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for WriteScheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.figures().fmt(f)
    }
}

impl fmt::Debug for Urgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Urgent")
    }
}

impl fmt::Debug for Bulk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bulk({} bytes)", self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::BULK_ALONE_DEPTH_FIRST;

    fn starts(state: &mut Admission, ticket: Option<u64>, now: u64) -> bool {
        matches!(state.try_start(ticket, Nanos(now)), Verdict::Start)
    }

    fn enqueue(state: &mut Admission) -> Option<u64> {
        let mut ticket = None;
        state.wait(&mut ticket, Waker::noop());
        ticket
    }

    /// Returns the state of a device that has just seen an urgent write.
    fn shared() -> Admission {
        let mut state = Admission::new();
        state.begin_urgent(Some(Nanos(0)));
        state.end_urgent(Some(Nanos(0)));
        state
    }

    #[test]
    fn bulk_writes_have_their_own_depth_until_an_urgent_write_comes() {
        let mut state = Admission::new();
        assert!((0..BULK_ALONE_DEPTH_FIRST).all(|_| starts(&mut state, None, 1)));
        assert!(!starts(&mut state, None, 1));
        state.begin_urgent(Some(Nanos(2)));
        state.end_urgent(Some(Nanos(3)));
        (1..BULK_ALONE_DEPTH_FIRST).for_each(|_| state.end_bulk(Some(Nanos(4)), 1));
        assert!(!starts(&mut state, None, 5), "one place, and one has it");
        let later = 4 + BULK_ALONE_AFTER.0;
        assert!(starts(&mut state, None, later), "alone again");
    }

    #[test]
    fn bulk_beyond_the_depth_waits_and_starts_in_the_order_of_arrival() {
        let mut state = shared();
        assert!(starts(&mut state, None, 1));
        let first = enqueue(&mut state);
        let second = enqueue(&mut state);
        assert!(!starts(&mut state, first, 2), "the one place is taken");
        state.end_bulk(Some(Nanos(3)), 1);
        assert!(!starts(&mut state, second, 3) && !starts(&mut state, None, 3), "not its turn");
        assert!(starts(&mut state, first, 3));
        state.end_bulk(Some(Nanos(4)), 1);
        assert!(starts(&mut state, second, 4));
        assert!(state.waiting.is_empty());
    }

    #[test]
    fn bulk_waits_for_urgent_writes_but_not_for_ever() {
        let mut state = Admission::new();
        state.begin_urgent(Some(Nanos(1)));
        let ticket = enqueue(&mut state);
        assert!(!starts(&mut state, ticket, 1000));
        assert!(!starts(&mut state, ticket, 1000 + BULK_PATIENCE.0 - 1));
        assert!(starts(&mut state, ticket, 1000 + BULK_PATIENCE.0));
        assert_eq!(state.impatient, 1);
        state.end_bulk(Some(Nanos(2_000_000)), 1);
        let ticket = enqueue(&mut state);
        assert!(!starts(&mut state, ticket, 2_000_000), "the next one waits for itself");
        state.end_urgent(Some(Nanos(2_000_000)));
        assert!(starts(&mut state, ticket, 2_000_001));
        assert_eq!(state.impatient, 1);
    }

    #[test]
    fn bulk_tasks_of_two_cores_take_turns_at_one_device() {
        let (one, script, _) = crate::uring::test_ring::core();
        let (two, ..) = crate::uring::test_ring::core();
        let scheduler = WriteScheduler::new();
        let held = one.enter(|| scheduler.urgent());
        let start = |core: &Core| {
            let scheduler = scheduler.clone();
            core.spawn(crate::uring::Priority::Bulk, async move { scheduler.bulk(1).await })
        };
        let first = start(&one);
        let second = start(&two);
        assert_eq!(one.turn(), crate::uring::Turn::Park(Some(BULK_PATIENCE)));
        two.turn();
        assert_eq!(scheduler.figures().waiting, 2);
        script.borrow_mut().now = BULK_PATIENCE;
        one.turn();
        assert!(first.is_ended() && !second.is_ended(), "one place, and one patience at its end");
        drop(held);
        two.turn();
        assert!(!second.is_ended(), "the one place is taken");
        one.enter(|| drop(first));
        two.turn();
        assert!(second.is_ended());
        assert_eq!(scheduler.figures().impatient, 1);
    }

    #[test]
    fn a_cancelled_waiter_lets_the_next_one_start() {
        let mut state = shared();
        assert!(starts(&mut state, None, 1));
        let first = enqueue(&mut state);
        let second = enqueue(&mut state);
        state.leave(first.expect("it waits"));
        state.end_bulk(None, 1);
        assert!(starts(&mut state, second, 2));
    }
}
