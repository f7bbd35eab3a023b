//! Conditional changes whose caller does not learn the outcome and repeats them, beside a racer with the same bytes.

use ringway::broken::Broken;
use ringway::status::ProblemKind;
use ringway::{
    Change, ChangeError, ChangeOptions, Committed, Condition, Durability, Nanos, NodeId, Reply, Shard,
    ShardId,
};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::SimOptions;

use super::broken::found_by;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const PATIENT: ChangeOptions =
    ChangeOptions { durability: Durability::Committed, timeout: Nanos::from_secs(3) };

type Call<'a> = &'a dyn Fn(&Shard, ChangeOptions) -> Reply<Committed, ChangeError>;

/// Event between a first attempt and its repetition.
#[derive(Clone, Copy, Debug)]
enum Between {
    /// None: the first attempt is still in flight.
    Nothing,
    Restart,
    NewLeader,
}

fn handle(cluster: &Cluster, node: NodeId) -> Shard {
    cluster.host(node).engine().expect("it is up").shard(SHARD).expect("there is one")
}

fn ready(seed: u64) -> Result<Cluster, Found> {
    // Receipts also come from snapshots.
    let mut cluster = Cluster::new(seed, SimOptions::default(), Shape { snapshot_entries: 16, ..three() });
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(secs(2))?;
    Ok(cluster)
}

/// Repeats a call until its outcome is known.
fn insist(
    cluster: &mut Cluster,
    node: NodeId,
    call: Call<'_>,
) -> Result<Result<Committed, ChangeError>, Found> {
    for _ in 0..20 {
        cluster.until(secs(20), |cluster| cluster.host(node).engine().is_some())?;
        match cluster.answer_of(call(&handle(cluster, node), PATIENT))? {
            Err(error) if error.is_retryable() => {}
            known => return Ok(known),
        }
    }
    panic!("no outcome becomes known");
}

/// Makes a call on a follower that hears nothing from the leader. Returns the outcome of the call's repetition.
fn repeat(
    cluster: &mut Cluster,
    node: NodeId,
    leader: NodeId,
    between: Between,
    call: Call<'_>,
) -> Result<Result<Committed, ChangeError>, Found> {
    match between {
        Between::Nothing => cluster.sim.block(node, leader),
        Between::Restart | Between::NewLeader => cluster.sim.block(leader, node),
    }
    let first = cluster.answer_of(call(&handle(cluster, node), PATIENT.within(millis(50))))?;
    assert_eq!(first, Err(ChangeError::OutcomeUnknown), "{between:?}");
    match between {
        Between::Nothing => {}
        Between::Restart => cluster.kill(node, millis(30)),
        Between::NewLeader => cluster.kill(leader, secs(2)),
    }
    cluster.sim.heal();
    insist(cluster, node, call)
}

/// Returns a follower and the leader, once all nodes run and the follower has registered this file.
fn pair(cluster: &mut Cluster, path: &str) -> Result<((NodeId, NodeId), Committed), Found> {
    let runs = |cluster: &Cluster| cluster.hosts.iter().all(|host| host.engine().is_some());
    cluster.until(secs(20), |cluster| runs(cluster) && cluster.leader_of(SHARD.group()).is_some())?;
    cluster.go_on(millis(500))?;
    let leader = cluster.leader_of(SHARD.group()).expect("there is one");
    let node = NodeId(leader.0 % 3 + 1);
    cluster.seal_bytes(node, SHARD, path.to_owned(), b"source", false);
    let done = insist(cluster, node, &|shard, options| shard.register(path.into(), options))?;
    Ok(((node, leader), done.expect("it is registered")))
}

fn scene(seed: u64) -> Result<(), Found> {
    let mut cluster = ready(seed)?;
    let found = |what| Found { checker: "repetition", what };
    for (round, between) in (seed..).zip([Between::Nothing, Between::Restart, Between::NewLeader]) {
        let [old, new, rival, last] = ["old", "new", "rival", "last"].map(|name| format!("{name}-{round}"));
        let ((node, leader), source) = pair(&mut cluster, &old)?;
        // A small file travels in the log, and a large one does not.
        let bytes = content(round, [100, 200_000][round as usize % 2]).to_vec();
        let compact = |shard: &Shard, path: &str, options| {
            let changes = [Change::register(path), Change::delete(old.as_str(), "merged")];
            shard.apply_if([Condition::segment(old.as_str(), source.segments[0])], changes, options)
        };
        cluster.seal_bytes(node, SHARD, new.clone(), &bytes, false);
        let again = repeat(&mut cluster, node, leader, between, &|shard, change_options| {
            compact(shard, &new, change_options)
        })?;
        again.map_err(|error| found(format!("{between:?}: {error}")))?;
        cluster.seal_bytes(node, SHARD, rival.clone(), &bytes, false);
        for path in [&rival, &new] {
            let raced =
                insist(&mut cluster, node, &|shard, change_options| compact(shard, path, change_options))?;
            assert!(matches!(raced, Err(ChangeError::ConditionFailed { .. })), "{path}: {raced:?}");
        }
        let ((node, leader), _) = pair(&mut cluster, &last)?;
        let delete = |shard: &Shard, options| {
            let (condition, change) =
                (Condition::registered(last.as_str()), Change::delete(last.as_str(), ""));
            shard.apply_once(&last, [condition], [change], options)
        };
        repeat(&mut cluster, node, leader, between, &delete)?
            .map_err(|error| found(format!("{last}: {error}")))?;
    }
    Ok(())
}

/// A compactor whose first attempt was applied got `ConditionFailed` for its repetition, as if it had lost.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_repeated_conditional_change_succeeds_in_flight_after_a_restart_and_under_a_new_leader() {
    seeds::campaign(Seeds::two_of(1..=12), scene);
    found_by("repetition", Broken::ReceiptIgnored, 1, scene);
}

#[test]
fn a_queue_that_cannot_be_proposed_and_a_change_that_it_dropped_are_problems_until_they_end() {
    let scene = |seed| {
        let (mut cluster, node) = (ready(seed)?, NodeId(1));
        let has = |cluster: &Cluster, kind| {
            let problems = cluster.host(node).engine().expect("it is up").problems();
            problems.into_iter().find(|problem| problem.kind == kind)
        };
        let enqueue = |cluster: &mut Cluster| {
            let queued = cluster.answer_of(handle(cluster, node).enqueue(Change::register("late")))?;
            queued.expect("there is space");
            Ok::<(), Found>(())
        };
        enqueue(&mut cluster)?;
        assert!(cluster.until(secs(10), |cluster| has(cluster, ProblemKind::ChangeDropped).is_some())?);
        let dropped = has(&cluster, ProblemKind::ChangeDropped).expect("it is there");
        assert_eq!((dropped.shard, dropped.path.as_deref()), (Some(0), Some("late")));
        cluster.sim.partition(&[node], &[NodeId(2), NodeId(3)]);
        cluster.seal_bytes(node, SHARD, "late".to_owned(), b"content", false);
        enqueue(&mut cluster)?;
        assert!(cluster.until(secs(20), |cluster| has(cluster, ProblemKind::QueueStuck).is_some())?);
        cluster.sim.heal();
        let kinds = [ProblemKind::QueueStuck, ProblemKind::ChangeDropped];
        assert!(cluster.until(secs(30), |cluster| kinds.iter().all(|kind| has(cluster, *kind).is_none()))?);
        Ok(())
    };
    seeds::campaign(Seeds::one_of(1..=4), scene);
}
