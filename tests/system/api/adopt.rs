//! Tests copied data roots: a node refuses one until `adopt` has been run on it, and then reuses its data.

use std::fs;

use ringway::admin::config::NodeConfig;
use ringway::admin::members::MemberRole;
use ringway::admin::offline::{AdoptError, IdentityError, RootError, adopt};
use ringway::admin::repair::SyncError;
use ringway::status::GroupStatus;
use ringway::testing::TestCluster;
use ringway::{Change, ClusterId, LogIndex, NodeId, ShardId};

use super::members::{add, holds, votes_everywhere};
use crate::nodes::{fetched, register};
use support::binary::{copy_tree, flip_bit};
use support::wait::{PATIENCE, until};

const BYTES: usize = 100_000;

/// Runs three nodes and reserves an address for a fourth. They have twenty segments of the first node, and one whose
/// file its engine has removed again.
fn written() -> TestCluster {
    let nodes = TestCluster::with(3, |builder| builder.shards(2)).and_spares(1);
    (0..20).for_each(|index| drop(register(&nodes.shard(1), &format!("before/{index}"), &[index; BYTES])));
    register(&nodes.shard(1), "deep/er/pinned", &[99; BYTES]);
    fs::remove_file(nodes.shard(1).directory().join("deep/er/pinned")).expect("it was there");
    fs::remove_dir_all(nodes.shard(1).directory().join("deep")).expect("it was there");
    until("all have all", || (2..=3).all(|node| holds(&nodes.shard(node), 21)));
    nodes
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_copied_root_is_refused_until_it_is_adopted_and_fetches_only_what_came_later_or_is_damaged() {
    let mut nodes = written();
    nodes.stop(1);
    copy_tree(&nodes.root(1), &nodes.root(4));
    nodes.open(1);
    let refused = nodes.builder(4).open().expect_err("it is another's").to_string();
    assert!(refused.contains("node 1") && refused.contains("ringway adopt"), "{refused}");
    flip_bit(&nodes.root(4).join("shard-0000/segments/before/3"), BYTES as u64 / 2);
    let later = register(&nodes.shard(2), "later", &[50; BYTES]);
    let config = nodes.config(4);
    let done = adopt(config.clone()).expect("it is a copy");
    assert_eq!(done.from, NodeId(1));
    let [(ShardId(0), Some(applied)), (ShardId(1), _)] = done.shards[..] else { panic!("{done:?}") };
    assert!(applied < later.index && applied > LogIndex(20), "{applied}");
    assert_eq!(adopt(config), Err(AdoptError::Own { node: NodeId(4) }));

    nodes.open(4);
    let status = nodes.engine(4).status().wait().expect("it runs");
    assert!(status.shards[0].applied >= applied.0 && !status.ready, "{status:?}");
    let has_voted = |group: &GroupStatus| group.term > 0 || !group.voters.is_empty();
    assert!(!status.groups.iter().any(has_voted), "no vote of the original's: {:?}", status.groups);
    let alone = nodes.shard(4).admin().sync(std::time::Duration::from_millis(300)).wait();
    assert!(matches!(alone, Err(SyncError::NoLeader { .. })), "it is no member: {alone:?}");
    assert_eq!(add(&nodes, 2, 4, MemberRole::Voter), Ok(()));
    until("node 4 votes", || votes_everywhere(nodes.engine(2), 4, 3));
    let synced = nodes.shard(4).admin().sync(PATIENCE).wait().expect("it is a member");
    assert_eq!(synced.snapshot, None, "the entries before are its own");
    assert!(holds(&nodes.shard(4), 22));
    assert_eq!(fetched(&nodes, 4), 2 * BYTES as u64, "what came later, and what was damaged");
    let content = |path| fs::read(nodes.shard(4).directory().join(path)).expect("it landed");
    assert!(content("before/3") == [3; BYTES] && content("deep/er/pinned") == [99; BYTES]);
    // The adopted node has its own session, so its proposals do not collide with those of the original.
    register(&nodes.shard(4), "own", &[4; BYTES]);
    register(&nodes.shard(1), "the original's", &[1; BYTES]);
    until("all have all", || (1..=4).all(|node| holds(&nodes.shard(node), 24)));
    nodes.stop(4);
    nodes.open(4);
    until("it starts as any", || nodes.engine(4).status().wait().expect("it runs").ready);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_root_that_was_moved_as_a_whole_is_read_anew_though_every_inode_is_as_it_was() {
    let mut nodes = written();
    let queued = nodes.shard(1).enqueue(Change::delete("before/0", "compacted")).wait();
    assert!(queued.is_ok(), "{queued:?}");
    until("it is deleted", || holds(&nodes.shard(2), 20));
    nodes.stop(1);
    fs::rename(nodes.root(1), nodes.root(4)).expect("moved");
    flip_bit(&nodes.root(4).join("shard-0000/segments/before/7"), BYTES as u64 / 2);
    let refused = nodes.builder(4).open().expect_err("it is another's").to_string();
    assert!(refused.contains("ringway adopt"), "{refused}");

    let config = nodes.config(4);
    let with = |change: &dyn Fn(&mut NodeConfig)| {
        let mut config = config.clone();
        change(&mut config);
        adopt(config)
    };
    let other = with(&|config| config.cluster = ClusterId([8; 16]));
    assert!(
        matches!(other, Err(AdoptError::Root(RootError::Identity(IdentityError::OtherCluster { .. })))),
        "{other:?}"
    );
    let other = with(&|config| config.shards = 3);
    assert!(
        matches!(other, Err(AdoptError::Root(RootError::Identity(IdentityError::OtherShards { .. })))),
        "{other:?}"
    );
    let nobody = with(&|config| config.root = nodes.root(1));
    assert!(
        matches!(nobody, Err(AdoptError::Root(RootError::Disk { .. } | RootError::NoNode { .. }))),
        "{nobody:?}"
    );
    let own = with(&|config| config.node = NodeId(1));
    assert_eq!(own, Err(AdoptError::Own { node: NodeId(1) }));

    let done = adopt(config.clone()).expect("it is a copy");
    let aside: Vec<_> = done.aside.iter().filter_map(|path| path.file_name()?.to_str()).collect();
    assert_eq!(aside, ["queue.aside-1", "cluster.aside-1"]);
    let gone = nodes.engine(2).admin().remove_member(NodeId(1), PATIENCE).wait();
    assert_eq!(gone, Ok(()));
    nodes.open(4);
    assert_eq!(add(&nodes, 3, 4, MemberRole::Voter), Ok(()));
    until("node 4 votes", || votes_everywhere(nodes.engine(2), 4, 3));
    until("it has everything", || holds(&nodes.shard(4), 20));
    assert_eq!(fetched(&nodes, 4), BYTES as u64, "what had rotted");
}

/// Replaces the root of node 1 by a copy whose `identity` has the inode number of the original.
fn restore_with_the_same_inode(nodes: &TestCluster) {
    let (root, original) = (nodes.root(1), nodes.root(1).with_extension("original"));
    fs::rename(&root, &original).expect("moved");
    copy_tree(&original, &root);
    fs::rename(original.join("identity"), root.join("identity")).expect("moved");
    fs::remove_dir_all(original).expect("removed");
}

/// Regression test: after `rm -r` and `cp -a`, ext4 gave `identity` its old inode number, and the copy passed for the
/// original.
#[test]
fn a_restored_root_is_a_copy_also_with_the_inode_number_of_the_original() {
    let mut nodes = TestCluster::new(1);
    nodes.stop(1);
    if fs::metadata(nodes.root(1)).and_then(|facts| facts.created()).is_err() {
        return support::skip("a file system with times of creation");
    }
    // A root of an earlier build has no such file. Damage, or a file for another identity, refuses no root either.
    let birth = nodes.root(1).join("birth");
    let sound = fs::read(&birth).expect("a new root has it");
    let mut other = [&[0; 68], &sound[68..76]].concat();
    other.extend(crc32fast::hash(&other).to_le_bytes());
    for bytes in [Some(&sound[..79]), Some(&[&sound[..79], &[!sound[79]]].concat()), Some(&other), None] {
        fs::remove_file(&birth).expect("each start writes it");
        bytes.iter().for_each(|bytes| fs::write(&birth, bytes).expect("written"));
        nodes.open(1);
        nodes.stop(1);
    }
    assert_eq!(adopt(nodes.config(1)), Err(AdoptError::Own { node: NodeId(1) }));
    restore_with_the_same_inode(&nodes);
    let refused = nodes.builder(1).open().expect_err("it is a copy").to_string();
    assert!(refused.contains("is a copy"), "{refused}");
    adopt(nodes.config(1)).expect("it is a copy");
    nodes.open(1);
}
