//! Background jobs: named threads that end with their owners.
//!
//! A job sleeps and waits through its [`JobSignal`], so a stop ends both at once. A job that blocks in another way
//! delays the drop of its [`Job`]. If it blocks in a call to a node, the owner shuts that node down before the drop.

use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{io, mem};

use parking_lot::{Condvar, Mutex};

use crate::base::log_target;

/// Thread that works in the background, with a result of type `T`. Dropping the value stops the job and joins it.
#[derive(Debug)]
#[must_use = "dropping the value stops the job"]
pub struct Job<T = ()> {
    signal: JobSignal,
    /// `None` once the thread is joined or detached. The thread returns `None` after a panic.
    thread: Option<JoinHandle<Option<T>>>,
}

/// Signal that stops or wakes one job. All clones are the same signal.
#[derive(Clone, Default, Debug)]
pub struct JobSignal(Arc<Shared>);

#[derive(Default, Debug)]
struct Shared {
    flags: Mutex<Flags>,
    changed: Condvar,
}

#[derive(Default, Debug)]
struct Flags {
    is_stopped: bool,
    /// Whether `wake` was called since the last sleep ended.
    is_woken: bool,
    /// Whether the future of a wait has asked for another poll.
    is_poll_due: bool,
}

impl Job {
    /// Starts a job that calls `tick` at once, and again `interval` after each call, until it breaks or is stopped.
    ///
    /// # Errors
    /// The system refuses a thread.
    pub fn periodic(
        name: &'static str,
        interval: Duration,
        mut tick: impl FnMut(&JobSignal) -> ControlFlow<()> + Send + 'static,
    ) -> io::Result<Self> {
        Self::spawn(name, move |signal| while tick(signal).is_continue() && signal.sleep(interval) {})
    }
}

impl<T: Send + 'static> Job<T> {
    /// Starts a job that calls `work` once. A panic ends the job, and is logged as an error.
    ///
    /// # Errors
    /// The system refuses a thread.
    pub fn spawn(
        name: &'static str,
        work: impl FnOnce(&JobSignal) -> T + Send + 'static,
    ) -> io::Result<Self> {
        let signal = JobSignal::default();
        let own = signal.clone();
        let run = move || {
            let outcome = catch_unwind(AssertUnwindSafe(|| work(&own)));
            if let Err(panic) = &outcome {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let why = text.or_else(|| panic.downcast_ref::<&str>().copied());
                tracing::error!(target: log_target::ENGINE, job = name, why, "a background job has panicked");
            }
            outcome.ok()
        };
        Ok(Self { signal, thread: Some(thread::Builder::new().name(name.to_owned()).spawn(run)?) })
    }
}

impl<T> Job<T> {
    /// Waits for the job's end without stopping it. Returns `None` if it has panicked.
    pub fn join(mut self) -> Option<T> {
        self.join_thread()
    }

    /// Lets the job run on without an owner, and returns its signal. This is for work that no drop may wait for, such
    /// as an embedder's code.
    pub fn detach(mut self) -> JobSignal {
        self.thread = None;
        self.signal.clone()
    }

    /// Returns the job's signal.
    pub fn signal(&self) -> &JobSignal {
        &self.signal
    }

    /// Returns whether the job has ended.
    pub fn is_finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    fn join_thread(&mut self) -> Option<T> {
        // A job may drop its own owner, and would then wait for itself.
        let other = self.thread.take().filter(|thread| thread.thread().id() != thread::current().id())?;
        other.join().ok().flatten()
    }
}

impl<T> Drop for Job<T> {
    fn drop(&mut self) {
        if self.thread.is_some() {
            self.signal.stop();
            self.join_thread();
        }
    }
}

impl JobSignal {
    /// Tells the job to end, and does not wait for that.
    pub fn stop(&self) {
        self.0.raise(|flags| &mut flags.is_stopped);
    }

    /// Ends the job's present sleep early, or else its next one.
    pub fn wake(&self) {
        self.0.raise(|flags| &mut flags.is_woken);
    }

    /// Sleeps until the time is over, or the job is woken or stopped. Returns whether the job goes on.
    #[must_use = "a stopped job sleeps no more, and has to end"]
    pub fn sleep(&self, time: Duration) -> bool {
        let mut flags = self.0.flags.lock();
        self.0.changed.wait_while_for(&mut flags, |flags| !flags.is_stopped && !flags.is_woken, time);
        flags.is_woken = false;
        !flags.is_stopped
    }

