//! Checks that a majority has the bytes of an object: when it gets a name, and whenever a node deletes a copy.
//!
//! The checker reads the disks. A copy counts under any name, because a renamed file lands from its source. That
//! of a large object counts only as far as it would outlast a power cut.

use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::manifest::UPLOADS_PREFIX;
use ringway::{Nanos, NodeId, ShardId};

use crate::nodes::campaign::copies::{Best, Segment, is_copy};
use crate::nodes::campaign::run::Run;
use crate::nodes::checks::{Found, OBJECTS};
use crate::nodes::host::ROOT;
use crate::nodes::ledger::{file, root_of};
use crate::nodes::tails::found;

use super::writes::REGISTERED;

impl Run {
    /// Notes the number of a shard's voters.
    pub fn count_voters(&mut self, shard: ShardId) {
        let leader = self.cluster.leader_of(shard.group());
        let view = leader.and_then(|node| self.cluster.view(node, shard.group()));
        for set in view.into_iter().flat_map(|view| view.sets) {
            self.objects.voters.insert((shard, set.len()), self.cluster.sim.now());
        }
    }

    /// Checks the objects among these segments. The majority is that of the fewest voters since the content's put.
    pub fn check_majority(
        &self,
        shard: ShardId,
        segments: &[(String, Segment)],
        after: &str,
    ) -> Result<(), Found> {
        let is_put = |path: &str| path.starts_with(OBJECTS) || path.starts_with(UPLOADS_PREFIX);
        for one @ (path, segment) in segments.iter().filter(|(path, one)| is_put(path) && one.2 > 0) {
            // A registered file has its name first, and its copies by the time of the answer.
            if path.starts_with(REGISTERED) && !self.objects.histories[&shard].is_acknowledged(path) {
                continue;
            }
            let Some((_, put_at)) = self.objects.bodies.get(&segment.1) else {
                return Err(found("linearizable", format!("no client has put {path} of shard {shard}")));
            };
            let since = self.objects.voters.iter().filter(|((of, _), at)| *of == shard && *at >= put_at);
            let voters = since.map(|((_, count), _)| *count).min().unwrap_or(1);
            let has = |node: &NodeId| {
                self.copies.may_have_lost(*node, segment.1, *put_at)
                    || self.may_have_logged(*node, shard, path, segment)
                    || match segment.2 > INLINE_FILE_BYTES_MAX {
                        true => self.has_durably(*node, shard, segment),
                        false => {
                            self.best_copies(shard, &[*node], std::slice::from_ref(one), true) != [Best::None]
                        }
                    }
            };
            let nodes = Vec::from_iter(self.cluster.nodes().into_iter().filter(has).take(voters / 2 + 1));
            if 2 * nodes.len() <= voters {
                let what = format!("{after}, and only {nodes:?} have {path} of shard {shard}: {segment:?}");
                return Err(found("named_bytes", format!("{what}, with {voters} voters")));
            }
        }
        Ok(())
    }

    /// Checks that the large objects which a node holds are flushed, also if no majority needs that node.
    pub(super) fn check_flushed(&self, node: NodeId, id: ShardId) -> Result<(), Found> {
        let Some(shard) = self.cluster.shard(node, id) else { return Ok(()) };
        let machine = shard.group().machine();
        for entry in machine.borrow().entries(None) {
            let is_due = entry.is_object()
                && entry.bytes > INLINE_FILE_BYTES_MAX
                && shard.store().is_held(entry.id, entry.root);
            if !is_due || self.copies.may_have_lost(node, entry.root, Nanos(0)) {
                continue;
            }
            let name = file(id, entry.path().as_str());
            let disk = &mut self.cluster.sim.host(node).disk;
            let content = disk.absolute(name.as_bytes()).and_then(|inode| disk.content(inode));
            if content.is_ok_and(|content| content.bytes() == entry.bytes && content.is_dirty()) {
                return Err(found("flushed", format!("node {node} holds {name} without a flush")));
            }
        }
        Ok(())
    }

    fn has_durably(&self, node: NodeId, shard: ShardId, segment: &Segment) -> bool {
        let disk = &self.cluster.sim.host(node).disk;
        let names = disk.paths(&format!("{ROOT}/{}", shard.group().folder()));
        let inodes =
            names.iter().filter(|name| is_copy(name)).filter_map(|name| disk.absolute(name.as_bytes()).ok());
        inodes
            .filter(|inode| disk.stat(*inode).bytes == segment.2)
            .filter_map(|inode| disk.durable_file(inode))
            .any(|bytes| root_of(&bytes) == segment.1)
    }
}
