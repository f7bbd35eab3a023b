//! Answers from a core to any thread. An answer is a future for any runtime, or a blocking wait without one.

use std::fmt;
use std::future::Future;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use super::presence::{AbsenceWatch, ShardError, ShardFailure};
use crate::base::error::convertible;
use crate::state::cluster::Holders;
use crate::uring::{Core, block_on};

/// Message of a node that has stopped.
pub(crate) const NODE_STOPPED: &str = "the node has stopped";
/// Message of a call to a shard that has stopped. A handle of a shard does not keep its node running.
pub(crate) const SHARD_STOPPED: &str =
    "the shard has stopped: its node was shut down, the last `Engine` was dropped, or its disk has failed";

enum State<T> {
    Waiting(Option<Waker>),
    Answered(T),
    Dropped,
    Taken,
}

struct Shared<T>(Mutex<State<T>>);

/// Answer that is yet to come, as a future for any runtime. `wait` blocks the thread instead.
///
/// The call sends its request at once. Dropping the reply only ends the waiting: the request is carried out all the
/// same, unless the node refuses it or is too busy to take it. A call whose only result is its answer ends with the
/// reply, and says so. Such calls open a file or wait for news.
#[must_use = "nothing else tells what came of the request"]
pub struct Reply<T, E = NoAnswer>(Source<T, E>);

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl<T, E> UnwindSafe for Reply<T, E> {}
impl<T, E> RefUnwindSafe for Reply<T, E> {}

/// Source of an answer.
enum Source<T, E> {
    /// The core answers. A call to a shard also has the means to explain a failure.
    Core(Arc<Shared<Result<T, E>>>, Option<Explainer<E>>),
    /// The waiting task or thread does the last part of the work itself. Nobody else takes the lock: it only makes the
    /// reply `Sync`.
    Here(Mutex<Work<T, E>>),
}

/// Watch on a call's shard, and the function that corrects the call's error if the shard was closed.
type Explainer<E> = (AbsenceWatch, fn(E, Holders) -> E);

type Work<T, E> = Pin<Box<dyn Future<Output = Result<T, E>> + Send>>;

/// Sender of the answer, for one use.
pub(crate) struct Replier<T>(Option<Arc<Shared<T>>>);

/// Reason why no answer will come. The error type of every request includes both reasons.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoAnswer {
    /// The node has stopped, or the shard of the call is not open on it. [`Reply::or_elsewhere`] tells these apart.
    #[error("the shard is not open on this node, the node has stopped, or the last `Engine` was dropped")]
    Stopped,
    /// The request was not taken: too many requests wait for an answer, or the node is opening the shard of the call.
    #[error("the node is busy and has not taken the request; try again")]
    Busy,
}

convertible!(NoAnswer, Unavailable);

/// Creates the two ends of an answer.
pub(crate) fn reply<T, E>() -> (Replier<Result<T, E>>, Reply<T, E>) {
    let shared = Arc::new(Shared(Mutex::new(State::Waiting(None))));
    (Replier(Some(Arc::clone(&shared))), Reply(Source::Core(shared, None)))
}

impl<T> Replier<T> {
    pub(crate) fn answer(mut self, value: T) {
        if let Some(shared) = self.0.take() {
            shared.settle(State::Answered(value));
        }
    }

    /// Returns whether the reply was dropped, so that no answer is expected any more.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.0.as_ref().is_none_or(|shared| Arc::strong_count(shared) == 1)
    }

    /// Returns a function that tells whether the reply was dropped without its answer, also after `answer`. It must be
    /// called on this thread. `is_abandoned` is false while the function exists.
    pub(crate) fn watch(&self) -> impl Fn() -> bool + use<T> {
        let shared = self.0.clone();
        move || {
            let Some(shared) = &shared else { return true };
            let state = shared.0.lock();
            match *state {
                State::Waiting(_) => Arc::strong_count(shared) == 2,
                State::Answered(_) | State::Dropped => Arc::strong_count(shared) == 1,
                State::Taken => false,
            }
        }
    }
}

impl<T, E: ShardFailure> Replier<Result<T, E>> {
    /// Answers that the shard is not open on this node.
    pub(crate) fn absent(self, holders: Holders) {
        self.answer(Err(E::absent(holders)));
    }
}

impl<T> Drop for Replier<T> {
    fn drop(&mut self) {
        if let Some(shared) = self.0.take() {
            shared.settle(State::Dropped);
        }
    }
}

