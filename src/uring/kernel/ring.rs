//! [`KernelRing`] implements the trait `Ring` with io_uring.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use io_uring::types::{CancelBuilder, Fd, SubmitArgs, Timespec};
use io_uring::{IoUring, cqueue, opcode, squeue};
use ring::rand::{SecureRandom, SystemRandom};

use crate::base::ids::{Nanos, UnixNanos};
use crate::base::limits::SEND_GRACE;
use crate::uring::buffer::Slab;
use crate::uring::errno::Errno;
use crate::uring::op::{Completion, Op, Outcome};
use crate::uring::probe::{Probe, REGISTERED_BUFFERS};
use crate::uring::ring::{Ring, SignalReads, Unpark};

use super::at_once::{answer, from_memory};
use super::blocking::Reply;
use super::call::Call;
use super::descriptors::Descriptors;
use super::entry::{Route, entry, route};
use super::error::RingError;
use super::finish;
use super::flight::{CANCEL, Flight, Flights, Kept, WAKE};
use super::helper::Helper;
use super::registration::Registration;
use super::setup::{self, Abilities, KernelOptions};
use super::sys;
use super::wake::Wake;

/// Flag of io_uring_enter: run deferred work and look for completions (IORING_ENTER_GETEVENTS).
const GET_EVENTS: u32 = 1;
/// Flag of io_uring_enter: the argument is a structure with a time limit (IORING_ENTER_EXT_ARG).
const EXT_ARG: u32 = 1 << 3;
/// Flag of io_uring_enter: the waiting thread does not count as waiting for a disk (IORING_ENTER_NO_IOWAIT, 6.15).
pub(super) const NO_IOWAIT: u32 = 1 << 7;
/// Time between two attempts to cancel the requests that a dropped ring still waits for.
const CANCEL_AGAIN: Nanos = Nanos::from_millis(100);

/// An io_uring of one thread. It is created, used and dropped on that thread.
pub struct KernelRing {
    uring: IoUring,
    abilities: Abilities,
    options: KernelOptions,
    probe: Probe,
    registered: Registration,
    flights: Flights,
    /// Requests that did not fit the submission queue, in their order.
    backlog: VecDeque<squeue::Entry>,
    /// Completions of operations that ran at once.
    ready: Vec<Completion>,
    /// Entries of the completion queue at the last look: name, result, flags.
    found: Vec<(u64, i32, u32)>,
    descriptors: Descriptors,
    helper: Helper<Call>,
    /// Helper thread that creates and names files. One thread is enough, because the directory's lock admits one call
    /// at a time.
    names: Helper<Call>,
    wake: Arc<Wake>,
    wake_word: Box<[u8; 8]>,
    wake_armed: bool,
    /// Whether a host waits for the eventfd. The ring then signals the eventfd instead of reading it.
    lent: bool,
    /// Whether an unpark arrived since the last park.
    woken: bool,
    random: SystemRandom,
}

impl KernelRing {
    /// Creates the ring of the calling thread.
    ///
    /// # Errors
    /// `RingError`, whose text says what to allow.
    pub fn open(options: KernelOptions) -> Result<Self, RingError> {
        let (uring, abilities, probe) = setup::open(options)?;
        let wake = Wake::new().map_err(|errno| RingError::Call { name: "eventfd", errno })?;
        let wake = Arc::new(wake);
        let start = |name, threads| {
            let started = Helper::start(name, threads, &wake);
            started.map_err(|errno| RingError::Call { name: "pthread_create", errno })
        };
        // Further threads keep short jobs from waiting for the listing of a large directory, and for a shared flush.
        let helper = start("ringway-helper", 3)?;
        let names = start("ringway-names", 1)?;
        Ok(Self {
            uring,
            abilities,
            options,
            probe,
            registered: Registration::default(),
            flights: Flights::new(),
            backlog: VecDeque::new(),
            ready: Vec::new(),
            found: Vec::new(),
            descriptors: Descriptors::default(),
            helper,
            names,
            wake,
            wake_word: Box::new([0; 8]),
            wake_armed: false,
            lent: false,
            woken: false,
            random: SystemRandom::new(),
        })
    }

