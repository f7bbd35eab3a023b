//! Verified reads on the caller's thread: ranges, threads that share a file, and damage.

use std::fs;
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::thread;
use std::time::Duration;

use ringway::testing::TestCluster;
use ringway::uring::{Core, Guest, KernelOptions, open_ring};
use ringway::{CheckedFile, Nanos, Shard};

use support::binary::content;
use support::wait::{PATIENCE, until};

const MIB: usize = 1 << 20;
const BYTES: usize = 2 * MIB + 70_001;

fn open(shard: &Shard, path: &str) -> CheckedFile {
    shard.within(PATIENCE).get(path).wait().expect("listed").open_checked().wait().expect("it opens")
}

/// Puts a table, and returns its content with its file on the last node.
fn table(cluster: &TestCluster, nodes: usize) -> (Vec<u8>, CheckedFile) {
    let whole = content(1, BYTES);
    cluster.shard(1).within(PATIENCE).put("table", whole.clone()).wait().expect("put");
    (whole, open(&cluster.shard(nodes), "table"))
}

#[track_caller]
fn reads(file: &CheckedFile, whole: &[u8], offset: usize, bytes: usize) {
    let mut buffer = vec![0; bytes];
    let count = file.read_at(&mut buffer, offset as u64).expect("it is read");
    let expected = &whole[offset.min(whole.len())..whole.len().min(offset + bytes)];
    assert!(buffer[..count] == *expected, "{bytes} bytes at {offset}");
}

fn until_repaired(cluster: &TestCluster, node: usize, whole: &[u8]) {
    let path = cluster.shard(node).directory().join("table");
    until("the node has repaired the file", || fs::read(&path).is_ok_and(|now| now == whole));
}

#[test]
fn threads_share_a_file_and_get_every_range_also_after_its_deletion_and_the_stop_of_the_node() {
    let mut cluster = TestCluster::new(1);
    let (whole, mut file) = table(&cluster, 1);
    let shard = cluster.shard(1).within(PATIENCE);
    assert_eq!((file.info().path.as_str(), file.info().bytes), ("table", BYTES as u64));
    shard.put("empty", "").wait().expect("put");
    reads(&open(&shard, "empty"), &[], 0, 9);

    shard.commit(ringway::Batch::new().delete("table")).wait().expect("deleted");
    until("the open file delays no removal", || !shard.directory().join("table").exists());
    cluster.stop(1);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for offset in [4096, 1, MIB - 1, 65_535, 0, BYTES - 1, BYTES, BYTES + MIB] {
                    for bytes in [4096, 0, 1, 70_000, BYTES + 1] {
                        reads(&file, &whole, offset, bytes);
                    }
                }
            });
        }
    });
    assert_eq!(file.read_at(&mut [0], u64::MAX).expect("beyond the end"), 0);

    let mut clone = file.clone();
    clone.seek(SeekFrom::End(-5)).expect("inside");
    for (file, from) in [(&mut clone, BYTES - 5), (&mut file, 0)] {
        let mut rest = Vec::new();
        file.read_to_end(&mut rest).expect("it is read");
        assert!(rest == whole[from..], "each clone has its own position");
    }
}

#[test]
fn a_read_of_damaged_bytes_returns_those_of_another_node_and_the_file_turns_to_each_repaired_one() {
    let mut cluster = TestCluster::new(2);
    let (whole, file) = table(&cluster, 2);
    // The digest finds the first damage, and a CRC the second one, which is in the repaired file.
    let at = MIB + 5000;
    for _ in 0..2 {
        cluster.damage(2, "table", at as u64);
        reads(&file, &whole, at - 10, 4096);
        until_repaired(&cluster, 2, &whole);
        // On such a thread, only the file itself can serve the bytes.
        let _guest = guest();
        until("the file has turned", || file.read_at(&mut [0], at as u64).is_ok());
    }
    cluster.stop(1);
    cluster.stop(2);
    reads(&file, &whole, 0, BYTES);
}

fn guest() -> Guest {
    let ring = open_ring(KernelOptions::default()).expect("every machine has a ring");
    Guest::new(Core::new(ring, 1, 64 * 1024), 0, Nanos::MILLISECOND)
}

#[test]
fn a_thread_that_runs_a_core_gets_an_error_for_damaged_bytes_until_the_repair() {
    let cluster = TestCluster::new(2);
    let (whole, file) = table(&cluster, 2);
    reads(&file, &whole, 0, BYTES);
    cluster.damage(2, "table", 9000);
    let _guest = guest();
    let mut block = [1; 4096];
    let error = file.read_at(&mut block, 8192).expect_err("it cannot wait");
    assert_eq!((error.kind(), block), (ErrorKind::InvalidData, [0; 4096]));
    assert!(error.to_string().starts_with("table: chunk 0 is damaged"), "{error}");
    reads(&file, &whole, 4096, 4096);
    until("the same file is sound again", || file.read_at(&mut block, 8192).is_ok());
    assert!(block == whole[8192..][..4096]);
}

#[test]
fn damaged_bytes_that_no_node_has_are_an_error_that_names_the_path() {
    let mut cluster = TestCluster::new(1);
    let (whole, patient) = table(&cluster, 1);
    let hasty = cluster.shard(1).within(Duration::from_millis(300));
    let mut opened = None;
    until("it opens", || {
        opened = hasty.get("table").wait().and_then(|object| object.open_checked().wait()).ok();
        opened.is_some()
    });
    cluster.damage(1, "table", MIB as u64);
    let fails = |file: &CheckedFile, why: &str| {
        let error = file.read_at(&mut [0; 2], MIB as u64 - 1).expect_err("the only copy is damaged");
        let text = error.to_string();
        assert!(text.starts_with("table: chunk 1 is damaged") && text.contains(why), "{text}");
        assert_eq!(ringway::Error::from(error).kind(), ringway::ErrorKind::Damaged);
        reads(file, &whole, 0, MIB);
    };
    fails(&opened.expect("it is open"), "no node has served sound bytes");
    cluster.stop(1);
    fails(&patient, "stopped");
}
