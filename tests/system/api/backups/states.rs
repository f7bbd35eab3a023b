//! Backups of clusters that are not well: without a quorum, or with a lost file.

use std::fs;

use ringway::admin::backup::{BackupError, Backups, RestoreOptions};
use ringway::testing::TestCluster;
use ringway::{ClusterId, Durability, NewSegment, NodeId};

use super::{back_up, cluster_with, incomplete, keep, names, open, restored, scratch};
use crate::calls::ShortCalls;
use crate::nodes::{FETCHED_BYTES, patient, register, seal};
use support::binary::{content, files};
use support::wait::{PATIENCE, until, until_some};

fn founding(nodes: &TestCluster, node: usize) -> ClusterId {
    until_some("the node knows the founding", || nodes.engine(node).admin().founding().wait().ok().flatten())
}

/// A node without a leader gave a backup that lacked acknowledged files, and the complete one was removed for it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_stale_version_is_refused_unless_allowed_and_then_replaces_no_backup() {
    let (dir, mut nodes) = (scratch(), TestCluster::new(3));
    let dir = dir.path();
    seal(&nodes.shard(1), "one", b"one");
    nodes
        .shard(1)
        .register(NewSegment::at("one"), patient(Durability::Landed(3)))
        .wait()
        .expect("registered");
    until("node 3 has a version for its next start", || nodes.root(3).join("shard-0000/readable").exists());
    nodes.stop(3);
    register(&nodes.shard(1), "two", b"two");
    let complete =
        until_some("a leader answers", || Backups::create(dir, nodes.engine(1), &keep(1)).ok()).backup;
    nodes.stop(1);
    nodes.stop(2);
    let engine = nodes.open(3);
    let refused = Backups::create(dir, engine, &keep(1));
    assert!(matches!(refused, Err(BackupError::NoShard(_))), "{refused:?}");
    assert_eq!(names(dir), std::slice::from_ref(&complete));
    let stale = back_up(dir, engine, &keep(1).allow_stale(true));
    assert_eq!((stale.stale, stale.removed.len()), (vec![0], 0));
    assert_eq!(restored(dir, &RestoreOptions::default().backup(complete)), ["one", "two"]);
}

/// One lost file froze every later backup at the version before it.
#[test]
fn a_lost_file_is_named_and_a_backup_that_has_it_brings_it_back() {
    let (early, late, mut nodes) = (scratch(), scratch(), cluster_with(&[]));
    let precious = content(1, FETCHED_BYTES);
    register(&nodes.shard(1), "lost", &precious);
    back_up(early.path(), nodes.engine(1), &keep(1));
    nodes.stop(1);
    for (path, _) in files(&nodes.root(1)).into_iter().filter(|(_, bytes)| *bytes == precious) {
        fs::remove_file(nodes.root(1).join(path)).expect("removed");
    }
    nodes.open(1);
    register(&nodes.shard(1), "later", b"later");
    let report = incomplete(Backups::create(late.path(), nodes.engine(1), &keep(1)));
    assert_eq!((report.files, report.missing[0].path.as_deref()), (1, Some("lost")));
    assert_eq!(back_up(early.path(), nodes.engine(1), &keep(1)).files, 2, "this directory has the content");
    open(early.path())
        .restore(nodes.engine(1), &RestoreOptions::default().paths(["lost"]))
        .expect("restored");
    until("the file is back", || Backups::create(late.path(), nodes.engine(1), &keep(1)).is_ok());
}

#[test]
fn the_founding_has_one_id_on_all_members_and_after_restarts() {
    let mut nodes = TestCluster::new(1).and_spares(1);
    let id = founding(&nodes, 1);
    nodes.stop(1);
    nodes.open(1);
    nodes.open(2);
    let (address, role) = (nodes.address(2), ringway::admin::members::MemberRole::Voter);
    until("node 2 is added", || {
        nodes.engine(1).admin().add_member(NodeId(2), address, role, PATIENCE).wait().is_ok()
    });
    assert_eq!((founding(&nodes, 1), founding(&nodes, 2)), (id, id));
    assert_ne!(founding(&TestCluster::new(1), 1), id);
}
