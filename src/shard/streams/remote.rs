//! Handle of a value that stays on another core. The handle sends closures, which that core runs with the value.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::shard::types::change::ChangeError;
use crate::uring::{MailSender, mailbox};

/// Errands that wait for one value. A stream has a few for each piece in flight.
const ERRANDS_MAX: usize = 1024;

/// Work with a value. It returns the part that has to wait, if there is one.
type Errand<T> = Box<dyn FnOnce(&Rc<T>) -> Option<LocalBoxFuture<'static, ()>> + Send>;

/// Handle of a value on another core. A call fails with `Stopped` once that core has given the value up.
pub(crate) struct Remote<T>(MailSender<Errand<T>>);

impl<T: 'static> Remote<T> {
    /// Returns the handle of a value, and the future that serves it. That future ends when the handle is dropped, and
    /// ends the errands that still wait.
    pub(super) fn of(value: Rc<T>) -> (Self, impl Future<Output = ()>) {
        let (errands, mut inbox) = mailbox::<Errand<T>>(ERRANDS_MAX);
        let mut waiting = FuturesUnordered::new();
        let serving = poll_fn(move |context| {
            while let Poll::Ready(errand) = pin!(inbox.receive()).poll(context) {
                let Some(errand) = errand else { return Poll::Ready(()) };
                waiting.extend(errand(&value));
            }
            while let Poll::Ready(Some(())) = waiting.poll_next_unpin(context) {}
            Poll::Pending
        });
        (Self(errands), serving)
    }

    /// Returns the result of a function. The function runs even if the caller has gone.
    pub(super) async fn call<R: Send + 'static>(
        &self,
        work: impl FnOnce(&T) -> R + Send + 'static,
    ) -> Result<R, ChangeError> {
        self.answer_of(|value, answer| {
            let _the_caller_has_gone = answer.try_send(work(value));
            None
        })
        .await
    }

    /// Returns the result of work that waits.
    pub(super) async fn ask<R: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&T) -> R + Send + 'static,
    ) -> Result<R, ChangeError> {
        self.begin(async |value, answer| drop(answer.try_send(work(value).await))).await
    }

    /// Returns the answer of work that may go on after it.
    pub(super) async fn begin<R: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&T, MailSender<R>) + Send + 'static,
    ) -> Result<R, ChangeError> {
        self.answer_of(|value, answer| {
            let value = Rc::clone(value);
            Some(Box::pin(async move { work(&value, answer).await }))
        })
        .await
    }

    /// Has a function run without waiting for it. It is left out if the other core is stuck.
    pub(super) fn tell(&self, work: impl FnOnce(&T) + Send + 'static) {
        drop(self.0.try_send(Box::new(|value| {
            work(value);
            None
        })));
    }

    async fn answer_of<R: Send + 'static>(
        &self,
        errand: impl FnOnce(&Rc<T>, MailSender<R>) -> Option<LocalBoxFuture<'static, ()>> + Send + 'static,
    ) -> Result<R, ChangeError> {
        let (answer, mut answered) = mailbox(1);
        // A refused errand is dropped with its sender, which ends the wait.
        drop(self.0.send(Box::new(|value| errand(value, answer))).await);
        answered.receive().await.ok_or(ChangeError::Stopped)
    }
}