impl<T> Shared<T> {
    fn settle(&self, to: State<T>) {
        let before = std::mem::replace(&mut *self.0.lock(), to);
        let State::Waiting(Some(waker)) = before else { return };
        match Core::try_current() {
            Some(core) => core.wake_outside(waker),
            None => waker.wake(),
        }
    }
}

impl<T, E> Reply<T, E> {
    /// Creates a reply whose last part runs where it is awaited. That part never runs if the reply is dropped, so the
    /// caller sends every request with an effect before this call.
    pub(crate) fn of(work: impl Future<Output = Result<T, E>> + Send + 'static) -> Self {
        Self(Source::Here(Mutex::new(Box::pin(work))))
    }

    /// Makes this the reply of a call to a shard. The watch has begun before the call.
    pub(crate) fn of_shard(mut self, watch: AbsenceWatch) -> Self
    where
        E: ShardFailure,
    {
        if let Source::Core(_, explainer) = &mut self.0 {
            *explainer = Some((watch, E::interrupted));
        }
        self
    }
}

impl<T: Send + 'static> Reply<T> {
    /// Returns the reply with an error that names the holders if the call's shard is not open on this node.
    pub fn or_elsewhere(self) -> Reply<T, ShardError> {
        let watch = match &self.0 {
            Source::Core(_, explainer) => explainer.as_ref().map(|(watch, _)| watch.clone()),
            Source::Here(_) => None,
        };
        let explained = move |why: NoAnswer| {
            watch.and_then(|watch| watch.holders()).map_or(why.into(), ShardError::Elsewhere)
        };
        Reply::of(async move { self.await.map_err(explained) })
    }
}

impl<T, E: From<NoAnswer>> Reply<T, E> {
    /// Creates the answer to a request that was not taken.
    pub(crate) fn none(why: NoAnswer) -> Self {
        let (replier, waiting) = reply();
        replier.answer(Err(why.into()));
        waiting
    }

    /// Blocks this thread until the answer is there. Must not be used inside an asynchronous runtime: on the thread
    /// of a guest core, the answer would never come.
    ///
    /// # Errors
    /// The request's errors. `Stopped` also means that an answer will never come.
    ///
    /// # Panics
    /// Panics within a task of a core, because the core would wait for its own answer.
    pub fn wait(self) -> Result<T, E> {
        block_on(self)
    }
}

impl<T, E: From<NoAnswer>> State<Result<T, E>> {
    fn take(&mut self) -> Result<T, E> {
        match std::mem::replace(self, Self::Taken) {
            Self::Answered(value) => value,
            Self::Dropped | Self::Taken | Self::Waiting(_) => Err(NoAnswer::Stopped.into()),
        }
    }
}

impl<T, E: From<NoAnswer>> Future for Reply<T, E> {
    type Output = Result<T, E>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (shared, explainer) = match &mut self.0 {
            Source::Core(shared, explainer) => (shared, explainer),
            Source::Here(work) => {
                let work = work.get_mut();
                return work.as_mut().poll(context);
            }
        };
        let mut state = shared.0.lock();
        if let State::Waiting(place) = &mut *state {
            *place = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(state.take().map_err(|error| {
            match explainer.as_ref().and_then(|(watch, explain)| Some((watch.holders()?, explain))) {
                Some((holders, explain)) => explain(error, holders),
                None => error,
            }
        }))
    }
}

impl<T, E> fmt::Debug for Reply<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

impl<T> fmt::Debug for Replier<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Replier")
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::uring::block_on;

    #[test]
    fn an_answer_reaches_a_blocked_thread_and_a_future() {
        let (replier, waiting) = reply::<_, NoAnswer>();
        let thread = thread::spawn(move || waiting.wait());
        replier.answer(Ok(7));
        assert_eq!(thread.join().expect("it ends"), Ok(7));
        let (replier, waiting) = reply::<_, NoAnswer>();
        let thread = thread::spawn(move || block_on(waiting));
        replier.answer(Ok(8));
        assert_eq!(thread.join().expect("it ends"), Ok(8));
    }

    #[test]
    fn a_node_that_stops_leaves_nobody_waiting() {
        let (replier, waiting) = reply::<u32, NoAnswer>();
        drop(replier);
        assert_eq!(waiting.wait(), Err(NoAnswer::Stopped));
        let (replier, waiting) = reply::<u32, NoAnswer>();
        drop(waiting);
        assert!(replier.is_abandoned());
        assert_eq!(Reply::<u32>::none(NoAnswer::Busy).wait(), Err(NoAnswer::Busy));
    }
}
