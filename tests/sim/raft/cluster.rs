//! A simulated cluster with one Raft group, its clients, and the checkers that watch it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use ringway::auth::{Secret, SecretSet};
use ringway::raft::{
    Applied, Group, GroupConfig, GroupOptions, GroupRole, Hook, Member, OpenError, ProposeError,
};
use ringway::status::{GroupId, Incarnation};
use ringway::transport::{Class, Stream, Transport, TransportOptions};
use ringway::uring::{Core, Dir, Priority, sleep};
use ringway::{ClusterId, LogIndex, Nanos, NodeId};

use crate::simulator::check::{ManifestAgreement, NoLostCommit, OneLeader};
use crate::simulator::{Sim, SimOptions};

use super::secs;
use super::tape::{Tape, digest};

pub const GROUP: GroupId = GroupId(1);
const PORT: u16 = 7000;

/// Checkers that watch the cluster all the time, and counters of the clients' proposals.
#[derive(Default)]
pub struct Checks {
    pub commits: NoLostCommit,
    pub leaders: OneLeader,
    pub states: ManifestAgreement,
    pub acknowledged: u64,
    pub installed: u64,
    pub refused: BTreeMap<&'static str, u64>,
}

pub type SharedChecks = Rc<RefCell<Checks>>;

/// Running process of one node.
pub struct Running {
    pub core: Core,
    pub group: Group<Tape>,
    /// Transport of the node. Its connections close when the last clone is dropped.
    _transport: Transport,
}

pub struct Cluster {
    pub sim: Sim,
    pub checks: SharedChecks,
    pub running: BTreeMap<NodeId, Running>,
    pub config: GroupConfig,
    /// Nodes that only snapshots reach, with the streams of control connections that they have not begun to serve.
    pub held: Rc<RefCell<BTreeMap<NodeId, Vec<Stream>>>>,
    lives: BTreeMap<NodeId, u8>,
}

fn secrets() -> SecretSet {
    let mut random: [u8; 32] = std::array::from_fn(|place| place as u8 ^ 9);
    SecretSet::new(Secret::generate(&mut random).expect("not weak"), None).with_plain_beyond_loopback(true)
}

impl Cluster {
    pub fn new(seed: u64, options: SimOptions, count: u64) -> Self {
        let mut sim = Sim::new(seed, options);
        for id in 1..=count {
            sim.node(id);
        }
        Self {
            sim,
            checks: SharedChecks::default(),
            running: BTreeMap::new(),
            config: GroupConfig::default(),
            held: Rc::default(),
            lives: BTreeMap::new(),
        }
    }

    /// Returns a cluster of `count` nodes that is bootstrapped and has a leader.
    pub fn bootstrapped(seed: u64, options: SimOptions, count: u64) -> Self {
        let mut cluster = Self::new(seed, options, count);
        cluster.bootstrap(count);
        cluster.leader(secs(10));
        cluster
    }

    /// Starts the first `count` nodes, and makes them the group's members.
    pub fn bootstrap(&mut self, count: u64) {
        (1..=count).for_each(|id| self.start(NodeId(id)));
        let members = (1..=count).map(|id| (NodeId(id), self.member(NodeId(id)))).collect();
        let (group, core) = (self.group(NodeId(1)), self.running[&NodeId(1)].core.clone());
        self.sim.block_on(&core, async move { group.bootstrap(members).await }).expect("the first time");
    }

    pub fn member(&self, node: NodeId) -> Member {
        let life = self.lives.get(&node).copied().unwrap_or(0);
        let address = self.sim.address(node, PORT).to_string();
        Member { address, incarnation: Incarnation([life.wrapping_mul(16) + node.0 as u8; 16]) }
    }

    /// Gives the node a new incarnation, as if its data root were new.
    pub fn new_life(&mut self, node: NodeId) {
        *self.lives.entry(node).or_default() += 1;
    }

    pub fn group(&self, node: NodeId) -> Group<Tape> {
        self.running[&node].group.clone()
    }

    pub fn start(&mut self, node: NodeId) {
        self.try_start(node).unwrap_or_else(|error| panic!("node {node}: {error}"));
    }

