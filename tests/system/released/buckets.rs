//! Opens the buckets that level 15 has stored. That release was killed during a large put, whose content was hidden.

use std::collections::BTreeMap;

use super::make::content;
use super::make_buckets::{HEADERS, KEYS, done, listings, lock, nodes, request};
use super::make_store::succeeds;
use super::unpacked::Unpacked;
use support::binary::files;
use support::wait::until;

fn scene() -> Unpacked {
    Unpacked::new(include_bytes!("roots/15/buckets.roots"), 3)
}

/// Regression test: that release panics at every start on two of these roots. It replays the creation of a bucket,
/// finds a kept file of a later entry in its way, and begins a task before the shard has its group.
#[test]
fn buckets_open_whole_on_roots_that_keep_an_overwritten_key_and_go_on() {
    let scene = scene();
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
    let directory = |node| {
        let mut found = files(&scene.path().join(format!("node-{node}/shard-0000/segments")));
        found.retain(|path, _| !path.starts_with(".ringway-puts/versions/"));
        found
    };
    until("each node has these files, and no others", || (1..=3).all(|node| directory(node) == expected));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_these_buckets_take_streams_on_several_cores_and_replicated_parts() {
    let scene = scene();
    let _nodes = nodes(scene.path(), "[cores]\ncount = 3\n");
    let (bytes, large) = (content("new", 70_000), content("large", 3 << 20));
    let drafts = scene.path().join("node-1/shard-0000/.ringway/drafts");
    until("a put streams", || done("PUT /data/streamed", &large).status == 200 && drafts.exists());
    let id = done("POST /data/joined?uploads=", b"").all("UploadId").concat();
    let part = request(2, &format!("PUT /data/joined?partNumber=1&uploadId={id}")).send(&bytes).succeeded();
    let uploads = scene.path().join("node-3/shard-0000/segments/.ringway-puts/uploads");
    until("node 3 has the part", || uploads.exists() && files(&uploads).values().any(|file| *file == bytes));
    let part = format!("<PartNumber>1</PartNumber><ETag>{}</ETag>", part.header("etag").expect("it has one"));
    let parts = format!("<CompleteMultipartUpload><Part>{part}</Part></CompleteMultipartUpload>");
    request(3, &format!("POST /data/joined?uploadId={id}")).send(parts.as_bytes()).succeeded();

    let old = KEYS.map(|(key, name, length)| (key, content(name, length)));
    let new = [("data/streamed", large), ("data/joined", bytes)];
    for (key, bytes) in old.into_iter().chain(new) {
        let has_it = |node| request(node, &format!("GET /{key}")).send(b"").succeeded().body == bytes;
        assert!((1..=3).all(has_it), "{key}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_these_buckets_get_a_past_access_keys_and_quotas() {
    let scene = scene();
    let _nodes = nodes(scene.path(), "");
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

    succeeds(scene.path(), &["key", "add", "team"]);
    succeeds(scene.path(), &["bucket", "set", "data", "--quota", "1kB"]);
    // The command's node has applied the quota when it answers.
    assert_eq!(request(1, "PUT /data/more").send(b"x").error(), "403 QuotaExceeded");
}
