//! Receipts of applied batches, which exist from level 9 of the cluster on. They recognise a batch that its caller
//! repeats, which is a new proposal for the sessions. Its conditions would fail because of its own first attempt.
//!
//! A batch is named by a token of its caller, or by its proposer and the very files that it registers. Equal content
//! names nothing: two callers may race with the same bytes.
//!
//! The archived types and the bytes that are hashed never change. A change needs a new format version.

use std::collections::BTreeMap;

use ring::digest::{Context, SHA256};
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::apply::Rules;
use super::changes::Effect;
use super::command::{self, Operation};
use super::conditional::Condition;
use super::inline::{CommandV7, InlineFile};
use super::outcome::{Outcome, Refusal};
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, NodeId, UnixNanos};
use crate::base::limits::RECEIPTS_MAX;
use crate::base::wire::{DecodeError, ValueBytes, access_value, encode_value};

/// First half of a SHA-256.
pub(super) type Key = [u8; 16];
/// First bytes of the digest of a batch's operations, which depend on its paths alone. A repetition whose files are
/// gone can still compare these.
const PATHS_BYTES: usize = 8;

/// Batch that leaves a receipt.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct CommandV9 {
    /// Name under which the receipt is kept.
    pub name: BatchName,
    /// Batch with its conditions and small files.
    pub command: CommandV7,
}

/// Name that a batch shares with its repetitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct BatchName {
    key: Key,
    /// Digest of the operations, which shows a token that is used for two different batches.
    operations: Key,
    /// Whether the caller chose the name. Such a batch is never applied twice. Files may be registered again on
    /// purpose, so their receipt only takes the place of a refusal.
    is_token: bool,
}

/// Record of an applied batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(super) struct Receipt {
    key: Key,
    operations: Key,
    index: LogIndex,
    changed: u32,
    unchanged: u32,
}

/// Latest `RECEIPTS_MAX` receipts of a manifest.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    by_index: BTreeMap<LogIndex, Receipt>,
    by_key: BTreeMap<Key, LogIndex>,
}

/// SHA-256 of numbers and of texts with their lengths.
struct Fields(Context);

impl CommandV9 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Returns the node on whose behalf a command changes the manifest, as `Command::proposer` does.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn proposer(bytes: &[u8]) -> Result<Option<NodeId>, DecodeError> {
        let mut scratch = ValueBytes::new();
        Ok(access_value::<ArchivedCommandV9>(bytes, &mut scratch)?.command.batch.proposer())
    }

    /// Returns the changed paths. Returns `None` if the bytes are not a command of this format.
    #[must_use]
    pub fn changed_paths(bytes: &[u8]) -> Option<Vec<String>> {
        let mut scratch = ValueBytes::new();
        Some(access_value::<ArchivedCommandV9>(bytes, &mut scratch).ok()?.command.batch.changed_paths())
    }

    /// Returns whether the bytes are a command with the content of small files.
    #[must_use]
    pub fn has_files(bytes: &[u8]) -> bool {
        let mut scratch = ValueBytes::new();
        access_value::<ArchivedCommandV9>(bytes, &mut scratch)
            .is_ok_and(|named| !named.command.files.is_empty())
    }

    /// Returns all files of the command.
    #[must_use]
    pub fn files(bytes: &[u8]) -> Vec<InlineFile> {
        let mut scratch = ValueBytes::new();
        access_value::<ArchivedCommandV9>(bytes, &mut scratch)
            .map(|named| named.command.files())
            .unwrap_or_default()
    }

    /// Passes the position and the content of each file of the command to `visit`.
    pub fn visit_files(bytes: &[u8], visit: &mut dyn FnMut(u32, &[u8])) {
        if let Ok(named) = access_value::<ArchivedCommandV9>(bytes, &mut ValueBytes::new()) {
            named.command.visit_files(visit);
        }
    }
}

impl BatchName {
    /// Returns the name of a batch with a token. It is the same on every node.
    #[must_use]
    pub fn of_token(token: &str, operations: &[Operation]) -> Self {
        Self { key: token_key(token), operations: operations_key(operations), is_token: true }
    }

