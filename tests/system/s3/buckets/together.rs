//! Tests restores together with other features, and with failures.

use serde_json::{Value, json};

use super::calls::moment;
use crate::cluster::fleet::{Fleet, loopback};
use crate::cluster::placed::{holders, placement};
use crate::disk::Disk;
use crate::processes::Place;
use crate::s3::store::Store;
use support::binary::{exited, flip_bit, json, refused, run, succeeded, utf8};
use support::wait::PATIENCE;

/// Restores `lake` into a target, whose key `small` a client puts after the plan. Returns the result.
fn restore_beside_a_put(store: &Store, at: &str, target: &str) -> Value {
    let planned = store.plan(at, target);
    store.put(2, &format!("{target}/small"), 99, 10);
    store.decide(&planned, target, true)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_key_that_changes_after_the_plan_stays_and_a_restore_resumes_after_a_kill() {
    let mut store = Store::found(3, "1");
    let (before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    store.done(1, "PUT /sea", b"");
    for target in ["lake", "sea"] {
        let done = restore_beside_a_put(&store, &at, target);
        assert_eq!(
            json!([done["phase"], done["done"], done["failures"][0]["key"]]),
            json!(["done", 4, "small"])
        );
        assert_eq!(store.keys(3, target).expect("it exists")["small"].1, "type/99");
    }
    assert_eq!(store.row(2, "sea")["is_restoring"], true);

    (1..=3).for_each(|node| store.fleet.kill(node));
    (2..=3).for_each(|node| store.fleet.start(node));
    store.put(2, "sea/t/new", 98, 10);
    refused(&store.run(3, "bucket restore lake --as sea --at 10m"), 1, &format!("`--at {at}` resumes it"));
    assert_eq!(store.told(3, &format!("bucket restore lake --as sea --at {at} --yes"))["is_resumed"], true);
    assert!(store.keys(2, "sea") == Some(before));
    store.fleet.wait("the restore has ended", |_| store.row(2, "sea")["is_restoring"] == false);
}

/// Regression test: a start left a gap in the notes if its first entries had no command.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_past_outlasts_a_stop_and_a_kill_of_the_only_node() {
    let mut store = Store::found(1, "1");
    let (before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    store.fleet.stop(1);
    for seed in [31, 32] {
        store.fleet.start(1);
        store.put(1, &format!("lake/{seed}"), seed, 10);
        store.fleet.kill(1);
    }
    store.fleet.start(1);
    store.fleet.all_ready();
    store.told(1, &format!("bucket restore --yes lake --at {at}"));
    assert!(store.keys(1, "lake") == Some(before));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_follows_the_lease_and_passes_over_rot_and_a_frozen_node() {
    let store = Store::found(3, "1");
    store.set_writer(1);
    let (before, at) = store.fill(2, "lake");
    store.fleet.at_rest();
    store.spoil(2, "lake");
    flip_bit(&store.kept_file(1, 1_200_000), 1_100_000);
    store.fleet.while_frozen(3, || {
        store.put(2, "lake/probe", 1, 1);
        assert_eq!(store.told(2, &format!("bucket restore --yes lake --at {at}"))["node"], 1);
    });
    assert!([1, 3].into_iter().all(|node| store.keys(node, "lake").as_ref() == Some(&before)));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_reaches_back_across_a_recovery() {
    let mut store = Store::found(3, "1");
    let (before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    let since = store.row(1, "lake")["restorable_since"].clone();

    store.fleet.at_rest();
    (1..=3).for_each(|node| store.fleet.stop(node));
    succeeded(&run(&["recover", "--yes", "--config", utf8(&store.fleet.config(1))]));
    store.fleet.start(1);
    store.fleet.retry_line(1, "bucket list");
    assert_eq!(store.row(1, "lake")["restorable_since"], since);
    store.put(1, "lake/recovered", 40, 100);
    let recovered = store.keys(1, "lake");
    let later = moment();
    store.told(1, &format!("bucket restore --yes lake --at {at}"));
    assert!(store.keys(1, "lake") == Some(before));
    store.told(1, &format!("bucket restore --yes lake --at {later}"));
    assert!(store.keys(1, "lake") == recovered);
}

/// Regression test: the old versions stayed behind on the nodes that had held the shard at their removal.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_needs_none_of_the_holders_of_its_time() {
    let mut store = Store::found(3, "1\ncopies = 1");
    let holder = |store: &Store| {
        let holding = holders(&placement(&store.fleet, 1)?).remove(&0)?;
        holding.first().copied().filter(|_| holding.len() == 1)
    };
    let first = store.fleet.wait_some("one node holds the shard", |_| holder(&store));
    let (before, at) = store.fill(first, "lake");
    store.spoil(first, "lake");
    let since = store.row(first, "lake")["restorable_since"].clone();
    let next = first % 3 + 1;
    store.fleet.retry_line(next, &format!("cluster pin --shard 0 --node {next}"));
    store.fleet.wait("the shard has moved", |fleet| {
        holder(&store) == Some(next) && !fleet.segments(first).join("lake").exists()
    });
    store.fleet.kill(first);

    store.fleet.retry_line(next, "bucket list");
    assert_eq!(store.row(next, "lake")["restorable_since"], since);
    store.told(next, &format!("bucket restore --yes lake --at {at}"));
    assert!(store.keys(next, "lake") == Some(before));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_from_a_backup_without_room_changes_nothing_and_full_disks_name_the_largest_bucket() {
    let place = Place::new();
    let Some(disk) = Disk::mount(&place.root.join("node-1"), 128) else { return };
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(1)), "1");
    store.fleet.use_default_trash(1);
    store.fleet.found();
    store.told(1, "bucket create lake");
    store.told(1, "bucket set lake --keep 1d");
    (0..4).for_each(|key| store.put(1, &format!("lake/{key}"), key, 6 << 20));
    let before = store.keys(1, "lake");
    let backups = place.root.join("backups").display().to_string();
    store.told(1, &format!("backup create {backups}"));
    (0..4).for_each(|key| store.put(1, &format!("lake/{key}"), key + 4, 100));
    disk.fill_but(24);
    let output = store.run(1, &format!("bucket restore --yes lake --from {backups} -o json"));
    exited(&output, 5);
    assert_eq!(json(&output)["done"], 0);
    disk.make_room();
    store.told(1, &format!("bucket restore --yes lake --from {backups}"));
    assert!(store.keys(1, "lake") == before);

    disk.fill_but(1);
    store.fleet.wait("the overview names the bucket", |fleet| {
        let _refused = store.request(1, "PUT /lake/more").try_send(&[1; 1 << 20], PATIENCE);
        let overview = fleet.ask(1, "GET /v1/overview", "", PATIENCE);
        overview.is_ok_and(|(_, overview)| overview.to_string().contains("largest buckets"))
    });
    store.fleet.kill(1);
    drop(disk);
}
