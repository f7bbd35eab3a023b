//! Entries with the content of small files. The log keeps such an entry until the files are durable on this node, also
//! after a snapshot contains it.

use openraft::EntryPayload;

use crate::base::ids::LogIndex;
use crate::raft::payload::CommandBytes;
use crate::raft::types::{Entry, LogPosition};

use super::index::Spot;
use super::store::Log;

/// Function that returns the first index that has to stay in the log, if there is one.
pub type KeepFrom = Box<dyn Fn() -> Option<LogIndex>>;

/// Returns whether an entry has the content of small files.
pub(super) fn has_files(entry: &Entry) -> bool {
    let EntryPayload::Normal(command) = &entry.payload else { return false };
    command.format().has_files()
}

impl Log {
    /// Sets the function that the log asks before it removes entries. Only the first call has an effect.
    pub(in crate::raft) fn keep_from(&self, keep: KeepFrom) {
        let _set_before = self.0.keep.set(keep);
    }

    /// Returns whether the log has the entry at `index`, and the entry has the content of small files.
    pub(in crate::raft) fn has_files(&self, index: LogIndex) -> bool {
        self.0.state.borrow().index.has_files(index.0)
    }

    /// Returns the first entry from an index on that has the content of small files.
    pub(in crate::raft) fn next_with_files(&self, from: LogIndex) -> Option<LogIndex> {
        self.0.state.borrow().index.next_with_files(from)
    }

    /// Returns the command at `index` if it has the content of small files.
    pub(in crate::raft) async fn command_with_files(&self, index: LogIndex) -> Option<CommandBytes> {
        if !self.has_files(index) {
            return None;
        }
        let read = self.read(index.0..index.0 + 1, usize::MAX).await;
        let entries = read.inspect_err(|error| tracing::warn!(%error, %index, "a log entry cannot be read"));
        let entry = entries.ok()?.pop().filter(|entry| LogPosition::of_entry(entry).index == index)?;
        match entry.payload {
            EntryPayload::Normal(command) => Some(command),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }
    }

    /// Returns the command at `index` if it is in memory.
    pub(in crate::raft) fn cached_command(&self, index: LogIndex) -> Option<CommandBytes> {
        match &self.0.state.borrow().cache.get(index.0)?.payload {
            EntryPayload::Normal(command) => Some(command.clone()),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }
    }

    /// Returns the last entry that does not fit `bytes` together with the later ones up to `last`.
    pub(in crate::raft) fn beyond(&self, last: LogIndex, bytes: u64) -> Option<LogPosition> {
        let state = self.0.state.borrow();
        let mut sum = 0;
        (0..=last.0).rev().map_while(|index| state.index.get(index)).find_map(|(point, spot)| {
            if let Spot::Written(written) = spot {
                sum += u64::from(written.bytes);
            }
            (sum > bytes).then_some(point)
        })
    }

    /// Returns whether the log has the entry at this position.
    pub(in crate::raft) fn contains(&self, point: LogPosition) -> bool {
        self.0.state.borrow().index.get(point.index.0).is_some_and(|(found, _)| found == point)
    }

    /// Returns the last position up to `point` that can be removed now. The others are removed with a later snapshot.
    pub(super) fn removable(&self, point: LogPosition) -> LogPosition {
        // Until the owner has set its function, all files count as not durable.
        let from = self.0.keep.get().map_or(Some(LogIndex(0)), |keep| keep());
        let state = self.0.state.borrow();
        let Some(first) = from.and_then(|from| state.index.next_with_files(from)) else { return point };
        // A snapshot from the leader may replace a log that ends before it, or has other entries. The next entry would
        // then leave a gap.
        if !self.contains(point) || first > point.index {
            return point;
        }
        let before = first.0.checked_sub(1).and_then(|last| state.index.get(last));
        before.map_or(state.index.purged(), |(found, _)| found)
    }
}
