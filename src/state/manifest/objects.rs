//! Commands for objects, which exist from level 13 of the cluster on (decision D43).
//!
//! An object is a segment without an origin: no engine owns its file, and every node lands it. A batch of this format
//! has the operations of the first release, under these rules:
//! - An update registers its path if the path is free.
//! - An update without an origin always makes a new segment.
//! - A change of hidden paths is no change for `Condition::Unchanged`.
//!
//! The proposer writes a copy as an update with the source's digest, on the condition that the source is still there.
//! A rename also deletes the source.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};

use super::apply::Rules;
use super::changes::{Change, Changes, Effect};
use super::command::{self, ArchivedBatch, ArchivedOperation};
use super::entry::{Entry, NO_ORIGIN};
use super::inline::{ArchivedCommandV7, CommandV7, InlineFile};
use super::outcome::Outcome;
use super::path::{PUTS_FOLDER, is_hidden};
use super::receipt::BatchName;
use super::state::State;
use super::upload_path::UPLOADS_PREFIX;
use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::base::wire::{DecodeError, ValueBytes, access_value, encode_value_in};

/// Reason of the deletion of a rename's source.
pub const RENAME_REASON: &str = "rename";

/// Command that exists from level 13 on.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV13 {
    /// Performs a batch if all conditions hold.
    Batch {
        /// Name under which the batch leaves a receipt.
        name: Option<BatchName>,
        /// Batch with its conditions and small files.
        command: CommandV7,
    },
    /// Deletes those of these segments that are hidden. The command is idempotent, and needs no session and no right.
    Discard(Vec<SegmentId>),
}

impl CommandV13 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        let bytes = match self {
            Self::Batch { command, .. } => command.usual_bytes(),
            Self::Discard(_) => 0,
        };
        encode_value_in(self, bytes)
    }

    /// Returns the node on whose behalf a command changes the manifest, as `CommandV3::proposer` does.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn proposer(bytes: &[u8], sender: NodeId) -> Result<Option<NodeId>, DecodeError> {
        let mut scratch = ValueBytes::new();
        Ok(match access_value::<ArchivedCommandV13>(bytes, &mut scratch)? {
            ArchivedCommandV13::Batch { command, .. } => command.batch.proposer_of_objects(),
            ArchivedCommandV13::Discard(_) => Some(sender),
        })
    }

    /// Returns the changed paths that are not hidden. Returns `None` if there are none.
    #[must_use]
    pub fn changed_paths(bytes: &[u8]) -> Option<Vec<String>> {
        let mut paths = with_batch(bytes, |command| command.batch.changed_paths())?;
        paths.retain(|path| !is_hidden(path));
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

impl ArchivedBatch {
    /// Returns the owner of the session, if no segment in the batch has another node as its origin.
    pub(super) fn proposer_of_objects(&self) -> Option<NodeId> {
        let node = self.session.native().node();
        let is_own = |operation: &ArchivedOperation| operation.is_of(node) || operation.is_of(NO_ORIGIN);
        self.operations.iter().all(is_own).then_some(node)
    }
}

impl State {
    /// Applies a command of level 13 that the log carries at `index`. If the bytes are not a command, only the index
    /// advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply_v13(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = ValueBytes::new();
        match access_value::<ArchivedCommandV13>(command, &mut scratch) {
            Err(error) => Effect::new(Outcome::Refused(command::refusal(&error))),
            Ok(ArchivedCommandV13::Batch { name, command }) => {
                // The conditions need the index of the last change, as in `apply_v3`.
                self.last_change.get_or_insert(index);
                let perform = |state: &mut Self| {
                    state.perform_if(index, &command.batch, &command.conditions, Rules::Objects)
                };
                self.admit_batch(index, &command.batch, |state| match name.as_ref() {
                    Some(name) => state.perform_named(index, name, perform),
                    None => perform(state),
                })
            }
            Ok(ArchivedCommandV13::Discard(ids)) => self.discard(index, ids, is_hidden),
        }
    }

    /// Returns the hidden segments.
    pub fn hidden(&self) -> impl Iterator<Item = &Rc<Entry>> {
        let near = self.after_path(Some(PUTS_FOLDER)).take_while(|entry| *entry.path < *UPLOADS_PREFIX);
        near.filter(|entry| entry.is_hidden())
    }

    /// Deletes those of the segments whose paths `may_go`.
    pub(super) fn discard(
        &mut self,
        index: LogIndex,
        ids: &[rkyv::Archived<SegmentId>],
        may_go: fn(&str) -> bool,
    ) -> Effect {
        let changes = ids.iter().filter_map(|id| {
            let entry = Rc::clone(self.entry(&id.native()).filter(|entry| may_go(&entry.path))?);
            self.remove(&entry);
            self.watches.went(&entry);
            self.note_discarded(&entry);
            Some(Change::Deleted { entry, reason: "abandoned".into() })
        });
        Effect::applied(index, Changes { of_operations: changes.collect(), kept: Vec::new() })
    }
}

fn with_batch<T>(bytes: &[u8], read: impl FnOnce(&ArchivedCommandV7) -> T) -> Option<T> {
    let mut scratch = ValueBytes::new();
    match access_value::<ArchivedCommandV13>(bytes, &mut scratch).ok()? {
        ArchivedCommandV13::Batch { command, .. } => Some(read(command)),
        ArchivedCommandV13::Discard(_) => None,
    }
}
