//! Commands for streamed puts, which exist from level 16 of the cluster on.
//!
//! The *floor* is a log index, which decides when a confirmed draft may go. A batch names the index `since` for which
//! its drafts were confirmed, and is refused if that is below the floor. So each batch either precedes a rise of the
//! floor, or needs new confirmations. A sweep, an entry of membership and a recovery raise the floor to their index.
//!
//! A batch has the rules of `objects`, and these:
//! - A change below `PUTS_FOLDER` is no change for `Condition::Unchanged`.
//! - An object is never older than the version that it replaces, unless it is restored.
//! - An attempt is refused after a later one of its call (see `attempts`).
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use rkyv::{Archive, Deserialize, Serialize};

use super::apply::Rules;
use super::attempts::{ArchivedCallAttempt, CallAttempt};
use super::changes::{Changes, Effect};
use super::command;
use super::conditional::Condition;
use super::inline::{ArchivedCommandV7, CommandV7, InlineFile};
use super::outcome::{Outcome, Refusal};
use super::path::is_below_puts;
use super::receipt::BatchName;
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::base::wire::{DecodeError, ValueBytes, access_value, encode_value_in};

/// Command that exists from level 16 on. All but a batch may be repeated, and need no session and no right.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV16 {
    /// Performs a batch if its terms and all conditions hold.
    Batch {
        /// Name under which the batch leaves a receipt.
        name: Option<BatchName>,
        /// Terms of this level.
        terms: Terms,
        /// Batch with its conditions and small files.
        command: CommandV7,
    },
    /// Raises the floor to the index of this entry.
    Sweep,
    /// Deletes segments below `PUTS_FOLDER`, if all conditions hold.
    Discard {
        /// Conditions on the state before the command.
        conditions: Vec<Condition>,
        /// Segments to delete. Those that are gone, or lie in another folder, are skipped.
        ids: Vec<SegmentId>,
    },
    /// Records an attempt that succeeds without a batch of its own.
    Supersede(CallAttempt),
}

/// Terms under which a batch of level 16 is performed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Terms {
    /// Lowest index for which a draft of the batch was confirmed. `None` if the batch has no drafts.
    pub since: Option<LogIndex>,
    /// Attempts of the calls that share the batch, as far as their clients name them.
    pub attempts: Vec<CallAttempt>,
    /// Whether the objects keep their times, also if they replace newer ones.
    pub restores: bool,
}

impl CommandV16 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        let bytes = match self {
            Self::Batch { command, .. } => command.usual_bytes(),
            Self::Sweep | Self::Discard { .. } | Self::Supersede(_) => 0,
        };
        encode_value_in(self, bytes)
    }

    /// Returns the node on whose behalf a command changes the manifest, as `CommandV3::proposer` does.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn proposer(bytes: &[u8], sender: NodeId) -> Result<Option<NodeId>, DecodeError> {
        let mut scratch = ValueBytes::new();
        let batch = access_value::<ArchivedCommandV16>(bytes, &mut scratch)?.batch();
        Ok(batch.map_or(Some(sender), |command| command.batch.proposer_of_objects()))
    }

    /// Returns the changed paths outside of `PUTS_FOLDER`. Returns `None` if there are none.
    #[must_use]
    pub fn changed_paths(bytes: &[u8]) -> Option<Vec<String>> {
        let mut paths = with_batch(bytes, |command| command.batch.changed_paths())?;
        paths.retain(|path| !is_below_puts(path));
        (!paths.is_empty()).then_some(paths)
    }

    /// Returns whether the bytes are a command with the content of small files.
    #[must_use]
    pub fn has_files(bytes: &[u8]) -> bool {
        with_batch(bytes, |command| !command.files.is_empty()).unwrap_or(false)
    }

    /// Returns all files of the command.
    #[must_use]
    pub fn files(bytes: &[u8]) -> Vec<InlineFile> {
        with_batch(bytes, ArchivedCommandV7::files).unwrap_or_default()
    }

    /// Passes the position and the content of each file of the command to `visit`.
    pub fn visit_files(bytes: &[u8], visit: &mut dyn FnMut(u32, &[u8])) {
        with_batch(bytes, |command| command.visit_files(visit));
    }
}

