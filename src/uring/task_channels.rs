//! Communication between tasks of one core: a notification, a one-shot channel and a bounded queue. All are
//! single-threaded.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// Notification that wakes all waiting tasks. Each of them then checks its own condition again.
#[derive(Debug, Default)]
pub struct Notify {
    round: Cell<u64>,
    tickets: Cell<u64>,
    /// Wakers in the order of their tickets.
    waiting: RefCell<Vec<(u64, Waker)>>,
}

/// Future that ends with the next notification. Dropping it removes its waker.
struct Notified<'a> {
    notify: &'a Notify,
    seen: u64,
    ticket: Option<u64>,
}

impl Future for Notified<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let notify = self.notify;
        if notify.round.get() != self.seen {
            return Poll::Ready(());
        }
        let ticket = *self.ticket.get_or_insert_with(|| {
            notify.tickets.set(notify.tickets.get() + 1);
            notify.tickets.get()
        });
        let mut waiting = notify.waiting.borrow_mut();
        match waiting.binary_search_by_key(&ticket, |(other, _)| *other) {
            Ok(place) => waiting[place].1.clone_from(context.waker()),
            Err(place) => waiting.insert(place, (ticket, context.waker().clone())),
        }
        Poll::Pending
    }
}

impl Drop for Notified<'_> {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        let mut waiting = self.notify.waiting.borrow_mut();
        if let Ok(place) = waiting.binary_search_by_key(&ticket, |(other, _)| *other) {
            let (_, waker) = waiting.remove(place);
            drop(waiting);
            drop(waker);
        }
    }
}

impl Notify {
    /// Wakes all tasks that wait now.
    #[inline]
    pub fn notify(&self) {
        self.round.set(self.round.get() + 1);
        let mut waiting = self.waiting.take();
        for (_, waker) in waiting.drain(..) {
            waker.wake();
        }
        // The vector's capacity is kept for the next waiters.
        self.waiting.replace_with(|woken| if woken.is_empty() { waiting } else { std::mem::take(woken) });
    }

    /// Waits for the next `notify` after this call.
    pub fn notified(&self) -> impl Future<Output = ()> + use<'_> {
        Notified { notify: self, seen: self.round.get(), ticket: None }
    }

    /// Waits until `ready` returns a value. `ready` is called at once, then after every notification.
    pub async fn until<T>(&self, mut ready: impl FnMut() -> Option<T>) -> T {
        loop {
            let notified = self.notified();
            if let Some(value) = ready() {
                return value;
            }
            notified.await;
        }
    }
}

#[derive(Debug)]
struct Once<T> {
    value: RefCell<Option<T>>,
    waker: RefCell<Option<Waker>>,
    /// Whether the sender still exists.
    open: Cell<bool>,
    /// Whether the receiver still exists.
    waiting: Cell<bool>,
}

/// Sender of a one-shot channel.
#[derive(Debug)]
pub struct OneshotSender<T>(Rc<Once<T>>);

/// Receiver of a one-shot channel. It returns `None` if the sender was dropped without a value.
#[derive(Debug)]
pub struct OneshotReceiver<T>(Rc<Once<T>>);

/// Creates a one-shot channel.
#[must_use]
pub fn oneshot<T>() -> (OneshotSender<T>, OneshotReceiver<T>) {
    asked(&Rc::new(Once {
        value: RefCell::new(None),
        waker: RefCell::new(None),
        open: Cell::new(false),
        waiting: Cell::new(false),
    }))
}

fn asked<T>(once: &Rc<Once<T>>) -> (OneshotSender<T>, OneshotReceiver<T>) {
    once.open.set(true);
    once.waiting.set(true);
    (OneshotSender(Rc::clone(once)), OneshotReceiver(Rc::clone(once)))
}

/// Pool of one-shot channels. It reuses their memory, so that a steady flow of them allocates nothing.
#[derive(Debug)]
pub struct OneshotSlots<T>(RefCell<Vec<Rc<Once<T>>>>);

/// Largest number of channels that a pool keeps.
const QUESTIONS_KEPT_MAX: usize = 8;

impl<T> Default for OneshotSlots<T> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<T> OneshotSlots<T> {
    /// Returns a one-shot channel, from the pool if one is free.
    pub fn oneshot(&self) -> (OneshotSender<T>, OneshotReceiver<T>) {
        let mut kept = self.0.borrow_mut();
        if let Some(free) = kept.iter().find(|once| Rc::strong_count(once) == 1) {
            return asked(free);
        }
        let (answer, receiver) = oneshot();
        if kept.len() < QUESTIONS_KEPT_MAX {
            kept.push(Rc::clone(&receiver.0));
        }
        (answer, receiver)
    }
}

impl<T> OneshotSender<T> {
    /// Sends the value. The value comes back if the receiver was dropped.
    ///
    /// # Errors
    /// The value, if the receiver was dropped.
    #[inline]
    pub fn give(self, value: T) -> Result<(), T> {
        if !self.0.waiting.get() {
            return Err(value);
        }
        *self.0.value.borrow_mut() = Some(value);
        Ok(())
    }
}

impl<T> Drop for OneshotSender<T> {
    fn drop(&mut self) {
        self.0.open.set(false);
        if let Some(waker) = self.0.waker.take() {
            waker.wake();
        }
    }
}

impl<T> Drop for OneshotReceiver<T> {
    fn drop(&mut self) {
        self.0.waiting.set(false);
        // A value that was not received is dropped here, and not when the channel's memory is reused.
        drop((self.0.value.take(), self.0.waker.take()));
    }
}

