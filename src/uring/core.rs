//! Executor of one thread: [`Core`] owns a ring, tasks, timers and I/O buffers.
//!
//! `turn()` does all work that needs no blocking, within a budget, and returns when the core wants its next turn. A
//! thread of its own, a guest task in another executor and the simulator all drive a core in this way.
//!
//! While a turn runs, its core is the current core of the thread. Outside of a turn a thread has no current core.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::Future;
use std::os::fd::OwnedFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;

use crate::base::clocks::Now;
use crate::base::ids::{Nanos, UnixNanos};
use crate::base::limits::{ROUND_BULK_TIME_MAX, SEND_GRACE, TURN_BULK_POLLS_MAX, TURN_POLLS_MAX};

use super::ballast::Ballast;
use super::buffer::Slab;
use super::disk_full::DiskFull;
use super::errno::Errno;
use super::flushes::Flushes;
use super::handle::Handle;
use super::op::{Completion, Op, Outcome};
use super::operation::{Operation, Operations};
use super::probe::Probe;
use super::ring::{Ring, SignalReads, Unpark};
use super::semaphore::Semaphore;
use super::task::{Priority, Remote, Task, Tasks};
use super::timer::{Timers, sleep};
use super::wake_batch::WakeBatch;

/// Time between two attempts to cancel an operation, or to drop a connection, that the kernel does not give up at once.
const AGAIN: Nanos = Nanos::from_millis(100);
/// Operations that one poll of a task may perform without the ring. The next one makes the task wait.
const ANSWERS_MAX: usize = 256;
/// Urgent tasks after which their operations begin, so that the disk and the helper threads work beside the others.
const POLLS_BETWEEN_REAPS: usize = 32;

/// Executor of one thread. Clones refer to the same core.
#[derive(Clone)]
pub struct Core(Rc<Inner>);

/// Weak reference to a core.
#[derive(Clone)]
pub struct WeakCore(Weak<Inner>);

struct Inner {
    // Fields are dropped in order: tasks hold handles and operations, which push their last requests to the ring.
    tasks: Tasks,
    timers: Timers,
    operations: Operations,
    ring: RefCell<Box<dyn Ring>>,
    slab: Slab,
    flushes: Rc<Flushes>,
    spare_descriptors: Semaphore,
    descriptors_max: usize,
    completions: RefCell<Vec<Completion>>,
    turns_ended_early: Cell<u64>,
    answers_left: Cell<usize>,
    disk_full: Rc<DiskFull>,
    ballast: Rc<Ballast>,
    outside: WakeBatch,
    span: OnceCell<tracing::Span>,
}

thread_local! {
    static CURRENT: RefCell<Option<Core>> = const { RefCell::new(None) };
}

static NEXT_CORE: AtomicU64 = AtomicU64::new(1);

/// Time at which a core wants its next turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// Next turn at once, because work is left.
    Again,
    /// Next turn at a completion, at an unpark, or at this time if there is one.
    Park(Option<Nanos>),
}

impl Core {
    /// Creates a core with `ring` and a slab of `count` buffers of `buffer_bytes`. The slab is registered if the ring
    /// can.
    #[must_use]
    pub fn new(mut ring: Box<dyn Ring>, count: u16, buffer_bytes: usize) -> Self {
        let slab = Slab::new(count, buffer_bytes);
        ring.register(&slab);
        let id = NEXT_CORE.fetch_add(1, Ordering::Relaxed);
        let remote = Remote::new(id, ring.unparker());
        let flushes = Flushes::new(&*ring);
        Self(Rc::new(Inner {
            tasks: Tasks::new(remote),
            timers: Timers::default(),
            operations: Operations::default(),
            spare_descriptors: Semaphore::new(ring.spare_descriptors()),
            descriptors_max: ring.descriptors_max(),
            ring: RefCell::new(ring),
            slab,
            flushes,
            completions: RefCell::default(),
            turns_ended_early: Cell::new(0),
            answers_left: Cell::new(0),
            disk_full: Rc::default(),
            ballast: Rc::default(),
            outside: WakeBatch::default(),
            span: OnceCell::new(),
        }))
    }

    /// Returns the core whose turn runs on this thread.
    ///
    /// # Panics
    /// Panics outside of a turn.
    #[must_use]
    #[inline]
    pub fn current() -> Self {
        Self::try_current().expect("called from a task of a core")
    }