impl ArchivedCommandV16 {
    fn batch(&self) -> Option<&ArchivedCommandV7> {
        match self {
            Self::Batch { command, .. } => Some(command),
            Self::Sweep | Self::Discard { .. } | Self::Supersede(_) => None,
        }
    }
}

impl State {
    /// Applies a command of level 16 that the log carries at `index`. If the bytes are not a command, only the index
    /// advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply_v16(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = ValueBytes::new();
        let command = match access_value::<ArchivedCommandV16>(command, &mut scratch) {
            Ok(command) => command,
            Err(error) => return Effect::new(Outcome::Refused(command::refusal(&error))),
        };
        // A replica that began with an older snapshot knows neither the last change nor the last entry of membership.
        self.last_change.get_or_insert(index);
        if self.floor.is_none() {
            self.raise_floor(index);
        }
        match command {
            ArchivedCommandV16::Batch { name, terms, command } => {
                let perform = |state: &mut Self| state.perform_under(index, terms, command);
                self.admit_batch(index, &command.batch, |state| match name.as_ref() {
                    Some(name) => state.perform_named(index, name, perform),
                    None => perform(state),
                })
            }
            ArchivedCommandV16::Sweep => {
                self.raise_floor(index);
                Effect::applied(index, Changes::default())
            }
            ArchivedCommandV16::Discard { conditions, ids } => match self.check(conditions) {
                Ok(()) => self.discard(index, ids, is_below_puts),
                Err(refusal) => Effect::new(Outcome::Refused(refusal)),
            },
            ArchivedCommandV16::Supersede(attempt) => {
                self.attempts.keep(attempt.native(), index);
                Effect::applied(index, Changes::default())
            }
        }
    }

    /// Notes that the members have changed at the last applied index. The confirmations of the former voters may be no
    /// majority of the new ones.
    pub fn change_members(&mut self) {
        if self.floor.is_some() && !broken::is(Broken::FloorIgnoresVoters) {
            self.raise_floor(self.applied);
        }
    }

    /// Lowest `since` with which a batch is still performed. `None` before the first command of level 16.
    #[must_use]
    pub fn floor(&self) -> Option<LogIndex> {
        self.floor
    }

    pub(super) fn raise_floor(&mut self, to: LogIndex) {
        let from = self.floor.replace(to).unwrap_or_default();
        assert!(from <= to, "the floor falls from {from} to {to}");
        self.sum.add_to_floor(to.0 - from.0);
    }

    /// Performs a batch that neither its session nor a receipt has answered.
    fn perform_under(
        &mut self,
        index: LogIndex,
        terms: &ArchivedTerms,
        command: &ArchivedCommandV7,
    ) -> Effect {
        let attempts = || terms.attempts.iter().map(ArchivedCallAttempt::native);
        if attempts().any(|attempt| self.attempts.has_later_than(attempt)) {
            // Another process may share the name of the call. A failed condition saves it a further attempt.
            let refusal = self.check(&command.conditions).err().unwrap_or(Refusal::Superseded);
            return Effect::new(Outcome::Refused(refusal));
        }
        // The client has given the earlier attempts up, whatever becomes of this one.
        attempts().for_each(|attempt| self.attempts.keep(attempt, index));
        let floor = self.floor.unwrap_or(index);
        // An index beyond this entry belongs to a log that a recovery has replaced.
        let is_stale = terms.since.as_ref().is_some_and(|since| !(floor..index).contains(&since.native()));
        if is_stale && !broken::is(Broken::FloorIgnored) {
            return Effect::new(Outcome::Refused(Refusal::BelowFloor { floor }));
        }
        self.perform_if(
            index,
            &command.batch,
            &command.conditions,
            Rules::Streams { restores: terms.restores },
        )
    }
}

fn with_batch<T>(bytes: &[u8], read: impl FnOnce(&ArchivedCommandV7) -> T) -> Option<T> {
    let mut scratch = ValueBytes::new();
    access_value::<ArchivedCommandV16>(bytes, &mut scratch).ok()?.batch().map(read)
}
