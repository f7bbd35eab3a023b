//! Tests that one `backup restore` on one host brings all objects into a cluster whose shards are placed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ringway::Batch;
use ringway::admin::backup::{BackupOptions, Backups};
use ringway::admin::host::flat_digest;
use ringway::testing::TestCluster;
use serde_json::Value;

use crate::cluster::placed::{holders, placement, segments};
use crate::s3::store::Store;
use support::binary::{content, exited, flip_bit, json, succeeded, write};
use support::wait::PATIENCE;

const BUCKETS: [&str; 6] = ["one", "two", "three", "four", "five", "six"];
/// Keys of each way of storing. The last one is streamed, in several requests.
const KEYS: [(&str, usize); 4] = [("empty", 0), ("small", 100), ("t/middle", 70_000), ("t/large", 7_000_000)];

/// Founds a cluster, and waits until each shard is on as many nodes as it has copies.
fn placed(nodes: u8, shards: u32, copies: usize) -> Store {
    let store = Store::found(nodes, &format!("{shards}\ncopies = {copies}"));
    store.fleet.wait("the shards are placed", |fleet| {
        fleet.numbers().all(|node| {
            placement(fleet, node).is_some_and(|placed| {
                let mut shards = placed["shards"].as_array().expect("a list").iter();
                shards.all(|shard| shard["replicas"].as_array().map(Vec::len) == Some(copies))
                    && holders(&placed).values().all(|nodes| nodes.len() == copies)
            })
        })
    });
    store
}

fn holders_of(store: &Store, shard: u64) -> BTreeSet<u64> {
    holders(&placement(&store.fleet, 1).expect("it answers")).remove(&shard).expect("it is placed")
}

fn back_up(store: &Store) -> PathBuf {
    let dir = store.fleet.root.join("backups");
    store.told(1, &format!("backup create {}", dir.display()));
    dir
}

fn restore(store: &Store, node: u64, backups: &Path) -> Command {
    let mut command = store.fleet.command(node);
    command
        .args(["backup", "restore", "-o", "json"])
        .arg(backups)
        .arg("--config")
        .arg(store.fleet.config(node));
    command
}

/// Runs a restore that has to succeed, and returns its report.
#[track_caller]
fn restored(store: &Store, node: u64, backups: &Path) -> Value {
    let done = restore(store, node, backups).output().expect("it runs");
    succeeded(&done);
    json(&done)
}

