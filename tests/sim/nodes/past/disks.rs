//! Checks that forgotten versions leave the disks.

use std::collections::BTreeSet;

use ringway::{NodeId, ShardId};

use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::ledger::root_of;
use crate::nodes::tails::found;

impl Cluster {
    /// Checks that no file of a node has the content of a forgotten version, unless the manifest still needs it. The
    /// file may have any name, also in a trash. A quarantine is the operator's. Only the files that `counts` are
    /// looked at.
    pub fn check_forgotten(&self, counts: impl Fn(NodeId, ShardId, &str) -> bool) -> Result<(), Found> {
        for id in self.shards() {
            let Some(shard) = self.holders(id).into_iter().find_map(|node| self.shard(node, id)) else {
                continue;
            };
            let machine = shard.group().machine();
            let mut gone = self.checks.borrow().past(id).forgotten.clone();
            for entry in machine.borrow().entries(None) {
                gone.remove(&(entry.root, entry.bytes));
            }
            let sizes = BTreeSet::from_iter(gone.iter().map(|(_, bytes)| *bytes).filter(|bytes| *bytes > 0));
            for node in self.nodes().into_iter().filter(|_| !sizes.is_empty()) {
                let disk = &self.sim.host(node).disk;
                let has_it = |name: &String| {
                    let inode = disk.absolute(name.as_bytes());
                    inode.is_ok_and(|inode| sizes.contains(&disk.stat(inode).bytes))
                        && disk
                            .file(name)
                            .is_some_and(|bytes| gone.contains(&(root_of(&bytes), bytes.len() as u64)))
                };
                let mut names = disk.paths("/data").into_iter().filter(|name| !name.contains("/quarantine/"));
                if let Some(name) = names.find(|name| has_it(name) && counts(node, id, name)) {
                    return Err(found("forgotten", format!("node {node} keeps {name} of shard {id}")));
                }
            }
        }
        Ok(())
    }
}
