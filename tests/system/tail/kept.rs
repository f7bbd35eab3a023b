//! Growing files without a writer on real nodes: they outlive lost folders and replaced disks, and end when removed.

use std::fs;

use ringway::status::ProblemKind;
use ringway::testing::TestCluster;
use ringway::{Change, ChangeError, Durability, TailError, TailOptions};

use super::{Log, PATH, records};
use crate::nodes::patient;
use support::wait::{PATIENCE, until};

/// Returns three nodes with a file of 20 records that has no writer.
fn abandoned() -> (TestCluster, u64) {
    let nodes = TestCluster::new(3);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(20);
    log.durable(3);
    (nodes, log.len)
}

/// Removes the copies of a stopped node, and the file of its engine.
fn lose_folder(nodes: &mut TestCluster, node: usize) {
    let segments = nodes.shard(node).directory().to_owned();
    nodes.stop(node);
    fs::remove_dir_all(segments.with_file_name(".ringway").join("tails")).expect("the folder is there");
    let _only_the_writer_has_it = fs::remove_file(segments.join(PATH));
}

fn durable_on(nodes: &TestCluster, node: usize) -> u64 {
    nodes.shard(node).admin().tails().wait().expect("it runs").tails.iter().map(|tail| tail.durable).sum()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_leader_replaces_the_copies_of_lost_folders() {
    let (mut nodes, len) = abandoned();
    for node in 1..=3 {
        lose_folder(&mut nodes, node);
        nodes.open(node);
        until("the node has the file again", || durable_on(&nodes, node) == len);
    }
    let log = Log::open(&nodes.shard(2), 20);
    assert!(fs::read(nodes.shard(2).directory().join(log.tail.path())).expect("there") == records(0..20));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_whose_copies_are_all_lost_gives_an_error_until_that_is_accepted() {
    let (mut nodes, _) = abandoned();
    (1..=3).for_each(|node| lose_folder(&mut nodes, node));
    (1..=3).for_each(|node| _ = nodes.open(node));
    let open = || nodes.shard(2).open_tail(PATH, TailOptions::default().within(PATIENCE)).wait();
    assert_eq!(open().err(), Some(TailError::Lost));
    let is_named =
        |node| nodes.engine(node).problems().iter().any(|problem| problem.kind == ProblemKind::FileLost);
    until("the leader names the file", || (1..=3).any(is_named));
    assert_eq!(nodes.shard(2).admin().accept_tail_loss(PATH).wait(), Ok(true));
    assert!(open().expect("accepted").is_empty());
    until("the problem ends", || !(1..=3).any(is_named));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_engine_finds_its_own_file_again_after_the_leader_has_completed_a_shorter_copy() {
    let mut nodes = TestCluster::new(3);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(10);
    log.durable(3);
    nodes.stop(3);
    log.append(10);
    log.durable(2);
    let (len, path) = (log.len, nodes.shard(1).directory().join(PATH));
    nodes.stop(2);
    log.append(10);
    log.durable(1);
    drop(log);
    nodes.stop(1);
    (2..=3).for_each(|node| _ = nodes.open(node));
    until("the leader has completed the file", || durable_on(&nodes, 3) == len);
    nodes.open(1);
    let _log = Log::open(&nodes.shard(1), 30);
    assert!(fs::read(path).expect("there") == records(0..30));
}

#[test]
fn only_a_removal_ends_an_open_path_and_the_next_file_begins_empty() {
    let (nodes, _) = abandoned();
    let other = nodes.shard(2);
    fs::create_dir_all(other.directory().join("wal")).expect("made");
    fs::write(other.directory().join(PATH), "other content").expect("written");
    for change in [Change::register(PATH), Change::delete(PATH, "")] {
        let refused = other.batch(vec![change], patient(Durability::Committed)).wait();
        assert!(
            matches!(&refused, Err(ChangeError::Refused { why, .. }) if why.contains("growing")),
            "{refused:?}"
        );
    }
    assert_eq!(other.admin().remove_tail(PATH, PATIENCE).wait(), Ok(true));
    assert_eq!(other.admin().remove_tail(PATH, PATIENCE).wait(), Ok(false));
    until("every copy is gone", || (1..=3).all(|node| durable_on(&nodes, node) == 0));
    assert_eq!(Log::open(&nodes.shard(1), 0).len, 0, "the former writer's file is no part of the new one");
}

#[test]
fn calls_that_can_never_succeed_say_so() {
    let nodes = TestCluster::new(1);
    let (shard, options) = (nodes.shard(1), TailOptions::default().within(PATIENCE));
    assert!(matches!(shard.open_tail(PATH, options.surviving_on(0)).wait(), Err(TailError::Invalid { .. })));
    let refused = shard.open_tail("../up", options).wait().expect_err("no path").to_string();
    assert!(refused.contains(".."), "{refused}");
    let log = Log::open(&shard, 0);
    assert_eq!(
        log.tail.wait_durable(2, PATIENCE).wait(),
        Err(TailError::TooFewReplicas { asked: 2, nodes: 1 })
    );
}
