//! Tests that a full node learns of deletions, and that an upload in parts costs nothing that is kept.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use super::store::Store;
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::Place;
use support::binary::{both_outputs, content, printed, write};

const MIB: usize = 1 << 20;
/// Size of the keys whose deletion frees a full log. Up to 16 MiB of entries wait before the record that cuts the log.
const KEY_BYTES: usize = 3 * MIB;

/// Founds a cluster with the default trash, and the bucket `data`.
fn found(place: &Place, nodes: u8, more: &str) -> Store {
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(nodes)), more);
    store.fleet.numbers().for_each(|node| store.fleet.use_default_trash(node));
    store.fleet.found();
    store.insist(1, "PUT /data", &[], b"").succeeded();
    store
}

fn has_problem(store: &Store, node: u64, kind: &str) -> bool {
    store.fleet.status(node).is_some_and(|status| status.to_string().contains(&format!("\"{kind}\"")))
}

/// Lets another program fill the third disk, and adds entries until that node's log has no room. The first twelve
/// keys are on all nodes.
fn with_full_log(place: &Place, disk: &Disk, leader: u64) -> Store {
    fill_log(found(place, 3, "1"), disk, leader)
}

fn fill_log(store: Store, disk: &Disk, leader: u64) -> Store {
    (0..12).for_each(|key| store.put(1, &format!("data/big{key}"), key, KEY_BYTES));
    store.fleet.wait("node 3 has the keys", |fleet| {
        (0..12).all(|key| fleet.segments(3).join(format!("data/big{key}")).exists())
    });
    store.fleet.retry_line(1, &format!("transfer-leader --group 1 --to {leader}"));
    disk.while_full(|| {
        // The deletion of these absent paths is an entry of a MiB.
        let folder = format!("{}/", "d".repeat(200)).repeat(19);
        let line = format!(
            "delete --yes {}",
            Vec::from_iter((0..270).map(|name| format!("{folder}{name}"))).join(" ")
        );
        for round in 0.. {
            assert!(round < 200, "the log of node 3 never fills");
            store.fleet.retry_line(1, &line);
            if has_problem(&store, 3, "log_full") {
                break;
            }
        }
        // A node applies up to 16 MiB of entries that wait for its log. The deletions come after more than that.
        (0..20).for_each(|_| store.fleet.retry_line(1, &line));
        (0..5).for_each(|key| store.put(1, &format!("data/later{key}"), key, 16_000));
    });
    store
}

#[track_caller]
fn until_applied(store: &Store) {
    let applied = |node| store.fleet.group(node)?["applied"].as_u64();
    let due = store.fleet.wait_some("node 1 answers", |_| applied(1));
    store.fleet.wait("node 3 applies all entries", |_| applied(3) >= Some(due));
}

fn delete_and_catch_up(store: &Store) {
    (1..12).for_each(|key| drop(store.insist(1, &format!("DELETE /data/big{key}"), &[], b"").succeeded()));
    until_applied(store);
    assert!(fs::read(store.fleet.segments(3).join("data/big0")).expect("it stays") == content(0, KEY_BYTES));
    assert_eq!(store.insist(3, "GET /data/big1", &[], b"").status, 404);
}

/// The log kept each small put that could not land, although the others had it, and so used the reserve up.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_log_of_a_full_node_goes_on_through_more_small_puts_than_its_reserve_holds() {
    let place = Place::new();
    let Some(disk) = Disk::in_memory(&place.root.join("node-3"), 16 << 10, 10_000) else { return };
    let mut store = found(&place, 3, "1");
    disk.fill_but(4);
    (0..500).for_each(|key| store.put(1, &format!("data/{key}"), key, 16_000));
    until_applied(&store);
    assert!(store.insist(3, "GET /data/300", &[], b"").body == content(300, 16_000));
    store.fleet.kill(3);
}

/// The deletions waited behind puts for which the log had no room, so the node kept the deleted files for good.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_log_is_full_frees_the_keys_that_the_others_delete() {
    let place = Place::new();
    let Some(disk) = Disk::in_memory(&place.root.join("node-3"), 72 << 10, 10_000) else { return };
    let mut store = with_full_log(&place, &disk, 1);
    delete_and_catch_up(&store);
    store.fleet.kill(3);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_whose_log_has_filled_does_so_after_a_restart() {
    let place = Place::new();
    let Some(disk) = Disk::in_memory(&place.root.join("node-3"), 72 << 10, 10_000) else { return };
    let mut store = with_full_log(&place, &disk, 3);
    store.fleet.kill(3);
    fill(&place.root.join("node-3"), "after the stop");
    store.fleet.start(3);
    store.fleet.wait("node 3 runs", |fleet| fleet.group(3).is_some());
    delete_and_catch_up(&store);
    store.fleet.kill(3);
}

