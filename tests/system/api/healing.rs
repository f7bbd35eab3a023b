//! Damaged files on running nodes: scrubs find them, and each replica repairs its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use ringway::admin::repair::{OwnData, SegmentChunks};
use ringway::testing::TestCluster;
use ringway::{Change, Durability, LocateError, NewSegment, NodeId, Shard, ShardId};

use crate::calls::ShortCalls;
use crate::nodes::{fetched, patient, register, seal};
use support::binary::flip_bit;
use support::wait::{PATIENCE, SetOnDrop, until};

const CHUNK: usize = SegmentChunks::CHUNK_BYTES;

fn content(seed: usize, len: usize) -> Vec<u8> {
    (0..len).map(|at| (at / 7 + at % 251 * seed + seed) as u8).collect()
}

fn inodes(shard: &Shard) -> BTreeMap<String, u64> {
    let files = fs::read_dir(shard.directory()).expect("there").map(|file| file.expect("readable"));
    let inode = |file: fs::DirEntry| {
        (file.file_name().into_string().expect("utf-8"), file.metadata().expect("there").ino())
    };
    files.filter(|file| file.file_type().expect("known").is_file()).map(inode).collect()
}

/// Damages a replica, the origin, and two holders of one segment. A scrub of each node repairs all of it, and touches
/// nothing else.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_scrub_finds_flipped_bits_and_repairs_them_chunk_by_chunk() {
    let nodes = TestCluster::new(3);
    let shards = [1, 2, 3].map(|node| nodes.shard(node));
    let files: Vec<(String, Vec<u8>)> =
        [100, CHUNK, 3 * CHUNK + 5, 5 * CHUNK].map(|len| (format!("{len}"), content(len % 97, len))).into();
    for (path, content) in &files {
        seal(&shards[0], path, content);
        let all = patient(Durability::Landed(3));
        shards[0].batch([Change::register(path)], all).wait().expect("committed");
    }
    let before = shards.each_ref().map(inodes);
    let [small, one, odd, large] = [0, 1, 2, 3].map(|file: usize| files[file].0.as_str());
    let at = |chunk: usize| (chunk * CHUNK + 77) as u64;
    flip_bit(&shards[0].directory().join(odd), at(1));
    flip_bit(&shards[1].directory().join(small), 7);
    flip_bit(&shards[1].directory().join(large), at(2));
    flip_bit(&shards[2].directory().join(large), at(4));
    flip_bit(&shards[2].directory().join(one), 0);

    for (shard, (node, expected)) in
        shards.iter().zip([(1, vec![odd]), (2, vec![small, large]), (3, vec![one, large])])
    {
        let had = fetched(&nodes, node);
        let report = shard.admin().scrub(PATIENCE).wait().expect("it runs");
        assert_eq!((report.segments, report.unread), (files.len() as u64, 0));
        let mut found: Vec<_> =
            report.damaged.iter().map(|found| (found.path.as_str(), found.chunks, found.repaired)).collect();
        found.sort_unstable();
        let mut expected: Vec<_> = expected.into_iter().map(|path| (path, 1, true)).collect();
        expected.sort_unstable();
        assert_eq!(found, expected, "node {node}");
        let fetched = fetched(&nodes, node) - had;
        assert!(fetched <= (expected.len() * CHUNK) as u64, "node {node}: {fetched} bytes");
        for (path, content) in &files {
            assert!(
                fs::read(shard.directory().join(path)).expect("there") == *content,
                "node {node}: {path}"
            );
        }
    }
    for (node, (before, after)) in before.iter().zip(shards.each_ref().map(inodes)).enumerate() {
        let changed = before.iter().filter(|(path, inode)| after.get(*path) != Some(*inode)).count();
        assert_eq!(changed, [1, 2, 2][node], "only the damaged files are replaced");
    }
    let health = shards[1].admin().health().wait().expect("it runs");
    assert_eq!((health.damaged_segments, health.repaired_segments, health.damaged_chunks), (2, 2, 2));
    assert!(nodes.engine(2).status().wait().expect("it runs").ready);
}

