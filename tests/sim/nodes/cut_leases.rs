//! Writer leases of shards with sections. Each scene plays the keepers of the directories: it makes their offers, and
//! holds the guards that delay a hand-over.

use std::collections::BTreeMap;

use ringway::admin::duties::{DutyError, LeaseKind, LeaseMode, LeaseRule, PlanChange};
use ringway::admin::members::PlacementChange;
use ringway::cluster::{
    ClusterState, Command, CommandV5, CommandV11, LeaseChange, LeaseCommand, LeaseId, Way,
};
use ringway::internal::OfferedDirectory::{self, Empty, HasFiles, Replica, Unknown};
use ringway::internal::cuts::CutControl;
use ringway::internal::{HandOverDelay, WriterOffer};
use ringway::status::{GroupId, ProblemKind};
use ringway::uring::Errno;
use ringway::{
    ChangeOptions, Durability, Engine, LogIndex, Nanos, NewSegment, NodeId, Reply, Shard, ShardId,
};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, poll, three};
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const WRITER: LeaseKind = LeaseKind::Writer;

struct Scene {
    cluster: Cluster,
    offers: BTreeMap<u64, WriterOffer>,
    /// Guards of the nodes that write.
    guards: BTreeMap<u64, HandOverDelay>,
    /// Whether a writer keeps its guard although it is asked to hand over.
    is_stubborn: bool,
}

impl Scene {
    fn found(seed: u64, nodes: u64, sections: &[u64]) -> Result<Self, Found> {
        let (cores, snapshot_entries) = if seed.is_multiple_of(2) { (2, 16) } else { (1, 1000) };
        let shape = Shape { nodes, shards: 1, cores, snapshot_entries, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        sections.iter().for_each(|node| cluster.host_mut(NodeId(*node)).sections = vec![SHARD]);
        let mut scene =
            Self { cluster, offers: BTreeMap::new(), guards: BTreeMap::new(), is_stubborn: false };
        scene.until("the sections are known", secs(30), |scene| {
            scene.state().sections(SHARD).len() == sections.len()
        })?;
        Ok(scene)
    }

    /// Founds a cluster in which node 2 writes, and the other nodes with a section stand by.
    fn running(seed: u64, nodes: u64, sections: &[u64]) -> Result<Self, Found> {
        let mut scene = Self::found(seed, nodes, sections)?;
        scene.offer(sections, Empty, true);
        scene.offer(&[2], HasFiles, true);
        scene.gets(2, secs(3))?;
        scene.offer(sections, Replica, true);
        Ok(scene)
    }

    fn offer(&mut self, nodes: &[u64], directory: OfferedDirectory, has_runner: bool) {
        self.offers.extend(nodes.iter().map(|node| (*node, WriterOffer { directory, has_runner })));
    }

    fn kill(&mut self, node: u64, rest: Nanos) {
        self.cluster.kill(NodeId(node), rest);
        self.guards.remove(&node);
    }

    fn until(&mut self, what: &str, limit: Nanos, mut holds: impl FnMut(&Self) -> bool) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(limit);
        while !holds(self) {
            if self.cluster.sim.now() > end {
                let (state, problems) =
                    (self.state(), self.engines().flat_map(Engine::problems).collect::<Vec<_>>());
                let facts = (state.lease(LeaseId::writer(SHARD)), state.placements().shards(), problems);
                return Err(Found { checker: "cut_leases", what: format!("not in time: {what}; {facts:?}") });
            }
            for (&node, &offer) in &self.offers {
                let Some(shard) = self.shard(node) else { continue };
                shard.offer_writer(offer);
                let guard =
                    self.guards.remove(&node).or_else(|| shard.writer().map(|_| shard.delay_hand_over()));
                let guard =
                    guard.filter(|guard| shard.writer().is_some() && (self.is_stubborn || !guard.is_asked()));
                self.guards.extend(guard.map(|guard| (node, guard)));
            }
            self.cluster.go_on(millis(50))?;
            assert!(self.writers().len() <= 1);
        }
        Ok(())
    }

    fn gets(&mut self, node: u64, limit: Nanos) -> Result<(), Found> {
        self.until(&format!("node {node} writes"), limit, |scene| scene.writers() == [node])
    }

    /// Checks that the lease keeps its epoch for this long.
    fn stays(&mut self, length: Nanos) -> Result<(), Found> {
        let (epoch, end) = (self.epoch(), self.cluster.sim.now().plus(length));
        self.until("the lease stays", length, |scene| {
            scene.cluster.sim.now() >= end && scene.epoch() == epoch
        })
    }

