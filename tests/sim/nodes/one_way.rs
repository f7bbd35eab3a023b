//! Partitions in one direction. A leader whose port was blocked kept leading, and no other node could write.
//!
//! The seed draws the kind of partition, its victim, the nodes on its other side and the features in use. Within ten
//! seconds every node that may write has written a small file, a large one and a growing one, each to a quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;

use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::internal::CoreProbe;
use ringway::status::{GroupId, ProblemKind};
use ringway::{ChangeOptions, Durability, Engine, Nanos, NewSegment, NodeId, ShardId, Tail, TailOptions};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Rng, Wall};

use super::checks::Found;
use super::cluster::{Cluster, poll_call};
use super::host::{Host, PORT, ROOT, Shape, three};
use super::placed::Placed;
use super::workload::content;
use super::{millis, secs, seeds};

/// Ten seconds, less the time in which a loss of packets takes effect.
const WRITES_WITHIN: Nanos = millis(9800);
/// Time limit of one attempt to write.
const ATTEMPT: Nanos = secs(1);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Wall(Wall),
    /// Packets are lost in one direction, so no connection works.
    Loss,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Work {
    Small,
    Large,
    Growing,
}

#[derive(Debug)]
struct Plan {
    kind: Kind,
    /// Whether the direction to the victim is broken, and not the one from it.
    is_inbound: bool,
    /// Whether only one other node is concerned.
    is_single: bool,
    is_placed: bool,
    has_lease: bool,
    sleeps: bool,
    cores: u16,
}

/// One write of a node to a shard. With the lease it has no fixed node.
type Duty = (Option<NodeId>, ShardId, Work);
/// Attempt to write. One that has only opened a growing file returns that file.
type Attempt = Pin<Box<dyn Future<Output = Result<Option<Tail>, String>>>>;

struct Scene {
    cluster: Cluster,
    plan: Plan,
    holders: BTreeMap<ShardId, Vec<NodeId>>,
    tails: BTreeMap<(NodeId, ShardId), Tail>,
    files: u64,
}

impl Scene {
    fn found(seed: u64, plan: Plan) -> Result<Self, Found> {
        let nodes = if plan.is_placed { 4 } else { 3 };
        let mut placed = Placed::found(seed, Shape { nodes, shards: 2, cores: plan.cores, ..three() })?;
        let mut holders: BTreeMap<_, _> =
            placed.cluster.shards().into_iter().map(|shard| (shard, placed.cluster.nodes())).collect();
        if plan.is_placed {
            placed.change(|change| change.copies = Some(3))?;
            for (shard, nodes) in placed.settle(3)? {
                holders.insert(ShardId(shard), nodes.into_iter().map(NodeId).collect());
            }
        }
        let mut scene = Self { cluster: placed.cluster, plan, holders, tails: BTreeMap::new(), files: 0 };
        if scene.plan.has_lease {
            let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
            let switched = scene.engine(NodeId(1)).admin().set_lease(LeaseKind::Writer, rule, secs(10));
            scene.cluster.answer_of(switched)?.expect("the lease is on");
        }
        Ok(scene)
    }

    fn engine(&self, node: NodeId) -> Engine {
        self.cluster.host(node).engine().expect("it runs").clone()
    }

    fn restart(&mut self, node: NodeId) -> Result<(), Found> {
        self.tails.retain(|(writer, _), _| *writer != node);
        self.cluster.kill(node, millis(300));
        assert!(self.cluster.until(secs(20), |cluster| cluster.host(node).engine().is_some())?);
        Ok(())
    }

    fn attempt(&mut self, node: NodeId, shard: ShardId, work: Work) -> Attempt {
        self.files += 1;
        let (path, handle) = (format!("{}", self.files), self.engine(node).shard(shard).expect("it exists"));
        if work == Work::Growing {
            let Some(tail) = self.tails.get(&(node, shard)).filter(|tail| tail.ended().is_none()) else {
                let opened = handle.open_tail(path, TailOptions::default().within(ATTEMPT));
                return Box::pin(async move { opened.await.map(Some).map_err(|error| error.to_string()) });
            };
            let file = format!("{ROOT}/shard-{:04}/segments/{}", shard.0, tail.path());
            self.cluster.sim.host(node).disk.append(&file, b"record");
            tail.advance(self.cluster.sim.host(node).disk.file(&file).expect("it exists").len() as u64);
            let durable = tail.wait_majority(ATTEMPT);
            return Box::pin(async move { durable.await.map(|_| None).map_err(|error| error.to_string()) });
        }
        let bytes = content(self.files, if work == Work::Small { 3000 } else { 200_000 });
        self.cluster.seal_bytes(node, shard, path.clone(), &bytes, false);
        let options = ChangeOptions { durability: Durability::LandedQuorum, timeout: ATTEMPT };
        let done = handle.register(NewSegment::at(path), options);
        Box::pin(async move {
            let done = done.await.map_err(|error| error.to_string())?;
            if done.reached { Ok(None) } else { Err("no quorum has the file".to_owned()) }
        })
    }