    /// Returns the core whose turn runs on this thread, if there is one.
    #[must_use]
    #[inline]
    pub fn try_current() -> Option<Self> {
        // The exit handlers of a C program call the engine after the thread's variables are destroyed.
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    /// Runs `f` with this core as the thread's current core. Callers use it to create what the core's tasks will own.
    pub fn enter<T>(&self, f: impl FnOnce() -> T) -> T {
        struct Leave(Option<Core>);
        impl Drop for Leave {
            fn drop(&mut self) {
                let _mine = CURRENT.replace(self.0.take());
            }
        }
        let _leave = Leave(CURRENT.replace(Some(self.clone())));
        f()
    }

    /// Does the work that is ready now, within the budget of one turn.
    pub fn turn(&self) -> Turn {
        self.turn_within(None)
    }

    /// Runs a turn that ends once `until` has passed. Hosts call it when other tasks share their thread.
    pub fn turn_until(&self, until: Nanos) -> Turn {
        self.turn_within(Some(until))
    }

    fn turn_within(&self, until: Option<Nanos>) -> Turn {
        let _told = self.0.span.get().map(tracing::Span::enter);
        self.enter(|| {
            self.0.tasks.awake();
            let mut polls = 0;
            loop {
                let ran = self.round(until);
                polls += ran;
                if ran == 0 {
                    let deadline = self.0.timers.next();
                    let due = deadline.is_some_and(|at| at <= self.now());
                    let woken = !self.0.tasks.may_park();
                    return if due || woken { Turn::Again } else { Turn::Park(deadline) };
                }
                if polls >= TURN_POLLS_MAX || self.is_past(until) {
                    self.0.turns_ended_early.set(self.0.turns_ended_early.get() + 1);
                    return Turn::Again;
                }
            }
        })
    }

    /// Handles completions and due timers, then polls all urgent tasks and a few bulk tasks. Returns the number of
    /// polls.
    fn round(&self, until: Option<Nanos>) -> usize {
        self.reap();
        self.0.timers.fire(self.now());
        let mut polls = self.0.outside.gather(|| {
            let mut polls = 0_usize;
            while polls < TURN_POLLS_MAX && self.poll_next(Priority::Urgent) {
                polls += 1;
                if polls.is_multiple_of(POLLS_BETWEEN_REAPS) {
                    self.reap();
                }
                if self.is_past(until) {
                    break;
                }
            }
            polls
        });
        let bulk_since = self.now();
        for _ in 0..TURN_BULK_POLLS_MAX {
            if !self.poll_next(Priority::Bulk) {
                break;
            }
            polls += 1;
            // Operations that the bulk task submitted reach the kernel in the next round only. Until then the disk
            // waits, and urgent tasks may wait too. See kernel-notes/runtimes.md.
            if self.now().since(bulk_since) > ROUND_BULK_TIME_MAX || self.is_past(until) {
                break;
            }
        }
        polls
    }

    fn reap(&self) {
        let mut completions = self.0.completions.take();
        self.0.ring.borrow_mut().reap(&mut completions);
        let _looked_at_in_any_case = self.settle(completions);
    }

    fn poll_next(&self, priority: Priority) -> bool {
        self.0.answers_left.set(ANSWERS_MAX);
        self.0.tasks.poll_next(priority)
    }

    fn is_past(&self, until: Option<Nanos>) -> bool {
        until.is_some_and(|until| self.now() >= until)
    }

    /// Handles `completions`, then pushes operations that waited because too many were in flight. Returns whether it
    /// pushed any.
    fn settle(&self, mut completions: Vec<Completion>) -> bool {
        for completion in completions.drain(..) {
            self.0.operations.complete(self, completion);
        }
        self.0.completions.replace(completions);
        let mut has_pushed = false;
        while let Some((token, op)) = self.0.operations.next_waiting() {
            self.0.ring.borrow_mut().push(token, op);
            has_pushed = true;
        }
        has_pushed
    }

    /// Parks the ring until a completion, an unpark or the deadline, and handles the completions.
    fn wait(&self, deadline: Option<Nanos>) {
        let mut completions = self.0.completions.take();
        self.0.ring.borrow_mut().park(deadline, &mut completions);
        let _looked_at_in_any_case = self.settle(completions);
    }

    /// Waits for a completion, an unpark or the deadline. The host that owns the thread calls it; the simulator never
    /// does.
    pub fn park(&self, deadline: Option<Nanos>) {
        self.enter(|| self.wait(deadline));
    }

    /// Lends the host an eventfd that it can wait for instead of parking; see `Ring::lend_signal`. `shut_down` takes
    /// the eventfd back.
    ///
    /// # Errors
    /// The kernel's error.
    pub fn lend_signal(&self, reads: SignalReads) -> Result<OwnedFd, Errno> {
        self.0.ring.borrow_mut().lend_signal(reads)
    }

    /// Submits the requests that the last turn left, as a park does. A host that waits for the lent signal calls it
    /// after `Turn::Park`. Returns false if another turn is due before the wait.
    #[must_use]
    pub fn may_wait(&self) -> bool {
        self.enter(|| {
            let mut completions = self.0.completions.take();
            self.0.ring.borrow_mut().reap(&mut completions);
            let is_quiet = completions.is_empty();
            let has_pushed = self.settle(completions);
            is_quiet && !has_pushed
        })
    }

    /// Starts a task.
    pub fn spawn<F: Future + 'static>(&self, priority: Priority, future: F) -> Task<F::Output> {
        self.0.tasks.spawn(self.downgrade(), priority, future)
    }

