//! Tests the adapter for engines that do not report their files. Each cut becomes one batch, without files that are
//! still being written.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ringway::admin::directory::{CommitError, DirectoryAdapter, DirectoryScanError, SealRule, SkipReason};
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::status::ProblemKind;
use ringway::testing::TestCluster;
use ringway::{ChangeError, Durability, Shard, block_on};

use crate::nodes::{patient, seal};
use support::wait::{PATIENCE, until};

fn paths(shard: &Shard) -> Vec<(String, u32)> {
    let page = shard.segments(None, 1000).wait().expect("a page");
    page.segments.into_iter().map(|segment| (segment.path, segment.version)).collect()
}

fn listed(expected: &[(&str, u32)]) -> Vec<(String, u32)> {
    expected.iter().map(|(path, version)| ((*path).to_owned(), *version)).collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_each_cut_is_one_batch_of_what_was_added_updated_and_deleted_on_every_node() {
    let nodes = TestCluster::new(3);
    let shard = nodes.shard(2);
    let mut adapter = block_on(DirectoryAdapter::of(&shard, SealRule::All)).expect("it runs");
    let options = patient(Durability::Landed(3));
    ["a", "b", "deep/c"].iter().for_each(|path| seal(&shard, path, b"first"));
    let first = block_on(adapter.commit(&shard, options)).expect("committed").expect("there is news");
    assert!(first.segments.iter().all(|id| id.index == first.index), "one entry: {first:?}");
    assert_eq!((first.segments.len(), first.reached), (3, true));
    assert!(block_on(adapter.commit(&shard, options)).expect("still").is_none(), "nothing has changed");
    seal(&shard, "a", b"second, longer");
    fs::remove_file(shard.directory().join("b")).expect("removed");
    seal(&shard, "d", b"new");
    let second = block_on(adapter.commit(&shard, options)).expect("committed").expect("there is news");
    assert!(second.segments.iter().all(|id| id.index == second.index), "one entry: {second:?}");
    for node in 1..=3 {
        let replica = nodes.shard(node);
        replica.wait_installed(second.index, PATIENCE).wait().expect("it lands");
        assert_eq!(paths(&replica), listed(&[("a", 2), ("d", 1), ("deep/c", 1)]));
        assert_eq!(fs::read(replica.directory().join("a")).expect("there"), b"second, longer");
        until("what was deleted goes", || !replica.directory().join("b").exists());
    }
}

#[test]
fn a_file_that_is_still_written_to_is_left_out_until_it_is_sealed() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let sealed = |path: &str| !path.ends_with(".open");
    let mut adapter = DirectoryAdapter::new(shard.directory(), SealRule::Named(Box::new(sealed)), []);
    let mut growing = File::create(shard.directory().join("log.open")).expect("made");
    growing.write_all(b"half of").expect("written");
    seal(&shard, "a", b"whole");
    let cut = adapter.cut().expect("still");
    assert_eq!((cut.unsealed.as_slice(), cut.changes.len()), (&["log.open".to_owned()][..], 1));
    block_on(adapter.commit(&shard, patient(Durability::Committed))).expect("committed").expect("news");
    assert_eq!(paths(&shard), listed(&[("a", 1)]));
    growing.write_all(b" a log").expect("written");
    fs::rename(shard.directory().join("log.open"), shard.directory().join("log")).expect("sealed");
    block_on(adapter.commit(&shard, patient(Durability::Committed))).expect("committed").expect("news");
    assert_eq!(paths(&shard), listed(&[("a", 1), ("log", 1)]));
}

#[test]
fn a_file_counts_as_sealed_only_after_the_whole_quiet_time() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let quiet = Duration::from_millis(300);
    let mut adapter = DirectoryAdapter::new(shard.directory(), SealRule::Quiet(quiet), []);
    let options = patient(Durability::Committed);
    seal(&shard, "a", b"x");
    let early = adapter.cut().expect("still");
    assert_eq!(early.changes.is_empty(), early.unsealed == ["a"], "{early:?}");
    until("it is quiet", || block_on(adapter.commit(&shard, options)).expect("no error").is_some());
    assert_eq!(paths(&shard), listed(&[("a", 1)]));
}