    fn tells(&mut self, kind: ProblemKind, words: &str) -> Result<(), Found> {
        self.until(words, secs(30), |scene| {
            scene
                .engines()
                .flat_map(Engine::problems)
                .any(|one| one.kind == kind && one.message.contains(words))
        })
    }

    fn ask<T>(
        &mut self,
        ask: impl Fn(&Engine) -> Reply<T, DutyError>,
    ) -> Result<Result<(), DutyError>, Found> {
        let (mut reply, mut answer) = (ask(self.engines().next().expect("one runs")), None);
        self.until("a command is answered", secs(60), |_| {
            answer = poll(&mut reply);
            answer.is_some()
        })?;
        Ok(answer.expect("it has come").map(drop))
    }

    fn hand_over(&mut self, to: u64, within: Nanos) -> Result<Result<(), DutyError>, Found> {
        self.ask(|engine| engine.admin().hand_shard_lease_over(SHARD, WRITER, Some(NodeId(to)), within))
    }

    fn place(&mut self, copies: u32) -> Result<(), Found> {
        let mut change = PlacementChange::default();
        (change.copies, change.replace_after_seconds) = (Some(copies), Some(5));
        assert_eq!(self.ask(|engine| engine.admin().set_placement(change, secs(5)))?, Ok(()));
        self.until("the shard is placed", secs(60), |scene| {
            let replicas = scene.state().placements().shards().get(&SHARD).map_or(0, BTreeMap::len);
            [replicas, scene.owners().len()] == [copies as usize; 2]
        })
    }

    /// Returns whether a node's change is committed.
    fn commits(&mut self, node: u64) -> Result<bool, Found> {
        let number = self.cluster.sim.now().0;
        let path = format!("{node}-{number}");
        self.cluster.seal_bytes(NodeId(node), SHARD, path.clone(), &content(number, 100), false);
        let reply =
            self.shard(node).expect("it runs").register(NewSegment::at(path), ChangeOptions::default());
        Ok(self.cluster.answer_of(reply)?.is_ok())
    }

    fn engines(&self) -> impl Iterator<Item = &Engine> {
        self.cluster.hosts.iter().filter_map(|host| host.engine())
    }

    fn shard(&self, node: u64) -> Option<Shard> {
        self.cluster.host(NodeId(node)).engine()?.shard(SHARD).ok()
    }

    fn state(&self) -> ClusterState {
        self.cluster.state().map(|state| state.borrow().clone()).unwrap_or_default()
    }

    fn epoch(&self) -> u64 {
        self.state().lease(LeaseId::writer(SHARD)).epoch
    }

    fn owners(&self) -> Vec<u64> {
        self.state().owners(SHARD).map(|node| node.0).collect()
    }

    fn writers(&self) -> Vec<u64> {
        let nodes = self.cluster.nodes().into_iter().map(|node| node.0);
        nodes.filter(|node| self.shard(*node).is_some_and(|shard| shard.writer().is_some())).collect()
    }

