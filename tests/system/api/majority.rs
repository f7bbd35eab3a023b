//! Calls with their defaults succeed only when a majority has their files.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::time::Duration;

use ringway::admin::directory::{CommitError, DirectoryAdapter, SealRule};
use ringway::admin::members::MemberError;
use ringway::admin::repair::VersionVector;
use ringway::testing::TestCluster;
use ringway::{Change, ChangeError, ChangeOptions, NewSegment, NodeId, block_on};

use crate::calls::ShortCalls;
use crate::nodes::{Appender, FETCHED_BYTES, fetched, is_registered, paths, seal};
use support::wait::{PATIENCE, until, until_some};

const PATH: &str = "file";
const SHORT: Duration = Duration::from_millis(300);

/// Returns three nodes, of which only the first has a file. A folder has its path on the others.
fn with_blocked_file() -> TestCluster {
    let nodes = TestCluster::new(3);
    (2..=3).for_each(|node| seal(&nodes.shard(node), &format!("{PATH}/stray"), b"stray"));
    seal(&nodes.shard(1), PATH, &[7; FETCHED_BYTES]);
    nodes
}

fn unblock(nodes: &TestCluster, node: usize) {
    fs::remove_file(nodes.shard(node).directory().join(PATH).join("stray")).expect("removed");
}

fn has_file(nodes: &TestCluster, node: usize) -> bool {
    fs::read(nodes.shard(node).directory().join(PATH)).is_ok_and(|found| found == [7; FETCHED_BYTES])
}

fn patient() -> ChangeOptions {
    ChangeOptions::default().within(PATIENCE)
}

/// Returns whether an attempt on a loaded machine has ended before its commit.
fn is_early(error: &ChangeError) -> bool {
    matches!(error, ChangeError::OutcomeUnknown | ChangeError::NoLeader { .. })
}

/// A registration succeeded with one copy, and the loss of that node took the file.
#[test]
fn a_registration_and_its_repetition_fail_until_a_majority_has_the_file() {
    let nodes = with_blocked_file();
    let shard = nodes.shard(1);
    let register = |options| shard.register(NewSegment::at(PATH), options).wait();
    for _ in 0..2 {
        let error = until_some("it is committed", || {
            Some(register(ChangeOptions::default().within(SHORT)).expect_err("one copy"))
                .filter(|error| !is_early(error))
        });
        assert!(error.is_retryable() && error.to_string().contains("is committed"), "{error}");
        let committed = error.into_committed().expect("it tells the commit");
        assert_eq!((committed.landed, committed.replicas, committed.reached), (1, 3, false));
        assert!(is_registered(&shard, PATH));
    }
    unblock(&nodes, 2);
    assert_eq!(register(patient()).map(|done| (done.landed, done.reached)), Ok((2, true)));
    assert!(has_file(&nodes, 2));
}

/// A repetition found its own version in the manifest, and succeeded with one copy.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_repeated_update_of_a_version_fails_until_a_majority_has_the_file() {
    let nodes = with_blocked_file();
    let shard = nodes.shard(1);
    let version = VersionVector::default().changed_by(NodeId(1));
    let update = |options: ChangeOptions| {
        block_on(shard.admin().update_merged(NewSegment::at(PATH), &version, options, |_| None))
    };
    let short = ChangeOptions::default().within(SHORT);
    until("it is committed", || {
        update(short).expect_err("one copy");
        is_registered(&shard, PATH)
    });
    update(short).expect_err("still one copy");
    unblock(&nodes, 2);
    update(patient()).expect("it has a majority");
    assert!(has_file(&nodes, 2));
}

/// `drain` returned 0 as soon as the queue was empty.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_drain_counts_the_files_that_no_majority_has_also_after_a_restart() {
    let mut nodes = with_blocked_file();
    nodes.shard(1).enqueue(Change::register(PATH)).wait().expect("queued");
    until("it has left the queue", || {
        nodes.shard(1).admin().registrar().wait().expect("it runs").applied == 1
    });
    assert_eq!(nodes.shard(1).admin().drain(SHORT).wait(), Ok(1));
    nodes.restart(1);
    assert!(is_registered(&nodes.shard(1), PATH));
    assert_eq!(nodes.shard(1).admin().drain(SHORT).wait(), Ok(1));
    unblock(&nodes, 3);
    assert_eq!(nodes.shard(1).admin().drain(PATIENCE).wait(), Ok(0));
    assert!(has_file(&nodes, 3));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_adapter_waits_again_for_a_cut_that_no_majority_had() {
    let nodes = with_blocked_file();
    let shard = nodes.shard(1);
    let mut adapter = block_on(DirectoryAdapter::of(&shard, SealRule::All)).expect("it runs");
    for _ in 0..2 {
        until("it is committed", || {
            match block_on(adapter.commit(&shard, ChangeOptions::default().within(SHORT))) {
                Err(CommitError::Change(ChangeError::NotOnMajority { .. })) => true,
                Err(CommitError::Change(error)) if is_early(&error) => false,
                other => panic!("{other:?}"),
            }
        });
    }
    unblock(&nodes, 2);
    assert!(block_on(adapter.commit(&shard, patient())).expect("it has a majority").is_some());
    assert!(has_file(&nodes, 2));
    assert_eq!(block_on(adapter.commit(&shard, patient())).expect("scanned"), None);
}