    /// Hands a call that may block to a helper thread.
    fn hand(&mut self, token: u64, op: Op, call: Call) {
        let helper = if op.is_short_step() { &mut self.names } else { &mut self.helper };
        helper.hand(self.flights.insert(Flight { token, op, kept: Kept::Nothing, in_kernel: false }), call);
    }

    /// Passes on what was pushed since the last call.
    fn pass_on(&mut self) {
        self.helper.pass_on();
        self.names.pass_on();
        self.arm_wake();
        self.flush_backlog();
    }

    /// Puts a request into the submission queue. A full queue is submitted first.
    fn queue(&mut self, entry: squeue::Entry) {
        self.flush_backlog();
        if !self.backlog.is_empty() || !self.try_queue(&entry) {
            self.backlog.push_back(entry);
        }
    }

    fn try_queue(&mut self, entry: &squeue::Entry) -> bool {
        if self.uring.submission().is_full() {
            self.enter(0, None);
        }
        // SAFETY: a request points only to memory in its flight or in `wake_word`. That memory stays in place until the
        // last completion: `settle` removes a flight only then, and dropping the ring waits for all flights.
        unsafe { self.uring.submission().push(entry) }.is_ok()
    }

    fn flush_backlog(&mut self) {
        while let Some(entry) = self.backlog.pop_front() {
            if !self.try_queue(&entry) {
                self.backlog.push_front(entry);
                return;
            }
        }
    }

    /// Calls io_uring_enter. The call submits requests, runs deferred work, and waits for `want` completions or the
    /// time limit.
    fn enter(&mut self, want: u32, limit: Option<Nanos>) {
        let queued = u32::try_from(self.uring.submission().len()).expect("a queue of at most 32768");
        let submitter = self.uring.submitter();
        // The read of the eventfd is always pending. Without the flag, an idle core would look as if it had a slow
        // disk.
        let is_idle = self.flights.on_disk() == 0 && self.abilities.no_iowait;
        let flags = GET_EVENTS | if is_idle { NO_IOWAIT } else { 0 };
        let result = match limit {
            // SAFETY: no argument is passed, and `queued` is the length of the ring's own queue.
            None => unsafe { submitter.enter::<libc::sigset_t>(queued, want, flags, None) },
            Some(limit) => {
                let second = Nanos::SECOND.0;
                let nanos = u32::try_from(limit.0 % second).expect("less than a second");
                let limit = Timespec::new().sec(limit.0 / second).nsec(nanos);
                let args = SubmitArgs::new().timespec(&limit);
                // SAFETY: the flag announces an argument of this type, and the argument lives through the call.
                unsafe { submitter.enter(queued, want, flags | EXT_ARG, Some(&args)) }
            }
        };
        match result.map_err(Errno::from) {
            // The time ran out, a signal arrived, or memory is short for now. The caller handles the completions that
            // exist.
            Ok(_)
            | Err(Errno(libc::ETIME | libc::EBUSY) | Errno::INTERRUPTED | Errno::AGAIN | Errno::NO_MEMORY) => {
            }
            Err(errno) => panic!("io_uring_enter on a ring of this thread: {errno}"),
        }
    }

