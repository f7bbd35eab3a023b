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
//! A fence may end the session meanwhile. The node then has the outcomes from its own log. If the session is lost with
//! its outcomes, the change leaves the queue and is named: a repetition could undo what has happened since.
//!
//! Success is recorded lazily. So the manifest may forget the outcome of a number that was applied, and then answers
//! that the number has expired. The outcome of a number that was not applied is kept longer. The queue must first have
//! recorded another number, or that no proposal is under way.

use std::rc::Rc;

use super::state::Registrar;
use crate::base::backoff::Backoff;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, SessionId};
use crate::base::limits::{
    ENTRY_BYTES_MAX, PROPOSE_TIMEOUT, REGISTRAR_BACKOFF, REGISTRAR_BATCH_BYTES_MAX, REGISTRAR_BATCH_MAX,
};
use crate::base::wire::ValueBytes;
use crate::shard::commits::Drafts;
use crate::shard::replica::{Answered, Encoded, Prepared, ProposalId};
use crate::shard::types::change::ChangeError;
use crate::state::manifest::{Operation, Outcome, Refusal};
use crate::store::records::{Sent, decode_change};
use crate::uring::{Core, Errno, Priority, timeout};

/// Back-off between two attempts at a proposal whose outcome is unknown.
const PROPOSAL_BACKOFF: Backoff = Backoff::new(Nanos::from_millis(50), Nanos::SECOND);

