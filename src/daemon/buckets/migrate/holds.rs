//! Lets the trashes of all members keep the versions of a bucket while a restore needs them.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::daemon::buckets::members::{self, Question, ask_each};
use crate::daemon::buckets::messages::Order;
use crate::daemon::http::Refusal;
use crate::handles::engine::Engine;

/// Time for which the trashes keep the sources after the last sign of a restore, and the interval of these signs.
const HOLD_SECONDS: u64 = 86_400;
const HOLD_AGAIN: Duration = Duration::from_secs(60);

/// Holds of one restore on the trashes.
pub(crate) struct TrashHolds<'a> {
    engine: &'a Engine,
    order: &'a Order,
    source: ShardId,
    /// Members that have not answered, with the reasons. A frozen one would delay every step.
    silent: RefCell<Vec<(NodeId, String)>>,
    /// Time of the last hold. `None` if the restore needs no trash.
    held_at: Cell<Option<Instant>>,
}

impl<'a> TrashHolds<'a> {
    pub(crate) fn new(engine: &'a Engine, order: &'a Order, source: ShardId) -> Self {
        Self { engine, order, source, silent: RefCell::default(), held_at: Cell::default() }
    }

    pub(crate) fn take(&self) -> Result<(), Refusal> {
        self.held_at.set(Some(Instant::now()));
        self.hold(HOLD_SECONDS)
    }

    pub(crate) fn renew_if_due(&self) -> Result<(), Refusal> {
        if self.held_at.get().is_some_and(|at| at.elapsed() > HOLD_AGAIN) { self.take() } else { Ok(()) }
    }

    pub(crate) fn release(&self) -> Result<(), Refusal> {
        self.held_at.set(None);
        self.hold(0)
    }

    pub(crate) fn are_taken(&self) -> bool {
        self.held_at.get().is_some()
    }

    /// Returns those of some members that have answered so far.
    pub(crate) fn answering(&self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        nodes.retain(|node| self.silent.borrow().iter().all(|(silent, _)| silent != node));
        nodes
    }

    /// Returns the reasons why the other members have not answered.
    pub(crate) fn silence(&self) -> Vec<String> {
        self.silent.borrow().iter().map(|(_, why)| why.clone()).collect()
    }

    /// Lets every trash keep the versions of the source for some seconds from now on.
    fn hold(&self, seconds: u64) -> Result<(), Refusal> {
        let bucket = self.order.bucket.clone();
        let target = self.order.target().to_owned();
        // A restore from a backup reads nothing from the trash.
        let since = if self.order.backup.is_some() { u64::MAX } else { self.order.at };
        let since = since.saturating_mul(Nanos::SECOND.0);
        let question = Question::Hold { shard: self.source.0, bucket, target, since, seconds };
        for (node, answer) in
            ask_each::<()>(self.engine, &self.answering(members::all(self.engine)?), &question)
        {
            self.silent.borrow_mut().extend(answer.err().map(|refusal| (node, refusal.to_string())));
        }
        Ok(())
    }
}
