//! Tests buckets together with the work of an operator.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::SystemTime;

use super::store::{SECRET, Store, upload};
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::{Place, config};
use support::binary::{content, json, run, succeeded, write};
use support::s3::Request;
use support::wait::{PATIENCE, SetOnDrop, until};

/// Returns the nodes that may have the only shard.
fn holders(store: &Store) -> Vec<u64> {
    let holds = |node: &u64| store.fleet.status(*node).is_none_or(|one| !one["shards"][0].is_null());
    store.fleet.numbers().filter(holds).collect()
}

/// Does some work while a client creates keys through all nodes in turn. Checks each acknowledged key at the end.
/// The work gets a function that waits for further acknowledgements.
fn beside_a_client(store: &mut Store, work: impl FnOnce(&mut Store, &dyn Fn())) {
    let (addresses, is_over, count) = (store.addresses.clone(), AtomicBool::new(false), AtomicU64::new(0));
    let bytes = |key: u64| content(key, [10, 30_000, 600_000][key as usize % 3]);
    let client = || {
        for address in addresses.iter().cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let key = count.load(Ordering::Relaxed);
            let (line, time) = (&format!("PUT /data/{key}"), SystemTime::now());
            let put = Request { address: *address, line, headers: Vec::new(), key: ("all", SECRET), time };
            let put = put.with("if-none-match", "*").with("amz-sdk-invocation-id", key);
            match put.try_send(&bytes(key), PATIENCE) {
                Ok(reply) if reply.status < 500 => {
                    drop((reply.succeeded(), count.fetch_add(1, Ordering::Relaxed)))
                }
                Ok(_) | Err(_) => {}
            }
            thread::sleep(std::time::Duration::from_millis(40));
        }
    };
    thread::scope(|scope| {
        let (_client, _stop) = (scope.spawn(client), SetOnDrop(&is_over));
        work(store, &|| {
            let wanted = count.load(Ordering::Relaxed) + 4;
            until("the client goes on", || count.load(Ordering::Relaxed) >= wanted);
        });
    });
    for key in 0..count.into_inner() {
        assert!(store.done(key % 3 + 1, &format!("GET /data/{key}"), b"").body == bytes(key), "{key}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_rolling_restart_of_the_writers_loses_no_put() {
    let mut store = Store::found(3, "1");
    store.fleet.retry_line(2, "cluster lease writer --mode automatic");
    store.done(1, "PUT /data", b"");
    beside_a_client(&mut store, |store, go_on| {
        for node in 1..=3 {
            go_on();
            store.fleet.stop(node);
            go_on();
            store.fleet.start(node);
            store.fleet.all_ready();
        }
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_bucket_and_its_upload_go_on_while_the_shard_moves() {
    let mut store = Store::found(3, "1\ncopies = 1");
    until("one node has the shard", || holders(&store).len() == 1);
    store.done(1, "PUT /data", b"");
    let (from, bytes) = (holders(&store)[0], content(1, (5 << 20) + 9));
    let (line, parts) = upload(&store, from, "/data/large", &[&bytes[..5 << 20], &bytes[5 << 20..]]);
    beside_a_client(&mut store, |store, go_on| {
        go_on();
        store.fleet.retry_line(2, &format!("cluster pin --shard 0 --node {}", from % 3 + 1));
        until("the shard has moved", || holders(store) == [from % 3 + 1]);
        go_on();
    });
    store.done(from, &line, &parts);
    assert!(store.done(from, "GET /data/large", b"").body == bytes);
}

/// The file that a bucket's deletion leaves stayed beside the restored bucket, which then refused all keys.
#[test]
fn the_trash_and_a_backup_bring_a_deleted_bucket_back_with_its_metadata() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    store.request(1, "PUT /data/a").with("x-amz-meta-note", "kept").send(b"one").succeeded();
    let (before, backups) = (store.done(1, "GET /data/a", b""), store.fleet.root.join("backups"));
    let (backups, node) = (backups.display().to_string(), config(&store.fleet.root, 1).display().to_string());
    assert!(store.fleet.run(1, &["backup", "create", &backups]).status.success());
    let from_trash = || store.fleet.run(1, &["trash", "restore", "--since", "1h"]);
    let from_backup = || run(&["backup", "restore", &backups, "--config", &node]);
    for restore in [&from_backup as &dyn Fn() -> _, &from_trash] {
        ["DELETE /data/a", "DELETE /data"].iter().for_each(|line| drop(store.done(1, line, b"")));
        store.fleet.wait("the key is restored", |_| {
            restore().status.success() && store.request(1, "HEAD /data/a").send(b"").status == 200
        });
        let after = store.done(1, "GET /data/a", b"");
        assert_eq!((after.text(), after.header("x-amz-meta-note")), ("one".to_owned(), Some("kept")));
        assert_eq!(after.header("etag"), before.header("etag"));
    }
    store.done(1, "PUT /data/b", b"");
}

/// An adopted file stayed on the node that had registered it, and blocked a later key there.
#[test]
fn a_bucket_adopts_a_folder_only_by_its_setting_and_then_owns_its_files() {
    let store = Store::found(1, "1");
    write(&store.fleet.segments(1), "data/old/a", b"one");
    assert!(store.fleet.register_by_command(1, "data/old/a", 60).status.success());
    assert_eq!(store.request(1, "PUT /data").send(b"").error(), "409 BucketAlreadyExists");
    store.fleet.add_to_all("adopt_folders = true\n");
    assert!(store.fleet.run(1, &["reload"]).status.success());
    store.done(1, "PUT /data", b"");
    assert_eq!(store.done(1, "GET /data/old/a", b"").text(), "one");
    store.done(1, "DELETE /data/old/a", b"");
    store.fleet.wait("the file goes", |fleet| !fleet.segments(1).join("data/old/a").exists());
}

/// A writer refused what its shard could take, because the cluster's own group had no majority. A put without any
/// majority was not answered for 90 s.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_takes_puts_while_it_has_a_majority_and_refuses_them_without() {
    let mut store = Store::found(3, "1\ncopies = 1");
    until("one node has the shard", || holders(&store).len() == 1);
    store.fleet.retry_line(2, "cluster lease writer --mode automatic");
    store.fleet.wait("it has a writer", |_| store.request(1, "PUT /data").send(b"").status == 200);
    let holder = holders(&store)[0];
    store.done(holder, "PUT /data/a", b"a");
    store.fleet.others(holder).for_each(|node| store.fleet.kill(node));
    for _ in 0..40 {
        store.done(holder, "PUT /data/b", b"b");
        thread::sleep(std::time::Duration::from_millis(200));
    }
    let mut store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    [2, 3].into_iter().for_each(|node| store.fleet.kill(node));
    let put = store.request(1, "PUT /data/a").with("if-none-match", "*").try_send(b"a", PATIENCE / 2);
    assert!([500, 503].contains(&put.expect("it is answered").status));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_full_disks_refuse_puts_and_take_them_again_after_a_deletion() {
    let place = Place::new();
    let mount = |node| Disk::mount(&place.root.join(format!("node-{node}")), 96);
    let Some(disks) = (1..=3).map(mount).collect::<Option<Vec<_>>>() else { return };
    let (mut store, bytes) =
        (Store::prepare(Fleet::new(&place.root, &loopback(3)), "1"), |key| content(key, 4 << 20));
    (1..=3).for_each(|node| store.fleet.use_default_trash(node));
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    let put =
        |key: u64| store.request(key % 3 + 1, &format!("PUT /data/{key}")).try_send(&bytes(key), PATIENCE);
    let mut replies = (0..30).map(|key| (key, put(key).expect("it is answered")));
    let (stored, refusal) = replies.find(|(_, reply)| reply.status != 200).expect("the disks fill");
    assert_eq!(refusal.error(), "507 InsufficientStorage", "{}", refusal.text());
    assert_eq!(store.done(2, "GET /data", b"").all("Key").len() as u64, stored);
    assert!(store.done(3, "GET /data/0", b"").body == bytes(0));
    (0..stored).for_each(|key| drop(store.done(key % 3 + 1, &format!("DELETE /data/{key}"), b"")));
    store.fleet.wait("a put succeeds", |_| put(0).is_ok_and(|reply| reply.status == 200));
    (1..=3).for_each(|node| store.fleet.kill(node));
    drop(disks);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_completion_that_finds_the_replica_full_names_that_and_succeeds_once_there_is_room() {
    let place = Place::new();
    let Some(disk) = Disk::mount(&place.root.join("node-2"), 96) else { return };
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(2)), "1");
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    let bytes = content(1, 24 << 20);
    let (line, parts) = upload(&store, 1, "/data/a", &[&bytes]);
    let space = rustix::fs::statvfs(place.root.join("node-2")).expect("it is mounted");
    write(&place.root, "node-2/filler", &vec![1; (space.f_bavail * space.f_frsize) as usize - (20 << 20)]);
    let refusal = store.request(1, &line).send(&parts).text();
    assert!(refusal.contains("<Error") && refusal.contains("InsufficientStorage"), "{refusal}");
    assert_eq!(store.request(1, "HEAD /data/a").send(b"").status, 404);
    fs::remove_file(place.root.join("node-2/filler")).expect("removed");
    store.fleet.wait("it completes", |_| !store.request(1, &line).send(&parts).all("ETag").is_empty());
    assert!(store.done(2, "GET /data/a", b"").body == bytes);
    (1..=2).for_each(|node| store.fleet.kill(node));
    drop(disk);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_buckets_and_watched_directories_keep_to_their_shards_through_a_recovery() {
    let mut store = Store::prepare(Fleet::temporary(3), "3");
    let (first, watch) =
        (config(&store.fleet.root, 1), |shard| format!("[register.{shard}]\nquiet_seconds = 1\n"));
    let text = fs::read_to_string(&first).expect("there");
    fs::write(&first, text.clone() + &watch(0)).expect("written");
    store.fleet.found();
    let buckets = ["one", "two", "three", "four"];
    for line in buckets.iter().flat_map(|bucket| [format!("PUT /{bucket}"), format!("PUT /{bucket}/a")]) {
        store.done(1, &line, if line.ends_with("/a") { b"a" } else { b"" });
    }
    (1..=3).for_each(|node| store.fleet.stop(node));
    // Without the section, all three shards would be the default now.
    fs::write(&first, text + &watch(1)).expect("written");
    write(&store.fleet.root, "node-1/shard-0001/segments/stray", b"stray");
    succeeded(&run(&["recover", "--yes", "--config", &first.display().to_string()]));
    store.fleet.start(1);
    store.fleet.wait("the watcher is refused", |fleet| {
        fleet.status(1).is_some_and(|one| one["problems"].to_string().contains("the shard holds buckets"))
    });
    assert_eq!(json(&store.fleet.run(1, &["cluster", "-o", "json"]))["bucket_shards"].to_string(), "[1,2]");
    for bucket in buckets {
        assert_eq!(store.done(1, &format!("GET /{bucket}/a"), b"").text(), "a");
    }
}
