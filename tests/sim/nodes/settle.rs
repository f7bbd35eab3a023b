//! Checks at the end of a run, after the last fault: all nodes have the same manifest and hold all of its segments, and
//! every acknowledged entry is present.

use ringway::shard::Shard;
use ringway::status::{GroupId, ScrubReport};
use ringway::{LogIndex, NodeId, ShardId};

use crate::simulator::check::Violation;
use crate::simulator::trace::hash;

use super::checks::{Found, digest_of, observe};
use super::cluster::Cluster;
use super::host::poll;
use super::ledger::{file, root_of};
use super::rot::OVERWRITTEN;
use super::{millis, secs};

impl Cluster {
    /// Returns the applied index and the manifest's digest of a node, if the node holds every segment that it knows of.
    fn standing(&self, node: NodeId, shard: ShardId) -> Option<(LogIndex, u64)> {
        let shard = self.shard(node, shard)?;
        let marks = shard.watermarks();
        let machine = shard.group().machine();
        let machine = machine.borrow();
        let all_here = machine.entries(None).all(|entry| shard.store().is_held(entry.id, entry.root));
        let held = shard.store().inventory.held().count();
        let is_done = all_here
            && held == machine.len()
            && marks.installed == marks.applied
            && marks.applied == marks.committed
            && marks.applied >= self.last_committed(shard.id())
            && shard.group().watermarks().leader.is_some()
            && !shard.group().is_changing();
        is_done.then(|| (marks.applied, digest_of(&machine)))
    }

    /// Returns the index of the last command of a shard that any node has applied.
    fn last_committed(&self, shard: ShardId) -> LogIndex {
        let (group, checks) = (shard.group(), self.checks.borrow());
        let of_group = checks.log.range((group, LogIndex(0))..=(group, LogIndex(u64::MAX)));
        of_group.map(|((_, index), _)| *index).next_back().unwrap_or_default()
    }

    fn is_settled(&self) -> bool {
        let same = |shard| {
            let nodes = self.holders(shard);
            let first = self.standing(nodes[0], shard);
            first.is_some() && nodes.iter().all(|node| self.standing(*node, shard) == first)
        };
        self.nodes()
            .into_iter()
            .all(|node| self.view(node, GroupId::CLUSTER).is_some_and(|view| view.sets.len() < 2))
            && self.ledger.tasks.is_empty()
            && self.shards().into_iter().all(same)
    }

    /// Runs until all nodes have the same state, and then checks every byte.
    ///
    /// # Errors
    /// The violation that a checker found.
    pub fn settle(&mut self) -> Result<(), Found> {
        self.mend()?;
        let content = |cluster: &Self, node| {
            let shards = cluster.shards().into_iter();
            let all: Vec<u8> = shards
                .flat_map(|shard| cluster.standing(node, shard).map_or(0, |(_, digest)| digest).to_le_bytes())
                .collect();
            hash(&all)
        };
        let expected = content(self, NodeId(1));
        let now = self.sim.now();
        self.checks.borrow_mut().converges.disturbed(now, expected);
        self.feed_converges(content);
        self.go_on(secs(1))?;
        // A leader may just have committed an entry that changes no segment.
        let _settled = self.until(secs(5), |cluster| cluster.is_settled())?;
        self.feed_converges(content);
        self.compare()
    }

    /// Runs until the holders of each shard have the same state, and lets them repair all damage.
    pub fn mend(&mut self) -> Result<(), Found> {
        self.working = false;
        if !self.until(secs(90), |cluster| cluster.is_settled())? {
            return Err(Found { checker: "converges", what: self.unsettled() });
        }
        self.restore_overwritten()?;
        self.scrub()
    }

    /// Checks every entry and every byte of every holder.
    pub fn compare(&mut self) -> Result<(), Found> {
        // A group's role may change at this moment, so the consumers get some time.
        let _checked_below = self.until(secs(5), Self::have_heard_all)?;
        self.check_everything();
        match self.checks.borrow_mut().found.take() {
            Some(found) => Err(found),
            None => Ok(()),
        }
    }

