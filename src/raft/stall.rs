//! Notices that a follower's log takes no more entries, so that its answers to heartbeats do not hide that.
//!
//! openraft answers a heartbeat without waiting for earlier entries, which spares a slow disk an election. But a member
//! whose log hangs or is full must count as silent: for its health, for leases, and for the leader's quorum.

use std::cell::Cell;

use crate::base::ids::{LogIndex, Nanos};
use crate::uring::Core;

/// Appends that wait for the log.
#[derive(Debug, Default)]
pub(super) struct Stall {
    waiting: Cell<usize>,
    /// Time at which the first of them came, or at which one has ended since.
    moved: Cell<Nanos>,
    /// Whether the node has found a disk hanging. A log without new entries would not notice.
    pub(super) disk_hangs: Cell<bool>,
    /// Last time at which the disk had no room for a snapshot from the leader.
    pub(super) snapshot_refused_at: Cell<Option<Nanos>>,
    /// Commit index in the leader's last call. Heartbeats bring it also while no entries arrive.
    pub(super) leader_committed: Cell<LogIndex>,
}

impl Stall {
    /// Runs an append of entries. The caller must not drop it.
    pub(super) async fn watch<T>(&self, append: impl Future<Output = T>) -> T {
        if self.waiting.replace(self.waiting.get() + 1) == 0 {
            self.moved.set(Core::current().now());
        }
        let outcome = append.await;
        self.waiting.set(self.waiting.get() - 1);
        self.moved.set(Core::current().now());
        outcome
    }

    /// Fails if a disk hangs, or if appends wait and none has ended within `patience`.
    pub(super) fn check(&self, patience: Nanos) -> Result<(), String> {
        if self.disk_hangs.get() {
            return Err("a disk of this node hangs".to_owned());
        }
        match self.waiting.get() > 0 && Core::current().now().since(self.moved.get()) > patience {
            true => Err("this node's log waits for its disk".to_owned()),
            false => Ok(()),
        }
    }
}
