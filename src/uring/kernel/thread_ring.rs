//! [`ThreadRing`] implements the trait `Ring` with helper threads and poll(2), for hosts that refuse io_uring. See
//! kernel-notes/without-io-uring.md.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ring::rand::{SecureRandom, SystemRandom};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};

use crate::base::ids::{Nanos, UnixNanos};
use crate::uring::buffer::Slab;
use crate::uring::errno::Errno;
use crate::uring::op::{Completion, Op, Outcome};
use crate::uring::probe::{IO_URING, Probe};
use crate::uring::ring::{Ring, Unpark};

use super::call::Call;
use super::descriptors::Descriptors;
use super::entry::{Route, route};
use super::error::RingError;
use super::flight::Kept;
use super::helper::Helper;
use super::setup::{Abilities, WORKERS, look_at_system, release_of_kernel};
use super::sys;
use super::waits::Waits;
use super::wake::Wake;

/// Number of threads that read and write. Other calls have their own threads, so that the log's flush never waits for
/// them.
const CONTENT_THREADS: usize = 16;

/// Ring of one thread, without io_uring. It is created, used and dropped on that thread.
pub struct ThreadRing {
    probe: Probe,
    /// Operations that helper threads execute, by token.
    with_helpers: BTreeMap<u64, Op>,
    content: Helper<Call>,
    others: Helper<Call>,
    /// Helper thread that creates and names files. One thread is enough, because the directory's lock admits one call
    /// at a time.
    names: Helper<Call>,
    waits: Waits,
    /// Completions of operations that ran at once.
    ready: Vec<Completion>,
    descriptors: Descriptors,
    wake: Arc<Wake>,
    random: SystemRandom,
}

impl ThreadRing {
    /// Creates the ring of the calling thread, after io_uring has failed with the error `why`.
    ///
    /// # Errors
    /// `why`, if the kernel also lacks openat2(2) (Linux 5.6), which this ring needs.
    pub fn open(why: RingError) -> Result<Self, RingError> {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        if openat2(CWD, c".", flags, Mode::empty(), ResolveFlags::BENEATH).is_err() {
            return Err(why);
        }
        let mut probe = Probe { backend: "threads", kernel: release_of_kernel(), findings: Vec::new() };
        probe.note(IO_URING, false, format!("threads do its work, which takes more processor time: {why}"));
        look_at_system(&mut probe);
        let wake = Wake::new().map_err(|errno| RingError::Call { name: "eventfd", errno })?;
        let wake = Arc::new(wake);
        let helper = |name, threads| {
            let started = Helper::start(name, threads, &wake);
            started.map_err(|errno| RingError::Call { name: "pthread_create", errno })
        };
        Ok(Self {
            probe,
            with_helpers: BTreeMap::new(),
            content: helper("ringway-content", CONTENT_THREADS)?,
            others: helper("ringway-helper", WORKERS[0] as usize)?,
            names: helper("ringway-names", 1)?,
            waits: Waits::default(),
            ready: Vec::new(),
            descriptors: Descriptors::default(),
            wake,
            random: SystemRandom::new(),
        })
    }

    /// Hands a call that may block to a helper thread.
    fn hand(&mut self, token: u64, op: Op, call: Call) {
        self.descriptors.closing(&op);
        let helper = if op.is_short_step() {
            &mut self.names
        } else if matches!(call, Call::Read(..) | Call::Write(..)) {
            &mut self.content
        } else {
            &mut self.others
        };
        helper.hand(token, call);
        self.with_helpers.insert(token, op);
    }

    fn complete_now(&mut self, token: u64, op: Op, result: Result<Outcome, Errno>) {
        self.descriptors.track(&op, &result);
        self.ready.push(Completion { token, result, buffer: op.into_buffer(), more: false });
    }

    /// Starts the new calls, and moves the completions of finished operations to `out`.
    fn finish(&mut self, out: &mut Vec<Completion>) {
        out.append(&mut self.ready);
        let mut helpers = [&mut self.content, &mut self.others, &mut self.names];
        helpers.iter_mut().for_each(|helper| helper.pass_on());
        for (token, reply) in helpers.into_iter().flat_map(Helper::take) {
            let op = self.with_helpers.remove(&token).expect("a helper answers each call once");
            let result = reply.map(super::blocking::Reply::outcome);
            self.descriptors.track(&op, &result);
            out.push(Completion { token, result, buffer: op.into_buffer(), more: false });
        }
    }

