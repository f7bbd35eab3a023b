//! Checks that a node that has installed a version of a path never shows an older committed version of it again.

use std::collections::{BTreeMap, BTreeSet};

use ringway::{Digest, LogIndex, NodeId, ShardId};

use super::{Verdict, hold};

/// Committed versions, and the newest version that each process of a node has shown.
#[derive(Default, Debug)]
pub struct NeverOlder {
    committed: BTreeMap<(ShardId, String, Digest), BTreeSet<LogIndex>>,
    shown: BTreeMap<(NodeId, u32, ShardId, String), LogIndex>,
}

impl NeverOlder {
    /// Records that an entry gave a path this content.
    pub fn committed(&mut self, shard: ShardId, index: LogIndex, path: &str, content: Digest) {
        self.committed.entry((shard, path.to_owned(), content)).or_default().insert(index);
    }

    /// Records the content that a process shows under a path. `life` numbers the processes of a node, and `held` is the
    /// index of the version that the node has installed. Content that is not committed yet is not checked, because the
    /// storage engine may write it at any time.
    ///
    /// # Errors
    /// The content is older than the version that the node holds, or older than a version that this process has shown.
    pub fn visible(
        &mut self,
        node: NodeId,
        life: u32,
        shard: ShardId,
        path: &str,
        held: LogIndex,
        content: Digest,
    ) -> Verdict {
        let Some(all) = self.committed.get(&(shard, path.to_owned(), content)) else {
            return Ok(());
        };
        let newest = self.shown.entry((node, life, shard, path.to_owned())).or_default();
        let before = *newest;
        // A rename or a copy may have given the path this content several times.
        let index = *all.range(held.max(before)..).next().or(all.last()).expect("an entry has made the set");
        hold(index >= held, || {
            format!("shard {shard}: {node} holds {path} of {held} and shows what it was at {index}")
        })?;
        *newest = index.max(before);
        hold(index >= before, || {
            format!("shard {shard}: {node} showed {path} of {before} and shows what it was at {index} again")
        })
    }
}
