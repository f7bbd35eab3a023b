//! Placement under faults: pins, moves that cannot advance, and the leaders of the shards' groups.

use ringway::admin::duties::PlanChange;
use ringway::admin::members::TransferLeaderError;
use ringway::cluster::{LeaseKind, LeaseMode, LeaseRule};
use ringway::status::{GroupId, PlacedShard, PlacementReport, ProblemKind};
use ringway::{ChangeOptions, Durability, Nanos, NewSegment, NodeId, ShardId};
use support::seeds::Seeds;

use super::checks::Found;
use super::host::{Shape, three};
use super::placed::{Placed, is_even};
use super::workload::content;
use super::{millis, secs, seeds};
use crate::calls::ShortCalls;

impl Placed {
    /// Waits until the placement is as wanted, as the first running node reports it.
    fn reports(&mut self, limit: Nanos, wanted: impl Fn(&PlacementReport) -> bool) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(limit);
        loop {
            let report = self.report()?;
            if wanted(&report) {
                return Ok(());
            }
            if self.cluster.sim.now() >= end {
                return Err(Found { checker: "placement", what: format!("{report:?}") });
            }
            self.until(millis(250), |_| false)?;
        }
    }

    /// Returns the shards for which any node reports a problem of this kind.
    fn troubled(&self, kind: ProblemKind) -> Vec<u32> {
        let engines = self.cluster.hosts.iter().filter_map(|host| host.engine());
        let problems = engines.flat_map(|engine| engine.problems()).filter(|problem| problem.kind == kind);
        problems.filter_map(|problem| problem.shard).collect()
    }

    fn pin(&mut self, shard: u32, node: NodeId) -> Result<(), Found> {
        let reply = self.engine().admin().pin_shard(ShardId(shard), node, secs(10));
        self.answer(reply).map(|done| done.expect("it is committed"))
    }

    /// Registers a file, and demands that the call succeeds.
    fn put(&mut self, node: NodeId, shard: ShardId, bytes: usize) -> Result<(), Found> {
        let number = self.cluster.sim.now().0;
        self.cluster.seal_bytes(node, shard, format!("at-{number}"), &content(number, bytes), false);
        let handle = self.cluster.host(node).engine().expect("it runs").shard(shard).expect("it exists");
        let options = ChangeOptions { durability: Durability::Landed(2), timeout: secs(5) };
        let done = self.answer(handle.register(NewSegment::at(format!("at-{number}")), options))?;
        done.map(drop).map_err(|error| Found { checker: "calls", what: error.to_string() })
    }

    fn leaders(&self) -> Vec<Option<NodeId>> {
        self.cluster.shards().into_iter().map(|shard| self.cluster.leader_of(shard.group())).collect()
    }

    /// Returns whether these nodes lead all shards, in even numbers.
    pub(super) fn are_even(&self, nodes: &[u64]) -> bool {
        let leaders = self.leaders();
        let led = nodes.iter().map(|node| leaders.iter().filter(|one| **one == Some(NodeId(*node))).count());
        led.clone().sum::<usize>() == leaders.len() && is_even(led)
    }
}

fn says(shard: &PlacedShard, words: &str) -> bool {
    shard.waits_for.as_ref().is_some_and(|why| why.contains(words))
}

/// Shards without a majority held all slots, so no other shard was repaired. They were said to fetch their copies.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_shards_without_a_majority_are_a_problem_and_the_others_are_repaired() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let mut placed = Placed::found(seed, Shape { nodes: 5, shards: 5, ..three() })?;
        placed.change(|change| {
            (change.copies, change.moves, change.replace_after_seconds) = (Some(3), Some(1), Some(3));
        })?;
        let first = placed.evens_out()?;
        placed.write()?;
        let lost: Vec<NodeId> = first[&(seed as u32 % 5)].iter().copied().map(NodeId).take(2).collect();
        placed.pin(seed as u32 % 5, lost[0])?;
        let has_both = |shard: &u32| lost.iter().all(|node| first[shard].contains(&node.0));
        let stuck: Vec<u32> = first.keys().copied().filter(has_both).collect();
        placed.least = 1;
        lost.iter().for_each(|node| placed.cluster.kill(*node, secs(3600)));
        placed.reports(secs(40), |report| {
            report.shards.iter().all(|shard| match stuck.contains(&shard.shard) {
                true => says(shard, "no majority") && shard.replicas.len() == 3,
                false => shard.holders().filter(|node| !lost.contains(node)).count() == 3,
            })
        })?;
        let is_told = |placed: &mut Placed| {
            placed.troubled(ProblemKind::NoMajority) == stuck
                && placed.troubled(ProblemKind::PinWaits).len() == 1
        };
        assert!(placed.until(secs(10), is_told)?);
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_is_a_problem_although_no_living_node_holds_it() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut placed = Placed::found(seed, Shape { shards: 3, ..three() })?;
        placed.change(|change| change.copies = Some(1))?;
        let shard = seed as u32 % 3;
        let holder = NodeId(*placed.settle(1)?[&shard].first().expect("one"));
        placed.cluster.kill(holder, secs(15));
        assert!(placed.until(secs(14), |placed| placed.troubled(ProblemKind::NoMajority) == [shard])?);
        assert!(placed.until(secs(20), |placed| placed.troubled(ProblemKind::NoMajority).is_empty())?);
        Ok(())
    });
}

