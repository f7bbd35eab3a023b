//! Engines that queue their changes, and compactors. Each queued change is applied once, or reported as refused.

use std::collections::{BTreeMap, BTreeSet};

use ringway::status::UnixNanos;
use ringway::{Change, ChangeOptions, EnqueueError, NewSegment, NodeId, Reply, ShardId, Ticket};

use crate::calls::ShortCalls;
use crate::nodes::checks::Found;
use crate::nodes::host::poll;
use crate::nodes::secs;
use crate::nodes::tails::found;
use crate::nodes::workload::content;

use super::plan::Item;
use super::run::Run;

/// Beginning of the paths of compactions.
pub const COMPACTED: &str = "compacted/";

/// Shard and path, and whether the change deletes the path.
type Key = (ShardId, String, bool);

#[derive(Default)]
pub struct Queued {
    asked: Vec<(NodeId, Key, Reply<Ticket, EnqueueError>)>,
    /// Changes that got a ticket and are not known to be refused, with their nodes.
    due: BTreeMap<Key, NodeId>,
    /// Queues that had changes at the last look.
    pub busy: BTreeSet<(NodeId, ShardId)>,
}

impl Queued {
    /// Forgets the changes of a node that has lost its queue, or their files.
    pub fn forget(&mut self, node: NodeId) {
        self.asked.retain(|(of, ..)| *of != node);
        self.due.retain(|_, of| *of != node);
    }
}

impl Run {
    pub fn step_queue(&mut self) {
        if self.plan.has(Item::Queue) && self.is_due(70) {
            self.enqueue();
        }
        if self.plan.has(Item::CompactorLease) && self.is_due(200) {
            self.compact();
        }
        let Queued { asked, due, busy } = &mut self.queued;
        asked.retain_mut(|(node, key, reply)| {
            let answer = poll(reply);
            if matches!(answer, Some(Ok(_))) {
                due.insert(key.clone(), *node);
                busy.insert((*node, key.0));
            }
            answer.is_none()
        });
        // Only a lease or a lost file is a reason to refuse a change.
        let has_lease = self.plan.has(Item::WriterLease) || self.plan.has(Item::CompactorLease);
        let may_refuse = has_lease || self.cluster.ledger.has_lost;
        busy.retain(|(node, id)| {
            let Some(shard) = self.cluster.shard(*node, *id) else { return true };
            for refused in shard.registrar().refused_after(0).into_iter().filter(|_| may_refuse) {
                [false, true]
                    .into_iter()
                    .for_each(|deletes| _ = due.remove(&(*id, refused.path.clone(), deletes)));
            }
            shard.registrar().status(UnixNanos(0)).depth > 0
        });
    }

    /// Queues a new file, or the deletion of one. Now and then an engine tries that without the lease.
    fn enqueue(&mut self) {
        let shard = self.any_shard();
        let node = if self.draw(4) == 0 { self.any_member(shard) } else { self.any_writer(shard) };
        let Some((_, handle)) = self.handle(node, shard).filter(|_| self.is_member(node, shard)) else {
            return;
        };
        let is_kept = |(key, of): &(&Key, &NodeId)| {
            (key.0, key.2, **of) == (shard, false, node)
                && !self.queued.due.contains_key(&(shard, key.1.clone(), true))
        };
        let kept = self.queued.due.iter().find(is_kept).map(|(key, _)| key.1.clone());
        let (path, change) = match kept.filter(|_| self.draw(3) == 0) {
            Some(path) => (path.clone(), Change::delete(path, "compacted")),
            None => {
                let folder = handle.writer().map_or("queued/".to_owned(), |epoch| format!("epoch-{epoch}/"));
                let path = self.seal_new(node, shard, &folder);
                (path.clone(), Change::register(path))
            }
        };
        let key = (shard, path, !matches!(change, Change::Register(_)));
        self.queued.asked.push((node, key, handle.enqueue(change)));
    }

    /// Replaces the last compaction by another one.
    fn compact(&mut self) {
        let shard = self.any_shard();
        let compacts = |node: &NodeId| {
            self.handle(*node, shard).is_some_and(|(_, handle)| handle.admin().compactor().is_some())
        };
        let Some(node) = self.cluster.nodes().into_iter().find(compacts) else { return };
        let output = NewSegment::at(self.seal_new(node, shard, COMPACTED));
        let (_, handle) = self.handle(node, shard).expect("it compacts");
        let sources = self.copies.paths(shard).filter(|path| path.starts_with(COMPACTED)).cloned().collect();
        self.keep(
            None,
            handle.compact("job", vec![output], sources, ChangeOptions::default().within(secs(3))),
        );
    }

    /// Seals a new file of a usual size, and returns its path.
    pub fn seal_new(&mut self, node: NodeId, shard: ShardId, prefix: &str) -> String {
        let (number, _) = self.cluster.drawn_content();
        let (path, bytes) =
            (format!("{prefix}{number}"), self.cluster.ledger.bytes_min + 8 + self.draw(20_000) as usize);
        self.cluster.seal_bytes(node, shard, path.clone(), &content(number, bytes), false);
        path
    }

    /// Describes a queue that has changes.
    pub fn depth(&self) -> Option<String> {
        let mut busy =
            self.queued.busy.iter().filter(|(node, shard)| self.cluster.shard(*node, *shard).is_some());
        let asking = self.queued.asked.first().map(|(node, key, _)| (*node, key.0));
        busy.next()
            .copied()
            .or(asking)
            .map(|(node, shard)| format!("node {node} has a queue in shard {shard}"))
    }

    /// Checks that the log has each change that is due.
    pub fn check_queued(&self) -> Result<(), Found> {
        let checks = self.cluster.checks.borrow();
        let facts =
            checks.log.iter().flat_map(|((group, _), facts)| facts.iter().map(move |fact| (*group, fact)));
        let applied: BTreeSet<_> =
            facts.map(|(group, fact)| (group, fact.path.as_str(), fact.content.is_none())).collect();
        let is_lost = |((shard, path, deletes), _): &(&Key, &NodeId)| {
            !applied.contains(&(shard.group(), path.as_str(), *deletes))
        };
        match self.queued.due.iter().find(is_lost) {
            Some((key, node)) => Err(found("queued_once", format!("node {node} has queued {key:?} in vain"))),
            None => Ok(()),
        }
    }
}
