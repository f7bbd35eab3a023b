//! Writes whose node pauses at any moment of their commit, while their clients go on at another node.

use ringway::{Batch, Nanos, NodeId, SegmentInfo, repeat};
use support::seeds::Seeds;

use super::checks::{Found, OBJECTS};
use super::cluster::Cluster;
use super::object_reads::{self, handle};
use super::tails::found;
use super::workload::content;
use super::{millis, secs, seeds};

/// Kinds of writes, each with a key of its own.
const KINDS: [&str; 5] = ["small", "empty", "large", "copy", "delete"];

fn key(name: &str) -> String {
    format!("{OBJECTS}{name}")
}

fn write(kind: &str) -> Batch {
    match kind {
        "small" => Batch::new().put(key(kind), "old"),
        "empty" => Batch::new().put(key(kind), ""),
        "large" => Batch::new().put(key(kind), content(1, 20_000).to_vec()),
        "copy" => Batch::new().copy(key("source"), key(kind)),
        _ => Batch::new().delete(key(kind)),
    }
}

fn commit(cluster: &mut Cluster, node: NodeId, batch: Batch) -> Result<(), Found> {
    cluster.answer_of(handle(cluster, node).commit(batch))?.expect("a majority runs");
    Ok(())
}

fn get(cluster: &mut Cluster, node: NodeId, name: &str) -> Result<Option<SegmentInfo>, Found> {
    let shard = handle(cluster, node);
    let object = cluster.answer_of(repeat(&shard, |_| shard.get(key(name))))?;
    Ok(object.ok().map(|object| object.info().clone()))
}

/// Pauses a node some time after it has got an attempt of each kind, and a put that no client repeats.
fn round(cluster: &mut Cluster, round: u64) -> Result<(), Found> {
    let paused = NodeId(1 + cluster.sim.draw(3));
    let other = NodeId(1 + paused.0 % 3);
    let number = 1 + cluster.sim.draw(2) as u32;
    let attempt = |kind, number| write(kind).attempt_of(&format!("{kind}{round}"), number);
    let shard = handle(cluster, paused).within(secs(30));
    let abandoned = KINDS.map(|kind| shard.commit(attempt(kind, number)));
    let racer = shard.commit(Batch::new().put(key("raced"), "late"));
    let head_start = Nanos(cluster.sim.draw(4000 << cluster.sim.draw(12)));
    // What the node sends in its last moments may stay in its sockets.
    if cluster.sim.draw(2) == 0 {
        for node in cluster.nodes() {
            cluster.sim.block(paused, node);
        }
    }
    cluster.sim.run_for(head_start);
    cluster.sim.pause(paused, secs(60));
    for kind in KINDS {
        commit(cluster, other, attempt(kind, number + 1))?;
    }
    commit(
        cluster,
        other,
        KINDS.iter().chain(&["raced"]).fold(Batch::new(), |all, name| all.put(key(name), "new")),
    )?;
    let last = get(cluster, other, "raced")?.expect("it was put");
    cluster.sim.pause(paused, Nanos(0));
    cluster.sim.heal();
    for (kind, reply) in KINDS.into_iter().zip(abandoned) {
        let answer = cluster.answer_of(reply)?;
        if get(cluster, other, kind)?.is_none_or(|now| now.id.index != last.id.index) {
            return Err(found(
                "late_attempt",
                format!("attempt {number} of {kind} undoes a later put: {answer:?}"),
            ));
        }
    }
    cluster.answer_of(racer)?.expect("the refusal of a shared entry is not that of each put");
    let now = get(cluster, other, "raced")?.expect("it was put");
    if now.sealed_at < last.sealed_at {
        return Err(found("object_times", format!("{now:?} has replaced {last:?}")));
    }
    cluster.go_on(millis(300))
}

fn scene(seed: u64) -> Result<(), Found> {
    let mut cluster = object_reads::found(seed)?;
    commit(&mut cluster, NodeId(1), Batch::new().put(key("source"), "old"))?;
    (0..4).try_for_each(|number| round(&mut cluster, number))
}

/// A node woke with an attempt that its client had repeated elsewhere, and undid the client's next write. A put that
/// was dated before the pause moved `Last-Modified` back.
#[test]
fn a_node_that_wakes_commits_no_repeated_attempt_and_moves_no_time_back() {
    seeds::campaign(Seeds::one_of(1..=48), scene);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_late_attempt_and_a_time_that_falls_are_found() {
    use ringway::broken::Broken;
    super::broken::found_by("late_attempt", Broken::LaterAttemptIgnored, 1, scene);
    super::broken::found_by("object_times", Broken::ObjectTimeFalls, 2, scene);
}

/// The first large puts of a shard are below its floor, and every tenth small one is superseded.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_attempts_and_streamed_puts_share_entries_and_are_refused_singly() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        let mut cluster = object_reads::found(seed)?;
        let shard = handle(&cluster, NodeId(2));
        for (bytes, higher) in [(17_000, 2), (100, 1), (101, 2)] {
            let replies = Vec::from_iter((0..100).map(|call| {
                let name = key(&call.to_string());
                let number = if call % 10 == 0 { higher } else { 1 };
                shard.commit(Batch::new().put(&name, content(call, bytes).to_vec()).attempt_of(&name, number))
            }));
            let mut indexes = std::collections::BTreeSet::new();
            for (call, reply) in replies.into_iter().enumerate() {
                let answer = cluster.answer_of(reply)?;
                let is_late = higher == 1 && call % 10 == 0;
                assert_eq!(
                    answer.as_ref().err().map(ringway::ChangeError::is_superseded),
                    is_late.then_some(true),
                    "{answer:?}"
                );
                indexes.extend(answer.map(|done| done.index));
            }
            assert!(indexes.len() < 100, "no puts of {bytes} bytes share an entry");
        }
        Ok(())
    });
}