    /// Starts an operation. The ring receives it at once or, while `OPERATIONS_IN_FLIGHT_MAX` operations are in flight,
    /// after an earlier one has completed.
    pub fn submit(&self, op: Op) -> Operation {
        let cancellable = op.waits_for_a_peer();
        let (token, ready) = self.0.operations.start(op, self.0.disk_full.is_tolerated());
        if let Some(op) = ready {
            // The ring is borrowed when it drops the last handle of a file. The handle's drop then submits the close
            // here.
            match self.0.ring.try_borrow_mut() {
                Ok(mut ring) => ring.push(token, op),
                Err(_) => self.0.operations.defer(token, op),
            }
        }
        Operation::new(self.downgrade(), token, cancellable)
    }

    /// Starts an operation whose result no task waits for.
    pub(crate) fn detach(&self, op: Op) {
        drop(self.submit(op));
    }

    pub(crate) fn operations(&self) -> &Operations {
        &self.0.operations
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.0.tasks
    }

    pub(crate) fn timers(&self) -> &Timers {
        &self.0.timers
    }

    /// Cancels an operation. One that is still queued in the core completes at once.
    pub(crate) fn cancel(&self, token: u64) {
        if !self.0.operations.cancel_waiting(token) {
            self.0.ring.borrow_mut().cancel(token);
        }
    }

    pub(crate) fn release(&self, raw: i32) {
        self.0.ring.borrow_mut().release(raw);
    }

    pub(crate) fn adopt(&self, raw: i32) {
        self.0.ring.borrow_mut().adopt(raw);
    }

    pub(crate) fn flushes_writes(&self) -> bool {
        self.0.ring.borrow().flushes_writes()
    }

    pub(crate) fn congestion(&self, raw: i32) -> Result<String, Errno> {
        self.0.ring.borrow().congestion(raw)
    }

    pub(crate) fn suit_distance(&self, raw: i32) {
        self.0.ring.borrow().suit_distance(raw);
    }

    pub(super) fn has_true_direct_io(&self, raw: i32) -> bool {
        self.0.ring.borrow().has_true_direct_io(raw)
    }

    pub(super) fn drop_cached(&self, raw: i32, offset: u64, bytes: u64) {
        self.0.ring.borrow().drop_cached(raw, offset, bytes);
    }

    pub(super) fn run_beside(&self, work: Box<dyn FnOnce() + Send>) {
        self.0.ring.borrow().run_beside(work);
    }

    /// Ends all tasks, cancels the operations in flight and waits for their completions. A core may be dropped only
    /// after this call.
    pub fn shut_down(&self) {
        self.enter(|| {
            self.0.ring.borrow_mut().take_signal_back();
            self.0.tasks.clear();
            let begun = self.now();
            while self.0.operations.in_flight() > 0 {
                for token in self.0.operations.cancellable() {
                    self.cancel(token);
                }
                if self.now().since(begun) >= SEND_GRACE {
                    self.0.ring.borrow_mut().drop_held(None);
                }
                self.wait(Some(self.now().plus(AGAIN)));
            }
        });
    }

