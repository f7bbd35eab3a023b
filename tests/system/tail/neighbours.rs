//! Growing files beside the other ways to change and to read a shard.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use ringway::admin::checkpoint::{ActiveFile, ActiveFiles, CaptureMode, CheckpointError, Frozen};
use ringway::admin::directory::{DirectoryAdapter, SealRule};
use ringway::admin::members::PlacementChange;
use ringway::testing::TestCluster;
use ringway::{Change, ChangeError, Durability, NewSegment, NodeId, TailOptions, Ticket, block_on};

use super::{Log, PATH, read_to, records};
use crate::nodes::{is_registered, patient, seal, seal_in};
use support::wait::{PATIENCE, until};

#[test]
fn a_change_of_an_open_path_says_what_to_do_and_holds_no_queue_up() {
    let nodes = TestCluster::new(2);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(3);
    log.durable(2);
    let options = patient(Durability::Committed);
    // Node 2 has no file under the path.
    for shard in [nodes.shard(1), nodes.shard(2)] {
        for change in [Change::register(PATH), Change::Update(PATH.into()), Change::delete(PATH, "done")] {
            let refused = shard.batch([change.clone()], options).wait().expect_err("the file grows");
            assert!(matches!(refused, ChangeError::Refused { ordinal: Some(0), .. }), "{refused:?}");
            assert!(refused.to_string().contains("seal or remove"), "{refused}");
            shard.enqueue(change).wait().expect("there is room");
        }
        seal(&shard, "other", b"content");
        shard.enqueue(Change::register("other")).wait().expect("there is room");
        assert_eq!(shard.admin().drain(PATIENCE).wait(), Ok(0));
        let refused = shard.admin().refused(Ticket(0)).wait().expect("it runs");
        assert!(refused.len() == 3 && refused.iter().all(|one| one.why.contains("growing")), "{refused:?}");
        assert!(is_registered(&shard, "other"));
    }
    log.append(3);
    log.tail.seal(NewSegment::at(PATH), options).wait().expect("the file is unharmed");
}

#[test]
fn an_adapter_leaves_out_the_file_of_a_writer_and_of_a_former_writer() {
    let nodes = TestCluster::new(2);
    let (shard, options) = (nodes.shard(1), patient(Durability::Landed(2)));
    let mut adapter = DirectoryAdapter::new(shard.directory(), SealRule::All, []);
    let mut log = Log::open(&shard, 0);
    log.append(3);
    log.durable(2);
    seal(&shard, "a", b"content");
    let mut cut = adapter.cut().expect("still");
    block_on(adapter.spare_awaited(&shard, &mut cut, PATIENCE)).expect("a leader");
    assert_eq!((cut.changes.len(), cut.unsealed), (1, vec![PATH.to_owned()]));

    let mut next = Log::open(&nodes.shard(2), 3);
    next.append(3);
    next.durable(2);
    // The former engine has not noticed the new one.
    fs::write(shard.directory().join(PATH), b"stale").expect("written");
    let done = block_on(adapter.commit(&shard, options)).expect("committed").expect("there is news");
    assert_eq!(done.segments.len(), 1);
    next.tail.seal(NewSegment::at(PATH), options).wait().expect("registered");
    block_on(adapter.commit(&shard, options)).expect("the sealed file is no obstacle");
    assert_eq!(shard.open_file(PATH).wait().expect("landed").bytes, next.len);
}

/// An adapter once registered a trimmed file of a log again, and deleted one that it did not find.
#[test]
fn an_adapter_leaves_the_sealed_files_of_a_log_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    let [trimmed, absent] = [3, 4].map(|number| format!("wal/ringlog-{number:020}"));
    [trimmed.as_str(), "wal/other"].into_iter().for_each(|path| seal_in(dir.path(), path, b"content"));
    let cut = DirectoryAdapter::new(dir.path(), SealRule::All, [absent]).cut().expect("still");
    assert_eq!(cut.changes.iter().map(Change::path).collect::<Vec<_>>(), ["wal/other"]);
}

struct Fixed(Frozen);

impl ActiveFiles for Fixed {
    fn freeze(&self) -> Result<Frozen, String> {
        Ok(self.0.clone())
    }

    fn thaw(&self) {}
}

#[test]
fn a_checkpoint_copies_a_growing_file_and_never_takes_its_path() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let mut log = Log::open(&shard, 0);
    log.append(3);
    let checkpoint = |path: &str, deleted: &str| {
        let files = vec![ActiveFile::new(PATH, path, CaptureMode::Copy { bytes: 4 })];
        let hooks = Arc::new(Fixed(Frozen { files, deleted: vec![deleted.to_owned()] }));
        shard.admin().checkpoint(hooks, PATIENCE, patient(Durability::Committed)).wait()
    };
    checkpoint("copy", PATH).expect("the path has no segment to delete");
    let refused = checkpoint(PATH, "copy");
    assert!(
        matches!(&refused, Err(CheckpointError::Path { why, .. }) if why.contains("growing")),
        "{refused:?}"
    );
    assert!(is_registered(&shard, "copy"));
    assert!(fs::read(shard.directory().join(PATH)).expect("there") == records(0..3));
}

#[test]
fn a_view_names_the_growing_files() {
    let nodes = TestCluster::new(2);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(3);
    let view = || nodes.shard(2).admin().current_partial_view(PATIENCE).wait().expect("a leader");
    let before = view();
    log.tail.seal(NewSegment::at(PATH), patient(Durability::Landed(2))).wait().expect("registered");
    assert_eq!((before.growing(), view().growing()), (&[PATH.to_owned()][..], &[][..]));
}

