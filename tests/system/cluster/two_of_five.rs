//! Five real nodes with 16 shards, three copies and the automatic writer lease. Each of the ten pairs of nodes is
//! killed, and every shard that keeps a majority has to take writes again. The test prints how long that takes.
//! The other shards are recovered, and the two nodes return with their disks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::cluster::placed::{holders, placement, segments};
use support::binary::{content, errors, json, succeeded, write};
use support::wait::PATIENCE;

const SHARDS: u64 = 16;
/// Size of each registered file in bytes.
const BYTES: usize = 1000;

/// Nodes with a complete copy of each shard.
type Holders = BTreeMap<u64, BTreeSet<u64>>;

/// Write that a shard has acknowledged. Its file is `file-NUMBER`, with the content of that number.
struct Written {
    shard: u64,
    number: u64,
    /// Time from the loss to the acknowledgement.
    after: Duration,
}

fn found() -> Fleet {
    let mut fleet = Fleet::temporary(5);
    fleet.set_shards(&format!("{SHARDS}\ncopies = 3"));
    fleet.found();
    succeeded(&fleet.run(1, &["cluster", "lease", "writer", "--mode", "automatic"]));
    fleet
}

fn report(fleet: &Asked) -> Value {
    json(&fleet.run(1, &["cluster", "-o", "json"]))
}

/// Waits until every shard has three complete copies and a writer. Returns the holders.
fn settled(fleet: &Asked) -> Holders {
    let mut found = Holders::new();
    fleet.all_ready();
    fleet.wait("each shard has three copies and a writer", |fleet| {
        let Some(placement) = placement(fleet, 1) else { return false };
        found = holders(&placement);
        let is_quiet =
            placement["shards"].as_array().expect("a list").iter().all(|one| one["waits_for"].is_null());
        let leases = report(fleet)["shard_leases"].as_array().expect("a list").clone();
        let is_held = |lease: &&Value| lease["vacancy"].is_null() && lease["successor"].is_null();
        is_quiet
            && found.values().all(|nodes| nodes.len() == 3)
            && leases.iter().filter(is_held).count() == found.len()
    });
    found
}

/// Offers files to these nodes in turn until one of them registers one.
fn write_to(fleet: &Asked, shard: u64, nodes: &BTreeSet<u64>, first: u64, since: Instant) -> Written {
    for (number, node) in (first..).zip(nodes.iter().cycle()) {
        let (folder, path) = (segments(fleet, *node, shard), format!("file-{number}"));
        write(&folder, &path, &content(number, BYTES));
        let Err(refusal) = fleet.register_in(*node, shard, &path, "committed", Duration::from_secs(1)) else {
            return Written { shard, number, after: since.elapsed() };
        };
        assert!(since.elapsed() < PATIENCE, "shard {shard} takes no write on {nodes:?}: {refusal:?}");
        if !refusal.says_what_to_do() {
            fs::remove_file(folder.join(path)).expect("it is there");
        }
        thread::sleep(Duration::from_millis(50));
    }
    unreachable!("a shard has holders")
}

/// Writes once to each of these shards, all at the same time. No file has a number of another round.
fn write_all(fleet: &Asked, shards: &Holders, round: u64, since: Instant) -> Vec<Written> {
    thread::scope(|scope| {
        let writers = shards.iter().map(|(&shard, nodes)| {
            scope.spawn(move || write_to(fleet, shard, nodes, (round * SHARDS + shard) * 1_000_000, since))
        });
        writers.collect::<Vec<_>>().into_iter().map(|writer| writer.join().expect("it ends well")).collect()
    })
}

/// Recovers each of these shards by one command. Returns the time of each command.
fn recover(fleet: &Asked, shards: &Holders) -> Vec<Duration> {
    let one = |(shard, survivors): (&u64, &BTreeSet<u64>)| {
        let (begun, node) = (Instant::now(), *survivors.first().expect("one of three is left"));
        let done = fleet.run(node, &["cluster", "recover", "--shard", &shard.to_string(), "--yes"]);
        assert!(done.status.success(), "shard {shard}: {}", errors(&done));
        begun.elapsed()
    };
    shards.iter().map(one).collect()
}

/// Returns id, path and digest of each segment that a node lists.
fn manifest(fleet: &Asked, node: u64, shard: u64) -> Option<Vec<String>> {
    let listed = fleet.run(node, &["segments", "--shard", &shard.to_string(), "-o", "json"]);
    let listed = listed.status.success().then(|| json(&listed))?;
    let line = |one: &Value| format!("{} {} {}", one["segment"], one["path"], one["root"]);
    Some(listed["segments"].as_array()?.iter().map(line).collect())
}