    /// Returns every holder of every shard.
    fn places(&self) -> Vec<(NodeId, ShardId)> {
        let of = |id| self.holders(id).into_iter().map(move |node| (node, id));
        let mut places: Vec<_> = self.shards().into_iter().flat_map(of).collect();
        places.sort();
        places
    }

    /// Plays the operator, who decides about files that somebody has written to. The node leaves them alone, because an
    /// engine may have written them.
    fn restore_overwritten(&mut self) -> Result<(), Found> {
        let mut asked = Vec::new();
        for (node, id, path) in self.ledger.overwritten.clone() {
            let is_listed = |shard: &Shard| shard.group().machine().borrow().by_path(&path).is_some();
            if self.holders(id).contains(&node) && self.shard(node, id).is_some_and(|shard| is_listed(&shard))
            {
                let host = self.hosts.iter().find(|host| host.node == node);
                let engine = host.and_then(|host| host.engine()).expect("all nodes run");
                let shard = engine.shard(id).expect("it has all shards");
                asked.push((
                    format!("{node}: {path} of shard {id}"),
                    shard.admin().restore_file(&*path),
                    None,
                ));
                continue;
            }
            // The segment was deleted since. Its changed file is no longer Ringway's.
            let (disk, name) = (&mut self.sim.host(node).disk, file(id, &path));
            if disk.file(&name).is_some_and(|bytes| bytes == OVERWRITTEN) {
                disk.remove(&name);
            }
        }
        self.until(secs(30), |_| {
            let waiting = asked.iter_mut().filter(|(.., answer)| answer.is_none());
            waiting.for_each(|(_, restored, answer)| *answer = poll(restored));
            asked.iter().all(|(.., answer)| answer.is_some())
        })?;
        self.ledger.overwritten.clear();
        match asked.into_iter().find(|(.., answer)| !matches!(answer, Some(Ok(_)))) {
            Some((what, _, answer)) => {
                Err(Found { checker: "heals", what: format!("{what} is not restored: {answer:?}") })
            }
            None => Ok(()),
        }
    }

    /// Lets every node read all of its segments again. Whatever has rotted is sound afterwards.
    fn scrub(&mut self) -> Result<(), Found> {
        // Removed files stay for their grace time.
        self.go_on(secs(1))?;
        // A node that has become a holder meanwhile still removes files.
        let removes = |cluster: &Self| {
            cluster
                .places()
                .into_iter()
                .any(|(node, id)| cluster.shard(node, id).is_some_and(|one| one.leaving() > 0))
        };
        let _checked_below = self.until(secs(5), |cluster| cluster.is_settled() && !removes(cluster))?;
        // A scrub would also repair what no fault has damaged. Damage may spread to files that share their blocks.
        if self.ledger.rotten_files.is_empty() && !self.ledger.has_lost {
            for (node, id) in self.places() {
                self.check_files(node, id);
            }
        }
        if let Some(found) = self.checks.borrow_mut().found.take() {
            return Err(found);
        }
        let mut scrubs = Vec::new();
        for (node, id) in self.places() {
            let shard = self.host(node).engine().and_then(|engine| engine.shard(id).ok());
            scrubs.push((node, id, shard.expect("all nodes run").admin().scrub(secs(80)), None));
        }
        self.until(secs(90), |_| {
            let waiting = scrubs.iter_mut().filter(|(.., report)| report.is_none());
            waiting.for_each(|(.., scrub, report)| *report = poll(scrub));
            scrubs.iter().all(|(.., report)| report.is_some())
        })?;
        for (node, id, _, report) in scrubs {
            let is_sound = |report: &ScrubReport| {
                report.unread == 0 && report.damaged.iter().all(|damaged| damaged.repaired)
            };
            if !matches!(&report, Some(Ok(report)) if is_sound(report)) {
                let what =
                    format!("{node}: a scrub of shard {id} ended with {report:?}\n{}", self.unsettled());
                return Err(Found { checker: "heals", what });
            }
        }
        if !self.until(secs(30), |cluster| cluster.is_settled())? {
            return Err(Found { checker: "heals", what: self.unsettled() });
        }
        // A node that has left and returned may keep a shard that it does not hold, and that no scrub has read.
        let is_kept = |(node, id, _): &&(NodeId, ShardId, String)| {
            self.shard(*node, *id).is_some() && !self.holders(*id).contains(node)
        };
        let unread = self.ledger.rotten.iter().filter(is_kept).cloned().collect();
        self.ledger.rotten = unread;
        self.ledger.rotten_files.retain(|(node, _)| self.ledger.rotten.iter().any(|(of, ..)| of == node));
        Ok(())
    }