/// A compaction deleted its sources on every node, although no other node could take its result.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_compaction_keeps_its_sources_until_a_majority_has_room_for_its_result() {
    const BYTES: usize = 1 << 20;
    let mut nodes = TestCluster::new(3);
    nodes.stop(3);
    let shard = nodes.shard(1);
    seal(&shard, "source", b"rows");
    shard.register(NewSegment::at("source"), patient()).wait().expect("two nodes are a majority");
    seal(&shard, "result", &vec![7; BYTES]);
    let result = shard.directory().join("result");
    fs::set_permissions(&result, fs::Permissions::from_mode(0o664)).expect("ours");
    let facts =
        || fs::metadata(&result).map(|found| (found.ino(), found.mode(), found.mtime_nsec())).expect("there");
    let before = facts();
    let compact =
        |options| shard.compact("job", vec!["result".into()], vec!["source".to_owned()], options).wait();
    nodes.fill_disk(2, BYTES as u64 / 2);
    let refused = compact(ChangeOptions::default().within(SHORT));
    assert!(
        matches!(refused, Err(ChangeError::DiskFull { .. } | ChangeError::NoMajority { .. })),
        "{refused:?}"
    );
    assert!(is_registered(&shard, "source") && !is_registered(&shard, "result"));
    nodes.empty_disk(2);
    let earlier = fetched(&nodes, 2);
    compact(patient()).expect("there is room");
    assert_eq!(paths(&shard), ["result"]);
    assert_eq!(fs::read(nodes.shard(2).directory().join("result")).expect("landed"), vec![7; BYTES]);
    assert!(fetched(&nodes, 2) - earlier <= 2 * BYTES as u64, "each attempt sends the result once at most");
    until("the hidden segments are gone", || fs::metadata(&result).expect("there").nlink() <= 2);
    assert_eq!(facts(), before, "the engine's file is as it was");
}

/// The removal went on while the engine appended. Its node could neither seal the file nor copy it any more.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_is_not_removed_while_its_engine_appends_to_a_growing_file() {
    let nodes = TestCluster::new(3);
    let mut writer = Appender::with(&nodes.shard(3), "wal", b"first");
    let remove = || nodes.engine(1).admin().remove_member(NodeId(3), PATIENCE).wait();
    let refused = remove();
    assert!(matches!(&refused, Err(MemberError::Refused { why }) if why.contains("\"wal\"")), "{refused:?}");
    writer.append(b", second");
    writer.tail.seal(NewSegment::at("wal"), patient()).wait().expect("the node still takes changes");
    assert_eq!(remove(), Ok(()));
}

/// An adapter deleted the files of an emptied directory on every node.
#[test]
fn an_adapter_refuses_a_mass_deletion_until_it_is_confirmed() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let names = ["a", "b", "c", "d", "e"];
    names.iter().for_each(|path| seal(&shard, path, &path.repeat(1000).into_bytes()));
    let mut adapter = block_on(DirectoryAdapter::of(&shard, SealRule::All)).expect("it runs");
    let commit = |adapter: &mut DirectoryAdapter| block_on(adapter.commit(&shard, patient()));
    let remove = |paths: &[&str]| {
        paths.iter().for_each(|path| fs::remove_file(shard.directory().join(path)).expect("removed"));
    };
    commit(&mut adapter).expect("committed");
    remove(&names);
    ["f", "g", "h"].iter().for_each(|path| seal(&shard, path, &path.repeat(1000).into_bytes()));
    commit(&mut adapter).expect("a compaction is no mass deletion");

    remove(&["f", "g", "h"]);
    for new in [0, 9000] {
        seal(&shard, "anew", &vec![7; new]);
        let refused = commit(&mut adapter);
        let Err(CommitError::MassDeletion { paths: gone, bytes }) = refused else { panic!("{refused:?}") };
        assert_eq!((gone, bytes), (paths(&shard), 3000), "later writes end no refusal");
    }
    adapter.confirm_deletions();
    commit(&mut adapter).expect("it is wanted");
    assert_eq!(paths(&shard), ["anew"]);

    remove(&["anew"]);
    let mut next = DirectoryAdapter::new(shard.directory(), SealRule::All, ["anew".to_owned()]);
    for adapter in [&mut adapter, &mut next] {
        let refused = commit(adapter);
        assert!(matches!(refused, Err(CommitError::MassDeletion { bytes: 9000, .. })), "{refused:?}");
    }
}
