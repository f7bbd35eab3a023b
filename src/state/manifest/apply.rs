//! Applies commands to a state: deterministically, all or nothing, at most once.
//!
//! The operations of a batch change the state one by one, so that each operation sees the results of those before it.
//! If an operation fails, the earlier ones are undone.

use std::rc::Rc;
use std::sync::Arc;

use rkyv::util::AlignedVec;

use super::changes::{Change, Changes, Effect};
use super::command::{
    self, ArchivedBatch, ArchivedCommand, ArchivedOperation, ArchivedRegistration, Command, Tier,
};
use super::conditional::ArchivedCondition;
use super::entry::{Entry, Extras, NO_ORIGIN};
use super::growing::Ticket;
use super::outcome::{Outcome, Reason, Refusal};
use super::path::{SafePath, is_below_puts, is_hidden};
use super::session::Admission;
use super::state::State;
use super::validate::sorted;
use crate::base::ids::{LogIndex, SegmentId, UnixNanos};
use crate::base::limits::ENTRIES_MAX;

/// Rules for the operations of a batch, which depend on the format of its command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rules {
    First,
    /// Rules of level 13, which `objects` lists.
    Objects,
    /// Rules of level 16, which `streams` lists.
    Streams {
        restores: bool,
    },
}

impl Rules {
    /// Returns whether the state decides on the time of a segment. A restored object keeps that of its first put.
    fn dates(self, registration: &ArchivedRegistration) -> bool {
        self == Self::Streams { restores: false } && registration.origin.native() == NO_ORIGIN
    }

    /// Returns whether a change of this segment counts for `Condition::Unchanged`.
    fn counts(self, entry: &Entry) -> bool {
        match self {
            Self::First => true,
            Self::Objects => !is_hidden(&entry.path),
            Self::Streams { .. } => !is_below_puts(&entry.path),
        }
    }
}