    pub fn try_start(&mut self, node: NodeId) -> Result<(), OpenError> {
        let core = self.sim.core(node, 0);
        let options = TransportOptions::new(
            Some(ClusterId([3; 16])),
            Some(node),
            self.member(node).incarnation,
            secrets(),
        );
        let transport = core.enter(|| Transport::new(options));
        let (listening, address) = (transport.clone(), self.sim.address(node, PORT));
        let (hook, held) = (watch(node, &self.checks), Rc::clone(&self.held));
        let (config, carrier, clock) = (self.config, transport.clone(), core.clone());
        let opened: Option<Result<_, OpenError>> = self.sim.try_block_on(&core, async move {
            // The port of a killed process may stay in use for a while.
            while listening.listen(address).await.is_err() {
                sleep(Nanos::from_millis(1)).await;
            }
            let root = Dir::open_root("/data").await.expect("it is there");
            let dir = root.make_dir("raft").await.expect("room");
            root.sync().await.expect("a working disk");
            let options = GroupOptions {
                group: GROUP,
                node,
                root: Some(root),
                dir,
                scheduler: None,
                transport: carrier.clone(),
                resolve: None,
                hook: Some(hook),
                config,
            };
            let group = Group::<Tape>::open(options).await?;
            let served = group.clone();
            let mut incoming = carrier.incoming();
            let serving = clock.clone();
            drop(clock.spawn(Priority::Urgent, async move {
                while let Some(incoming) = incoming.receive().await {
                    if let Some(streams) =
                        held.borrow_mut().get_mut(&node).filter(|_| incoming.class == Class::Control)
                    {
                        streams.push(incoming.stream);
                        continue;
                    }
                    let group = served.clone();
                    drop(serving.spawn(Priority::Urgent, async move { group.serve(incoming.stream).await }));
                }
            }));
            Ok(group)
        });
        let Some(group) = opened else { return Ok(()) };
        let group = group?;
        watch_leader(&core, &group, &self.checks);
        self.running.insert(node, Running { core, group, _transport: transport });
        Ok(())
    }

    /// Starts a client on the node. The client proposes whenever the node leads, until the node goes down.
    pub fn client(&self, node: NodeId, pause: Nanos, bytes: usize) {
        let Some(running) = self.running.get(&node) else { return };
        let (group, checks) = (running.group.clone(), Rc::clone(&self.checks));
        let life = self.sim.now().0;
        drop(running.core.spawn(Priority::Bulk, async move {
            for number in 0..u64::MAX {
                if group.watermarks().role != GroupRole::Leader {
                    sleep(Nanos::from_millis(20)).await;
                    continue;
                }
                let mut command = [node.0.to_le_bytes(), life.to_le_bytes(), number.to_le_bytes()].concat();
                command.resize(bytes.max(24), number as u8);
                propose(&group, &checks, &command, secs(2)).await;
                sleep(pause).await;
            }
        }));
    }

    /// Lets a node serve its held streams, and all later ones.
    pub fn release(&mut self, node: NodeId) {
        for stream in self.held.borrow_mut().remove(&node).into_iter().flatten() {
            let group = self.group(node);
            drop(self.running[&node].core.spawn(Priority::Urgent, async move { group.serve(stream).await }));
        }
    }

    pub fn kill(&mut self, node: NodeId) {
        self.sim.kill(node);
        self.running.remove(&node);
    }

    pub fn power_cut(&mut self, node: NodeId) {
        self.sim.power_cut(node);
        self.running.remove(&node);
    }

    pub fn restart(&mut self, node: NodeId) {
        self.sim.restart(node);
        self.start(node);
    }

    /// Restarts the nodes that a fault plan took down, and returns them.
    pub fn revive(&mut self) -> Vec<NodeId> {
        let down: Vec<NodeId> = self.running.keys().copied().filter(|node| !self.sim.is_up(*node)).collect();
        for node in &down {
            self.running.remove(node);
            self.restart(*node);
        }
        down
    }

    /// Returns the leader of the highest term, according to the nodes' own reports.
    pub fn leading(&self) -> Option<NodeId> {
        let leads = |(node, running): (&NodeId, &Running)| {
            (running.group.watermarks().role == GroupRole::Leader)
                .then_some((running.group.watermarks().term, *node))
        };
        self.running.iter().filter_map(leads).max().map(|(_, node)| node)
    }

    /// Runs until there is a leader that more than half of the running nodes follow.
    pub fn leader(&mut self, limit: Nanos) -> NodeId {
        let groups: Vec<Group<Tape>> = self.running.values().map(|running| running.group.clone()).collect();
        let found = Rc::new(RefCell::new(None));
        let place = Rc::clone(&found);
        self.sim.run_until(
            move || {
                let leads = groups.iter().find(|group| {
                    let marks = group.watermarks();
                    let follow = groups.iter().filter(|other| {
                        let theirs = other.watermarks();
                        theirs.leader == Some(group.node()) && theirs.term == marks.term
                    });
                    marks.role == GroupRole::Leader && follow.count() * 2 > groups.len()
                });
                *place.borrow_mut() = leads.map(Group::node);
                leads.is_some()
            },
            limit,
        );
        found.take().expect("it was just found")
    }

