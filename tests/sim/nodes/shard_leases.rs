//! Leases of single shards in simulation, together with placement. An engine writes a shard only while its node holds
//! that shard's lease, directly or through the queue, and names each file after the epoch that it knew.

use std::collections::{BTreeMap, BTreeSet};

use ringway::admin::duties::{
    Capability, DutyError, LeaseKind, LeaseMode, LeaseRule, PlanChange, Route, Router, Strategy,
};
use ringway::admin::members::PlacementChange;
use ringway::cluster::{ClusterState, LeaseId, ReplicaState};
use ringway::status::{ClusterEvent, GroupId};
use ringway::uring::Errno;
use ringway::{
    Change, ChangeError, ChangeOptions, Committed, Durability, Engine, EnqueueError, Nanos, NewSegment,
    NodeId, Reply, Shard, ShardId, Ticket,
};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, poll, three};
use super::leases::check_epochs;
use super::workload::content;
use super::{millis, secs, seeds};

const WRITER: LeaseKind = LeaseKind::Writer;
/// Longest time after a fault until a shard with a majority takes a write.
const WRITES_WITHIN: Nanos = secs(10);

fn rule(mode: LeaseMode) -> LeaseRule {
    LeaseRule { mode, ..LeaseRule::default() }
}

/// Cluster whose engines write under the leases of the shards.
struct Run {
    cluster: Cluster,
    outstanding: Vec<(NodeId, ShardId, Reply<Committed, ChangeError>)>,
    queued: Vec<Reply<Ticket, EnqueueError>>,
    next: u64,
    refused: Vec<String>,
}

impl Run {
    fn found(seed: u64, nodes: u64, shards: u32) -> Result<Self, Found> {
        let cores = 1 + u16::from(seed.is_multiple_of(5));
        let snapshot_entries = if seed.is_multiple_of(4) { 30 } else { 1000 };
        let shape = Shape { nodes, shards, cores, snapshot_entries, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        cluster.until(secs(20), |cluster| cluster.is_founded())?;
        let (outstanding, queued, refused) = Default::default();
        Ok(Self { cluster, outstanding, queued, next: 0, refused })
    }

    fn draw(&self, below: u64) -> u64 {
        self.cluster.sim.draw(below)
    }

    fn running(&self) -> Vec<NodeId> {
        self.cluster.hosts.iter().filter(|host| host.engine().is_some()).map(|host| host.node).collect()
    }

    fn engine(&self, node: NodeId) -> Engine {
        self.cluster.host(node).engine().expect("it runs").clone()
    }

    fn shard(&self, node: NodeId, shard: ShardId) -> Shard {
        self.engine(node).shard(shard).expect("it exists")
    }

    /// Returns the newest state of the cluster that a node has.
    fn state(&self) -> ClusterState {
        self.cluster.state().map(|state| state.borrow().clone()).unwrap_or_default()
    }

    /// Returns the nodes whose engines take their node for the writer of a shard, with the epoch.
    fn writers(&self, shard: ShardId) -> Vec<(NodeId, u64)> {
        self.running()
            .into_iter()
            .filter_map(|node| Some((node, self.shard(node, shard).writer()?)))
            .collect()
    }

    fn primary(&self) -> Option<NodeId> {
        self.running().into_iter().find(|node| self.engine(*node).primary_writer().is_some())
    }

    /// Repeats a command until it succeeds, while the engines write.
    fn insist<T>(&mut self, ask: &dyn Fn(&Engine) -> Reply<T, DutyError>) -> Result<(), Found> {
        let mut last = None;
        for _ in 0..20 {
            let running = self.running();
            let (mut reply, mut answer) =
                (ask(&self.engine(running[self.draw(running.len() as u64) as usize])), None);
            self.until("a command is answered", secs(20), &mut |_| {
                answer = poll(&mut reply);
                answer.is_some()
            })?;
            last = answer.and_then(Result::err);
            if last.is_none() {
                return Ok(());
            }
            self.work(millis(300))?;
        }
        Err(Found { checker: "answers", what: format!("a command fails: {last:?}") })
    }

    fn until(&mut self, what: &str, limit: Nanos, holds: &mut dyn FnMut(&Self) -> bool) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(limit);
        while !holds(self) {
            if self.cluster.sim.now() > end {
                let state = self.state();
                let leases: Vec<_> =
                    state.shard_leases(WRITER).map(|id| (state.holder(id), state.successor(id))).collect();
                let what = format!("not in time: {what}; {leases:?}; {:?}", state.placements().shards());
                return Err(Found { checker: "writes_resume", what });
            }
            self.work(millis(20))?;
        }
        Ok(())
    }