/// Returns three nodes with a file that has no writer, and whose last appends node 3 lacks. Node 2 is stopped.
fn with_abandoned_file() -> (TestCluster, u64) {
    let mut nodes = TestCluster::new(3);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(10);
    log.durable(3);
    nodes.stop(3);
    log.append(10);
    log.durable(2);
    let len = log.len;
    drop(log);
    nodes.stop(2);
    nodes.open(3);
    (nodes, len)
}

fn durable_on(nodes: &TestCluster, node: usize) -> u64 {
    nodes.shard(node).admin().tails().wait().expect("it runs").tails[0].durable
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_drain_waits_until_another_node_has_a_file_without_a_writer() {
    let (nodes, len) = with_abandoned_file();
    let report = nodes.engine(1).admin().wait_for_copies(PATIENCE).wait().expect("it runs");
    assert!(report.is_safe(), "{report}");
    assert_eq!(durable_on(&nodes, 3), len);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_a_file_without_a_writer_is_removed_without_any_loss() {
    let (mut nodes, len) = with_abandoned_file();
    nodes.open(2);
    nodes.engine(2).admin().remove_member(NodeId(1), PATIENCE).wait().expect("no loss has to be accepted");
    assert_eq!(durable_on(&nodes, 3), len, "the removal has not waited");
    until("node 1 has left the shard", || {
        let groups = nodes.engine(2).status().wait().expect("it runs").groups;
        groups.iter().all(|group| group.voters == [2, 3])
    });
    nodes.stop(1);
    let mut content = Vec::new();
    read_to(&mut nodes.shard(3).follow_tail(PATH), &mut content, len);
    assert!(content == records(0..20));
    assert_eq!(Log::open(&nodes.shard(3), 20).len, len);
}

/// The node once fetched the whole shard again, only to learn that the file had ended.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_returns_gives_up_its_copy_of_a_file_that_has_ended() {
    let mut nodes = TestCluster::new(3);
    let mut change = PlacementChange::default();
    change.copies = Some(2);
    let leaving = nodes.engine(1).admin().try_placement(change).wait().expect("it runs").plan[0].from[0];
    let (away, holder) = (leaving as usize, leaving as usize % 3 + 1);
    let mut log = Log::open(&nodes.shard(holder), 0);
    log.append(3);
    log.durable(3);
    nodes.stop(away);
    until("a leader takes the rules", || {
        nodes.engine(holder).admin().set_placement(change, PATIENCE).wait().is_ok()
    });
    let state = |nodes: &TestCluster| {
        let mut replicas =
            nodes.engine(holder).admin().placement().wait().expect("it runs").shards.remove(0).replicas;
        replicas.retain(|replica| replica.node == leaving);
        replicas.pop().map(|replica| replica.state)
    };
    until("the node has left the group", || state(&nodes).as_deref() == Some("deleting"));
    assert_eq!(nodes.shard(holder).admin().remove_tail(PATH, PATIENCE).wait(), Ok(true));
    nodes.open(away);
    until("the node has deleted the shard", || {
        state(&nodes).inspect(|state| assert_eq!(state, "deleting")).is_none()
    });
}

#[test]
fn the_only_holder_of_a_growing_file_cannot_be_stopped_safely() {
    let nodes = TestCluster::new(1);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(3);
    log.durable(1);
    let report = nodes.engine(1).admin().wait_for_copies(Duration::ZERO).wait().expect("it runs");
    assert!(report.at_risk.iter().any(|file| file.growing && file.good_copies == 0), "{report}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_cannot_get_a_growing_file_lists_it_and_is_not_ready() {
    let nodes = TestCluster::new(3);
    let blocked = nodes.leader() % 3 + 1;
    let obstacle = nodes.root(blocked).join("shard-0000/.ringway/tails");
    fs::write(&obstacle, b"no folder").expect("written");
    let shard = nodes.shard(blocked % 3 + 1);
    drop(shard.open_tail("empty", TailOptions::default().within(PATIENCE)).wait().expect("a quorum"));
    let mut log = Log::open(&shard, 0);
    log.append(3);
    log.durable(2);
    let not_ready = || nodes.engine(blocked).status().wait().expect("it runs").not_ready;
    until("only the file with bytes counts", || not_ready() == ["shard 0: 1 growing file missing"]);
    let tails = nodes.shard(blocked).admin().tails().wait().expect("it runs").tails;
    assert!(
        tails.len() == 2 && tails.iter().all(|tail| tail.is_missing && tail.voters == [1, 2, 3]),
        "{tails:?}"
    );
    fs::remove_file(obstacle).expect("removed");
    until("the node is ready", || not_ready().is_empty());
}

/// The stale file once stayed. An adapter registered it, and the next file of that name began with its bytes.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removal_takes_the_file_of_a_former_writer_out_of_its_directory() {
    for restarts in [false, true] {
        let mut nodes = TestCluster::new(2);
        let mut first = Log::open(&nodes.shard(1), 0);
        first.append(3);
        first.durable(2);
        let mut second = Log::open(&nodes.shard(2), 3);
        second.append(3);
        second.durable(2);
        if restarts {
            nodes.stop(1);
            nodes.open(1);
        }
        assert_eq!(nodes.shard(2).admin().remove_tail(PATH, PATIENCE).wait(), Ok(true));
        assert_eq!(Log::open(&nodes.shard(1), 0).len, 0, "restarts: {restarts}");
    }
}