    /// Repeats all writes until each has succeeded. `alone` is a node that reaches no majority.
    fn write(&mut self, alone: Option<NodeId>, when: &str) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(WRITES_WITHIN);
        let mut open: BTreeMap<Duty, String> = BTreeMap::new();
        let mut attempts: BTreeMap<(NodeId, ShardId, Work), Option<Attempt>> = BTreeMap::new();
        let has_lease = self.plan.has_lease;
        let duty = |(node, shard, work): (NodeId, ShardId, Work)| ((!has_lease).then_some(node), shard, work);
        for (shard, nodes) in &self.holders {
            for node in nodes.iter().filter(|node| Some(**node) != alone) {
                for work in [Work::Small, Work::Large, Work::Growing] {
                    attempts.insert((*node, *shard, work), None);
                    open.insert(duty((*node, *shard, work)), String::new());
                }
            }
        }
        while !open.is_empty() {
            if self.cluster.sim.now() > end {
                return Err(Found { checker: "writes", what: format!("{when}, {:?}: {open:#?}", self.plan) });
            }
            for (key, attempt) in &mut attempts {
                match attempt.as_mut().and_then(|attempt| poll_call(Pin::new(attempt))) {
                    Some(Ok(Some(tail))) => drop(self.tails.insert((key.0, key.1), tail)),
                    Some(Ok(None)) => drop(open.remove(&duty(*key))),
                    Some(Err(why)) => drop(open.entry(duty(*key)).and_modify(|last| *last = why)),
                    None if attempt.is_some() => continue,
                    None => {}
                }
                *attempt = open.contains_key(&duty(*key)).then(|| self.attempt(key.0, key.1, key.2));
            }
            self.cluster.go_on(millis(200))?;
        }
        Ok(())
    }

    /// Returns the terms of all groups on all nodes.
    fn terms(&self) -> Vec<u64> {
        let terms = self.cluster.hosts.iter().flat_map(|host| {
            let probes = host.probes.borrow();
            let cluster = probes.iter().filter_map(|probe| Some(probe.cluster()?.watermarks().term.0));
            let shards =
                probes.iter().flat_map(|probe| probe.shards()).map(|shard| shard.group().watermarks().term.0);
            cluster.chain(shards).collect::<Vec<_>>()
        });
        terms.collect()
    }

    /// Returns each node that cannot dial another one by its own problems, with that one.
    fn undialled(&self) -> BTreeSet<(NodeId, NodeId)> {
        let mut found = BTreeSet::new();
        for from in self.cluster.nodes() {
            let problems = self.engine(from).problems();
            for problem in problems.iter().filter(|problem| problem.kind == ProblemKind::MemberNotDialable) {
                let to = NodeId(problem.node.expect("it names the node"));
                let named =
                    format!("node {from} cannot dial node {to} at {}", self.cluster.sim.address(to, PORT));
                assert!(problem.message.contains(&named), "{}", problem.message);
                found.insert((from, to));
            }
        }
        found
    }
}

