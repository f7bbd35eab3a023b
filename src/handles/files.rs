//! Calls for the files in a watched directory, and for Ringway's own, which `commit` and `get` cannot stand in for.

use super::shard::Shard;
use crate::base::ids::{LogIndex, Nanos};
use crate::node::calls::events::wait_installed;
use crate::node::state::request::{Request, ask};
use crate::shard::types::batch::EMPTY_TOKEN;
use crate::shard::types::change::{BatchRequest, Change, ChangeError, ChangeOptions, Committed, NewSegment};
use crate::shard::types::condition::Condition;
use crate::shard::types::error::WaitError;
use crate::shard::types::reply::Reply;

/// Changes of sealed files that are in the shard's directory on this node. Unlike a `Batch`, they tell a registration
/// from an update, and may name Ringway's own paths.
#[derive(Debug)]
#[must_use = "changes do nothing until they are given to a shard"]
pub struct FileChanges {
    changes: Vec<Change>,
    conditions: Vec<Condition>,
    token: Option<String>,
    compacts: bool,
}

impl<I: IntoIterator<Item = Change>> From<I> for FileChanges {
    fn from(changes: I) -> Self {
        Self { changes: Vec::from_iter(changes), conditions: Vec::new(), token: None, compacts: false }
    }
}

impl FileChanges {
    /// Returns the changes that replace segments by their compaction. The reason of the deletions is `compaction:` and
    /// the job. Unless the options ask for less, a majority gets the new files before the entry.
    ///
    /// While the compactor lease is on, only its holder may compact.
    pub fn compaction(job: &str, outputs: Vec<NewSegment>, sources: Vec<String>) -> Self {
        let reason = format!("compaction:{job}");
        let deleted = sources.into_iter().map(|path| Change::delete(path, reason.clone()));
        Self { compacts: true, ..Self::from(outputs.into_iter().map(Change::Register).chain(deleted)) }
    }

    /// Adds conditions on the manifest before the changes.
    ///
    /// A call whose answer is unknown or lost can be repeated on the same node, also after a restart. The repetition
    /// succeeds if the first attempt was applied. It must have the same conditions and changes, and register the very
    /// same files. Changes that only delete need a [token](Self::once) for that.
    pub fn require(mut self, conditions: impl IntoIterator<Item = Condition>) -> Self {
        self.conditions.extend(conditions);
        self
    }

    /// Performs the changes at most once for this token, as `Batch::once` does.
    pub fn once(self, token: impl Into<String>) -> Self {
        Self { token: Some(token.into()), ..self }
    }
}

impl Shard {
    /// Performs changes of files as one log entry: either all of them or none.
    #[doc(hidden)]
    pub fn batch(
        &self,
        changes: impl Into<FileChanges>,
        options: ChangeOptions,
    ) -> Reply<Committed, ChangeError> {
        let FileChanges { changes, conditions, token, compacts } = changes.into();
        if token.as_deref() == Some("") {
            let why = EMPTY_TOKEN.to_owned();
            return Reply::of(std::future::ready(Err(ChangeError::Refused { ordinal: None, why })));
        }
        let batch =
            BatchRequest { compacts, is_patient: self.is_patient, ..options.batch(conditions, changes) };
        let watch = self.presence.watch();
        ask(&self.core, |replier| Request::Change(self.id, batch, token, replier)).of_shard(watch)
    }

    /// Waits until every segment up to the log index is stored on this node, superseded or deleted. Returns the index
    /// up to which all entries are installed. Unlike a view, the call holds no version.
    #[doc(hidden)]
    pub fn wait_installed(&self, index: LogIndex, timeout: impl Into<Nanos>) -> Reply<LogIndex, WaitError> {
        let timeout = timeout.into();
        self.ask(async move |shard| wait_installed(shard, index, timeout).await)
    }
}