/// Regression test: the command exited with 9, and had to be repeated on the holders of each shard.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_one_restore_brings_buckets_to_five_nodes_with_three_copies_and_resumes_after_a_kill() {
    let old = Store::found(1, "8");
    for bucket in BUCKETS {
        old.done(1, &format!("PUT /{bucket}"), b"");
        KEYS.iter()
            .zip(1..)
            .for_each(|((key, bytes), seed)| old.put(1, &format!("{bucket}/{key}"), seed, *bytes));
    }
    old.told(1, "bucket set two --quota 1GiB --keep 2d");
    let backups = back_up(&old);
    let new = placed(5, 8, 3);
    let shards =
        BTreeSet::from(BUCKETS.map(|bucket| old.row(1, bucket)["shard"].as_u64().expect("a number")));
    let lacks_a_shard = |node: &u64| shards.iter().any(|shard| !holders_of(&new, *shard).contains(node));
    let node = new.fleet.numbers().find(lacks_a_shard).expect("two nodes lack each shard");

    let mut first = restore(&new, node, &backups).stdout(Stdio::null()).spawn().expect("it runs");
    new.fleet.wait("a bucket is back", |_| !new.insist(1, "GET /", &[], b"").all("Name").is_empty());
    first.kill().expect("it is our child");
    first.wait().expect("it ends");

    let report = restored(&new, node, &backups);
    assert_eq!(report["files"], BUCKETS.len() * (KEYS.len() + 1) + 1, "{report}");
    assert_ne!(report["files_present"], 0, "{report}");
    for bucket in BUCKETS {
        assert!(new.keys(node, bucket) == old.keys(1, bucket), "{bucket}");
        for (key, _) in KEYS {
            let [before, after] =
                [&old, &new].map(|store| store.done(1, &format!("HEAD /{bucket}/{key}"), b""));
            for name in ["etag", "last-modified"] {
                assert_eq!(after.header(name), before.header(name), "{bucket}/{key}");
            }
        }
    }
    let row = new.row(1, "two");
    assert_eq!([&row["quota_bytes"], &row["keep_seconds"]], [1 << 30, 172_800]);
    let again = restored(&new, node % 5 + 1, &backups);
    assert_eq!(again["files_present"], report["files"], "{again}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_objects_outside_of_buckets_come_through_a_node_without_their_shard_and_damage_is_named() {
    let old = TestCluster::new(1);
    let many = Vec::from_iter((0..5000).map(|number| format!("many/{number:04}")));
    let batch = many.iter().fold(Batch::new(), |batch, path| batch.put(path, path.as_str()));
    let large = [("damaged", 1), ("large", 2), ("newer", 3)];
    let batch = large.iter().fold(batch, |batch, (path, seed)| batch.put(*path, content(*seed, 5_000_000)));
    old.shard(1).within(PATIENCE).commit(batch).wait().expect("committed");
    let backups = tempfile::tempdir().expect("made");
    let options = BackupOptions::default();
    Backups::create(backups.path(), old.engine(1), &options).expect("backed up");
    let name = flat_digest(&old.shard(1).directory().join("damaged")).expect("it landed").0;
    let stored = backups.path().join("files").join(&name.to_string()[..2]).join(name.to_string());
    flip_bit(&stored, 4_999_999);

    let new = placed(5, 1, 3);
    let nodes = holders_of(&new, 0);
    let holder = *nodes.first().expect("three hold it");
    let other = new.fleet.numbers().find(|node| !nodes.contains(node)).expect("two lack it");
    write(&segments(&new.fleet, holder, 0), "newer", b"newer");
    succeeded(&new.fleet.register_by_command(holder, "newer", 60));
    let done = restore(&new, other, backups.path()).output().expect("it runs");
    exited(&done, 7);
    let report = json(&done);
    let failed = report["failed"].as_array().expect("a list").iter();
    let failed = Vec::from_iter(failed.map(|gap| [&gap["path"], &gap["kind"]]));
    assert_eq!(failed, [["damaged", "damaged"], ["newer", "occupied"]], "{report}");
    assert_eq!((&report["files"], &report["left"]), (&5001.into(), &Value::Array(Vec::new())));
    let fetch = |path: &str| new.fleet.run(other, &["fetch", path]).stdout;
    assert!(fetch("large") == content(2, 5_000_000));
    assert_eq!((fetch("newer"), fetch("many/4999")), (b"newer".to_vec(), b"many/4999".to_vec()));
    assert!(!new.fleet.run(other, &["fetch", "damaged"]).status.success());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_object_that_every_holder_has_lost_returns_through_another_node() {
    let mut store = placed(3, 1, 1);
    store.insist(1, "PUT /data", &[], b"").succeeded();
    store.put(1, "data/a", 1, 70_000);
    let before = store.done(1, "HEAD /data/a", b"");
    let backups = back_up(&store);
    let holder = *holders_of(&store, 0).first().expect("one holds it");
    store.fleet.wait("it has landed", |fleet| segments(fleet, holder, 0).join("data/a").exists());
    store.fleet.stop(holder);
    // The node that took the put may have a second name of the file.
    let mut find = Command::new("find");
    find.arg(store.fleet.root.join(format!("node-{holder}"))).args(["-size", "70000c", "-delete"]);
    succeeded(&find.output().expect("it runs"));
    store.fleet.start(holder);
    store.fleet.wait("the loss is known", |fleet| {
        fleet.status(holder).is_some_and(|status| status["problems"].to_string().contains("file_lost"))
    });
    let report = restored(&store, holder % 3 + 1, &backups);
    assert_eq!([&report["files"], &report["files_present"]], [2, 1], "{report}");
    let after = store.insist(1, "GET /data/a", &[], b"").succeeded();
    assert!(after.body == content(1, 70_000));
    assert_eq!(after.header("last-modified"), before.header("last-modified"));
}