impl State {
    /// Applies the command that the log carries at `index`. If the bytes are not a command, only the index advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = AlignedVec::new();
        match Command::access(command, &mut scratch) {
            Err(error) => Effect::new(Outcome::Refused(command::refusal(&error))),
            Ok(ArchivedCommand::OpenSession { session }) => {
                Effect::new(self.open_session(session.native(), index))
            }
            Ok(ArchivedCommand::RetireSession { session }) => {
                Effect::new(self.sessions.retire(session.native(), index))
            }
            Ok(ArchivedCommand::Batch(batch)) => self.apply_batch(index, batch, &[]),
        }
    }

    /// Applies a batch if the conditions hold.
    pub(super) fn apply_batch(
        &mut self,
        index: LogIndex,
        batch: &ArchivedBatch,
        conditions: &[ArchivedCondition],
    ) -> Effect {
        self.admit_batch(index, batch, |state| state.perform_if(index, batch, conditions, Rules::First))
    }

    /// Answers a batch from its session if that is possible. Otherwise calls `decide`, and keeps the outcome there.
    pub(super) fn admit_batch(
        &mut self,
        index: LogIndex,
        batch: &ArchivedBatch,
        decide: impl FnOnce(&mut Self) -> Effect,
    ) -> Effect {
        let number = batch.number.to_native();
        let low_water = batch.low_water.to_native();
        self.admit(index, Ticket { session: batch.session.native(), number, low_water }, decide)
    }

    /// Answers any proposal of a session as `admit_batch` does.
    pub(super) fn admit(
        &mut self,
        index: LogIndex,
        Ticket { session, number, low_water }: Ticket,
        decide: impl FnOnce(&mut Self) -> Effect,
    ) -> Effect {
        match self.sessions.admit(session, index, number, low_water) {
            Admission::Repeated(outcome) => return Effect { repeated: true, ..Effect::new(outcome) },
            Admission::Refused(refusal) => {
                return Effect::new(Outcome::Refused(self.refusal_of(session, refusal)));
            }
            Admission::New => {}
        }
        let effect = decide(self);
        self.sessions.keep(session, number, effect.outcome);
        effect
    }

    /// Performs a batch that its session has admitted, if its form is valid and the conditions hold.
    pub(super) fn perform_if(
        &mut self,
        index: LogIndex,
        batch: &ArchivedBatch,
        conditions: &[ArchivedCondition],
        rules: Rules,
    ) -> Effect {
        let performed = batch.validate().and_then(|()| self.check(conditions));
        match performed.and_then(|()| self.perform(index, batch, rules)) {
            Ok(changes) => {
                if changes.came().chain(changes.went()).any(|entry| rules.counts(entry)) {
                    self.last_change.iter_mut().for_each(|last| *last = index);
                }
                Effect::applied(index, changes)
            }
            Err(refusal) => Effect::new(Outcome::Refused(refusal)),
        }
    }

    /// Performs a batch whose form is valid.
    fn perform(&mut self, index: LogIndex, batch: &ArchivedBatch, rules: Rules) -> Result<Changes, Refusal> {
        let proposed_at = batch.proposed_at.native();
        let before = (self.len(), self.bytes_total);
        let live_before = self.live_len();
        let mut changes =
            Changes { of_operations: Vec::with_capacity(batch.operations.len()), kept: Vec::new() };
        let operated = (0..).zip(batch.operations.iter()).try_for_each(|(ordinal, operation)| {
            let change = self.operate(SegmentId { index, ordinal }, proposed_at, operation, rules);
            changes.of_operations.push(change.map_err(|reason| Refusal::Operation { ordinal, reason })?);
            Ok(())
        });
        match operated.and_then(|()| self.keep_removed(index, &changes, live_before)) {
            Ok(kept) => changes.kept = kept,
            Err(refusal) => {
                self.take_back(changes);
                debug_assert_eq!((self.len(), self.bytes_total), before, "a refused batch changes nothing");
                return Err(refusal);
            }
        }
        for entry in changes.went() {
            self.watches.went(entry);
        }
        Ok(changes)
    }

    fn operate(
        &mut self,
        id: SegmentId,
        proposed_at: UnixNanos,
        operation: &ArchivedOperation,
        rules: Rules,
    ) -> Result<Change, Reason> {
        match operation {
            _ if self.growing.has(operation.path()) => Err(Reason::Growing),
            _ if self.is_path_of_past(operation.path()) => Err(Reason::Obstructed { by: id }),
            ArchivedOperation::Register(registration) => self.register(id, proposed_at, registration, rules),
            ArchivedOperation::Update(registration) => self.update(id, proposed_at, registration, rules),
            ArchivedOperation::Delete { path, reason } => {
                let Some(entry) = self.by_path(path).map(Rc::clone) else {
                    return Ok(Change::Unchanged { ordinal: id.ordinal, id: None });
                };
                self.remove(&entry);
                Ok(Change::Deleted { entry, reason: reason.as_str().into() })
            }
        }
    }

    fn register(
        &mut self,
        id: SegmentId,
        proposed_at: UnixNanos,
        registration: &ArchivedRegistration,
        rules: Rules,
    ) -> Result<Change, Reason> {
        if let Some(there) = self.by_path(&registration.path).map(Rc::clone) {
            return if there.has_content_of(registration) {
                Ok(Change::Unchanged { ordinal: id.ordinal, id: Some(there.id) })
            } else {
                Err(Reason::AlreadyExists { id: there.id })
            };
        }
        if self.len() >= ENTRIES_MAX {
            return Err(Reason::ManifestFull);
        }
        if let Some(by) = self.obstacle(SafePath::known(&registration.path)) {
            return Err(Reason::Obstructed { by });
        }
        if self.growing.obstructs(&registration.path) {
            return Err(Reason::Growing);
        }
        let mut entry = self.entry_of(id, proposed_at, registration, registration.path.as_str().into(), 1);
        if rules.dates(registration) {
            entry.sealed_at = self.time_of_put(entry.sealed_at, None);
        }
        let entry = Rc::new(entry);
        self.insert(Rc::clone(&entry));
        Ok(Change::Registered(entry))
    }

    fn update(
        &mut self,
        id: SegmentId,
        proposed_at: UnixNanos,
        registration: &ArchivedRegistration,
        rules: Rules,
    ) -> Result<Change, Reason> {
        let previous = match (self.by_path(&registration.path).map(Rc::clone), rules) {
            (Some(previous), _) => previous,
            (None, Rules::First) => return Err(Reason::NotFound),
            (None, Rules::Objects | Rules::Streams { .. }) => {
                return self.register(id, proposed_at, registration, rules);
            }
        };
        let is_object = rules != Rules::First && registration.origin.native() == NO_ORIGIN;
        let version = previous.version.saturating_add(1);
        if !is_object && previous.is_said_by(registration) {
            return Ok(Change::Unchanged { ordinal: id.ordinal, id: Some(previous.id) });
        }
        self.remove(&previous);
        let mut entry = self.entry_of(id, proposed_at, registration, previous.shared_path(), version);
        if rules.dates(registration) {
            entry.sealed_at = self.time_of_put(entry.sealed_at, Some(previous.sealed_at));
        }
        let entry = Rc::new(entry);
        self.insert(Rc::clone(&entry));
        Ok(Change::Updated { entry, previous })
    }

    /// Returns the entry of a registration. The caller must insert it, because its labels count as in use.
    fn entry_of(
        &mut self,
        id: SegmentId,
        proposed_at: UnixNanos,
        registration: &ArchivedRegistration,
        path: Arc<str>,
        version: u32,
    ) -> Entry {
        let (labels, own_labels) = self.labels.take(sorted(&registration.labels).iter().copied());
        Entry {
            id,
            path,
            bytes: registration.bytes.to_native(),
            root: registration.root.native(),
            tier: Tier(registration.tier.0),
            version,
            origin: registration.origin.native(),
            sealed_at: registration.sealed_at.native(),
            proposed_at,
            dated_at: UnixNanos(self.clock.as_ref().map_or(0, |clock| clock.now)),
            extras: Extras::new(registration.flat.as_ref().map(|flat| flat.native()), labels),
            own_labels,
        }
    }

    fn take_back(&mut self, changes: Changes) {
        for change in changes.of_operations.into_iter().rev() {
            match change {
                Change::Registered(entry) => self.remove(&entry),
                Change::Updated { entry, previous } => {
                    self.remove(&entry);
                    self.put_back(&previous);
                }
                Change::Deleted { entry, .. } => self.put_back(&entry),
                Change::Unchanged { .. } => {}
            }
        }
    }

    /// Inserts an entry that was removed. Its labels are shared anew, because the index may have dropped them since.
    fn put_back(&mut self, entry: &Entry) {
        let (labels, _) = self.labels.take(entry.labels());
        self.insert(Rc::new(Entry { extras: Extras::new(entry.flat(), labels), ..entry.clone() }));
    }
}

impl Effect {
    pub(super) fn new(outcome: Outcome) -> Self {
        Self { outcome, repeated: false, changes: Changes::default() }
    }

    pub(super) fn applied(index: LogIndex, changes: Changes) -> Self {
        let count = |count| u32::try_from(count).expect("BATCH_OPERATIONS_MAX fits");
        let changed = changes.changed();
        let unchanged = count(changes.of_operations.len() - changed);
        Self { changes, ..Self::new(Outcome::Applied { index, changed: count(changed), unchanged }) }
    }
}
