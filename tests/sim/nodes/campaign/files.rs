//! Engines of sealed files in the campaign. `workload` chooses their batches, and `ledger` checks the answers.

use ringway::NodeId;

use crate::nodes::checks::Found;
use crate::nodes::ledger::{Task, file, root_of};
use crate::nodes::secs;
use crate::nodes::tails::found;
use crate::nodes::workload::OUTSTANDING_MAX;

use super::recoveries::THEIRS;
use super::run::Run;

impl Run {
    pub fn step_files(&mut self) {
        if self.is_due(70) {
            let shard = self.any_shard();
            let node = self.any_writer(shard);
            let busy = self.cluster.ledger.tasks.iter().filter(|task| task.node == node).count();
            if busy < OUTSTANDING_MAX && self.cluster.shard(node, shard).is_some() {
                self.cluster.begin_task(node, shard);
                // Some requests outlast a failover.
                let patient =
                    self.cluster.ledger.tasks.last_mut().filter(|task| task.attempts == 0 && busy == 0);
                patient.into_iter().for_each(|task| task.options.timeout = secs(12));
            }
        }
    }

    /// Lets the engine of a node that has lost its files forget its requests.
    pub fn forget_work(&mut self, node: NodeId) {
        for task in self.cluster.ledger.tasks.extract_if(.., |task| task.node == node).collect::<Vec<_>>() {
            self.cluster.give_up(&task);
        }
        self.queued.forget(node);
    }

    /// Waits until no engine has a request. One that cannot even be sent is given up.
    pub fn until_idle(&mut self) -> Result<(), Found> {
        self.soon(|run| {
            let is_stuck = |task: &mut Task| task.reply.is_none() && task.attempts == 0;
            for task in run.cluster.ledger.tasks.extract_if(.., is_stuck).collect::<Vec<_>>() {
                run.cluster.give_up(&task);
            }
            let task = run
                .cluster
                .ledger
                .tasks
                .first()
                .map(|task| format!("node {} has {:?}", task.node, task.wishes));
            let call = run.calls.first().map(|(item, _)| format!("{item:?} has no answer"));
            let waits = task.or(call).or_else(|| run.registers.pending()).or_else(|| run.depth());
            let waits = waits.or_else(|| run.objects.pending()).or_else(|| run.pasts.pending());
            Ok(waits
                .map(|what| found("answers", format!("{what}; refused: {:?}", run.cluster.ledger.refused))))
        })
    }

    /// Lets the operator restore an engine's file that has rotted while its shard was away. The node has fetched the
    /// content beside that file, which it cannot tell from a new version.
    pub fn restore_rotten(&mut self) {
        for (node, id, path) in self.cluster.ledger.rotten.clone() {
            let Some(shard) = self.cluster.shard(node, id) else { continue };
            let entry = shard.group().machine().borrow().by_path(&path).cloned();
            let record =
                entry.filter(|entry| entry.origin == node).and_then(|entry| shard.store().record(entry.id));
            let named = self.cluster.sim.host(node).disk.absolute(file(id, &path).as_bytes()).ok();
            if record.zip(named).is_some_and(|(record, inode)| record.identity.inode != inode) {
                self.cluster.ledger.overwritten.insert((node, id, path));
            }
        }
    }

    /// Lets the engines remove their files that are not registered, and the operator those that a recovery has left.
    pub fn remove_unregistered(&mut self) {
        for (node, shard, path) in &self.cluster.ledger.overwritten {
            let (name, disk) = (file(*shard, path), &mut self.cluster.sim.host(*node).disk);
            let Some(root) = disk.file(&name).map(|bytes| root_of(&bytes)) else { continue };
            let is_own = self
                .cluster
                .ledger
                .sealed
                .get(&(*shard, path.clone()))
                .is_some_and(|all| all.contains(&(*node, root)));
            if is_own && self.copies.root(*shard, path) != Some(root) {
                disk.remove(&name);
            }
        }
        for ((shard, path), sealers) in &self.cluster.ledger.sealed {
            let is_theirs = path.starts_with(THEIRS);
            let has = |node: &NodeId| is_theirs || sealers.iter().any(|(by, _)| by == node);
            for node in self
                .cluster
                .nodes()
                .into_iter()
                .filter(has)
                .filter(|_| self.copies.root(*shard, path).is_none())
            {
                let (name, disk) = (file(*shard, path), &mut self.cluster.sim.host(node).disk);
                disk.absolute(name.as_bytes()).into_iter().for_each(|_| disk.remove(&name));
            }
        }
    }
}
