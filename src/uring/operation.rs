//! Table of the operations in flight. It owns their memory and descriptors while the kernel uses them.
//!
//! An operation whose caller has dropped it stays in the table until it has completed. Its buffer then returns to the
//! slab, and a descriptor that it opened is closed. An operation that would wait for a peer is cancelled.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use crate::base::limits::OPERATIONS_IN_FLIGHT_MAX;

use super::buffer::Buffer;
use super::core::{Core, WeakCore};
use super::disk_watch::DiskWork;
use super::errno::Errno;
use super::op::{Completion, Op, Outcome};

/// Result of a completed operation, and its buffer if it had one.
pub type Completed = (Result<Outcome, Errno>, Option<Buffer>);

enum State {
    Pending(Option<Waker>),
    Ready(Completed),
    /// A zero-copy send has its result and waits for the kernel's notification.
    Half(Result<Outcome, Errno>, Option<Waker>),
    GivenUp,
}

#[derive(Default)]
pub(crate) struct Operations(RefCell<Table>);

/// Slots and queue of the operations. Free slots are reused, so that a steady load allocates nothing.
#[derive(Default)]
struct Table {
    in_flight: usize,
    /// Short steps among them. They have a queue of their own, and must not keep the log or a socket waiting here.
    short: usize,
    slots: Vec<Slot>,
    free: Vec<u32>,
    waiting: VecDeque<(u64, Op)>,
}

struct Slot {
    /// Number of times that the slot was used. It is the upper half of the token, so that no old token refers to a new
    /// operation.
    life: u32,
    /// Whether the operation may wait for a peer for ever.
    waits: bool,
    is_short: bool,
    /// Whether the caller can do without the operation if the disk is full.
    is_optional: bool,
    disk_work: Option<DiskWork>,
    state: Option<State>,
}

impl Table {
    fn has_room(&self) -> bool {
        self.in_flight - self.short < OPERATIONS_IN_FLIGHT_MAX
    }

    /// Notes that the ring does not have an operation any more.
    fn leave(&mut self, token: u64) {
        self.in_flight -= 1;
        let was_short = std::mem::take(&mut self.slot(token).is_short);
        self.short -= usize::from(was_short);
    }

    fn slot(&mut self, token: u64) -> &mut Slot {
        &mut self.slots[(token & u64::from(u32::MAX)) as usize]
    }

    fn insert(&mut self, state: State, waits: bool, is_short: bool, disk_work: Option<DiskWork>) -> u64 {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot { life: 0, waits, is_short, is_optional: false, disk_work, state: None });
            u32::try_from(self.slots.len() - 1).expect("fewer operations than memory has bytes")
        });
        let slot = &mut self.slots[index as usize];
        slot.life = slot.life.wrapping_add(1);
        (slot.waits, slot.is_short) = (waits, is_short);
        slot.disk_work = disk_work;
        slot.state = Some(state);
        u64::from(slot.life) << 32 | u64::from(index)
    }

    fn state(&mut self, token: u64) -> Option<&mut Option<State>> {
        let slot = self.slots.get_mut((token & u64::from(u32::MAX)) as usize)?;
        (u64::from(slot.life) == token >> 32 && slot.state.is_some()).then_some(&mut slot.state)
    }

    fn remove(&mut self, token: u64) -> Option<State> {
        let state = self.state(token)?.take();
        self.free.push((token & u64::from(u32::MAX)) as u32);
        state
    }

    /// Removes an operation from the queue of those that the ring has not received.
    fn take_waiting(&mut self, token: u64) -> Option<Op> {
        let place = self.waiting.iter().position(|(waiting, _)| *waiting == token)?;
        self.waiting.remove(place).map(|(_, op)| op)
    }
}

impl Operations {
    /// Returns a token for `op`, and `op` itself if it may go to the ring now.
    #[inline]
    pub(crate) fn start(&self, op: Op, is_optional: bool) -> (u64, Option<Op>) {
        let mut table = self.0.borrow_mut();
        let is_short = op.is_short_step();
        let token = table.insert(State::Pending(None), op.waits_for_a_peer(), is_short, DiskWork::of(&op));
        table.slot(token).is_optional = is_optional;
        if is_short || (table.has_room() && table.waiting.is_empty()) {
            table.short += usize::from(is_short);
            table.in_flight += 1;
            return (token, Some(op));
        }
        table.waiting.push_back((token, op));
        (token, None)
    }

