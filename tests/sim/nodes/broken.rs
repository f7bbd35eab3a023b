//! Products that are broken on purpose. Each fault has to be found within a few seeds, by the checker that exists for
//! it.

use std::panic::catch_unwind;

use ringway::broken::{self, Broken};
use ringway::raft::GroupRole;
use ringway::{ChangeOptions, Durability, NodeId, ShardId};
use support::seeds::{Seeds, search};

use crate::simulator::{Chance, Loss, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::ledger::{Task, Wish};
use super::seeds;
use super::workload::content;
use super::{millis, secs};

/// Number of seeds within which a broken product has to be found.
pub const SEEDS: u64 = 60;

/// Runs `run` with a product that is broken in this way.
pub fn with<T>(broken: Broken, run: impl FnOnce() -> T) -> T {
    /// Guard that repairs the product when it is dropped, even after a panic.
    struct Mend;
    impl Drop for Mend {
        fn drop(&mut self) {
            broken::set(None);
        }
    }
    let _mend = Mend;
    broken::set(Some(broken));
    run()
}

/// Returns a seed of a scene with which this checker finds the fault, and the checker's report.
pub fn found_by(
    checker: &str,
    broken: Broken,
    recorded: u64,
    scene: impl Fn(u64) -> Result<(), Found>,
) -> (u64, String) {
    let attempt = |seed| scene(seed).err().filter(|found| found.checker == checker);
    let (seed, found) = with(broken, || search(&format!("{broken:?}"), recorded, 1..=SEEDS, attempt));
    eprintln!("{checker}: {}", found.what);
    (seed, found.what)
}

/// Corrupts some of the bytes that the origin sends.
fn corrupted(seed: u64) -> Result<(), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    let origin = NodeId(1 + seed % 3);
    for node in cluster.nodes() {
        cluster.sim.link(origin, node).corruption = Chance::percent(5);
    }
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(20) };
    let files = (0..6).map(|number| (format!("s-{number}"), content(number, 60_000).to_vec()));
    cluster.ask(origin, ShardId(0), files.collect(), options);
    cluster.go_on(millis(500))?;
    for node in cluster.nodes() {
        cluster.sim.link(origin, node).corruption = Chance::percent(0);
    }
    cluster.settle()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_no_unverified_byte_finds_chunks_that_were_not_hashed() {
    seeds::campaign(Seeds::one_of(1..=4), corrupted);
    found_by("no_unverified_byte", Broken::ChunksUnverified, 1, corrupted);
}

/// Breaks connections while segments of several chunks are transferred.
fn cut_off(seed: u64) -> Result<(), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(20) };
    let files = (0..3).map(|number| (format!("s-{number}"), content(number, 6 << 20).to_vec()));
    cluster.ask(NodeId(1), ShardId(0), files.collect(), options);
    for _ in 0..10 {
        let rest = millis(5 + cluster.sim.draw(20));
        cluster.go_on(rest)?;
        for other in [2, 3] {
            cluster.sim.cut(NodeId(1), NodeId(other));
        }
    }
    cluster.settle()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_fetched_once_finds_an_attempt_that_begins_anew() {
    seeds::campaign(Seeds::one_of(1..=8), cut_off);
    found_by("fetched_once", Broken::ProgressForgotten, 1, cut_off);
}

/// Five nodes lose their leader again and again, so that several nodes become candidates at the same time.
fn elections(seed: u64) -> Result<(), Found> {
    let five = Shape { nodes: 5, ..three() };
    let mut cluster = Cluster::new(seed, SimOptions::default(), five);
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    for _ in 0..30 {
        for node in cluster.nodes() {
            cluster.kill(node, millis(1));
        }
        cluster.go_on(millis(1200))?;
    }
    Ok(())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_one_leader_finds_a_vote_that_is_given_twice_in_a_term() {
    seeds::campaign(Seeds::one_of(1..=1), elections);
    let (seed, what) = found_by("one_leader", Broken::VoteGrantedTwice, 1, elections);
    assert!(what.contains("leads and so does"), "seed {seed}: {what}");
}

/// Cuts the power of all nodes after an acknowledgement. All unsynced data is lost.
fn darkness(seed: u64) -> Result<(), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    for _ in 0..4 {
        let before = cluster.ledger.acknowledged;
        cluster.until(secs(20), |cluster| cluster.ledger.acknowledged > before)?;
        for node in cluster.nodes() {
            cluster.power_cut_with(node, Loss::All, millis(10));
        }
    }
    cluster.settle()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_no_lost_commit_finds_a_log_that_acknowledges_before_its_flush() {
    seeds::campaign(Seeds::one_of(1..=4), darkness);
    found_by("no_lost_commit", Broken::EntriesUnflushed, 4, darkness);
}

/// Cuts a follower's power after an acknowledgement. The leader then remembers more of the follower's log than the
/// follower's disk has.
fn forgetful_follower(seed: u64) -> Result<(), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    for round in 0..6 {
        let before = cluster.ledger.acknowledged;
        cluster.until(secs(20), |cluster| cluster.ledger.acknowledged > before)?;
        cluster.power_cut_with(NodeId(1 + round % 3), Loss::All, millis(10));
    }
    cluster.settle()
}

