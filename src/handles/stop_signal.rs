//! Signal by which the guests of a node stop together.

use std::fmt;
use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// Asks all guests of a node to stop when it is dropped.
#[derive(Debug)]
pub(crate) struct StopOnDrop(pub(crate) StopSignal);

/// Signal to all guests of a node that they have to stop. All clones share one state.
#[derive(Clone, Default)]
pub(crate) struct StopSignal(Arc<Mutex<Raised>>);

#[derive(Default)]
struct Raised {
    raised: bool,
    /// Wakers of the waiting cores, at most one for each core.
    waiting: Vec<Waker>,
}

impl StopSignal {
    fn lock(&self) -> parking_lot::MutexGuard<'_, Raised> {
        self.0.lock()
    }

    fn raise(&self) {
        let mut sign = self.lock();
        sign.raised = true;
        let waiting = std::mem::take(&mut sign.waiting);
        drop(sign);
        waiting.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn raised(&self) -> impl Future<Output = ()> {
        poll_fn(|context| {
            let mut sign = self.lock();
            if sign.raised {
                return Poll::Ready(());
            }
            if !sign.waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                sign.waiting.push(context.waker().clone());
            }
            Poll::Pending
        })
    }
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.raise();
    }
}

impl fmt::Debug for StopSignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StopSignal({})", if self.lock().raised { "raised" } else { "down" })
    }
}
