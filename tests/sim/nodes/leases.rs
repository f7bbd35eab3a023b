//! Failovers and hand-overs of the writer lease in simulation. An engine writes only while its node holds the lease,
//! and names each file after the epoch that it knew. So the epochs of the files in a shard's log must never fall.

use std::collections::BTreeMap;

use ringway::admin::duties::{DutyError, LeaseKind, LeaseMode, LeaseRule};
use ringway::status::GroupId;
use ringway::{ChangeError, ChangeOptions, Committed, Durability, Nanos, NewSegment, NodeId, Reply, ShardId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::SimOptions;

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, poll, three};
use super::workload::content;
use super::{millis, secs, seeds};

/// Longest time from the end of a primary to the next accepted write, with the default settings.
const FAILOVER_MAX: Nanos = secs(3);
/// Longest time for the same after any fault.
const WRITES_WITHIN: Nanos = secs(10);
/// Most changes that the engine of one node has outstanding.
const OUTSTANDING_MAX: usize = 3;

/// Cluster whose engines write under the writer lease.
pub(super) struct Leases {
    pub(super) cluster: Cluster,
    outstanding: Vec<(NodeId, Reply<Committed, ChangeError>)>,
    next: u64,
    accepted: u64,
    /// Number of refused changes, by the text of the error.
    pub(super) refused: BTreeMap<String, u64>,
}

impl Leases {
    fn begin(seed: u64) -> Result<Self, Found> {
        let shape = Shape {
            nodes: if seed.is_multiple_of(3) { 5 } else { 3 },
            shards: 1 + u32::from(seed.is_multiple_of(2)),
            cores: 1 + u16::from(seed.is_multiple_of(5)),
            snapshot_entries: if seed.is_multiple_of(4) { 30 } else { 1000 },
            ..three()
        };
        Self::of(Cluster::new(seed, SimOptions::default(), shape))
    }

    /// Founds the cluster, and switches the lease on.
    pub(super) fn of(mut cluster: Cluster) -> Result<Self, Found> {
        cluster.working = false;
        cluster.until(secs(20), |cluster| cluster.is_founded())?;
        let (outstanding, refused) = (Vec::new(), BTreeMap::new());
        let mut this = Self { cluster, outstanding, next: 0, accepted: 0, refused };
        this.asked("the lease is on", |engine| {
            let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
            engine.admin().set_lease(LeaseKind::Writer, rule, secs(5))
        })?;
        this.takes_writes(WRITES_WITHIN, "the lease was switched on")?;
        Ok(this)
    }

    /// Repeats a request to some node until it succeeds.
    fn asked(
        &mut self,
        what: &'static str,
        ask: impl Fn(&ringway::Engine) -> Reply<(), DutyError>,
    ) -> Result<(), Found> {
        for _ in 0..100 {
            let engine = self.cluster.hosts.iter().find_map(|host| host.engine());
            if let Some(mut reply) = engine.map(&ask) {
                let mut answer = None;
                self.cluster.until(secs(6), |_| {
                    answer = poll(&mut reply);
                    answer.is_some()
                })?;
                if matches!(answer, Some(Ok(()))) {
                    return Ok(());
                }
            }
            self.work(millis(100))?;
        }
        Err(Found { checker: "answers", what: format!("nobody has seen to it that {what}") })
    }

    /// Returns the nodes whose engines take their node for the primary writer, with the epoch.
    pub(super) fn primaries(&self) -> Vec<(NodeId, u64)> {
        let held = |host: &super::host::Host| Some((host.node, host.engine()?.primary_writer()?));
        self.cluster.hosts.iter().filter_map(held).collect()
    }

    fn write(&mut self, node: NodeId, epoch: u64) {
        self.next += 1;
        let shard = ShardId(self.cluster.sim.draw(u64::from(self.cluster.shape.shards)) as u32);
        let path = format!("epoch-{epoch}/{}", self.next);
        let bytes = content(self.next, 9 + self.cluster.sim.draw(5000) as usize);
        self.cluster.seal_bytes(node, shard, path.clone(), &bytes, false);
        let options = ChangeOptions { durability: Durability::Committed, timeout: secs(8) };
        let engine = self.cluster.host(node).engine().expect("it runs");
        let reply = engine.shard(shard).expect("it is there").register(NewSegment::at(path), options);
        self.outstanding.push((node, reply));
    }

