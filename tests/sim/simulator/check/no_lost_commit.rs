//! Checks that committed entries stay committed and are the same on every node, and that acknowledged entries were
//! committed.

use std::collections::BTreeMap;

use ringway::status::GroupId;
use ringway::{LogIndex, NodeId};

use super::{Verdict, hold};

/// Entries, as digests of their bytes.
#[derive(Default, Debug)]
pub struct NoLostCommit {
    committed: BTreeMap<(GroupId, LogIndex), (u64, NodeId)>,
    acknowledged: BTreeMap<(GroupId, LogIndex), u64>,
}

impl NoLostCommit {
    /// Records that a node considers an entry committed.
    ///
    /// # Errors
    /// Another entry is committed at this index.
    pub fn committed(&mut self, node: NodeId, group: GroupId, index: LogIndex, entry: u64) -> Verdict {
        let (first, by) = *self.committed.entry((group, index)).or_insert((entry, node));
        hold(first == entry, || {
            format!("group {group}, index {index}: {by} committed {first:x}, {node} commits {entry:x}")
        })
    }

    /// Returns the entry that was committed at an index, if any node has reported one.
    #[must_use]
    pub fn entry(&self, group: GroupId, index: LogIndex) -> Option<u64> {
        self.committed.get(&(group, index)).map(|(entry, _)| *entry)
    }

    /// Records that a proposer was told that its entry is committed.
    ///
    /// # Errors
    /// Another entry was acknowledged at this index before.
    pub fn acknowledged(&mut self, group: GroupId, index: LogIndex, entry: u64) -> Verdict {
        let first = *self.acknowledged.entry((group, index)).or_insert(entry);
        hold(first == entry, || {
            format!("group {group}, index {index}: {first:x} and {entry:x} are both acknowledged")
        })
    }

    /// Checks the final log of a node that follows the leader: a snapshot up to and including `snapshot`, and these
    /// entries.
    ///
    /// # Errors
    /// The log lacks an acknowledged entry.
    pub fn holds(
        &self,
        node: NodeId,
        group: GroupId,
        snapshot: LogIndex,
        entries: &BTreeMap<LogIndex, u64>,
    ) -> Verdict {
        for ((_, index), entry) in self.acknowledged.range((group, LogIndex(0))..=(group, LogIndex(u64::MAX)))
        {
            if *index <= snapshot {
                continue;
            }
            let found = entries.get(index);
            hold(found == Some(entry), || {
                format!("group {group}, index {index}: {entry:x} was acknowledged, {node} has {found:x?}")
            })?;
        }
        Ok(())
    }
}
