//! Requests that end promptly, although a time-out or a back-off would end them much later.

use ringway::limits::{BACKOFF_MAX, FETCH_ATTEMPTS_MAX, IDLE_TIMEOUT};
use ringway::status::Synced;
use ringway::uring::Errno;
use ringway::{ChangeError, ChangeOptions, Committed, Durability, Nanos, NewSegment, NodeId, Reply, ShardId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{poll, three};
use super::workload::content;
use super::{millis, secs, seeds};

pub const SHARD: ShardId = ShardId(0);
/// Size of a file whose content is too long for the log, so that replicas fetch it.
const FILE_BYTES: usize = 30_000;
/// Time for a few elections. A follower that keeps its stream to the old leader waits for `IDLE_TIMEOUT`.
const ANSWERED_WITHIN: Nanos = Nanos(IDLE_TIMEOUT.0 / 5);
/// Time for one small fetch. A segment rests for at least three quarters of `BACKOFF_MAX`.
const SYNCED_WITHIN: Nanos = Nanos(BACKOFF_MAX.0 / 15);

/// Returns an idle cluster, the leader of its shard, and the two followers.
pub fn quiet(seed: u64) -> Result<(Cluster, NodeId, [NodeId; 2]), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    assert!(cluster.until(secs(20), |cluster| cluster.is_founded())?, "it is founded");
    cluster.go_on(secs(2))?;
    let leader = cluster.leader_of(SHARD.group()).expect("somebody leads");
    Ok((cluster, leader, [0, 1].map(|step| NodeId(1 + (leader.0 + step) % 3))))
}

/// Seals a file and asks for its registration once. `Cluster::ask` would repeat a request that fails.
pub fn register(
    cluster: &mut Cluster,
    node: NodeId,
    path: &str,
    durability: Durability,
) -> Reply<Committed, ChangeError> {
    let (number, _) = cluster.drawn_content();
    cluster.seal_bytes(node, SHARD, path.to_owned(), &content(number, FILE_BYTES), false);
    let shard = cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists");
    shard.register(NewSegment::at(path), ChangeOptions { durability, timeout: secs(60) })
}

/// A follower forwards a registration to a leader that `silence` has made silent. No connection is closed.
fn forwarded(seed: u64, silence: impl Fn(&mut Cluster, NodeId, &[NodeId])) -> Result<(), Found> {
    let (mut cluster, leader, followers) = quiet(seed)?;
    let follower = followers[usize::from(seed.is_multiple_of(2))];
    // The first registration opens the follower's session and its stream to the leader.
    let first = register(&mut cluster, follower, "first", Durability::Landed(3));
    assert!(cluster.answer_of(first)?.expect("it is committed").reached);

    silence(&mut cluster, leader, &followers);
    let silent_since = cluster.sim.now();
    let mut second = register(&mut cluster, follower, "second", Durability::Committed);
    // Digesting the file takes less than this, and the shortest election time-out takes more.
    cluster.go_on(millis(100))?;
    let known = |cluster: &Cluster| cluster.shard(follower, SHARD).expect("it runs").group().leader();
    assert_eq!(known(&cluster), Some(leader), "the registration goes to the silent leader");
    assert!(poll(&mut second).is_none(), "the silent leader does not answer");

    cluster.answer_of(second)?.expect("it is committed");
    let took = cluster.sim.now().since(silent_since);
    assert!(took < ANSWERED_WITHIN, "the answer took {took} ns");
    assert!(known(&cluster).is_some_and(|now| now != leader), "a successor has answered");
    Ok(())
}

#[test]
fn a_registration_that_was_forwarded_to_a_partitioned_leader_is_soon_answered_by_its_successor() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        forwarded(seed, |cluster, leader, followers| cluster.sim.partition(&[leader], followers))
    });
}

#[test]
fn a_registration_that_was_forwarded_to_a_paused_leader_is_soon_answered_by_its_successor() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        forwarded(seed, |cluster, leader, _| cluster.sim.pause(leader, secs(60)))
    });
}

/// Returns a cluster and its node on which a segment has just begun its longest rest. Both sources can serve it again.
///
/// The sources had failed to open the file. A restart or a partition would not do: the return of such a source ends
/// the rest by itself.
fn resting(seed: u64) -> Result<(Cluster, NodeId), Found> {
    let (mut cluster, leader, [other, late]) = quiet(seed)?;
    cluster.kill(late, secs(1000));
    let landed = register(&mut cluster, leader, "file", Durability::Landed(2));
    assert!(cluster.answer_of(landed)?.expect("it is committed").reached);
    for source in [leader, other] {
        let fails = Rule::new(Fault::Fail(Errno::NO_MEMORY)).on(OpKind::Open).times(u64::MAX);
        cluster.sim.fault(source, fails.clone().path("pins"));
        cluster.sim.fault(source, fails.path("file"));
    }
    let now = cluster.sim.now();
    cluster.host_mut(late).down(now);
    let rests = |cluster: &mut Cluster| {
        let unavailable = cluster.shard(late, SHARD).map(|shard| shard.replication.transfers(1).unavailable);
        unavailable.is_some_and(|all| all.iter().any(|one| one.attempts >= FETCH_ATTEMPTS_MAX))
    };
    assert!(cluster.until(secs(30), rests)?, "every attempt fails");
    cluster.sim.clear_faults(leader);
    cluster.sim.clear_faults(other);
    Ok((cluster, late))
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_sync_asks_at_once_for_a_segment_that_rests_after_failed_fetches() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let missing = |cluster: &Cluster, node| {
            cluster.shard(node, SHARD).expect("it runs").replication.transfers(0).missing
        };
        // One seed gives one run, so the control differs only in the sync.
        let (mut control, late) = resting(seed)?;
        let (mut cluster, _) = resting(seed)?;
        assert_eq!(cluster.digest(), control.digest());
        control.go_on(SYNCED_WITHIN)?;
        assert_eq!(missing(&control, late), 1, "without a sync, the segment still rests");

        let shard = cluster.host(late).engine().expect("it runs").shard(SHARD).expect("it exists");
        let asked = cluster.sim.now();
        let synced = cluster.answer_of(shard.admin().sync(secs(35)))?;
        let took = cluster.sim.now().since(asked);
        assert!(matches!(synced, Ok(Synced { landed: 1, .. })), "{synced:?}");
        assert!(took < SYNCED_WITHIN, "the sync took {took} ns");
        assert_eq!(missing(&cluster, late), 0);
        Ok(())
    });
}
