//! Growing files while nodes join, leave and are replaced; over TLS; and under a limit of the rate.

use std::fs;
use std::time::{Duration, Instant};

use ringway::admin::access::{Access, Certificates};
use ringway::admin::config::{Rates, TlsMode};
use ringway::admin::members::MemberRole;
use ringway::testing::TestCluster;
use ringway::{NewSegment, NodeId, ShardId, block_on};

use super::{Durability, Log, PATH, patient, read_to, records};
use crate::nodes::SECRET;
use support::binary::{run, succeeded};
use support::wait::{PATIENCE, until};

/// Appends durable records until a condition holds.
fn append_until(log: &mut Log, what: &str, mut done: impl FnMut() -> bool) {
    until(what, || {
        log.append(20);
        log.durable(2);
        done()
    });
}

/// Returns the members, once all of them vote in both groups and nobody is leaving.
fn voting(nodes: &TestCluster) -> Vec<u64> {
    let members = nodes.engine(1).admin().members().wait().expect("it runs");
    let all_vote = members.iter().all(|of| of.seats.len() == 2 && of.seats.iter().all(|seat| seat.voter));
    members.into_iter().filter(|_| all_vote).map(|member| member.node).collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_grows_while_a_node_joins_one_leaves_and_one_loses_its_disk() {
    let mut nodes = TestCluster::new(3).and_spares(1);
    until("the founders vote", || voting(&nodes) == [1, 2, 3]);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(100);
    log.durable(3);

    nodes.open(4);
    let address = nodes.address(4);
    let joined = nodes.engine(1).admin().add_member(NodeId(4), address, MemberRole::Voter, PATIENCE).wait();
    joined.expect("committed");
    let removed = nodes.engine(1).admin().remove_member(NodeId(2), PATIENCE).wait();
    removed.expect("committed");
    append_until(&mut log, "node 4 has the place of node 2", || voting(&nodes) == [1, 3, 4]);
    nodes.stop(2);

    nodes.stop(3);
    fs::remove_dir_all(nodes.root(3)).expect("removed");
    nodes.open(3);
    append_until(&mut log, "node 3 votes again, with its new disk", || {
        let groups = nodes.engine(3).status().wait().expect("it runs").groups;
        let follows = groups.iter().all(|group| ["follower", "leader"].contains(&group.role.as_str()));
        // A node follows as soon as a change of the voters has begun. The change needs node 1 until it is committed.
        groups.len() == 2 && follows && voting(&nodes) == [1, 3, 4]
    });

    // The writer is lost. The others have come one after the other, and have every record.
    let (len, next) = (log.len, log.next);
    drop(log);
    nodes.stop(1);
    let mut log = Log::open(&nodes.shard(4), next);
    assert_eq!(log.len, len);
    log.append(10);
    log.durable(2);
    let content = fs::read(nodes.shard(4).directory().join(PATH)).expect("there");
    assert!(content == records(0..log.next), "a record is missing");
    let (mut reader, mut read) = (nodes.shard(3).follow_tail(PATH), Vec::new());
    read_to(&mut reader, &mut read, log.len);
    assert!(read == content);
}

#[test]
fn a_growing_file_is_copied_over_tls() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = dir.path().to_str().expect("utf-8");
    succeeded(&run(&["certs", folder, "--node", "1", "--node", "2", "--node", "3"]));
    let read = |name: String| fs::read(dir.path().join(name)).expect("it was made");
    let mut nodes = TestCluster::unfounded(3, 1);
    for node in 1..=3 {
        let own = read(format!("node-{node}.pem"));
        let certificates = Certificates::from_pem(&read("authority.pem".to_owned()), &own, &own);
        let certificates = certificates.expect("certificates of this node");
        nodes.open_as(node, |builder| builder.tls(TlsMode::Require, certificates));
    }
    nodes.found();
    let mut log = Log::open(&nodes.shard(2), 0);
    log.append(3000);
    log.durable(3);
    let (mut reader, mut read) = (nodes.shard(3).follow_tail(PATH), Vec::new());
    read_to(&mut reader, &mut read, log.len);
    assert!(read == records(0..3000));
    for node in 1..=3 {
        let access = block_on(nodes.engine(node).admin().access_status()).expect("it runs");
        assert!(access.plain.is_empty(), "{access:?}");
    }
    // Another node takes the file over, and reads what it lacks over TLS too.
    nodes.stop(2);
    let mut log = Log::open(&nodes.shard(1), 3000);
    log.append(100);
    log.durable(2);
    log.tail.seal(NewSegment::at(PATH), patient(Durability::Landed(2))).wait().expect("registered");
    let content = fs::read(nodes.shard(3).directory().join(PATH)).expect("landed");
    assert!(content == records(0..3100));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_takes_its_part_of_a_limit() {
    const RATE: u64 = 4 << 20;
    /// Number of bytes that pass without delay after a pause.
    const BURST: u64 = 2 << 20;
    let nodes = TestCluster::new(2);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(10);
    log.durable(2);
    let before = log.len;
    let limits = Rates { serve: Some(RATE), ..Rates::default() };
    nodes.engine(1).admin().set_rates(limits).wait().expect("they are limits");
    nodes
        .engine(2)
        .admin()
        .set_rates(Rates { receive: Some(RATE), ..Rates::default() })
        .wait()
        .expect("limits");
    let begun = Instant::now();
    log.append(8000);
    log.durable(2);
    let sent = log.len - before;
    let least = Duration::from_millis((sent - BURST) * 1000 / RATE);
    assert!(sent > 2 * BURST && begun.elapsed() >= least, "{sent} bytes in {:?}", begun.elapsed());
    for (node, direction) in [(1, "serve"), (2, "receive")] {
        let rates = nodes.engine(node).status().wait().expect("it runs").rates;
        let limit = rates.iter().find(|rate| rate.direction == direction).expect("both are there");
        let bytes: u64 = limit.works.iter().map(|work| work.bytes).sum();
        assert_eq!(bytes, sent, "{limit:?}");
        // A replica that lacks more than a moment's appends catches up. It leaves the way to live segments.
        assert!(limit.works[1].bytes > 0, "{limit:?}");
    }
    let shard = nodes.engine(2).shard(ShardId(0)).expect("there is one");
    let (mut reader, mut read) = (shard.follow_tail(PATH), Vec::new());
    read_to(&mut reader, &mut read, log.len);
    assert!(read == records(0..8010));
}

/// A replica that lacked a long part of a file began it anew after every broken connection.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_replica_that_catches_up_goes_on_after_a_broken_connection() {
    const OTHER: &str = "fedcba9876543210fedcba9876543210fedcba9876543210fedcba9876543210";
    const MIB: u64 = 1 << 20;
    let nodes = TestCluster::new(2);
    let mut log = Log::open(&nodes.shard(1), 0);
    log.append(1);
    log.durable(2);
    let limits = Rates { receive: Some(2 * MIB), ..Rates::default() };
    nodes.engine(2).admin().set_rates(limits).wait().expect("they are limits");
    let received = || {
        let rates = nodes.engine(2).status().wait().expect("it runs").rates;
        let limit = rates.iter().find(|rate| rate.direction == "receive").expect("it is there");
        limit.works.iter().map(|work| work.bytes).sum::<u64>()
    };
    log.append(10_000);
    until("most of it is there", || received() > log.len / 4 * 3);
    // The connections end with the secret that they rely on.
    let access = |previous| Access::new(OTHER, previous).expect("a secret");
    for node in [1, 2] {
        block_on(nodes.engine(node).admin().set_access(access(Some(SECRET)))).expect("it runs");
    }
    block_on(nodes.engine(1).admin().set_access(access(None))).expect("it runs");
    log.durable(2);
    assert!(received() < log.len + MIB, "{} bytes for {}", received(), log.len);
}