    fn is_asked(&self, node: u64) -> bool {
        self.guards.get(&node).is_some_and(HandOverDelay::is_asked)
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_first_writer_of_a_directory_has_its_files_and_waits_for_every_holder() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::found(seed, 3, &[1, 2, 3])?;
        scene.offer(&[1], Empty, true);
        scene.offer(&[2], HasFiles, false);
        scene.tells(ProblemKind::LeaseVacant, "silent or not ready: 3")?;
        scene.kill(3, secs(5));
        scene.stays(secs(8))?;
        assert!(scene.writers().is_empty() && !scene.commits(2)?);
        scene.offer(&[3], Empty, true);
        scene.gets(2, millis(600))?;
        scene.stays(secs(12))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_operator_chooses_among_directories_with_files_and_may_choose_an_empty_one() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::found(seed, 4, &[1, 2, 3])?;
        scene.offer(&[1, 2], HasFiles, true);
        scene.offer(&[3], Empty, false);
        scene.tells(ProblemKind::LeaseVacant, "nodes 1, 2 have files")?;
        let unnamed =
            scene.ask(|engine| engine.admin().hand_shard_lease_over(SHARD, WRITER, None, secs(5)))?;
        assert!(unnamed.is_err_and(|why| why.to_string().contains("to node 2")));
        assert!(scene.hand_over(4, secs(5))?.is_err_and(|why| why.to_string().contains("no section")));
        assert_eq!(scene.hand_over(3, secs(5))?, Ok(()));
        scene.gets(3, secs(1))?;
        scene.offer(&[2], Empty, false);
        scene.stays(secs(3))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_lease_of_a_directory_follows_files_and_runners() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::found(seed, 3, &[1, 2, 3])?;
        scene.offer(&[1, 2, 3], Empty, false);
        scene.stays(secs(2))?;
        scene.offer(&[3], Empty, true);
        scene.gets(3, secs(1))?;
        scene.offer(&[2], HasFiles, false);
        scene.stays(secs(2))?;
        scene.offer(&[3], Empty, false);
        scene.gets(2, secs(1))?;
        scene.offer(&[1, 2], Replica, false);
        scene.offer(&[3], Replica, true);
        scene.stays(secs(9))?;
        scene.gets(3, secs(3))?;
        assert_eq!(scene.hand_over(1, secs(5))?, Ok(()));
        scene.stays(secs(12))?;
        scene.offer(&[1], Unknown, true);
        scene.stays(secs(9))?;
        scene.gets(3, secs(3))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_writer_that_stops_gives_way_only_to_a_standby_and_only_an_automatic_lease() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::running(seed, 3, &[1, 2, 3])?;
        let gives_way = |scene: &mut Scene, node| {
            scene.stays(secs(1))?;
            let engine = scene.cluster.host(NodeId(node)).engine().expect("it runs").clone();
            let control = CutControl::new(scene.shard(node).expect("it runs"));
            assert_eq!(scene.ask(|_| control.give_way(&engine, secs(5)))?, Ok(()));
            Ok(scene.state().holder(LeaseId::writer(SHARD)).map(|node| node.0))
        };
        scene.offer(&[1, 2, 3], Replica, false);
        assert_eq!(gives_way(&mut scene, 2)?, Some(2), "no engine could follow");
        scene.offer(&[2, 3], Replica, true);
        assert_eq!(gives_way(&mut scene, 1)?, Some(2), "only the holder gives way");
        assert_eq!(gives_way(&mut scene, 2)?, Some(3));
        let rule = LeaseRule { mode: LeaseMode::Manual, ..LeaseRule::default() };
        assert_eq!(scene.ask(|engine| engine.admin().set_shard_lease(SHARD, WRITER, rule, secs(5)))?, Ok(()));
        assert_eq!(gives_way(&mut scene, 3)?, Some(3), "an operator moves a manual lease");
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_writer_keeps_its_directory_through_placement_a_new_primary_and_a_restart() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::running(seed, 5, &[2, 3, 4, 5])?;
        let (epoch, rule) = (scene.epoch(), LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() });
        scene.place(3)?;
        let owners = scene.owners();
        assert_eq!(owners[0], 2, "the writer has a copy, and the node without a section has none");
        let favourite = NodeId(owners[1]);
        assert_eq!(
            scene.ask(|engine| engine.admin().plan_member(favourite, PlanChange::Priority(200), secs(5)))?,
            Ok(())
        );
        assert_eq!(scene.ask(|engine| engine.admin().set_lease(WRITER, rule, secs(5)))?, Ok(()));
        scene.kill(2, millis(100));
        scene.stays(secs(5))?;
        assert_eq!((scene.writers(), scene.epoch()), (vec![2], epoch));
        scene.kill(2, secs(3600));
        scene.gets(favourite.0, secs(8))?;
        scene.until("the copy is replaced", secs(40), |scene| scene.owners() == [3, 4, 5])?;
        scene.stays(secs(3))?;
        scene.kill(favourite.0, secs(3600));
        scene.until("a third node writes", secs(10), |scene| !scene.writers().is_empty())?;
        assert!(scene.commits(scene.writers()[0])?);
        [2, favourite.0].into_iter().for_each(|node| scene.kill(node, millis(10)));
        scene.stays(secs(12))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_moves_to_the_node_with_the_files_and_to_a_chosen_writer() {
    seeds::campaign(Seeds::all_of(1..=2), |seed| {
        let all = [1, 2, 3, 4, 5];
        let mut scene = Scene::found(seed, 5, &all)?;
        scene.place(if seed % 2 == 0 { 1 } else { 3 })?;
        let lacking = |scene: &Scene| (1..=5).find(|node| scene.state().copy(NodeId(*node), SHARD).is_none());
        let first = lacking(&scene).expect("there are more nodes than copies");
        scene.offer(&all, Empty, true);
        scene.offer(&[first], Unknown, false);
        scene.stays(secs(2))?;
        scene.offer(&[first], HasFiles, false);
        scene.gets(first, secs(20))?;
        scene.offer(&all, Replica, true);
        let second = lacking(&scene).expect("there are more nodes than copies");
        assert_eq!(scene.hand_over(second, secs(30))?, Ok(()));
        scene.gets(second, secs(3))?;
        assert!(scene.commits(second)?);
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_hand_over_waits_for_the_last_cut_through_a_partition_and_a_restart() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::running(seed, 3, &[1, 2, 3])?;
        scene.is_stubborn = true;
        assert_eq!(scene.hand_over(3, secs(1))?, Err(DutyError::HandOverWaits));
        scene.tells(ProblemKind::HandOverWaits, "node 2 has to stop its engine")?;
        assert!(scene.is_asked(2) && scene.commits(2)?);
        // No node counts as silent under this rule, and the tenure ends after 3.2 seconds.
        let rule = LeaseRule { mode: LeaseMode::Automatic, silence_millis: 4000, ..LeaseRule::default() };
        assert_eq!(scene.ask(|engine| engine.admin().set_shard_lease(SHARD, WRITER, rule, secs(5)))?, Ok(()));
        scene.cluster.sim.partition(&[NodeId(2)], &[NodeId(1), NodeId(3)]);
        scene.until("the tenure ends", secs(4), |scene| scene.guards.is_empty())?;
        scene.cluster.sim.heal();
        scene.stays(secs(3))?;
        scene.kill(2, millis(100));
        scene.stays(secs(4))?;
        assert!(scene.is_asked(2) && scene.commits(2)?);
        scene.guards.clear();
        let shard = scene.shard(2).expect("it runs");
        let _too_late = shard.delay_hand_over();
        assert_eq!(shard.writer(), None);
        scene.gets(3, secs(1))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_waiting_hand_over_ends_by_a_command_or_with_the_loss_of_either_node() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::running(seed, 5, &[2, 3, 4])?;
        scene.is_stubborn = true;
        let goes_on = |scene: &Scene| scene.guards.contains_key(&2) && !scene.is_asked(2);
        assert_eq!(scene.hand_over(3, secs(1))?, Err(DutyError::HandOverWaits));
        assert_eq!(scene.hand_over(2, secs(1))?, Ok(()));
        scene.until("the command withdraws it", secs(1), goes_on)?;
        assert_eq!(scene.hand_over(3, secs(1))?, Err(DutyError::HandOverWaits));
        scene.kill(3, secs(3600));
        scene.until("the leader withdraws it", secs(8), goes_on)?;
        assert!(scene.hand_over(3, secs(5))?.is_err_and(|why| why.to_string().contains("does not answer")));
        assert_eq!(
            scene.ask(|engine| engine.admin().plan_member(NodeId(2), PlanChange::Drained(true), secs(5)))?,
            Ok(())
        );
        scene.until("the drain asks", secs(2), |scene| scene.is_asked(2))?;
        let reply =
            scene.engines().next().expect("one runs").admin().transfer_leader(GroupId::CLUSTER, NodeId(2));
        assert_eq!(scene.cluster.answer_of(reply)?, Ok(()));
        scene.kill(2, secs(3600));
        scene.gets(4, secs(10))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_writer_commits_its_last_cut_before_it_leaves_the_cluster() {
    seeds::campaign(Seeds::all_of(1..=2), |seed| {
        let mut scene = Scene::running(seed, 4, &[2, 3])?;
        if seed % 2 == 0 {
            scene.place(3)?;
        }
        scene.is_stubborn = true;
        let _removal = scene.engines().next().expect("one runs").admin().remove_member(NodeId(2), secs(60));
        scene.stays(secs(10))?;
        assert!(scene.is_asked(2) && scene.commits(2)?);
        scene.is_stubborn = false;
        scene.gets(3, secs(2))?;
        scene.until("the node has left", secs(30), |scene| scene.state().sections(SHARD) == [NodeId(3)])
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_only_node_with_a_section_keeps_the_lease_until_it_starts_without_the_section() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::running(seed, 4, &[2])?;
        let epoch = scene.epoch();
        scene.place(3)?;
        scene.kill(2, secs(3600));
        scene.tells(ProblemKind::LeaseVacant, "section do not answer: 2")?;
        scene.until("the copy is replaced", secs(30), |scene| scene.owners() == [1, 3, 4])?;
        assert!(!scene.commits(1)?);
        scene.kill(2, millis(10));
        scene.gets(2, secs(40))?;
        assert_eq!(scene.epoch(), epoch);
        let off = scene
            .ask(|engine| engine.admin().set_shard_lease(SHARD, WRITER, LeaseRule::default(), secs(5)))?;
        assert!(off.is_err_and(|why| why.to_string().contains("stays on")));
        scene.cluster.host_mut(NodeId(2)).sections.clear();
        scene.kill(2, millis(10));
        scene.until("the lease is off", secs(10), |scene| !scene.state().duties().has_leases())?;
        scene.stays(secs(5))?;
        assert!(scene.commits(scene.owners()[0])? && scene.commits(scene.owners()[1])?);
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_wait_for_a_majority_of_copies_counts_the_voters_after_a_move() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::running(seed, 3, &[2])?;
        let refusal = || Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Write).path("staging").times(u64::MAX);
        [1, 3].into_iter().for_each(|node| _ = scene.cluster.sim.fault(NodeId(node), refusal()));
        scene.cluster.seal_bytes(NodeId(2), SHARD, "piece".to_owned(), &content(1, 100_000), false);
        let options = ChangeOptions::durable(Durability::LandedQuorum).within(secs(600));
        let mut reply = scene.shard(2).expect("it runs").register(NewSegment::at("piece"), options);
        scene.stays(secs(1))?;
        assert!(poll(&mut reply).is_none());
        scene.place(1)?;
        scene.until("the wait ends", secs(2), |_| {
            poll(&mut reply).is_some_and(|done| done.is_ok_and(|done| done.reached))
        })
    });
}

/// A shard ignores a fence that is not higher, so each change of the holder has to raise the epoch.
#[test]
fn any_commands_keep_the_lease_with_the_sections_and_the_rule_of_an_operator_and_snapshots_read_back() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (scene, lease) = (Scene::found(seed, 4, &[1])?, LeaseId::writer(SHARD));
        let (mut state, mut set, draw) =
            (scene.state(), LeaseMode::Off, |below| scene.cluster.sim.draw(below));
        for step in 1..=2000 {
            let (before, index, node) =
                (*state.lease(lease), LogIndex(state.applied().0 + 1), NodeId(1 + draw(5)));
            let mode = [LeaseMode::Off, LeaseMode::Manual, LeaseMode::Automatic][draw(3) as usize];
            let rule = LeaseRule { mode, ..LeaseRule::default() };
            let change = |way| {
                CommandV11::Leases(LeaseCommand::Change(vec![LeaseChange {
                    lease,
                    to: node,
                    seen: before.epoch,
                    way,
                }]))
                .encode()
            };
            match draw(8) {
                _ if step % 500 == 0 => {
                    state.apply(index, &Command::RemoveNode { node, seen: state.applied() }.encode())
                }
                0 => state.apply_v5(index, &CommandV5::SetLease { lease: WRITER, rule }.encode()),
                1 => {
                    set = mode;
                    state.apply_v11(
                        index,
                        &CommandV11::Leases(LeaseCommand::SetRule { kind: WRITER, shard: SHARD, rule })
                            .encode(),
                    )
                }
                2 => state.apply_v11(index, &change(Way::HandOver { is_chosen: draw(2) == 0 })),
                3 | 4 => state.apply_v11(index, &change(Way::Grant { by_silence: draw(2) == 0 })),
                _ => {
                    let shards = (0..draw(3)).map(|_| ShardId(draw(2) as u32)).collect();
                    state.apply_v11(index, &CommandV11::Sections { node, shards }.encode())
                }
            };
            let (now, sections) = (state.lease(lease), state.sections(SHARD));
            assert!(now.epoch > before.epoch || (now.epoch, now.holder) == (before.epoch, before.holder));
            assert!(
                sections.is_empty() || state.holder(lease).is_none_or(|holder| sections.contains(&holder))
            );
            let unset = if sections.is_empty() {
                state.duties().lease(WRITER).rule.mode
            } else {
                LeaseMode::Automatic
            };
            assert_eq!(now.rule.mode, if set == LeaseMode::Off { unset } else { set });
            assert_eq!(ClusterState::install(&state.snapshot()).as_ref(), Ok(&state));
        }
        Ok(())
    });
}

/// The asked node still backed off from its failed dials, and said that the next writer does not answer.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_has_just_returned_takes_a_hand_over() {
    use super::broken::with;
    use ringway::broken::Broken;

    let is_taken = |seed| -> Result<bool, Found> {
        let mut scene = Scene::running(seed, 3, &[1, 2, 3])?;
        scene.kill(3, secs(20).plus(millis(seed * 250)));
        scene.until("node 3 is back", secs(40), |scene| scene.shard(3).is_some())?;
        Ok(scene.hand_over(3, secs(20))?.is_ok())
    };
    seeds::campaign(Seeds::one_of(1..=8), |seed| is_taken(seed).map(|is_taken| assert!(is_taken)));
    assert!((1..=8).any(|seed| with(Broken::BackOffTakenForSilence, || is_taken(seed)) == Ok(false)));
}
