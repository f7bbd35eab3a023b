//! Limits the files and buffers that reads, joins, or writes of uploads have at a time. A `Semaphore` would wake all
//! waiting calls for each turn.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use crate::base::limits::OBJECT_READS_MAX;
use crate::uring::{OneshotSender, oneshot};

/// Turns of a shard, which are given in the order of the requests.
pub(crate) struct Turns {
    most: usize,
    taken: Cell<usize>,
    waiting: RefCell<VecDeque<OneshotSender<Turn>>>,
}

/// Right to have a file and a buffer. Dropping the value passes the right on.
pub(crate) struct Turn(Option<Rc<Turns>>);

impl Default for Turns {
    fn default() -> Self {
        Self::new(OBJECT_READS_MAX)
    }
}

impl Turns {
    pub(crate) fn new(most: usize) -> Self {
        Self { most, taken: Cell::default(), waiting: RefCell::default() }
    }

    pub(crate) async fn take(self: &Rc<Self>) -> Turn {
        if self.taken.get() < self.most {
            self.taken.set(self.taken.get() + 1);
            return Turn(Some(Rc::clone(self)));
        }
        let (sender, turn) = oneshot();
        self.waiting.borrow_mut().push_back(sender);
        turn.await.expect("a sender leaves the queue only to give a turn")
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(turns) = self.0.take() else { return };
        let next = || turns.waiting.borrow_mut().pop_front();
        while let Some(sender) = next() {
            match sender.give(Self(Some(Rc::clone(&turns)))) {
                Ok(()) => return,
                Err(mut refused) => drop(refused.0.take()),
            }
        }
        turns.taken.set(turns.taken.get() - 1);
    }
}
