//! Proposes the changes in the registrar's queue, and settles them once their outcome is known. One proposal is under
//! way at a time, so that changes are applied in the order of the queue.
//!
//! Each change is applied at most once, however often the power or the process fails:
//! 1. The proposal's number is durable in the queue before the proposal is sent.
//! 2. The proposal is sent until its outcome is known.
//! 3. After a restart, an empty batch under the same number settles the proposal of the earlier process. The manifest
//!    answers with the outcome of that number. If it has none, it records that nothing was applied under this number,
//!    and never will be.
//!
//! A fence may end the session meanwhile. The node then has the outcomes from its own log. There is one exception: if
//! the session is lost with its outcomes, the change is proposed again.
//!
//! Success is recorded lazily. So the manifest may forget the outcome of a number that was applied, and then answers
//! that the number has expired. The outcome of a number that was not applied is kept longer. The queue must first have
//! recorded another number, or that no proposal is under way.

use std::rc::Rc;

use super::queue::why;
use super::state::Registrar;
use crate::broken::{self, Broken};
use crate::ids::{Digest, LogIndex, Nanos, SessionId};
use crate::journal::Sent;
use crate::limits::{
    ENTRY_BYTES_MAX, PROPOSE_TIMEOUT, REGISTRAR_BACKOFF_FIRST, REGISTRAR_BATCH_BYTES_MAX, REGISTRAR_BATCH_MAX,
};
use crate::manifest::{Batch, Command, Operation, Outcome, Refusal};
use crate::segment::RelativePath;
use crate::shard::context::Inner;
use crate::shard::proposals::{Answered, Encoded, ProposalError, ProposalId};
use crate::uring::{Core, Priority};
use crate::wire::ValueBytes;

/// Batch of queued changes that are proposed together.
struct QueuedBatch {
    /// Number of the last change that is settled with this batch.
    last: u64,
    operations: Vec<Operation>,
    /// Number of the change that each operation belongs to.
    numbers: Vec<u64>,
}

/// Result of a proposed batch.
enum BatchOutcome {
    /// The batch was applied.
    Applied,
    /// One change is refused, or the batch is too long. The other changes are proposed again.
    Refused,
    /// The batch was not applied for this reason, and is proposed again later.
    Again(String),
    /// The shard stops.
    Stopped,
}

impl Registrar {
    /// Returns the next batch of at most `most` prepared changes. Refused changes between them are settled with the
    /// batch.
    fn next_batch(&self, most: usize) -> Option<QueuedBatch> {
        let ready = self.ready.borrow();
        let mut lot =
            QueuedBatch { last: ready.front()?.number, operations: Vec::new(), numbers: Vec::new() };
        let mut bytes = 0;
        for item in ready.iter() {
            bytes += item.bytes;
            let is_full = lot.operations.len() == most || bytes > REGISTRAR_BATCH_BYTES_MAX;
            match &item.operation {
                Some(_) if is_full && !lot.operations.is_empty() => break,
                Some(operation) => {
                    lot.operations.push(operation.clone());
                    lot.numbers.push(item.number);
                }
                None => {}
            }
            lot.last = item.number;
        }
        Some(lot)
    }

    /// Removes all changes up to `last` from the queue, because their outcome is known. Returns the files that were
    /// digested for them.
    fn settle(&self, last: u64) -> Vec<(RelativePath, Digest)> {
        let mut drafts = Vec::new();
        {
            let mut ready = self.ready.borrow_mut();
            while let Some(item) = ready.pop_front_if(|item| item.number <= last) {
                if item.operation.is_some() {
                    self.failures.applied(item.number, &item.path);
                }
                drafts.extend(item.drafts);
            }
        }
        self.failures.set_attempt(None);
        self.queue.settle(last);
        drafts
    }
}

impl Inner {
    /// Settles the proposal of an earlier process, then proposes prepared changes until the shard stops.
    pub(in crate::shard) async fn register_forever(self: Rc<Self>) {
        if !self.settle_earlier().await {
            return;
        }
        self.spawn(Priority::Urgent, Rc::clone(&self).prepare_forever());
        let registrar = Rc::clone(self.registrar());
        let (mut most, mut rest) = (REGISTRAR_BATCH_MAX, REGISTRAR_BACKOFF_FIRST);
        loop {
            let next = || self.stopped.get().then_some(None).or_else(|| registrar.next_batch(most).map(Some));
            let Some(lot) = registrar.queue.moved().until(next).await else { return };
            if lot.operations.is_empty() {
                registrar.settle(lot.last);
                self.release_number(&registrar).await;
                continue;
            }
            let came = self.register_batch(&registrar, lot).await;
            match came {
                BatchOutcome::Applied => most = REGISTRAR_BATCH_MAX.min(2 * most),
                // Each refusal costs a commit. Smaller batches limit the bytes that are proposed again where refused
                // changes are close together.
                BatchOutcome::Refused => most = (most / 2).max(1),
                BatchOutcome::Again(why) => {
                    registrar.failed(why);
                    if !self.rest(&mut rest).await {
                        return;
                    }
                    continue;
                }
                BatchOutcome::Stopped => return,
            }
            rest = REGISTRAR_BACKOFF_FIRST;
        }
    }

