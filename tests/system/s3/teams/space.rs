//! Tests that more hosts give more space, and that a backup brings a store to more shards.

use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;

use super::expiry::rules;
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::Place;
use crate::s3::store::Store;
use support::binary::{content, succeeded};

const MIB: usize = 1 << 20;
const DISK_MIB: u64 = 400;
/// Buckets with their parts of each 20 MiB. They are in different shards, which even numbers leave on the first nodes.
const BUCKETS: [(&str, usize); 5] = [("data", 11), ("jobs", 5), ("apps", 2), ("news", 1), ("wiki", 1)];

/// Returns the holders of all shards, unless one moves.
fn holders_at_rest(store: &Store) -> Option<Value> {
    let placed = store.told(1, "cluster shards");
    let mut shards = placed["shards"].as_array()?.iter();
    shards.all(|shard| shard["waits_for"].is_null()).then(|| placed["shards"].clone())
}

/// Placement counted shards, so a node kept the large buckets and stayed full.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_three_full_nodes_take_further_puts_after_two_have_joined() {
    let place = Place::new();
    let disks = (1..=5)
        .map(|node| Disk::in_memory(&place.root.join(format!("node-{node}")), DISK_MIB << 10, 100_000));
    let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(5)), "16\ncopies = 3");
    store.fleet.numbers().for_each(|node| store.fleet.use_default_trash(node));
    store.fleet.found_three();
    BUCKETS
        .iter()
        .for_each(|(bucket, _)| drop(store.insist(1, &format!("PUT /{bucket}"), &[], b"").succeeded()));
    let put_round = |store: &Store, round: u64| {
        BUCKETS.iter().all(|(bucket, mib)| {
            store.insist(1, &format!("PUT /{bucket}/{round}"), &[], &content(round, mib * MIB)).status == 200
        })
    };
    let full_at = (0..100).find(|round| !put_round(&store, *round)).expect("the disks fill");

    for node in 4..=5 {
        store.fleet.start(node);
        let address = store.fleet.listen[node as usize - 1];
        store.fleet.retry_line(1, &format!("members add --node {node} --address {address} --within 0"));
    }
    let have_room = || disks.iter().all(|disk| disk.free_mib() > DISK_MIB / 5);
    // Placement knows the disks from its last survey, so it may also rest briefly between two moves.
    store.fleet.wait("all have room, and placement rests", |_| {
        let Some(holders) = holders_at_rest(&store).filter(|_| have_room()) else { return false };
        sleep(Duration::from_secs(15));
        holders_at_rest(&store) == Some(holders)
    });
    assert!((full_at..full_at + 2).all(|round| put_round(&store, round)));
    for (bucket, mib) in BUCKETS {
        assert!(store.insist(5, &format!("GET /{bucket}/3"), &[], b"").body == content(3, mib * MIB));
    }
    (1..=5).for_each(|node| store.fleet.kill(node));
}

/// The new cluster kept the old list of shards for buckets, and so all buckets in one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_backup_of_one_shard_spreads_its_buckets_with_their_settings_over_many() {
    let old = Store::found(1, "1");
    let keys = BUCKETS.map(|(bucket, _)| old.fill(1, bucket).0);
    old.done(1, "PUT /empty", b"");
    old.fill(1, "gone");
    old.remove(1, "gone");
    old.told(1, "bucket set jobs --quota 1GiB --keep 2d");
    old.done(1, "PUT /jobs?lifecycle=", &rules(&[("t/", 9)]));
    let backups = old.fleet.root.join("backups");
    old.told(1, &format!("backup create {}", backups.display()));

    let new = Store::found(3, "16");
    let restore = || {
        let mut command = new.fleet.command(2);
        command.args(["backup", "restore"]).arg(&backups).arg("--config").arg(new.fleet.config(2));
        succeeded(&command.output().expect("it runs"));
    };
    restore();
    assert!(BUCKETS.map(|(bucket, _)| new.keys(3, bucket).expect("it is restored")) == keys);
    let shards =
        std::collections::BTreeSet::from(BUCKETS.map(|(bucket, _)| new.row(1, bucket)["shard"].as_u64()));
    assert!(shards.len() >= 4, "{shards:?}");
    assert_eq!(new.done(1, "GET /", b"").all("Name"), ["apps", "data", "empty", "jobs", "news", "wiki"]);
    let row = new.row(1, "jobs");
    assert_eq!([&row["quota_bytes"], &row["keep_seconds"], &row["expiry_rules"]], [1 << 30, 172_800, 1]);

    new.done(1, "DELETE /jobs?lifecycle=", b"");
    restore();
    assert_eq!(
        new.request(1, "GET /jobs?lifecycle=").send(b"").status,
        404,
        "old rules reach no living bucket"
    );
}
