//! Commands of a shard that exist from level 3 of the cluster on: batches with conditions. Their log records have a
//! kind of their own, which builds of lower levels refuse.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::changes::Effect;
use super::command::{self, ArchivedBatch, Batch};
use super::outcome::{Outcome, Refusal};
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::base::wire::{DecodeError, ValueBytes, access_value, encode_value};

/// Command that exists from level 3 on.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV3 {
    /// Begins to keep the log index of the last change, which `Condition::Unchanged` needs. The command is idempotent.
    KeepLastChange,
    /// Performs a batch if all conditions hold.
    Conditional {
        /// Conditions on the state before the batch.
        conditions: Vec<Condition>,
        /// Batch to perform.
        batch: Batch,
    },
}

/// Condition on the state of the manifest before a batch.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum Condition {
    /// No segment was registered, updated or deleted after this log index.
    Unchanged {
        /// Log index that the proposer knows the manifest at.
        since: LogIndex,
    },
    /// The path has this segment.
    Segment {
        /// Path of the segment.
        path: String,
        /// Id of the segment.
        id: SegmentId,
    },
    /// The path has a segment.
    Registered {
        /// Path of the segment.
        path: String,
    },
    /// The path has no segment.
    NotRegistered {
        /// The path.
        path: String,
    },
    /// Some growing file has this `engine_epoch`, so no later engine has opened it. Exists from level 20 on, and
    /// leaves the archived form of the other conditions as it is.
    Writer {
        /// Epoch in which the engine began to write the file.
        epoch: u64,
    },
}

const _: () = assert!(size_of::<ArchivedCondition>() == 32, "the size is part of the format");

impl CommandV3 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Returns the node on whose behalf a command changes the manifest, as `Command::proposer` does. A command that
    /// anybody may propose has none, and counts as one of `sender`.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn proposer(bytes: &[u8], sender: NodeId) -> Result<Option<NodeId>, DecodeError> {
        let mut scratch = ValueBytes::new();
        Ok(match access_value::<ArchivedCommandV3>(bytes, &mut scratch)? {
            ArchivedCommandV3::KeepLastChange => Some(sender),
            ArchivedCommandV3::Conditional { batch, .. } => batch.proposer(),
        })
    }

    /// Returns the changed paths if the bytes are a batch. Returns `None` if they change no path.
    #[must_use]
    pub fn changed_paths(bytes: &[u8]) -> Option<Vec<String>> {
        let mut scratch = ValueBytes::new();
        match access_value::<ArchivedCommandV3>(bytes, &mut scratch) {
            Ok(ArchivedCommandV3::Conditional { batch, .. }) => Some(batch.changed_paths()),
            Ok(ArchivedCommandV3::KeepLastChange) | Err(_) => None,
        }
    }
}

impl State {
    /// Applies a command of level 3 that the log carries at `index`. If the bytes are not a command, only the index
    /// advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply_v3(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = AlignedVec::new();
        let command = match access_value::<ArchivedCommandV3>(command, &mut scratch) {
            Ok(command) => command,
            Err(error) => return Effect::new(Outcome::Refused(command::refusal(&error))),
        };
        // Earlier changes are unknown, on a replica that began with a snapshot. So this entry counts as a change, on
        // every replica.
        self.last_change.get_or_insert(index);
        match command {
            ArchivedCommandV3::KeepLastChange => {
                Effect::new(Outcome::Applied { index, changed: 0, unchanged: 0 })
            }
            ArchivedCommandV3::Conditional { conditions, batch } => {
                self.apply_batch(index, batch, conditions)
            }
        }
    }

    /// Checks conditions before they are proposed.
    ///
    /// # Errors
    /// The refusal that a batch with these conditions would get now.
    pub fn check_now(&self, conditions: Vec<Condition>) -> Result<(), Refusal> {
        let bytes = encode_value(&conditions);
        let mut scratch = ValueBytes::new();
        let archived = access_value::<rkyv::Archived<Vec<Condition>>>(&bytes, &mut scratch);
        self.check(archived.map_err(|error| command::refusal(&error))?)
    }

    /// Checks the conditions of a batch.
    pub(super) fn check(&self, conditions: &[ArchivedCondition]) -> Result<(), Refusal> {
        for (condition, wanted) in (0..).zip(conditions) {
            let found = |path: &str| self.by_path(path).map(|entry| entry.id);
            match wanted {
                ArchivedCondition::Unchanged { since } => {
                    let at = self.last_change.unwrap_or(self.applied);
                    if at > since.native() {
                        return Err(Refusal::Changed { condition, at });
                    }
                }
                ArchivedCondition::Segment { path, id } => match found(path) {
                    Some(there) if there == id.native() => {}
                    Some(id) => return Err(Refusal::OtherSegment { condition, id }),
                    None => return Err(Refusal::NotThere { condition }),
                },
                ArchivedCondition::Registered { path } => {
                    found(path).ok_or(Refusal::NotThere { condition })?;
                }
                ArchivedCondition::NotRegistered { path } => {
                    if let Some(id) = found(path) {
                        return Err(Refusal::OtherSegment { condition, id });
                    }
                }
                ArchivedCondition::Writer { epoch } => {
                    if !self.has_engine_epoch(epoch.to_native()) && !broken::is(Broken::CommitUnfenced) {
                        return Err(Refusal::Outdated);
                    }
                }
            }
        }
        Ok(())
    }
}

impl ArchivedBatch {
    /// Returns the owner of the session, if it is the origin of every segment in the batch.
    pub(super) fn proposer(&self) -> Option<NodeId> {
        let node = self.session.native().node();
        self.operations.iter().all(|operation| operation.is_of(node)).then_some(node)
    }

    /// Returns the path of every operation.
    pub(super) fn changed_paths(&self) -> Vec<String> {
        self.operations.iter().map(|operation| operation.path().to_owned()).collect()
    }
}
