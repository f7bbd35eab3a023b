//! Tests the commands that read a shard, on nodes with kept versions.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::s3::store::Store;
use support::binary::{both_outputs, exited, files, flip_bit, json, run, succeeded, utf8};

/// Sizes of the two large versions that `spoil` leaves.
const MIDDLE_BYTES: u64 = 70_000;
const LARGE_BYTES: u64 = 1_200_000;
/// Size of the keys after `spoil`.
const LIVE_BYTES: u64 = 60_009;
/// Beginning of the paths of a bucket's record and of its settings.
const RECORDS: &str = ".ringway-bucket";

/// Kept version on node 1.
struct Version {
    file: PathBuf,
    /// Path of the version in the shard.
    path: String,
}

/// Returns a cluster whose bucket `lake` has kept versions, and the version of `t/middle`.
fn with_versions(nodes: u8) -> (Store, Version) {
    let store = Store::found(nodes, "1");
    store.fill(1, "lake");
    store.spoil(1, "lake");
    store.fleet.at_rest();
    let [file, large] = [MIDDLE_BYTES, LARGE_BYTES].map(|bytes| store.kept_file(1, bytes));
    store.fleet.wait("the files of the versions have no other names", |_| {
        [&file, &large].iter().all(|file| file.metadata().is_ok_and(|facts| facts.nlink() == 1))
    });
    let path = utf8(file.strip_prefix(store.fleet.segments(1)).expect("it is in the shard")).to_owned();
    (store, Version { file, path })
}

/// Returns the contents of the bucket's keys by their paths in the shard.
fn live_files(store: &Store) -> BTreeMap<String, Vec<u8>> {
    let keys = store.keys(1, "lake").expect("it exists");
    assert_eq!(keys.len(), 4);
    keys.into_iter().map(|(key, (content, _))| (format!("lake/{key}"), content)).collect()
}

fn paths(list: &Value) -> Vec<&str> {
    let list = list.as_array().expect("a list");
    list.iter().map(|one| one["path"].as_str().expect("a path")).collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_backup_has_no_version_and_its_restore_gives_exactly_the_live_keys() {
    let (store, version) = with_versions(1);
    let [backups, plain] = ["backups", "plain"].map(|name| store.fleet.root.join(name));
    store.fleet.told(1, &["backup", "create", utf8(&backups)]);
    let stored = files(&backups);
    let bytes: u64 = stored.values().map(|content| content.len() as u64).sum();
    assert!(bytes < LIVE_BYTES + MIDDLE_BYTES, "the backup has {bytes} bytes");
    let (folder, _) = version.path.rsplit_once('/').expect("it is in a folder");
    for (name, content) in &stored {
        assert!(!String::from_utf8_lossy(content).contains(folder), "{name} names a version");
    }

    succeeded(&run(&["backup", "restore", utf8(&backups), "--to", utf8(&plain)]));
    let mut restored = files(&plain.join("shard-0000"));
    restored.retain(|path, _| !path.starts_with(RECORDS));
    assert!(restored == live_files(&store), "{:?}", restored.keys());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_list_of_segments_and_the_counts_of_the_status_have_no_version() {
    let (store, _) = with_versions(1);
    let live = live_files(&store);
    let listed = store.told(1, "segments");
    let mut listed = paths(&listed["segments"]);
    listed.retain(|path| !path.starts_with(RECORDS));
    listed.sort_unstable();
    assert_eq!(listed, Vec::from_iter(live.keys().map(String::as_str)));

    let status = store.told(1, "status");
    let shard = &status["shards"][0];
    assert_eq!(shard["bytes"], LIVE_BYTES, "{shard}");
    // The bucket has a record, and may have settings. Its four versions would exceed that range.
    let records = shard["segments"].as_u64().expect("a number") - live.len() as u64;
    assert!((1..=2).contains(&records), "{shard}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_verify_reads_the_versions_of_a_stopped_node_and_names_a_damaged_one() {
    let (mut store, version) = with_versions(1);
    store.fleet.stop(1);
    let config = store.fleet.config(1);
    let verify = || run(&["verify", "--config", utf8(&config), "-o", "json"]);
    let sound = verify();
    succeeded(&sound);
    let report = json(&sound);
    assert_eq!(report["damaged"], json!([]));
    assert!(
        report["bytes"].as_u64().expect("a number") >= LIVE_BYTES + MIDDLE_BYTES + LARGE_BYTES,
        "{report}"
    );

    flip_bit(&version.file, 5000);
    let damaged = verify();
    exited(&damaged, 1);
    assert_eq!(paths(&json(&damaged)["damaged"]), [version.path.as_str()]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_recovery_lists_a_version_that_its_survivor_lacks_and_no_lost_file() {
    let (mut store, version) = with_versions(3);
    (1..=3).for_each(|node| store.fleet.stop(node));
    fs::remove_file(&version.file).expect("it exists");
    let config = store.fleet.config(1);
    let plan = both_outputs(&run(&["recover", "--config", utf8(&config)]));
    assert!(plan.contains("node 1 lacks 1 old version") && !plan.contains("lacks 1 file"), "{plan}");

    let done = run(&["recover", "--yes", "-o", "json", "--config", utf8(&config)]);
    succeeded(&done);
    let report = json(&done);
    let groups = report["groups"].as_array().expect("a list");
    let all = |name: &str| Vec::from_iter(groups.iter().flat_map(|group| paths(&group[name])));
    assert_eq!(all("missing_versions"), [version.path.as_str()], "{report}");
    assert!(all("missing").is_empty(), "{report}");
}