fn run(seed: u64) -> Result<(), Found> {
    let mut rng = Rng::new(seed);
    let kinds = [Kind::Wall(Wall::Stalls), Kind::Loss, Kind::Wall(Wall::Refuses), Kind::Wall(Wall::Drops)];
    let [is_inbound, is_single, is_placed, has_lease, sleeps] = [(); 5].map(|()| rng.coin());
    let (kind, cores) = (kinds[seed as usize % 4], 1 + u16::from(rng.coin()));
    let plan = Plan { kind, is_inbound, is_single, is_placed, has_lease, sleeps, cores };
    let mut scene = Scene::found(seed, plan)?;
    let Plan { kind, is_inbound, is_single, sleeps, .. } = scene.plan;
    scene.write(None, "before the partition")?;
    scene.cluster.go_on(if sleeps { secs(14) } else { millis(rng.within(0..=1000)) })?;
    let group = [GroupId::CLUSTER, ShardId(0).group(), ShardId(1).group()][rng.index(3)];
    let primary = |node: &NodeId| scene.engine(*node).primary_writer().is_some();
    let primary = scene.cluster.nodes().into_iter().find(primary).filter(|_| rng.coin());
    let victim = primary.or(scene.cluster.leader_of(group)).expect("the group has a leader");
    let mut others: Vec<NodeId> = scene.cluster.nodes().into_iter().filter(|node| *node != victim).collect();
    if is_single {
        others = vec![others[rng.index(others.len())]];
    }
    let way = |other: &NodeId| if is_inbound { (*other, victim) } else { (victim, *other) };
    let broken: BTreeSet<_> = others.iter().map(way).collect();
    for (from, to) in &broken {
        match kind {
            Kind::Wall(wall) => scene.cluster.sim.set_wall(*from, *to, wall),
            Kind::Loss => scene.cluster.sim.block(*from, *to),
        }
    }
    if kind == Kind::Loss {
        // Without acknowledgements, TCP sends no new bytes after its first time-out. The simulator would fill a window.
        scene.cluster.go_on(millis(200))?;
        broken.iter().for_each(|(from, to)| scene.cluster.sim.block(*to, *from));
    }
    let alone = (kind == Kind::Loss && !is_single).then_some(victim);
    let begun = scene.cluster.sim.now();
    scene.write(alone, "in the partition")?;
    if std::env::var_os("TELL").is_some() {
        eprintln!(
            "seed {seed}: {} ms, {:?}",
            scene.cluster.sim.now().since(begun).0 / millis(1).0,
            scene.plan
        );
    }
    // The spreading of leaders may move a group, and a third node may take it back. A long run sees the end of that.
    let is_long = seed % 16 == 13;
    scene.cluster.go_on(secs(if is_long { 80 } else { 6 }))?;
    let terms = scene.terms();
    scene.cluster.go_on(secs(if is_long { 70 } else { 10 }))?;
    scene.write(alone, "later in the partition")?;
    let rise = scene.terms().into_iter().zip(terms).map(|(now, before)| now - before).max();
    assert!(rise <= Some(if is_long { 0 } else { 2 }), "terms rise by {rise:?}: {:?}", scene.plan);
    let expected = if kind == Kind::Loss { BTreeSet::new() } else { broken };
    assert_eq!(scene.undialled(), expected, "{:?}", scene.plan);
    if kind != Kind::Loss && rng.coin() {
        scene.restart(victim)?;
        scene.write(None, "after a restart in the partition")?;
    }
    scene.cluster.sim.heal();
    scene.write(None, "after the partition")?;
    let end = scene.cluster.sim.now().plus(secs(15));
    while !scene.undialled().is_empty() {
        assert!(scene.cluster.sim.now() < end, "the problem ends: {:?}", scene.plan);
        scene.cluster.go_on(millis(500))?;
    }
    Ok(())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_partition_in_one_direction_ends_within_ten_seconds_in_leaders_that_take_writes() {
    seeds::campaign(Seeds::one_of(4..=35), run);
}

/// Call-backs reach a node that has moved. They must not hide that its address is outdated.
#[test]
fn a_node_that_calls_back_from_a_new_address_gets_that_address_agreed() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let shape = Shape { cores: 1 + (seed % 2) as u16, ..three() };
        let cluster = &mut Placed::found(seed, shape)?.cluster;
        let node = NodeId(1 + (seed % 3));
        cluster.host_mut(node).ports.insert(node, PORT + 1);
        cluster.kill(node, millis(300));
        let address = cluster.config(node).listen.to_string();
        let knows = |host: &Host| {
            let group = host.probes.borrow().iter().find_map(CoreProbe::cluster);
            group.is_some_and(|group| {
                group.machine().borrow().node(node).is_some_and(|known| known.record.address == address)
            })
        };
        assert!(cluster.until(secs(10), |cluster| cluster.hosts.iter().all(knows))?, "the address is agreed");
        cluster.go_on(secs(10))?;
        let problems: Vec<_> =
            cluster.hosts.iter().flat_map(|host| host.engine().expect("it runs").problems()).collect();
        assert!(
            problems.iter().all(|problem| problem.kind != ProblemKind::MemberNotDialable),
            "{problems:?}"
        );
        Ok(())
    });
}