    /// Queues the operation that `start` returned, because the ring could not take it. The next round pushes it.
    pub(crate) fn defer(&self, token: u64, op: Op) {
        let mut table = self.0.borrow_mut();
        table.leave(token);
        table.waiting.push_back((token, op));
    }

    /// Returns the next queued operation, if the number in flight allows one more.
    pub(crate) fn next_waiting(&self) -> Option<(u64, Op)> {
        let mut table = self.0.borrow_mut();
        if !table.has_room() {
            return None;
        }
        let next = table.waiting.pop_front()?;
        table.in_flight += 1;
        Some(next)
    }

    pub(crate) fn in_flight(&self) -> usize {
        let table = self.0.borrow();
        table.in_flight + table.waiting.len()
    }

    /// Returns the tokens of unfinished operations that wait for a peer.
    pub(crate) fn cancellable(&self) -> Vec<u64> {
        self.unfinished(|slot| slot.waits)
    }

    /// Returns the tokens of unfinished operations that give a disk this amount of work.
    pub(super) fn on_disk(&self, work: DiskWork) -> Vec<u64> {
        self.unfinished(|slot| slot.disk_work == Some(work))
    }

    fn unfinished(&self, is_meant: impl Fn(&Slot) -> bool) -> Vec<u64> {
        let table = self.0.borrow();
        let waits = |slot: &Slot| is_meant(slot) && !matches!(slot.state, None | Some(State::Ready(_)));
        let named = (0_u64..).zip(&table.slots).filter(|(_, slot)| waits(slot));
        named.map(|(index, slot)| u64::from(slot.life) << 32 | index).collect()
    }

    /// Completes an operation as cancelled if the ring has not received it yet. Returns false for any other operation.
    pub(crate) fn cancel_waiting(&self, token: u64) -> bool {
        let mut table = self.0.borrow_mut();
        let Some(op) = table.take_waiting(token) else { return false };
        // The operation's handles are dropped while the table is not borrowed: dropping the last handle of a file
        // submits its close here.
        drop(table);
        let buffer = op.into_buffer();
        let mut table = self.0.borrow_mut();
        let state = table.state(token).expect("one that waits for its place has a slot");
        let before = state.replace(State::Ready((Err(Errno::CANCELED), buffer)));
        drop(table);
        if let Some(State::Pending(Some(waker))) = before {
            waker.wake();
        }
        true
    }