/// A peer that has lost a file answers as one that has deleted it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_log_is_full_keeps_the_last_copy_of_a_key() {
    let place = Place::new();
    let Some(disk) = Disk::in_memory(&place.root.join("node-3"), 72 << 10, 10_000) else { return };
    let mut store = with_full_log(&place, &disk, 1);
    for node in [1, 2] {
        fs::remove_file(store.fleet.segments(node).join("data/big0")).expect("removed");
    }
    delete_and_catch_up(&store);
    assert!(store.insist(1, "GET /data/big0", &[], b"").body == content(0, KEY_BYTES));
    store.fleet.kill(3);
}

/// Takes the free space of a disk, also what a file system gives out only after a commit.
fn fill(disk: &Path, name: &str) {
    for bytes in [MIB, 64 << 10, 4096, 4096] {
        let Ok(mut file) = File::options().append(true).create(true).open(disk.join(name)) else { return };
        let block = vec![1; bytes];
        while file.write_all(&block).is_ok() {}
        let _as_far_as_it_goes = rustix::fs::syncfs(&file);
    }
}

/// The log wrote its blocks twice, which needs new space on btrfs. The shard stopped, and the node did not start again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_on_a_btrfs_that_another_program_has_filled_starts_reads_and_deletes() {
    for restarts in [false, true] {
        let place = Place::new();
        let root = place.root.join("node-1");
        let Some(_disk) = Disk::copying_on_write(&root) else { return };
        let mut store = found(&place, 1, "1");
        (0..8).for_each(|key| store.put(1, &format!("data/{key}"), key, MIB));
        store.fleet.wait("the keys have landed", |fleet| fleet.segments(1).join("data/7").exists());
        fill(&root, "filler");
        if restarts {
            store.fleet.kill(1);
            store.fleet.start(1);
        }
        (0..7).for_each(|key| drop(store.insist(1, &format!("DELETE /data/{key}"), &[], b"").succeeded()));
        store.fleet.kill(1);
        store.fleet.start(1);
        assert_eq!(store.insist(1, "GET /data?list-type=2", &[], b"").all("Key"), ["7"]);
        assert!(store.done(1, "GET /data/7", b"").body == content(7, MIB));
        store.fleet.kill(1);
    }
}

/// Sends parts of falling sizes until each is refused, or the upload has so many MiB. Returns the upload's id, and the
/// number of its parts.
fn send_parts(store: &Store, mib_max: usize) -> (String, usize) {
    let id = store.done(1, "POST /data/huge?uploads=", b"").all("UploadId").concat();
    let mut count = 0;
    let mut total = 0;
    for bytes in [5 * MIB, MIB / 2, 16_000] {
        while total < mib_max * MIB {
            let line = format!("PUT /data/huge?partNumber={}&uploadId={id}", count + 1);
            // A refusal may close the connection before the body is sent.
            let sent =
                store.request(1, &line).try_send(&content(count as u64, bytes), Duration::from_secs(30));
            match sent {
                Ok(reply) if reply.status == 200 => (count, total) = (count + 1, total + bytes),
                refused => {
                    assert_eq!(refused.map_or(507, |reply| reply.status), 507);
                    break;
                }
            }
        }
    }
    // The trash looks twice a second, and the writer of the cuts waits two seconds.
    sleep(Duration::from_secs(4));
    let listed = store.done(1, &format!("GET /data/huge?uploadId={id}"), b"");
    assert_eq!(listed.all("PartNumber").len(), count, "the acknowledged parts stay");
    (id, count)
}

/// Returns the number of kept versions of a MiB on a node.
fn kept(store: &Store, node: u64) -> usize {
    let versions = store.fleet.segments(node).join(".ringway-puts/versions");
    let files = fs::read_dir(versions).into_iter().flatten().flatten();
    files.filter(|file| file.metadata().is_ok_and(|facts| facts.len() == MIB as u64)).count()
}

/// Leaves twenty promised versions of a MiB on a node.
fn keep_versions(store: &Store, node: u64) {
    store.told(1, "bucket set data --keep 1d");
    (0..20).for_each(|key| store.put(1, &format!("data/{key}"), key, MIB));
    store.fleet.wait("the node has the keys", |fleet| {
        (0..20).all(|key| fleet.segments(node).join(format!("data/{key}")).exists())
    });
    (0..20).for_each(|key| drop(store.done(1, &format!("DELETE /data/{key}"), b"")));
    store.fleet.wait("the node keeps the versions", |_| kept(store, node) == 20);
}

/// Returns the status of a put through node 1. A refusal may close the connection before the body is sent.
fn status_of(store: &Store, line: &str, bytes: usize) -> u16 {
    let sent = store.request(1, line).try_send(&content(1, bytes), Duration::from_secs(30));
    sent.map_or(507, |reply| reply.status)
}