#[test]
fn a_reader_gets_a_segment_that_was_removed_or_damaged_under_the_running_node() {
    let nodes = TestCluster::new(2);
    let (origin, replica) = (nodes.shard(1), nodes.shard(2));
    let whole = content(3, 2 * CHUNK + 9);
    let done = register(&origin, "a", &whole);
    replica.wait_installed(done.index, PATIENCE).wait().expect("it lands");

    fs::remove_file(replica.directory().join("a")).expect("there");
    let mut opened = replica.open_within("a", PATIENCE).wait().expect("it is fetched");
    let mut found = Vec::new();
    opened.file.read_to_end(&mut found).expect("readable");
    assert!(found == whole);

    flip_bit(&replica.directory().join("a"), 5 + CHUNK as u64);
    let mut checked = replica.get("a").wait().expect("listed").open_checked().wait().expect("it opens");
    found.clear();
    checked.read_to_end(&mut found).expect("the other node has the bytes");
    assert!(found == whole);
    until("the node has repaired it", || {
        fs::read(replica.directory().join("a")).is_ok_and(|now| now == whole)
    });
    let mut checked = replica.get("a").wait().expect("listed").open_checked().wait().expect("it opens");
    found.clear();
    checked.read_to_end(&mut found).expect("sound");
    assert!(found == whole);
    assert_eq!(replica.open_within("b", PATIENCE).wait().unwrap_err(), LocateError::NotFound);
    let moment = Duration::from_millis(20);
    drop(origin);
    let mut nodes = nodes;
    nodes.stop(1);
    let behind = replica.open_within("b", moment).wait().unwrap_err();
    assert!(matches!(behind, LocateError::Behind { .. }), "{behind:?}");
}

/// Somebody has written to a registered file at its origin. The registered content stays available, and the changed
/// file stays until the operator decides.
#[test]
fn a_registered_file_that_was_changed_is_kept_and_its_content_is_fetched_beside_it() {
    let nodes = TestCluster::new(2);
    let (origin, replica) = (nodes.shard(1), nodes.shard(2));
    let whole = content(5, 3 * CHUNK);
    let done = register(&origin, "a", &whole);
    replica.wait_installed(done.index, PATIENCE).wait().expect("it lands");

    let path = origin.directory().join("a");
    let mut changed = whole.clone();
    changed[9] ^= 4;
    File::options()
        .write(true)
        .open(&path)
        .expect("there")
        .write_all_at(&changed[9..10], 9)
        .expect("writable");
    let report = origin.admin().scrub_paths(["a".to_owned()], PATIENCE).wait().expect("it runs");
    assert_eq!((report.segments, report.damaged.len()), (1, 1));
    assert!(report.damaged[0].repaired, "{report:?}");
    let read = || {
        let mut content = Vec::new();
        origin
            .open_within("a", PATIENCE)
            .wait()
            .expect("it is fetched")
            .file
            .read_to_end(&mut content)
            .expect("readable");
        content
    };
    assert!(read() == whole, "readers get what was registered");
    assert!(fs::read(&path).expect("there") == changed, "the file stays");
    assert_eq!(origin.admin().restore_file("a").wait(), Ok(true));
    assert!(fs::read(&path).expect("there") == whole);
    assert_eq!(origin.admin().restore_file("a").wait(), Ok(false));
    assert!(read() == whole);
}

