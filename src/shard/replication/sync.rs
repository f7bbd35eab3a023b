//! Waits until a shard is up to date. The level-triggered shard catches up in any case, and this module hurries it and
//! reports the end.

use std::fmt;
use std::rc::Rc;

use crate::cluster::Holders;
use crate::ids::{LogIndex, Nanos, NodeId};
use crate::uring::{Core, deadline, sleep};

use crate::shard::context::Shard;

/// Pause before a leader is asked again.
const RETRY: Nanos = Nanos::from_millis(50);

/// Result for a shard that is up to date.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Synced {
    /// Log index that was committed when the caller asked. Every segment up to it is installed here, superseded or
    /// deleted.
    pub due: LogIndex,
    /// Snapshot of the manifest that was installed meanwhile. `None` if the leader's log had every missing entry.
    pub snapshot: Option<LogIndex>,
    /// Segments that landed meanwhile.
    pub landed: u64,
    /// Payload bytes received meanwhile.
    pub bytes_fetched: u64,
}

/// State of a shard that was not up to date when the time ran out.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Behind {
    /// Log index that must be installed.
    pub due: LogIndex,
    /// Log index that is installed.
    pub installed: LogIndex,
    /// Number of missing segments, or `None` for a shard on another node.
    pub missing: Option<u64>,
    /// Reason why no source could serve the first of the unavailable segments, if there are any.
    pub unavailable: Option<&'static str>,
}

impl fmt::Display for Behind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { due, installed, missing, unavailable } = self;
        write!(f, "log entry {installed} of {due} installed")?;
        match missing {
            Some(1) => f.write_str(", 1 segment missing")?,
            Some(missing) => write!(f, ", {missing} segments missing")?,
            None => {}
        }
        unavailable.map_or(Ok(()), |why| write!(f, "; no source could serve some: {why}"))
    }
}

/// Reason why a shard is not up to date. Verified chunks are kept, and a repeated call continues with them.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum SyncError {
    /// No leader said what is committed.
    NoLeader {
        /// Error of the last attempt.
        why: String,
    },
    /// The time ran out.
    Late(Behind),
    /// The node is not a member of the shard's group.
    NotAMember {
        /// The node.
        node: NodeId,
    },
    /// The shard is not open on this node.
    Elsewhere(Holders),
    /// The shard or the node has stopped.
    Stopped,
    /// Too many requests wait for an answer, and this one was not taken.
    Busy,
}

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
