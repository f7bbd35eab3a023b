//! Tests of the quotas of buckets.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;

use crate::s3::store::{Store, send_parts};
use support::binary::{content, printed, refused};
use support::http::{exchange, request};

const FULL: &str = "403 QuotaExceeded";

#[test]
fn a_bucket_at_its_quota_refuses_every_way_to_grow_and_no_way_to_shrink() {
    let store = Store::found(1, "2");
    for bucket in ["data", "other", "mail"] {
        store.done(1, &format!("PUT /{bucket}"), b"");
        store.put(1, &format!("{bucket}/a"), 1, 60_000);
    }
    assert_ne!(store.row(1, "other")["shard"], store.row(1, "mail")["shard"]);
    store.told(1, "bucket set data --keep 1h");
    store.told(1, "bucket set data --quota 100kB");
    refused(&store.run(1, "bucket set data --quota 0"), 2, "`off`");
    let put = |line: &str, bytes| store.request(1, line).send(&content(2, bytes)).error();
    assert_eq!(put("PUT /data/b", 40_001), FULL);
    for source in ["data/a", "other/a", "mail/a"] {
        assert_eq!(store.request(1, "PUT /data/b").with("x-amz-copy-source", source).send(b"").error(), FULL);
    }
    // The refusal comes without a byte of the body.
    let head = store.request(1, "PUT /data/b").with("expect", "100-continue").head(&vec![0; 1 << 20]);
    assert_eq!(exchange(store.addresses[0], head.as_bytes()).error(), FULL);
    let body = content(3, 600_000);
    let head = store
        .request(1, "PUT /data/b")
        .head(&body)
        .replace("content-length: 600000", "transfer-encoding: chunked");
    let chunked = [head.as_bytes(), b"927c0\r\n", &body, b"\r\n0\r\n\r\n"].concat();
    assert_eq!(exchange(store.addresses[0], &chunked).error(), FULL);

    let id = store.done(1, "POST /data/b?uploads=", b"").all("UploadId").concat();
    send_parts(&store, 1, "/data/b", &id, &[&content(4, 30_000)]);
    let (complete, parts) = send_parts(&store, 1, "/data/b", &id, &[&content(4, 40_000)]);
    assert_eq!(put(&format!("PUT /data/b?partNumber=2&uploadId={id}"), 1), FULL);
    assert_eq!(put("PUT /data/c", 1), FULL);
    let row = store.row(1, "data");
    assert_eq!(
        json!([row["upload_bytes"], row["quota_bytes"], row["keep_seconds"]]),
        json!([40_000, 100_000, 3600])
    );
    assert!(printed(&store.run(1, "bucket list")).contains("100% of 97.66 KiB"));
    let metrics = request(&store.fleet.admin[0].to_string(), "GET /metrics").text();
    assert!(
        metrics
            .lines()
            .any(|line| line.starts_with("ringway_bucket_quota_bytes") && line.ends_with(" 100000"))
    );
    store.done(1, &complete, &parts);
    store.put(1, "other/b", 5, 200_000);

    store.told(1, "bucket set data --quota 1kB --keep off --yes");
    store.put(1, "data/a", 6, 60_000);
    store.remove(1, "data");
    store.done(1, "PUT /data", b"");
    assert_eq!(put("PUT /data/a", 1001), FULL, "a new bucket of the name escapes no quota");
    store.put(1, "data/a", 7, 1000);
    store.told(1, "bucket set data --quota off");
    store.put(1, "data/b", 8, 200_000);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_quota_holds_on_a_node_without_the_shard_and_counts_parts_after_a_restart() {
    let mut store = Store::found(3, "1\ncopies = 1");
    store.insist(1, "PUT /data", &[], b"").succeeded();
    store.fleet.retry_line(2, "bucket set data --quota 1MiB");
    store.fleet.wait("one node has the shard", |_| {
        store.row(1, "data")["holders"].as_array().map(Vec::len) == Some(1)
    });
    let id = store.insist(1, "POST /data/a?uploads=", &[], b"").all("UploadId").concat();
    store
        .insist(2, &format!("PUT /data/a?partNumber=1&uploadId={id}"), &[], &content(1, 1 << 20))
        .succeeded();
    (1..=3).for_each(|node| store.fleet.kill(node));
    (1..=3).for_each(|node| store.fleet.start(node));
    for node in 1..=3 {
        assert_eq!(store.insist(node, "PUT /data/b", &[], b"x").error(), FULL);
    }
    store.insist(3, &format!("DELETE /data/a?uploadId={id}"), &[], b"").succeeded();
    store.put(1, "data/b", 2, 1 << 20);
}

/// A node that had just started judged by its old manifest, and took a put into the full bucket.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_catches_up_takes_no_put_beyond_a_quota() {
    let mut store = Store::found(3, "1");
    for bucket in ["one", "two", "three"] {
        store.insist(1, &format!("PUT /{bucket}"), &[], b"").succeeded();
        store.fleet.retry_line(1, &format!("bucket set {bucket} --quota 1kB"));
        // Node 3 stores with a later entry that the quota is committed.
        for _ in 0..2 {
            store.put(3, &format!("{bucket}/first"), 1, 100);
            store.insist(3, &format!("GET /{bucket}/first"), &[], b"").succeeded();
        }
        store.fleet.stop(3);
        store.put(1, &format!("{bucket}/last"), 2, 900);

        // The put arrives before node 3 hears of the others.
        (1..=2).for_each(|node| store.fleet.signal(node, libc::SIGSTOP));
        store.fleet.start(3);
        let reply = std::thread::scope(|scope| {
            let put = scope.spawn(|| store.insist(3, &format!("PUT /{bucket}/beyond"), &[], b"x"));
            std::thread::sleep(std::time::Duration::from_secs(1));
            (1..=2).for_each(|node| store.fleet.signal(node, libc::SIGCONT));
            put.join().expect("no panic")
        });
        assert_eq!(reply.error(), FULL);
    }
}