/// After a failover, the engine on the other node replaces a file that it has not registered itself. It may register
/// the new one much later, so a repair must not take it away.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_the_next_engine_has_replaced_stays_until_it_is_registered() {
    let nodes = TestCluster::new(2);
    let (origin, next) = (nodes.shard(1), nodes.shard(2));
    let (before, after) = (content(6, 2 * CHUNK + 5), content(7, 900));
    let done = register(&origin, "CURRENT", &before);
    next.wait_installed(done.index, PATIENCE).wait().expect("it lands");

    seal(&next, "CURRENT", &after);
    let mut found = Vec::new();
    let opened = next.open_within("CURRENT", PATIENCE).wait().expect("the registered content is fetched");
    (&opened.file).read_to_end(&mut found).expect("readable");
    assert!(found == before);
    let named = next.directory().join("CURRENT");
    assert!(fs::read(&named).expect("there") == after, "the engine's file stays");

    let new = NewSegment::at("CURRENT");
    let done = next.update(new, patient(Durability::Committed)).wait().expect("it is committed");
    origin.wait_installed(done.index, PATIENCE).wait().expect("it lands");
    assert!(fs::read(&named).expect("there") == after);
    let opened = origin.open_within("CURRENT", PATIENCE).wait().expect("it is there");
    found.clear();
    (&opened.file).read_to_end(&mut found).expect("readable");
    assert!(found == after);
}

/// Whole files of the next test. Each has three chunks.
const LARGE: usize = 60;
/// Small files of the next test.
const SMALL: usize = 420;

/// Flips 1,000 bits. Every chunk stays sound on one node. Returns the damaged chunks by node and path, and the size of
/// these chunks.
fn flip_thousand(shards: &[Shard; 3], files: &[(String, Vec<u8>)]) -> ([BTreeMap<String, u32>; 3], u64) {
    let mut damage = [BTreeMap::new(), BTreeMap::new(), BTreeMap::new()];
    let (mut flips, mut bytes) = (0, 0);
    for (number, (path, content)) in files.iter().enumerate() {
        for chunk in 0..content.len().div_ceil(CHUNK) {
            for node in [number + chunk, number + chunk + 1].map(|node| node % 3) {
                if flips == 1000 {
                    continue;
                }
                let at = chunk * CHUNK + (number * 7919 + node) % 2900;
                flip_bit(&shards[node].directory().join(path), at as u64);
                *damage[node].entry(path.clone()).or_insert(0_u32) += 1;
                (flips, bytes) = (flips + 1, bytes + CHUNK.min(content.len()) as u64);
            }
        }
    }
    assert_eq!(flips, 1000);
    (damage, bytes)
}

/// Flips 1,000 bits and puts the times back: in replicas, in origins, and in two of three holders of most segments. One
/// scrub of each node finds all of them while an engine goes on writing.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_thousand_flipped_bits_are_repaired_under_a_writing_load() {
    let nodes = TestCluster::new(3);
    let shards = [1, 2, 3].map(|node| nodes.shard(node));
    let large = (0..LARGE).map(|file| (format!("large-{file}"), content(file, 3 * CHUNK - file)));
    let small = (0..SMALL).map(|file| (format!("small-{file}"), content(file, 3000 + file)));
    let files: Vec<(String, Vec<u8>)> = large.chain(small).collect();
    for (origin, shard) in shards.iter().enumerate() {
        let own = files.iter().skip(origin).step_by(3);
        let seal = |(path, content): &(String, Vec<u8>)| {
            seal(shard, path, content);
            Change::register(path)
        };
        let changes: Vec<Change> = own.map(seal).collect();
        let done = shard.batch(changes, patient(Durability::Landed(3))).wait().expect("committed");
        assert!(done.reached, "{done:?}");
    }
    let (damage, bytes) = flip_thousand(&shards, &files);
    let before = shards.each_ref().map(inodes);
    let fetched_before: u64 = (1..=3).map(|node| fetched(&nodes, node)).sum();

    let (writer, is_over) = (shards[0].clone(), AtomicBool::new(false));
    let written = thread::scope(|scope| {
        let _ends = SetOnDrop(&is_over);
        let load = scope.spawn(|| {
            let mut written = 0;
            while written <= 10 || !is_over.load(Ordering::Relaxed) {
                register(&writer, &format!("new-{written}"), &content(written, 2000));
                written += 1;
            }
            written
        });
        let scrubs = shards.each_ref().map(|shard| shard.admin().scrub(PATIENCE * 4));
        for (scrub, expected) in scrubs.into_iter().zip(&damage) {
            let report = scrub.wait().expect("it runs");
            assert!(report.segments >= files.len() as u64 && report.unread == 0, "{} unread", report.unread);
            let found = report.damaged.iter().map(|found| {
                assert!(found.repaired, "{found:?}");
                (found.path.clone(), found.chunks)
            });
            assert_eq!(found.collect::<BTreeMap<_, _>>(), *expected);
        }
        is_over.store(true, Ordering::Relaxed);
        load.join().expect("it wrote")
    });

    let fetched = (1..=3).map(|node| fetched(&nodes, node)).sum::<u64>() - fetched_before;
    assert!(fetched <= 2 * bytes + 2 * 2000 * written as u64, "{fetched} bytes for {bytes} damaged ones");
    for ((shard, before), damage) in shards.iter().zip(before).zip(&damage) {
        let after = inodes(shard);
        for (path, content) in &files {
            assert!(fs::read(shard.directory().join(path)).expect("there") == *content, "{path}");
            assert_eq!(
                after[path] == before[path],
                !damage.contains_key(path),
                "{path}: only what was damaged"
            );
        }
    }
}

