//! Removes every file of a group that may have the bytes of past entries.
//!
//! 1. The log goes on in a new file.
//! 2. The policy writes a snapshot that has all entries of the older files.
//! 3. openraft purges those entries, and the log removes their files.
//!
//! No call waits for another node or for room, so the owner repeats each one until it succeeds.

use openraft_rt::WatchReceiver;

use super::handle::Group;
use crate::base::ids::LogIndex;
use crate::raft::machine::Machine;
use crate::raft::snapshot::remove_older;
use crate::raft::types::LogPosition;

/// Place up to which a log is to be erased.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogCut {
    /// Number of the last file that has to go.
    file: u64,
    /// Last entry that was applied, and the last one that those files may have.
    applied: LogIndex,
    last: LogIndex,
}

impl<M: Machine> Group<M> {
    /// Ends the log's present file. Returns `None` if the disk has no room for the next one, or the log has stopped.
    pub(crate) async fn cut_log(&self) -> Option<LogCut> {
        let applied = self.state_store().applied().index;
        let file = self.log().end_file().await.ok()??;
        Some(LogCut { file, applied, last: self.log_end().index })
    }

    /// Takes the next step towards the removal of all files before a cut. Returns whether they are gone.
    pub(crate) async fn erase_before(&self, cut: LogCut) -> bool {
        // A new leader may have truncated entries that were not committed.
        let last = cut.last.min(self.log_end().index).max(cut.applied);
        self.want_snapshot(last);
        let snapshot = self.state_store().snapshot().map(|(point, _)| point);
        let Some(snapshot) = snapshot.filter(|point| point.index >= last) else { return false };
        if !self.log().has_removed_files(cut.file) {
            self.purge(last, snapshot).await;
            return false;
        }
        self.server().give_up_incoming(last).await;
        remove_older(self.state_store().dir(), snapshot.index).await.is_ok()
    }

    async fn purge(&self, last: LogIndex, snapshot: LogPosition) {
        // A leader postpones the purge while it sends those entries. A group that has stopped needs none.
        let _stopped = self.raft().trigger().purge_log(last.0).await;
        // openraft asks only once, and the log may have kept entries then whose files were not durable.
        let purged = LogPosition::of(self.raft().metrics().borrow_watched().purged.as_ref());
        if purged <= snapshot && self.log().contains(purged) {
            let _stopped = self.log().purge_up_to(purged);
        }
        // The writer looks for files without entries after each turn.
        let _stopped = self.log().written().await;
    }
}