    /// Cuts the power of all nodes at once. Afterwards nothing is lost, and no node fetches a segment that it held
    /// before.
    ///
    /// # Errors
    /// The violation that a checker found.
    pub fn all_over_again(&mut self) -> Result<(), Found> {
        for node in self.nodes() {
            self.power_cut(node, millis(10));
        }
        self.settle()?;
        for host in &self.hosts {
            for id in self.shards() {
                let fetched = host.shard(id).map_or(0, |shard| shard.stats().bytes_fetched.get());
                // A rotten file may be noticed at the start and fetched again.
                let rots = self.ledger.rotten_files.iter().any(|(node, _)| *node == host.node);
                if fetched > 0 && !rots {
                    let what = format!("{}: shard {id} fetched {fetched} bytes that stood before", host.node);
                    return Err(Found { checker: "converges", what });
                }
            }
        }
        Ok(())
    }

    fn feed_converges(&mut self, content: impl Fn(&Self, NodeId) -> u64) {
        let now = self.sim.now();
        for node in self.nodes() {
            let content = content(self, node);
            let mut checks = self.checks.borrow_mut();
            let verdict = checks.converges.observe(now, node, content);
            checks.hold("converges", verdict);
        }
    }

    pub fn unsettled(&self) -> String {
        let mut what = format!("not settled at {}, founding {}:", self.sim.now(), self.founding());
        for host in &self.hosts {
            what += &format!("\n  {}: up {}, refused {:?}", host.node, host.engine().is_some(), host.refused);
            for group in host.probes.borrow().iter().filter_map(ringway::internal::CoreProbe::cluster) {
                what += &format!("\n    cluster: {:?} {:?}", group.watermarks(), group.members());
            }
            for id in self.shards() {
                let Some(shard) = host.shard(id) else { continue };
                let machine = shard.group().machine();
                let machine = machine.borrow();
                let lacks = machine.entries(None).filter(|e| !shard.store().is_held(e.id, e.root));
                let surplus: Vec<String> = shard
                    .store()
                    .inventory
                    .held()
                    .filter(|held| machine.entry(&held.id).is_none())
                    .map(|held| held.id.to_string())
                    .collect();
                let lacks: Vec<String> =
                    lacks.map(|e| format!("{} {} of {}", e.id, e.path().as_str(), e.origin)).collect();
                what += &format!(
                    "\n    {id}: {:?} {:?} held {} of {}, {:?}, lacks {lacks:?}, surplus {surplus:?}",
                    shard.watermarks(),
                    shard.group().watermarks(),
                    shard.store().inventory.held().count(),
                    machine.len(),
                    shard.replication.transfers(9),
                );
            }
        }
        for task in &self.ledger.tasks {
            what += &format!("\n  {} {} {:?} attempts {}", task.node, task.shard, task.wishes, task.attempts);
        }
        for (node, shard, path) in self.ledger.kept.keys() {
            let stands = self.sim.host(*node).disk.file(&file(*shard, path)).map(|bytes| root_of(&bytes));
            let listed = self.shard(*node, *shard).and_then(|shard| {
                let machine = shard.group().machine();
                machine.borrow().by_path(path).map(|entry| (entry.id, entry.origin, entry.root))
            });
            what += &format!("\n  {node} keeps {path} of {shard}: there {stands:?}, listed {listed:?}");
        }
        what += &format!("\n  refused {:?}, struck {:?}", self.ledger.refused, self.ledger.struck);
        what
    }

