//! Regression tests of `ringway trash` with buckets.

use super::calls::moment;
use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::Place;
use crate::s3::store::Store;
use support::binary::{both_outputs, exited};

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
