//! Regression tests of `ringway trash` with buckets.

use serde_json::json;

use super::calls::moment;
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::Place;
use crate::s3::store::Store;
use support::binary::{both_outputs, exited, printed};

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_key_returns_with_its_bucket_from_any_shard() {
    let store = Store::found(1, "4");
    for bucket in ["one", "two", "three"] {
        let (before, _) = store.fill(1, bucket);
        store.remove(1, bucket);
        store.told(1, &format!("trash restore {bucket}/small"));
        assert!(store.keys(1, bucket).expect("it is back").keys().eq(["small"]));
        store.told(1, &format!("trash restore {bucket}"));
        assert!(store.keys(1, bucket) == Some(before));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_each_version_is_listed_once_and_returns_with_its_time_or_as_a_copy() {
    let store = Store::found(3, "1");
    let (before, _) = store.fill(1, "lake");
    let modified = || store.done(2, "HEAD /lake/t/middle", b"").header("last-modified").map(str::to_owned);
    let put_at = modified();
    store.spoil(1, "lake");
    let listed = store.fleet.wait_some("all holders have the versions", |_| {
        let files = store.told(3, "trash list lake")["files"].as_array()?.clone();
        files.iter().all(|file| file["nodes"] == json!([3, 1, 2])).then_some(files)
    });
    let mut told = Vec::from_iter(listed.iter().map(|file| json!([file["path"], file["cause"]]).to_string()));
    told.sort();
    let expected =
        [("empty", "deleted"), ("small", "replaced"), ("t/large", "replaced"), ("t/middle", "deleted")];
    assert_eq!(told, expected.map(|(key, cause)| json!([format!("lake/{key}"), cause]).to_string()));

    let out = store.fleet.root.join("out");
    store.told(2, &format!("trash restore lake/t/large lake/empty --to {}", out.display()));
    assert!(std::fs::read(out.join("shard-0000/lake/t/large")).ok().as_ref() == Some(&before["t/large"].0));
    assert_eq!(store.told(2, "trash restore lake")["restored"], 2);
    // A key counts as present only once its file has landed on the node that restores.
    store.fleet.wait("both keys are present", |_| store.told(3, "trash restore lake")["present"] == 2);
    assert_eq!(modified(), put_at);
    let small = listed.iter().find(|file| file["path"] == "lake/small").expect("it is listed");
    let restore = format!("trash restore --segment {}", small["segment"].as_str().expect("an id"));
    exited(&store.run(1, &restore), 1);
    store.told(1, &format!("{restore} --overwrite"));
    let now = store.keys(3, "lake").expect("it exists");
    assert!(["empty", "small", "t/middle"].iter().all(|key| now[*key] == before[*key]));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_versions_of_several_buckets_fill_several_pages() {
    let store = Store::found(1, "1");
    let keys = String::from_iter((0..600).map(|key| format!("<Object><Key>{key}</Key></Object>")));
    for bucket in ["one", "two"] {
        store.done(1, &format!("PUT /{bucket}"), b"");
        (0..600).for_each(|key| store.put(1, &format!("{bucket}/{key}"), key, 1));
        store.done(1, &format!("POST /{bucket}?delete="), format!("<Delete>{keys}</Delete>").as_bytes());
    }
    assert_eq!(store.told(1, "trash list")["files"].as_array().map(Vec::len), Some(1200));
    assert_eq!(store.told(1, "trash restore two")["restored"], 600);
    assert_eq!(store.row(1, "two")["objects"], 600);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_by_time_names_the_overwritten_keys_that_it_leaves() {
    let store = Store::found(1, "1");
    let (_, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    let output = store.run(1, &format!("trash restore --since {at} --overwrite lake"));
    exited(&output, 9);
    let said = both_outputs(&output);
    assert!(
        ["lake/small", "lake/t/large", "bucket restore"].iter().all(|words| said.contains(words)),
        "{said}"
    );
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_churn_of_one_bucket_leaves_the_versions_of_another_and_most_inodes() {
    let place = Place::new();
    let Some(disk) = Disk::in_memory(&place.root.join("node-1"), 400 << 10, 1500) else { return };
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(1)), "1");
    store.fleet.use_default_trash(1);
    store.fleet.found();
    let (before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    store.done(1, "PUT /busy", b"");
    let early = moment();
    (0..400).for_each(|seed| store.put(1, "busy/key", seed, 50));
    // The trash follows the puts, and has this size on its way up too. So one row must show both.
    store.fleet.wait("the trash has a tenth of the inodes, and has given up the first versions", |_| {
        let row = store.row(1, "busy");
        let since = row["restorable_since"].as_u64().expect("it has a trash");
        let since = super::calls::text_of(std::time::UNIX_EPOCH + std::time::Duration::from_secs(since));
        since > early && row["trash_files"].as_u64().is_some_and(|files| (100..=150).contains(&files))
    });
    store.told(1, &format!("bucket restore --yes lake --at {at}"));
    assert!(store.keys(1, "lake") == Some(before));
    store.fleet.kill(1);
    drop(disk);
}

/// Regression test: the version from before level 20 came back with exit code 0, in the place of a forgotten one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_key_from_before_the_level_is_named_if_the_manifest_may_have_forgotten_a_later_version() {
    let mut store = Store::prepare(Fleet::temporary(1).at_level(19), "1");
    store.fleet.use_default_trash(1);
    store.fleet.add_to_all("[trash]\nfree_percent = 0\nmax_files = 4\n");
    store.fleet.found();
    store.told(1, "bucket create lake");
    let put_and_delete = |store: &Store, key: &str, content: &str| {
        store.insist(1, &format!("PUT /lake/{key}"), &[], content.repeat(9000).as_bytes()).succeeded();
        store.done(1, &format!("GET /lake/{key}"), b"");
        store.done(1, &format!("DELETE /lake/{key}"), b"");
    };
    let listed = |store: &Store| printed(&store.run(1, "trash list")).matches("lake/key").count();
    put_and_delete(&store, "key", "old");
    put_and_delete(&store, "other", "only");
    store.fleet.wait("the trash has both", |_| store.row(1, "lake")["trash_files"] == 2);
    store.fleet.stop(1);
    store.fleet.level = None;
    store.fleet.start(1);
    store.fleet.retry_line(1, "members raise-level");
    put_and_delete(&store, "key", "new");
    store.fleet.wait("both versions are listed", |_| listed(&store) == 2);
    store.told(1, "trash restore lake/other");

    (0..20).for_each(|seed| store.put(1, "lake/busy", seed, 100));
    store.fleet.wait("the later version is forgotten", |_| listed(&store) == 1);
    let output = store.run(1, "trash restore lake/key");
    exited(&output, 9);
    assert!(both_outputs(&output).contains("it may have had a later version"));
}
