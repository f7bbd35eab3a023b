//! Tasks, timers, timeouts and random numbers for openraft on the current core.

use std::fmt;
use std::future::{Future, ready};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, OptionalSend};
use rand::TryRng;

use crate::uring::{
    Core, Elapsed, KernelOptions, KernelRing, Priority, Sleep, Task, Turn, Unpark, sleep, sleep_until,
};

use super::channel::{CoreChannel, CoreOnce};
use super::clock::{Moment, nanos};
use super::mutex::CoreMutex;
use super::watch::CoreWatch;

/// Runtime of openraft, which acts on the current core. A value of this type owns a separate core, for openraft's
/// conformance suite.
pub struct CoreRuntime(Core);

/// Handle of a task of openraft. The task continues when the handle is dropped.
pub struct Spawned<T>(Task<T>);

/// Error: the task ended without an output because its core was shut down.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the task was ended with its core")]
pub struct Aborted;

/// Future with a time-out.
pub struct Timed<F> {
    future: Pin<Box<F>>,
    sleep: Pin<Box<Sleep>>,
}

impl AsyncRuntime for CoreRuntime {
    type JoinError = Aborted;
    type JoinHandle<T: OptionalSend + 'static> = Spawned<T>;
    type Sleep = Sleep;
    type Instant = Moment;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timed<T>;
    type ThreadLocalRng = CoreRandom;
    type Mpsc = CoreChannel;
    type Watch = CoreWatch;
    type Oneshot = CoreOnce;
    type Mutex<T: OptionalSend + 'static> = CoreMutex<T>;

    fn spawn<T>(future: T) -> Spawned<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        Spawned(Core::current().spawn(Priority::Urgent, future))
    }

    fn sleep(duration: Duration) -> Sleep {
        sleep(nanos(duration))
    }

    fn sleep_until(deadline: Moment) -> Sleep {
        sleep_until(deadline.0)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Timed<F> {
        Timed { future: Box::pin(future), sleep: Box::pin(sleep(nanos(duration))) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Moment, future: F) -> Timed<F> {
        Timed { future: Box::pin(future), sleep: Box::pin(sleep_until(deadline.0)) }
    }

    fn is_panic(_: &Aborted) -> bool {
        false // a panic ends the process
    }

    fn thread_rng() -> CoreRandom {
        CoreRandom
    }

    fn new(_threads: usize) -> Self {
        let ring =
            KernelRing::open(KernelOptions::default()).expect("only tests make a runtime of their own");
        #[cfg(test)]
        let ring = crate::raft::test_clock::SimulatedClock::new(ring);
        Self(Core::new(Box::new(ring), 4, 4096))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        let waker = Waker::from(Arc::new(UnparkWaker(self.0.unparker())));
        let mut future = pin!(future);
        loop {
            let polled = self.0.enter(|| future.as_mut().poll(&mut Context::from_waker(&waker)));
            if let Poll::Ready(output) = polled {
                return output;
            }
            if let Turn::Park(deadline) = self.0.turn() {
                self.0.park(deadline);
            }
        }
    }

    /// Runs on the core itself, because openraft has no blocking work.
    fn spawn_blocking<F, T>(f: F) -> impl Future<Output = Result<T, io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        ready(Ok(f()))
    }
}

impl fmt::Debug for CoreRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CoreRuntime")
    }
}

impl Drop for CoreRuntime {
    fn drop(&mut self) {
        self.0.shut_down();
    }
}

impl<T> Future for Spawned<T> {
    type Output = Result<T, Aborted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T, Aborted>> {
        Pin::new(&mut self.0).poll(context).map(|output| output.ok_or(Aborted))
    }
}

impl<F: Future> Future for Timed<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<F::Output, Elapsed>> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        self.sleep.as_mut().poll(context).map(|()| Err(Elapsed))
    }
}

struct UnparkWaker(Arc<dyn Unpark>);

impl Wake for UnparkWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Random number generator of the current core, with which openraft spreads election timeouts. The numbers come from
/// the core's ring, and so from the seed of a simulation.
#[derive(Debug)]
pub struct CoreRandom;

impl TryRng for CoreRandom {
    type Error = !;

    fn try_next_u32(&mut self) -> Result<u32, !> {
        Ok(u32::from_le_bytes(Core::current().random()))
    }

    fn try_next_u64(&mut self) -> Result<u64, !> {
        Ok(u64::from_le_bytes(Core::current().random()))
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), !> {
        for chunk in out.chunks_mut(8) {
            let drawn: [u8; 8] = Core::current().random();
            chunk.copy_from_slice(&drawn[..chunk.len()]);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs openraft's conformance suite on the kernel's ring. The suite asserts upper bounds on times, which hold on a
    /// busy machine only with the clock of `test_clock`.
    #[test]
    fn the_runtime_passes_openrafts_suite() {
        openraft_rt::testing::Suite::<CoreRuntime>::test_all();
    }
}