/// A copy on a full disk held its slot, and its node was said to fetch it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_move_to_a_full_disk_lets_the_next_one_pass_and_goes_on_when_there_is_space() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let shape = Shape { nodes: 4, shards: 2, cores: 1 + (seed % 2) as u16, ..three() };
        let mut placed = Placed::found(seed, shape)?;
        placed.change(|change| (change.copies, change.moves) = (Some(3), Some(1)))?;
        let first = placed.evens_out()?;
        let lacking = |shard: u32| NodeId((1..=4).find(|node| !first[&shard].contains(node)).expect("one"));
        let (full, other) = (lacking(0), lacking(1));
        placed.put(other, ShardId(0), 1 << 20)?;
        placed.cluster.sim.host(full).disk.set_capacity("/data/node", 1);
        placed.pin(0, full)?;
        placed.reports(secs(5), |report| report.shards[0].replicas.len() == 4)?;
        placed.pin(1, other)?;
        placed.reports(secs(40), |report| {
            let waits = format!("the copy on node {full} waits");
            says(&report.shards[0], &waits) && report.nodes_of(ShardId(1)).any(|node| node == other)
        })?;
        placed.cluster.sim.host(full).disk.set_capacity("/data/node", 1 << 40);
        let last = placed.evens_out()?;
        assert!(last[&0].contains(&full.0) && last[&1].contains(&other.0), "{last:?}");
        Ok(())
    });
}

/// One node led six of seven groups.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_leaders_are_spread_without_a_failed_call_and_then_stay() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let mut placed = Placed::found(seed, Shape { shards: 6, cores: 1 + (seed % 2) as u16, ..three() })?;
        if seed % 3 == 2 {
            placed.change(|change| change.copies = Some(2))?;
            placed.settle(2)?;
        }
        let is_written = seed % 3 == 1;
        for round in 0..400 {
            if placed.are_even(&[1, 2, 3]) {
                break;
            }
            if is_written {
                placed.put(NodeId(1 + round % 3), ShardId((round / 3) as u32 % 6), 100)?;
            }
            placed.until(millis(150), |_| false)?;
        }
        let leaders = placed.leaders();
        assert!(placed.are_even(&[1, 2, 3]), "{leaders:?}");
        assert!(!placed.until(secs(30), |placed| placed.leaders() != leaders)?, "the leaders stay");
        let sleeps = |(shard, leader): (u32, &Option<NodeId>)| {
            let shard = leader.and_then(|leader| placed.cluster.shard(leader, ShardId(shard)));
            shard.is_some_and(|shard| shard.group().is_asleep())
        };
        assert!((0..).zip(&leaders).all(sleeps));
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_that_an_operator_chose_stays_and_a_drained_node_gets_no_group() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut placed = Placed::found(seed, Shape { shards: 6, ..three() })?;
        let reply = placed.engine().admin().plan_member(NodeId(3), PlanChange::Drained(true), secs(5));
        assert_eq!(placed.answer(reply)?, Ok(()));
        for group in 1..=5 {
            let mut transfer = || {
                let reply = placed.engine().admin().transfer_leader(GroupId(group), NodeId(2));
                placed.answer(reply)
            };
            // The network loses packets, and may take longer than an election to send one again.
            match transfer()? {
                Err(TransferLeaderError::TimedOut) => assert_eq!(transfer()?, Ok(())),
                first => assert_eq!(first, Ok(())),
            }
        }
        let chosen = [2, 2, 2, 2, 2, 1].map(|node| Some(NodeId(node)));
        placed.until(secs(40), |_| false)?;
        assert_eq!(placed.leaders(), chosen);
        // The choice ends with the leadership.
        placed.cluster.kill(NodeId(2), secs(5));
        assert!(placed.until(secs(90), |placed| placed.are_even(&[1, 2]))?, "{:?}", placed.leaders());
        Ok(())
    });
}

#[test]
fn the_holder_of_the_writer_lease_comes_to_lead_its_shards() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut placed = Placed::found(seed, Shape { shards: seed as u32, ..three() })?;
        let reply = placed.engine().admin().plan_member(NodeId(3), PlanChange::Priority(200), secs(5));
        assert_eq!(placed.answer(reply)?, Ok(()));
        let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
        let reply = placed.engine().admin().set_lease(LeaseKind::Writer, rule, secs(5));
        assert_eq!(placed.answer(reply)?, Ok(()));
        let leads_all = |placed: &mut Placed| placed.are_even(&[3]);
        assert!(!leads_all(&mut placed) && placed.until(secs(45), leads_all)?, "{:?}", placed.leaders());
        Ok(())
    });
}
