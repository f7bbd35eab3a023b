//! Losses of logs: with the node's disk, alone, in part, or because a backup is put back.

use std::collections::{BTreeMap, BTreeSet};

use ringway::admin::offline::{RejoinError, Rejoining};
use ringway::internal::{CoreProbe, rejoin_here};
use ringway::raft::{Group, GroupRole, Machine};
use ringway::records::LogMark;
use ringway::status::GroupId;
use ringway::{LogIndex, NodeId, ShardId};

use crate::simulator::disk::Disk;
use crate::simulator::{Loss, Rng, SimOptions};

use super::cluster::Cluster;
use super::host::ROOT;
use super::millis;

/// State of a group as one node sees it.
#[derive(Clone, Debug)]
pub struct View {
    pub role: GroupRole,
    pub term: u64,
    pub committed: LogIndex,
    pub last: LogIndex,
    pub sets: Vec<BTreeSet<NodeId>>,
    pub matched: BTreeMap<NodeId, LogIndex>,
    pub is_lost: bool,
    pub lacks_entries: bool,
}

/// Logs that nodes have lost, and the entries that the cluster had committed at that time.
#[derive(Default)]
pub struct Losses {
    gone: BTreeMap<(NodeId, GroupId), LogIndex>,
    images: BTreeMap<NodeId, (Disk, BTreeMap<GroupId, LogIndex>)>,
    /// Entries that leaders knew a node to have when its disk was set back to an earlier state.
    reverted: BTreeMap<GroupId, Reverted>,
    /// Groups that lost a log most recently.
    pub latest: Vec<GroupId>,
}

/// A log that was set back, although the group's leader knew that it had more entries.
#[derive(Clone, Copy, Debug)]
struct Reverted {
    leader: NodeId,
    term: u64,
    matched: LogIndex,
}

fn view<M: Machine>(group: &Group<M>) -> View {
    let marks = group.watermarks();
    View {
        role: marks.role,
        term: marks.term.0,
        committed: marks.committed,
        last: group.figures().last.index,
        sets: group.voter_sets(),
        matched: group.figures().matched,
        is_lost: group.is_log_lost(),
        lacks_entries: group.lacks_entries(),
    }
}

/// Returns the folder of a group's log.
pub fn folder(group: GroupId) -> String {
    match group.shard() {
        Some(shard) => format!("{ROOT}/shard-{:04}/raft", shard.0),
        None => format!("{ROOT}/cluster"),
    }
}

impl Cluster {
    pub fn groups(&self) -> Vec<GroupId> {
        let shards = (0..self.shape.all_shards()).map(|shard| ShardId(shard).group());
        std::iter::once(GroupId::CLUSTER).chain(shards).collect()
    }

    /// Returns a group's state as a node sees it; `None` while the node does not run.
    pub fn view(&self, node: NodeId, group: GroupId) -> Option<View> {
        self.host(node).engine()?;
        match group.shard() {
            Some(shard) => Some(view(self.shard(node, shard)?.group())),
            None => {
                self.host(node).probes.borrow().iter().find_map(CoreProbe::cluster).map(|group| view(&group))
            }
        }
    }

    /// Prints each node's view of its groups where it has changed. It helps people who study one seed.
    pub fn tell_views(&self, before: &mut BTreeMap<(NodeId, GroupId), String>) {
        for (node, group) in
            self.nodes().into_iter().flat_map(|node| self.groups().into_iter().map(move |of| (node, of)))
        {
            let now = self.view(node, group).map_or("down".to_owned(), |view| format!("{view:?}"));
            if before.get(&(node, group)) != Some(&now) {
                eprintln!("{} node {node} {group}: {now}", self.sim.now().0 / 1_000_000);
                before.insert((node, group), now);
            }
        }
    }

    /// Returns whether a node is a voter of a group and stays one, as the group's leader knows it.
    pub fn is_voter(&self, node: NodeId, group: GroupId) -> bool {
        let view = self.leader_of(group).and_then(|leader| self.view(leader, group));
        view.is_none_or(|view| view.sets.last().is_some_and(|set| set.contains(&node)))
    }

    fn committed(&self, group: GroupId) -> LogIndex {
        let views = self.nodes().into_iter().filter_map(|node| self.view(node, group));
        views.map(|view| view.committed).max().unwrap_or_default()
    }

