//! Waits until a shard is up to date. The level-triggered shard catches up in any case, and this module hurries it and
//! reports the end.

use std::rc::Rc;

use super::state::Replication;
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::shard::types::sync::{Behind, SyncError, Synced};
use crate::uring::{Core, deadline};

impl Replication {
    /// Waits until every segment is installed here that was committed on any node at the time of the call.
    ///
    /// The call first derives the missing segments again. It requests them at once, even those whose next attempt was
    /// postponed. Writes go on meanwhile: segments do not change, and their sources keep them.
    ///
    /// # Errors
    /// `SyncError`.
    pub async fn sync(self: &Rc<Self>, within: Nanos) -> Result<Synced, SyncError> {
        let until = Core::current().now().plus(within);
        let landed = self.stats.landed.get();
        let fetched = self.stats.bytes_fetched.get();
        let snapshot = self.installed_snapshot.get();
        let due = self.replica.committed_index(until).await?;
        let _impatience = self.hurry_here();
        Rc::clone(self).derive().await;
        if let Some(driver) = self.driver() {
            driver.hurry();
        }
        let done = self.replica.changed.until(|| {
            if self.replica.is_stopped() {
                return Some(Err(SyncError::Stopped));
            }
            (self.watermarks().installed >= due).then_some(Ok(()))
        });
        deadline(until, done).await.unwrap_or_else(|_| Err(self.late(due)))?;
        Ok(Synced {
            due,
            snapshot: self.installed_snapshot.get().filter(|taken| Some(*taken) != snapshot),
            landed: self.stats.landed.get() - landed,
            bytes_fetched: self.stats.bytes_fetched.get() - fetched,
        })
    }

    /// Waits until another member announces that it has installed every segment committed at the time of the call.
    /// Returns the log index that was committed then.
    ///
    /// # Errors
    /// `SyncError`.
    pub async fn sync_member(self: &Rc<Self>, node: NodeId, within: Nanos) -> Result<LogIndex, SyncError> {
        if node == self.replica.node {
            return self.sync(within).await.map(|synced| synced.due);
        }
        let until = Core::current().now().plus(within);
        let due = self.replica.committed_index(until).await?;
        let _impatience = self.hurry_everywhere();
        let installed = || self.installed_at(node);
        let done = self.replica.changed.until(|| {
            if self.replica.is_stopped() {
                return Some(Err(SyncError::Stopped));
            }
            if !self.replica.members().contains(&node) {
                return Some(Err(SyncError::NotAMember { node }));
            }
            (installed()? >= due).then_some(Ok(due))
        });
        deadline(until, done).await.unwrap_or_else(|_| {
            let installed = installed().unwrap_or_default();
            Err(SyncError::Late(Behind { due, installed, missing: None, unavailable: None }))
        })
    }

    fn late(&self, due: LogIndex) -> SyncError {
        let transfers = self.transfers(1);
        let unavailable = transfers.unavailable.first().map(|lost| lost.failure.word());
        let installed = self.watermarks().installed;
        SyncError::Late(Behind { due, installed, missing: Some(transfers.missing), unavailable })
    }
}
