//! Small registrations and plain puts that are ready at the same moment share one entry of the log. A call waits for
//! others only while many are ahead of it. The entry is an ordinary batch: if the manifest refuses the file, the drafts
//! or the attempt of one call, each call is proposed alone.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::prepared::{Prepared, Rules};
use super::propose::{Decision, Performed};
use super::repetition::Recognition;
use super::state::Proposals;
use crate::base::ids::Nanos;
use crate::base::limits::{INLINE_CHANGES_MAX, INLINE_FILE_BYTES_MAX};
use crate::shard::types::caller::Caller;
use crate::shard::types::change::ChangeError;
use crate::state::manifest::{InlineFile, NO_ORIGIN, Operation, Refusal};
use crate::uring::{Core, Notify, OneshotSender, Priority, oneshot, timeout};

const CALLS_MAX: usize = INLINE_CHANGES_MAX / 2;
/// Time by which a call may outlast its time-out, because it shares an entry with a later one.
const SLACK: Nanos = Nanos::from_millis(10);
/// Undecided calls in shared entries from which on further ones wait until they are as many. Entries that are proposed
/// together share a write and a message, and would wait behind these calls anyway.
const BUSY_CALLS: usize = 2 * CALLS_MAX;
/// Longest time of that wait.
const GATHER: Nanos = Nanos::from_millis(16);
/// Time-out below which a call does not wait.
const HASTY: Nanos = Nanos::from_millis(100);

/// Calls that wait for their entry, or for its outcome.
#[derive(Default)]
pub(super) struct Sharing {
    waiting: RefCell<Vec<Call>>,
    undecided: Cell<usize>,
    /// Whether one of the waiting calls has a short time-out.
    is_hasty: Cell<bool>,
    changed: Notify,
}

impl Sharing {
    fn is_due(&self) -> bool {
        self.undecided.get() < BUSY_CALLS || self.is_hasty.get() || self.waiting.borrow().len() >= BUSY_CALLS
    }
}

/// Duty to propose the waiting calls. If the replica closes first, they end as `Stopped`.
struct Gathering(Rc<Proposals>);

impl Gathering {
    async fn propose(self) {
        let sharing = &self.0.sharing;
        if !sharing.is_due() {
            let _either = timeout(GATHER, sharing.changed.until(|| sharing.is_due().then_some(()))).await;
        }
        self.0.form_entries();
    }
}

impl Drop for Gathering {
    fn drop(&mut self) {
        self.0.sharing.waiting.take();
        self.0.sharing.is_hasty.set(false);
    }
}

struct Call {
    prepared: Prepared,
    until: Nanos,
    /// Value of `Proposals::rights_lost` under which the call may be proposed.
    rights_lost: u64,
    answer: OneshotSender<Shared>,
}

/// Result of a call that has offered to share an entry.
pub(super) enum Shared {
    Decided(Result<Decision, ChangeError>),
    /// Nothing of the call was applied.
    Alone(Prepared),
}

impl Prepared {
    /// Returns the path if the batch is one plain registration or put whose file travels in the log, is empty, or
    /// has been streamed.
    fn shared_path(&self) -> Option<&str> {
        let is_plain = self.conditions.is_empty()
            && self.writer.is_none()
            && !self.compacts
            && !self.restores
            && matches!(self.recognition, Recognition::Results);
        match (&self.operations[..], &self.files[..]) {
            _ if !is_plain => None,
            ([Operation::Register(new)], [_]) => Some(&new.path),
            ([Operation::Update(new)], [_]) if self.rules == Rules::Objects => Some(&new.path),
            ([Operation::Update(new)], []) if new.bytes == 0 && new.origin == NO_ORIGIN => Some(&new.path),
            // A small file of an entry with files is looked for in the log first.
            ([Operation::Update(new)], []) if self.since.is_some() && new.bytes > INLINE_FILE_BYTES_MAX => {
                Some(&new.path)
            }
            _ => None,
        }
    }
}