/// Every node has damaged another chunk of the same segment, so no sound file is left, and still nothing is lost.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_nodes_with_different_damage_repair_each_other() {
    let nodes = TestCluster::new(3);
    let shards = [1, 2, 3].map(|node| nodes.shard(node));
    let whole = content(11, 3 * CHUNK);
    seal(&shards[0], "a", &whole);
    shards[0].batch([Change::register("a")], patient(Durability::Landed(3))).wait().expect("committed");
    for (chunk, shard) in shards.iter().enumerate() {
        flip_bit(&shard.directory().join("a"), (chunk * CHUNK) as u64);
    }
    let scrubs = shards.each_ref().map(|shard| shard.admin().scrub(PATIENCE));
    for (scrub, shard) in scrubs.into_iter().zip(&shards) {
        let report = scrub.wait().expect("it runs");
        assert!(report.damaged.iter().all(|found| found.repaired && found.chunks == 1), "{report:?}");
        assert!(fs::read(shard.directory().join("a")).expect("there") == whole);
    }
}

/// Engine that tells the other nodes its name, and keeps theirs.
struct Named(String, Mutex<Sender<(ShardId, NodeId, Vec<u8>)>>);

impl OwnData for Named {
    fn summary(&self, _shard: ShardId) -> Vec<u8> {
        self.0.clone().into_bytes()
    }

    fn compare(&self, shard: ShardId, node: NodeId, summary: &[u8]) {
        self.1.lock().expect("no panic").send((shard, node, summary.to_vec())).expect("the test waits");
    }
}

#[test]
fn engines_exchange_summaries_of_their_own_data_and_the_manifests_agree() {
    let mut nodes = TestCluster::unfounded(2, 1);
    let (told, heard) = channel();
    for node in 1..=2 {
        let own = Named(format!("engine {node}"), Mutex::new(told.clone()));
        nodes.open_as(node, |builder| builder.own_data(own));
    }
    nodes.found();
    let mut found = BTreeSet::new();
    while found.len() < 2 {
        found.insert(heard.recv_timeout(PATIENCE).expect("both tell"));
    }
    let told = |node: u64| (ShardId(0), NodeId(node), format!("engine {node}").into_bytes());
    assert_eq!(found, [told(1), told(2)].into());
    for node in 1..=2 {
        assert_eq!(nodes.shard(node).admin().health().wait().expect("it runs").parted, [0; 0]);
    }
}