    fn place(&mut self, copies: u32) -> Result<(), Found> {
        let mut change = PlacementChange::default();
        change.copies = Some(copies);
        self.insist(&|engine| engine.admin().set_placement(change, secs(5)))
    }

    /// Waits until every shard has three replicas. `look` sees the states on the way.
    fn settle(&mut self, look: &dyn Fn(&ClusterState)) -> Result<(), Found> {
        self.until("the shards are placed", secs(60), &mut |run| {
            let state = run.state();
            look(&state);
            let all = state.placements().shards();
            !all.is_empty()
                && all.iter().all(|(id, nodes)| nodes.len() == 3 && state.owners(*id).count() == 3)
        })
    }

    fn file(&mut self, node: NodeId, shard: ShardId, epoch: u64) -> NewSegment {
        self.next += 1;
        let path = format!("epoch-{epoch}/{}", self.next);
        let bytes = content(self.next, 9 + self.draw(5000) as usize);
        self.cluster.seal_bytes(node, shard, path.clone(), &bytes, false);
        NewSegment::at(path)
    }

    /// Lets the engines write for this long.
    fn work(&mut self, length: Nanos) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(length);
        while self.cluster.sim.now() < end {
            for shard in self.cluster.shards() {
                for (node, epoch) in self.writers(shard) {
                    let busy =
                        self.outstanding.iter().filter(|call| (call.0, call.1) == (node, shard)).count();
                    if busy >= 3 || self.draw(8) != 0 {
                        continue;
                    }
                    let (new, handle) = (self.file(node, shard, epoch), self.shard(node, shard));
                    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(8) };
                    match self.draw(4) {
                        0 => self.queued.push(handle.enqueue(Change::Register(new))),
                        _ => self.outstanding.push((node, shard, handle.register(new, options))),
                    }
                }
            }
            self.cluster.go_on(millis(20))?;
            let (running, refused) = (self.running(), &mut self.refused);
            self.outstanding.retain_mut(|(node, _, reply)| {
                let answer =
                    poll(reply).map(|answer| refused.extend(answer.err().map(|why| why.to_string())));
                answer.is_none() && running.contains(node)
            });
            self.queued.retain_mut(|reply| {
                poll(reply).map(|answer| refused.extend(answer.err().map(|why| why.to_string()))).is_none()
            });
        }
        Ok(())
    }

    /// Returns the numbers of the files in the logs of these shards.
    fn applied(&self, shards: &[ShardId]) -> BTreeSet<u64> {
        let checks = self.cluster.checks.borrow();
        let entries =
            checks.log.iter().filter(|((group, _), _)| group.shard().is_some_and(|id| shards.contains(&id)));
        entries
            .flat_map(|(_, facts)| facts)
            .filter_map(|fact| fact.path.rsplit('/').next()?.parse().ok())
            .collect()
    }

    /// Waits until each of these shards has applied a write that was begun from now on.
    fn takes_writes(&mut self, shards: &[ShardId]) -> Result<(), Found> {
        let first = self.next;
        self.until(&format!("shards {shards:?} take a write"), WRITES_WITHIN, &mut |run| {
            shards.iter().all(|shard| run.applied(&[*shard]).last() > Some(&first))
        })?;
        check_epochs(&self.cluster)
    }

    /// Kills two nodes, and checks the shards that keep a majority.
    fn lose_two(&mut self, lost: [NodeId; 2]) -> Result<(), Found> {
        self.work(secs(6))?;
        let (state, leader) = (self.state(), self.cluster.leader_of(GroupId::CLUSTER));
        lost.into_iter().for_each(|node| self.cluster.kill(node, secs(3600)));
        let keeps = |shard: &ShardId| {
            let replicas = state.placements().shards().get(shard).map_or(5, BTreeMap::len);
            2 * state.owners(*shard).filter(|node| !lost.contains(node)).count() > replicas
        };
        let shards: Vec<ShardId> = state.shards().filter(keeps).collect();
        let (begun, leader) = (self.cluster.sim.now(), leader.is_some_and(|node| lost.contains(&node)));
        self.takes_writes(&shards)?;
        let took = self.cluster.sim.now().since(begun).0 / Nanos::MILLISECOND.0;
        eprintln!(
            "{} shards take writes {took} ms after the loss; with the cluster's leader: {leader}",
            shards.len()
        );
        self.until("there is a primary", WRITES_WITHIN, &mut |run| run.primary().is_some())?;
        lost.into_iter().for_each(|node| self.cluster.kill(node, millis(10)));
        Ok(())
    }

    /// Moves the shards away from a node.
    fn vacate(&mut self, node: NodeId) -> Result<(), Found> {
        self.insist(&|engine| engine.admin().plan_member(node, PlanChange::Drained(true), secs(5)))?;
        self.insist(&|engine| engine.admin().plan_member(node, PlanChange::Priority(0), secs(5)))
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_moves_and_hand_overs_refuse_no_write_and_the_router_follows() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        let mut run = Run::found(seed, 4, 4)?;
        let shards = run.cluster.shards();
        run.insist(&|engine| engine.admin().set_lease(WRITER, rule(LeaseMode::Manual), secs(5)))?;
        run.takes_writes(&shards)?;
        run.place(3)?;
        run.settle(&|state| {
            let holder = |shard| state.holder(LeaseId::of_shard(WRITER, shard)).expect("it is granted");
            assert!(
                state.shards().all(|shard| state.copy(holder(shard), shard) != Some(ReplicaState::Leaving))
            );
        })?;
        let (before, state) = (run.primary().expect("it has stayed"), run.state());
        let to = NodeId(before.0 % 4 + 1);
        run.insist(&|engine| engine.admin().hand_lease_over(WRITER, Some(to), secs(5)))?;
        run.until("the successor is the primary", secs(1), &mut |run| run.primary() == Some(to))?;
        for shard in state.shards_of(to) {
            assert!(run.shard(to, shard).writer().is_some(), "the primary writes its shards at once");
        }
        let shard = state.shards_of(to).next().expect("every node has some");
        run.insist(&|engine| engine.admin().hand_shard_lease_over(shard, WRITER, None, secs(5)))?;
        run.work(secs(1))?;
        let [(writer, epoch)] = run.writers(shard)[..] else { panic!("the shard has one writer") };
        assert_ne!(writer, to);
        for node in run.running() {
            let router = Router::new(&run.engine(node), Strategy::RoundRobin).for_shard(shard);
            let there = Route::There { node: writer, client_address: String::new() };
            let route = run.cluster.answer_of(router.route(Capability::Ingest))?;
            assert_eq!(route, Ok(if node == writer { Route::Here } else { there }));
        }
        let (gained, mut after) = (ClusterEvent::ShardLeaseGained { lease: WRITER, shard, epoch }, (0, None));
        while after.1 != Some(gained) {
            let event = run.engine(writer).cluster_event(after.0);
            after =
                run.cluster.answer_of(event)?.map(|(number, event)| (number, Some(event))).expect("it runs");
        }
        let begun = run.next;
        run.vacate(writer)?;
        run.until("the drained node writes nothing", secs(2), &mut |run| {
            shards.iter().all(|shard| run.writers(*shard).iter().any(|now| now.0 != writer))
        })?;
        let last = run.next.max(begun);
        run.until("every write is applied", secs(2), &mut |run| {
            run.applied(&shards).range(..=last).count() as u64 == last
        })?;
        assert_eq!(run.refused, [""; 0]);
        check_epochs(&run.cluster)
    });
}

