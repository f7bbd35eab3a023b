//! Tests requests whose shard or writer is on another node, and a restore into another cluster.

use std::thread::{scope, sleep};
use std::time::Duration;

use super::store::{Store, upload};
use crate::processes::config;
use support::binary::{content, errors, run};

const BUCKETS: [&str; 6] = ["one", "two", "three", "four", "five", "six"];

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_any_node_answers_for_shards_that_are_on_one_node_each() {
    let (store, bytes) = (Store::found(3, "3\ncopies = 1"), content(2, (5 << 20) + 9));
    store.fleet.wait("each shard has one node", |fleet| {
        fleet.numbers().all(|node| {
            fleet.status(node).is_some_and(|one| one["shards"].as_array().map(Vec::len) == Some(1))
        })
    });
    BUCKETS.iter().for_each(|bucket| drop(store.done(1, &format!("PUT /{bucket}"), b"")));
    assert_eq!(store.done(2, "GET /", b"").all("Name").len(), BUCKETS.len());
    let (line, parts) = upload(&store, 3, "/one/a", &[&bytes[..5 << 20], &bytes[5 << 20..]]);
    assert_eq!(store.done(1, "GET /one?uploads=", b"").all("Key"), ["a"]);
    let etags = [1, 2, 3].map(|node| store.done(node, &line, &parts).all("ETag"));
    assert!(etags.iter().all(|etag| *etag == etags[0] && etag[0].contains("-2")), "{etags:?}");
    for (node, pair) in (1..=3).cycle().zip(BUCKETS.windows(2)) {
        let copy = format!("PUT /{}/a", pair[1]);
        let copied = store.request(node, &copy).with("x-amz-copy-source", format!("{}/a", pair[0])).send(b"");
        assert_eq!(copied.succeeded().all("ETag"), etags[0]);
    }
    for node in 1..=3 {
        assert!(store.done(node, "GET /six/a", b"").body == bytes);
        store.done(node, "GET /six/a?x-amz-checksum-mode=ENABLED", b"");
        assert_eq!(store.request(node, "HEAD /six/b").send(b"").status, 404);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_writes_follow_the_lease_and_an_upload_outlasts_its_hand_over() {
    let (mut store, bytes) = (Store::found(3, "1"), content(3, (5 << 20) + 9));
    store.fleet.retry_line(2, "cluster lease writer --mode automatic");
    store.fleet.retry_line(2, "cluster hand-over writer --to 1");
    store.done(2, "PUT /data", b"");
    let (line, parts) = upload(&store, 2, "/data/a", &[&bytes[..5 << 20], &bytes[5 << 20..]]);
    let (later, later_parts) = upload(&store, 2, "/data/b", &[b"b"]);
    store.fleet.retry_line(2, "cluster hand-over writer --to 3");
    store.done(2, &line, &parts);
    assert!(store.done(1, "GET /data/a", b"").body == bytes);
    store.fleet.kill(1);
    store.done(2, &line, &parts);
    store.fleet.start(1);
    store.fleet.all_ready();
    store.done(3, &later, &later_parts);
    store.fleet.kill(3);
    store.fleet.wait("node 2 writes", |_| store.request(1, "PUT /data/c").send(b"c").status == 200);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_brings_buckets_back_also_where_other_shards_are_fixed_for_them() {
    let old = Store::found(1, "2");
    for bucket in BUCKETS {
        old.done(1, &format!("PUT /{bucket}"), b"");
        old.request(1, &format!("PUT /{bucket}/a/"))
            .with("content-type", "a/b")
            .send(bucket.as_bytes())
            .succeeded();
    }
    let backups = old.fleet.root.join("backups").display().to_string();
    assert!(old.fleet.run(1, &["backup", "create", &backups]).status.success());
    let restore = |to: &Store| {
        run(&["backup", "restore", &backups, "--config", &config(&to.fleet.root, 1).display().to_string()])
    };
    let fresh = Store::found(1, "3");
    let used = Store::found(1, "3");
    used.done(1, "PUT /early", b"");
    for new in [&fresh, &used] {
        let restored = restore(new);
        assert!(restored.status.success(), "{}", errors(&restored));
        for bucket in BUCKETS {
            let [before, after] = [&old, new].map(|store| store.done(1, &format!("GET /{bucket}/a/"), b""));
            assert_eq!(after.text(), bucket);
            for name in ["etag", "last-modified", "content-type"] {
                assert_eq!(after.header(name), before.header(name));
            }
        }
    }
    used.done(1, "HEAD /early", b"");
}

/// Regression test: a node that was busy for 300 ms had no address for the others, and a part for it failed with 503.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_part_waits_for_a_writer_that_pauses_briefly() {
    let store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    store.set_writer(3);
    let id = store.done(3, "POST /data/a?uploads=", b"").all("UploadId").concat();
    let line = format!("PUT /data/a?partNumber=1&uploadId={id}");
    // A node makes only one attempt with so many bytes.
    let bytes = content(1, 600_000);
    store.fleet.wait("a part is taken", |_| {
        sleep(Duration::from_secs(2));
        scope(|scope| {
            store.fleet.signal(3, libc::SIGSTOP);
            let request = store.request(2, &line);
            let sent = scope.spawn(|| request.try_send(&bytes, support::wait::PATIENCE));
            sleep(Duration::from_millis(1500));
            store.fleet.signal(3, libc::SIGCONT);
            sent.join().expect("it has ended").is_ok_and(|reply| reply.status == 200)
        })
    });
}
