//! Checks that each file under its final name, and each byte that is served, has the content of a committed entry.

use std::collections::{BTreeMap, BTreeSet};

use ringway::{Digest, NodeId, ShardId};

use super::{Verdict, hold};

/// Committed contents, and contents that storage engines wrote. A content is given by its digest and size.
#[derive(Default, Debug)]
pub struct NoUnverifiedByte {
    committed: BTreeMap<(ShardId, String), BTreeSet<(Digest, u64)>>,
    sealed: BTreeSet<(NodeId, ShardId, String, Digest)>,
}

impl NoUnverifiedByte {
    /// Records a committed entry. The contents that it supersedes stay allowed.
    pub fn committed(&mut self, shard: ShardId, path: &str, digest: Digest, bytes: u64) {
        self.committed.entry((shard, path.to_owned())).or_default().insert((digest, bytes));
    }

    /// Records that the node's own storage engine wrote this content. The engine may do so before the content is
    /// committed.
    pub fn sealed(&mut self, node: NodeId, shard: ShardId, path: &str, digest: Digest) {
        self.sealed.insert((node, shard, path.to_owned(), digest));
    }

    /// Checks a file that exists under its final name on a node, or that the node served.
    ///
    /// # Errors
    /// No committed entry of this path has this content, and the node's storage engine did not write it.
    pub fn visible(&self, node: NodeId, shard: ShardId, path: &str, digest: Digest, bytes: u64) -> Verdict {
        let key = (shard, path.to_owned());
        let entries = self.committed.get(&key);
        let known = entries.is_some_and(|contents| contents.contains(&(digest, bytes)));
        let own = self.sealed.contains(&(node, shard, path.to_owned(), digest));
        hold(known || own, || {
            format!(
                "shard {shard}: {node} shows {path} with {digest} of {bytes} bytes; committed is {entries:?}"
            )
        })
    }
}