    /// Returns whether other running nodes hold all segments that a node may lose, and the node's engine has nothing to
    /// register.
    fn is_held_elsewhere(&self, node: NodeId) -> bool {
        let is_idle = !self.ledger.tasks.iter().any(|task| task.node == node);
        is_idle
            && self.shards().into_iter().all(|id| {
                let others: Vec<_> = self.nodes().into_iter().filter(|other| *other != node).collect();
                let running: Vec<_> = others.iter().filter_map(|other| self.shard(*other, id)).collect();
                let own = self.shard(node, id);
                let Some(latest) = running.iter().chain(&own).max_by_key(|shard| shard.watermarks().applied)
                else {
                    return false;
                };
                let machine = latest.group().machine();
                let machine = machine.borrow();
                let is_held = |entry: &std::rc::Rc<ringway::manifest::Entry>| {
                    running.iter().any(|shard| shard.store().is_held(entry.id, entry.root))
                };
                machine.entries(None).all(is_held)
            })
    }
}

impl Reverted {
    /// Returns the entries that a node has, as the leader of a group knows them.
    fn of(cluster: &Cluster, node: NodeId, group: GroupId) -> Option<Self> {
        let leader = cluster.leader_of(group)?;
        let view = cluster.view(leader, group)?;
        Some(Self { leader, term: view.term, matched: *view.matched.get(&node)? })
    }

    fn still_leads(&self, cluster: &Cluster, group: GroupId) -> bool {
        let view = cluster.view(self.leader, group);
        view.is_some_and(|view| view.role == GroupRole::Leader && view.term == self.term)
    }
}

/// Runs `ringway rejoin` on a node that does not run. The node starts soon afterwards.
pub fn rejoin(cluster: &mut Cluster, node: NodeId, groups: &[GroupId]) -> Result<Rejoining, RejoinError> {
    cluster.sim.restart(node);
    let (core, config, groups) = (cluster.sim.core(node, 0), cluster.config(node), groups.to_vec());
    let done = cluster.sim.block_on(&core, async move { rejoin_here(&config, &groups).await });
    cluster.power_cut_with(node, Loss::Nothing, millis(100));
    done
}

/// Returns the last entry that a node knows to have acknowledged and lost.
fn owed(cluster: &Cluster, node: NodeId, group: GroupId) -> LogIndex {
    let mark = cluster.sim.host(node).disk.file(&format!("{ROOT}/log-mark.{}", group.folder()));
    mark.and_then(|bytes| LogMark::decode(&bytes).ok()).map_or(LogIndex(0), |mark| mark.owed.1)
}

impl Losses {
    /// Removes logs that count as kept again: they vote, and have the entries that were committed at their loss.
    fn look(&mut self, cluster: &Cluster) {
        self.gone.retain(|(node, group), due| {
            let view = cluster.view(*node, *group);
            !view.is_some_and(|view| {
                let votes = view.role != GroupRole::Learner && view.sets.iter().all(|set| set.contains(node));
                votes && !view.is_lost && view.committed >= *due
            })
        });
    }

    /// Returns whether a majority of voters keeps its logs if a node loses its own. This must hold for each of these
    /// groups, in each set of voters that any node knows.
    pub fn may_lose(&mut self, cluster: &Cluster, node: NodeId, groups: &[GroupId]) -> bool {
        self.look(cluster);
        groups.iter().all(|group| {
            let keeps = |voter: &NodeId| *voter != node && !self.gone.contains_key(&(*voter, *group));
            let views: Vec<_> =
                cluster.nodes().into_iter().filter_map(|node| cluster.view(node, *group)).collect();
            let mut sets = views.iter().flat_map(|view| &view.sets);
            views.len() * 2 > cluster.nodes().len()
                && views.iter().any(|view| view.committed > LogIndex(0))
                && sets.all(|set| set.iter().filter(|voter| keeps(voter)).count() * 2 > set.len())
        })
    }

    /// Returns whether a node whose disk was set back knows which entries it lacks. The leader that knew of them tells
    /// it, if it still leads. Another leader may only send the entries again.
    pub fn is_told(&self, cluster: &Cluster, node: NodeId) -> bool {
        let mut lost = self.gone.iter().filter(|((of, _), _)| *of == node);
        lost.all(|((_, group), due)| {
            let view = cluster.view(node, *group);
            if !cluster.is_voter(node, *group) {
                return true;
            }
            match self.reverted.get(group).filter(|lost| lost.still_leads(cluster, *group)) {
                Some(lost) => owed(cluster, node, *group) >= lost.matched,
                None => view.is_some_and(|view| view.lacks_entries || view.committed >= *due),
            }
        })
    }

    pub fn lost(&mut self, cluster: &mut Cluster, node: NodeId, groups: &[GroupId]) {
        self.latest = groups.to_vec();
        for group in groups {
            self.gone.insert((node, *group), cluster.committed(*group));
        }
        cluster.checks.borrow_mut().leaders.emptied(node);
    }

