//! One-shot channels for openraft, on top of the core's own.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use openraft_rt::{Oneshot, OneshotSender, OptionalSend};

use crate::uring::{self, OneshotReceiver, oneshot};

/// Constructor of one-shot channels.
#[derive(Debug)]
pub struct CoreOnce;

/// Sender of the single value.
#[derive(Debug)]
pub struct OnceSender<T>(uring::OneshotSender<T>);

/// Receiver of the single value.
#[derive(Debug)]
pub struct OnceReceiver<T>(OneshotReceiver<T>);

/// Error: the sender was dropped without sending a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the sender has ended without an answer")]
pub struct NoAnswer;

impl Oneshot for CoreOnce {
    type Sender<T: OptionalSend> = OnceSender<T>;
    type Receiver<T: OptionalSend> = OnceReceiver<T>;
    type ReceiverError = NoAnswer;

    fn channel<T: OptionalSend>() -> (OnceSender<T>, OnceReceiver<T>) {
        let (answer, receiver) = oneshot();
        (OnceSender(answer), OnceReceiver(receiver))
    }
}

impl<T> OneshotSender<T> for OnceSender<T> {
    fn send(self, value: T) -> Result<(), T> {
        self.0.give(value)
    }
}

impl<T> Future for OnceReceiver<T> {
    type Output = Result<T, NoAnswer>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T, NoAnswer>> {
        Pin::new(&mut self.0).poll(context).map(|answer| answer.ok_or(NoAnswer))
    }
}