/// Reason for a change whose session has ended before the node has heard the outcome.
const OUTCOME_LOST: &str = "it may have been applied, and the shard no longer knows; look at the path first";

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
        let mut queued =
            QueuedBatch { last: ready.front()?.number, operations: Vec::new(), numbers: Vec::new() };
        let mut bytes = 0;
        for item in ready.iter() {
            bytes += item.bytes;
            let is_full = queued.operations.len() == most || bytes > REGISTRAR_BATCH_BYTES_MAX;
            match &item.operation {
                Some(_) if is_full && !queued.operations.is_empty() => break,
                Some(operation) => {
                    queued.operations.push(operation.clone());
                    queued.numbers.push(item.number);
                }
                None => {}
            }
            queued.last = item.number;
        }
        Some(queued)
    }

    /// Removes all changes up to `last` from the queue, because their outcome is known. Returns the files that were
    /// digested for them.
    fn settle(&self, last: u64) -> Drafts {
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

    /// Settles the proposal of an earlier process, then proposes prepared changes until the shard stops.
    pub(crate) async fn register_forever(self: Rc<Self>) {
        if !self.settle_earlier().await {
            return;
        }
        self.replica.spawn(Priority::Urgent, Rc::clone(&self).prepare_forever());
        let mut most = REGISTRAR_BATCH_MAX;
        let mut backoff = REGISTRAR_BACKOFF;
        loop {
            let next =
                || self.replica.is_stopped().then_some(None).or_else(|| self.next_batch(most).map(Some));
            let Some(queued) = self.queue.moved().until(next).await else { return };
            if queued.operations.is_empty() {
                self.settle(queued.last);
                self.release_number().await;
                continue;
            }
            match self.register_batch(queued).await {
                BatchOutcome::Applied => most = REGISTRAR_BATCH_MAX.min(2 * most),
                // Each refusal costs a commit. Smaller batches limit the bytes that are proposed again where refused
                // changes are close together.
                BatchOutcome::Refused => most = (most / 2).max(1),
                BatchOutcome::Again(why) => {
                    self.failed(why);
                    if self.replica.stops_within(backoff.next_delay()).await {
                        return;
                    }
                    continue;
                }
                BatchOutcome::Stopped => return,
            }
            backoff.reset();
        }
    }

    /// Settles the proposal of an earlier process. Returns false if the shard stops first.
    async fn settle_earlier(&self) -> bool {
        let Some(sent) = self.queue.sent().filter(|_| !broken::is(Broken::AskedAgain)) else {
            self.proposals.hold_numbers(false);
            return true;
        };
        let Sent { last, session, number } = sent;
        let bytes = batch(ProposalId { session, number, low_water: number }, Vec::new());
        let Some(answered) = self.propose_until_known(&bytes).await else { return false };
        let answered = self.before_fence(session, number, Answered { is_first: false, ..answered }).await;
        match answered.outcome {
            Outcome::Applied { .. } | Outcome::Refused(Refusal::Expired { .. }) => {
                let queue = &self.queue;
                let from = self.queue.done() + 1;
                let count = (from..=last).filter(|number| !queue.is_refused(*number)).count() as u64;
                self.count(|figures| figures.applied += count);
                self.settled_at.set(answered.index);
                queue.settle(last);
            }
            // Under this number the proposal will never be applied.
            outcome @ (Outcome::Refused(_) | Outcome::SessionOpened | Outcome::SessionRetired) => {
                if is_lost(outcome, answered.is_first) {
                    self.refuse_earlier(last);
                }
                if !self.note_idle().await {
                    return false;
                }
            }
        }
        self.failures.set_attempt(None);
        self.proposals.hold_numbers(false);
        self.replica.changed.notify();
        true
    }

    /// Gives up the changes of an earlier process, up to `last`, whose outcome is lost.
    fn refuse_earlier(&self, last: u64) {
        let done = self.queue.done();
        for held in self.queue.after(done, usize::try_from(last - done).unwrap_or(usize::MAX)) {
            if !self.queue.is_refused(held.number) {
                let path = decode_change(&held.content).map(|change| change.path().to_owned());
                self.refuse(held.number, &path.unwrap_or_default(), &OUTCOME_LOST);
            }
        }
        self.queue.settle(last);
    }

    /// Proposes one batch, and settles it if it was applied.
    async fn register_batch(self: &Rc<Self>, queued: QueuedBatch) -> BatchOutcome {
        let QueuedBatch { last, operations, numbers } = queued;
        let count = operations.len() as u64;
        if self.refuse_fenced(&numbers, false).await {
            return BatchOutcome::Refused;
        }
        let until = Core::current().now().plus(PROPOSE_TIMEOUT);
        let id @ ProposalId { session, number, .. } = match self.proposals.ticket_for(false, until).await {
            Ok(ticket) => ticket,
            Err(ChangeError::NotHolder { .. }) => {
                self.refuse_fenced(&numbers, true).await;
                return BatchOutcome::Refused;
            }
            Err(ChangeError::Stopped) => return BatchOutcome::Stopped,
            Err(error) => return BatchOutcome::Again(why(&error)),
        };
        let bytes = batch(id, operations);
        if bytes.len() > ENTRY_BYTES_MAX && count > 1 {
            self.proposals.finish(session, number);
            return BatchOutcome::Refused;
        }
        if !self.record(async || self.queue.send(Sent { last, session, number }).await).await {
            return BatchOutcome::Stopped;
        }
        let before = self.number.replace(Some((session, number)));
        before.into_iter().for_each(|(session, number)| self.proposals.finish(session, number));
        let Some(answered) = self.propose_until_known(&bytes).await else {
            return BatchOutcome::Stopped;
        };
        let answered = self.before_fence(session, number, answered).await;
        match answered.outcome {
            Outcome::Applied { index, .. } => {
                self.number.take();
                self.proposals.finish(session, number);
                self.count(|figures| figures.applied += count);
                self.settled_at.set(index);
                let drafts = self.settle(last);
                self.replica.spawn(Priority::Urgent, Rc::clone(self).release_drafts(index, drafts));
                BatchOutcome::Applied
            }
            Outcome::Refused(Refusal::Operation { ordinal, reason }) => {
                let at_fault = numbers.get(ordinal as usize).copied().unwrap_or(last);
                self.refuse_one(at_fault, &reason).await;
                BatchOutcome::Refused
            }
            Outcome::Refused(refusal @ (Refusal::SessionUnknown | Refusal::SessionRetired)) => {
                self.proposals.forget_session(session);
                self.end_unanswered(&numbers, refusal, answered.is_first).await
            }
            Outcome::Refused(refusal @ Refusal::Fenced { .. }) => {
                let until = Core::current().now().plus(PROPOSE_TIMEOUT);
                self.proposals.leave_fenced(session, refusal, answered.index, true, until).await;
                // This node may have lost only the right to compact. A further attempt looks at the fence.
                self.end_unanswered(&numbers, refusal, answered.is_first).await
            }
            outcome @ (Outcome::Refused(_) | Outcome::SessionOpened | Outcome::SessionRetired) => {
                BatchOutcome::Again(format!("the leader answers: {outcome}"))
            }
        }
    }

    /// Decides about the changes of a batch whose session has ended.
    async fn end_unanswered(&self, numbers: &[u64], refusal: Refusal, is_first: bool) -> BatchOutcome {
        if !is_lost(Outcome::Refused(refusal), is_first) {
            return BatchOutcome::Again(refusal.to_string());
        }
        for number in numbers {
            self.refuse_one(*number, &OUTCOME_LOST).await;
        }
        BatchOutcome::Refused
    }

    /// Finishes the number under which nothing was applied, once the queue has recorded that no proposal is under way.
    async fn release_number(&self) {
        let Some((session, number)) = self.number.get() else { return };
        if self.note_idle().await {
            self.number.take();
            self.proposals.finish(session, number);
        }
    }

    /// Records in the queue that no proposal is under way. Returns false if the shard stops first.
    ///
    /// Only after this record may the manifest forget the outcome of the last number. A restart would otherwise take a
    /// forgotten number for an applied one.
    async fn note_idle(&self) -> bool {
        self.record(async || self.queue.note_idle().await).await
    }

    /// Writes to the queue's file until the disk takes it. Returns false if the shard stops first.
    async fn record(&self, write: impl AsyncFn() -> Result<(), Errno>) -> bool {
        let mut backoff = REGISTRAR_BACKOFF;
        while let Err(errno) = write().await {
            self.failed(format!("the queue's file cannot be written: {errno}"));
            if self.replica.stops_within(backoff.next_delay()).await {
                return false;
            }
        }
        true
    }

    /// Sends the same bytes until their outcome is known. Returns `None` if the shard stops first.
    async fn propose_until_known(&self, bytes: &ValueBytes) -> Option<Answered> {
        let mut backoff = PROPOSAL_BACKOFF;
        let mut is_first = true;
        loop {
            let until = Core::current().now().plus(PROPOSE_TIMEOUT);
            match self.proposals.propose_until_answered(Encoded::v1(bytes), until).await {
                Ok(answered) => {
                    return Some(Answered { is_first: is_first && answered.is_first, ..answered });
                }
                Err(ChangeError::Stopped) => return None,
                Err(error) => self.failed(why(&error)),
            }
            is_first = false;
            if self.replica.stops_within(backoff.next_delay()).await {
                return None;
            }
        }
    }

    /// Looks up what became of the earlier attempts at a proposal whose session a fence has ended. Returns the outcome
    /// of the attempt that was performed, or the refusal as a first answer if none was. The answer stays as it is if
    /// this node has the fence from a snapshot only.
    async fn before_fence(&self, session: SessionId, number: u64, answered: Answered) -> Answered {
        if answered.is_first || !matches!(answered.outcome, Outcome::Refused(Refusal::Fenced { .. })) {
            return answered;
        }
        let is_applied = || {
            (self.replica.manifest().applied() >= answered.index || self.replica.is_stopped()).then_some(())
        };
        while timeout(PROPOSE_TIMEOUT, self.replica.changed.until(is_applied)).await.is_err() {
            self.failed("this node has not applied the log up to the leader's answer".to_owned());
        }
        let found = self.replica.manifest().fenced_session(session).map(|ended| ended.outcome(number));
        match found {
            Some(Some(outcome)) => Answered { outcome, ..answered },
            Some(None) => Answered { is_first: true, ..answered },
            None => answered,
        }
    }

    /// Refuses those of the queued changes that were queued before this node lost a right. Returns whether there were
    /// any.
    async fn refuse_fenced(&self, numbers: &[u64], all: bool) -> bool {
        let queued = self.fenced_to.get();
        let old: Vec<u64> = numbers.iter().copied().filter(|number| all || *number <= queued).collect();
        for number in &old {
            let why = "this node may not write, or has lost that right since the change was queued";
            self.refuse_one(*number, &why).await;
        }
        !old.is_empty()
    }

    /// Refuses one change of a batch, and releases the file that was digested for it.
    async fn refuse_one(&self, number: u64, why: &dyn std::fmt::Display) {
        let drafts = {
            let mut ready = self.ready.borrow_mut();
            let Some(item) = ready.iter_mut().find(|item| item.number == number) else { return };
            item.operation = None;
            let path = std::mem::take(&mut item.path);
            let drafts = std::mem::take(&mut item.drafts);
            drop(ready);
            self.refuse(number, &path, why);
            drafts
        };
        for (path, root) in drafts {
            self.replica.store.pins.drop_draft(&path, root).await;
        }
    }

    /// Releases the digested files that no segment will claim, after this node has applied the batch.
    async fn release_drafts(self: Rc<Self>, index: LogIndex, drafts: Drafts) {
        let is_here = || {
            (self.replica.group().watermarks().applied >= index || self.replica.is_stopped()).then_some(())
        };
        self.replica.changed.until(is_here).await;
        self.commits.drop_unclaimed(&drafts).await;
    }
}

/// Returns whether an earlier attempt may have been applied in a session that has ended since. A log that does not know
/// the session, as after a recovery, has none of its changes.
fn is_lost(outcome: Outcome, is_first: bool) -> bool {
    !is_first && matches!(outcome, Outcome::Refused(Refusal::Fenced { .. } | Refusal::SessionRetired))
}

/// Returns the bytes of a batch. The registrar sends them by itself, because it records their number first.
fn batch(id: ProposalId, operations: Vec<Operation>) -> ValueBytes {
    Prepared { operations, ..Prepared::default() }.encode(id, None).0
}

/// Returns the reason for which a proposal is repeated.
fn why(error: &ChangeError) -> String {
    if let ChangeError::Disk { why } | ChangeError::DiskFull { why } | ChangeError::Refused { why, .. } =
        error
    {
        why.clone()
    } else if matches!(error, ChangeError::NoLeader { .. }) {
        "no leader takes the proposal".to_owned()
    } else if *error == ChangeError::OutcomeUnknown {
        "the leader does not answer the proposal".to_owned()
    } else if *error == ChangeError::TooMany {
        "too many other proposals wait for their outcome".to_owned()
    } else {
        error.to_string()
    }
}