/// Both followers refused to land a part that had come in its entry, and told the others that they were full.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_small_part_on_nearly_full_followers_stops_no_put() {
    let place = Place::new();
    let mount = |node: &str| Disk::in_memory(&place.root.join(node), 64 << 10, 10_000);
    let [Some(second), Some(third)] = ["node-2", "node-3"].map(mount) else { return };
    let mut store = found(&place, 3, "1");
    let id = store.done(1, "POST /data/huge?uploads=", b"").all("UploadId").concat();
    until_applied(&store);
    second.fill_but(8);
    third.fill_but(8);
    // A look at the disk counts for a second.
    sleep(Duration::from_secs(2));
    assert_eq!(status_of(&store, &format!("PUT /data/huge?partNumber=1&uploadId={id}"), 16_000), 200);
    for key in 0..8 {
        sleep(Duration::from_millis(500));
        assert_eq!(status_of(&store, &format!("PUT /data/{key}"), 100), 200);
    }
    store.fleet.kill(2);
    store.fleet.kill(3);
}

/// Each stream counted as a part for the seven days of an upload that its client had left.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_put_beside_an_upload_that_rests_gets_the_room_that_a_part_does_not() {
    let place = Place::new();
    let Some(disk) = Disk::in_memory(&place.root.join("node-1"), 64 << 10, 10_000) else { return };
    let mut store = found(&place, 1, "1");
    disk.fill_but(12);
    // A look at the disk counts for a second.
    sleep(Duration::from_secs(2));
    let id = store.done(1, "POST /data/huge?uploads=", b"").all("UploadId").concat();
    let part = format!("PUT /data/huge?partNumber=1&uploadId={id}");
    assert_eq!(status_of(&store, &part, 5 * MIB), 507);
    sleep(Duration::from_secs(62));
    assert_eq!(status_of(&store, "PUT /data/large", 5 * MIB), 200);
    store.fleet.kill(1);
}

/// A node frees the files of deleted keys before its log has their deletions. The promise keeps them as versions.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_log_was_full_fetches_the_versions_whose_files_it_has_freed() {
    let place = Place::new();
    let Some(disk) = Disk::in_memory(&place.root.join("node-3"), 120 << 10, 10_000) else { return };
    let store = found(&place, 3, "1\n[trash]\nfree_percent = 90");
    store.told(1, "bucket set data --keep 1d");
    (0..40).for_each(|key| store.put(1, &format!("data/{key}"), key, MIB));
    let mut store = fill_log(store, &disk, 1);
    // One entry deletes them all, so that the log does not go on after the first few.
    store.fleet.retry_line(
        1,
        &format!("delete --yes {}", Vec::from_iter((0..40).map(|key| format!("data/{key}"))).join(" ")),
    );
    until_applied(&store);
    assert_eq!([1, 2].map(|node| kept(&store, node)), [40, 40]);
    disk.make_room();
    store.fleet.wait("node 3 has all versions", |_| kept(&store, 3) == 40);
    store.fleet.kill(3);
}

/// The trash gave way to each part, also on a node that the upload did not need.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_parts_cost_no_kept_version_on_a_node_that_alone_is_nearly_full() {
    let place = Place::new();
    let Some(_disk) = Disk::in_memory(&place.root.join("node-3"), 64 << 10, 10_000) else { return };
    let mut store = found(&place, 3, "1");
    keep_versions(&store, 3);
    let (id, count) = send_parts(&store, 50);
    assert_eq!((count, kept(&store, 3)), (10, 20));
    store.done(1, &format!("DELETE /data/huge?uploadId={id}"), b"");
    // Neither does an object that only the other nodes can hold.
    store.put(1, "data/large", 1, 45 * MIB);
    store.fleet.wait("node 3 has no room for the object", |_| has_problem(&store, 3, "disk_full"));
    assert_eq!(kept(&store, 3), 20);
    store.fleet.kill(3);
}

/// An upload to another shard filled the writer's disk, and the kept cut went before the upload was refused.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_part_is_refused_before_a_kept_cut_goes() {
    let place = Place::new();
    let Some(_disk) = Disk::in_memory(&place.root.join("node-1"), 64 << 10, 10_000) else { return };
    let mut store = found(&place, 1, "2\n[register.0]\nmarkers = ['HEAD']");
    let engine = store.fleet.segments(1);
    (0..3).for_each(|seed| write(&engine, &format!("old/{seed}"), &content(seed, MIB)));
    write(&engine, "HEAD", b"1");
    store.fleet.retry_line(1, "cuts wait");
    fs::rename(engine.join("old"), engine.with_file_name("away")).expect("moved");
    store.fleet.retry_line(1, "cuts wait");
    let is_kept = || printed(&store.run(1, "deletions list")).contains("old/0");
    store.fleet.wait("the cut is kept", |_| is_kept());
    assert!(send_parts(&store, 64).1 > 0);
    assert!(is_kept(), "{}", both_outputs(&store.run(1, "deletions list")));
    store.fleet.kill(1);
}
