//! The one form in which a batch goes to the log, and its bytes in a format that all members read.

use std::mem::take;

use super::repetition::Recognition;
use super::session_numbers::ProposalId;
use crate::base::ids::{LogIndex, UnixNanos};
use crate::base::wire::ValueBytes;
use crate::raft::CommandFormat;
use crate::shard::types::caller::Caller;
use crate::shard::types::condition::Condition;
use crate::state::manifest::{
    self, Batch, BatchName, CallAttempt, Command, CommandV3, CommandV7, CommandV9, CommandV10, CommandV16,
    InlineFile, Operation, Terms,
};
use crate::uring::Core;

/// Batch whose files are digested. Puts, registrations, seals and checkpoints each prepare their own.
#[derive(Default)]
pub(crate) struct Prepared {
    pub(crate) conditions: Vec<Condition>,
    /// Epoch that the writer of some growing file must still have.
    pub(crate) writer: Option<u64>,
    pub(crate) operations: Vec<Operation>,
    /// Small files that travel in the entry, in the order of their operations.
    pub(crate) files: Vec<InlineFile>,
    pub(crate) rules: Rules,
    /// Whether the batch is a compaction, which needs the compactor's lease instead of the writer's.
    pub(crate) compacts: bool,
    pub(crate) recognition: Recognition,
    /// Mark for the receipt of a token, in place of the digest of the operations.
    pub(crate) mark: Option<u64>,
    /// Callers that all have to be waiting whenever the batch is sent.
    pub(crate) callers: Vec<Caller>,
    /// Identity of each file that the operations register.
    pub(crate) identities: Vec<FileIdentity>,
    /// Position and source of each copy.
    pub(crate) copies: Vec<(usize, String)>,
    /// Index for which a majority has confirmed the drafts, if the batch makes objects from any.
    pub(crate) since: Option<LogIndex>,
    /// Attempts of the calls that the batch performs.
    pub(crate) attempts: Vec<CallAttempt>,
    /// Whether the objects may be older than the versions that they replace.
    pub(crate) restores: bool,
}

/// Rules by which the manifest applies a batch.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Rules {
    /// The batch registers and deletes the files of an engine.
    #[default]
    Files,
    /// The batch may also make objects and hidden segments.
    Objects,
    /// The batch registers a growing file, if its writer still has this epoch.
    Seal { epoch: u64 },
}

/// Inode of a file, and the time of its last change.
pub(crate) type FileIdentity = (u64, UnixNanos);

impl Prepared {
    /// Returns the bytes of one attempt. The operations and files are lent to the command, which saves their copy.
    pub(crate) fn encode(&mut self, id: ProposalId, name: Option<BatchName>) -> (ValueBytes, CommandFormat) {
        debug_assert!(self.files.is_sorted_by(|one, next| one.ordinal < next.ordinal));
        debug_assert!(self.files.last().is_none_or(|file| (file.ordinal as usize) < self.operations.len()));
        assert!(self.since.is_none() || self.rules == Rules::Objects, "only objects are made from drafts");
        assert!(self.writer.is_none() || self.rules == Rules::Objects, "only a log's commit names a writer");
        let ProposalId { session, number, low_water } = id;
        let proposed_at = Core::current().wall();
        let batch = Batch { session, number, low_water, proposed_at, operations: take(&mut self.operations) };
        let writer = self.writer.map(|epoch| manifest::Condition::Writer { epoch });
        let conditions = self.conditions.iter().cloned().map(Into::into).chain(writer).collect();
        let has_files = !self.files.is_empty();
        let command = CommandV7 { conditions, batch, files: take(&mut self.files) };
        let (bytes, format, command) = match (self.rules, name) {
            (Rules::Seal { epoch }, _) => {
                assert!(!has_files && self.conditions.is_empty(), "the format of a seal would drop these");
                (
                    CommandV10::Seal { epoch, batch: command.batch.clone() }.encode(),
                    CommandFormat::V10,
                    command,
                )
            }
            (Rules::Objects, name) => {
                let terms =
                    Terms { since: self.since, attempts: self.attempts.clone(), restores: self.restores };
                let whole = CommandV16::Batch { name, terms, command };
                let bytes = whole.encode();
                let CommandV16::Batch { command, .. } = whole else { unreachable!("it was made as one") };
                (bytes, if has_files { CommandFormat::V16Inline } else { CommandFormat::V16 }, command)
            }
            (Rules::Files, Some(name)) => {
                let named = CommandV9 { name, command };
                (
                    named.encode(),
                    if has_files { CommandFormat::V9Inline } else { CommandFormat::V9 },
                    named.command,
                )
            }
            (Rules::Files, None) if has_files => (command.encode(), CommandFormat::V7, command),
            (Rules::Files, None) if self.conditions.is_empty() => {
                let whole = Command::Batch(command.batch);
                let bytes = whole.encode();
                let Command::Batch(batch) = whole else { unreachable!("it was made as one") };
                (bytes, CommandFormat::V1, CommandV7 { batch, ..command })
            }
            (Rules::Files, None) => {
                let whole = CommandV3::Conditional { conditions: command.conditions, batch: command.batch };
                let bytes = whole.encode();
                let CommandV3::Conditional { conditions, batch } = whole else {
                    unreachable!("it was made as one")
                };
                (bytes, CommandFormat::V3, CommandV7 { conditions, batch, ..command })
            }
        };
        (self.operations, self.files) = (command.batch.operations, command.files);
        (bytes, format)
    }
}
