//! The registrar's interface for embedders. It queues changes durably on this node and registers them later, for
//! storage engines that cannot wait for a quorum.

use super::admin::ShardAdmin;
use super::shard::Shard;
use crate::base::ids::Nanos;
use crate::node::calls::change::{admit_queued, spawn_change};
use crate::node::state::request::from_now;
use crate::shard::types::change::Change;
use crate::shard::types::registrar::{EnqueueError, RefusedChange, RegistrarStatus, Ticket};
use crate::shard::types::reply::Reply;
use crate::uring::Core;

impl Shard {
    /// Queues a change, and answers when it is durable on this node. The change is registered later and once, in the
    /// order of the queue. Neither a missing leader nor a crash or a power cut prevents this. Waiting changes are
    /// registered together, up to 256 in one log entry. Only [`ShardAdmin::drain`] says that a majority has them.
    ///
    /// The change's file must stay as it is until the change has left the queue ([`ShardAdmin::drain`]). Only
    /// then is the file digested, and checked against `NewSegment::flat` and `NewSegment::facts` if they were given.
    ///
    /// A change that can never be applied leaves the queue, and [`ShardAdmin::refused`] has the reason. Either the
    /// manifest refuses the change, or its file is gone or another one. The changes after it continue. A change that
    /// others have registered meanwhile counts as applied.
    ///
    /// # Errors
    /// - `Full` at once, if the queue holds 65,536 changes or 8 MiB
    /// - `Invalid` for a path, label or reason that no manifest accepts
    /// - `NotHolder` if the writer lease is on, and this node does not hold it for the shard
    /// - `Disk` if this node's disk refuses
    pub fn enqueue(&self, change: Change) -> Reply<Ticket, EnqueueError> {
        self.enqueue_within(change, None)
    }

    fn enqueue_within(&self, change: Change, within: Option<Nanos>) -> Reply<Ticket, EnqueueError> {
        self.on_core(move |node, id, replier| {
            spawn_change(admit_queued(node, id), replier, async move |shard| {
                shard.registrar().enqueue(&change, within.map(from_now)).await.map(Ticket)
            });
        })
    }
}

impl ShardAdmin<'_> {
    /// Queues a change like `enqueue`, and waits for space in the queue for this time. Callers get space in the order
    /// in which they came.
    ///
    /// # Errors
    /// As `enqueue`. `Full` also means that the time has run out, or that 1024 callers wait already.
    pub fn enqueue_waiting(self, change: Change, within: impl Into<Nanos>) -> Reply<Ticket, EnqueueError> {
        self.shard.enqueue_within(change, Some(within.into()))
    }

    /// Returns the state of the registrar on this node.
    pub fn registrar(self) -> Reply<RegistrarStatus> {
        self.shard.ask(async move |shard| Ok(shard.registrar().status(Core::current().wall())))
    }

    /// Returns the refused changes after a ticket, in order. Only the latest 1024 are kept, also over restarts.
    /// `Ticket(0)` is before the first.
    pub fn refused(self, after: Ticket) -> Reply<Vec<RefusedChange>> {
        self.shard.ask(async move |shard| {
            let refused = shard.registrar().refused_after(after.0).into_iter().map(|refused| RefusedChange {
                ticket: Ticket(refused.number),
                path: refused.path,
                why: refused.why,
            });
            Ok(refused.collect())
        })
    }

    /// Waits until the queue is empty and a majority has its files, at most for this time. Returns 0 then, and
    /// otherwise the number of changes that are still queued or copied. Queued changes stay on this disk, for later or
    /// for the next start. A node that shuts down proposes them for up to two seconds.
    ///
    /// After 0, this node's manifest shows the changes, also those of an earlier process. Only [`sync`](Self::sync)
    /// tells whether a node has caught up with the others.
    pub fn drain(self, within: impl Into<Nanos>) -> Reply<u64> {
        let within = within.into();
        self.shard.ask(async move |shard| Ok(shard.registrar().drain_to_majority(from_now(within)).await))
    }
}