    /// Lets the engines write for this long.
    pub(super) fn work(&mut self, length: Nanos) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(length);
        while self.cluster.sim.now() < end {
            for (node, epoch) in self.primaries() {
                let busy = self.outstanding.iter().filter(|(of, _)| *of == node).count();
                if busy < OUTSTANDING_MAX && self.cluster.sim.draw(4) == 0 {
                    self.write(node, epoch);
                }
            }
            self.cluster.go_on(millis(10))?;
            for (node, mut reply) in std::mem::take(&mut self.outstanding) {
                match poll(&mut reply) {
                    None => self.outstanding.push((node, reply)),
                    Some(Ok(_)) => self.accepted += 1,
                    Some(Err(error)) => *self.refused.entry(error.to_string()).or_default() += 1,
                }
            }
        }
        check_epochs(&self.cluster)
    }

    /// Waits until a write is accepted that was begun from now on, and returns the time that it took.
    pub(super) fn takes_writes(&mut self, within: Nanos, after: &str) -> Result<Nanos, Found> {
        let begun = self.cluster.sim.now();
        let first = self.next;
        let is_new = |leases: &Self| {
            let checks = leases.cluster.checks.borrow();
            let paths = checks.log.values().flatten().filter_map(|fact| fact.path.rsplit('/').next());
            paths.filter_map(|number| number.parse::<u64>().ok()).any(|number| number > first)
        };
        while !is_new(self) {
            if self.cluster.sim.now().since(begun) > within {
                let what = format!("no write is accepted after {after}; {:?}", self.primaries());
                return Err(Found { checker: "writes_resume", what });
            }
            self.work(millis(20))?;
        }
        Ok(self.cluster.sim.now().since(begun))
    }
}

/// Checks that the epochs of the files never fall in any shard's log.
pub(super) fn check_epochs(cluster: &Cluster) -> Result<(), Found> {
    let checks = cluster.checks.borrow();
    let mut latest: BTreeMap<GroupId, u64> = BTreeMap::new();
    for ((group, index), facts) in &checks.log {
        for fact in facts.iter().filter(|fact| fact.content.is_some()) {
            let epoch = fact.path.strip_prefix("epoch-").and_then(|rest| rest.split_once('/'));
            let Some(epoch) = epoch.and_then(|(epoch, _)| epoch.parse::<u64>().ok()) else { continue };
            let before = latest.insert(*group, epoch).unwrap_or(0);
            if epoch < before {
                let what = format!("group {group} has a write of epoch {epoch} at {index}, after {before}");
                return Err(Found { checker: "one_epoch", what });
            }
        }
    }
    Ok(())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_killed_primary_has_a_successor_that_writes_within_three_seconds() {
    let longest = std::cell::Cell::new(Nanos(0));
    seeds::campaign(Seeds::two_of(1..=24), |seed| {
        let mut leases = Leases::begin(seed)?;
        leases.work(secs(2))?;
        let (primary, before) = leases.primaries()[0];
        leases.cluster.kill(primary, secs(60));
        leases.outstanding.retain(|(node, _)| *node != primary);
        let took = leases.takes_writes(FAILOVER_MAX, "the primary was killed")?;
        assert!(leases.primaries()[0].1 > before, "seed {seed}");
        longest.set(longest.get().max(took));
        Ok(())
    });
    eprintln!("the longest failover took {} ms", longest.get().0 / Nanos::MILLISECOND.0);
}

/// The new leader asked all members before it granted the lease. Its time limit did not cover the dial.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_primary_that_stays_without_power_does_not_delay_its_successor() {
    seeds::campaign(Seeds::two_of(1..=6), |seed| {
        let mut leases = Leases::begin(seed)?;
        let primary = leases.primaries()[0].0;
        for node in leases.cluster.nodes() {
            leases.cluster.power_cut(node, if node == primary { secs(60) } else { millis(100) });
        }
        leases.outstanding.clear();
        leases.takes_writes(secs(6), "the power is back").map(drop)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_switchover_by_hand_refuses_no_write() {
    seeds::campaign(Seeds::two_of(1..=12), |seed| {
        let mut leases = Leases::begin(seed)?;
        leases.work(secs(1))?;
        leases.refused.clear();
        for _ in 0..4 {
            let (primary, before) = leases.primaries()[0];
            let engine = leases.cluster.host(primary).engine().expect("it runs");
            let mut reply = engine.admin().hand_lease_over(LeaseKind::Writer, None, secs(5));
            let mut answer = None;
            while answer.is_none() {
                leases.work(millis(10))?;
                answer = poll(&mut reply);
            }
            assert_eq!(answer, Some(Ok(())), "seed {seed}");
            leases.takes_writes(secs(1), "the switchover")?;
            let (now, epoch) = leases.primaries()[0];
            assert!(now != primary && epoch == before + 1, "seed {seed}");
        }
        leases.work(secs(1))?;
        assert_eq!(leases.refused, BTreeMap::new(), "seed {seed}");
        Ok(())
    });
}
