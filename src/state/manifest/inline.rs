//! Batches whose small files travel in the log entry itself. They exist from level 7 of the cluster on. One flush of
//! the log then makes a registration and its content durable on every replica.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::changes::Effect;
use super::command::{self, Batch};
use super::conditional::Condition;
use super::outcome::Outcome;
use super::state::State;
use crate::base::ids::{LogIndex, NodeId, UnixNanos};
use crate::base::wire::{AsContent, DecodeError, ValueBytes, access_value, encode_value_in};

/// Batch with the content of small files. It is performed if all conditions hold.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct CommandV7 {
    /// Conditions on the state before the batch.
    pub conditions: Vec<Condition>,
    /// Batch to perform.
    pub batch: Batch,
    /// Files of some of the batch's registrations.
    pub files: Vec<InlineFile>,
}

/// Content of a registered file, and the file's identity at its origin.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct InlineFile {
    /// Position of the registration in the batch.
    pub ordinal: u32,
    /// Inode of the file at its origin.
    pub inode: u64,
    /// Time of the file's last change at its origin. Both tell a file that a power cut has damaged from a newer one.
    pub modified: UnixNanos,
    /// Content of the file.
    #[rkyv(with = AsContent)]
    pub content: Vec<u8>,
}

impl CommandV7 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value_in(self, self.usual_bytes())
    }

    /// Returns an estimate of the encoded size. A registration takes less than 512 bytes as a rule.
    pub(super) fn usual_bytes(&self) -> usize {
        self.files.iter().map(|file| file.content.len() + 512).sum()
    }

    /// Returns the node on whose behalf a command changes the manifest, as `Command::proposer` does.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn proposer(bytes: &[u8]) -> Result<Option<NodeId>, DecodeError> {
        let mut scratch = ValueBytes::new();
        Ok(access_value::<ArchivedCommandV7>(bytes, &mut scratch)?.batch.proposer())
    }

    /// Returns the changed paths. Returns `None` if the bytes are not a command of this format.
    #[must_use]
    pub fn changed_paths(bytes: &[u8]) -> Option<Vec<String>> {
        let mut scratch = ValueBytes::new();
        let command = access_value::<ArchivedCommandV7>(bytes, &mut scratch).ok()?;
        Some(command.batch.changed_paths())
    }

    /// Returns all files of the command.
    #[must_use]
    pub fn files(bytes: &[u8]) -> Vec<InlineFile> {
        let mut scratch = ValueBytes::new();
        access_value::<ArchivedCommandV7>(bytes, &mut scratch)
            .map(ArchivedCommandV7::files)
            .unwrap_or_default()
    }

    /// Passes the position and the content of each file of the command to `visit`.
    pub fn visit_files(bytes: &[u8], visit: &mut dyn FnMut(u32, &[u8])) {
        if let Ok(command) = access_value::<ArchivedCommandV7>(bytes, &mut ValueBytes::new()) {
            command.visit_files(visit);
        }
    }
}

impl ArchivedCommandV7 {
    pub(super) fn visit_files(&self, visit: &mut dyn FnMut(u32, &[u8])) {
        self.files.iter().for_each(|file| visit(file.ordinal.to_native(), &file.content));
    }

    pub(super) fn files(&self) -> Vec<InlineFile> {
        let native = |file: &ArchivedInlineFile| InlineFile {
            ordinal: file.ordinal.to_native(),
            inode: file.inode.to_native(),
            modified: file.modified.native(),
            content: file.content.to_vec(),
        };
        self.files.iter().map(native).collect()
    }
}

impl State {
    /// Applies a command of level 7 that the log carries at `index`. If the bytes are not a command, only the index
    /// advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply_v7(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = AlignedVec::new();
        match access_value::<ArchivedCommandV7>(command, &mut scratch) {
            Ok(command) => {
                // The conditions need the index of the last change, as in `apply_v3`.
                self.last_change.get_or_insert(index);
                self.apply_batch(index, &command.batch, &command.conditions)
            }
            Err(error) => Effect::new(Outcome::Refused(command::refusal(&error))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{Digest, SessionId};
    use crate::state::manifest::command::{Command, Operation, Registration, Tier};

    fn command(content: &[u8]) -> CommandV7 {
        let session = SessionId::of(NodeId(3), [1; 8]);
        let registration = Registration {
            path: "a".to_owned(),
            bytes: content.len() as u64,
            root: Digest([1; 32]),
            flat: None,
            origin: NodeId(3),
            sealed_at: UnixNanos(5),
            tier: Tier(0),
            labels: Vec::new(),
        };
        let operations = vec![Operation::Register(registration)];
        let batch = Batch { session, number: 1, low_water: 1, proposed_at: UnixNanos(6), operations };
        let file = InlineFile { ordinal: 0, inode: 7, modified: UnixNanos(8), content: content.to_vec() };
        CommandV7 { conditions: Vec::new(), batch, files: vec![file] }
    }

    #[test]
    fn a_command_tells_its_files_its_paths_and_its_proposer() {
        let command = command(b"content");
        let bytes = command.encode();
        assert_eq!(CommandV7::files(&bytes), command.files);
        assert_eq!(CommandV7::changed_paths(&bytes), Some(vec!["a".to_owned()]));
        assert_eq!(CommandV7::proposer(&bytes), Ok(Some(NodeId(3))));
        assert!(CommandV7::proposer(b"no command").is_err() && CommandV7::files(b"no command").is_empty());
    }

    #[test]
    fn a_batch_has_the_same_effect_with_and_without_its_files() {
        let with_files = command(b"content");
        let plain = Command::Batch(with_files.batch.clone());
        let open = Command::OpenSession { session: with_files.batch.session }.encode();
        let mut one = State::new();
        let mut other = State::new();
        one.apply(LogIndex(1), &open);
        other.apply(LogIndex(1), &open);
        let first = one.apply_v7(LogIndex(2), &with_files.encode());
        let second = other.apply(LogIndex(2), &plain.encode());
        assert_eq!(first, second);
        assert_eq!(first.changes.came().count(), 1);
        assert_eq!(
            one.apply_v7(LogIndex(3), &with_files.encode()).changes.came().count(),
            0,
            "it was applied"
        );
    }
}
