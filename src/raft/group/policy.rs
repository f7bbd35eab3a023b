//! Decides when to write a snapshot. openraft hears only of a snapshot that is written. A snapshot that cannot be
//! written is a problem, is retried later, and stops nothing.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use openraft::Raft;
use openraft_rt::WatchReceiver;

use crate::base::ids::{LogIndex, Nanos};
use crate::base::limits::{BACKOFF, BACKOFF_MAX, LOG_BYTES_KEPT};
use crate::raft::log::{Log, LogFigures};
use crate::raft::machine::Machine;
use crate::raft::network::RpcPool;
use crate::raft::snapshot::SnapshotFault;
use crate::raft::state_store::StateMachineStore;
use crate::raft::types::{LogPosition, Types};
use crate::uring::{Ballast, Core, Notify, sleep, timeout};

use super::options::GroupConfig;

/// Part of a large snapshot's size by which the log grows before the next snapshot. With a fixed number of bytes, the
/// work for snapshots would grow with the square of the state's size.
const SNAPSHOT_SHARE: u64 = 4;
/// Divisor of the bytes of entries with small files in that growth. Their content adds nothing to the state.
const FILES_DIVISOR: u64 = 16;
/// Growth of the log from which a snapshot is due while the disk is short of space.
const SHORT_LOG_BYTES: u64 = 2 * Ballast::FILE_BYTES;
/// Shortest time from a snapshot to one for a member without room, and that time in durations of a snapshot.
const RENEWAL_PAUSE_MIN: Nanos = Nanos::from_secs(5);
const RENEWAL_PAUSE_FACTOR: u64 = 10;

/// State that the policy observes, and handles that it acts on.
pub(super) struct Policy<M: Machine> {
    pub(super) raft: Raft<Types, StateMachineStore<M>>,
    pub(super) state_store: StateMachineStore<M>,
    pub(super) log: Log,
    pub(super) rpc_pool: RpcPool,
    pub(super) config: GroupConfig,
    pub(super) changed: Rc<Notify>,
    pub(super) failed: Rc<SnapshotFailures>,
    /// Entry that a snapshot has to contain, however short the log is.
    pub(super) wanted: Rc<Cell<LogIndex>>,
}

/// Snapshots that could not be written.
#[derive(Default)]
pub(super) struct SnapshotFailures {
    pub(super) count: Cell<u64>,
    /// Fault of the last attempt, while a snapshot is due.
    pub(super) last: RefCell<Option<SnapshotFault>>,
}

impl<M: Machine> Policy<M> {
    /// Runs until the group ends this task.
    pub(super) async fn run(self) {
        // Bytes that the log wrote before this task started count, too.
        let mut written = LogFigures::default();
        let mut backoff = BACKOFF;
        let mut renew_at = Nanos(0);
        loop {
            let base = written;
            let is_due = move |this: &Self| this.is_due(base) || this.is_renewal_due(renew_at);
            if !is_due(&self) {
                self.failed.last.take();
            }
            self.changed.until(|| is_due(&self).then_some(())).await;
            let figures = self.log.figures();
            let begun = Core::current().now();
            match self.snapshot().await {
                Ok(()) => {
                    self.failed.last.take();
                    written = figures;
                    backoff.reset();
                    let now = Core::current().now();
                    renew_at =
                        now.plus(RENEWAL_PAUSE_MIN.max(Nanos(now.since(begun).0 * RENEWAL_PAUSE_FACTOR)));
                }
                Err(fault) => {
                    self.failed.count.set(self.failed.count.get() + 1);
                    self.failed.last.replace(Some(fault));
                    sleep(backoff.next_delay()).await;
                }
            }
        }
    }

    fn is_due(&self, base: LogFigures) -> bool {
        let (taken, size) = self.state_store.snapshot().map_or((0, 0), |(point, size)| (point.index.0, size));
        let entries = self.state_store.applied().index.0 - taken;
        let now = self.log.figures();
        let bytes = now.bytes - base.bytes;
        let with_files = now.bytes_with_files - base.bytes_with_files;
        let weight = bytes - with_files + with_files / FILES_DIVISOR;
        let is_large = bytes >= self.config.snapshot_log_bytes && weight >= size / SNAPSHOT_SHARE;
        // The log's earlier files are the space that it can get.
        let is_in_the_way = now.is_short && now.files > base.files && bytes >= size.max(SHORT_LOG_BYTES);
        let is_wanted = (taken + 1..=taken + entries).contains(&self.wanted.get().0);
        is_wanted
            || entries >= self.config.snapshot_log_entries
            || (entries > 0 && (is_large || is_in_the_way))
    }

    /// Returns whether a member has no room for this leader's snapshot. Deletions may have made the state smaller.
    fn is_renewal_due(&self, not_before: Nanos) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut members = metrics.replication.iter().flat_map(|all| all.keys());
        members.any(|member| self.rpc_pool.lacks_room(*member))
            && self.state_store.snapshot().is_some_and(|(point, _)| point < self.state_store.applied())
            && Core::current().now() >= not_before
    }

    /// Writes a snapshot, and makes openraft purge the log entries in it.
    async fn snapshot(&self) -> Result<(), SnapshotFault> {
        self.state_store.write_snapshot().await?;
        // A group that has stopped does not need the trigger.
        let _stopped = self.raft.trigger().snapshot().await;
        if let Some(last) = self.beyond_kept().and_then(LogPosition::log_id) {
            // openraft purges no entry beyond the snapshot that it knows.
            let metrics = self.raft.metrics();
            let is_known = || (metrics.borrow_watched().snapshot >= Some(last)).then_some(());
            if timeout(BACKOFF_MAX, self.changed.until(is_known)).await.is_ok() {
                let _stopped = self.raft.trigger().purge_log(last.index).await;
            }
        }
        Ok(())
    }

    /// Returns the last entry in the snapshot that does not fit `LOG_BYTES_KEPT`. openraft only counts the entries that
    /// it keeps, and each start would read up to 12 GiB of them.
    pub(super) fn beyond_kept(&self) -> Option<LogPosition> {
        let (snapshot, _) = self.state_store.snapshot()?;
        let kept = if self.log.figures().is_short { Ballast::FILE_BYTES / 8 } else { LOG_BYTES_KEPT };
        self.log.beyond(snapshot.index, kept)
    }
}