    /// Drops a connection that was shut down, if the kernel still holds buffers of its zero-copy sends after
    /// `SEND_GRACE`. Otherwise a peer that reads nothing would keep those buffers for ever.
    pub(crate) fn drop_later(&self, socket: Rc<Handle>) {
        let holds = |core: &Self, socket: &Handle| core.0.ring.borrow().sends_held(Some(socket.raw())) > 0;
        if !holds(self, &socket) {
            return;
        }
        drop(self.spawn(Priority::Bulk, async move {
            sleep(SEND_GRACE).await;
            let core = Self::current();
            while holds(&core, &socket) {
                core.0.ring.borrow_mut().drop_held(Some(socket.raw()));
                sleep(AGAIN).await;
            }
        }));
    }

    /// Wakes a task or thread outside of this core. While urgent tasks run, such wakes are collected and sent after
    /// them.
    pub(crate) fn wake_outside(&self, waker: Waker) {
        self.0.outside.wake(waker);
    }

    /// Returns the permits for files that stay open only to save work.
    pub(crate) fn spare_descriptors(&self) -> &Semaphore {
        &self.0.spare_descriptors
    }

    /// Returns the number of files that the process may have open.
    pub(crate) fn descriptors_max(&self) -> usize {
        self.0.descriptors_max
    }

    /// Performs an operation within the call, if the ring can and the task has not run for too long.
    pub(super) fn answer(&self, op: &mut Op) -> Option<Result<Outcome, Errno>> {
        let left = self.0.answers_left.get().checked_sub(1)?;
        self.0.ring.borrow_mut().answer(op).inspect(|_| self.0.answers_left.set(left))
    }

    pub(super) fn flushes(&self) -> Rc<Flushes> {
        Rc::clone(&self.0.flushes)
    }

    /// Returns the signal that every operation of this core sets which fails for lack of space.
    #[must_use]
    pub fn disk_full(&self) -> Rc<DiskFull> {
        Rc::clone(&self.0.disk_full)
    }

    /// Returns the ballast of the node that this core belongs to.
    #[must_use]
    pub fn ballast(&self) -> Rc<Ballast> {
        Rc::clone(&self.0.ballast)
    }

    /// Returns the monotonic time.
    #[must_use]
    pub fn now(&self) -> Nanos {
        self.0.ring.borrow().now()
    }

    /// Returns the wall-clock time together with the steady one.
    pub(crate) fn clocks(&self) -> Now {
        let ring = self.0.ring.borrow();
        Now { wall: ring.wall(), steady: ring.steady() }
    }

    /// Returns the wall-clock time of this host, which may be wrong.
    #[must_use]
    pub fn wall(&self) -> UnixNanos {
        self.0.ring.borrow().wall()
    }

    /// Returns random bytes of cryptographic quality.
    #[must_use]
    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut out = [0; N];
        self.0.ring.borrow_mut().random(&mut out);
        out
    }

    /// Returns the core's buffers.
    #[must_use]
    pub fn slab(&self) -> &Slab {
        &self.0.slab
    }

    /// Returns a handle that ends a park of this core from any thread.
    #[must_use]
    pub fn unparker(&self) -> Arc<dyn Unpark> {
        self.0.ring.borrow().unparker()
    }

    /// Returns the capabilities that the ring found on this host.
    #[must_use]
    pub fn probe(&self) -> Probe {
        self.0.ring.borrow().probe().clone()
    }

    /// Sets the tracing span of all later turns, so that log messages of the core's tasks carry it. Only the first call
    /// counts.
    pub fn tell_within(&self, span: tracing::Span) {
        let _is_first = self.0.span.set(span);
    }

    /// Returns the number of turns that used up their budget with work left.
    #[must_use]
    pub fn turns_ended_early(&self) -> u64 {
        self.0.turns_ended_early.get()
    }

    /// Returns a weak reference to the core.
    #[must_use]
    pub fn downgrade(&self) -> WeakCore {
        WeakCore(Rc::downgrade(&self.0))
    }
}

impl WeakCore {
    /// Returns the core, if it still exists.
    #[must_use]
    pub fn upgrade(&self) -> Option<Core> {
        self.0.upgrade().map(Core)
    }
}
