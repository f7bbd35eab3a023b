//! Batches the wakes of other threads, because each wake is a system call. Without a batch, a thread that waits for
//! many answers would also fall asleep between them.

use std::cell::{Cell, RefCell};
use std::task::Waker;

use crate::base::limits::OUTSIDE_WAKES_MAX;

#[derive(Default)]
pub(crate) struct WakeBatch {
    gathers: Cell<bool>,
    waiting: RefCell<Vec<Waker>>,
}

impl WakeBatch {
    /// Wakes at once or, while wakes are gathered, together with the others.
    pub(crate) fn wake(&self, waker: Waker) {
        if !self.gathers.get() {
            return waker.wake();
        }
        self.waiting.borrow_mut().push(waker);
        if self.waiting.borrow().len() >= OUTSIDE_WAKES_MAX {
            self.wake_all();
        }
    }

    /// Collects wakes while `run` runs, and sends them afterwards.
    pub(crate) fn gather<T>(&self, run: impl FnOnce() -> T) -> T {
        self.gathers.set(true);
        let done = run();
        self.gathers.set(false);
        self.wake_all();
        done
    }

    fn wake_all(&self) {
        let mut waiting = self.waiting.take();
        waiting.drain(..).for_each(Waker::wake);
        // The vector's capacity is kept.
        self.waiting.replace_with(|newer| if newer.is_empty() { waiting } else { std::mem::take(newer) });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn wakes_are_batched_and_none_is_lost() {
        let outside = WakeBatch::default();
        let count = Arc::new(Count::default());
        let woken = || count.0.load(Ordering::Relaxed);
        let wake = || outside.wake(Waker::from(Arc::clone(&count)));
        wake();
        assert_eq!(woken(), 1, "at once where nothing is gathered");
        outside.gather(|| {
            for _ in 1..OUTSIDE_WAKES_MAX {
                wake();
            }
            assert_eq!(woken(), 1);
            wake();
            assert_eq!(woken(), 1 + OUTSIDE_WAKES_MAX, "no more than so many wait");
            wake();
        });
        assert_eq!(woken(), 2 + OUTSIDE_WAKES_MAX);
    }
}