    /// Settles the proposal of an earlier process. Returns false if the shard stops first.
    async fn settle_earlier(&self) -> bool {
        let registrar = self.registrar();
        let Some(sent) = registrar.queue.sent().filter(|_| !broken::is(Broken::AskedAgain)) else {
            self.queue.unsettled.set(false);
            return true;
        };
        let Sent { last, session, number } = sent;
        let bytes = batch(session, number, number, Vec::new());
        let Some(answered) = self.propose_until_known(registrar, &bytes).await else { return false };
        let answered = self.before_fence(session, number, Answered { is_first: false, ..answered }).await;
        match answered.outcome {
            Outcome::Applied { .. } | Outcome::Refused(Refusal::Expired { .. }) => {
                let (queue, from) = (&registrar.queue, registrar.queue.done() + 1);
                let count = (from..=last).filter(|number| !queue.is_refused(*number)).count() as u64;
                registrar.count(|figures| figures.applied += count);
                registrar.settled_at.set(answered.index);
                queue.settle(last);
            }
            // Under this number the proposal will never be applied.
            outcome @ (Outcome::Refused(_) | Outcome::SessionOpened | Outcome::SessionRetired) => {
                let is_sure =
                    matches!(outcome, Outcome::Refused(Refusal::BatchEmpty | Refusal::Operation { .. }));
                if !is_sure && !answered.is_first {
                    let shard = self.id;
                    tracing::warn!(%shard, %outcome, "a change proposed before the start may be applied twice");
                }
                if !self.note_idle(registrar).await {
                    return false;
                }
            }
        }
        registrar.failures.set_attempt(None);
        self.queue.unsettled.set(false);
        self.changed.notify();
        true
    }

    /// Proposes one batch, and settles it if it was applied.
    async fn register_batch(self: &Rc<Self>, registrar: &Rc<Registrar>, lot: QueuedBatch) -> BatchOutcome {
        let QueuedBatch { last, operations, numbers } = lot;
        let count = operations.len() as u64;
        if self.refuse_fenced(registrar, &numbers, false).await {
            return BatchOutcome::Refused;
        }
        let until = Core::current().now().plus(PROPOSE_TIMEOUT);
        let ProposalId { session, number, low_water } = match self.ticket_for(false, until).await {
            Ok(ticket) => ticket,
            Err(ProposalError::Refused(Refusal::Fenced { .. })) => {
                self.refuse_fenced(registrar, &numbers, true).await;
                return BatchOutcome::Refused;
            }
            Err(ProposalError::Stopped) => return BatchOutcome::Stopped,
            Err(error) => return BatchOutcome::Again(why(&error)),
        };
        let bytes = batch(session, number, low_water, operations);
        if bytes.len() > ENTRY_BYTES_MAX && count > 1 {
            self.finish((session, number));
            return BatchOutcome::Refused;
        }
        let mut rest = REGISTRAR_BACKOFF_FIRST;
        while let Err(errno) = registrar.queue.send(Sent { last, session, number }).await {
            registrar.failed(format!("the queue's file cannot be written: {errno}"));
            if !self.rest(&mut rest).await {
                return BatchOutcome::Stopped;
            }
        }
        let before = registrar.number.replace(Some((session, number)));
        before.into_iter().for_each(|before| self.finish(before));
        let Some(answered) = self.propose_until_known(registrar, &bytes).await else {
            return BatchOutcome::Stopped;
        };
        let answered = self.before_fence(session, number, answered).await;
        match answered.outcome {
            Outcome::Applied { index, .. } => {
                registrar.number.take();
                self.finish((session, number));
                registrar.count(|figures| figures.applied += count);
                registrar.settled_at.set(index);
                let drafts = registrar.settle(last);
                self.spawn(Priority::Urgent, Rc::clone(self).release_drafts(index, drafts));
                BatchOutcome::Applied
            }
            Outcome::Refused(Refusal::Operation { ordinal, reason }) => {
                let at_fault = numbers.get(ordinal as usize).copied().unwrap_or(last);
                self.refuse_one(registrar, at_fault, &reason).await;
                BatchOutcome::Refused
            }
            Outcome::Refused(refusal @ (Refusal::SessionUnknown | Refusal::SessionRetired)) => {
                tracing::warn!(shard = %self.id, %refusal, "the session is gone; its changes are proposed again");
                self.forget_session(session);
                BatchOutcome::Again(refusal.to_string())
            }
            Outcome::Refused(refusal @ Refusal::Fenced { .. }) => {
                let until = Core::current().now().plus(PROPOSE_TIMEOUT);
                self.leave_fenced(session, refusal, answered.index, true, until).await;
                if answered.is_first {
                    // This node may have lost only the right to compact. The next attempt looks at the fence.
                    return BatchOutcome::Again(refusal.to_string());
                }
                self.refuse_fenced(registrar, &numbers, true).await;
                BatchOutcome::Refused
            }
            outcome @ (Outcome::Refused(_) | Outcome::SessionOpened | Outcome::SessionRetired) => {
                BatchOutcome::Again(format!("the leader answers: {outcome}"))
            }
        }
    }