/// One shard without a majority kept the next primary from all shards.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_shards_with_a_majority_take_writes_after_the_loss_of_the_primary_and_the_leader() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let mut run = Run::found(seed, 5, 6)?;
        run.place(3)?;
        run.settle(&|_| {})?;
        run.insist(&|engine| engine.admin().set_lease(WRITER, rule(LeaseMode::Automatic), secs(5)))?;
        run.until("there is a primary", WRITES_WITHIN, &mut |run| run.primary().is_some())?;
        let primary = run.primary().expect("there is one");
        let leader = run.cluster.leader_of(GroupId::CLUSTER).filter(|leader| *leader != primary);
        run.lose_two([primary, leader.unwrap_or(NodeId(primary.0 % 5 + 1))])
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_writer_that_cannot_open_its_shard_hands_the_lease_over() {
    seeds::campaign(Seeds::all_of(1..=2), |seed| {
        let (mut run, shard) = (Run::found(seed, 3, 2)?, ShardId(1));
        let patient = LeaseRule { silence_millis: 60_000, ..rule(LeaseMode::Automatic) };
        run.insist(&|engine| match seed % 2 {
            0 => engine.admin().set_shard_lease(shard, WRITER, patient, secs(5)),
            _ => engine.admin().set_lease(WRITER, patient, secs(5)),
        })?;
        run.takes_writes(&[shard])?;
        let (writer, _) = run.writers(shard)[0];
        run.cluster.kill(writer, millis(50));
        run.cluster.sim.restart(writer);
        let fault = Rule::new(Fault::Fail(Errno::NO_MEMORY)).on(OpKind::Open);
        run.cluster.sim.fault(writer, fault.path(&format!("{}/", shard.group().folder())).times(u64::MAX));
        run.takes_writes(&[shard])?;
        assert_ne!(run.writers(shard)[0].0, writer);
        Ok(())
    });
}

