//! Campaign of lost logs: no log may pass for another one. Nodes lose disks, logs and parts of logs, also in clusters
//! that one node founded and that grew. A second failure follows each loss at a random moment. As long as a majority of
//! a group's voters keep their logs, the group accepts a write within ten seconds of the last fault.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use ringway::admin::members::{BootstrapError, MemberRole};
use ringway::cluster::{Command, Limit};
use ringway::internal::{BOOTSTRAP_TIMEOUT, CoreProbe};
use ringway::raft::GroupRole;
use ringway::status::GroupId;
use ringway::uring::Priority;
use ringway::{ChangeOptions, Durability, Nanos, NodeId, Reply, ShardId};
use support::seeds::Seeds;

use crate::simulator::{Fault, Loss, OpKind, Rule, Sim, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{PORT, Shape, poll, three};
use super::losses::Losses;
use super::seeds;
use super::workload::content;
use super::{millis, secs};

/// Number of seeds in the long tier.
const SEEDS: u64 = 48;
const PARTS: u64 = 2;
/// Longest time from the last fault to the next write.
const WRITES_WITHIN: Nanos = secs(10);

/// Events of a run, each with its relative probability.
const EVENTS: [(&str, u64); 9] = [
    ("disk emptied", 4),
    ("log removed", 4),
    ("newest log file removed", 4),
    ("disk set back", 5),
    ("two rejoin at once", 2),
    ("leader without a quorum", 3),
    ("snapshot beside a slow log", 4),
    ("peer that freezes", 2),
    ("members change", 3),
];

/// One run of a cluster.
pub struct History {
    pub cluster: Cluster,
    pub losses: Losses,
    /// Reply to a second founding. The first node was emptied and is told to found the cluster again, as its unit file
    /// says.
    founds_again: Option<Reply<(), BootstrapError>>,
    next: u64,
    told: BTreeMap<(NodeId, GroupId), String>,
}

fn shape(seed: u64) -> Shape {
    let sim = Sim::new(seed ^ 0x0001_4157, SimOptions::default());
    Shape {
        nodes: 3 + sim.draw(3),
        shards: 1 + sim.draw(2) as u32,
        snapshot_entries: if sim.draw(2) == 0 { 30 } else { 1000 },
        grows: sim.draw(2) == 0,
        log_file_bytes: 64 * 1024,
        append_entries: [1, 4, 1024][sim.draw(3) as usize],
        ..three()
    }
}

impl History {
    pub fn begin(seed: u64, shape: Shape) -> Result<Self, Found> {
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        cluster.until(secs(20), |cluster| cluster.is_founded())?;
        let mut this =
            Self { cluster, losses: Losses::default(), founds_again: None, next: 0, told: BTreeMap::new() };
        if this.cluster.shape.grows {
            this.work(millis(200))?;
            this.grow()?;
        }
        Ok(this)
    }

    fn pick(&self) -> NodeId {
        NodeId(1 + self.cluster.sim.draw(self.cluster.shape.nodes))
    }

    /// Returns a voter of a group that takes changes, as the group's leader knows it.
    fn member(&self, group: GroupId) -> NodeId {
        let leader = self.cluster.leader_of(group);
        let view = leader.and_then(|leader| self.cluster.view(leader, group));
        // A node that votes only in the earlier of two sets is about to be removed.
        let voters = view.iter().flat_map(|view| view.sets.last().into_iter().flatten().copied());
        let voters: Vec<NodeId> = voters.filter(|node| !self.cluster.is_departing(*node)).collect();
        if voters.is_empty() {
            return self.pick();
        }
        voters[self.cluster.sim.draw(voters.len() as u64) as usize]
    }

    /// Adds all other nodes. A loss may come at each step.
    fn grow(&mut self) -> Result<(), Found> {
        for node in 2..=self.cluster.shape.nodes {
            let address = self.cluster.sim.address(NodeId(node), PORT);
            let engine = self.cluster.host(NodeId(1)).engine();
            let reply = engine
                .map(|engine| engine.admin().add_member(NodeId(node), address, MemberRole::Voter, secs(5)));
            reply.into_iter().for_each(|reply| self.cluster.churning.wait_for(reply));
            let rest = millis(self.cluster.sim.draw(300));
            self.work(rest)?;
        }
        match self.cluster.sim.draw(3) {
            0 => Ok(()),
            _ => self.cluster.assemble(),
        }
    }

    /// Lets engines register files for this long.
    pub fn work(&mut self, length: Nanos) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(length);
        while self.cluster.sim.now() < end {
            let node = self.pick();
            if self.cluster.ledger.tasks.len() < 3 && self.cluster.host(node).engine().is_some() {
                self.register(node, "work", secs(2));
            }
            self.go_on(millis(10))?;
        }
        Ok(())
    }

    pub fn register(&mut self, node: NodeId, what: &str, timeout: Nanos) {
        self.next += 1;
        let shard = ShardId(self.cluster.sim.draw(u64::from(self.cluster.shape.shards)) as u32);
        let file = (format!("{what}-{}", self.next), content(self.next, 900).to_vec());
        self.cluster.ask(
            node,
            shard,
            vec![file],
            ChangeOptions { durability: Durability::Committed, timeout },
        );
    }

    /// Runs the cluster. Fails if a node founds the cluster a second time.
    pub fn go_on(&mut self, length: Nanos) -> Result<(), Found> {
        if std::env::var_os("VIEWS").is_some() {
            self.cluster.tell_views(&mut self.told);
        }
        self.cluster.go_on(length)?;
        match self.founds_again.as_mut().and_then(poll) {
            Some(Ok(())) => {
                let what = "node 1 has founded a second cluster".to_owned();
                Err(Found { checker: "founded_once", what })
            }
            Some(Err(_)) => {
                self.founds_again = None;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn event(&mut self) -> Result<(), Found> {
        let whole: u64 = EVENTS.iter().map(|(_, chance)| chance).sum();
        let mut drawn = self.cluster.sim.draw(whole);
        let mut events = EVENTS.iter();
        let name = loop {
            let (name, chance) = events.next().expect("the draw is below the sum");
            if drawn < *chance {
                break *name;
            }
            drawn -= chance;
        };
        let node = self.pick();
        let happened = match name {
            "leader without a quorum" => self.bridge()?,
            "snapshot beside a slow log" => self.outrun()?,
            "peer that freezes" => {
                let length = millis(300 + self.cluster.sim.draw(4000));
                self.cluster.sim.pause(node, length);
                Some(())
            }
            "members change" => {
                let of = self.pick();
                self.cluster.churn(node, of)
            }
            loss => self.lose(loss, node)?,
        };
        if happened.is_some() {
            *self.cluster.ledger.struck.entry(name).or_default() += 1;
        }
        Ok(())
    }

    /// Makes a node lose its disk, a log or a part of one. A minority of the others may lag meanwhile, so that as few
    /// nodes as possible have the latest entries. Another failure follows.
    fn lose(&mut self, what: &str, node: NodeId) -> Result<Option<()>, Found> {
        // Only the founder has an old membership that names no other node.
        let is_founder = what == "disk emptied" && self.cluster.shape.grows && self.cluster.sim.draw(2) == 0;
        let node = if is_founder { NodeId(1) } else { node };
        if what == "disk set back" {
            self.losses.take_image(&self.cluster, node);
            if self.cluster.sim.draw(2) == 0 {
                // The next process proposes under numbers that the disk image does not know.
                self.cluster.kill(node, millis(50));
                self.cluster.until(secs(5), |cluster| cluster.host(node).engine().is_some())?;
                self.register(node, "later", secs(1));
            }
        }
        let mut lagging = self.lagging(node);
        if what == "disk set back" {
            // Only a leader knows which entries the node had, so leaders may not lag.
            let leaders: Vec<_> =
                self.cluster.groups().into_iter().map(|group| self.cluster.leader_of(group)).collect();
            lagging.retain(|one| !leaders.contains(&Some(*one)));
        }
        let others: Vec<NodeId> =
            self.cluster.nodes().into_iter().filter(|one| !lagging.contains(one)).collect();
        self.cluster.sim.partition(&lagging, &others);
        let while_apart = millis(100 + self.cluster.sim.draw(500));
        self.work(while_apart)?;
        let second = self.pick();
        let is_idle = |cluster: &mut Cluster| !cluster.ledger.tasks.iter().any(|task| task.node == node);
        self.cluster.until(secs(1), is_idle)?;
        let (cluster, losses) = (&mut self.cluster, &mut self.losses);
        let happened = match what {
            "disk emptied" => losses.empty(cluster, node),
            "log removed" => losses.remove_log(cluster, node, false),
            "newest log file removed" => losses.remove_log(cluster, node, true),
            "disk set back" => losses.put_back(cluster, node),
            _ => losses.rejoin_two(cluster, [node, second]),
        };
        if std::env::var_os("VIEWS").is_some() {
            eprintln!(
                "{} {what}: node {node}, {happened:?}; {lagging:?} lag",
                self.cluster.sim.now().0 / 1_000_000
            );
        }
        if happened.is_some() {
            self.notice(what, node)?;
            self.second_failure(node)?;
        }
        self.cluster.sim.heal();
        Ok(happened)
    }

    /// Returns the nodes that lag while another one loses its data: as many as the group can do without, or none.
    fn lagging(&self, node: NodeId) -> Vec<NodeId> {
        let mut others: Vec<NodeId> = self.cluster.nodes().into_iter().filter(|one| *one != node).collect();
        let count = if self.cluster.sim.draw(4) == 0 { 0 } else { others.len() / 2 };
        while others.len() > count {
            others.swap_remove(self.cluster.sim.draw(others.len() as u64) as usize);
        }
        others
    }

    /// Gives the cluster time to notice a loss. Only the leader knows which entries a node had acknowledged before its
    /// disk was set back. An emptied founder learns of the cluster only when another node calls it.
    fn notice(&mut self, what: &str, node: NodeId) -> Result<(), Found> {
        let founds = what == "disk emptied" && node == NodeId(1) && self.cluster.shape.grows;
        if founds {
            self.cluster.sim.heal();
        }
        if founds || what == "disk set back" {
            self.cluster.until(secs(5), |cluster| cluster.host(node).engine().is_some())?;
        }
        if founds {
            self.founds_again = self
                .cluster
                .host(node)
                .engine()
                .map(|engine| engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT));
            self.go_on(millis(3500))?;
        }
        if what == "disk set back" {
            self.register(node, "again", secs(5));
            let Self { cluster, losses, .. } = self;
            let is_told = cluster.until(secs(5), |cluster| losses.is_told(cluster, node))?;
            if !is_told {
                let what = format!("nobody tells {node} that it was set back; {}", self.cluster.unsettled());
                return Err(Found { checker: "is_told", what });
            }
        }
        Ok(())
    }

    /// Makes a node fail for a while during another node's return. The node is the leader of a group, or any node.
    fn second_failure(&mut self, first: NodeId) -> Result<(), Found> {
        let rest = [0, 0, 30, 300, 1500][self.cluster.sim.draw(5) as usize];
        let rest = millis(self.cluster.sim.draw(rest + 1));
        self.work(rest)?;
        let groups = &self.losses.latest;
        let group = groups[self.cluster.sim.draw(groups.len() as u64) as usize];
        let leader = self.cluster.leader_of(group).filter(|_| self.cluster.sim.draw(5) > 0);
        let node = leader.unwrap_or_else(|| self.pick());
        let length = millis(200 + self.cluster.sim.draw(2500));
        if self.cluster.sim.draw(4) == 0 {
            // An operator removes a healthy member meanwhile.
            let (asked, of) = (self.pick(), self.pick());
            if of != first && self.cluster.remove(asked, of).is_some() {
                *self.cluster.ledger.struck.entry("members change").or_default() += 1;
            }
        }
        match self.cluster.sim.draw(4) {
            0 => self.cluster.kill(node, length),
            1 => self.cluster.power_cut(node, length),
            2 => self.cluster.sim.pause(node, length),
            _ if node != first => {
                let others: Vec<NodeId> =
                    self.cluster.nodes().into_iter().filter(|other| *other != node).collect();
                self.cluster.sim.heal();
                self.cluster.sim.partition(&[node], &others);
                return self.work(length);
            }
            _ => self.cluster.kill(node, length),
        }
        self.cluster.sim.heal();
        self.work(length)
    }

    /// Cuts a leader off from all nodes but one, which still reaches the others. The others have to elect another
    /// leader.
    fn bridge(&mut self) -> Result<Option<()>, Found> {
        let group = ShardId(0).group();
        let nodes = self.cluster.nodes();
        self.cluster.until(secs(10), |cluster| cluster.is_assembled())?;
        let Some(old) = self.cluster.leader_of(group).filter(|_| nodes.len() >= 4) else { return Ok(None) };
        if !self.cluster.is_assembled() {
            return Ok(None);
        }
        let term = self.cluster.view(old, group).map_or(0, |view| view.term);
        let others: Vec<NodeId> = nodes.into_iter().filter(|node| *node != old).collect();
        self.cluster.sim.partition(&[old], &others[1..]);
        if let Some(alone) = others.get(3) {
            self.cluster.sim.partition(&[*alone], &others[..3]);
        }
        let leads = |cluster: &mut Cluster| {
            let views = others.iter().filter_map(|node| cluster.view(*node, group));
            views.into_iter().any(|view| view.role == GroupRole::Leader && view.term > term)
        };
        let has_leader = self.cluster.until(WRITES_WITHIN, leads)?;
        self.cluster.sim.heal();
        if has_leader {
            return Ok(Some(()));
        }
        let what = format!("{old} leads without a quorum, and {others:?} elect nobody");
        Err(Found { checker: "takes_writes", what })
    }

    /// Cuts a leader off. The leader appends entries that no other node has, and the others commit more entries than
    /// their logs keep.
    pub fn part(&mut self, old: NodeId) -> Result<(), Found> {
        let others: Vec<NodeId> = self.cluster.nodes().into_iter().filter(|node| *node != old).collect();
        self.cluster.sim.partition(&[old], &others);
        (0..60).for_each(|_| self.register(old, "cut-off", secs(1)));
        self.go_on(secs(1))?;
        for number in 0..40 {
            self.register(others[number % others.len()], "later", secs(5));
            self.go_on(millis(20))?;
        }
        self.go_on(secs(1))?;
        Ok(())
    }

    /// Cuts a leader off that has entries of its own. The entries that the others commit meanwhile arrive as a
    /// snapshot, while the leader's log is slow. Then the power is cut.
    fn outrun(&mut self) -> Result<Option<()>, Found> {
        let group = ShardId(0).group();
        let Some(old) = self.cluster.leader_of(group).filter(|_| self.cluster.shape.snapshot_entries < 100)
        else {
            return Ok(None);
        };
        self.part(old)?;
        let skip = self.cluster.sim.draw(4);
        let slow = Rule::new(Fault::Slow(secs(5))).on(OpKind::Sync).path("log").skip(skip).times(1);
        self.cluster.sim.fault(old, slow);
        let installed = self.cluster.checks.borrow().installed;
        self.cluster.sim.heal();
        let came = |cluster: &mut Cluster| cluster.checks.borrow().installed > installed;
        let came = self.cluster.until(secs(3), came)?;
        self.cluster.power_cut_with(old, Loss::All, millis(50));
        // The test may have seen a term that the slow log had not made durable yet. No peer has seen it.
        self.cluster.checks.borrow_mut().leaders.emptied(old);
        self.cluster.sim.clear_faults(old);
        Ok(came.then_some(()))
    }

    fn play(&mut self) -> Result<(), Found> {
        for _ in 0..2 + self.cluster.sim.draw(3) {
            self.event()?;
            if self.cluster.sim.draw(2) == 0 {
                self.takes_writes()?;
            }
        }
        self.takes_writes()?;
        self.cluster.assemble()?;
        self.cluster.settle()
    }

    /// Ends all faults, and checks that each group accepts a write in time.
    pub fn takes_writes(&mut self) -> Result<(), Found> {
        self.cluster.sim.heal();
        for node in self.cluster.nodes() {
            self.cluster.sim.clear_faults(node);
            self.cluster.sim.host(node).stopped_until = Nanos(0);
        }
        let is_up = |cluster: &mut Cluster| cluster.hosts.iter().all(|host| host.engine().is_some());
        if !self.cluster.until(secs(10), is_up)? {
            return Err(Found { checker: "takes_writes", what: self.cluster.unsettled() });
        }
        let end = self.cluster.sim.now().plus(WRITES_WITHIN);
        let groups = self.cluster.groups();
        let is_led = |cluster: &mut Cluster| groups.iter().all(|group| cluster.leader_of(*group).is_some());
        if !self.cluster.until(WRITES_WITHIN, is_led)? {
            let what = format!("a group elects nobody; {}", self.cluster.unsettled());
            return Err(Found { checker: "takes_writes", what });
        }
        for shard in self.cluster.shards() {
            let member = self.member(shard.group());
            self.register(member, "live", WRITES_WITHIN);
        }
        let (done, asked) = (Rc::new(Cell::new(false)), Rc::new(RefCell::new(None)));
        let serves = 1 + self.next % 4;
        let left = end.since(self.cluster.sim.now());
        let took = self.cluster.until(left, |cluster| {
            set_limit(cluster, serves, &done, &asked);
            // A node whose removal begins meanwhile takes no change.
            let waits = |task: &super::ledger::Task| {
                let is_live = task.wishes.iter().any(|wish| wish.path().starts_with("live"));
                is_live && cluster.is_voter(task.node, task.shard.group()) && !cluster.is_departing(task.node)
            };
            done.get() && !cluster.ledger.tasks.iter().any(waits)
        })?;
        match took {
            true => Ok(()),
            false => {
                let what = format!("group 0 took one: {}; {}", done.get(), self.cluster.unsettled());
                Err(Found { checker: "takes_writes", what })
            }
        }
    }
}

/// Proposes a limit in the cluster group, if the group has a leader and no earlier proposal is pending.
fn set_limit(cluster: &mut Cluster, value: u64, done: &Rc<Cell<bool>>, asked: &Rc<RefCell<Option<Nanos>>>) {
    let now = cluster.sim.now();
    if done.get() || asked.borrow().is_some_and(|at| now.since(at) < millis(300)) {
        return;
    }
    let Some(leader) = cluster.leader_of(GroupId::CLUSTER) else { return };
    let group = cluster.host(leader).probes.borrow().iter().find_map(CoreProbe::cluster);
    let Some(group) = group else { return };
    asked.replace(Some(now));
    let (done, core) = (Rc::clone(done), cluster.sim.core(leader, 0));
    drop(core.spawn(Priority::Urgent, async move {
        let command = Command::SetLimit { limit: Limit::Serves, value: Some(value) }.encode();
        if group.propose(command, secs(1)).await.is_ok() {
            done.set(true);
        }
    }));
}

pub type Struck = RefCell<BTreeMap<&'static str, u64>>;

pub fn run(seed: u64, struck: &Struck) -> Result<(), Found> {
    let mut history = History::begin(seed, shape(seed))?;
    let ended = history.play();
    for (name, count) in &history.cluster.ledger.struck {
        *struck.borrow_mut().entry(name).or_default() += count;
    }
    if std::env::var_os("TELL").is_some() {
        eprintln!("seed {seed}: {:?} {:?}", history.cluster.sim.now(), history.cluster.ledger.struck);
    }
    ended
}

fn campaign(part: u64) {
    let struck = RefCell::default();
    seeds::campaign(Seeds::one_of(1..=SEEDS).part(part, PARTS), |seed| run(seed, &struck));
    let struck = struck.borrow();
    let told: Vec<String> = struck.iter().map(|(name, count)| format!("{name} {count}")).collect();
    eprintln!("of these: {}", told.join(", "));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_lost_logs_break_no_promise_first_half() {
    campaign(0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_lost_logs_break_no_promise_second_half() {
    campaign(1);
}