    /// Notes that the outcome of this number will not be asked for again.
    pub(in crate::shard) fn finish(&self, (session, number): (SessionId, u64)) {
        if let Some(open) = self.proposals.session.borrow_mut().as_mut().filter(|open| open.id() == session) {
            open.finish(number);
        }
    }

    /// Finishes the number under which nothing was applied, once the queue has recorded that no proposal is under way.
    async fn release_number(&self, registrar: &Registrar) {
        let Some(number) = registrar.number.get() else { return };
        if self.note_idle(registrar).await {
            registrar.number.take();
            self.finish(number);
        }
    }

    /// Records in the queue that no proposal is under way. Returns false if the shard stops first.
    ///
    /// Only after this record may the manifest forget the outcome of the last number. A restart would otherwise take a
    /// forgotten number for an applied one.
    async fn note_idle(&self, registrar: &Registrar) -> bool {
        let mut rest = REGISTRAR_BACKOFF_FIRST;
        while let Err(errno) = registrar.queue.note_idle().await {
            registrar.failed(format!("the queue's file cannot be written: {errno}"));
            if !self.rest(&mut rest).await {
                return false;
            }
        }
        true
    }

    /// Sends the same bytes until their outcome is known. Returns `None` if the shard stops first.
    async fn propose_until_known(&self, registrar: &Registrar, bytes: &ValueBytes) -> Option<Answered> {
        let (mut rest, mut is_first) = (REGISTRAR_BACKOFF_FIRST, true);
        loop {
            let until = Core::current().now().plus(PROPOSE_TIMEOUT);
            match self.propose_until_answered(Encoded::v1(bytes), until).await {
                Ok(answered) => {
                    return Some(Answered { is_first: is_first && answered.is_first, ..answered });
                }
                Err(ProposalError::Stopped) => return None,
                Err(error) => registrar.failed(why(&error)),
            }
            (rest.0, is_first) = (rest.0.min(Nanos::from_secs(1).0), false);
            if !self.rest(&mut rest).await {
                return None;
            }
        }
    }

    /// Refuses one change of a batch, and releases the file that was digested for it.
    pub(in crate::shard) async fn refuse_one(
        &self,
        registrar: &Registrar,
        number: u64,
        why: &dyn std::fmt::Display,
    ) {
        let drafts = {
            let mut ready = registrar.ready.borrow_mut();
            let Some(item) = ready.iter_mut().find(|item| item.number == number) else { return };
            item.operation = None;
            let path = std::mem::take(&mut item.path);
            let drafts = std::mem::take(&mut item.drafts);
            drop(ready);
            registrar.refuse(number, &path, why);
            drafts
        };
        for (path, root) in drafts {
            self.store.drop_draft(&path, root).await;
        }
    }

    /// Releases the digested files that no segment will claim, after this node has applied the batch.
    async fn release_drafts(self: Rc<Self>, index: LogIndex, drafts: Vec<(RelativePath, Digest)>) {
        let is_here = || (self.group().watermarks().applied >= index || self.stopped.get()).then_some(());
        self.changed.until(is_here).await;
        self.drop_unclaimed(&drafts).await;
    }
}

fn batch(session: SessionId, number: u64, low_water: u64, operations: Vec<Operation>) -> ValueBytes {
    let proposed_at = Core::current().wall();
    Command::Batch(Batch { session, number, low_water, proposed_at, operations }).encode()
}
