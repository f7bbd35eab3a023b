//! Tests that racing clients get the answers of one order.

use std::thread::scope;

use super::store::Store;

const RACERS: usize = 6;

/// Deletes a key under its tag, as one call of an SDK. Returns whether the call has won.
fn claim(store: &Store, key: &str, tag: &str, call: usize, is_batch: bool) -> bool {
    let line = if is_batch { "POST /data?delete=".to_owned() } else { format!("DELETE /data/{key}") };
    let request = store.request(1, &line).with("amz-sdk-invocation-id", format!("{key}-{call}"));
    if !is_batch {
        let reply = request.with("if-match", tag).send(b"");
        assert!(reply.status == 204 || reply.error() == "404 NoSuchKey", "{}", reply.error());
        return reply.status == 204;
    }
    let body = format!("<Delete><Object><Key>{key}</Key><ETag>{tag}</ETag></Object></Delete>");
    let reply = request.send(body.as_bytes()).succeeded();
    assert_eq!(reply.all("Deleted").is_empty(), reply.all("Code") == ["NoSuchKey"], "{}", reply.text());
    !reply.all("Deleted").is_empty()
}

/// Six workers claimed one job by deleting it, and all six were told that they had it.
#[test]
fn one_racer_wins_a_conditional_deletion_and_only_its_repetition_succeeds() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    for (key, is_batch, is_any) in [("one", false, false), ("any", false, true), ("many", true, false)] {
        let put = store.done(1, &format!("PUT /data/{key}"), b"job");
        let tag = if is_any { "*" } else { put.header("etag").expect("it has one") };
        let claim = &|call| claim(&store, key, tag, call, is_batch);
        let won = scope(|threads| {
            let racers = Vec::from_iter((0..RACERS).map(|call| threads.spawn(move || claim(call))));
            Vec::from_iter(racers.into_iter().map(|racer| racer.join().expect("no panic")))
        });
        assert_eq!(won.iter().filter(|has_won| **has_won).count(), 1, "{key}: {won:?}");
        assert_eq!(Vec::from_iter((0..RACERS).map(claim)), won, "{key}");
    }
    store.done(1, "DELETE /data/one", b"");
    assert_eq!(store.request(1, "DELETE /data/.ringway").with("if-match", "*").send(b"").status, 404);
    store.done(1, "PUT /data/kept", b"");
    for slip in ["<Key>kept</Key>tag", "<Key>kept</Key><Key>other</Key>", "<Key>kept<ETag>x</ETag></Key>"] {
        let body = format!("<Delete><Object>{slip}</Object></Delete>");
        assert_eq!(store.done(1, "POST /data?delete=", body.as_bytes()).all("Code"), ["MalformedXML"]);
    }
    store.done(1, "GET /data/kept", b"");
}

/// A list looked each folder's marker up in a later version, and showed `z/` beside a key that had gone before.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_page_is_one_state_also_with_the_markers_of_folders() {
    use std::sync::atomic::{AtomicBool, Ordering};

    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    for folder in 0..25 {
        store.done(1, &format!("PUT /data/d{folder}/{}keep", ".a/".repeat(60)), b"");
    }
    store.done(1, "PUT /data/d7/.a/", b"");
    let is_over = AtomicBool::new(false);
    scope(|threads| {
        threads.spawn(|| {
            for line in
                ["PUT /data/z/.keep", "DELETE /data/z/.keep", "PUT /data/z/", "DELETE /data/z/"].repeat(40)
            {
                store.request(1, line).send(b"");
            }
            is_over.store(true, Ordering::Relaxed);
        });
        while !is_over.load(Ordering::Relaxed) {
            let keys = store.done(1, "GET /data?list-type=2", b"").all("Key");
            assert!(keys.is_sorted() && keys.iter().any(|key| key == "d7/.a/"));
            assert!(keys.iter().filter(|key| key.starts_with("z/")).count() <= 1, "{:?}", &keys[26..]);
        }
    });
}
