//! Tests restores at the edges of a bucket's past: its horizon, a lost version, and the raise of the level.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;

use super::calls::{moment, text_of};
use crate::cluster::fleet::Fleet;
use crate::s3::store::Store;
use support::binary::{both_outputs, exited, refused};

/// Returns the time to which `lake` goes back, and the second before it.
fn edge(store: &Store) -> [String; 2] {
    let since = store.row(1, "lake")["restorable_since"].as_u64().expect("a time");
    [since, since - 1].map(|second| text_of(UNIX_EPOCH + Duration::from_secs(second)))
}

fn until_forgotten(store: &Store, bucket: &str) {
    store.fleet.wait("the past is forgotten", |_| store.row(1, bucket)["trash_files"] == 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_plan_holds_its_past_until_it_is_declined_or_done_and_the_list_names_the_new_horizon() {
    let store = Store::found(1, "1");
    let (before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    let declined = store.plan(&at, "sea");
    let confirmed = store.plan(&at, "lake");
    store.told(1, "bucket set lake --keep 1s --yes");
    // The younger versions of another bucket show that those of the first one would have gone.
    store.fill(1, "other");
    store.spoil(1, "other");
    store.told(1, "bucket set other --keep 1s --yes");
    until_forgotten(&store, "other");
    assert_eq!(store.decide(&declined, "sea", false)["phase"], "failed");
    assert_eq!(store.row(1, "lake")["trash_files"], 4);

    let done = store.decide(&confirmed, "lake", true);
    assert_eq!(json!([done["phase"], done["failed"]]), json!(["done", 0]), "{done}");
    until_forgotten(&store, "lake");
    assert!(store.keys(1, "lake").as_ref() == Some(&before));

    let [since, earlier] = edge(&store);
    moment();
    store.told(1, &format!("bucket restore lake --at {since} --as first"));
    assert!(store.keys(1, "first") == Some(before));
    refused(&store.run(1, &format!("bucket restore lake --at {earlier} --as none")), 9, &since);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_plan_whose_past_is_erased_before_its_confirmation_changes_nothing() {
    let store = Store::found(1, "1");
    for is_deleted in [false, true] {
        let (_, at) = store.fill(1, "lake");
        if is_deleted {
            store.remove(1, "lake")
        } else {
            store.spoil(1, "lake")
        }
        let present = store.keys(1, "lake");
        let planned = store.plan(&at, "lake");
        store.told(1, "bucket forget lake --yes");
        let ended = store.decide(&planned, "lake", true);
        assert_eq!(json!([ended["phase"], ended["done"]]), json!(["lacking", 0]), "{ended}");
        assert!(store.keys(1, "lake") == present);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_source_that_is_overwritten_after_the_plan_comes_from_its_kept_version() {
    let store = Store::found(1, "3");
    let (before, at) = store.fill(1, "lake");
    let targets = ["one", "two", "three", "four"];
    let plans = targets.map(|target| store.plan(&at, target));
    store.spoil(1, "lake");
    for (planned, target) in plans.iter().zip(targets) {
        let done = store.decide(planned, target, true);
        assert!(store.keys(1, target).as_ref() == Some(&before), "{done}");
    }
    let shares_shard = targets.map(|target| store.row(1, target)["shard"] == store.row(1, "lake")["shard"]);
    assert!(shares_shard.contains(&true) && shares_shard.contains(&false), "{shares_shard:?}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_version_that_no_node_has_is_named_and_a_partial_restore_brings_the_others() {
    let mut store = Store::found(1, "1");
    let (mut before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    let spoiled = store.keys(1, "lake").expect("it exists");
    let lost = store.kept_file(1, 70_000);
    store
        .fleet
        .wait("the key's own file has gone", |fleet| !fleet.segments(1).join("lake/t/middle").exists());
    store.fleet.stop(1);
    std::fs::remove_file(lost).expect("removed");
    store.fleet.start(1);
    store.fleet.all_ready();
    before.remove("t/middle");
    for (option, expected) in [("", spoiled), (" --partial", before)] {
        let output = store.run(1, &format!("bucket restore --yes lake --at {at}{option}"));
        exited(&output, 9);
        assert!(
            both_outputs(&output).contains("not restored: t/middle: no node has the content"),
            "{output:?}"
        );
        assert!(store.keys(1, "lake") == Some(expected), "{option}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_past_in_the_trashes_stays_restorable_after_the_level_has_risen() {
    let mut store = Store::prepare(Fleet::temporary(1).at_level(19), "1");
    store.fleet.found();
    let (before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    let spoiled = store.keys(1, "lake");
    let later = moment();
    let since = edge(&store);
    store.told(1, &format!("bucket restore lake --at {at} --as old"));
    assert!(store.keys(1, "old").as_ref() == Some(&before));

    store.fleet.stop(1);
    store.fleet.level = None;
    store.fleet.start(1);
    store.fleet.retry_line(1, "members raise-level");
    store.fleet.wait("the manifest keeps versions", |fleet| {
        store.put(1, "lake/probe", 1, 1);
        fleet.segments(1).join(".ringway-puts/versions").exists()
    });
    store.remove(1, "lake");
    assert_eq!(edge(&store), since);
    store.told(1, &format!("bucket restore --yes lake --at {later}"));
    assert!(store.keys(1, "lake") == spoiled);
    store.told(1, &format!("bucket restore --yes lake --at {at}"));
    assert!(store.keys(1, "lake") == Some(before));

    store.told(1, "bucket forget lake --yes");
    refused(&store.run(1, &format!("bucket restore --yes lake --at {at}")), 9, "goes back only to");
}