    /// Proposes a command on the current leader until it is acknowledged.
    pub fn propose(&mut self, command: &[u8]) -> LogIndex {
        for _ in 0..100 {
            let leader = self.leader(secs(20));
            let (group, checks) = (self.group(leader), Rc::clone(&self.checks));
            let (core, command) = (self.running[&leader].core.clone(), command.to_vec());
            let done =
                self.sim.block_on(&core, async move { propose(&group, &checks, &command, secs(3)).await });
            if let Some(index) = done {
                return index;
            }
            self.sim.run_for(Nanos::from_millis(50));
        }
        panic!("seed {}: nothing is acknowledged: {:?}", self.sim.seed(), self.checks.borrow().refused);
    }

    /// Runs until all running nodes have applied the same index, and checks that they have all acknowledged entries.
    pub fn converge(&mut self, limit: Nanos) {
        let last = self.propose(b"the last word");
        let groups: Vec<Group<Tape>> = self.running.values().map(|running| running.group.clone()).collect();
        self.sim.run_until(
            || {
                let applied: Vec<LogIndex> = groups.iter().map(|group| group.watermarks().applied).collect();
                applied.iter().all(|index| *index >= last && *index == applied[0])
            },
            limit,
        );
        for group in &groups {
            let machine = group.machine();
            let machine = machine.borrow();
            let held =
                self.checks.borrow().commits.holds(group.node(), GROUP, LogIndex(0), machine.commands());
            held.unwrap_or_else(|violation| panic!("seed {}: {violation:?}", self.sim.seed()));
        }
    }

    /// Returns the digest of the event log and of all states.
    pub fn digest(&self) -> u64 {
        let state = |running: &Running| running.group.machine().borrow().rolling();
        self.running.values().map(state).fold(self.sim.digest(), |all, one| all.rotate_left(7) ^ one)
    }
}

async fn propose(
    group: &Group<Tape>,
    checks: &SharedChecks,
    command: &[u8],
    within: Nanos,
) -> Option<LogIndex> {
    let copy = ringway::raft::CommandBytes::copy_of(command);
    let refused = match group.propose(copy, within).await {
        Ok((index, outcome)) => {
            let entry = digest(command);
            assert_eq!(outcome, entry.to_le_bytes(), "the outcome is this command's");
            let mut checks = checks.borrow_mut();
            checks.acknowledged += 1;
            checks.commits.acknowledged(GROUP, index, entry).expect("no lost commit");
            return Some(index);
        }
        Err(ProposeError::NotLeader { .. }) => "not leader",
        Err(ProposeError::NoQuorum { .. }) => "no quorum",
        Err(ProposeError::TimedOut { .. }) => "timed out",
        Err(ProposeError::OutcomeUnknown { .. }) => "unknown",
        Err(ProposeError::Stopped { .. }) => "stopped",
        Err(other) => panic!("{other}"),
    };
    *checks.borrow_mut().refused.entry(refused).or_default() += 1;
    None
}

fn watch(node: NodeId, checks: &SharedChecks) -> Hook<Tape> {
    let checks = Rc::clone(checks);
    Rc::new(move |applied| {
        let mut checks = checks.borrow_mut();
        match applied {
            Applied::Command { index, effect, .. } => {
                checks.commits.committed(node, GROUP, index, effect.digest).expect("no lost commit");
                checks.states.applied(node, GROUP, index, effect.rolling).expect("states agree");
            }
            Applied::Passed { .. } => {}
            Applied::Installed { state, .. } => {
                checks.installed += 1;
                if let Some((last, _)) = state.commands().iter().next_back() {
                    checks.states.applied(node, GROUP, *last, state.rolling()).expect("states agree");
                }
            }
        }
    })
}

fn watch_leader(core: &Core, group: &Group<Tape>, checks: &SharedChecks) {
    let (group, checks) = (group.clone(), Rc::clone(checks));
    drop(core.spawn(Priority::Urgent, async move {
        loop {
            let marks = group.watermarks();
            if marks.role == GroupRole::Leader {
                checks
                    .borrow_mut()
                    .leaders
                    .leads(GROUP, marks.term, group.node())
                    .expect("one leader a term");
            }
            assert!(marks.applied <= marks.committed, "applied is committed");
            group.changed().notified().await;
        }
    }));
}
