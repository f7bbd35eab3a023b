//! Large test of placement, which `scripts/placement.sh` runs: a cluster of three nodes becomes one of seven under a
//! writing load, and then loses a zone. A sampler counts the durable copies of every segment all the time.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::env;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::cluster::placed::{holders, placement, segments};
use support::binary::{content, succeeded, write};

/// Size of each segment in bytes.
const BYTES: usize = 20_000;
/// Copies that each segment has to have.
const COPIES: usize = 3;
/// Longest time for which a change may be refused: an election, and the start of the commands that ask.
const REFUSED_MAX: Duration = Duration::from_secs(5);
/// Largest number of files that one command registers.
const BATCH: usize = 200;

fn number(name: &str, usual: usize) -> usize {
    env::var(name).ok().map_or(usual, |text| text.parse().expect("a number"))
}

/// Observations of the sampler.
#[derive(Default)]
struct Seen {
    /// Nodes on which each segment has ever been, by shard and path.
    places: HashMap<(u64, String), BTreeSet<u64>>,
    /// Segments that have had all of their copies.
    complete: HashSet<(u64, String)>,
    samples: usize,
    /// Fewest copies of a complete segment in the present phase.
    least: usize,
}

/// Counts the copies of every segment again and again.
struct Sampler {
    fleet: Arc<Asked>,
    shards: u64,
    lost: Mutex<BTreeSet<u64>>,
    seen: Mutex<Seen>,
    stop: AtomicBool,
}

impl Sampler {
    /// Returns the nodes that have each file of a shard under its final name.
    fn look(&self, shard: u64) -> HashMap<String, BTreeSet<u64>> {
        let lost = self.lost.lock().expect("sound").clone();
        let mut found: HashMap<String, BTreeSet<u64>> = HashMap::new();
        for node in self.fleet.numbers().filter(|node| !lost.contains(node)) {
            let Ok(files) = fs::read_dir(segments(&self.fleet, node, shard)) else { continue };
            for file in files.flatten() {
                let name = file.file_name().into_string().expect("plain names");
                found.entry(name).or_default().insert(node);
            }
        }
        found
    }

    fn sample(&self) {
        for shard in 0..self.shards {
            for (path, nodes) in self.look(shard) {
                let key = (shard, path);
                let mut seen = self.seen.lock().expect("sound");
                seen.places.entry(key.clone()).or_default().extend(&nodes);
                let mut count = nodes.len();
                if count < COPIES && seen.complete.contains(&key) {
                    // The copy may have moved between the looks at two nodes.
                    count = self.look(shard).get(&key.1).map_or(0, BTreeSet::len).max(count);
                }
                if count >= COPIES {
                    seen.complete.insert(key);
                } else if seen.complete.contains(&key) {
                    seen.least = seen.least.min(count);
                }
            }
        }
        self.seen.lock().expect("sound").samples += 1;
    }

    /// Begins a phase, and returns the fewest copies of a complete segment in the one before.
    fn next_phase(&self) -> usize {
        let mut seen = self.seen.lock().expect("sound");
        eprintln!("{} samples, {} segments, fewest copies {}", seen.samples, seen.places.len(), seen.least);
        std::mem::replace(&mut seen.least, COPIES)
    }
}

/// Writer of one file after another, each at a node that holds its shard. Returns the longest time until one was
/// accepted.
fn load(fleet: &Asked, shards: u64, lost: &Mutex<BTreeSet<u64>>, stop: &AtomicBool) -> (Duration, usize) {
    let (mut longest, mut count) = (Duration::ZERO, 0);
    while !stop.load(Ordering::Relaxed) {
        let (shard, path, begun) = (count as u64 % shards, format!("load-{count}"), Instant::now());
        let is_accepted = || {
            let lost = lost.lock().expect("sound").clone();
            let asked = fleet.numbers().find(|node| !lost.contains(node)).expect("some node runs");
            let Some(placement) = placement(fleet, asked) else { return false };
            let nodes = holders(&placement).remove(&shard).unwrap_or_default();
            let Some(node) = nodes.into_iter().find(|node| !lost.contains(node)) else { return false };
            write(&segments(fleet, node, shard), &path, &content(count as u64, BYTES));
            let shard = shard.to_string();
            fleet.run(node, &["register", "--shard", &shard, "--timeout", "10", &path]).status.success()
        };
        while !is_accepted() && !stop.load(Ordering::Relaxed) {}
        longest = longest.max(begun.elapsed());
        count += 1;
    }
    (longest, count)
}

