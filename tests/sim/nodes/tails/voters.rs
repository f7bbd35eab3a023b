//! Changes of the voters while a growing file has no writer, and the manifest does not list it.

use std::collections::{BTreeMap, BTreeSet};

use ringway::admin::duties::PlanChange;
use ringway::admin::members::{MemberRole, PlacementChange};
use ringway::growing_rules::{Spread, Term, quorum};
use ringway::{Nanos, NodeId, ShardId, TailOptions};
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::host::{ROOT, Shape, three};
use crate::nodes::returning::empty;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::Rng;

use super::{PATH, Tails, UNLISTED};

const BEHIND: &str = "growing_file_behind";

impl Tails {
    pub(super) fn leader(&self) -> NodeId {
        self.cluster.leader_of(ShardId(0).group()).expect("a majority runs")
    }

    /// Returns whether a node votes with its present disk within this time.
    pub(super) fn votes_within(&mut self, node: NodeId, limit: Nanos) -> Result<bool, Found> {
        self.cluster.until(limit, |cluster| {
            let Some(shard) = cluster.shard(node, ShardId(0)) else { return false };
            shard.group().voters().get(&node).is_some_and(|_| shard.group().voters().len() >= 3)
        })
    }

    /// Makes all records durable on three nodes, and ends the writer.
    pub(super) fn closed(&mut self) -> Result<(), Found> {
        let tail = self.appender.take().expect("somebody appends").tail;
        assert!(self.cluster.answer_of(tail.wait_durable(3, secs(5)))?.is_ok());
        Ok(())
    }
}

/// The leader gave an emptied node its vote after 30 seconds although no writer had copied the file to it. Three disks
/// that were replaced one after the other left an empty file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_emptied_node_waits_for_a_file_without_a_writer_until_it_is_opened_or_given_up() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let (mut tails, [writer, one, other]) = Tails::written_at(Some(UNLISTED), seed)?;
        let second = tails.shard(writer).open_tail("second", TailOptions::default());
        let second = tails.cluster.answer_of(second)?.expect("it opens");
        tails.cluster.sim.host(writer).disk.append(&format!("{ROOT}/shard-0000/segments/second"), b"bytes");
        second.advance(5);
        assert_eq!(tails.cluster.answer_of(second.wait_durable(3, secs(2)))?, Ok(3));
        drop(second);
        tails.closed()?;
        empty(&mut tails.cluster, one);
        tails.cluster.go_on(secs(12))?;
        assert!(tails.votes_within(one, secs(1))?, "two of three have every byte");
        empty(&mut tails.cluster, other);
        tails.cluster.go_on(secs(70))?;
        assert!(!tails.votes_within(other, millis(10))?);
        let leader = tails.leader();
        assert!(tails.reports(leader, BEHIND, PATH) && tails.reports(leader, BEHIND, "second"));
        let follower = if leader == writer { one } else { writer };
        for (path, is_known) in [("second", true), ("none", false)] {
            let accepting = tails.shard(follower).admin().accept_tail_loss(path);
            assert_eq!(tails.cluster.answer_of(accepting)?, Ok(is_known));
        }
        assert!(!tails.votes_within(other, secs(3))?, "one file is left");
        assert!(tails.reports(leader, BEHIND, PATH) && !tails.reports(leader, BEHIND, "second"));
        if seed.is_multiple_of(2) {
            let accepting = tails.shard(leader).admin().accept_tail_loss(PATH);
            assert_eq!(tails.cluster.answer_of(accepting)?, Ok(true));
        } else {
            let tail = tails.opened_by(one)?;
            tails.opened(one, tail)?;
        }
        assert!(tails.votes_within(other, secs(5))?);
        assert!(!tails.reports(leader, BEHIND, PATH));
        Ok(())
    });
}