    /// Continues the operations that wait for connections; see `Waits::go_on`.
    fn go_on(&mut self, until: Option<(i32, Option<Nanos>)>, out: &mut Vec<Completion>) -> bool {
        let before = out.len();
        let is_woken = self.waits.go_on(until, out);
        out[before..].iter().for_each(|completion| self.descriptors.opened(&completion.result));
        is_woken
    }
}

impl Ring for ThreadRing {
    fn register(&mut self, _slab: &Slab) {}

    fn answer(&mut self, op: &mut Op) -> Option<Result<Outcome, Errno>> {
        super::at_once::answer(op)
    }

    fn spare_descriptors(&self) -> usize {
        super::descriptors::spare()
    }

    fn descriptors_max(&self) -> usize {
        super::descriptors::most()
    }

    fn shares_flushes_from(&self) -> Option<usize> {
        Some(super::sync_all::FILES_MIN)
    }

    fn push(&mut self, token: u64, mut op: Op) {
        match route(&op, Abilities::default()) {
            Route::Now(result) => {
                if let Ok(Outcome::Listening(raw, _)) = &result {
                    sys::set_waiting(*raw, false).expect("a new socket takes this flag");
                }
                self.complete_now(token, op, result);
            }
            Route::Beside(job) => self.hand(token, op, Call::Job(job)),
            Route::Ring(kept) => match Call::of(&mut op) {
                Some(call) => self.hand(token, op, call),
                None => {
                    let socket = if let Kept::To(raw, _) = kept { Some(raw) } else { None };
                    if let Some(completion) = self.waits.start(token, op, socket) {
                        self.descriptors.opened(&completion.result);
                        self.ready.push(completion);
                    }
                }
            },
        }
    }

    fn cancel(&mut self, token: u64) {
        self.ready.extend(self.waits.cancel(token));
    }

    fn reap(&mut self, completions: &mut Vec<Completion>) {
        self.finish(completions);
        self.go_on(None, completions);
    }

    fn park(&mut self, deadline: Option<Nanos>, completions: &mut Vec<Completion>) {
        self.finish(completions);
        let limit =
            if completions.is_empty() { deadline.map(|at| at.since(self.now())) } else { Some(Nanos(0)) };
        if self.go_on(Some((self.wake.raw(), limit)), completions) {
            self.wake.take();
            self.finish(completions);
        }
    }

    fn unparker(&self) -> Arc<dyn Unpark> {
        Arc::<Wake>::clone(&self.wake)
    }

    fn release(&mut self, raw: i32) {
        self.descriptors.release(raw);
    }

    fn adopt(&mut self, raw: i32) {
        self.descriptors.adopt(raw);
    }

    fn now(&self) -> Nanos {
        sys::monotonic()
    }

    fn steady(&self) -> Nanos {
        sys::boot_time()
    }

    fn wall(&self) -> UnixNanos {
        sys::wall()
    }

    fn random(&mut self, out: &mut [u8]) {
        self.random.fill(out).expect("getrandom(2) gives bytes once the system is up");
    }

    fn probe(&self) -> &Probe {
        &self.probe
    }

    fn congestion(&self, raw: i32) -> Result<String, Errno> {
        sys::congestion(raw)
    }

    fn suit_distance(&self, raw: i32) {
        sys::suit_distance(raw);
    }

    fn has_true_direct_io(&self, raw: i32) -> bool {
        super::has_true_direct_io(super::call::borrowed(raw))
    }

    fn drop_cached(&self, raw: i32, offset: u64, bytes: u64) {
        super::drop_cached(super::call::borrowed(raw), offset, bytes);
    }

    fn run_beside(&self, work: Box<dyn FnOnce() + Send>) {
        super::helper::run_once(work);
    }
}

impl Drop for ThreadRing {
    /// Waits for the calls in progress, and frees memory and descriptors only then.
    fn drop(&mut self) {
        for helper in [&mut self.content, &mut self.others, &mut self.names] {
            helper.stop();
        }
        let mut completions = Vec::new();
        self.finish(&mut completions); // the last answers may contain descriptors, which are closed below
        self.waits.cancel_all(&mut completions);
        self.descriptors.close_all();
    }
}

impl fmt::Debug for ThreadRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ThreadRing({} with helpers)", self.with_helpers.len())
    }
}