/// A panic in one simulated core ends its own run only. Later runs in the same process are not affected.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_core_that_panics_ends_its_run_and_no_other() {
    forgetful_follower(1).expect("a sound follower forgets nothing");
    // openraft's leader panics at a follower that has forgotten entries.
    with(Broken::EntriesUnflushed, || {
        let panics = |seed| catch_unwind(|| forgetful_follower(seed)).is_err().then_some(());
        search("a panic of the leader", 2, 1..=12, panics)
    });
    forgetful_follower(2).expect("what comes after a panic runs as ever");
}

/// Registers many small segments in one batch. Returns the highest number of concurrent fetches.
fn burst(seed: u64) -> Result<u64, Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    // Nodes that have not caught up yet have a lower bound.
    cluster.go_on(secs(1))?;
    let (node, shard) = (NodeId(2), ShardId(0));
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(20) };
    let files = (0..400_u64).map(|number| (format!("burst/{number}"), number.to_le_bytes().to_vec()));
    cluster.ask(node, shard, files.collect(), options);
    cluster.settle()?;
    let peak = cluster.checks.borrow().bounds.peak("fetches of a shard");
    Ok(peak)
}

/// This product starts as many fetches at a time as there are missing segments.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_bounded_finds_an_unlimited_number_of_fetches() {
    let peak = burst(1).expect("a sound product stays within its bounds");
    assert!(peak > 200, "only {peak} fetches at a time: the bound is not near");
    let found = with(Broken::FetchesUnbounded, || burst(1)).expect_err("it is unbounded");
    assert_eq!(found.checker, "bounded", "{}", found.what);
}

/// Returns the three nodes, with the leader of the first shard first.
pub fn leader_first(cluster: &Cluster) -> [NodeId; 3] {
    let leads = |node: &NodeId| {
        let shard = cluster.shard(*node, ShardId(0));
        shard.is_some_and(|shard| shard.group().watermarks().role == GroupRole::Leader)
    };
    let (mut nodes, others): (Vec<_>, Vec<_>) = cluster.nodes().into_iter().partition(leads);
    nodes.extend(others);
    nodes.try_into().expect("three nodes")
}

/// Loses the answer to a committed registration. Another node deletes the path, and then the proposal is sent again.
fn sent_again(seed: u64) -> Result<(), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(millis(500))?;
    let (shard, options) =
        (ShardId(0), ChangeOptions { durability: Durability::Committed, timeout: secs(20) });
    let [leader, origin, other] = leader_first(&cluster);
    for node in [origin, other] {
        // Both nodes have a session after this.
        cluster.ask(node, shard, vec![(format!("first-{node}"), b"a segment".to_vec())], options);
    }
    cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty())?;
    let is_told = |there: bool| {
        move |cluster: &mut Cluster| {
            let checks = cluster.checks.borrow();
            let mut facts = checks.log.values().flatten();
            facts.any(|fact| fact.path == "once" && fact.content.is_some() == there)
        }
    };
    cluster.sim.block(leader, origin);
    cluster.ask(origin, shard, vec![("once".to_owned(), b"only once".to_vec())], options);
    cluster.until(secs(10), is_told(true))?;
    let wishes = vec![Wish::Delete { path: "once".to_owned() }];
    cluster.ledger.tasks.push(Task { node: other, shard, wishes, options, reply: None, attempts: 0 });
    cluster.until(secs(10), is_told(false))?;
    cluster.sim.cut(leader, origin);
    cluster.sim.heal();
    cluster.settle()
}

#[test]
fn the_checker_applied_once_finds_a_session_that_forgets_what_it_has_answered() {
    seeds::campaign(Seeds::one_of(1..=4), sent_again);
    found_by("applied_once", Broken::AnswerForgotten, 1, sent_again);
}
