//! Tests the trash through the library.

use std::fs;
use std::time::Duration;

use ringway::admin::members::PlacementChange;
use ringway::admin::trash::{TrashCause, TrashRules, TrashSelection, TrashSource};
use ringway::testing::TestCluster;
use ringway::{Change, Durability, NewSegment, SegmentFilter, ShardId, TailOptions};

use crate::calls::ShortCalls;
use crate::nodes::{patient, register, seal};
use support::binary::content;
use support::wait::{PATIENCE, until, until_some};

const SHARD: ShardId = ShardId(0);

/// Returns rules by which a trash keeps its files although the machine's disk may be nearly full.
fn rules() -> TrashRules {
    let mut rules = TrashRules::default();
    rules.free_percent = 0;
    rules
}

fn keeping(keep: Duration) -> TrashRules {
    let mut rules = rules();
    rules.keep = keep;
    rules
}

/// Puts a file and deletes it, and waits until the trash has it.
fn discard(nodes: &TestCluster, bytes: usize) {
    let shard = nodes.shard(1).within(PATIENCE);
    shard.put("mistake", content(1, bytes)).wait().expect("committed");
    shard.commit(ringway::Batch::new().delete("mistake")).wait().expect("committed");
    until("the trash has the file", || trashed(nodes) == 1);
}

fn trashed(nodes: &TestCluster) -> u64 {
    nodes.engine(1).admin().trash_status().wait().expect("it answers").files
}

