//! Calls whose replies are dropped, and calls that can never succeed.

use std::fs;
use std::time::Duration;

use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::admin::members::{MemberError, PlacementChange, RemovalOptions};
use ringway::status::Holders;
use ringway::testing::TestCluster;
use ringway::{
    Change, ChangeError, Condition, Durability, FollowError, Follower, NewSegment, NodeId, ShardId,
    TailError, TailOptions, block_on,
};

use super::{Log, PATH, read_to};
use crate::calls::ShortCalls;
use crate::nodes::{paths, patient, register, seal};
use support::wait::{NEVER, PATIENCE, until, until_some};

fn named(holders: Holders) -> Vec<u64> {
    holders.nodes().map(|node| node.0).collect()
}

#[test]
fn every_change_is_carried_out_although_its_reply_is_dropped() {
    let nodes = TestCluster::new(1);
    let (engine, shard, options) = (nodes.engine(1), nodes.shard(1), patient(Durability::Committed));
    ["deleted", "source", "updated"].into_iter().for_each(|path| _ = register(&shard, path, b"old"));
    let new = ["if", "merged", "once", "queued", "registered", "updated"];
    new.into_iter().for_each(|path| seal(&shard, path, b"new content"));
    drop(shard.register("registered".into(), options));
    drop(shard.update("updated".into(), options));
    drop(shard.delete("deleted", "done", options));
    drop(shard.apply_if([Condition::not_registered("if")], [Change::register("if")], options));
    drop(shard.apply_once("token", [], [Change::register("once")], options));
    drop(shard.compact("job", vec![NewSegment::at("merged")], vec!["source".to_owned()], options));
    drop(shard.enqueue(Change::register("queued")));
    until("all changes are applied", || {
        paths(&shard) == new && shard.open_file("updated").wait().is_ok_and(|found| found.bytes == 11)
    });

    let mut log = Log::open(&shard, 0);
    log.append(3);
    log.file.set_len(4).expect("cut");
    drop(log.tail.cut(4));
    until("the file is cut", || shard.admin().tails().wait().expect("it runs").tails[0].place.offset == 4);
    drop(log.tail.seal(NewSegment::at(PATH), options));
    drop(log);
    drop(shard.open_tail("abandoned", TailOptions::default().within(PATIENCE)).wait().expect("a quorum"));
    drop(shard.admin().remove_tail("abandoned", PATIENCE));
    until("no file grows", || shard.admin().growing_files(PATIENCE).wait().expect("a leader").is_empty());
    assert_eq!(paths(&shard), [&new[..], &[PATH]].concat());

    let mut change = PlacementChange::default();
    change.moves = Some(7);
    drop(engine.admin().set_placement(change, PATIENCE));
    drop(engine.admin().set_lease(
        LeaseKind::Writer,
        LeaseRule { mode: LeaseMode::Automatic, ..Default::default() },
        PATIENCE,
    ));
    until("the cluster has both changes", || {
        engine.admin().placement().wait().expect("it runs").moves == 7 && engine.primary_writer().is_some()
    });
}

/// `read_at` sent its request only when its reply was polled.
#[test]
fn a_request_reaches_another_node_although_replies_are_dropped_at_both_ends() {
    let nodes = TestCluster::new(2);
    drop(nodes.engine(2).admin().next_read());
    let (sender, received) = std::sync::mpsc::channel();
    let next = nodes.engine(2).admin().next_read();
    std::thread::spawn(move || sender.send(next.wait().map(|request| request.bytes.clone())));
    // The node answers in order, so it has both calls after this one.
    nodes.engine(2).admin().cluster().wait().expect("it runs");
    drop(nodes.engine(1).admin().read_at(NodeId(2), b"question".to_vec(), PATIENCE));
    assert_eq!(received.recv_timeout(PATIENCE), Ok(Ok(b"question".to_vec())));
}

/// These calls once advised to upgrade all members, in the moment before a new cluster had raised its level.
#[test]
fn a_cluster_takes_leases_and_rules_right_after_its_founding() {
    let mut nodes = TestCluster::unfounded(3, 1);
    (1..=3).for_each(|node| _ = nodes.open(node));
    let engine = nodes.engine(1);
    engine.admin().bootstrap_within(PATIENCE).wait().expect("all run");
    let lease = engine.admin().set_lease(LeaseKind::Writer, LeaseRule::default(), PATIENCE);
    let rules = engine.admin().set_placement(PlacementChange::default(), PATIENCE);
    assert_eq!((lease.wait(), rules.wait()), (Ok(()), Ok(())));
}

/// A node with a new disk knows no level, and once advised to upgrade all members.
#[test]
fn a_node_without_a_majority_does_not_blame_the_level() {
    let mut nodes = TestCluster::new(2);
    (1..=2).for_each(|node| nodes.stop(node));
    fs::remove_dir_all(nodes.root(1)).expect("removed");
    nodes.open(1);
    let (shard, short) = (nodes.shard(1), Duration::from_millis(100));
    let opened = shard.open_tail(PATH, TailOptions::default().within(short));
    let removed = shard.admin().remove_tail(PATH, short);
    let applied = shard.apply_once("token", [], [Change::delete("a", "done")], Durability::Committed.into());
    for error in [opened.wait().err(), removed.wait().err()] {
        assert!(matches!(error, Some(TailError::NoQuorum { .. })), "{error:?}");
    }
    assert_eq!(applied.wait(), Err(ChangeError::NoLeader { last: None }));
}