/// The parts of an upload that began together all had room, and took the bucket far beyond its quota.
#[test]
fn a_put_is_refused_if_others_take_its_room_while_it_arrives() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    store.told(1, "bucket set data --quota 600kB");
    let body = content(1, 600_000);
    let mut slow = TcpStream::connect(store.addresses[0]).expect("it listens");
    let head = store.request(1, "PUT /data/slow").with("expect", "100-continue").head(&body);
    slow.write_all(head.as_bytes()).expect("sent");
    // The node asks for the body after its first check.
    slow.read_exact(&mut [0; "HTTP/1.1 100 Continue".len()]).expect("it has room");
    store.put(1, "data/quick", 2, 1);
    slow.write_all(&body).expect("sent");
    assert!(std::io::read_to_string(slow).expect("an answer").contains("QuotaExceeded"));
}

/// Such a body met the quota only at its end, and could fill the disks before.
#[test]
fn bodies_without_a_size_meet_the_quota_together_while_they_arrive() {
    const MIB: usize = 1 << 20;
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    store.told(1, "bucket set data --quota 3MiB");
    let begin = |line: &str, bytes: usize| {
        let body = content(1, bytes);
        let length = format!("content-length: {bytes}");
        let head = store.request(1, line).head(&body).replace(&length, "transfer-encoding: chunked");
        let mut stream = TcpStream::connect(store.addresses[0]).expect("it listens");
        let unended = [head.as_bytes(), format!("{bytes:x}\r\n").as_bytes(), &body].concat();
        stream.write_all(&unended).expect("it is read");
        stream
    };
    let status = |mut stream: TcpStream| {
        let mut line = [0; 12];
        stream.read_exact(&mut line).expect("it answers");
        String::from_utf8_lossy(&line[9..]).into_owned()
    };
    let mut first = begin("PUT /data/a", 2 * MIB);
    let drafts = store.fleet.segments(1).with_file_name(".ringway/drafts");
    store.fleet.wait("the first body has arrived", |_| {
        let mut files = std::fs::read_dir(&drafts).into_iter().flatten().flatten();
        files
            .any(|file| std::fs::read(file.path()).is_ok_and(|bytes| bytes.starts_with(&content(1, 2 * MIB))))
    });
    assert_eq!(status(begin("PUT /data/b", 2 * MIB)), "403");
    first.write_all(b"\r\n0\r\n\r\n").expect("it is read");
    assert_eq!(status(first), "200");
    // Neither body counts any more.
    store.done(1, "DELETE /data/a", b"");
    let mut third = begin("PUT /data/c", 2 * MIB);
    third.write_all(b"\r\n0\r\n\r\n").expect("it is read");
    assert_eq!(status(third), "200");
}
