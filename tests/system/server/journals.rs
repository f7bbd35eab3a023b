//! Journals on nodes that also serve S3 over encrypted links, watch the shard's directory, or make cuts.

use std::convert::identity;
use std::fs;
use std::iter::repeat_with;
use std::path::PathBuf;

use ringway::admin::duties::LeaseKind;
use ringway::{Journal, LogError, Node, NodeId, ShardId, block_on};

use super::found;
use crate::access::fleet::{certs, set_head, tls};
use crate::cluster::fleet::Fleet;
use crate::journal::list::{List, append, leader, long_lease};
use crate::processes::add_config;
use crate::s3::store::Store;
use support::binary::{content, write};
use support::wait::{PATIENCE, until};

/// Lets each node write the journal of shard 0 in turn. `beside` gets the writer's number while the journal has records
/// that no file covers.
fn each_node_writes(fleet: &Fleet, nodes: &[Node], mut beside: impl FnMut(u64)) {
    let admin = nodes[0].engine().admin();
    admin.set_shard_lease(ShardId(0), LeaseKind::Writer, long_lease(), PATIENCE).wait().expect("all run");
    let lists = Vec::from_iter(nodes.iter().map(|node| List::open(node.engine(), List::options())));
    for round in 0..3 {
        let (at, writer) = leader(&lists);
        append(&writer, 40 * round..40 * round + 30);
        writer.commit(lists[at].flush_of(&writer)).wait().expect("it leads");
        append(&writer, 40 * round + 30..40 * round + 40);
        beside(at as u64 + 1);
        let next = Some(NodeId((at as u64 + 1) % 3 + 1));
        admin.hand_shard_lease_over(ShardId(0), LeaseKind::Writer, next, PATIENCE).wait().expect("all run");
        until("the writer ends", || writer.ended().is_some());
    }
    for list in &lists {
        assert_eq!((list.current(), list.file_count()), (Ok(Vec::from_iter(0..120)), 3));
    }
    fleet.wait("no node has a problem", |_| nodes.iter().all(|node| node.engine().problems().is_empty()));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_journal_shares_its_shard_with_a_bucket_over_tls() {
    let store = Store::prepare(Fleet::temporary(3), "1");
    certs(&store.fleet.root, &["--node", "1", "--node", "2", "--node", "3"]);
    store.fleet.numbers().for_each(|node| set_head(&store.fleet, node, &tls("require")));
    let nodes = found(&store.fleet);
    store.done(1, "PUT /bucket", b"");
    each_node_writes(&store.fleet, &nodes, |writer| {
        let other = writer % 3 + 1;
        store.put(other, &format!("bucket/{writer}"), writer, 2 << 20);
    });
    for writer in 1..=3 {
        let got = store.done(writer, &format!("GET /bucket/{writer}"), b"");
        assert!(got.body == content(writer, 2 << 20));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_journal_shares_its_shard_with_a_watched_directory() {
    let fleet = Fleet::temporary(3);
    fleet.add_to_all("[register.0]\nquiet_seconds = 1\n");
    let nodes = found(&fleet);
    each_node_writes(&fleet, &nodes, |writer| {
        write(&fleet.segments(writer), &format!("table-{writer}"), &content(writer, 100_000));
        until_all_have(&fleet, &nodes, 0, writer);
    });
}

/// The journal opened in such a shard, and ended after the first cuts and hand-overs.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_journal_refuses_a_shard_with_cuts_and_works_beside_it() {
    let fleet = Fleet::temporary(3);
    fleet.set_shards("2");
    add_config(&fleet.root, 1, "[register.1]\nmarkers = ['table-*']\n");
    let nodes = found(&fleet);
    for node in &nodes {
        // A node may learn of the section after the opening.
        let opened = Journal::open(node.engine(), ShardId(1), "db", List::options()).wait();
        let error = opened.map_or_else(identity, |mut journal| {
            repeat_with(|| block_on(journal.next())).find_map(Result::err).expect("the steps do not end")
        });
        assert!(matches!(&error, LogError::Refused { why } if why.contains("[register.1]")), "{error:?}");
    }
    each_node_writes(&fleet, &nodes, |writer| {
        write(&directory(&nodes[0], 1), &format!("table-{writer}"), &content(writer, 100_000));
        until_all_have(&fleet, &nodes, 1, writer);
    });
}

fn directory(node: &Node, shard: u32) -> PathBuf {
    node.shard(ShardId(shard)).expect("there").directory().to_owned()
}

fn until_all_have(fleet: &Fleet, nodes: &[Node], shard: u32, table: u64) {
    let read = |node| fs::read(directory(node, shard).join(format!("table-{table}"))).ok();
    fleet
        .wait("all have the table", |_| nodes.iter().all(|node| read(node) == Some(content(table, 100_000))));
}
