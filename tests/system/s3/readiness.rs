//! Tests that `/-/ready` fails for what is wrong with one node, and for nothing that all nodes share.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use super::store::Store;
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::{Place, add_config, edit_config};
use support::binary::{content, printed, refused, succeeded};
use support::http::try_exchange;
use support::wait::PATIENCE;

const SLOW_LINK: &str = "[transfer]\nreceive_bytes_per_second = '1MiB'\n";

/// Returns the status of `/-/ready`, if the port answers.
pub fn probe(address: SocketAddr) -> Option<u16> {
    let request = format!("GET /-/ready HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    try_exchange(address, request.as_bytes(), PATIENCE).ok().map(|reply| reply.status)
}

/// Waits until the S3 ports of these nodes give this answer.
#[track_caller]
pub fn until_probed(store: &Store, nodes: &[u64], status: u16) {
    store.fleet.wait(&format!("the nodes {nodes:?} answer {status}"), |_| {
        nodes.iter().all(|node| probe(store.addresses[*node as usize - 1]) == Some(status))
    });
}

fn until_problem(store: &Store, node: u64, kind: &str) {
    store
        .fleet
        .wait(kind, |fleet| fleet.status(node).is_some_and(|one| one["problems"].to_string().contains(kind)));
}

fn restart(store: &mut Store, node: u64) {
    store.fleet.kill(node);
    store.fleet.start(node);
}

/// A drained node stayed ready, so its balancer learnt of the stop by failures.
#[test]
fn a_drained_node_is_not_ready_for_clients_on_either_port() {
    let store = Store::found(3, "1");
    for (line, status) in [("drain", 503), ("drain --undo", 200)] {
        store.fleet.retry_line(3, line);
        until_probed(&store, &[3], status);
        store.fleet.wait("the admin port agrees", |fleet| probe(fleet.admin[2]) == Some(status));
        until_probed(&store, &[1, 2], 200);
    }
}

/// A put that took ten seconds counted as a missing file, and two of them left a balancer no node.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_puts_on_their_way_leave_every_node_ready() {
    let mut store = Store::prepare(Fleet::temporary(3), "1");
    store.fleet.add_to_all(SLOW_LINK);
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    until_probed(&store, &[1, 2, 3], 200);
    let puts = [(1, "PUT /data/1"), (2, "PUT /data/2")].map(|(node, line)| {
        let request = store.request(node, line);
        thread::spawn(move || request.send(&content(node, 14 << 20)).succeeded())
    });
    // Node 3 receives both, and so gets the second one long after its commit.
    store.fleet.wait("node 3 has both objects", |fleet| {
        for (node, address) in fleet.numbers().zip(&store.addresses) {
            assert_eq!(probe(*address), Some(200), "node {node}");
            let reasons = fleet.status(node).expect("it answers")["not_ready"].to_string();
            assert!(!reasons.contains("missing"), "node {node}: {reasons}");
        }
        thread::sleep(Duration::from_millis(500));
        ["data/1", "data/2"].iter().all(|path| fleet.segments(3).join(path).exists())
    });
    puts.into_iter().for_each(|put| drop(put.join().expect("it succeeds")));
}

/// One lost object took every node out, until somebody deleted it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_start_waits_for_no_lost_object_and_a_node_that_is_cut_off_is_not_ready() {
    let mut store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/lost", &content(1, 50_000));
    store.fleet.at_rest();
    for node in 1..=3 {
        store.fleet.stop(node);
        // The node that took the put may have a second name of the file.
        let mut find = Command::new("find");
        find.arg(store.fleet.root.join(format!("node-{node}"))).args(["-size", "50000c", "-delete"]);
        succeeded(&find.output().expect("it runs"));
    }
    (1..=3).for_each(|node| store.fleet.start(node));
    until_problem(&store, 1, "file_lost");
    until_probed(&store, &[1, 2, 3], 200);
    refused(&store.fleet.run(1, &["status", "--check"]), 8, "not ready");
    (2..=3).for_each(|node| store.fleet.kill(node));
    until_probed(&store, &[1], 503);
    store.fleet.start(2);
    until_probed(&store, &[1, 2], 200);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_that_fails_takes_its_node_out_only_while_the_others_commit() {
    let mut store = Store::found(3, "2");
    let damage = |store: &mut Store, node| {
        store.fleet.stop(node);
        fs::write(store.fleet.root.join(format!("node-{node}/log-mark.shard-0000")), [0x55; 100])
            .expect("written");
        store.fleet.start(node);
        until_problem(store, node, "shard_unopened");
    };
    until_probed(&store, &[1, 2, 3], 200);
    damage(&mut store, 3);
    store.fleet.wait("node 3 names the shard", |fleet| {
        let answer = fleet.ask(3, "GET /-/ready", "", PATIENCE);
        answer.is_ok_and(|(status, why)| status == 503 && why.to_string().contains("shard 0 is not open"))
    });
    damage(&mut store, 2);
    until_problem(&store, 1, "no_leader");
    until_probed(&store, &[1, 2, 3], 200);
    restart(&mut store, 1);
    until_probed(&store, &[1, 2, 3], 200);
}

