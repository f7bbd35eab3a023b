//! Drives a core inside of a task of another executor. The task works for a slice of time, lets the host's other tasks
//! run, and waits in the way of the host.
//!
//! The ring stays on the thread that created it. Dropping the task at any point shuts the core down. See
//! kernel-notes/guest-runtimes.md.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::io;
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::thread::panicking;

use crate::base::ids::Nanos;
use crate::uring::core::{Core, Turn};
use crate::uring::host::AbortOnPanic;
use crate::uring::ring::SignalReads;
use crate::uring::task::Task;

thread_local! {
    /// Number of guests on this thread.
    static GUESTS: Cell<usize> = const { Cell::new(0) };
}

/// Interface of an executor that hosts a core: it waits for the core's signal and lets its other tasks run.
pub trait Hosting: Sized {
    /// Behaviour that its reads of the signal require.
    const READS: SignalReads;

    /// Creates the host's side of the signal.
    ///
    /// # Errors
    /// The executor cannot wait for the signal.
    fn new(signal: OwnedFd) -> io::Result<Self>;

    /// Waits for the signal, for at most `longest`, and consumes it. Returning too early costs one turn.
    ///
    /// # Errors
    /// The executor can no longer wait for the signal.
    fn wait(&mut self, longest: Option<Nanos>) -> impl Future<Output = io::Result<()>>;

    /// Lets the host's other tasks run, and their timers and completions arrive.
    ///
    /// # Errors
    /// The errors of `wait`.
    fn give_way(&mut self) -> impl Future<Output = io::Result<()>>;

    /// Whether the host wants its thread back before the slice is over.
    fn is_pressed(&self) -> bool {
        false
    }
}

/// Core that runs in a task of another executor. Dropping it shuts the core down: its tasks end, and its operations in
/// flight are waited for.
pub struct Guest {
    core: Core,
    /// Index of the core, for the message when its panic ends the process.
    core_index: usize,
    /// Time that the core works before other tasks run.
    slice: Nanos,
}

enum Next {
    GiveWay,
    Wait(Option<Nanos>),
}

impl Guest {
    /// Creates a guest of this thread. The core has had no turn yet.
    #[must_use]
    pub fn new(core: Core, core_index: usize, slice: Nanos) -> Self {
        GUESTS.set(GUESTS.get() + 1);
        Self { core, core_index, slice }
    }

    /// Returns the core, for example to spawn its first tasks.
    #[must_use]
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Drives the core until `work` has ended, then shuts it down.
    ///
    /// A panic of the core ends the process, because the core could no longer account for the memory and descriptors
    /// that the kernel still uses.
    ///
    /// # Errors
    /// The host cannot wait for the core's signal. The core is shut down in this case too.
    pub async fn drive<H: Hosting>(self, work: Task<()>) -> io::Result<()> {
        let signal = self.core.lend_signal(H::READS)?;
        // Dropped before the core.
        let mut host = H::new(signal)?;
        let mut since = self.core.now();
        loop {
            let next = self.work_until(since.plus(self.slice), &host);
            if work.is_ended() {
                return Ok(());
            }
            match next {
                Next::GiveWay => {
                    host.give_way().await?;
                    since = self.core.now();
                }
                Next::Wait(deadline) => {
                    let longest = deadline.map(|at| at.since(self.core.now()));
                    // A wait that ended at once let no other task run, so the slice continues.
                    if has_waited(host.wait(longest)).await? {
                        since = self.core.now();
                    }
                }
            }
        }
    }

    /// Runs at least one turn, until no work is left, `until` has passed or the host wants its thread.
    fn work_until<H: Hosting>(&self, until: Nanos, host: &H) -> Next {
        let _abort = AbortOnPanic(self.core_index);
        loop {
            match self.core.turn_until(until) {
                Turn::Park(deadline) if self.core.may_wait() => return Next::Wait(deadline),
                Turn::Park(_) | Turn::Again => {}
            }
            if self.core.now() >= until || host.is_pressed() {
                return Next::GiveWay;
            }
        }
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        // If the host is panicking already, the panic is the host's own. A second one would end the process anyway.
        let _abort = (!panicking()).then(|| AbortOnPanic(self.core_index));
        self.core.shut_down();
        GUESTS.set(GUESTS.get() - 1);
    }
}

/// Returns whether this thread runs a core, now or between the tasks of its host. Such a thread must not wait for a
/// core's answer.
#[must_use]
pub fn runs_core() -> bool {
    GUESTS.get() > 0 || Core::try_current().is_some()
}

/// Awaits `wait`. Returns whether it was pending, so that other tasks could run.
async fn has_waited(wait: impl Future<Output = io::Result<()>>) -> io::Result<bool> {
    let mut wait = pin!(wait);
    let mut has_waited = false;
    let done = poll_fn(|context| {
        let polled = wait.as_mut().poll(context);
        has_waited |= polled.is_pending();
        polled
    });
    done.await?;
    Ok(has_waited)
}