impl Proposals {
    /// Proposes a small batch together with others, if there are any.
    pub(super) async fn share_entry(self: &Rc<Self>, prepared: Prepared, until: Nanos) -> Shared {
        // A put reads no file, so it does not count among the batches in progress.
        let is_put = prepared.identities.is_empty();
        if prepared.shared_path().is_none() || !(is_put || self.has_many_batches()) {
            return Shared::Alone(prepared);
        }
        let (answer, answered) = oneshot();
        let waiting = &self.sharing.waiting;
        waiting.borrow_mut().push(Call { prepared, until, rights_lost: self.rights_lost(), answer });
        self.sharing.is_hasty.update(|is_hasty| is_hasty || until < Core::current().now().plus(HASTY));
        if waiting.borrow().len() == 1 {
            self.replica.spawn(Priority::Urgent, Gathering(Rc::clone(self)).propose());
        } else if self.sharing.is_due() {
            self.sharing.changed.notify();
        }
        answered.await.unwrap_or(Shared::Decided(Err(ChangeError::Stopped)))
    }

    fn form_entries(self: &Rc<Self>) {
        let mut waiting = self.sharing.waiting.take().into_iter().peekable();
        while let Some(first) = waiting.next() {
            let times = first.until..=first.until.plus(SLACK);
            let mut calls = vec![first];
            while let Some(next) = waiting.next_if(|next| {
                calls.len() < CALLS_MAX
                    && times.contains(&next.until)
                    && calls.iter().all(|call| call.prepared.shared_path() != next.prepared.shared_path())
            }) {
                calls.push(next);
            }
            self.replica.spawn(Priority::Urgent, Rc::clone(self).propose_shared(calls));
        }
    }

    async fn propose_shared(self: Rc<Self>, mut calls: Vec<Call>) {
        let is_due = calls.len() > 1 && calls.iter().all(|call| call.rights_lost == self.rights_lost());
        self.sharing.undecided.update(|count| count + calls.len());
        let decided = if is_due { self.propose_together(&mut calls).await } else { None };
        self.sharing.undecided.update(|count| count - calls.len());
        self.sharing.changed.notify();
        for (first, call) in (0..).zip(calls) {
            let _gone = call.answer.give(match decided.clone() {
                Some(result) => Shared::Decided(result.map(|all| all.map(|all| Performed { first, ..all }))),
                None => Shared::Alone(call.prepared),
            });
        }
    }

    /// Returns the result of all calls, or `None` if the manifest has refused one of them, or a caller has left before
    /// the entry was sent.
    async fn propose_together(self: &Rc<Self>, calls: &mut [Call]) -> Option<Result<Decision, ChangeError>> {
        let mut all = Prepared::default();
        let begun = Core::current().now();
        for (ordinal, Call { prepared, .. }) in (0..).zip(&mut *calls) {
            prepared.files.iter_mut().for_each(|file| file.ordinal = ordinal);
            if prepared.rules == Rules::Objects {
                all.rules = Rules::Objects;
            }
            all.operations.append(&mut prepared.operations);
            all.files.append(&mut prepared.files);
            all.callers.extend_from_slice(&prepared.callers);
            all.attempts.extend_from_slice(&prepared.attempts);
            all.since = all.since.into_iter().chain(prepared.since).min();
        }
        let until = calls.iter().map(|call| call.until).max()?;
        match self.propose_alone(&mut all, until).await {
            Ok(Err(
                Refusal::Operation { .. }
                | Refusal::EntryTooLong { .. }
                | Refusal::BelowFloor { .. }
                | Refusal::Superseded
                | Refusal::HoldsFull,
            )) => {}
            Err(error) if error == Caller::refusal() => {}
            Ok(Ok(performed)) => {
                (1..calls.len()).for_each(|_| self.count_commit(begun));
                return Some(Ok(Ok(performed)));
            }
            failed => return Some(failed),
        }
        for (call, operation) in calls.iter_mut().zip(all.operations) {
            call.prepared.operations.push(operation);
        }
        for file in all.files {
            calls[file.ordinal as usize].prepared.files.push(InlineFile { ordinal: 0, ..file });
        }
        None
    }
}
