//! Tests requests that come again, or late.

use super::store::{Store, upload};
use support::binary::content;

/// A completion with other parts was told that it had won, and one whose key was replaced that it had not happened.
#[test]
fn a_repeated_completion_succeeds_only_with_its_own_parts() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let one = content(1, 600_000);
    let (line, both) = upload(&store, 1, "/data/a", &[&one, b"two"]);
    let both = String::from_utf8(both).expect("XML");
    let only = |at| {
        let part =
            both.split("<Part>").nth(at).and_then(|part| part.split_once("</Part>")).expect("listed").0;
        format!("<CompleteMultipartUpload><Part>{part}</Part></CompleteMultipartUpload>")
    };
    let etag = store.done(1, &line, only(1).as_bytes()).all("ETag");
    for later in [None, Some(b"later")] {
        later.into_iter().for_each(|bytes| drop(store.done(1, "PUT /data/a", bytes)));
        assert_eq!(store.done(1, &line, only(1).as_bytes()).all("ETag"), etag);
        for other in [&only(2), "junk"] {
            assert_eq!(store.request(1, &line).send(other.as_bytes()).error(), "404 NoSuchUpload");
        }
        assert!(store.done(1, "GET /data/a", b"").body == later.map_or(&one[..], |bytes| bytes));
    }
    assert_eq!(store.request(1, "DELETE /data/a?uploadId=1-9-1-1").send(b"").error(), "404 NoSuchUpload");
}

/// The repetition got the tag of the source's new content, or 404 after the source was deleted.
#[test]
fn a_repeated_conditional_copy_tells_its_own_result() {
    let store = Store::found(1, "1");
    ["PUT /data", "PUT /data/a"].iter().for_each(|line| drop(store.done(1, line, b"")));
    let copy = || {
        let request = store.request(1, "PUT /data/b").with("x-amz-copy-source", "data/a");
        request
            .with("if-none-match", "*")
            .with("amz-sdk-invocation-id", "one")
            .send(b"")
            .succeeded()
            .all("ETag")
    };
    let etag = copy();
    for line in ["PUT /data/a", "DELETE /data/a"] {
        store.done(1, line, b"new");
        assert_eq!(copy(), etag, "after {line}");
    }
    store.done(1, "PUT /data/b", b"later");
    assert_eq!((copy(), store.done(1, "GET /data/b", b"").text()), (Vec::new(), "later".to_owned()));
}

/// The repetition had no tag once another client had replaced the copy, although the source still told it.
#[test]
fn a_repeated_copy_that_was_replaced_has_the_tag_of_its_unchanged_source() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/a", b"first");
    let copy = || {
        let request = store.request(1, "PUT /data/b").with("x-amz-copy-source", "data/a");
        let request = request.with("if-none-match", "*").with("amz-sdk-invocation-id", "one");
        request.send(b"").succeeded().all("ETag")
    };
    let etag = copy();
    for line in ["PUT /data/b", "DELETE /data/b"] {
        store.done(1, line, b"later");
        assert_eq!(copy(), etag, "after {line}");
    }
    store.done(1, "PUT /data/a", b"second");
    assert_eq!(copy(), [""; 0], "the new source says nothing of the copy");
}

/// An upload at another node outlived its bucket, and was completed into the next one of that name.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_upload_ends_with_its_bucket_also_at_a_node_that_misses_the_deletion() {
    let store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    let uploads = [2, 3].map(|node| upload(&store, node, "/data/a", &[&content(node, 9)]));
    store.fleet.while_frozen(3, || {
        store.fleet.wait("the bucket goes", |_| store.request(1, "DELETE /data").send(b"").status < 500);
    });
    store.fleet.wait("the uploads end", |fleet| fleet.status(2).is_some_and(|one| one["s3"]["uploads"] == 0));
    store.fleet.all_ready();
    store.done(1, "PUT /data", b"");
    assert_eq!(store.done(1, "GET /data?uploads=", b"").all("Key"), [""; 0]);
    for (line, parts) in uploads {
        assert_eq!(store.request(1, &line).send(&parts).error(), "404 NoSuchUpload");
    }
}
