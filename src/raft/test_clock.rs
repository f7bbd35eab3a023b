//! The kernel's ring with a simulated clock, for this module's tests.
//!
//! The clock moves only while the core waits for a timer, so a busy machine does not change the order of events. With
//! no operation in flight, the clock jumps to the timer. Otherwise the kernel gets the whole wait to answer first.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::base::ids::{Nanos, UnixNanos};
use crate::uring::{Completion, KernelRing, Op, Probe, Ring, Slab, Unpark};

/// Ring that passes operations to the kernel and has a clock of its own.
pub(super) struct SimulatedClock {
    ring: KernelRing,
    now: Nanos,
    in_flight: usize,
    wake: Arc<NotedUnpark>,
}

/// Unparker that notes each call, because the clock must not move while a task is ready.
struct NotedUnpark {
    is_called: AtomicBool,
    kernel: Arc<dyn Unpark>,
}

impl SimulatedClock {
    pub(super) fn new(ring: KernelRing) -> Self {
        let wake = Arc::new(NotedUnpark { is_called: AtomicBool::new(false), kernel: ring.unparker() });
        Self { now: ring.now(), ring, in_flight: 0, wake }
    }

    fn count_ended(&mut self, completions: &[Completion]) {
        self.in_flight -= completions.iter().filter(|completion| !completion.more).count();
    }
}

impl Unpark for NotedUnpark {
    fn unpark(&self) {
        self.is_called.store(true, Ordering::SeqCst);
        self.kernel.unpark();
    }
}

impl Ring for SimulatedClock {
    fn register(&mut self, slab: &Slab) {
        self.ring.register(slab);
    }

    fn push(&mut self, token: u64, op: Op) {
        self.in_flight += 1;
        self.ring.push(token, op);
    }

    fn cancel(&mut self, token: u64) {
        self.ring.cancel(token);
    }

    fn reap(&mut self, completions: &mut Vec<Completion>) {
        let before = completions.len();
        self.ring.reap(completions);
        self.count_ended(&completions[before..]);
    }

    fn park(&mut self, deadline: Option<Nanos>, completions: &mut Vec<Completion>) {
        if self.wake.is_called.swap(false, Ordering::SeqCst) {
            return self.reap(completions);
        }
        let wait = deadline.map(|at| if self.in_flight == 0 { Nanos(0) } else { at.since(self.now) });
        let before = completions.len();
        let until = wait.map(|wait| self.ring.now().plus(wait));
        self.ring.park(until, completions);
        self.count_ended(&completions[before..]);
        if let Some((deadline, until)) = deadline.zip(until)
            && completions.len() == before
            && self.ring.now() >= until
        {
            self.now = self.now.max(deadline);
        }
    }

    fn unparker(&self) -> Arc<dyn Unpark> {
        Arc::<NotedUnpark>::clone(&self.wake)
    }

    fn file_workers(&self) -> u32 {
        self.ring.file_workers()
    }

    fn flushes_writes(&self) -> bool {
        self.ring.flushes_writes()
    }

    fn drop_held(&mut self, socket: Option<i32>) {
        self.ring.drop_held(socket);
    }

    fn release(&mut self, raw: i32) {
        self.ring.release(raw);
    }

    fn adopt(&mut self, raw: i32) {
        self.ring.adopt(raw);
    }

    fn now(&self) -> Nanos {
        self.now
    }

    fn wall(&self) -> UnixNanos {
        self.ring.wall()
    }

    fn random(&mut self, out: &mut [u8]) {
        self.ring.random(out);
    }

    fn probe(&self) -> &Probe {
        self.ring.probe()
    }
}