/// An embedded node had no trash unless its author asked for one, so a mistaken deletion was final.
#[test]
fn an_embedded_node_has_a_trash_whose_files_come_back_or_expire() {
    let mut nodes = TestCluster::new(1);
    discard(&nodes, 100);
    let restored =
        nodes.engine(1).admin().restore_trashed(SHARD, &TrashSelection::default()).expect("it answers");
    assert_eq!(restored.restored, 1);
    nodes.shard(1).commit(ringway::Batch::new().delete("mistake")).wait().expect("committed");
    until("the trash has the file again", || trashed(&nodes) > 0);
    nodes.stop(1);

    let plain = ringway::Engine::builder().config(nodes.config(1)).secret(TestCluster::SECRET);
    let status = nodes.open_as(1, |_| plain).admin().trash_status().wait().expect("it answers");
    assert_eq!(status.keep_seconds, 24 * 3600);
    nodes.stop(1);
    nodes.open_as(1, |builder| builder.trash(keeping(Duration::from_secs(1))));
    until("the file has expired", || trashed(&nodes) == 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_trash_of_an_embedded_node_gives_way_to_a_put() {
    let nodes = TestCluster::new(1);
    discard(&nodes, 16 << 20);
    nodes.fill_disk(1, 8 << 20);
    until("the put has room", || nodes.shard(1).put("next", content(2, 12 << 20)).wait().is_ok());
    assert_eq!(trashed(&nodes), 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_without_a_trash_restores_pages_of_files_with_their_labels_and_no_source_of_a_compaction() {
    let mut nodes = TestCluster::new(2);
    nodes.stop(1);
    nodes.open_as(1, |builder| builder.trash(keeping(Duration::ZERO)));
    let (origin, replica) = (nodes.shard(1), nodes.shard(2));
    // The labels are long enough for a listing of several pages.
    let labels =
        |path: &str| (10..40).map(|label| (label.to_string(), format!("{path:-<250}"))).collect::<Vec<_>>();
    let paths: Vec<String> = (100..180).map(|number| format!("t/{number}")).collect();
    let all = patient(Durability::Landed(2));
    for paths in paths.chunks(20) {
        paths.iter().for_each(|path| seal(&origin, path, path.as_bytes()));
        let new = |path: &String| {
            Change::Register(NewSegment { tier: 2, labels: labels(path), ..NewSegment::at(path) })
        };
        origin.batch(paths.iter().map(new), all).wait().expect("it is committed");
    }
    register(&origin, "source", b"source");
    replica.admin().sync(PATIENCE).wait().expect("nothing is missing");
    seal(&origin, "merged", b"merged");
    origin
        .compact("job", vec![NewSegment::at("merged")], vec!["source".to_owned()], all)
        .wait()
        .expect("committed");
    origin
        .batch(paths.iter().map(|path| Change::delete(path, "a mistake")), all)
        .wait()
        .expect("it is committed");
    fs::remove_dir_all(origin.directory().join("t")).expect("removed");
    until("the trash has all", || {
        nodes.engine(2).admin().trash_status().wait().is_ok_and(|trash| trash.files == 81)
    });
    nodes.stop(2);
    nodes.open_as(2, |builder| builder.trash(rules()));

    let (engine, selection) = (nodes.engine(1), TrashSelection::default());
    until("node 2 answers", || engine.trash_page(SHARD, None, &[]).is_ok_and(|page| page.next.is_some()));
    let listed = engine.trashed(SHARD, &selection).expect("it answers").files;
    assert_eq!((listed.len(), listed[80].cause, &listed[0].nodes[..]), (81, TrashCause::Replaced, &[2][..]));
    let done = engine.admin().restore_trashed(SHARD, &selection).expect("the node holds the shard");
    assert_eq!((done.restored, done.failures), (80, Vec::new()));
    let found = origin.find(SegmentFilter::All, None).wait().expect("it answers").segments;
    assert_eq!(found.len(), 81);
    for (segment, path) in found[1..].iter().zip(&paths) {
        assert_eq!((&segment.path, segment.tier, &segment.labels), (path, 2, &labels(path)));
        assert_eq!(fs::read(origin.directory().join(path)).expect("there"), path.as_bytes());
    }
    assert_eq!(engine.admin().trash_status().wait().expect("it answers").files, 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_copy_of_a_growing_file_goes_to_the_trash_when_its_shard_leaves() {
    let mut nodes = TestCluster::unfounded(3, 1);
    (1..=3).for_each(|node| _ = nodes.open_as(node, |builder| builder.trash(rules())));
    nodes.found();
    nodes.engine(1).admin().raise_level(PATIENCE).wait().expect("all nodes have this build");
    let (shard, bytes) = (nodes.shard(1), content(1, 30_000));
    let tail = until_some("it opens", || {
        shard.open_tail("wal/1", TailOptions::default().within(PATIENCE)).wait().ok()
    });
    fs::write(shard.directory().join("wal/1"), &bytes).expect("written");
    tail.advance(30_000);
    assert_eq!(tail.wait_durable(3, PATIENCE).wait().expect("they run"), 3);
    let mut change = PlacementChange::default();
    change.copies = Some(1);
    nodes.engine(1).admin().set_placement(change, PATIENCE).wait().expect("it is committed");
    let (engine, all) = (nodes.engine(1), TrashSelection::default());
    until("a node has given its copy up", || {
        engine.trashed(SHARD, &all).is_ok_and(|listed| listed.files.iter().any(|file| !file.nodes.is_empty()))
    });
    let to = tempfile::tempdir().expect("a directory");
    assert_eq!(engine.restore_trashed_to(SHARD, &all, to.path()).expect("it answers").restored, 1);
    assert!(fs::read(to.path().join("wal/1")).expect("there") == bytes);
}

/// Starts two nodes with a trash, which has the deleted file `a` with the content `old`.
fn with_deleted_file() -> (TestCluster, TrashSelection) {
    let mut nodes = TestCluster::unfounded(2, 1);
    (1..=2).for_each(|node| _ = nodes.open_as(node, |builder| builder.trash(rules())));
    nodes.found();
    let shard = nodes.shard(1);
    register(&shard, "a", b"old");
    nodes.shard(2).admin().sync(PATIENCE).wait().expect("nothing is missing");
    shard
        .batch([Change::delete("a", "done")], patient(Durability::Committed))
        .wait()
        .expect("it is committed");
    fs::remove_file(shard.directory().join("a")).expect("removed");
    until("the trash has it", || {
        nodes.engine(2).admin().trash_status().wait().is_ok_and(|trash| trash.files == 1)
    });
    let mut selection = TrashSelection::default();
    selection.overwrite = true;
    (nodes, selection)
}

/// A restore once registered the old file, which ended the growing one on every node.
#[test]
fn a_restore_leaves_a_path_alone_under_which_a_file_grows() {
    let (nodes, selection) = with_deleted_file();
    let shard = nodes.shard(1);
    let tail =
        until_some("it opens", || shard.open_tail("a", TailOptions::default().within(PATIENCE)).wait().ok());
    fs::write(shard.directory().join("a"), b"new").expect("written");
    tail.advance(3);
    assert_eq!(tail.wait_durable(2, PATIENCE).wait().expect("they run"), 2);
    for node in [2, 1] {
        let done = nodes.engine(node).admin().restore_trashed(SHARD, &selection).expect("it holds the shard");
        assert!(done.restored == 0 && done.failures[0].why.contains("a growing file"), "{done:?}");
    }
    assert_eq!(fs::read(shard.directory().join("a")).expect("there"), b"new");
}

/// A fetched file has no second name, so a restore over it once destroyed it.
#[test]
fn a_restore_overwrites_only_a_version_that_the_node_can_keep() {
    let (nodes, selection) = with_deleted_file();
    register(&nodes.shard(1), "a", b"new");
    (1..=2).for_each(|node| _ = nodes.shard(node).admin().sync(PATIENCE).wait().expect("nothing is missing"));
    let done = nodes.engine(2).admin().restore_trashed(SHARD, &selection).expect("it holds the shard");
    assert!(done.restored == 0 && done.failures[0].why.contains("cannot keep"), "{done:?}");
    assert_eq!(fs::read(nodes.shard(2).directory().join("a")).expect("there"), b"new");
    let done = nodes.engine(1).admin().restore_trashed(SHARD, &selection).expect("it holds the shard");
    assert_eq!((done.restored, done.failures), (1, Vec::new()));
}

#[test]
fn a_trash_without_space_is_a_problem_before_anything_is_deleted() {
    let mut nodes = TestCluster::unfounded(1, 1);
    let mut rules = rules();
    rules.free_percent = 100;
    let engine = nodes.open_as(1, |builder| builder.trash(rules));
    until("it is told", || engine.problems().iter().any(|problem| problem.message.contains("keeps nothing")));
}