    /// Blocks until a future is ready. Returns `None` if the job is stopped first.
    pub fn wait<F: Future>(&self, future: F) -> Option<F::Output> {
        self.wait_within(future, Duration::MAX)
    }

    /// Blocks until a future is ready. Returns `None` if the job is stopped or the time-out ends first.
    pub fn wait_within<F: Future>(&self, future: F, timeout: Duration) -> Option<F::Output> {
        let began = Instant::now();
        let waker = Waker::from(Arc::clone(&self.0));
        let mut future = pin!(future);
        while !self.is_stopped() {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Some(output);
            }
            let left = timeout.checked_sub(began.elapsed())?;
            let mut flags = self.0.flags.lock();
            let is_idle = |flags: &mut Flags| !flags.is_stopped && !mem::take(&mut flags.is_poll_due);
            self.0.changed.wait_while_for(&mut flags, is_idle, left);
        }
        None
    }

    /// Returns whether the job has to end.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.0.flags.lock().is_stopped
    }
}

impl Shared {
    fn raise(&self, flag: fn(&mut Flags) -> &mut bool) {
        *flag(&mut self.flags.lock()) = true;
        self.changed.notify_all();
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.raise(|flags| &mut flags.is_poll_due);
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn};
    use std::sync::mpsc::{TryRecvError, channel};

    use super::*;

    /// Limit that only detects a hang.
    const HANG: Duration = Duration::from_secs(60);

    #[test]
    fn a_drop_ends_the_sleep_of_a_job_and_joins_it() {
        let (sender, ticks) = channel();
        let tick = move |_: &JobSignal| {
            sender.send(thread::current().name().map(str::to_owned)).unwrap();
            ControlFlow::Continue(())
        };
        let job = Job::periodic("sleeper", Duration::MAX, tick).unwrap();
        assert_eq!(ticks.recv_timeout(HANG).unwrap().as_deref(), Some("sleeper"));
        job.signal().wake();
        ticks.recv_timeout(HANG).expect("a wake brings the next tick forward");
        drop(job);
        assert_eq!(ticks.try_recv(), Err(TryRecvError::Disconnected));
    }

    #[test]
    fn a_periodic_job_ends_when_its_tick_breaks() {
        let (sender, ticks) = channel();
        let mut count = 0;
        let tick = move |_: &JobSignal| {
            count += 1;
            sender.send(count).unwrap();
            if count < 3 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        assert_eq!(Job::periodic("counter", Duration::ZERO, tick).unwrap().join(), Some(()));
        assert_eq!(Vec::from_iter(ticks), [1, 2, 3]);
    }

    #[test]
    fn a_wait_ends_with_its_future_its_time_out_or_the_stop() {
        let (sender, wakers) = channel();
        let work = move |signal: &JobSignal| {
            let mut polls = 0;
            let second_poll = poll_fn(|context| {
                polls += 1;
                sender.send(context.waker().clone()).unwrap();
                if polls == 2 { Poll::Ready(7) } else { Poll::Pending }
            });
            let ready = signal.wait(second_poll);
            let late = signal.wait_within(pending(), Duration::from_millis(1));
            drop(sender);
            [ready, late, signal.wait(pending())]
        };
        let job = Job::spawn("waiter", work).unwrap();
        wakers.iter().for_each(Waker::wake);
        job.signal().stop();
        assert_eq!(job.join(), Some([Some(7), None, None]));
    }

    #[test]
    fn a_job_that_drops_itself_is_stopped_and_does_not_wait_for_itself() {
        let (give, take) = channel::<Job>();
        let (sender, stopped) = channel();
        let work = move |signal: &JobSignal| {
            drop(take.recv());
            sender.send(signal.is_stopped()).unwrap();
        };
        give.send(Job::spawn("owner", work).unwrap()).unwrap();
        assert_eq!(stopped.recv_timeout(HANG), Ok(true));
    }

    #[test]
    fn a_detached_job_runs_until_its_signal_stops_it() {
        let (sender, ended) = channel();
        let work = move |signal: &JobSignal| sender.send(signal.sleep(Duration::MAX)).unwrap();
        let signal = Job::spawn("detached", work).unwrap().detach();
        assert!(!signal.is_stopped());
        signal.stop();
        assert_eq!(ended.recv_timeout(HANG), Ok(false));
    }

    #[test]
    fn a_panic_ends_only_its_job() {
        let job = Job::<u8>::spawn("panics", |_| panic!("on purpose")).unwrap();
        assert_eq!(job.join(), None);
    }
}
