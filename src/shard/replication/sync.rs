//! Waits until a shard is up to date. The level-triggered shard catches up in any case, and this module hurries it and
//! reports the end.

use std::rc::Rc;

use crate::ids::{LogIndex, Nanos, NodeId};
use crate::shard::context::Shard;
use crate::types::sync::{Behind, SyncError, Synced};
use crate::uring::{Core, deadline, sleep};

/// Pause before a leader is asked again.
const RETRY: Nanos = Nanos::from_millis(50);

impl Shard {
    /// Waits until every segment is installed here that was committed on any node at the time of the call.
    ///
    /// The call first derives the missing segments again. It requests them at once, even those whose next attempt was
    /// postponed. Writes go on meanwhile: segments do not change, and their sources keep them.
    ///
    /// # Errors
    /// `SyncError`.
    pub async fn sync(&self, within: Nanos) -> Result<Synced, SyncError> {
        let inner = &self.0;
        let until = Core::current().now().plus(within);
        let (landed, fetched) =
            (inner.replication.stats.landed.get(), inner.replication.stats.bytes_fetched.get());
        let snapshot = inner.replication.installed_snapshot.get();
        let due = self.due(until).await?;
        Rc::clone(inner).derive().await;
        if let Some(driver) = inner.replication.driver.get() {
            driver.hurry();
        }
        let done = inner.changed.until(|| {
            if inner.stopped.get() {
                return Some(Err(SyncError::Stopped));
            }
            (inner.watermarks().installed >= due).then_some(Ok(()))
        });
        deadline(until, done).await.unwrap_or_else(|_| Err(self.late(due)))?;
        Ok(Synced {
            due,
            snapshot: inner.replication.installed_snapshot.get().filter(|taken| Some(*taken) != snapshot),
            landed: inner.replication.stats.landed.get() - landed,
            bytes_fetched: inner.replication.stats.bytes_fetched.get() - fetched,
        })
    }

    /// Waits until another member announces that it has installed every segment committed at the time of the call.
    /// Returns the log index that was committed then.
    ///
    /// # Errors
    /// `SyncError`.
    pub async fn sync_member(&self, node: NodeId, within: Nanos) -> Result<LogIndex, SyncError> {
        let inner = &self.0;
        if node == inner.node {
            return self.sync(within).await.map(|synced| synced.due);
        }
        let until = Core::current().now().plus(within);
        let due = self.due(until).await?;
        let installed = || {
            let driver = inner.replication.driver.get()?;
            driver.with_sources(|sources| sources.announced(node).map(|told| told.installed))
        };
        let done = inner.changed.until(|| {
            if inner.stopped.get() {
                return Some(Err(SyncError::Stopped));
            }
            if !inner.members().contains(&node) {
                return Some(Err(SyncError::NotAMember { node }));
            }
            (installed()? >= due).then_some(Ok(due))
        });
        deadline(until, done).await.unwrap_or_else(|_| {
            let installed = installed().unwrap_or_default();
            Err(SyncError::Late(Behind { due, installed, missing: None, unavailable: None }))
        })
    }

    /// Returns the log index that is committed now. Asks again until a leader answers.
    pub(crate) async fn due(&self, until: Nanos) -> Result<LogIndex, SyncError> {
        loop {
            let left = until.since(Core::current().now());
            let error = match self.group().read_barrier(left).await {
                Ok(due) => return Ok(due),
                Err(error) => error,
            };
            if self.0.stopped.get() {
                return Err(SyncError::Stopped);
            }
            if Core::current().now().plus(RETRY) >= until {
                return Err(SyncError::NoLeader { why: error.to_string() });
            }
            sleep(RETRY).await;
        }
    }

    fn late(&self, due: LogIndex) -> SyncError {
        let transfers = self.transfers(1);
        let unavailable = transfers.unavailable.first().map(|lost| lost.failure.word());
        let installed = self.watermarks().installed;
        SyncError::Late(Behind { due, installed, missing: Some(transfers.missing), unavailable })
    }
}
