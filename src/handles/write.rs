//! Calls of a shard that write objects.

use super::shard::Shard;
use crate::node::calls::change::{admit_change, spawn_change};
use crate::node::state::request::Need;
use crate::shard::types::batch::Batch;
use crate::shard::types::change::{ChangeError, Committed};
use crate::shard::types::content::{Content, NewFile};
use crate::shard::types::reply::Reply;

impl Shard {
    /// Creates a private file on the shard's disk, for content that should not be held in memory. Write it, and pass
    /// it to [`put`](Self::put) on this shard and node.
    pub fn create(&self) -> Reply<NewFile, ChangeError> {
        let created = self.ask_with(Need::Change, async move |shard, replier| {
            replier.answer(shard.objects.create_private().await);
        });
        Reply::of(async move { NewFile::open(created.await?) })
    }

    /// Gives a path this content, whether the path exists or not. This is a [`commit`](Self::commit) of one put.
    pub fn put(&self, path: impl Into<String>, content: impl Into<Content>) -> Reply<Committed, ChangeError> {
        self.commit(Batch::new().put(path, content))
    }

    /// Performs all changes of a batch or none. The call succeeds only when a majority has the changes and every byte.
    /// Its time-out limits the waits without progress, so a large file may take longer. Calls that wait at the same
    /// time have no order.
    ///
    /// ```no_run
    /// # use ringway::{Batch, ChangeError, Condition, Shard};
    /// # fn publish(shard: &Shard) -> Result<(), ChangeError> {
    /// let batch = Batch::new().put("commits/17", "tables/9").require(Condition::not_registered("commits/17"));
    /// shard.commit(batch).wait()?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// After [`OutcomeUnknown`](ChangeError::OutcomeUnknown) and [`Stopped`](ChangeError::Stopped), the batch may be
    /// committed. Its repetition counts as a new batch, unless both have a [token](Batch::once). After any other error,
    /// this call has changed nothing.
    pub fn commit(&self, batch: Batch) -> Reply<Committed, ChangeError> {
        let (batch, timeout) = match batch.checked() {
            Ok(batch) => (batch, self.timeout),
            Err(error) => return Reply::of(std::future::ready(Err(error))),
        };
        self.on_core(move |node, id, replier| {
            spawn_change(admit_change(node, id, batch.compacts), replier, async move |shard| {
                shard.objects.commit(batch, timeout).await
            });
        })
    }
}
