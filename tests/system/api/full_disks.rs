//! Full disks under objects and logs: reads and deletions go on, and writes fail at once and resume by themselves.

use std::fs;

use futures_util::FutureExt;
use ringway::admin::trash::TrashRules;
use ringway::status::ProblemKind;
use ringway::testing::TestCluster;
use ringway::{Batch, ChangeError, LogError, LogOptions, LogPosition, Shard, block_on};

use crate::disk::Disk;
use support::binary::content;
use support::wait::{PATIENCE, until};

const MIB: u64 = 1 << 20;

fn shard(cluster: &TestCluster, node: usize) -> Shard {
    cluster.shard(node).within(PATIENCE)
}

/// Puts objects of this size until the disks are full, and returns the batch that deletes them.
fn fill(shard: &Shard, bytes: usize) -> Batch {
    let mut deletions = Batch::new();
    for number in 0..2000 {
        match shard.put(format!("k/{number}"), content(number, bytes)).wait() {
            Ok(_) => deletions = deletions.delete(format!("k/{number}")),
            Err(ChangeError::DiskFull { .. }) if number > 0 => return deletions,
            Err(error) => panic!("put {number}: {error}"),
        }
    }
    panic!("the disk does not fill");
}

fn reads(cluster: &TestCluster, node: usize, bytes: usize) {
    let object = shard(cluster, node).get("k/0").wait().expect("it exists");
    assert!(object.read(..).wait().expect("read") == content(0, bytes));
}

fn resumes(shard: &Shard, bytes: usize) {
    until("a put succeeds", || shard.put("again", content(1, bytes)).wait().is_ok());
}

#[test]
fn a_put_that_no_majority_can_take_fails_with_an_error_of_its_own_until_there_is_room() {
    let cluster = TestCluster::new(3);
    let (writer, bytes) = (shard(&cluster, 1), 700_000);
    [2, 3].into_iter().for_each(|node| cluster.fill_disk(node, 7 * MIB));
    let deletions = fill(&writer, bytes);
    let is_named =
        || cluster.engine(2).problems().iter().any(|problem| problem.kind == ProblemKind::DiskFull);
    until("the node tells that it is full", is_named);
    let is_critical =
        || cluster.engine(1).problems().iter().any(|problem| problem.kind == ProblemKind::ShardFull);
    until("the node with space tells that the shard takes no writes", || {
        writer.put("more", content(1, bytes)).wait().is_err() && is_critical()
    });
    reads(&cluster, 3, bytes);
    writer.commit(deletions).wait().expect("a deletion needs no room");
    resumes(&writer, bytes);
    until("the problem ends", || !is_named() && !is_critical());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_log_refuses_records_on_a_full_disk_and_goes_on_without_a_hole() {
    let cluster = TestCluster::new(1);
    let log = shard(&cluster, 1).open_log("wal", LogOptions::default()).wait().expect("opened");
    cluster.fill_disk(1, 7 * MIB);
    let append = |number: u64| log.append(&content(number, 100_000)).wait();
    let refused = (0..200).find_map(|number| Some((number, append(number).err()?)));
    let Some((count, LogError::DiskFull)) = refused else { panic!("{refused:?}") };
    cluster.empty_disk(1);
    until("an append succeeds", || append(count).is_ok());
    let mut reader = shard(&cluster, 1).follow_log("wal", LogPosition::START);
    for number in 0..=count {
        let record = block_on(reader.next(PATIENCE)).expect("readable").expect("a record");
        assert!(record.bytes == content(number, 100_000), "record {number}");
    }

    cluster.fill_disk(1, 5 * MIB);
    assert_eq!((0..200).find_map(|number| append(number).err()), Some(LogError::DiskFull));
    let start = log.rotate().wait().expect("the reserve has room for the next file");
    log.trim(start).wait().expect("trimmed");
    until("an append succeeds", || log.append(b"again").wait().is_ok());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_with_one_node_down_and_one_full_puts_fail_and_deletions_go_on() {
    let mut cluster = TestCluster::new(3);
    cluster.stop(3);
    cluster.fill_disk(2, 6 * MIB);
    let deletions = fill(&shard(&cluster, 1), 16_000);
    shard(&cluster, 1).commit(deletions).wait().expect("a deletion needs no room");
    resumes(&shard(&cluster, 1), 16_000);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_log_outlasts_another_program_that_takes_the_last_block() {
    let mut cluster = TestCluster::unfounded(1, 1);
    let Some(disk) = Disk::in_memory(&cluster.root(1), 32 << 10, 10_000) else { return };
    cluster.open(1);
    cluster.found();
    cluster.wait_ready();
    let log = shard(&cluster, 1).open_log("wal", LogOptions::default()).wait().expect("opened");
    log.append(b"first").wait().expect("durable");
    let caught = disk.while_full(|| {
        let caught = log.append(&content(1, 100_000));
        until("appends are refused", || {
            log.append(b"refused").now_or_never() == Some(Err(LogError::DiskFull))
        });
        caught
    });
    disk.make_room();
    let caught = caught.wait();
    assert!(matches!(caught, Ok(_) | Err(LogError::TimedOut)), "{caught:?}");
    until("an append succeeds", || log.append(b"again").wait().is_ok());
    cluster.stop(1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_nodes_whose_disks_have_no_block_or_no_inode_start_read_and_delete_and_the_trash_gives_way() {
    for (kib, inodes, bytes) in [(24 << 10, 100_000, 300_000), (1 << 20, 400, 100)] {
        let mut cluster = TestCluster::unfounded(3, 1);
        let disks = (1..=3).map(|node| Disk::in_memory(&cluster.root(node), kib, inodes));
        let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
        let mut rules = TrashRules::default();
        rules.free_percent = 0;
        (1..=3).for_each(|node| _ = cluster.open_as(node, |builder| builder.trash(rules.clone())));
        cluster.found();
        cluster.wait_ready();
        let deletions = fill(&shard(&cluster, 1), bytes);
        for node in 1..=3 {
            cluster.stop(node);
            let other = |number| cluster.root(node).join(format!("other-{number}"));
            assert!((0..100_000).any(|number| fs::write(other(number), vec![1; bytes.min(4096)]).is_err()));
        }
        (1..=3).for_each(|node| cluster.restart(node));
        (1..=3).for_each(|node| reads(&cluster, node, bytes));
        shard(&cluster, 2).commit(deletions).wait().expect("a deletion needs no room");
        resumes(&shard(&cluster, 3), bytes);
        (1..=3).for_each(|node| cluster.stop(node));
        drop(disks);
    }
}
