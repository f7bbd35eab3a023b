//! Placement in simulated clusters: shards on some of the nodes only. A checker counts the durable copies of every
//! acknowledged segment while shards move.

use std::collections::{BTreeMap, BTreeSet};

use ringway::admin::duties::PlanChange;
use ringway::admin::members::{MemberRole, PlacementChange};
use ringway::status::{GroupId, PlacementReport};
use ringway::{
    ChangeError, ChangeOptions, Digest, Durability, Engine, Nanos, NewSegment, NoAnswer, NodeId, Reply,
    SegmentId, ShardId,
};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::SimOptions;

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, poll, three};
use super::workload::content;
use super::{millis, secs, seeds};

/// Cluster whose shards are placed, with the segments that it has acknowledged.
pub(super) struct Placed {
    pub(super) cluster: Cluster,
    segments: BTreeMap<(ShardId, SegmentId), Digest>,
    /// Copies that each acknowledged segment must have.
    pub(super) least: usize,
    /// Number of nodes that are members. A node that is none yet runs every shard.
    members: u64,
    next: u64,
}

impl Placed {
    pub(super) fn found(seed: u64, shape: Shape) -> Result<Self, Found> {
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        cluster.until(secs(20), |cluster| cluster.is_founded())?;
        let founders = if shape.grows { 1 } else { cluster.hosts.len() };
        let is_high = cluster.until(secs(20), |cluster| {
            cluster.hosts.iter().take(founders).all(|host| {
                let probes = host.probes.borrow();
                let group = probes.iter().find_map(|probe| probe.cluster());
                group.is_some_and(|group| group.machine().borrow().is_lifted())
            })
        })?;
        assert!(is_high, "the cluster has its level");
        Ok(Self { cluster, segments: BTreeMap::new(), least: 0, members: founders as u64, next: 0 })
    }

    /// Returns the handle of a node that runs.
    pub(super) fn engine(&self) -> Engine {
        self.cluster.hosts.iter().find_map(|host| host.engine()).expect("somebody runs").clone()
    }

    pub(super) fn answer<T, E: From<NoAnswer>>(
        &mut self,
        mut reply: Reply<T, E>,
    ) -> Result<Result<T, E>, Found> {
        let mut answer = None;
        self.until(secs(60), |_| {
            answer = poll(&mut reply);
            answer.is_some()
        })?;
        Ok(answer.expect("an answer comes within a minute"))
    }