/// Two moves of the shard left a file without a writer on one of three holders.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_move_waits_for_a_file_without_a_writer() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::at_level(Some(UNLISTED), Shape { nodes: 5, ..three() }, seed)?;
        tails.may_open = false;
        tails.readers.clear();
        tails.cluster.go_on(secs(3))?;
        let engine = tails.cluster.host(NodeId(1)).engine().expect("it runs").clone();
        let mut change = PlacementChange::default();
        change.copies = Some(3);
        tails.cluster.answer_of(engine.admin().set_placement(change, secs(10)))?.expect("a majority runs");
        let holders = |tails: &Tails| -> Vec<NodeId> {
            let holds = |node: &NodeId| tails.cluster.shard(*node, ShardId(0)).is_some();
            tails.cluster.nodes().into_iter().filter(holds).collect()
        };
        tails.cluster.go_on(secs(15))?;
        let [first, second, third] = holders(&tails)[..] else { panic!("three holders") };
        tails.taken_over_by(first)?;
        tails.closed()?;
        for (node, time) in [(first, secs(20)), (second, secs(70))] {
            for vacated in [PlanChange::Drained(true), PlanChange::Priority(0)] {
                tails
                    .cluster
                    .answer_of(engine.admin().plan_member(node, vacated, secs(10)))?
                    .expect("a majority runs");
            }
            tails.cluster.go_on(time)?;
        }
        assert!(!holders(&tails).contains(&first) && holders(&tails).contains(&second));
        assert!(tails.reports(tails.leader(), BEHIND, PATH));
        tails.taken_over_by(third)?;
        tails.appender = None;
        tails.cluster.go_on(secs(20))?;
        let now = holders(&tails);
        assert!(now.len() == 3 && !now.contains(&second), "{now:?}");
        tails.cluster.kill(third, secs(60));
        let next = now.into_iter().find(|node| *node != third).expect("three holders");
        let tail = tails.opened_by(next)?;
        tails.opened(next, tail)
    });
}

/// Bytes that only the writer had, and that no majority can have acknowledged, delayed every change of the voters.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_change_of_the_voters_does_not_wait_for_bytes_that_were_never_acknowledged() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut tails, [writer, one, other]) = Tails::written_at(Some(UNLISTED), seed)?;
        tails.cluster.go_on(millis(100))?;
        tails.cluster.sim.partition(&[writer], &[one, other]);
        tails.append();
        let tail = tails.appender.take().expect("somebody appends").tail;
        assert_eq!(tails.cluster.answer_of(tail.wait_durable(1, secs(2)))?, Ok(1));
        tails.cluster.kill(writer, millis(100));
        tails.cluster.go_on(secs(8))?;
        tails.cluster.sim.heal();
        tails.cluster.go_on(secs(8))?;
        let engine = tails.cluster.host(one).engine().expect("it runs").clone();
        let demoted = engine.admin().set_member_role(other, MemberRole::NonVoter, secs(10));
        tails.cluster.answer_of(demoted)?.expect("a majority runs");
        let is_done = tails.cluster.until(secs(5), |cluster| {
            cluster.shard(one, ShardId(0)).is_some_and(|shard| shard.group().voters().len() == 2)
        })?;
        assert!(is_done);
        Ok(())
    });
}

/// Follows one acknowledged append through random changes of the voters that the rule allows.
#[test]
fn every_opening_after_allowed_changes_of_the_voters_finds_an_acknowledged_append() {
    let (reach, mut changes) = (|len| (Term::default(), len), 0);
    for seed in 1..=2000 {
        let mut rng = Rng::new(seed);
        let mut present: BTreeSet<NodeId> = (0..rng.within(1..=5)).map(NodeId).collect();
        let survives_on = rng.coin().then(|| 1 + rng.index(present.len()));
        let needed = |voters: usize| survives_on.unwrap_or(voters).min(voters / 2 + 1);
        let (count, mut copies) = (needed(present.len()) as u64, BTreeMap::new());
        for node in &present {
            copies.insert(*node, reach(if node.0 < count { 2 + rng.below(2) } else { rng.below(4) }));
        }
        for _ in 0..12 {
            let future = &present ^ &BTreeSet::from([NodeId(rng.below(8))]);
            let silent = present.iter().filter(|_| present.len() > 2 && rng.below(4) == 0);
            let unknown: BTreeSet<NodeId> = silent.take(1).copied().collect();
            let mut heard = copies.clone();
            heard.retain(|node, _| !unknown.contains(node));
            let is_known = heard.iter().any(|(node, copy)| present.contains(node) && *copy >= reach(2));
            let spread = Spread { copies: &heard, present: &present, unknown: &unknown, future: &future };
            if future.is_empty() || !is_known || !spread.is_safe() {
                continue;
            }
            (present, changes) = (future, changes + 1);
            copies.retain(|node, _| present.contains(node));
            let lacking = present.len() - copies.values().filter(|copy| **copy >= reach(2)).count();
            assert!(lacking < quorum(present.len(), needed(present.len())), "seed {seed}: {copies:?}");
        }
    }
    assert!(changes > 5000, "{changes}");
}