    /// Returns the name of a batch whose token stands for its operations. A mark takes the place of their digest, which
    /// the manifest only compares.
    pub(crate) fn of_attempt(token: &str, mark: u64) -> Self {
        Self { key: token_key(token), operations: u128::from(mark).to_le_bytes(), is_token: true }
    }

    /// Returns the name of a batch that registers files. `files` has the inode and the time of change of each.
    #[must_use]
    pub fn of_files(
        proposer: NodeId,
        conditions: &[Condition],
        operations: &[Operation],
        files: &[(u64, UnixNanos)],
    ) -> Self {
        let mut fields = Fields::new("files");
        let operations = operations_key(operations);
        fields.add(&operations, &[proposer.0, conditions.len() as u64]);
        for condition in conditions {
            match condition {
                Condition::Unchanged { since } => fields.add(&[], &[0, since.0]),
                Condition::Segment { path, id } => {
                    fields.add(path.as_bytes(), &[1, id.index.0, id.ordinal.into()])
                }
                Condition::Registered { path } => fields.add(path.as_bytes(), &[2]),
                Condition::NotRegistered { path } => fields.add(path.as_bytes(), &[3]),
                Condition::Writer { epoch } => fields.add(&[], &[4, *epoch]),
            }
        }
        for (inode, modified) in files {
            fields.add(&modified.0.to_le_bytes(), &[*inode]);
        }
        Self { key: fields.finish(), operations, is_token: false }
    }
}

impl State {
    /// Applies a command of level 9 that the log carries at `index`. If the bytes are not a command, only the index
    /// advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply_v9(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = AlignedVec::new();
        let ArchivedCommandV9 { name, command } = match access_value(command, &mut scratch) {
            Ok(named) => named,
            Err(error) => return Effect::new(Outcome::Refused(command::refusal(&error))),
        };
        // The conditions need the index of the last change, as in `apply_v3`.
        self.last_change.get_or_insert(index);
        self.admit_batch(index, &command.batch, |state| {
            state.perform_named(index, name, |state| {
                state.perform_if(index, &command.batch, &command.conditions, Rules::First)
            })
        })
    }

    /// Performs a batch that its session has admitted, unless a receipt answers it.
    pub(super) fn perform_named(
        &mut self,
        index: LogIndex,
        name: &ArchivedBatchName,
        perform: impl FnOnce(&mut Self) -> Effect,
    ) -> Effect {
        let earlier = self.receipts.get(&name.key).filter(|_| !broken::is(Broken::ReceiptIgnored));
        if let Some(earlier) = earlier.filter(|_| name.is_token) {
            return earlier.answer(name);
        }
        let effect = perform(self);
        let Outcome::Applied { changed, unchanged, .. } = effect.outcome else {
            return earlier.map_or(effect, |earlier| earlier.answer(name));
        };
        self.receipts.keep(Receipt { key: name.key, operations: name.operations, index, changed, unchanged });
        effect
    }

    /// Returns the outcome of the batch that was applied with this token and these paths, if the manifest still has its
    /// receipt. Each path comes with whether the batch gives it a file.
    #[must_use]
    pub fn outcome_of_token(&self, token: &str, paths: &[(&str, bool)]) -> Option<Outcome> {
        let paths = paths_key(paths.iter().copied());
        let receipt = self.receipts.get(&token_key(token))?;
        (receipt.operations[..PATHS_BYTES] == paths[..PATHS_BYTES]).then(|| receipt.outcome())
    }

    /// Returns the index and the mark of the attempt that was applied with this token.
    pub(crate) fn attempt_of_token(&self, token: &str) -> Option<(LogIndex, u64)> {
        let receipt = self.receipts.get(&token_key(token))?;
        Some((receipt.index, u128::from_le_bytes(receipt.operations).try_into().ok()?))
    }

    /// Returns whether the manifest still has the receipts of all batches after an index.
    pub(crate) fn has_receipts_after(&self, index: LogIndex) -> bool {
        let all = &self.receipts.by_index;
        all.len() < RECEIPTS_MAX || all.keys().next().is_some_and(|oldest| *oldest <= index)
    }

    /// Returns whether a batch has left a receipt.
    #[cfg(test)]
    pub(super) fn has_receipts(&self) -> bool {
        !self.receipts.by_index.is_empty()
    }
}

impl Receipt {
    fn outcome(&self) -> Outcome {
        Outcome::Applied { index: self.index, changed: self.changed, unchanged: self.unchanged }
    }