    pub(crate) fn complete(&self, core: &Core, completion: Completion) {
        let Completion { token, result, buffer, more } = completion;
        if matches!(result, Err(errno) if errno.is_disk_full())
            && !self.0.borrow_mut().slot(token).is_optional
        {
            core.disk_full().set_failed();
        }
        let mut table = self.0.borrow_mut();
        let Some(state) = table.state(token) else {
            unreachable!("completion for unknown operation {token:#x}")
        };
        let before = state.take().expect("a live slot has a state");
        if more {
            let (after, waker) = match before {
                State::Pending(waker) | State::Half(_, waker) => (State::Half(result, None), waker),
                State::GivenUp | State::Ready(_) => (State::GivenUp, None),
            };
            *state = Some(after);
            drop(table);
            // A task that waits for the first half alone continues. One that waits for both halves polls again.
            if let Some(waker) = waker {
                waker.wake();
            }
            return;
        }
        let (done, waker) = match before {
            State::Pending(waker) => ((result, buffer), waker),
            State::Half(first, waker) => ((both(first, result), buffer), waker),
            State::GivenUp | State::Ready(_) => {
                *state = Some(State::GivenUp);
                let _gone = table.remove(token);
                table.leave(token);
                drop(table);
                close_unwanted(core, result);
                return;
            }
        };
        *state = Some(State::Ready(done));
        table.leave(token);
        drop(table);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn poll(&self, token: u64, waker: &Waker) -> Poll<Completed> {
        let mut table = self.0.borrow_mut();
        let state = table.state(token).and_then(Option::as_mut);
        match state {
            Some(State::Pending(place) | State::Half(_, place)) => {
                match place {
                    Some(known) => known.clone_from(waker),
                    None => *place = Some(waker.clone()),
                }
                Poll::Pending
            }
            Some(State::Ready(_)) => match table.remove(token) {
                Some(State::Ready(done)) => Poll::Ready(done),
                _ => unreachable!("the state was just seen"),
            },
            Some(State::GivenUp) | None => unreachable!("operation {token:#x} is polled by its one owner"),
        }
    }

    /// Returns the result of a zero-copy send as soon as its first half is complete: the number of bytes sent, or the
    /// error. A send without a second half is complete as a whole.
    fn poll_sent(&self, token: u64, waker: &Waker) -> Poll<Result<usize, Errno>> {
        let mut table = self.0.borrow_mut();
        match table.state(token).and_then(Option::as_mut) {
            Some(State::Half(result, _) | State::Ready((result, _))) => Poll::Ready(sent_bytes(result)),
            Some(State::Pending(place)) => {
                *place = Some(waker.clone());
                Poll::Pending
            }
            Some(State::GivenUp) | None => unreachable!("operation {token:#x} is polled by its one owner"),
        }
    }

    /// Marks an operation as given up by its caller. Returns true if the ring has the operation and has to cancel it.
    fn give_up(&self, core: &Core, token: u64) -> bool {
        let mut table = self.0.borrow_mut();
        let Some(state) = table.state(token) else { return false };
        match state.replace(State::GivenUp) {
            Some(State::Pending(_) | State::Half(..)) => {
                let waiting = table.waiting.iter().find(|(waiting, _)| *waiting == token);
                let Some((_, op)) = waiting else { return true };
                if op.waits_for_a_peer() {
                    let op = table.take_waiting(token);
                    let _gone = table.remove(token);
                    drop(table);
                    drop(op);
                }
                false
            }
            Some(State::Ready((result, buffer))) => {
                let _gone = table.remove(token);
                drop(table);
                drop(buffer);
                close_unwanted(core, result);
                false
            }
            Some(State::GivenUp) | None => false,
        }
    }
}

/// Closes the descriptor of a result that no task waits for any more.
fn close_unwanted(core: &Core, result: Result<Outcome, Errno>) {
    if let Ok(Some(raw)) = result.as_ref().map(Outcome::descriptor) {
        core.detach(Op::Close { raw, aside: false });
    }
}

/// Combines the two answers of a zero-copy send.
fn both(first: Result<Outcome, Errno>, last: Result<Outcome, Errno>) -> Result<Outcome, Errno> {
    match (first?, last) {
        (Outcome::Count(bytes), Ok(Outcome::Notified { copied })) => Ok(Outcome::Sent { bytes, copied }),
        (first, _) => Ok(first),
    }
}

fn sent_bytes(result: &Result<Outcome, Errno>) -> Result<usize, Errno> {
    match result {
        Ok(Outcome::Count(bytes) | Outcome::Sent { bytes, .. }) => Ok(*bytes),
        Ok(other) => unreachable!("a send completed with {other:?}"),
        Err(errno) => Err(*errno),
    }
}

/// Operation in flight. Dropping it gives up its result; the core still waits for the kernel to finish.
#[must_use = "an operation's result says whether it happened"]
pub struct Operation {
    core: WeakCore,
    token: u64,
    cancellable: bool,
    finished: bool,
}

impl Operation {
    pub(crate) fn new(core: WeakCore, token: u64, cancellable: bool) -> Self {
        Self { core, token, cancellable, finished: false }
    }

    /// Waits until the bytes of a send are queued on the connection, in order. The kernel may still hold the buffer
    /// then.
    pub(crate) async fn sent(&mut self) -> Result<usize, Errno> {
        let token = self.token;
        let core = self.core.upgrade();
        std::future::poll_fn(move |context| match &core {
            Some(core) => core.operations().poll_sent(token, context.waker()),
            None => Poll::Ready(Err(Errno::CANCELED)),
        })
        .await
    }

    /// Asks the kernel to cancel the operation and waits for its completion. Afterwards the kernel holds nothing of the
    /// operation.
    pub async fn cancel(self) -> Completed {
        if let Some(core) = self.core.upgrade() {
            core.cancel(self.token);
        }
        self.await
    }
}

impl Future for Operation {
    type Output = Completed;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Completed> {
        let Some(core) = self.core.upgrade() else { return Poll::Ready((Err(Errno::CANCELED), None)) };
        let polled = core.operations().poll(self.token, context.waker());
        self.finished = polled.is_ready();
        polled
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        if let Some(core) = self.core.upgrade()
            && core.operations().give_up(&core, self.token)
            && self.cancellable
        {
            core.cancel(self.token);
        }
    }
}
