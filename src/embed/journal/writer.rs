//! Handle with which the leading node appends to a journal, and commits its files.

use std::sync::Arc;

use crate::embed::log::Log;
use crate::handles::put_stream::PutStream;
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;
use crate::shard::types::change::Committed;
use crate::shard::types::log::{LogError, LogPosition};
use crate::shard::types::reply::Reply;

/// Writer of a journal for one tenure of this node. It is cheap to clone, and any number of threads may share it.
///
/// Once another writer has begun, on any node, all calls fail with [`LogError::NotWriter`]. If this node leads again,
/// the journal gives it a new writer.
#[derive(Clone, Debug)]
pub struct JournalWriter {
    pub(super) log: Arc<Log>,
    pub(super) shard: Shard,
    /// Beginning of the paths of the journal's files.
    pub(super) prefix: Arc<str>,
}

impl JournalWriter {
    /// Appends a record, and answers once it is durable on a majority. Every node gets it as a step, this one too.
    /// [`Log::append`] has the rules, and the errors.
    pub fn append(&self, record: &[u8]) -> Reply<LogPosition, LogError> {
        self.log.append(record)
    }

    /// Returns an empty file for a [`commit`](Self::commit). The other nodes receive it while it is written.
    #[must_use]
    pub fn create(&self) -> PutStream {
        PutStream::new(&self.shard)
    }

    /// Changes the journal's files by a batch, whose paths are their names. With [`Batch::covers`], the records up to a
    /// position are no longer needed. The next step on this node has the new files.
    ///
    /// The commit is refused if the writer was replaced, and repeats itself until its outcome is known. [`Log::commit`]
    /// has the rules, and the errors.
    pub fn commit(&self, batch: Batch) -> Reply<Committed, LogError> {
        self.log.commit(batch.below(&self.prefix))
    }

    /// Returns the reason why this writer has ended. Returns `None` while this node knows of none.
    #[must_use]
    pub fn ended(&self) -> Option<LogError> {
        self.log.ended()
    }
}