/// Waits until every shard has its copies on nodes that run, and nothing moves.
#[track_caller]
fn settled(fleet: &Asked, without: &BTreeSet<u64>) -> BTreeMap<u64, BTreeSet<u64>> {
    let mut found = BTreeMap::new();
    let end = Instant::now() + Duration::from_secs(number("RINGWAY_SETTLED_WITHIN", 1800) as u64);
    loop {
        if let Some(placement) = placement(fleet, 1) {
            found = holders(&placement);
            let here = |nodes: &BTreeSet<u64>| nodes.difference(without).count() == COPIES;
            let moves = |shard: &serde_json::Value| {
                let replicas = shard["replicas"].as_array().expect("a list").iter();
                let runs = |one: &&serde_json::Value| !without.contains(&one["node"].as_u64().unwrap_or(0));
                replicas.filter(runs).any(|one| one["state"] != "present")
            };
            let is_still = !placement["shards"].as_array().expect("a list").iter().any(moves);
            if is_still && found.values().all(here) {
                return found;
            }
        }
        assert!(Instant::now() < end, "the shards do not settle: {found:?}");
        thread::sleep(Duration::from_millis(500));
    }
}

fn payload_received(fleet: &Asked, node: u64) -> u64 {
    let status = fleet.status(node).expect("it runs");
    let cores = status["cores"].as_array().expect("a list").iter();
    cores.filter_map(|core| core["transport"]["payload_bytes_in"].as_u64()).sum()
}

fn fill(fleet: &Asked, shards: u64, each: usize) {
    for shard in 0..shards {
        let paths: Vec<String> = (0..each).map(|file| format!("first-{file}")).collect();
        for (file, path) in paths.iter().enumerate() {
            write(&segments(fleet, 1, shard), path, &content(shard * 100_000 + file as u64, BYTES));
        }
        for batch in paths.chunks(BATCH) {
            let shard = shard.to_string();
            let mut args = vec!["register", "--shard", &shard, "--timeout", "120"];
            args.extend(batch.iter().map(String::as_str));
            succeeded(&fleet.run(1, &args));
        }
    }
}

/// Founds a cluster of three nodes, which know nothing of the other four.
fn found(shards: u64) -> Fleet {
    let mut fleet = Fleet::temporary(7);
    fleet.set_shards(&format!("{shards}\ncopies = {COPIES}"));
    fleet.found_three();
    settled(&fleet, &BTreeSet::new());
    fleet.retry(
        "a lost node is replaced soon",
        1,
        &["cluster", "replicas", "3", "--yes", "--replace-after", "10"],
    );
    (1..=3).for_each(|node| zone(&fleet, node));
    fleet
}

/// Adds the other four nodes, and waits until all seven hold shards and nothing moves.
fn grow(fleet: &mut Fleet) -> BTreeMap<u64, BTreeSet<u64>> {
    let begun = Instant::now();
    for node in 4..=7 {
        fleet.start(node);
        let (number, address) = (node.to_string(), fleet.listen[node as usize - 1].to_string());
        let args = ["members", "add", "--node", &number, "--address", &address, "--within", "0"];
        succeeded(&fleet.run(1, &args));
        zone(fleet, node);
    }
    let have_shards = || {
        let now = placement(fleet, 1).map(|placement| holders(&placement)).unwrap_or_default();
        (4..=7).all(|node| now.values().any(|nodes| nodes.contains(&node)))
    };
    while !have_shards() {
        assert!(begun.elapsed() < Duration::from_secs(600), "the new nodes hold shards");
        thread::sleep(Duration::from_millis(500));
    }
    let seven = settled(fleet, &BTreeSet::new());
    let held = |node: u64| seven.values().filter(|nodes| nodes.contains(&node)).count();
    eprintln!("seven nodes after {} s", begun.elapsed().as_secs());
    eprintln!("shards of each node: {:?}", fleet.numbers().map(held).collect::<Vec<_>>());
    seven
}