    /// Moves all completions to `out`: from the kernel, from the helper threads, and of operations that ran at once.
    fn finish(&mut self, out: &mut Vec<Completion>) {
        out.append(&mut self.ready);
        loop {
            let mut found = std::mem::take(&mut self.found);
            found.extend(self.uring.completion().map(|seen| (seen.user_data(), seen.result(), seen.flags())));
            for (name, result, flags) in found.drain(..) {
                self.settle(name, result, flags, out);
            }
            self.found = found;
            self.flush_backlog();
            if !self.uring.submission().cq_overflow() {
                break;
            }
            self.enter(0, None);
        }
        for (name, reply) in self.helper.take().into_iter().chain(self.names.take()) {
            let flight = self.flights.remove(name).expect("a helper answers each job once");
            let result = reply.map(Reply::outcome);
            self.descriptors.track(&flight.op, &result);
            out.push(Completion {
                token: flight.token,
                result,
                buffer: flight.op.into_buffer(),
                more: false,
            });
        }
    }

    fn settle(&mut self, name: u64, result: i32, flags: u32, out: &mut Vec<Completion>) {
        if name == WAKE {
            self.wake_armed = false;
            self.woken = true;
            return;
        }
        if name == CANCEL {
            return;
        }
        if cqueue::more(flags) {
            let flight = self.flights.get_mut(name).expect("the kernel answers flights that it has");
            let result = finish::sent(result);
            out.push(Completion { token: flight.token, result, buffer: None, more: true });
            return;
        }
        if self.receives_on(name, result) {
            return;
        }
        let flight = self.flights.remove(name).expect("the kernel answers each flight once");
        let result = finish::outcome(&flight, result, cqueue::notif(flags));
        self.descriptors.track(&flight.op, &result);
        let Flight { token, op, .. } = flight;
        out.push(Completion { token, result, buffer: op.into_buffer(), more: false });
    }

    /// Continues a receive of a whole span if only a part has arrived. Returns whether it did. See
    /// kernel-notes/receive-path.md.
    fn receives_on(&mut self, name: u64, result: i32) -> bool {
        let Some(flight) = self.flights.get_mut(name) else { return false };
        let (Op::Receive { span, all: true, .. }, Kept::Received(before, is_given_up)) =
            (&flight.op, &mut flight.kept)
        else {
            return false;
        };
        let came = usize::try_from(result).unwrap_or(0);
        if came == 0 || *is_given_up || *before + came >= span.len() {
            return false;
        }
        *before += came;
        let entry = entry(flight, &self.registered, self.abilities).user_data(name);
        self.queue(entry);
        true
    }

    fn arm_wake(&mut self) {
        if !self.wake_armed && !self.lent {
            self.wake_armed = true;
            let bytes = self.wake_word.len() as u32;
            let read = opcode::Read::new(Fd(self.wake.raw()), self.wake_word.as_mut_ptr(), bytes);
            self.queue(read.build().user_data(WAKE));
        }
    }

    fn has_completions(&mut self) -> bool {
        !self.uring.completion().is_empty()
    }
}

impl Ring for KernelRing {
    fn register(&mut self, slab: &Slab) {
        assert!(self.registered.is_empty(), "a ring takes one slab");
        if self.options.registered {
            self.registered = Registration::of(&self.uring, slab, &mut self.probe);
        } else {
            self.probe.note(REGISTERED_BUFFERS, false, "switched off");
        }
    }

    fn flushes_writes(&self) -> bool {
        true
    }

    fn answer(&mut self, op: &mut Op) -> Option<Result<Outcome, Errno>> {
        answer(op).or_else(|| from_memory(op)).inspect(|result| self.descriptors.opened(result))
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
        match route(&op, self.abilities) {
            Route::Now(result) => {
                self.descriptors.track(&op, &result);
                self.ready.push(Completion { token, result, buffer: op.into_buffer(), more: false });
            }
            Route::Beside(job) => self.hand(token, op, Call::Job(job)),
            Route::Ring(_) if op.is_short_step() => {
                let call = Call::of(&mut op).expect("a write is a call");
                self.hand(token, op, call);
            }
            Route::Ring(kept) => {
                self.descriptors.closing(&op);
                let name = self.flights.insert(Flight { token, op, kept, in_kernel: true });
                let flight = self.flights.get_mut(name).expect("it was just put in");
                let entry = entry(flight, &self.registered, self.abilities).user_data(name);
                self.queue(entry);
            }
        }
    }