#[test]
fn a_new_adapter_begins_with_what_the_manifest_has_and_registers_nothing_twice() {
    let mut nodes = TestCluster::new(1);
    let options = patient(Durability::Committed);
    let shard = nodes.shard(1);
    let mut adapter = block_on(DirectoryAdapter::of(&shard, SealRule::All)).expect("it runs");
    ["a", "b"].iter().for_each(|path| seal(&shard, path, b"same"));
    block_on(adapter.commit(&shard, options)).expect("committed").expect("news");
    nodes.stop(1);
    fs::remove_file(nodes.root(1).join("shard-0000/segments/b")).expect("removed while it was down");
    nodes.open(1);
    let shard = nodes.shard(1);
    until("the manifest is applied again", || paths(&shard).len() == 2);
    let mut adapter = block_on(DirectoryAdapter::of(&shard, SealRule::All)).expect("it runs");
    block_on(adapter.commit(&shard, options)).expect("committed").expect("news");
    assert_eq!(paths(&shard), listed(&[("a", 1)]), "the same content is the same version");
}

#[test]
fn a_cut_names_the_files_that_it_refuses() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let nowhere = DirectoryAdapter::new("/nonexistent/directory", SealRule::All, []);
    let error = nowhere.cut().expect_err("nothing is there");
    assert!(
        matches!(&error, DirectoryScanError::Read(_)) && error.to_string().contains("/nonexistent"),
        "{error}"
    );
    let many: Vec<String> = (0..10_001).map(|number| number.to_string()).collect();
    let adapter = DirectoryAdapter::new(shard.directory(), SealRule::All, many);
    assert!(matches!(adapter.cut().expect_err("too much"), DirectoryScanError::TooLarge { changes: 10_001 }));
    std::os::unix::fs::symlink("/etc/passwd", shard.directory().join("link")).expect("made");
    let cut = DirectoryAdapter::new(shard.directory(), SealRule::All, []).cut().expect("still");
    assert_eq!((cut.skipped[0].path.as_str(), cut.skipped[0].why), ("link", SkipReason::Symlink));
    assert!(cut.changes.is_empty());
}

#[test]
fn a_directory_that_never_holds_still_gives_no_cut() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    seal(&shard, "a", b"x");
    // The scan asks the rule once per file. This rule changes its answer each time.
    let minds = AtomicU64::new(0);
    let restless = move |_: &str| minds.fetch_add(1, Ordering::Relaxed).is_multiple_of(2);
    let mut adapter = DirectoryAdapter::new(shard.directory(), SealRule::Named(Box::new(restless)), []);
    let error = block_on(adapter.commit(&shard, patient(Durability::Committed)));
    assert!(matches!(error, Err(CommitError::Cut(DirectoryScanError::Restless))), "{error:?}");
}

#[test]
fn a_cut_whose_batch_does_not_happen_says_why_and_comes_again_with_the_next() {
    let mut nodes = TestCluster::unfounded(1, 1);
    nodes.open(1);
    let shard = nodes.shard(1);
    let mut adapter = DirectoryAdapter::new(shard.directory(), SealRule::All, []);
    seal(&shard, "a", b"x");
    let mut refused = |options| match block_on(adapter.commit(&shard, options)) {
        Err(CommitError::Change(error)) => error,
        other => panic!("{other:?}"),
    };
    let short = patient(Durability::Committed).within(Duration::from_millis(50));
    assert_eq!(refused(short), ChangeError::NoLeader { last: None });
    nodes.engine(1).admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait().expect("founded");
    let options = patient(Durability::Committed);
    block_on(adapter.commit(&shard, options)).expect("committed").expect("the same once more");
    assert_eq!(paths(&shard), listed(&[("a", 1)]));
    seal(&shard, "b", b"x");
    nodes.stop(1);
    let stopped = block_on(adapter.commit(&shard, options));
    assert!(matches!(stopped, Err(CommitError::Change(ChangeError::Stopped))), "{stopped:?}");
}

