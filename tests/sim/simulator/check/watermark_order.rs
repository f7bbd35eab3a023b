//! Checks that proposed >= committed >= applied >= installed, and that no watermark goes back during a process.

use std::collections::BTreeMap;

use ringway::status::GroupId;
use ringway::{LogIndex, NodeId};

use super::{Verdict, hold};

/// One group's watermarks on one node.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Watermarks {
    /// Highest proposed index; on the leader only.
    pub proposed: Option<LogIndex>,
    /// Highest index that is known to be committed.
    pub committed: LogIndex,
    /// Highest index that is applied to the manifest.
    pub applied: LogIndex,
    /// Installed index: every entry up to it is installed on this node, superseded or deleted.
    pub installed: LogIndex,
}

/// Last watermarks that were seen of every process.
#[derive(Default, Debug)]
pub struct WatermarkOrder(BTreeMap<(NodeId, u32, GroupId), Watermarks>);

impl WatermarkOrder {
    /// Records the present watermarks of a process. `life` numbers the processes of a node.
    ///
    /// # Errors
    /// The watermarks are out of order, or one of them went back.
    pub fn observe(&mut self, node: NodeId, life: u32, group: GroupId, now: Watermarks) -> Verdict {
        let ordered = now.proposed.is_none_or(|proposed| proposed >= now.committed)
            && now.committed >= now.applied
            && now.applied >= now.installed;
        hold(ordered, || format!("group {group} on {node}: out of order: {now:?}"))?;
        let before = self.0.insert((node, life, group), now).unwrap_or_default();
        let forward = now.committed >= before.committed
            && now.applied >= before.applied
            && now.installed >= before.installed;
        hold(forward, || format!("group {group} on {node}: from {before:?} back to {now:?}"))
    }

    /// Compares a node's installed index with `first`, the first entry of its manifest whose segment is missing on its
    /// disk.
    ///
    /// # Errors
    /// The node reports that this entry is installed.
    pub fn lacks(&self, node: NodeId, group: GroupId, installed: LogIndex, first: LogIndex) -> Verdict {
        hold(installed < first, || {
            format!(
                "group {group} on {node}: installed is {installed}, and the segment of {first} is not there"
            )
        })
    }
}