    /// Returns the result of a later batch with the same key.
    fn answer(&self, name: &ArchivedBatchName) -> Effect {
        match self.operations == name.operations {
            true => Effect { repeated: true, ..Effect::new(self.outcome()) },
            false => Effect::new(Outcome::Refused(Refusal::TokenUsed { at: self.index })),
        }
    }
}

impl Receipts {
    /// Returns the receipts of a snapshot at `index`, or `None` if they break a rule.
    pub(super) fn restore(records: &[ArchivedReceipt], index: LogIndex) -> Option<Self> {
        let mut receipts = Self::default();
        let mut before = LogIndex(0);
        for record in records {
            let at = record.index.native();
            if at <= std::mem::replace(&mut before, at) || at > index {
                return None;
            }
            let changed = record.changed.to_native();
            let unchanged = record.unchanged.to_native();
            receipts.keep(Receipt {
                key: record.key,
                operations: record.operations,
                index: at,
                changed,
                unchanged,
            });
        }
        (receipts.by_index.len() == records.len()).then_some(receipts)
    }

    /// Returns all receipts, the oldest first.
    pub(super) fn records(&self) -> Vec<Receipt> {
        self.by_index.values().copied().collect()
    }

    fn get(&self, key: &Key) -> Option<Receipt> {
        self.by_index.get(self.by_key.get(key)?).copied()
    }

    fn keep(&mut self, receipt: Receipt) {
        if let Some(earlier) = self.by_key.insert(receipt.key, receipt.index) {
            self.by_index.remove(&earlier);
        }
        self.by_index.insert(receipt.index, receipt);
        if self.by_index.len() > RECEIPTS_MAX
            && let Some((_, oldest)) = self.by_index.pop_first()
        {
            self.by_key.remove(&oldest.key);
        }
    }
}

impl Fields {
    fn new(purpose: &str) -> Self {
        let mut fields = Self(Context::new(&SHA256));
        fields.add(purpose.as_bytes(), &[]);
        fields
    }

    fn add(&mut self, bytes: &[u8], numbers: &[u64]) {
        self.0.update(&(bytes.len() as u64).to_le_bytes());
        self.0.update(bytes);
        numbers.iter().for_each(|number| self.0.update(&number.to_le_bytes()));
    }

    fn finish(self) -> Key {
        *self.0.finish().as_ref().first_chunk().expect("a SHA-256 has 32 bytes")
    }
}

pub(super) fn token_key(token: &str) -> Key {
    let mut fields = Fields::new("token");
    fields.add(token.as_bytes(), &[]);
    fields.finish()
}

/// Returns the digest of what the operations do to the manifest. Origins, times and reasons do not count.
fn operations_key(operations: &[Operation]) -> Key {
    let mut fields = Fields::new("operations");
    for operation in operations {
        let (kind, new) = match operation {
            Operation::Register(new) => (0, new),
            Operation::Update(new) => (1, new),
            Operation::Delete { path, .. } => {
                fields.add(path.as_bytes(), &[2]);
                continue;
            }
        };
        fields.add(new.path.as_bytes(), &[kind, new.tier.0.into(), new.labels.len() as u64]);
        fields.add(&new.root.0, &[new.bytes]);
        let mut labels: Vec<_> = new.labels.iter().collect();
        labels.sort_unstable();
        for label in labels {
            fields.add(label.name.as_bytes(), &[]);
            fields.add(label.value.as_bytes(), &[]);
        }
    }
    let paths = operations.iter().map(|operation| match operation {
        Operation::Register(new) | Operation::Update(new) => (new.path.as_str(), true),
        Operation::Delete { path, .. } => (path.as_str(), false),
    });
    let mut key = fields.finish();
    key[..PATHS_BYTES].copy_from_slice(&paths_key(paths)[..PATHS_BYTES]);
    key
}

/// Returns the digest of a batch's paths, each with whether the batch gives it a file.
fn paths_key<'a>(paths: impl IntoIterator<Item = (&'a str, bool)>) -> Key {
    let mut fields = Fields::new("paths");
    paths.into_iter().for_each(|(path, has_file)| fields.add(path.as_bytes(), &[has_file.into()]));
    fields.finish()
}