    /// Replaces a node's disk with an empty one.
    pub fn empty(&mut self, cluster: &mut Cluster, node: NodeId) -> Option<()> {
        let groups = cluster.groups();
        (self.may_lose(cluster, node, &groups) && cluster.is_held_elsewhere(node)).then_some(())?;
        self.lost(cluster, node, &groups);
        cluster.power_cut(node, millis(50));
        cluster.sim.host(node).disk = Disk::new(&SimOptions::default().disk);
        cluster.sim.host(node).disk.plant_dir("/data");
        self.images.remove(&node);
        Some(())
    }

    /// Removes the folder of one log, or only the newest of its files.
    pub fn remove_log(&mut self, cluster: &mut Cluster, node: NodeId, newest_only: bool) -> Option<()> {
        let groups = cluster.groups();
        let group = groups[cluster.sim.draw(groups.len() as u64) as usize];
        self.may_lose(cluster, node, &[group]).then_some(())?;
        let folder = folder(group);
        let files = cluster.sim.host(node).disk.paths(&folder);
        let logs: Vec<String> = files.into_iter().filter(|path| path.contains("/log-")).collect();
        (logs.len() > usize::from(newest_only)).then_some(())?;
        self.lost(cluster, node, &[group]);
        cluster.power_cut_with(node, Loss::Nothing, millis(50));
        let path = if newest_only { logs.iter().max().cloned()? } else { folder };
        cluster.sim.host(node).disk.remove(&path);
        Some(())
    }

    /// Removes the newest file of one log, whichever nodes have its entries.
    pub fn remove_newest(&mut self, cluster: &mut Cluster, node: NodeId, group: GroupId) {
        self.lost(cluster, node, &[group]);
        cluster.power_cut_with(node, Loss::Nothing, millis(50));
        let disk = &mut cluster.sim.host(node).disk;
        let newest = disk.paths(&folder(group)).into_iter().filter(|path| path.contains("/log-")).max();
        disk.remove(&newest.expect("it has a log"));
    }

    /// Takes an image of a node's disk, as a backup of a running machine does. A node without entries is left out,
    /// because it would come back as an emptied one.
    pub fn take_image(&mut self, cluster: &Cluster, node: NodeId) {
        let has_log = |group| cluster.view(node, group).is_some_and(|view| view.committed > LogIndex(0));
        if !cluster.groups().into_iter().all(has_log) {
            return;
        }
        let mut image = cluster.sim.host(node).disk.clone();
        image.power_cut(Loss::All, &mut Rng::new(cluster.sim.seed()));
        let last = |group| cluster.view(node, group).map_or(LogIndex(u64::MAX), |view| view.last);
        self.images.insert(node, (image, cluster.groups().into_iter().map(|of| (of, last(of))).collect()));
    }

    /// Puts the image back. Returns `None` if there is none, or if no other node knows what this node has done since.
    pub fn put_back(&mut self, cluster: &mut Cluster, node: NodeId) -> Option<()> {
        let groups = cluster.groups();
        (self.may_lose(cluster, node, &groups) && cluster.is_held_elsewhere(node)).then_some(())?;
        let is_led = |group: &GroupId| cluster.leader_of(*group).is_some_and(|leader| leader != node);
        groups.iter().all(is_led).then_some(())?;
        let (image, last) = self.images.remove(&node)?;
        let reverted = last.into_iter().filter_map(|(group, last)| {
            Some((group, Reverted::of(cluster, node, group).filter(|lost| lost.matched > last)?))
        });
        self.reverted = reverted.collect();
        self.lost(cluster, node, &groups);
        cluster.power_cut(node, millis(50));
        cluster.sim.host(node).disk = image;
        Some(())
    }

    /// Runs `ringway rejoin` for one group on each of two nodes, which start again at the same time.
    pub fn rejoin_two(&mut self, cluster: &mut Cluster, nodes: [NodeId; 2]) -> Option<()> {
        let groups = [GroupId::CLUSTER, ShardId(0).group()];
        let pairs = [(nodes[0], groups[0]), (nodes[1], groups[1])];
        (nodes[0] != nodes[1]).then_some(())?;
        for (node, group) in pairs {
            self.may_lose(cluster, node, &[group]).then_some(())?;
        }
        for (node, group) in pairs {
            self.lost(cluster, node, &[group]);
            cluster.power_cut_with(node, Loss::Nothing, millis(100));
            rejoin(cluster, node, &[group]).expect("the root is a node's that does not run");
        }
        Some(())
    }
}