impl<T> Future for OneshotReceiver<T> {
    type Output = Option<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        if let Some(value) = self.0.value.borrow_mut().take() {
            return Poll::Ready(Some(value));
        }
        if !self.0.open.get() {
            return Poll::Ready(None);
        }
        *self.0.waker.borrow_mut() = Some(context.waker().clone());
        Poll::Pending
    }
}

#[derive(Debug)]
struct SharedQueue<T> {
    queue: RefCell<VecDeque<T>>,
    capacity: usize,
    changed: Notify,
    senders: Cell<usize>,
    receiver: Cell<bool>,
}

/// Sender of a queue.
#[derive(Debug)]
pub struct QueueSender<T>(Rc<SharedQueue<T>>);

/// Receiver of a queue.
#[derive(Debug)]
pub struct QueueReceiver<T>(Rc<SharedQueue<T>>);

/// Creates a queue between tasks of one core that holds up to `capacity` values.
#[must_use]
pub fn queue<T>(capacity: usize) -> (QueueSender<T>, QueueReceiver<T>) {
    let shared = Rc::new(SharedQueue {
        queue: RefCell::default(),
        capacity,
        changed: Notify::default(),
        senders: Cell::new(1),
        receiver: Cell::new(true),
    });
    (QueueSender(Rc::clone(&shared)), QueueReceiver(shared))
}

impl<T> QueueSender<T> {
    /// Sends a value if the queue has space.
    ///
    /// # Errors
    /// The value, if the queue is full or its receiver was dropped.
    pub fn try_send(&self, value: T) -> Result<(), T> {
        if !self.0.receiver.get() || self.0.queue.borrow().len() >= self.0.capacity {
            return Err(value);
        }
        self.0.queue.borrow_mut().push_back(value);
        self.0.changed.notify();
        Ok(())
    }

    /// Sends a value as soon as the queue has space.
    ///
    /// # Errors
    /// The value, if the receiver was dropped.
    pub async fn send(&self, value: T) -> Result<(), T> {
        let mut value = Some(value);
        loop {
            let changed = self.0.changed.notified();
            if let Some(unsent) = value.take() {
                match self.try_send(unsent) {
                    Ok(()) => return Ok(()),
                    Err(back) if !self.0.receiver.get() => return Err(back),
                    Err(back) => value = Some(back),
                }
            }
            changed.await;
        }
    }
}

impl<T> Clone for QueueSender<T> {
    fn clone(&self) -> Self {
        self.0.senders.set(self.0.senders.get() + 1);
        Self(Rc::clone(&self.0))
    }
}

impl<T> Drop for QueueSender<T> {
    fn drop(&mut self) {
        self.0.senders.set(self.0.senders.get() - 1);
        self.0.changed.notify();
    }
}

impl<T> QueueReceiver<T> {
    /// Returns the next value if the queue has one.
    pub fn try_receive(&mut self) -> Option<T> {
        let value = self.0.queue.borrow_mut().pop_front();
        if value.is_some() {
            self.0.changed.notify();
        }
        value
    }

    /// Waits for the next value. Returns `None` when all senders were dropped and the queue is empty.
    pub async fn receive(&mut self) -> Option<T> {
        loop {
            let shared = Rc::clone(&self.0);
            let changed = shared.changed.notified();
            if let Some(value) = self.try_receive() {
                return Some(value);
            }
            if self.0.senders.get() == 0 {
                return None;
            }
            changed.await;
        }
    }
}

impl<T> Drop for QueueReceiver<T> {
    fn drop(&mut self) {
        self.0.receiver.set(false);
        self.0.changed.notify();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(future: &mut (impl Future<Output = ()> + Unpin)) -> Poll<()> {
        Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
    }

    /// Before the fix, the waker of a dropped wait stayed in the list until the next notification. The list grew for as
    /// long as none came.
    #[test]
    fn a_cancelled_waiter_leaves_nothing_behind_and_the_others_are_still_woken() {
        let notify = Notify::default();
        let [mut first, mut second, mut third] = [(); 3].map(|()| Box::pin(notify.notified()));
        for _ in 0..2 {
            let polled = [poll(&mut first), poll(&mut second), poll(&mut third)];
            assert_eq!(polled, [Poll::Pending; 3]);
        }
        drop(second);
        assert_eq!(notify.waiting.borrow().len(), 2);
        notify.notify();
        assert_eq!((poll(&mut first), poll(&mut third)), (Poll::Ready(()), Poll::Ready(())));
        drop((first, third));
        assert!(notify.waiting.borrow().is_empty());
    }

    #[test]
    fn a_reused_oneshot_slot_keeps_no_earlier_state() {
        let questions = OneshotSlots::default();
        let (first, never) = questions.oneshot();
        drop(never);
        assert_eq!(first.give(1), Err(1), "nobody waits");
        let (second, mut waits) = questions.oneshot();
        let (third, _also_waits) = questions.oneshot();
        assert_eq!(questions.0.borrow().len(), 2, "the first one's memory serves again");
        assert_eq!((second.give(2), third.give(3)), (Ok(()), Ok(())));
        let context = &mut Context::from_waker(Waker::noop());
        assert_eq!(Pin::new(&mut waits).poll(context), Poll::Ready(Some(2)));
        drop(waits);
        let (fourth, mut waits) = questions.oneshot();
        assert_eq!(Pin::new(&mut waits).poll(context), Poll::Pending);
        drop(fourth);
        assert_eq!(Pin::new(&mut waits).poll(context), Poll::Ready(None));
    }
}
