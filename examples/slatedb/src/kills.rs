//! Kills the writer's process, round after round. No acknowledged key may be lost.
//!
//! A killed writer shows nothing about fencing. So its successor is replaced too, stays alive, and tries to write. The
//! roles rotate, so the kills also reach the leader of the shard.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::Result;
use crate::processes::{Cluster, Process};

/// Number of keys that no writer reaches before it is killed or fenced.
const ENDLESS: u32 = 100_000;

pub fn run(rounds: u64) -> Result {
    let (mut cluster, mut acknowledged, mut writer) = (Cluster::start()?, BTreeSet::new(), 0);
    cluster.nodes[writer].ask("open")?;
    for round in 1..=rounds {
        let (second, third) = ((writer + 1) % 3, (writer + 2) % 3);
        cluster.nodes[writer].send(&format!("write killed-{round} {ENDLESS}"))?;
        for _ in 0..20 + round % 7 {
            acknowledged.insert(cluster.nodes[writer].line()?);
        }
        // The pause moves the kill through the phases of a put.
        std::thread::sleep(Duration::from_micros(round * 370 % 3000));
        acknowledged.extend(cluster.nodes[writer].kill()?);

        // The two other nodes must have everything.
        cluster.nodes[second].ask("open")?;
        check(&cluster.nodes[second], &acknowledged)?;
        acknowledged.extend(cluster.nodes[second].ask(&format!("write successor-{round} 10"))?);
        cluster.restart(writer)?;

        acknowledged.extend(fence(&cluster.nodes[second], &cluster.nodes[third], round)?);
        check(&cluster.nodes[third], &acknowledged)?;
        println!(
            "round {round}: killed node {}, fenced node {}, found {} keys",
            writer + 1,
            second + 1,
            acknowledged.len()
        );
        writer = third;
    }
    // Only a further writer would read a late key of the last round.
    let last = &cluster.nodes[(writer + 1) % 3];
    last.ask("open")?;
    check(last, &acknowledged)?;
    println!(
        "{rounds} writers killed, {rounds} fenced; none of {} acknowledged keys is lost",
        acknowledged.len()
    );
    Ok(())
}

/// Replaces a living writer, and returns the keys that it has acknowledged meanwhile.
///
/// In even rounds the old writer is busy, and races with the new one. In odd rounds it writes only afterwards.
fn fence(old: &Process, new: &Process, round: u64) -> Result<Vec<String>> {
    let mut acknowledged = Vec::new();
    if round.is_multiple_of(2) {
        old.send(&format!("write racing-{round} {ENDLESS}"))?;
        acknowledged.push(old.line()?);
        new.ask("open")?;
        acknowledged.extend(old.lines_until("fenced")?);
    } else {
        new.ask("open")?;
    }
    old.send(&format!("write late-{round} 1"))?;
    old.lines_until("fenced")?;
    Ok(acknowledged)
}

/// Checks that a writer has every acknowledged key, and no key of a writer that was fenced before its put.
fn check(writer: &Process, acknowledged: &BTreeSet<String>) -> Result {
    let found = BTreeSet::from_iter(writer.ask("scan")?);
    if let Some(key) = acknowledged.difference(&found).next() {
        return Err(format!("the acknowledged key {key} is lost").into());
    }
    match found.iter().find(|key| key.starts_with("late-")) {
        Some(key) => Err(format!("a fenced writer has written {key}").into()),
        None => Ok(()),
    }
}
