//! Channels for openraft on one thread: bounded ones with many senders, and one-shot ones on top of the core's own.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};

use openraft_rt::{
    Mpsc, MpscReceiver, MpscSender, MpscWeakSender, Oneshot, OneshotSender, OptionalSend, SendError,
    TryRecvError,
};

use crate::uring::{self, Notify, OneshotReceiver, oneshot};

/// Constructor of bounded channels.
#[derive(Debug)]
pub struct CoreChannel;

struct Channel<T> {
    queue: RefCell<VecDeque<T>>,
    capacity: usize,
    /// Notified when a value arrives or the last sender is dropped.
    filled: Notify,
    /// Notified when a value is taken or the receiver is dropped.
    drained: Notify,
    senders: Cell<usize>,
    open: Cell<bool>,
}

/// Sender of a channel.
pub struct ChannelSender<T>(Rc<Channel<T>>);

/// Sender that does not keep the channel open.
pub struct ChannelWeakSender<T>(Weak<Channel<T>>);

/// Receiver of a channel.
pub struct ChannelReceiver<T>(Rc<Channel<T>>);

impl Mpsc for CoreChannel {
    type Sender<T: OptionalSend> = ChannelSender<T>;
    type Receiver<T: OptionalSend> = ChannelReceiver<T>;
    type WeakSender<T: OptionalSend> = ChannelWeakSender<T>;

    fn channel<T: OptionalSend>(capacity: usize) -> (ChannelSender<T>, ChannelReceiver<T>) {
        let channel = Rc::new(Channel {
            queue: RefCell::default(),
            capacity,
            filled: Notify::default(),
            drained: Notify::default(),
            senders: Cell::new(1),
            open: Cell::new(true),
        });
        (ChannelSender(Rc::clone(&channel)), ChannelReceiver(channel))
    }
}

impl<T> MpscSender<CoreChannel, T> for ChannelSender<T> {
    async fn send(&self, value: T) -> Result<(), SendError<T>> {
        let channel = &*self.0;
        let room = || {
            let may = !channel.open.get() || channel.queue.borrow().len() < channel.capacity;
            may.then_some(())
        };
        channel.drained.until(room).await;
        if !channel.open.get() {
            return Err(SendError(value));
        }
        channel.queue.borrow_mut().push_back(value);
        channel.filled.notify();
        Ok(())
    }

    fn downgrade(&self) -> ChannelWeakSender<T> {
        ChannelWeakSender(Rc::downgrade(&self.0))
    }
}

impl<T> MpscReceiver<T> for ChannelReceiver<T> {
    async fn recv(&mut self) -> Option<T> {
        let channel = Rc::clone(&self.0);
        let next = || match self.try_recv() {
            Ok(value) => Some(Some(value)),
            Err(TryRecvError::Disconnected) => Some(None),
            Err(TryRecvError::Empty) => None,
        };
        channel.filled.until(next).await
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        let channel = &*self.0;
        let value = channel.queue.borrow_mut().pop_front();
        match value {
            Some(value) => {
                channel.drained.notify();
                Ok(value)
            }
            None if channel.senders.get() == 0 => Err(TryRecvError::Disconnected),
            None => Err(TryRecvError::Empty),
        }
    }
}

impl<T> MpscWeakSender<CoreChannel, T> for ChannelWeakSender<T> {
    fn upgrade(&self) -> Option<ChannelSender<T>> {
        let channel = self.0.upgrade().filter(|channel| channel.senders.get() > 0)?;
        channel.senders.set(channel.senders.get() + 1);
        Some(ChannelSender(channel))
    }
}

impl<T> Clone for ChannelSender<T> {
    fn clone(&self) -> Self {
        self.0.senders.set(self.0.senders.get() + 1);
        Self(Rc::clone(&self.0))
    }
}

impl<T> Clone for ChannelWeakSender<T> {
    fn clone(&self) -> Self {
        Self(Weak::clone(&self.0))
    }
}

impl<T> Drop for ChannelSender<T> {
    fn drop(&mut self) {
        self.0.senders.set(self.0.senders.get() - 1);
        if self.0.senders.get() == 0 {
            self.0.filled.notify();
        }
    }
}

impl<T> Drop for ChannelReceiver<T> {
    fn drop(&mut self) {
        self.0.open.set(false);
        // Dropped after the borrow has ended: the destructor of a value may use this channel again.
        let left = self.0.queue.take();
        self.0.drained.notify();
        drop(left);
    }
}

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
