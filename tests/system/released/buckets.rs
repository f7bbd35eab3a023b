//! Opens the buckets that levels 15 to 18 have stored. levels.rs names their builds.

use std::collections::BTreeMap;

use super::make::content;
use super::make_buckets::{HEADERS, KEYS, done, listings, lock, nodes, request};
use super::make_store::succeeds;
use super::unpacked::Unpacked;
use support::binary::files;
use support::wait::until;

/// Regression test: that release panics at every start on two of these roots. It replays the creation of a bucket,
/// finds a kept file of a later entry in its way, and begins a task before the shard has its group.
#[test]
fn buckets_open_whole_on_roots_that_keep_an_overwritten_key_and_go_on() {
    let scene = Unpacked::new(include_bytes!("roots/15/buckets.roots"), 3);
    let _nodes = nodes(scene.path(), "");
    let mut expected = BTreeMap::from(KEYS.map(|(key, name, bytes)| (key.to_owned(), content(name, bytes))));
    for node in 1..=3 {
        assert_eq!(listings(node), scene.noted("listings"));
        for (key, bytes) in &expected {
            assert!(request(node, &format!("GET /{key}")).send(b"").succeeded().body == *bytes, "{key}");
        }
        let labelled = request(node, "GET /data/labelled").send(b"");
        HEADERS.iter().for_each(|(name, value)| assert_eq!(labelled.header(name), Some(*value)));
        assert_eq!(request(node, "PUT /deleted/key").send(b"late").error(), "404 NoSuchBucket");
    }

    lock(2);
    assert_eq!(request(1, "GET /data/lock").send(b"").status, 404, "a conditional put is applied once");
    done("PUT /deleted", b"");
    for key in ["deleted/key", "data/overwritten"] {
        done(&format!("PUT /{key}"), &content(key, 20_000));
        expected.insert(key.to_owned(), content(key, 20_000));
    }
    expected
        .extend(["again", "data", "deleted"].map(|name| (format!(".ringway-buckets/{name}"), Vec::new())));
    let directory = |node| files(&scene.path().join(format!("node-{node}/shard-0000/segments")));
    until("each node has these files, and no others", || (1..=3).all(|node| directory(node) == expected));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_these_buckets_take_streams_and_replicated_parts_once_the_level_is_raised() {
    let scene = Unpacked::new(include_bytes!("roots/15/buckets.roots"), 3);
    let _nodes = nodes(scene.path(), "");
    let drafts = scene.path().join("node-1/shard-0000/.ringway/drafts");
    let bytes = content("new", 70_000);
    done("PUT /data/hidden", &bytes);
    assert!(!drafts.exists(), "a start leaves the way back to the old build open");

    succeeds(scene.path(), &["members", "raise-level"]);
    until("a put streams", || done("PUT /data/streamed", &bytes).status == 200 && drafts.exists());
    let id = done("POST /data/joined?uploads=", b"").all("UploadId").concat();
    let part = request(2, &format!("PUT /data/joined?partNumber=1&uploadId={id}")).send(&bytes).succeeded();
    let uploads = scene.path().join("node-3/shard-0000/segments/.ringway-puts/uploads");
    until("node 3 has the part", || uploads.exists() && files(&uploads).values().any(|file| *file == bytes));
    let part = format!("<PartNumber>1</PartNumber><ETag>{}</ETag>", part.header("etag").expect("it has one"));
    let parts = format!("<CompleteMultipartUpload><Part>{part}</Part></CompleteMultipartUpload>");
    request(3, &format!("POST /data/joined?uploadId={id}")).send(parts.as_bytes()).succeeded();

    let old = KEYS.map(|(key, name, length)| (key, content(name, length)));
    let new = ["data/hidden", "data/streamed", "data/joined"].map(|key| (key, bytes.clone()));
    for (key, bytes) in old.into_iter().chain(new) {
        let has_it = |node| request(node, &format!("GET /{key}")).send(b"").succeeded().body == bytes;
        assert!((1..=3).all(has_it), "{key}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_those_of_level_16_open_whole_and_have_a_past_once_the_level_is_raised() {
    let scene = Unpacked::new(include_bytes!("roots/16/buckets.roots"), 3);
    let _nodes = nodes(scene.path(), "");
    (1..=3).for_each(|node| assert_eq!(listings(node), scene.noted("listings")));
    succeeds(scene.path(), &["members", "raise-level"]);
    // The trash of a bucket with its own time needs no free share of the machine's disk.
    succeeds(scene.path(), &["bucket", "set", "data", "--keep", "1h"]);
    // This changes nothing, and succeeds once the log has a time.
    succeeds(scene.path(), &["bucket", "restore", "--yes", "data", "--at", "0s"]);
    let at = crate::s3::moment();
    for (key, ..) in KEYS.iter().filter(|(key, ..)| key.starts_with("data/")) {
        done(&format!("PUT /{key}"), b"spoiled");
    }
    succeeds(scene.path(), &["bucket", "restore", "--yes", "data", "--at", &at]);
    for (key, name, bytes) in KEYS {
        assert!(
            request(2, &format!("GET /{key}")).send(b"").succeeded().body == content(name, bytes),
            "{key}"
        );
    }
    let labelled = request(3, "GET /data/labelled").send(b"");
    HEADERS.iter().for_each(|(name, value)| assert_eq!(labelled.header(name), Some(*value)));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_those_of_level_17_take_large_puts_on_several_cores_before_and_after_the_level_is_raised() {
    let scene = Unpacked::new(include_bytes!("roots/17/buckets.roots"), 3);
    let _nodes = nodes(scene.path(), "[cores]\ncount = 3\n");
    (1..=3).for_each(|node| assert_eq!(listings(node), scene.noted("listings")));
    done("PUT /data/before", &content("before", 3 << 20));
    succeeds(scene.path(), &["members", "raise-level"]);
    done("PUT /data/after", &content("after", 3 << 20));
    let new = [("data/before", "before", 3 << 20), ("data/after", "after", 3 << 20)];
    for (key, name, bytes) in KEYS.into_iter().chain(new) {
        let has_it =
            |node| request(node, &format!("GET /{key}")).send(b"").succeeded().body == content(name, bytes);
        assert!((1..=3).all(has_it), "{key}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_those_of_level_18_count_for_a_quota_once_the_level_is_raised() {
    let scene = Unpacked::new(include_bytes!("roots/18/buckets.roots"), 3);
    let _nodes = nodes(scene.path(), "");
    (1..=3).for_each(|node| assert_eq!(listings(node), scene.noted("listings")));
    succeeds(scene.path(), &["members", "raise-level"]);
    succeeds(scene.path(), &["key", "add", "team"]);
    succeeds(scene.path(), &["bucket", "set", "data", "--quota", "1kB"]);
    // The command's node has applied the quota when it answers.
    assert_eq!(request(1, "PUT /data/more").send(b"x").error(), "403 QuotaExceeded");
}
