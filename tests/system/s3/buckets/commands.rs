//! Tests each command about buckets.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;

use super::calls::{moment, text_of};
use crate::reference::as_told;
use crate::s3::store::Store;
use support::binary::{files, flip_bit, printed, refused};

#[test]
fn a_bucket_returns_as_it_was_and_a_second_restore_undoes_that() {
    let store = Store::found(1, "2");
    as_told("bucket create", store.told(1, "bucket create lake"));
    as_told("bucket set", store.told(1, "bucket set lake --keep 7d"));
    let (before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    let spoiled = store.keys(1, "lake");
    let later = moment();

    let done = store.told(1, &format!("bucket restore --yes lake --at {at}"));
    assert_eq!(
        json!(["added", "replaced", "deleted", "unchanged"].map(|name| &done[name])),
        json!([2, 2, 1, 1])
    );
    as_told("bucket restore", done);
    assert!(store.keys(1, "lake") == Some(before));
    store.told(1, &format!("bucket restore --yes s3://lake/ --at {later}"));
    assert!(store.keys(1, "lake") == spoiled);

    let row = store.row(1, "lake");
    assert_eq!(json!([row["objects"], row["bytes"], row["keep_seconds"]]), json!([4, 60_009, 7 * 86_400]));
    as_told("bucket list", store.told(1, "bucket list"));
    assert!(printed(&store.run(1, "bucket list")).contains("58.60 KiB"));
    let since = text_of(UNIX_EPOCH + Duration::from_secs(row["restorable_since"].as_u64().expect("a time")));
    refused(&store.run(1, "bucket restore --yes lake --at 2h"), 9, &format!("goes back only to {since}"));
    refused(&store.run(1, &format!("bucket restore --yes lake --at {at} --index 1")), 1, "give `--index ");
    refused(&store.run(1, "bucket restore --yes lake --at 2999-01-01"), 1, "has not come yet");
    refused(&store.run(1, "bucket list other"), 1, "there is no bucket other");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_prefix_a_new_name_and_a_deleted_bucket_are_restored() {
    let store = Store::found(3, "3");
    let (before, at) = store.fill(1, "lake");
    store.spoil(2, "lake");
    let mut expected = store.keys(1, "lake").expect("it exists");
    // These names are in the shard of the source, and in others.
    for name in ["one", "two", "three", "four"] {
        store.told(3, &format!("bucket restore lake --at {at} --as {name}"));
        assert!(store.keys(2, name).as_ref() == Some(&before), "{name}");
    }
    refused(&store.run(1, &format!("bucket restore lake --at {at} --as one")), 1, "has such keys already");

    store.told(1, &format!("bucket restore --yes lake --at {at} --prefix t/"));
    expected.retain(|key, _| !key.starts_with("t/"));
    expected.extend(before.clone().into_iter().filter(|(key, _)| key.starts_with("t/")));
    assert!(store.keys(1, "lake") == Some(expected));

    refused(
        &store.run(1, &format!("bucket restore --yes lake --at {at} --prefix u/")),
        1,
        "no key has that prefix",
    );

    store.told(1, "bucket set lake --keep 1h");
    store.remove(1, "lake");
    store.fleet.wait("the list has the deleted bucket", |_| store.row(2, "lake")["is_deleted"] == true);
    assert_eq!(store.row(2, "lake")["keep_seconds"], 3600);
    refused(
        &store.run(2, &format!("bucket restore --yes lake --at {}", moment())),
        1,
        "there was no bucket lake",
    );
    assert_eq!(store.told(2, &format!("bucket restore --yes lake --at {at}"))["creates_bucket"], true);
    assert!(store.keys(3, "lake") == Some(before));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_bucket_without_a_past_is_refused_and_comes_from_a_backup() {
    let store = Store::found(1, "2");
    let (before, at) = store.fill(1, "lake");
    let backups = store.fleet.root.join("backups").display().to_string();
    store.told(1, &format!("backup create {backups}"));
    refused(&store.run(1, "backup create s3://other/backups"), 2, "URL");
    store.told(1, "bucket set lake --keep off --yes");
    store.spoil(1, "lake");
    let spoiled = store.keys(1, "lake");
    refused(&store.run(1, &format!("bucket restore --yes lake --at {at}")), 9, "no key was changed");
    let partial =
        printed(&store.run(1, &format!("bucket restore --yes lake --at {at} --partial --prefix t/l")));
    assert!(partial.contains("not restored: t/large: "), "{partial}");
    assert!(store.keys(1, "lake") == spoiled);
    store.told(1, &format!("bucket restore --yes lake --from {backups}"));
    assert!(store.keys(1, "lake").as_ref() == Some(&before));

    let other = Store::found(1, "3");
    other.told(1, &format!("bucket restore lake --from {backups} --as sea"));
    assert!(other.keys(1, "sea") == Some(before));
}

/// Regression test: the repeated command took a backup that had been made meanwhile, which may have half of the keys.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_unfinished_restore_takes_no_newer_backup_unasked() {
    let store = Store::found(1, "1");
    let (before, _) = store.fill(1, "lake");
    let backups = store.fleet.root.join("backups");
    let create = format!("backup create {}", backups.display());
    let restore = format!("bucket restore lake --as sea --from {}", backups.display());
    store.told(1, &create);
    let large = files(&backups).into_iter().find(|(_, content)| *content == before["t/large"].0);
    let large = backups.join(large.expect("the backup has it").0);
    flip_bit(&large, 0);
    refused(&store.run(1, &restore), 9, "some keys were not restored");
    flip_bit(&large, 0);

    let between = moment();
    moment();
    store.spoil(1, "lake");
    store.told(1, &create);
    refused(&store.run(1, &restore), 1, "resumes it");
    assert_eq!(store.told(1, &format!("{restore} --at {between}"))["is_resumed"], true);
    assert!(store.keys(1, "sea") == Some(before));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_metrics_and_the_overview_have_each_bucket() {
    let store = Store::found(1, "1");
    store.fill(1, "lake");
    store.spoil(1, "lake");
    store.done(1, "POST /lake/open?uploads=", b"");
    let metrics = || support::http::request(&store.fleet.admin[0].to_string(), "GET /metrics").text();
    let lines =
        ["objects{bucket=\"lake\"} 4", "uploads{bucket=\"lake\"} 1", "trash_files{bucket=\"lake\"} 4"];
    store.fleet.wait("the metrics have the bucket", |_| {
        lines.iter().all(|line| metrics().contains(&format!("ringway_bucket_{line}\n")))
    });
    let (_, overview) = store.fleet.ask(1, "GET /v1/overview", "", support::wait::PATIENCE).expect("it runs");
    assert_eq!(overview["buckets"][0], store.row(1, "lake"));
}
