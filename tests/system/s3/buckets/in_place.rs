//! Tests that a restore within a shard moves no bytes, and needs no room.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::thread;
use std::time::{Instant, SystemTime};

use super::calls::moment;
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::Place;
use crate::s3::store::Store;
use support::binary::{content, files};
use support::wait::PATIENCE;

/// Clients that fill a large bucket at the same time.
const CLIENTS: u64 = 32;

/// Returns a node on a disk of its own, with the bucket `lake`.
fn on_disk(place: &Place, mib: u64) -> Option<(Disk, Store)> {
    let disk = Disk::mount(&place.root.join("node-1"), mib)?;
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(1)), "1");
    store.fleet.use_default_trash(1);
    store.fleet.found();
    store.told(1, "bucket create lake");
    store.told(1, "bucket set lake --keep 1d");
    Some((disk, store))
}

/// Returns the inode of a key's file on a node, once that has this size.
fn inode(store: &Store, node: u64, path: &str, bytes: usize) -> (u64, SystemTime) {
    store.fleet.wait_some(path, |fleet| {
        let facts = fs::metadata(fleet.segments(node).join(path)).ok()?;
        (facts.len() == bytes as u64).then(|| (facts.ino(), facts.modified().expect("it has a time")))
    })
}

/// Puts the keys `0` to `count`, and deletes them. Restores them, and prints the time of that.
fn restore_many(store: &Store, count: u64, bytes: usize, before_restoring: impl FnOnce()) {
    thread::scope(|threads| {
        for client in 0..CLIENTS {
            let keys = (client..count).step_by(CLIENTS as usize);
            threads.spawn(move || keys.for_each(|key| store.put(1, &format!("lake/{key}"), key, bytes)));
        }
    });
    let at = moment();
    for keys in Vec::from_iter(0..count).chunks(1000) {
        let objects = String::from_iter(keys.iter().map(|key| format!("<Object><Key>{key}</Key></Object>")));
        store
            .insist(1, "POST /lake?delete=", &[], format!("<Delete>{objects}</Delete>").as_bytes())
            .succeeded();
    }
    assert_eq!(store.row(1, "lake")["objects"], 0);
    before_restoring();
    let began = Instant::now();
    let done = store.told(1, &format!("bucket restore lake --at {at}"));
    println!("restored {count} keys of {bytes} bytes in {:?}", began.elapsed());
    assert!(done["done"] == count && store.row(1, "lake")["objects"] == count, "{done}");
    for key in [0, count / 2, count - 1] {
        assert!(store.done(1, &format!("GET /lake/{key}"), b"").body == content(key, bytes), "{key}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_holder_gets_its_own_files_back_and_the_log_gets_no_content() {
    let store = Store::found(3, "1");
    let (before, at) = store.fill(1, "lake");
    let keys = || before.iter().map(|(key, (bytes, _))| (key, bytes.len())).filter(|(_, bytes)| *bytes > 0);
    let inodes = |bucket: &str| {
        let of = |node| {
            Vec::from_iter(keys().map(|(key, bytes)| inode(&store, node, &format!("{bucket}/{key}"), bytes)))
        };
        [1, 2, 3].map(of)
    };
    let in_logs = || {
        let small = &before["small"].0;
        let stored = files(&store.fleet.root.join("node-1")).into_iter();
        let logs = stored.filter(|(path, _)| path.contains("/log-"));
        logs.map(|(_, bytes)| bytes.windows(small.len()).filter(|part| part == small).count()).sum::<usize>()
    };
    let first = inodes("lake");
    let logged = in_logs();
    assert!(logged > 0, "the put of a small key travels in the log");
    store.spoil(1, "lake");

    store.told(2, &format!("bucket restore lake --at {at} --as sea"));
    store.told(2, &format!("bucket restore --yes lake --at {at}"));
    assert_eq!([inodes("lake"), inodes("sea")], [first.clone(), first]);
    assert_eq!(in_logs(), logged);
    assert!(store.keys(3, "lake") == Some(before));
}

/// Regression test: a restore wrote each content anew. It filled the disk, and the trash then dropped its sources.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_deleted_bucket_comes_back_above_its_quota_on_a_disk_that_takes_no_put() {
    let place = Place::new();
    let Some((disk, mut store)) = on_disk(&place, 1024) else { return };
    (0..4).for_each(|key| store.put(1, &format!("lake/large/{key}"), key, 6 << 20));
    let (before, at) = store.fill(1, "lake");
    store.told(1, "bucket create other");
    store.told(1, "bucket set lake --quota 1MiB");
    store.remove(1, "lake");
    // The reserve of this disk is 15 MiB.
    disk.fill_but(13);
    store.fleet.wait("the disk takes no put", |_| {
        store.request(1, "PUT /other/key").try_send(b"x", PATIENCE).is_ok_and(|reply| reply.status == 507)
    });
    let free = disk.free_mib();
    store.told(1, &format!("bucket restore lake --at {at}"));
    assert!(store.keys(1, "lake") == Some(before));
    assert!(disk.free_mib() + 1 >= free);
    store.fleet.kill(1);
    drop(disk);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_takes_more_keys_than_a_page_and_a_batch_have() {
    let store = Store::found(1, "1");
    store.told(1, "bucket create lake");
    restore_many(&store, 1100, 100, || ());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_ten_gibibytes_come_back_on_a_nearly_full_disk() {
    let place = Place::new();
    let Some((disk, mut store)) = on_disk(&place, 13 << 10) else { return };
    restore_many(&store, 640, 16 << 20, || disk.fill_but(200));
    store.fleet.kill(1);
    drop(disk);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_hundred_thousand_keys_come_back() {
    let store = Store::found(1, "1");
    store.told(1, "bucket create lake");
    store.told(1, "bucket set lake --keep 1d");
    restore_many(&store, 100_000, 100, || ());
}
