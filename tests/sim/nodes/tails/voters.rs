//! Changes of the voters while a growing file has no writer.

use std::collections::{BTreeMap, BTreeSet};

use ringway::admin::members::MemberRole;
use ringway::growing_rules::{Spread, Term, quorum};
use ringway::{NodeId, ShardId};
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::Rng;

use super::Tails;

impl Tails {
    pub(super) fn leader(&self) -> NodeId {
        self.cluster.leader_of(ShardId(0).group()).expect("a majority runs")
    }

    /// Makes all records durable on three nodes, and ends the writer.
    pub(super) fn closed(&mut self) -> Result<(), Found> {
        let tail = self.appender.take().expect("somebody appends").tail;
        assert!(self.cluster.answer_of(tail.wait_durable(3, secs(5)))?.is_ok());
        Ok(())
    }
}

/// Bytes that only the writer had, and that no majority can have acknowledged, delayed every change of the voters.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_change_of_the_voters_does_not_wait_for_bytes_that_were_never_acknowledged() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut tails, [writer, one, other]) = Tails::written(seed)?;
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
