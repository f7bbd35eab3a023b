//! Hosts of cores: a thread that drives one core, and `block_on` for threads that drive none.

use std::fmt;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{Builder, JoinHandle, Thread};

use super::core::{Core, Turn};
use super::errno::Errno;
use super::kernel::{RingError, run_on_cpu};
use super::ring::Unpark;

/// Thread that drives one core until it is stopped. Dropping the value stops the thread.
pub struct CoreThread {
    stop: Arc<AtomicBool>,
    unpark: Arc<dyn Unpark>,
    thread: Option<JoinHandle<()>>,
}

/// Error of starting a core's thread.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HostError {
    /// The thread could not be started.
    #[error("a core's thread cannot be started: {errno}")]
    Thread {
        /// The kernel's error.
        #[source]
        errno: Errno,
    },
    /// The thread may not run on that many CPUs.
    #[error("a core may run on no CPU of place {cpu}, from 0: {errno}")]
    Cpu {
        /// Requested CPU, as an index from 0 into those that the thread may run on.
        cpu: usize,
        /// The kernel's error.
        #[source]
        errno: Errno,
    },
    /// The ring could not be created.
    #[error(transparent)]
    Ring(#[from] RingError),
}

/// Starts a thread that creates a core with its ring and first tasks, and drives it. Returns once the core exists.
///
/// With `cpu`, the thread is bound to one CPU. The number is an index from 0 into the CPUs that the thread may run on.
///
/// A panic on the thread ends the process, because the core could no longer account for the memory and descriptors that
/// the kernel still uses.
///
/// # Errors
/// `HostError`. The thread has ended then.
pub fn spawn_core<F>(core_index: usize, cpu: Option<usize>, make: F) -> Result<CoreThread, HostError>
where
    F: FnOnce() -> Result<Core, RingError> + Send + 'static,
{
    let stop = Arc::new(AtomicBool::new(false));
    let theirs = Arc::clone(&stop);
    let (tell, told) = sync_channel(1);
    let builder = Builder::new().name(format!("ringway-{core_index}"));
    let thread = builder.spawn(move || {
        let _abort = AbortOnPanic(core_index);
        let made = cpu
            .map_or(Ok(()), |cpu| run_on_cpu(cpu).map_err(|errno| HostError::Cpu { cpu, errno }))
            .and_then(|()| make().map_err(HostError::from));
        let core = match made {
            Ok(core) => core,
            Err(error) => return tell.send(Err(error)).expect("the starter waits"),
        };
        tell.send(Ok(core.unparker())).expect("the starter waits");
        run(&core, &theirs);
    });
    let thread = thread.map_err(|error| HostError::Thread { errno: error.into() })?;
    match told.recv().expect("the thread tells before it ends, or ends the process") {
        Ok(unpark) => Ok(CoreThread { stop, unpark, thread: Some(thread) }),
        Err(error) => {
            let _ended = thread.join();
            Err(error)
        }
    }
}

/// Drives a core on the calling thread until `stop` is set and the core is unparked. Then it shuts the core down.
pub fn run(core: &Core, stop: &AtomicBool) {
    while !stop.load(Ordering::Acquire) {
        match core.turn() {
            Turn::Again => {}
            Turn::Park(deadline) => core.park(deadline),
        }
    }
    core.shut_down();
}

impl CoreThread {
    /// Stops the core. Its tasks end, its operations in flight are waited for, and its descriptors are closed.
    pub fn stop(mut self) {
        self.end();
    }

    /// Whether the core still runs.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    fn end(&mut self) {
        self.stop.store(true, Ordering::Release);
        self.unpark.unpark();
        if let Some(thread) = self.thread.take() {
            let _a_panic_would_have_ended_the_process = thread.join();
        }
    }
}

impl Drop for CoreThread {
    fn drop(&mut self) {
        self.end();
    }
}

impl fmt::Debug for CoreThread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CoreThread({})", if self.is_running() { "running" } else { "ended" })
    }
}

/// Guard that ends the process when a core panics. The code that runs a core's turns creates it.
pub(super) struct AbortOnPanic(pub(super) usize);

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // The process has to end also if nobody reads its standard error, so another thread writes the line.
            let core = self.0;
            let (done, written) = std::sync::mpsc::channel::<()>();
            let _ends_all_the_same = Builder::new().spawn(move || {
                eprintln!("ringway: core {core} panicked; the process ends, a restart recovers from disk");
                drop(done);
            });
            let _written_or_late = written.recv_timeout(std::time::Duration::from_secs(3));
            std::process::abort();
        }
    }
}

struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs a future on this thread until it is done, for threads that have no runtime and drive no core. Such a future can
/// wait for channels, but not for operations of a ring.
///
/// # Panics
/// Panics on a core's thread during a turn, because the core would wait for itself.
pub fn block_on<F: Future>(future: F) -> F::Output {
    assert!(Core::try_current().is_none(), "a core's thread does not block");
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(ThreadWaker(std::thread::current())));
    let mut context = Context::from_waker(&waker);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        std::thread::park();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uring::mailbox::mailbox;

    #[test]
    fn a_plain_thread_waits_for_a_mailbox() {
        let (sender, mut receiver) = mailbox(1);
        let thread = std::thread::spawn(move || block_on(receiver.receive()));
        std::thread::sleep(std::time::Duration::from_millis(10));
        sender.try_send(7).expect("room");
        assert_eq!(thread.join().expect("it ends"), Some(7));
    }
}