/// A hand-over that met the first automatic grant was refused.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_hand_over_right_after_the_lease_was_switched_on_reaches_its_node() {
    seeds::campaign(Seeds::one_of(1..=24), |seed| {
        let mut run = Run::found(seed, 3, 1)?;
        run.cluster.go_on(secs(2))?;
        let engine = run.engine(NodeId(1 + run.draw(3)));
        let to = NodeId(1 + run.draw(3));
        let switched = engine.admin().set_lease(WRITER, rule(LeaseMode::Automatic), secs(5));
        assert_eq!(run.cluster.answer_of(switched)?, Ok(()));
        // The asked node learns of the grant only after the call has begun.
        let asked = engine.config().node;
        let others = Vec::from_iter(run.running().into_iter().filter(|node| *node != asked));
        run.cluster.sim.partition(&[asked], &others);
        run.cluster.go_on(millis(run.draw(400)))?;
        let handed = engine.admin().hand_lease_over(WRITER, Some(to), secs(8));
        run.cluster.sim.heal();
        assert_eq!(run.cluster.answer_of(handed)?, Ok(()));
        assert_eq!(run.state().holder(WRITER), Some(to));
        Ok(())
    });
}

/// The queue's changes were dropped when the compactor lease left the writer, and when an engine did not stop for a
/// hand-over.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_queued_changes_outlast_hand_overs_of_both_leases_and_a_restart() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (mut run, shard) = (Run::found(seed, 3, 1)?, ShardId(0));
        let hand_over = |run: &mut Run, kind, to| {
            run.insist(&|engine| engine.admin().hand_lease_over(kind, Some(to), secs(8)))
        };
        let (first, second, mut taken) = (NodeId(1), NodeId(2), Vec::new());
        for kind in LeaseKind::ALL {
            run.insist(&|engine| engine.admin().set_lease(kind, rule(LeaseMode::Manual), secs(5)))?;
            [second, first].into_iter().try_for_each(|to| hand_over(&mut run, kind, to))?;
        }
        let mut enqueue = |run: &mut Run| {
            let new = Change::Register(run.file(first, shard, 0));
            let answer = run.shard(first, shard).enqueue(new);
            run.cluster.answer_of(answer).map(|answer| taken.extend(answer.ok().map(|_| run.next)))
        };
        run.work(secs(1))?;
        run.cluster.sim.partition(&[first], &[second, NodeId(3)]);
        (0..3).try_for_each(|_| enqueue(&mut run))?;
        run.cluster.kill(first, millis(50));
        run.cluster.go_on(secs(2))?;
        run.cluster.sim.heal();
        run.cluster.go_on(secs(3))?;
        for kind in [LeaseKind::Compactor, WRITER] {
            let mut handed = run.engine(second).admin().hand_lease_over(kind, Some(second), secs(20));
            while poll(&mut handed).is_none() {
                enqueue(&mut run)?;
                run.cluster.go_on(millis(if kind == WRITER { 2 } else { 20 }))?;
            }
        }
        run.cluster.go_on(secs(2))?;
        let applied = run.applied(&[shard]);
        taken.retain(|number| !applied.contains(number));
        assert_eq!(taken, [0; 0], "these changes were taken and not applied");
        Ok(())
    });
}