    fn cancel(&mut self, token: u64) {
        if let Some(name) = self.flights.in_kernel_by_token(token) {
            if let Some(Flight { kept: Kept::Received(_, is_given_up), .. }) = self.flights.get_mut(name) {
                *is_given_up = true; // an answer that is already queued must not start another receive
            }
            self.queue(opcode::AsyncCancel::new(name).build().user_data(CANCEL));
        }
    }

    fn reap(&mut self, completions: &mut Vec<Completion>) {
        self.pass_on();
        let has_work = {
            let submission = self.uring.submission();
            !submission.is_empty() || submission.taskrun() || submission.cq_overflow()
        };
        if has_work {
            self.enter(0, None);
        }
        self.finish(completions);
    }

    fn park(&mut self, deadline: Option<Nanos>, completions: &mut Vec<Completion>) {
        self.pass_on();
        let limit = deadline.map(|at| at.since(self.now()));
        let at_once = self.woken
            || !self.ready.is_empty()
            || !self.backlog.is_empty()
            || limit == Some(Nanos(0))
            || self.has_completions();
        if at_once {
            self.reap(completions);
        } else {
            self.enter(1, limit);
            self.finish(completions);
        }
        self.woken = false;
    }

    fn unparker(&self) -> Arc<dyn Unpark> {
        Arc::<Wake>::clone(&self.wake)
    }

    /// Registers the eventfd for completions and lends it to the host. See kernel-notes/guest-runtimes.md.
    fn lend_signal(&mut self, reads: SignalReads) -> Result<OwnedFd, Errno> {
        assert!(!self.wake_armed && !self.lent, "the signal is lent once, before the first turn");
        let signal = self.wake.lend(reads)?;
        self.uring.submitter().register_eventfd(self.wake.raw()).map_err(Errno::from)?;
        self.lent = true;
        Ok(signal)
    }

    fn take_signal_back(&mut self) {
        if std::mem::take(&mut self.lent) {
            self.uring.submitter().unregister_eventfd().expect("it is registered");
            self.wake.take_back();
        }
    }

    fn file_workers(&self) -> u32 {
        self.abilities.file_workers
    }

    fn sends_held(&self, socket: Option<i32>) -> usize {
        self.flights.sends(socket).count()
    }

    fn drop_held(&mut self, socket: Option<i32>) {
        for raw in self.flights.sends(socket).collect::<BTreeSet<_>>() {
            if let Err(errno) = sys::disconnect(raw) {
                tracing::debug!(%errno, "a connection whose peer reads nothing could not be dropped yet");
            }
        }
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

impl Drop for KernelRing {
    /// Waits until the kernel and the helper threads have finished, and frees memory and descriptors only then. See
    /// kernel-notes/cancellation.md.
    fn drop(&mut self) {
        let mut completions = Vec::new();
        self.finish(&mut completions);
        let begun = self.now();
        let mut cancel_at = begun;
        while self.flights.in_kernel() > 0 || self.wake_armed {
            completions.clear();
            if self.now() >= cancel_at {
                if self.now().since(begun) >= SEND_GRACE {
                    self.drop_held(None);
                }
                self.queue(opcode::AsyncCancel2::new(CancelBuilder::any().all()).build().user_data(CANCEL));
                cancel_at = self.now().plus(CANCEL_AGAIN);
            }
            self.enter(1, Some(cancel_at.since(self.now())));
            self.finish(&mut completions);
        }
        self.helper.stop();
        self.names.stop();
        self.finish(&mut completions); // the last answers may contain descriptors, which are closed below
        if !self.registered.is_empty() {
            let _gone_with_the_ring_otherwise = self.uring.submitter().unregister_buffers();
        }
        self.descriptors.close_all();
    }
}

impl fmt::Debug for KernelRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KernelRing({} in flight)", self.flights.in_kernel())
    }
}
