//! Dates of entries, ages of keys and times for restores, on hosts whose clocks are wrong or jump. Each scene also runs
//! with the injected faults that it has to find.

use ringway::broken::Broken;
use ringway::internal::buckets::{Cutoff, LogClock, Stamp, old_versions};
use ringway::status::{ProblemKind, UnixNanos};
use ringway::{Nanos, NodeId, ShardId};
use support::chance::Chance;
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::broken::found_by;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::object_reads::handle;
use super::tails::found;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const FIRST: NodeId = NodeId(1);
const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 86_400 * SECOND;
const ERRORS: [i64; 7] = [-400 * DAY, -2 * DAY, -20 * SECOND, SECOND / 200, 20 * SECOND, 2 * DAY, 400 * DAY];

/// Cluster, and the puts of a client whose clock is right.
struct Scene {
    cluster: Cluster,
    puts: Vec<Put>,
    /// Running time that all hosts have skipped.
    skipped: u64,
}

#[derive(Clone, Copy, Debug)]
struct Put {
    /// Entry with its date.
    stamp: Stamp,
    /// Times that the client has read a moment before the call, and right after the answer.
    before: u64,
    after: u64,
}

impl Scene {
    fn new(seed: u64, nodes: u64) -> Self {
        let shape = Shape { nodes, snapshot_entries: 16, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        Self { cluster, puts: Vec::new(), skipped: 0 }
    }

    fn await_founding(&mut self) -> Result<(), Found> {
        assert!(self.cluster.until(secs(40), |cluster| cluster.is_founded())?);
        Ok(())
    }

    fn set_error(&self, node: NodeId, error: i64) {
        self.cluster.sim.host(node).wall = error + self.skipped.cast_signed();
    }

    /// Lets time pass on both clocks of each host, without simulating it.
    fn skip(&mut self, time: Nanos) -> Result<(), Found> {
        self.skipped += time.0;
        for node in self.cluster.nodes() {
            let mut host = self.cluster.sim.host(node);
            host.clock += time.0;
            host.wall += time.0.cast_signed();
        }
        self.cluster.go_on(secs(1))
    }

    fn restart(&mut self, node: NodeId) -> Result<(), Found> {
        self.cluster.kill(node, millis(100));
        let is_open = |cluster: &mut Cluster| {
            cluster.host(node).engine().is_some() && cluster.shard(node, SHARD).is_some()
        };
        self.cluster.go_on(millis(100))?;
        assert!(self.cluster.until(secs(20), is_open)?);
        Ok(())
    }

    fn lead(&mut self, to: NodeId) -> Result<(), Found> {
        for _ in 0..20 {
            if self.cluster.leader_of(SHARD.group()) == Some(to) {
                return Ok(());
            }
            let admin = self.cluster.host(to).engine().expect("it runs").admin();
            let handed = admin.transfer_leader(SHARD.group(), to);
            let _repeated = self.cluster.answer_of(handed)?;
            self.cluster.go_on(millis(200))?;
        }
        panic!("node {to} does not get the lead");
    }

    fn put(&mut self, node: NodeId) -> Result<Put, Found> {
        let key = format!("key-{:02}", self.puts.len());
        let before = self.true_time();
        // A node whose own clock is wrong knows the time less the delay of one message.
        self.cluster.go_on(millis(200))?;
        let shard = handle(&self.cluster, node);
        let committed = self.cluster.answer_of(shard.put(&key, "bytes"))?.expect("a majority runs");
        let after = self.true_time();
        let time = self.cluster.answer_of(shard.get(&key))?.expect("it exists").info().sealed_at.0;
        let put = Put { stamp: Stamp { index: committed.index.0, time }, before, after };
        self.puts.push(put);
        Ok(put)
    }

    /// Puts a key, and checks that it has the true time.
    fn put_in_time(&mut self, node: NodeId) -> Result<(), Found> {
        let put = self.put(node)?;
        let is_right = (put.before..=put.after).contains(&put.stamp.time);
        is_right.then_some(()).ok_or_else(|| found("dates", format!("through node {node}: {put:?}")))
    }

    /// Checks that a restore to a time after a put has it, and that one to a time before it does not.
    fn check_restores(&self, node: NodeId) -> Result<(), Found> {
        let clock = self.clock(node);
        for put in &self.puts {
            let has_put = |time| Vec::from_iter(clock.moments(time).iter().map(|at| at.follows(put.stamp)));
            if has_put(put.before) != [false] || has_put(put.after + millis(50).0) != [true] {
                return Err(found("restores", format!("{put:?} is misplaced by {clock:?}")));
            }
        }
        Ok(())
    }

    /// Checks that of the places of a time, the last one is that at which a sole node's fallen clock has shown it.
    fn check_restores_by_fallen_clock(&self, fall: Nanos) -> Result<(), Found> {
        let clock = self.clock(FIRST);
        for put in &self.puts {
            let has_put = |time| clock.moments(time - fall.0).last().is_some_and(|at| at.follows(put.stamp));
            if has_put(put.before) || !has_put(put.after + millis(50).0) {
                return Err(found("restores", format!("{put:?} is misplaced by {clock:?}")));
            }
        }
        Ok(())
    }

    /// Returns the number of keys that have an age, as the expiry of a sole node finds them.
    fn old_keys(&mut self, age: Nanos) -> Result<usize, Found> {
        let present = self.cluster.sim.world().wall(FIRST);
        let cutoff = Cutoff { present, until: UnixNanos(present.0 - age.0) };
        let shard = handle(&self.cluster, FIRST);
        let page = old_versions(&shard, "key-".to_owned(), "key-".to_owned(), cutoff);
        Ok(self.cluster.answer_of(page)?.expect("the shard runs").found.len())
    }

    fn check_young(&mut self) -> Result<(), Found> {
        let old = self.old_keys(secs(86_400))?;
        (old == 0).then_some(()).ok_or_else(|| found("ages", format!("{old} new keys are a day old")))
    }

    fn true_time(&self) -> u64 {
        self.cluster.sim.world().wall(NodeId(0)).0 + self.skipped
    }

    fn clock(&self, node: NodeId) -> LogClock {
        let machine = self.cluster.shard(node, SHARD).expect("it runs").group().machine();
        machine.borrow().clock().expect("the log is dated").clone()
    }

    /// Returns the nodes that report their clock.
    fn complaining(&self) -> Vec<NodeId> {
        let problems = |node| self.cluster.host(node).engine().expect("it runs").problems();
        let nodes = self.cluster.nodes().into_iter();
        nodes.filter(|node| problems(*node).iter().any(|one| one.kind == ProblemKind::ClockDiffers)).collect()
    }
}

/// Regression test: a leader dated entries by its own clock. A slow one expired fresh keys, and blocked restores for
/// days. The time of a fast one stuck to its keys.
#[test]
fn one_wrong_clock_of_three_changes_no_date_and_no_restore_whoever_leads() {
    let scene = |seed| {
        let mut chance = Chance(seed);
        let mut scene = Scene::new(seed, 3);
        let wrong = NodeId(1 + seed % 3);
        scene.set_error(wrong, chance.one_of(&ERRORS));
        scene.await_founding()?;
        for round in 0..6 {
            if round == 3 {
                scene.restart(wrong)?;
            }
            scene.lead(if round % 2 == 1 { wrong } else { NodeId(1 + chance.u64() % 3) })?;
            scene.put_in_time(wrong)?;
            scene.set_error(wrong, chance.one_of(&ERRORS));
            scene.put_in_time(NodeId(1 + chance.u64() % 3))?;
        }
        scene.set_error(wrong, DAY);
        scene.cluster.go_on(secs(3))?;
        assert_eq!(scene.complaining(), [wrong]);
        scene.check_restores(wrong)
    };
    seeds::campaign(Seeds::two_of(1..=24), scene);
    found_by("dates", Broken::OwnClockTrusted, 1, scene);
}

#[test]
fn the_first_entry_of_a_cluster_waits_for_the_voter_that_decides_between_two_clocks() {
    let scene = |seed| {
        let mut scene = Scene::new(seed, 3);
        scene.set_error(FIRST, 400 * DAY);
        for node in [FIRST, NodeId(2)] {
            scene.cluster.sim.link(node, NodeId(3)).latency = millis(300);
        }
        let has_level = |cluster: &mut Cluster| {
            let shard = cluster.shard(FIRST, SHARD);
            shard.is_some() && cluster.state().is_some_and(|state| state.borrow().has_new_formats())
        };
        assert!(scene.cluster.until(secs(40), has_level)?);
        scene.put_in_time(FIRST)
    };
    seeds::campaign(Seeds::one_of(1..=8), scene);
    found_by("dates", Broken::ReadingsNotAwaited, 1, scene);
}

#[test]
fn of_two_clocks_the_one_that_jumps_dates_nothing_even_after_both_nodes_have_restarted() {
    seeds::campaign(Seeds::two_of(1..=16), |seed| {
        let mut scene = Scene::new(seed, 2);
        let wrong = NodeId(1 + seed / 2 % 2);
        scene.await_founding()?;
        scene.lead(wrong)?;
        scene.put_in_time(wrong)?;
        scene.set_error(wrong, if seed % 2 == 0 { 30 * DAY } else { -30 * DAY });
        scene.put_in_time(wrong)?;
        scene.cluster.go_on(secs(3))?;
        assert_eq!(scene.complaining(), [wrong]);
        // No node remembers the time on which they have agreed.
        scene.cluster.nodes().into_iter().try_for_each(|node| scene.restart(node))?;
        scene.cluster.go_on(secs(3))?;
        scene.lead(wrong)?;
        scene.put_in_time(wrong)?;
        assert_eq!(scene.complaining(), scene.cluster.nodes());
        scene.check_restores(wrong)
    });
}

#[test]
fn a_sole_clock_that_jumps_ahead_and_comes_back_ages_no_key_and_every_time_stays_restorable() {
    let scene = |seed| {
        let mut scene = Scene::new(seed, 1);
        scene.await_founding()?;
        scene.put_in_time(FIRST)?;
        scene.cluster.go_on(secs(5))?;
        scene.set_error(FIRST, 400 * DAY);
        if seed % 2 == 0 {
            scene.restart(FIRST)?;
        }
        scene.check_young()?;
        // The snapshots of these entries have the jump.
        for _ in 0..20 {
            scene.put(FIRST)?;
        }
        scene.restart(FIRST)?;
        scene.put(FIRST)?;
        scene.check_young()?;
        scene.set_error(FIRST, 0);
        scene.check_young()?;
        scene.put(FIRST)?;
        scene.check_restores(FIRST)?;
        scene.put_in_time(FIRST)?;
        scene.check_young()?;
        scene.skip(secs(86_401))?;
        assert_eq!(scene.old_keys(secs(86_400))?, scene.puts.len(), "no key keeps a date of the future");
        Ok(())
    };
    seeds::campaign(Seeds::two_of(1..=8), scene);
    found_by("ages", Broken::JumpsAge, 1, scene);
    found_by("restores", Broken::ReturnUnnoticed, 1, scene);
}

#[test]
fn the_log_follows_a_sole_clock_back_only_after_an_hour_and_then_names_both_places_of_a_time() {
    let scene = |seed| {
        let mut scene = Scene::new(seed, 1);
        scene.await_founding()?;
        scene.put_in_time(FIRST)?;
        scene.skip(secs(3 * 3600))?;
        let first = scene.put(FIRST)?;
        for error in [-30 * DAY, 0, -2 * 3600 * SECOND] {
            scene.set_error(FIRST, error);
            scene.put_in_time(FIRST)?;
            scene.check_young()?;
        }
        scene.skip(secs(3590))?;
        scene.put_in_time(FIRST)?;
        scene.check_restores(FIRST)?;
        scene.skip(secs(10))?;
        scene.put(FIRST)?;
        scene.check_restores_by_fallen_clock(secs(2 * 3600))?;
        scene.skip(secs(3500))?;
        let second = scene.put(FIRST)?;
        let moments = scene.clock(FIRST).moments(second.stamp.time);
        let [earlier, later] = moments[..] else { panic!("{moments:?}") };
        assert!(!earlier.follows(first.stamp) && later.follows(second.stamp), "{moments:?}");
        // Once the clock is right again, the misdated entries count at their true time.
        scene.set_error(FIRST, 0);
        scene.put_in_time(FIRST)?;
        scene.check_young()?;
        scene.check_restores(FIRST)
    };
    seeds::campaign(Seeds::one_of(1..=4), scene);
    found_by("dates", Broken::FallFollowed, 1, scene);
    found_by("restores", Broken::FallenClocksIgnored, 1, scene);
}