/// The fence lets the compactor open a session, and its engine registered and deleted anything through the queue.
#[test]
fn one_shard_alone_has_leases_and_its_compactor_writes_nothing_through_the_queue() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut run = Run::found(seed, 3, 2)?;
        let (shard, free, manual) = (ShardId(1), ShardId(0), rule(LeaseMode::Manual));
        run.insist(&|engine| engine.admin().set_shard_lease(shard, LeaseKind::Compactor, manual, secs(5)))?;
        let holder = |run: &Run| {
            run.running().into_iter().find(|node| run.shard(*node, shard).admin().compactor().is_some())
        };
        run.until("a node compacts", secs(5), &mut |run| holder(run).is_some())?;
        let compactor = holder(&run).expect("a node compacts");
        let (handle, others) =
            (run.shard(compactor, shard), [1, 2].map(|by| NodeId((compactor.0 + by - 1) % 3 + 1)));
        // The compactor queues a change before it hears that the writer lease is on.
        run.cluster.sim.partition(&[compactor], &others);
        let early = Change::Register(run.file(compactor, shard, 0));
        assert!(run.cluster.answer_of(handle.enqueue(early))?.is_ok());
        let switched = run.engine(others[0]).admin().set_shard_lease(shard, WRITER, manual, secs(20));
        assert_eq!(run.cluster.answer_of(switched)?, Ok(()));
        run.takes_writes(&[shard])?;
        run.cluster.sim.heal();
        assert_eq!(run.cluster.answer_of(handle.admin().drain(secs(20)))?, Ok(0));
        run.work(secs(2))?;
        assert!(!run.applied(&[shard]).contains(&1));
        let late = Change::Register(run.file(compactor, shard, 0));
        assert!(matches!(run.cluster.answer_of(handle.enqueue(late))?, Err(EnqueueError::NotHolder { .. })));
        let (options, merged) = (ChangeOptions::default(), run.file(compactor, shard, u64::MAX));
        assert!(run.cluster.answer_of(handle.compact("1", vec![merged], Vec::new(), options))?.is_ok());
        for node in run.running() {
            let new = run.file(node, free, 0);
            let registered = run.shard(node, free).register(new, options);
            assert!(run.cluster.answer_of(registered)?.is_ok(), "the other shard has no lease");
        }
        Ok(())
    });
}