/// These calls once said that the node had stopped.
#[test]
fn a_node_without_the_shard_names_its_holders() {
    let nodes = TestCluster::new(2);
    let mut change = PlacementChange::default();
    change.copies = Some(1);
    nodes.engine(1).admin().set_placement(change, PATIENCE).wait().expect("committed");
    let is_elsewhere =
        |node| Some((node, nodes.shard(node).admin().tails().wait().expect("it runs").elsewhere?));
    let (node, holders) = until_some("a node gives the shard up", || (1..=2).find_map(is_elsewhere));
    assert_eq!(named(holders), [3 - node as u64]);
    let (shard, elsewhere) = (nodes.shard(node), Some(TailError::Elsewhere(holders)));
    assert_eq!(shard.open_tail(PATH, TailOptions::default().within(NEVER)).wait().err(), elsewhere);
    assert_eq!(shard.admin().remove_tail(PATH, NEVER).wait().err(), elsewhere);
    assert_eq!(shard.admin().growing_files(NEVER).wait().err(), elsewhere);
    assert_eq!(shard.admin().catch_up_tail(PATH, NEVER).wait().err(), elsewhere);
    assert_eq!(block_on(shard.follow_tail(PATH).next(NEVER)), Err(FollowError::Elsewhere(holders)));
}

#[test]
fn a_node_that_is_being_removed_opens_no_file_and_still_serves_readers() {
    let mut nodes = TestCluster::new(3);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(3);
    log.durable(3);
    nodes.stop(3);
    let mut options = RemovalOptions::default();
    options.wait = Some(Duration::ZERO.into());
    let removal = nodes.engine(2).admin().remove_member_with(NodeId(2), options, PATIENCE).wait();
    assert!(matches!(removal, Err(MemberError::CopiesNeeded { .. })), "{removal:?}");
    let shard = nodes.engine(2).shard(ShardId(0)).expect("there is one");
    let refused = shard.open_tail(PATH, TailOptions::default().within(NEVER)).wait();
    let Err(TailError::Elsewhere(holders)) = refused else { panic!("{refused:?}") };
    assert!(named(holders) == [1, 3] && holders.to_string().contains("removal"), "{holders}");
    read_to(&mut shard.follow_tail(PATH), &mut Vec::new(), log.len);
}

/// Such readers once got empty answers for ever, as for a file that is yet to come.
#[test]
fn a_reader_learns_that_its_path_is_bad_or_its_file_has_ended() {
    let nodes = TestCluster::new(2);
    let (shard, replica, options) = (nodes.shard(1), nodes.shard(2), patient(Durability::Committed));
    for path in ["../up", "", "/etc", "a//b"] {
        let refused = block_on(replica.follow_tail(path).next(NEVER));
        assert!(matches!(refused, Err(FollowError::Path { .. })), "{path:?}: {refused:?}");
    }
    let mut earlier: Option<Follower> = None;
    for is_sealed in [false, true] {
        let mut log = Log::open(&shard, 0);
        assert_eq!(log.len, 0, "the new file has nothing of the removed one");
        log.append(3);
        log.durable(2);
        if let Some(mut earlier) = earlier.take() {
            let gap = block_on(earlier.next(PATIENCE));
            assert!(matches!(gap, Err(FollowError::Gap { from }) if from.offset == 0), "{gap:?}");
        }
        let mut reader = replica.follow_tail(PATH);
        read_to(&mut reader, &mut Vec::new(), log.len);
        if is_sealed {
            log.tail.seal(NewSegment::at(PATH), options).wait().expect("registered");
            shard.delete(PATH, "done", options).wait().expect("committed");
            replica.admin().sync(PATIENCE).wait().expect("a leader");
            assert_eq!(block_on(reader.next(NEVER)), Err(FollowError::Removed));
        } else {
            let removal = std::thread::scope(|scope| {
                let waiting = scope.spawn(|| block_on(reader.next(NEVER)));
                assert_eq!(shard.admin().remove_tail(PATH, PATIENCE).wait(), Ok(true));
                waiting.join().expect("it ends")
            });
            assert_eq!(removal, Err(FollowError::Removed));
            assert_eq!(log.tail.wait_majority(NEVER).wait(), Err(TailError::Removed));
            fs::remove_file(shard.directory().join(PATH)).expect("the engine's own");
        }
        earlier = Some(reader);
    }
}

/// A single node once acknowledged bytes that its file did not have.
#[test]
fn bytes_beyond_the_end_of_a_file_are_never_durable() {
    let nodes = TestCluster::new(1);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(1);
    log.tail.advance(100);
    let short = Err(TailError::Short { expected: 100, found: 4 });
    assert_eq!(log.tail.wait_durable(1, NEVER).wait(), short);
}

#[test]
fn a_superseded_writer_learns_why_its_seal_has_failed() {
    let nodes = TestCluster::new(2);
    let mut first = Log::open(&nodes.shard(1), 0);
    first.append(1);
    first.durable(2);
    assert_eq!(first.tail.ended(), None);
    let _second = Log::open(&nodes.shard(2), 1);
    let refused = first.tail.seal(NewSegment::at(PATH), patient(Durability::Committed)).wait();
    assert!(matches!(refused, Err(ChangeError::File { .. })), "{refused:?}");
    let why = first.tail.ended();
    assert!(matches!(why, Some(TailError::Superseded { .. })), "{why:?}");
}

#[test]
fn a_second_engine_on_a_root_is_told_that_the_first_one_is_in_this_process() {
    let nodes = TestCluster::new(1);
    let refused = nodes.builder(1).open().expect_err("the root is in use").to_string();
    assert!(refused.contains("another `Engine` of this process"), "{refused}");
}