/// Brings the lost nodes back together. All holders of each shard then have one manifest, and its acknowledged files.
/// Only a file that a returned node lists as its own may be missing.
fn restore(fleet: &mut Fleet, lost: [u64; 2], written: &[Written]) {
    lost.into_iter().for_each(|node| fleet.start(node));
    let holders = settled(fleet);
    let is_listed = |fleet: &Asked, one: &Written| {
        let list = |node| {
            fs::read_to_string(fleet.root.join(format!("node-{node}/only-here.shard-{:04}", one.shard)))
        };
        fleet
            .numbers()
            .filter_map(|node| list(node).ok())
            .any(|list| list.contains(&format!("file-{}\n", one.number)))
    };
    fleet.wait("all holders have the acknowledged files", |fleet| {
        written.iter().all(|one @ Written { shard, number, .. }| {
            let read =
                |node: &u64| fs::read(segments(fleet, *node, *shard).join(format!("file-{number}"))).ok();
            holders[shard].iter().all(|node| read(node) == Some(content(*number, BYTES)))
                || is_listed(fleet, one)
        })
    });
    fleet.wait("each shard has one history", |fleet| {
        holders.iter().all(|(shard, nodes)| {
            let manifests: BTreeSet<_> = nodes.iter().map(|node| manifest(fleet, *node, *shard)).collect();
            manifests.len() == 1 && !manifests.contains(&None)
        })
    });
    let only_here = written.iter().filter(|one| is_listed(fleet, one)).count();
    eprintln!(
        "  one history of each shard; of {} acknowledged files, {only_here} are only on old holders",
        written.len()
    );
}

fn median_and_maximum(mut times: Vec<Duration>) -> String {
    times.sort();
    let Some(last) = times.last() else { return "no shard".to_owned() };
    format!("{} shards, median {:.2?}, maximum {last:.2?}", times.len(), times[times.len() / 2])
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_after_each_loss_of_two_of_five_nodes_every_shard_with_a_majority_takes_writes() {
    let mut fleet = found();
    let (mut written, mut all, mut failed_over) = (Vec::new(), Vec::new(), Vec::new());
    let mut recoveries = Vec::new();
    let pairs = (1..=5).flat_map(|first| (first + 1..=5).map(move |second| [first, second]));
    for (round, lost) in (0..).step_by(2).zip(pairs) {
        let mut shards = settled(&fleet);
        written.extend(write_all(&fleet, &shards, round, Instant::now()));
        let before = report(&fleet);
        let is_lost = |node: &Value| node.as_u64().is_some_and(|node| lost.contains(&node));
        let since = Instant::now();
        lost.into_iter().for_each(|node| fleet.kill(node));
        shards.values_mut().for_each(|nodes| nodes.retain(|node| !lost.contains(node)));
        let (shards, stuck): (Holders, Holders) = shards.into_iter().partition(|(_, nodes)| nodes.len() >= 2);
        let resumed = write_all(&fleet, &shards, round + 1, since);
        let times = || resumed.iter().map(|one| one.after);
        let leader = if is_lost(&before["leader"]) { ", with the cluster's leader" } else { "" };
        eprintln!("nodes {lost:?}{leader}: {}", median_and_maximum(times().collect()));
        all.extend(times());
        let has_lost_writer = |one: &&Written| is_lost(&before["shard_leases"][one.shard as usize]["holder"]);
        failed_over.extend(resumed.iter().filter(has_lost_writer).map(|one| one.after));
        written.extend(resumed);
        recoveries.extend(recover(&fleet, &stuck));
        // The primary gets the lease of a recovered shard as soon as it has a copy.
        let running: BTreeSet<u64> = fleet.numbers().filter(|node| !lost.contains(node)).collect();
        let stuck = stuck.into_keys().map(|shard| (shard, running.clone())).collect();
        written.extend(write_all(&fleet, &stuck, round + 1, Instant::now()));
        restore(&mut fleet, lost, &written);
    }
    eprintln!("commands that recovered a shard: {}", median_and_maximum(recoveries));
    eprintln!("all losses: {}", median_and_maximum(all));
    eprintln!("shards whose writer was lost: {}", median_and_maximum(failed_over));
}