#[test]
fn a_file_that_changed_after_the_cut_is_refused_and_the_next_cut_has_it() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let mut adapter = DirectoryAdapter::new(shard.directory(), SealRule::All, []);
    seal(&shard, "a", b"as it was");
    let mut cut = adapter.cut().expect("still");
    seal(&shard, "a", b"as it became");
    let options = patient(Durability::Committed);
    let refused = shard.batch(std::mem::take(&mut cut.changes), options).wait();
    assert_eq!(refused, Err(ChangeError::Changed { path: "a".to_owned() }));
    assert!(paths(&shard).is_empty());
    block_on(adapter.commit(&shard, options)).expect("committed").expect("news");
    assert_eq!(paths(&shard), listed(&[("a", 1)]));
}

/// A node removes the files that it has fetched when their shard moves away. When the shard was back, an adapter that
/// had seen these files deleted them on every node, before they had been fetched again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_the_node_fetches_again_is_not_deleted_by_an_older_adapter() {
    let mut nodes = TestCluster::new(3);
    let options = patient(Durability::Landed(3));
    let mut first = block_on(DirectoryAdapter::of(&nodes.shard(1), SealRule::All)).expect("it runs");
    seal(&nodes.shard(1), "a", &[7; 20_000]);
    block_on(first.commit(&nodes.shard(1), options)).expect("committed").expect("news");
    let mut adapter = block_on(DirectoryAdapter::of(&nodes.shard(2), SealRule::All)).expect("it runs");
    let file = nodes.shard(2).directory().join("a");
    nodes.stop(2);
    // A folder under its name keeps the file on its way.
    fs::remove_file(&file).expect("removed");
    fs::create_dir(&file).expect("made");
    std::os::unix::fs::symlink("nowhere", file.join("link")).expect("made");
    nodes.open(2);
    let shard = nodes.shard(2);
    assert!(block_on(adapter.commit(&shard, options)).expect("no error").is_none());
    assert_eq!(paths(&shard), listed(&[("a", 1)]));
    assert_eq!(Vec::from_iter(adapter.spared()), ["a"]);
    fs::remove_dir_all(&file).expect("removed");
    shard.admin().sync(PATIENCE).wait().expect("the file comes");
    fs::remove_file(&file).expect("the engine removes it");
    assert!(matches!(block_on(adapter.commit(&shard, options)), Err(CommitError::MassDeletion { .. })));
    adapter.confirm_deletions();
    block_on(adapter.commit(&shard, options)).expect("committed").expect("news");
    assert!(adapter.spared().is_empty());
    assert!(paths(&shard).is_empty());
}

const FETCHED: [&str; 3] = ["a", "cold/b", "hot/c"];

/// Lets the second node fetch files and begin an adapter. Changes its directory while it is stopped.
fn restarted_after(change: impl FnOnce(&mut TestCluster, &Path)) -> TestCluster {
    let mut nodes = TestCluster::new(3);
    FETCHED.iter().for_each(|path| seal(&nodes.shard(1), path, &path.repeat(20_000).into_bytes()));
    commit_anew(&nodes.shard(1), Durability::Landed(3));
    commit_anew(&nodes.shard(2), Durability::Committed);
    let directory = nodes.shard(2).directory().to_owned();
    nodes.stop(2);
    change(&mut nodes, &directory);
    nodes.open(2);
    nodes
}