/// Checks that each copy was transferred about once.
fn check_transfers(fleet: &Asked, sampler: &Sampler) {
    let received: u64 = fleet.numbers().map(|node| payload_received(fleet, node)).sum();
    let seen = sampler.seen.lock().expect("sound");
    let copies: usize = seen.places.values().map(|nodes| nodes.len() - 1).sum();
    let ratio = received as f64 / (copies * BYTES) as f64;
    eprintln!("{received} bytes were received, {ratio:.3} of one transfer for each copy");
    assert!(ratio <= 1.1, "copies are transferred once");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_three_nodes_become_seven_and_lose_a_zone() {
    let (shards, count) = (number("RINGWAY_SHARDS", 64) as u64, number("RINGWAY_SEGMENTS", 10_000));
    let mut fleet = found(shards);
    fill(&fleet, shards, count / shards as usize);
    fleet.wait("three are ready", |fleet| (1..=3).all(|node| fleet.is_ready(node)));
    let sampler = Arc::new(Sampler {
        fleet: fleet.asked(),
        shards,
        lost: Mutex::default(),
        seen: Mutex::new(Seen { least: COPIES, ..Seen::default() }),
        stop: AtomicBool::new(false),
    });
    let sampling = Arc::clone(&sampler);
    let sampled = thread::spawn(move || {
        while !sampling.stop.load(Ordering::Relaxed) {
            sampling.sample();
        }
    });
    let loading = Arc::clone(&sampler);
    let loaded = thread::spawn(move || load(&loading.fleet, shards, &loading.lost, &loading.stop));

    grow(&mut fleet);
    assert_eq!(sampler.next_phase(), COPIES, "a planned move takes no copy away");
    check_transfers(&fleet, &sampler);

    let lost = BTreeSet::from([2, 5]);
    let begun = Instant::now();
    sampler.lost.lock().expect("sound").extend(&lost);
    lost.iter().for_each(|node| fleet.kill(*node));
    let after = settled(&fleet, &lost);
    eprintln!("three copies again {} s after the loss of a zone", begun.elapsed().as_secs());
    assert!(sampler.next_phase() >= COPIES - 1, "the copies were in different zones");
    sampler.stop.store(true, Ordering::Relaxed);
    let (longest, written) = loaded.join().expect("the load ends well");
    sampled.join().expect("the sampler ends well");
    eprintln!("{written} files were written meanwhile; the longest took {} ms", longest.as_millis());
    // Only the script runs on a machine that is not busy.
    let is_measured = env::var_os("RINGWAY_SHARDS").is_some();
    assert!(!is_measured || longest <= REFUSED_MAX, "nothing is refused for longer than an election");
    fleet.wait("every segment has three copies again", |_| {
        let complete = sampler.seen.lock().expect("sound").complete.clone();
        (0..shards).all(|shard| {
            let found = sampler.look(shard);
            let mut due = complete.iter().filter(|(of, _)| *of == shard);
            due.all(|(_, path)| {
                let nodes = found.get(path).cloned().unwrap_or_default();
                nodes.intersection(&after[&shard]).count() >= COPIES
            })
        })
    });
}

/// Puts a node into one of three zones. Node 2 and node 5 are in the same one.
fn zone(fleet: &Asked, node: u64) {
    let (number, zone) = (node.to_string(), format!("zone-{}", node % 3));
    fleet.retry("the plan is committed", 1, &["cluster", "plan", "--node", &number, "--zone", &zone]);
}
