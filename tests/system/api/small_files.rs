//! Tests small files on a real disk: those that travel in the log, and the start of a node that has many.

use std::fs::{self, File};
use std::io::Read;

use ringway::testing::TestCluster;
use ringway::{Change, Durability, NewSegment, Shard};

use crate::calls::ShortCalls;
use crate::nodes::{patient, seal};
use support::wait::{PATIENCE, until};

fn read(shard: &Shard, path: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    shard.open_file(path).wait().expect("it opens").file.read_to_end(&mut bytes).expect("it is readable");
    bytes
}

#[test]
fn a_small_file_that_its_engine_deletes_after_the_answer_is_on_every_node() {
    let mut nodes = TestCluster::new(3);
    nodes.engine(1).admin().raise_level(PATIENCE).wait().expect("all nodes have this build");
    let origin = nodes.shard(2);
    let sizes = [1, 4096, 16_384, 16_385];
    for bytes in sizes {
        let (path, file) = (bytes.to_string(), origin.directory().join(bytes.to_string()));
        seal(&origin, &path, &vec![7; bytes]);
        File::open(&file).and_then(|file| file.sync_data()).expect("it is flushed");
        origin
            .register(NewSegment::at(path), patient(Durability::Committed))
            .wait()
            .expect("it is committed");
        fs::remove_file(file).expect("it exists");
    }
    origin.admin().sync(PATIENCE).wait().expect("nothing is missing");
    nodes.stop(2);
    nodes.open(2);
    for shard in (1..=3).map(|node| nodes.shard(node)) {
        shard.admin().sync(PATIENCE).wait().expect("nothing is missing");
        sizes.iter().for_each(|bytes| assert_eq!(read(&shard, &bytes.to_string()), vec![7; *bytes]));
    }
    assert!(!origin.directory().join("4096").exists(), "the engine's name does not come back");
}

/// The inventory is large enough for another thread to decode it, and the log has more bytes than a snapshot keeps.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_a_large_inventory_starts_whole_and_with_a_short_log() {
    let mut nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let folder = vec!["f".repeat(200); 10].join("/");
    let paths: Vec<String> = (0..600).map(|number| format!("{folder}/{number}")).collect();
    paths.iter().for_each(|path| seal(&shard, path, path.as_bytes()));
    let options = patient(Durability::Landed(1));
    shard.batch(paths.iter().map(Change::register), options).wait().expect("it is committed");
    let absent = |path| Change::Delete { path: format!("{path}-absent"), reason: String::new() };
    for _ in 0..60 {
        shard.batch(paths.iter().map(absent), options).wait().expect("it is committed");
    }
    let first = nodes.root(1).join("shard-0000/raft/log-0000000000000001.ring");
    assert!(first.parent().is_some_and(std::path::Path::is_dir));
    until("the oldest file of the log is removed", || !first.exists());
    nodes.stop(1);
    let inventory = fs::metadata(nodes.root(1).join("shard-0000/.ringway/inventory")).expect("it exists");
    assert!(inventory.len() > 1 << 20);
    // Only its pin has this file now.
    fs::remove_file(shard.directory().join(&paths[0])).expect("it exists");
    nodes.open(1);
    paths.iter().for_each(|path| assert_eq!(read(&nodes.shard(1), path), path.as_bytes()));
}

#[test]
fn a_long_batch_with_a_missing_file_keeps_none_of_the_others() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    (0..200).filter(|number| *number != 100).for_each(|number| seal(&shard, &number.to_string(), b"content"));
    let changes = (0..200).map(|number| Change::register(number.to_string()));
    let error = shard.batch(changes, patient(Durability::Committed)).wait().expect_err("one is missing");
    assert!(error.to_string().contains("100"), "{error}");
    assert_eq!(fs::read_dir(nodes.root(1).join("shard-0000/.ringway/pins")).expect("it exists").count(), 0);
}
