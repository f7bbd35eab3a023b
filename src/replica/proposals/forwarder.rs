//! Open stream that carries proposals to the leader on another node.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;

use futures_util::future::{Either, select};

use super::attempt::{Attempt, Encoded};
use crate::ids::NodeId;
use crate::raft::CommandFormat;
use crate::transport::{StreamError, StreamSender};
use crate::uring::{Notify, OneshotSender, oneshot};
use crate::wire::{Propose, ProposeV3, ProposeV7, ProposeV9, ProposeV10, ProposeV13};

/// Open stream to one leader.
#[derive(Debug)]
pub(crate) struct Forwarder {
    pub(super) leader: NodeId,
    sender: StreamSender,
    next: Cell<u64>,
    pub(super) waiting: RefCell<BTreeMap<u64, OneshotSender<Attempt>>>,
    pub(super) broken: Cell<bool>,
    /// Notified when the stream is broken.
    ended: Notify,
}

impl Forwarder {
    /// Creates the forwarder of an open stream.
    pub(super) fn new(leader: NodeId, sender: StreamSender) -> Self {
        Self {
            leader,
            sender,
            next: Cell::new(1),
            waiting: RefCell::default(),
            broken: Cell::new(false),
            ended: Notify::default(),
        }
    }

    pub(super) async fn propose(&self, command: Encoded<'_>) -> Attempt {
        let id = self.next.get();
        self.next.set(id + 1);
        let (answer, waiting) = oneshot();
        self.waiting.borrow_mut().insert(id, answer);
        let broken = self.ended.until(|| self.broken.get().then_some(()));
        match select(pin!(self.send(id, command)), pin!(broken)).await {
            Either::Left((Ok(()), _)) => waiting.await.unwrap_or(Attempt::Unknown),
            Either::Left((Err(_), _)) => {
                self.waiting.borrow_mut().remove(&id);
                self.give_up();
                Attempt::NotTaken(None)
            }
            Either::Right(_) => Attempt::Unknown,
        }
    }

    async fn send(&self, id: u64, Encoded { bytes, format }: Encoded<'_>) -> Result<(), StreamError> {
        match format {
            CommandFormat::V3 => self.sender.send(ProposeV3 { id, bytes }).await,
            CommandFormat::V7 => self.sender.send(ProposeV7 { id, bytes }).await,
            CommandFormat::V9 | CommandFormat::V9Inline => self.sender.send(ProposeV9 { id, bytes }).await,
            CommandFormat::V10 => self.sender.send(ProposeV10 { id, bytes }).await,
            CommandFormat::V13 | CommandFormat::V13Inline => self.sender.send(ProposeV13 { id, bytes }).await,
            CommandFormat::V1
            | CommandFormat::V2
            | CommandFormat::V5
            | CommandFormat::V6
            | CommandFormat::V11 => self.sender.send(Propose { id, bytes }).await,
        }
    }

    /// Gives the stream up. The outcome of its outstanding proposals is unknown.
    pub(super) fn give_up(&self) {
        self.broken.set(true);
        self.waiting.borrow_mut().clear();
        self.ended.notify();
    }
}
