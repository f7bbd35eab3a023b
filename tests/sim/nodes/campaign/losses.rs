//! Losses of data. Until the cluster is whole again, only one node loses logs or copies of growing files.

use ringway::{NodeId, ShardId};

use crate::nodes::checks::Found;
use crate::nodes::host::ROOT;
use crate::nodes::ledger::file;
use crate::nodes::returning::empty_for;
use crate::nodes::tails::{file_at, tails_folder};
use crate::nodes::{millis, secs};

use super::events::Aim;
use super::growing::SHARD;
use super::growing::ledger::Listing;
use super::plan::Item;
use super::run::{FOREVER, Run};

impl Run {
    /// Returns the node that may lose data now. For another one than the last, the cluster is made whole first.
    pub fn victim(&mut self, aim: Aim) -> Result<NodeId, Found> {
        let stays = aim.is_urgent || self.recovery.is_some() || self.choose(3) > 0;
        if self.victim.is_some_and(|victim| victim != aim.node) && !stays {
            self.make_whole()?;
        }
        Ok(*self.victim.get_or_insert(aim.node))
    }

    pub fn lose(&mut self, item: Item, aim: Aim) -> Result<(), Found> {
        let (node, length) = (aim.node, millis(50 + self.choose(2000)));
        self.cluster.ledger.has_lost = true;
        let node = if matches!(item, Item::LostFiles | Item::Rot) {
            let mut nodes = [node].into_iter().chain(self.cluster.nodes());
            let Some(node) = nodes.find(|node| self.damage(item, *node, aim.shard)) else { return Ok(()) };
            if item == Item::LostFiles && self.choose(2) == 0 {
                // Most files then have their last copy on their origin.
                self.cluster
                    .nodes()
                    .into_iter()
                    .for_each(|node| _ = self.remove_replicas(node, aim.shard, usize::MAX));
            }
            self.lasts(item, node, length);
            node
        } else {
            let node = self.victim(aim)?;
            if self.choose(2) == 0 && !aim.is_urgent && self.recovery.is_none() {
                self.leave_few_copies(node)?;
            }
            self.stop(item, node, length);
            self.close_where(|writer| writer.id.node == node);
            self.destroy(item, node, aim.path);
            node
        };
        self.tell(format_args!("node {node} has {item:?}"));
        self.excuse_lost(node);
        Ok(())
    }

    /// Damages or removes sealed files of a node that runs. Returns whether it has any.
    fn damage(&mut self, item: Item, node: NodeId, shard: ShardId) -> bool {
        if item == Item::Rot {
            return self.cluster.rot(node).is_some();
        }
        if self.choose(3) == 0 {
            return self.cluster.spoil(node, millis(self.choose(500))).is_some();
        }
        self.remove_replicas(node, shard, if self.choose(2) == 0 { 1 } else { usize::MAX })
    }

    fn remove_replicas(&mut self, node: NodeId, shard: ShardId, most: usize) -> bool {
        let Some(running) = self.cluster.shard(node, shard) else { return false };
        let (machine, disk) = (running.group().machine(), &mut self.cluster.sim.host(node).disk);
        let state = machine.borrow();
        // The node keeps the files of its own engine in pins too.
        let lost = state.entries(None).filter(|entry| {
            let path = entry.path().as_str().to_owned();
            entry.origin != node
                && disk.file(&file(shard, &path)).is_some()
                && self
                    .cluster
                    .ledger
                    .sealed
                    .get(&(shard, path))
                    .is_some_and(|all| all.iter().all(|(by, _)| *by != node))
        });
        let lost: Vec<_> = lost.take(most).collect();
        for entry in &lost {
            self.copies.removed.insert((node, entry.root));
            disk.remove(&file(shard, entry.path().as_str()));
            self.cluster.checks.borrow_mut().overlaid.insert((node, shard.group(), entry.id));
        }
        !lost.is_empty()
    }

    /// Lets a bare majority with this node get appends and entries, and then stops the rest of that majority.
    fn leave_few_copies(&mut self, node: NodeId) -> Result<(), Found> {
        let mut others: Vec<NodeId> =
            self.cluster.holders(SHARD).into_iter().filter(|other| *other != node).collect();
        others.sort_by_key(|other| self.writers.iter().all(|writer| writer.id.node != *other));
        let (ahead, lagging) = others.split_at(others.len().div_ceil(2));
        let length = millis(200 + self.choose(1500));
        lagging.iter().for_each(|other| self.stop(Item::Kill, *other, length));
        self.load(length)?;
        let length = secs(3 + self.choose(5));
        ahead.iter().for_each(|other| self.stop(Item::Kill, *other, length));
        Ok(())
    }

    /// Takes a part of the disk from a node that is down.
    fn destroy(&mut self, item: Item, node: NodeId, path: &str) {
        let way = self.choose(4);
        let is_whole_shard = item == Item::LostFolder && self.plan.has(Item::OtherDisk) && way < 2;
        if item == Item::LostDisk || is_whole_shard {
            self.forget_work(node);
        }
        if item == Item::LostDisk {
            return empty_for(&mut self.cluster, node, FOREVER);
        }
        if item == Item::LostFolder || way < 2 {
            self.ledger.borrow_mut().forgets(node);
            self.without_records.push(node);
        }
        let (chance, disk) = (self.choose(1 << 20) as usize, &mut self.cluster.sim.host(node).disk);
        let all = disk.paths(&tails_folder());
        let ending = |end: &'static str| all.iter().filter(move |name| name.ends_with(end)).cloned();
        let is_growing = self.ledger.borrow().listing(path) != Listing::Sealed;
        let own = Some(file_at(path)).filter(|own| is_growing && disk.file(own).is_some());
        match (item, way) {
            (Item::LostFolder, _) => {
                let folder = if is_whole_shard { format!("{ROOT}/shard-0000") } else { tails_folder() };
                disk.absolute(folder.as_bytes()).into_iter().for_each(|_| disk.remove(&folder));
            }
            (_, 0) => ending(".record").for_each(|name| disk.remove(&name)),
            // Damage to the latest slot alone cannot be told from a torn write.
            (_, 1) => ending(".record").for_each(|name| disk.overwrite(&name, &[0x5a; 16_384])),
            (_, 2) => ending(".data").chain(own).for_each(|name| disk.remove(&name)),
            _ => {
                for name in ending(".data").chain(own) {
                    let content = disk.file(&name).expect("the file is listed");
                    disk.overwrite(&name, &content[..chance % (content.len() + 1)]);
                }
            }
        }
    }
}