    /// Runs the cluster until a condition holds, and counts the copies meanwhile.
    pub(super) fn until(
        &mut self,
        limit: Nanos,
        mut condition: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, Found> {
        let end = self.cluster.sim.now().plus(limit);
        while !condition(self) {
            if self.cluster.sim.now() >= end {
                return Ok(false);
            }
            self.cluster.go_on(millis(20))?;
            self.count_copies()?;
        }
        Ok(true)
    }

    /// Checks that no acknowledged segment has fewer durable copies than before the moves.
    fn count_copies(&self) -> Result<(), Found> {
        for ((shard, id), root) in &self.segments {
            let holds = |node: &NodeId| {
                let shard = self.cluster.shard(*node, *shard);
                shard.is_some_and(|shard| shard.store().is_held(*id, *root))
            };
            let copies = self.cluster.nodes().iter().filter(|node| holds(node)).count();
            if copies < self.least {
                let what = format!("segment {id} of shard {shard} has {copies} copies, not {}", self.least);
                return Err(Found { checker: "copies", what });
            }
        }
        Ok(())
    }

    /// Registers a segment in each shard, on a node that holds it.
    pub(super) fn write(&mut self) -> Result<(), Found> {
        for shard in self.cluster.shards() {
            let open =
                self.cluster.nodes().into_iter().filter(|node| self.cluster.shard(*node, shard).is_some());
            let open: Vec<NodeId> = open.collect();
            let copies = u32::try_from(open.len().min(self.least.max(3))).expect("few");
            for node in open {
                self.next += 1;
                let (path, bytes) = (format!("{}", self.next), content(self.next, 3000));
                self.cluster.seal_bytes(node, shard, path.clone(), &bytes, false);
                let Some(engine) = self.cluster.host(node).engine().cloned() else { continue };
                let options = ChangeOptions { durability: Durability::Landed(copies), timeout: secs(10) };
                let reply = engine.shard(shard).expect("it exists").register(NewSegment::at(path), options);
                match self.answer(reply)? {
                    Ok(done) => {
                        let replica = self.cluster.shard(node, shard).expect("it is open");
                        let machine = replica.group().machine();
                        let roots = done
                            .segments
                            .iter()
                            .filter_map(|id| Some(((shard, *id), machine.borrow().entry(id)?.root)));
                        let roots: Vec<_> = roots.collect();
                        if done.reached && done.landed as usize >= self.least {
                            self.segments.extend(roots);
                        }
                        break;
                    }
                    // The node has just left the group.
                    Err(ChangeError::Elsewhere(_) | ChangeError::Stopped) => {}
                    Err(error) => panic!("node {node}, shard {shard}: {error}"),
                }
            }
        }
        Ok(())
    }

    fn join(&mut self, node: u64) -> Result<(), Found> {
        let node = NodeId(node);
        let address = self.cluster.config(node).listen;
        let engine = self.cluster.host(NodeId(1)).engine().expect("it runs").clone();
        let reply = engine.admin().add_member(node, address, MemberRole::Voter, secs(30));
        assert_eq!(self.answer(reply)?, Ok(()));
        self.members += 1;
        Ok(())
    }

    pub(super) fn change(&mut self, change: impl Fn(&mut PlacementChange)) -> Result<(), Found> {
        let mut asked = PlacementChange::default();
        change(&mut asked);
        let reply = self.engine().admin().set_placement(asked, secs(10));
        assert_eq!(self.answer(reply)?, Ok(()));
        Ok(())
    }

    pub(super) fn report(&mut self) -> Result<PlacementReport, Found> {
        let reply = self.engine().admin().placement();
        Ok(self.answer(reply)?.expect("it runs"))
    }

    /// Waits until every shard has this many copies, all complete, and nobody waits for anything.
    #[track_caller]
    pub(super) fn settle(&mut self, copies: usize) -> Result<BTreeMap<u32, BTreeSet<u64>>, Found> {
        let mut report = PlacementReport::default();
        for _ in 0..600 {
            report = self.report()?;
            let is_done = |shard: &ringway::status::PlacedShard| {
                let is_present = shard.replicas.iter().all(|replica| replica.state == "present");
                shard.waits_for.is_none() && shard.replicas.len() == copies && is_present
            };
            if report.shards.iter().all(is_done) {
                let nodes = |shard: &ringway::status::PlacedShard| {
                    (shard.shard, shard.replicas.iter().map(|replica| replica.node).collect())
                };
                return Ok(report.shards.iter().map(nodes).collect());
            }
            self.until(millis(500), |_| false)?;
        }
        let what = format!("the shards have no {copies} copies: {report:#?}");
        Err(Found { checker: "placement", what })
    }

    /// Waits until each shard has three copies, and the numbers of copies on the nodes differ by at most one.
    pub(super) fn evens_out(&mut self) -> Result<BTreeMap<u32, BTreeSet<u64>>, Found> {
        let mut now = self.settle(3)?;
        for _ in 0..60 {
            let held = |node: u64| now.values().filter(|nodes| nodes.contains(&node)).count();
            if is_even((1..=self.members).map(held)) && self.report()?.plan.is_empty() {
                return Ok(now);
            }
            self.until(secs(1), |_| false)?;
            now = self.settle(3)?;
        }
        Err(Found { checker: "placement", what: format!("the shards stay uneven: {now:?}") })
    }

    /// Checks that each node runs exactly its own shards, and that all of their replicas list the same segments.
    fn check_open(&mut self, placed: &BTreeMap<u32, BTreeSet<u64>>) -> Result<(), Found> {
        let is_right = self.until(secs(20), |this| {
            placed.iter().all(|(shard, nodes)| {
                let is_right = |node: NodeId| {
                    this.cluster.host(node).engine().is_none()
                        || this.cluster.shard(node, ShardId(*shard)).is_some() == nodes.contains(&node.0)
                };
                (1..=this.members).map(NodeId).all(is_right)
            })
        })?;
        assert!(is_right, "each node runs its own shards only: {placed:?}");
        Ok(())
    }
}

pub(super) fn is_even(counts: impl Iterator<Item = usize> + Clone) -> bool {
    counts.clone().max() <= counts.min().map(|least| least + 1)
}

fn run(seed: u64) -> Result<(), Found> {
    let shape = Shape { nodes: 5, shards: 4, cores: 1 + (seed % 2) as u16, ..three() };
    let mut placed = Placed::found(seed, shape)?;
    for _ in 0..3 {
        placed.write()?;
    }
    placed.least = 3;
    placed.change(|change| {
        (change.copies, change.replace_after_seconds) = (Some(3), Some(4));
    })?;
    let first = placed.settle(3)?;
    placed.check_open(&first)?;
    placed.write()?;
    let report = placed.report()?;
    for node in placed.cluster.nodes() {
        let shards: Vec<u32> = report.shards_of(node).map(|shard| shard.0).collect();
        let expected = first.iter().filter(|(_, nodes)| nodes.contains(&node.0)).map(|(shard, _)| *shard);
        assert_eq!(shards, expected.collect::<Vec<_>>());
    }
    // A shard that is elsewhere names its nodes.
    let (shard, nodes) = first.iter().next().expect("a shard");
    let other = (1..=5).find(|node| !nodes.contains(node)).expect("there are five");
    let engine = placed.cluster.host(NodeId(other)).engine().expect("it runs").clone();
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(5) };
    let refused = engine.shard(ShardId(*shard)).expect("it exists").register(NewSegment::at("x"), options);
    match placed.answer(refused)? {
        Err(ChangeError::Elsewhere(holders)) => {
            assert_eq!(holders.nodes().map(|node| node.0).collect::<BTreeSet<_>>(), *nodes);
        }
        other => panic!("{other:?}"),
    }
    // A node that does not return is replaced.
    let lost = NodeId(*nodes.iter().next_back().expect("three"));
    placed.least = 2;
    placed.cluster.kill(lost, secs(25));
    let replaced = placed.until(secs(22), |this| {
        let Some(Ok(report)) = ({
            let mut reply = this.engine().admin().placement();
            let _ran = this.cluster.go_on(millis(20));
            poll(&mut reply)
        }) else {
            return false;
        };
        report.shards.iter().all(|shard| {
            let present = shard.replicas.iter().filter(|one| one.state == "present" && one.node != lost.0);
            present.count() == 3
        })
    })?;
    assert!(replaced, "every shard has its third copy again: {:#?}", placed.report()?);
    placed.least = 3;
    placed.write()?;
    // It returns, deletes its old copies, and is a holder again.
    assert!(placed.until(secs(60), |this| this.cluster.host(lost).engine().is_some())?);
    let again = placed.evens_out()?;
    placed.check_open(&again)?;
    let voters =
        placed.cluster.hosts.iter().find_map(|host| {
            host.probes.borrow().iter().find_map(|probe| Some(probe.cluster()?.voters().len()))
        });
    assert_eq!(voters, Some(5));
    placed.change(|change| change.copies = Some(0))?;
    let all = placed.settle(5)?;
    placed.check_open(&all)?;
    assert!(placed.cluster.leader_of(GroupId::CLUSTER).is_some());
    Ok(())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_shards_move_to_their_nodes_and_no_segment_ever_has_fewer_copies() {
    seeds::campaign(Seeds::one_of(1..=1), run);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_that_grows_gives_its_new_nodes_their_shards() {
    seeds::campaign(Seeds::one_of(1..=1), |seed| {
        let shape = Shape { nodes: 5, shards: 6, cores: 1 + (seed % 2) as u16, grows: true, ..three() };
        let mut placed = Placed::found(seed, shape)?;
        for node in 2..=3 {
            placed.join(node)?;
        }
        let all_vote = placed.until(secs(60), |this| {
            let has_three = |shard| {
                let shard = this.cluster.shard(NodeId(1), shard);
                shard.is_some_and(|shard| shard.group().voters().len() == 3)
            };
            this.cluster.shards().into_iter().all(has_three)
        })?;
        assert!(all_vote, "three nodes hold everything");
        placed.write()?;
        placed.least = 3;
        placed.change(|change| change.copies = Some(3))?;
        let mut before = placed.settle(3)?;
        for node in 4..=5 {
            placed.join(node)?;
            // The node is a member before it has shards.
            let has_shards = placed.until(secs(120), |this| {
                this.cluster.shards().into_iter().any(|shard| {
                    this.cluster
                        .shard(NodeId(node), shard)
                        .is_some_and(|shard| shard.group().voters().contains_key(&NodeId(node)))
                })
            })?;
            assert!(has_shards, "node {node} has shards");
            placed.write()?;
            let now = placed.settle(3)?;
            placed.check_open(&now)?;
            for (shard, nodes) in &now {
                let new: Vec<_> = nodes.difference(&before[shard]).collect();
                assert!(new.is_empty() || new == [&node], "only the new node takes shards: {new:?}");
            }
            before = now;
        }
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_restarts_move_nothing_and_a_lost_zone_is_replaced() {
    seeds::campaign(Seeds::one_of(1..=1), |seed| {
        let mut placed = Placed::found(seed, Shape { nodes: 6, shards: 4, ..three() })?;
        let zones = ["a", "b", "c"];
        for node in 1..=6_u64 {
            let zone = zones[node as usize % 3].to_owned();
            let reply = placed.engine().admin().plan_member(NodeId(node), PlanChange::Zone(zone), secs(5));
            assert_eq!(placed.answer(reply)?, Ok(()));
        }
        placed.write()?;
        placed.change(|change| (change.copies, change.replace_after_seconds) = (Some(3), Some(5)))?;
        let first = placed.settle(3)?;
        for nodes in first.values() {
            assert_eq!(nodes.iter().map(|node| node % 3).collect::<BTreeSet<_>>().len(), 3, "{first:?}");
        }
        // One node after the other restarts, and each is away for less than the grace time.
        placed.least = 2;
        for node in placed.cluster.nodes() {
            placed.cluster.kill(node, millis(1500));
            placed.until(secs(4), |_| false)?;
            placed.write()?;
        }
        assert_eq!(placed.settle(3)?, first, "restarts move nothing");
        // A zone is lost. Its shards get copies in the other two.
        let lost = [NodeId(1), NodeId(4)];
        lost.iter().for_each(|node| placed.cluster.kill(*node, secs(30)));
        let replaced = placed.until(secs(28), |this| {
            this.cluster.shards().into_iter().all(|shard| {
                let others = this.cluster.nodes().into_iter().filter(|node| !lost.contains(node));
                let votes = |node: &NodeId| {
                    let shard = this.cluster.shard(*node, shard);
                    shard.is_some_and(|shard| shard.group().voters().contains_key(node))
                };
                others.filter(votes).count() == 3
            })
        })?;
        assert!(replaced, "every shard has three copies outside of the lost zone: {:#?}", placed.report()?);
        placed.least = 3;
        placed.until(secs(1), |_| false)?;
        assert!(
            placed.until(secs(60), |this| lost.iter().all(|node| this
                .cluster
                .host(*node)
                .engine()
                .is_some()))?
        );
        let again = placed.evens_out()?;
        let zones = |nodes: &BTreeSet<u64>| nodes.iter().map(|node| node % 3).collect::<BTreeSet<_>>().len();
        assert!(again.values().all(|nodes| zones(nodes) == 3), "{again:?}");
        Ok(())
    });
}

/// `NODES=100 cargo optimised --test sim many_peers -- --nocapture` shows how time and memory grow.
#[test]
fn many_peers_get_a_segment_once_each() {
    let nodes = std::env::var("NODES").map_or(10, |nodes| nodes.parse().expect("a number"));
    seeds::campaign(Seeds::one_of(1..=1), |seed| {
        let begun = std::time::Instant::now();
        let mut placed = Placed::found(seed, Shape { nodes, ..three() })?;
        let (shard, bytes) = (ShardId(0), content(seed, 100_000));
        placed.cluster.seal_bytes(NodeId(1), shard, "one".to_owned(), &bytes, false);
        let options = ChangeOptions { durability: Durability::Landed(u32::MAX), timeout: secs(30) };
        let reply = placed.engine().shard(shard).expect("it exists").register(NewSegment::at("one"), options);
        assert_eq!(u64::from(placed.answer(reply)?.expect("it is committed").landed), nodes);
        let replicas =
            placed.cluster.nodes().into_iter().filter_map(|node| placed.cluster.shard(node, shard));
        let fetched: u64 = replicas.map(|replica| replica.stats().bytes_fetched.get()).sum();
        assert_eq!(fetched, (nodes - 1) * bytes.len() as u64);
        eprintln!(
            "{nodes} nodes: {:?} in the simulation took {:?}",
            placed.cluster.sim.now(),
            begun.elapsed()
        );
        Ok(())
    });
}