/// `drain` agreed while a shard had two voters, and the verdict then said that the shard had a leader.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_refills_its_disk_holds_up_a_drain_and_a_rollout() {
    let mut store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/a", &content(1, 64 << 20));
    store.fleet.at_rest();
    store.fleet.kill(2);
    let folder = store.fleet.root.join("node-2");
    let config = fs::read_to_string(store.fleet.config(2)).expect("it is there");
    fs::remove_dir_all(&folder).and_then(|()| fs::create_dir(&folder)).expect("emptied");
    fs::write(store.fleet.config(2), config).expect("written");
    add_config(&store.fleet.root, 2, SLOW_LINK);
    store.fleet.start(2);
    store.fleet.wait("node 2 fetches, and votes in the cluster's group only", |fleet| {
        assert_ne!(probe(store.addresses[1]), Some(200));
        fleet
            .status(2)
            .is_some_and(|one| one["shards"][0]["fetching"] == 1 && one["members"][1]["role"] == "voter")
    });
    refused(&store.fleet.run(3, &["drain", "--within", "5"]), 8, "node 2 has to catch up before it votes");
    assert_eq!(probe(store.addresses[1]), Some(503));
    until_probed(&store, &[1, 3], 200);
    store.fleet.kill(3);
    let verdict = printed(&store.fleet.run(1, &["cluster", "--check"]));
    assert!(verdict.starts_with("critical") && verdict.contains("0 of 1 shards have a leader"), "{verdict}");
    store.fleet.start(3);
    store.fleet.wait_leader();
    edit_config(&store.fleet.root, 2, SLOW_LINK, "");
    restart(&mut store, 2);
    until_probed(&store, &[2], 200);
    assert!(store.fleet.segments(2).join("data/a").exists());
    store.fleet.retry_line(3, "drain");
}

/// Frozen file system. A process of its own thaws it, also if the test is killed.
struct Frozen(Child);

impl Frozen {
    fn new(at: &std::path::Path) -> Self {
        let mut thaw = Command::new("sh");
        thaw.args(["-c", "cat; fsfreeze --unfreeze \"$0\""]).arg(at).stdin(Stdio::piped());
        let frozen = Self(thaw.spawn().expect("it runs"));
        succeeded(&Command::new("fsfreeze").arg("--freeze").arg(at).output().expect("it runs"));
        frozen
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.0.wait().expect("it ends with its input");
    }
}

/// A leader whose disk hung stayed ready and kept its lease, and the verdict was `healthy`.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_disk_hangs_loses_its_clients_its_leads_and_its_lease() {
    let place = Place::new();
    let at = place.root.join("node-1");
    let Some(_disk) = Disk::mount(&at, 96) else { return };
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(3)), "1");
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    store.fleet.retry_line(2, "cluster lease writer --mode automatic");
    for leader in [1, 2] {
        store.fleet.retry_line(2, "cluster hand-over writer --to 1");
        for group in [0, 1] {
            store.fleet.retry_line(2, &format!("transfer-leader --group {group} --to {leader}"));
        }
        until_probed(&store, &[1, 2, 3], 200);
        let frozen = Frozen::new(&at);
        store.fleet.wait("another node takes a put", |_| {
            let put =
                store.request(2, "PUT /data/a").try_send(&content(leader, 50_000), Duration::from_secs(5));
            put.is_ok_and(|reply| reply.status == 200)
        });
        until_probed(&store, &[1], 503);
        until_probed(&store, &[2, 3], 200);
        store.fleet.wait_other_leader(1);
        store.fleet.wait("the verdict names the disk", |fleet| {
            let verdict = printed(&fleet.run(2, &["cluster", "--check"]));
            verdict.contains("a disk does not answer") && !verdict.contains("network")
        });
        refused(&store.fleet.run(3, &["drain", "--within", "5"]), 8, "node 1 has a disk that hangs");
        drop(frozen);
        until_probed(&store, &[1], 200);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_full_disks_take_no_node_out_and_hold_up_no_start() {
    let place = Place::new();
    let mount = |node| Disk::mount(&place.root.join(format!("node-{node}")), 96);
    let Some(disks) = (1..=3).map(mount).collect::<Option<Vec<_>>>() else { return };
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(3)), "1");
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    until_probed(&store, &[1, 2, 3], 200);
    store.fleet.kill(3);
    store.fleet.wait("node 3 misses a put", |_| {
        store.request(1, "PUT /data/a").send(&content(1, 24 << 20)).status == 200
    });
    disks.iter().for_each(Disk::fill_to_the_last_block);
    store.fleet.start(3);
    (1..=3).for_each(|node| until_problem(&store, node, "shard_full"));
    until_probed(&store, &[1, 2, 3], 200);
    assert!(!store.fleet.segments(3).join("data/a").exists());
}

/// Three of four nodes vote in the cluster group. The start of the fourth waited for its vote for ever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_to_which_placement_gives_no_vote_becomes_ready() {
    let mut store = Store::found(4, "1\ncopies = 3");
    let learner = store.fleet.wait_some("a node does not vote", |fleet| {
        let voters = fleet.status(1)?["groups"][0]["voters"].as_array()?.clone();
        fleet.numbers().find(|node| !voters.contains(&(*node).into()))
    });
    restart(&mut store, learner);
    until_probed(&store, &[1, 2, 3, 4], 200);
}