/// Commits a cut of a new adapter, and confirms whatever it deletes.
fn commit_anew(shard: &Shard, durability: Durability) {
    let mut adapter = block_on(DirectoryAdapter::of(shard, SealRule::All)).expect("it runs");
    if let Err(error) = block_on(adapter.commit(shard, patient(durability))) {
        assert!(matches!(error, CommitError::MassDeletion { .. }), "{error}");
        adapter.confirm_deletions();
        block_on(adapter.commit(shard, patient(durability))).expect("no error");
    }
}

/// Returns the paths that the second node names as removed and back.
fn returned(nodes: &TestCluster) -> Vec<String> {
    let problems = nodes.engine(2).problems().into_iter();
    problems.filter(|one| one.kind == ProblemKind::NotRegistered).filter_map(|one| one.path).collect()
}

/// The node had no link of the files that it had fetched, took their absence for a loss, and fetched them again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_fetched_files_that_the_engine_removes_while_the_node_is_stopped_are_deleted() {
    let nodes = restarted_after(|_, directory| {
        fs::remove_file(directory.join("a")).expect("removed");
        fs::remove_dir_all(directory.join("hot")).expect("removed");
    });
    let shard = nodes.shard(2);
    shard.admin().sync(PATIENCE).wait().expect("it has caught up");
    commit_anew(&shard, Durability::Committed);
    assert_eq!(paths(&shard), listed(&[("cold/b", 1)]));
    assert!(!shard.directory().join("a").exists() && !shard.directory().join("hot").exists());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_adapter_deletes_no_fetched_file_of_a_wiped_directory_or_of_a_bare_folder() {
    for gone in [&FETCHED[..], &["cold/b"]] {
        let nodes = restarted_after(|_, directory| {
            gone.iter().for_each(|path| fs::remove_file(directory.join(path)).expect("removed"));
            fs::write(directory.join("new"), b"x").expect("written");
        });
        let shard = nodes.shard(2);
        commit_anew(&shard, Durability::Committed);
        shard.admin().sync(PATIENCE).wait().expect("it has caught up");
        commit_anew(&shard, Durability::Committed);
        assert_eq!(paths(&shard).len(), 4);
        until("the files are named", || returned(&nodes) == gone);
        let kept =
            shard.admin().restore_missing_files(returned(&nodes), PATIENCE).wait().expect("they are there");
        assert_eq!(kept.restored, gone);
        until("the problems end", || returned(&nodes).is_empty());
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_file_comes_back_if_the_engine_of_another_node_has_gone_on_with_it() {
    let nodes = restarted_after(|nodes, directory| {
        fs::remove_file(directory.join("a")).expect("removed");
        seal(&nodes.shard(3), "later", b"x");
        commit_anew(&nodes.shard(3), Durability::Committed);
    });
    let shard = nodes.shard(2);
    shard.admin().sync(PATIENCE).wait().expect("it has caught up");
    commit_anew(&shard, Durability::Committed);
    assert!(shard.directory().join("a").exists() && paths(&shard).len() == 4);
    until("the file is named", || returned(&nodes) == ["a"]);
}

/// An adapter that had never committed kept the name of a lost file free, and deleted the file after a failover.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_a_standby_loses_comes_back() {
    let mut nodes = TestCluster::new(3);
    FETCHED.iter().for_each(|path| seal(&nodes.shard(1), path, &path.repeat(20_000).into_bytes()));
    commit_anew(&nodes.shard(1), Durability::Landed(3));
    block_on(DirectoryAdapter::of(&nodes.shard(2), SealRule::All)).expect("it runs");
    let lost = nodes.shard(2).directory().join("a");
    nodes.stop(2);
    fs::remove_file(&lost).expect("removed");
    nodes.open(2);
    nodes.shard(2).admin().sync(PATIENCE).wait().expect("it has caught up");
    assert!(lost.exists());
    commit_anew(&nodes.shard(2), Durability::Committed);
    assert_eq!(paths(&nodes.shard(2)).len(), 3);
}