    /// Returns whether every consumer of events has received all of them.
    fn have_heard_all(&mut self) -> bool {
        let checks = self.checks.borrow();
        let places = checks
            .followers
            .iter()
            .filter_map(|((node, group), follower)| Some((self.shard(*node, group.shard()?)?, follower)));
        places.into_iter().all(|(shard, follower)| follower.has_heard_all(&shard).is_ok())
    }

    /// Checks that every node holds all acknowledged entries, and that every file under a final name is what the
    /// manifest says.
    fn check_everything(&mut self) {
        for (node, id) in self.places() {
            let Some(shard) = self.shard(node, id) else { continue };
            let mut checks = self.checks.borrow_mut();
            let (base, entries) = checks.applied.get(&(node, id.group())).cloned().unwrap_or_default();
            // Entries that the node's own snapshot restored at the start come before the first applied one.
            let own = shard.group().figures().snapshot.map_or(LogIndex(0), |(point, _)| point.index);
            let from = entries.keys().next().map_or(own, |first| LogIndex(first.0 - 1)).max(base);
            let verdict = checks.commits.holds(node, id.group(), from, &entries);
            checks.hold("no_lost_commit", verdict);
            let life = u32::MAX; // this last check is separate from those of the processes
            observe(node, life, &shard, &mut checks);
            checks.compare_past(node, id, &shard.group().machine().borrow());
            let heard = checks.followers.entry((node, id.group())).or_default().has_heard_all(&shard);
            checks.hold("event_line", heard);
            let parted = shard.health.parted();
            let is_same =
                if parted.is_empty() { Ok(()) } else { Err(Violation(format!("{node}: {parted:?}"))) };
            checks.hold("same_manifest", is_same);
            drop(checks);
            self.check_files(node, id);
        }
    }

    /// Checks every byte of one shard's files on one node.
    pub fn check_files(&mut self, node: NodeId, id: ShardId) {
        let Some(shard) = self.shard(node, id) else { return };
        let machine = shard.group().machine();
        let machine = machine.borrow();
        let root = file(id, "");
        let host = self.sim.host(node);
        let paths: Vec<String> = host.disk.paths(&root[..root.len() - 1]);
        let mut checks = self.checks.borrow_mut();
        for name in paths.iter().filter(|path| !path.ends_with('/')) {
            let path = &name[root.len()..];
            let Some(bytes) = host.disk.file(name) else { continue };
            if self.ledger.is_rotten(&host.disk, node, id, path) {
                continue;
            }
            let (digest, len) = (root_of(&bytes), bytes.len() as u64);
            let verdict = checks.bytes.visible(node, id, path, digest, len);
            checks.hold("no_unverified_byte", verdict);
            if machine.by_path(path).is_none() {
                let what = format!("{node}: {path} of shard {id} stands and is not in the manifest");
                checks.hold("converges", Err(Violation(what)));
            }
        }
        for entry in machine.entries(None) {
            let path = entry.path().as_str();
            if self.ledger.is_rotten(&host.disk, node, id, path) {
                continue;
            }
            let found = host.disk.file(&file(id, path)).map(|bytes| root_of(&bytes));
            if found != Some(entry.root) {
                let what = format!("{node}: {path} of shard {id} is {found:?}, not {}", entry.root);
                checks.hold("no_unverified_byte", Err(Violation(what)));
            }
        }
    }
}
