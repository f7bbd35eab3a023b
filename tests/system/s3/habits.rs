//! Tests what real clients send and read, beyond the plain operations.

use std::time::{Duration, SystemTime};

use super::store::{SECRET, Store, upload};
use support::http::{Reply, exchange};
use support::s3::Request;

/// CRC-32 of `hello`.
const CRC: &str = "NhCmhg==";

fn fill(store: &Store) {
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/empty", b"");
    store.request(1, "PUT /data/a").with("cache-control", "max-age=5").send(b"hello").succeeded();
}

/// Sends each request, whose headers follow after `|`. Its answer has to have the status and the text.
#[track_caller]
fn expect(store: &Store, node: u64, rows: &[(&str, u16, &str)]) {
    let wrong = Vec::from_iter(rows.iter().filter_map(|(asked, status, text)| {
        let mut parts = asked.split('|');
        let request = store.request(node, parts.next().expect("a line"));
        let headers = parts.map(|header| header.split_once(':').expect("a header"));
        let reply = headers.fold(request, |request, (name, value)| request.with(name, value)).send(b"");
        let whole = format!("{}\r\n{}", reply.head, reply.text());
        (reply.status != *status || !whole.contains(text)).then(|| format!("{asked}: {whole}"))
    }));
    assert!(wrong.is_empty(), "{} of {} are wrong: {wrong:#?}", wrong.len(), rows.len());
}

/// Sends a request whose head a proxy has changed.
fn changed(request: &Request<'_>, from: &str, to: &str) -> Reply {
    exchange(request.address, request.head(b"").replace(from, to).as_bytes())
}

/// The AWS CLI could not copy, Mountpoint could not list, and boto3 took the status of an empty put for the next one.
#[test]
fn the_habits_of_clients_pass() {
    let store = Store::found(1, "1");
    fill(&store);
    let rows = [
        ("PUT /data/b|x-amz-copy-source:data/a|x-amz-object-annotation-directive:EXCLUDE", 200, "<ETag>"),
        ("PUT /data/b|x-amz-copy-source:data/b|x-amz-checksum-algorithm:CRC32", 200, CRC),
        ("HEAD /data/b|x-amz-checksum-mode:ENABLED", 200, CRC),
        ("PUT /data/c|x-amz-metadata-directive:REPLACE|x-amz-acl:|x-amz-storage-class:", 200, "\nETag: "),
        ("POST /data/c?uploads=|x-amz-checksum-algorithm:", 200, "<UploadId>"),
        ("GET /data?list-type=2|x-amz-optional-object-attributes:RestoreStatus", 200, "<Key>a<"),
        ("GET /data?list-type=2&marker=z&metadata=true", 200, "<Key>a<"),
        ("HEAD /data/absent|if-match:\"\"", 404, ""),
        ("PUT /data/a|if-match:\"\"", 412, "<Condition>If-Match<"),
        ("PUT /data/a|if-none-match:\"\"", 400, "has no tag"),
        ("GET /data/a|if-none-match:|if-modified-since:soon", 200, "hello"),
        ("GET /data/a|if-unmodified-since:Wed, 1 Jan 2020 00:00:00 GMT", 412, ">If-Unmodified-Since<"),
        ("PUT /data/b|x-amz-copy-source:data/a|x-amz-copy-source-if-unmodified-since:soon", 400, "no date"),
        ("GET /data/a|if-none-match:*", 304, "cache-control: max-age=5"),
        ("GET /data/empty|range:bytes=0-7", 416, ">bytes=0-7</RangeRequested><ActualObjectSize>0<"),
        ("GET /data/empty|range:bytes=-8", 200, "content-length: 0"),
        ("HEAD /data/a|range:bytes=9-", 416, "content-range: bytes */5"),
        ("GET /data/%3C%01", 404, ">data</BucketName><Key>&lt;\u{fffd}</Key><Resource>/data/%3C%01<"),
        ("PUT /data/b|x-amz-copy-source:data/absent", 404, "<Key>absent<"),
        ("PUT /data/b|x-amz-copy-source:absent/a", 404, "<BucketName>absent<"),
    ];
    expect(&store, 1, &rows);
    let presigned =
        |sum| store.request(1, &format!("PUT /data/c?x-amz-checksum-crc32={sum}%3D%3D")).send(b"a");
    assert_eq!([presigned("AAAAAA").status, presigned("AAAAAQ").status], [200, 400]);
    let empty = changed(&store.request(1, "PUT /data/c"), "connection: close", "expect: 100-continue");
    assert_eq!(empty.succeeded().header("connection"), Some("close"));
    let (line, parts) = upload(&store, 1, "/data/d", &[b"d"]);
    let parts = String::from_utf8_lossy(&parts).replace("<Part>", "<Part><ChecksumMD5>a</ChecksumMD5>");
    assert_eq!(store.request(1, &line).send(parts.as_bytes()).error(), "400 InvalidPart");
}

/// Clients that only asked for tags or for an ACL got 501.
#[test]
fn a_lacking_feature_gets_its_true_answer_and_changes_nothing() {
    let store = Store::found(1, "1");
    fill(&store);
    let acl = store.done(1, "GET /data/a?acl=", b"").text();
    for (line, body, status) in [
        ("PUT /data/a?acl=", &acl[..], 200),
        ("PUT /data?acl=", &acl.replace("User\"><ID>ringway", "User\"><ID>other"), 501),
        ("PUT /data?acl=", &acl.replace("FULL_CONTROL", "READ"), 501),
        ("PUT /data/a?tagging=", "<Tagging><TagSet/></Tagging>", 200),
        ("PUT /data/a?tagging=", "<Tagging><TagSet><Tag><Key>a</Key></Tag></TagSet></Tagging>", 501),
    ] {
        assert_eq!(store.request(1, line).send(body.as_bytes()).status, status, "{body}");
    }
    let rows = [
        ("GET /data/a?tagging=", 200, "<TagSet></TagSet>"),
        ("GET /data/absent?tagging=", 404, ">NoSuchKey<"),
        ("GET /absent?acl=", 404, ">NoSuchBucket<"),
        ("GET /data?policy=", 404, ">NoSuchBucketPolicy<"),
        ("GET /data?cors=", 404, ">NoSuchCORSConfiguration<"),
        ("DELETE /data/a?tagging=", 204, ""),
        ("GET /data/a", 200, "hello"),
    ];
    expect(&store, 1, &rows);
    store.set_keys(&format!("[[key]]\nid = 'reader'\nsecret = '{SECRET}'\nread_only = true\n"));
    assert!(store.fleet.run(1, &["reload"]).status.success());
    let status = |line| Request { key: ("reader", SECRET), ..store.request(1, line) }.send(b"").status;
    assert_eq!(["GET /data?acl=", "PUT /data?acl=", "DELETE /data?cors="].map(status), [200, 403, 403]);
}

/// The line of a refusal had no key, operation or reason, and a proxy's change was blamed on the secret.
#[test]
fn the_message_and_the_log_explain_a_refusal_and_tell_no_secret() {
    let mut store = Store::found(1, "1");
    store.fleet.stop(1);
    store.fleet.start_with(1, |command| _ = command.env_remove("RUST_LOG"));
    store.fleet.all_ready();
    let put = store.request(1, "PUT /data/a").with("x-amz-meta-a_b", "c");
    assert!(changed(&put, "\nhost:", "\nhost:upstream.").text().contains("host &quot;upstream."));
    assert!(changed(&put, "x-amz-meta-a_b:c\r\n", "").text().contains("a_b&quot; has not arrived"));
    let names = Vec::from_iter((100..220).map(|number| format!("x-amz-novel-{number}")));
    for count in [1, 1, names.len()] {
        let request =
            names[..count].iter().fold(store.request(1, "GET /"), |all, name| all.with(name, "hush"));
        request.send(b"").succeeded();
        expect(&store, 1, &[("PUT /data?policy=", 501, "PutBucketPolicy")]);
    }
    store.fleet.add_to_all("log_requests = true\n");
    assert!(store.fleet.run(1, &["reload"]).status.success());
    let rows = [
        ("GET /data/a|x-amz-server-side-encryption-customer-key:hush", 501, "does not encrypt"),
        ("GET /data?a%0Aforged=hush", 501, "no operation"),
        ("GET /data/a%3FX-Amz-Signature=hush", 404, ""),
        ("GET /data/a?X-Amz-Signature=hush", 400, ""),
    ];
    expect(&store, 1, &rows);
    assert_eq!(Request { key: ("hush", "all"), ..store.request(1, "GET /") }.send(b"").status, 403);
    let time = SystemTime::now() - Duration::from_secs(1000);
    assert_eq!(Request { time, ..store.request(1, "GET /data?acl=") }.send(b"").all("ServerTime").len(), 1);
    let line = r#"key="all" method=GET path="/data" operation=GetBucketAcl status=403"#;
    store.fleet.wait("the log has the last request", |fleet| fleet.log(1).contains(line));
    let log = store.fleet.log(1);
    for (text, count) in [
        ("x-amz-novel-100", 1),
        ("x-amz-novel-", 100),
        ("only the first 100", 1),
        ("operation=PutBucketPolicy status=501", 1),
        ("upstream.", 1),
        ("reason=\"GetObject cannot do what the header `x-amz-server-side-encryption-customer-key`", 1),
        ("\nforged", 0),
        ("hush", 0),
    ] {
        assert_eq!(log.matches(text).count(), count, "{text}: {log}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_relayed_answer_keeps_its_spelling_and_its_elements() {
    let store = Store::found(2, "2\ncopies = 1");
    store.fleet.wait("each shard has one node", |fleet| {
        fleet.numbers().all(|node| {
            fleet.status(node).is_some_and(|one| one["shards"].as_array().map(Vec::len) == Some(1))
        })
    });
    fill(&store);
    // This bucket is in the other shard.
    store.done(1, "PUT /other", b"");
    let rows = [
        ("GET /data/a", 200, "\nETag: "),
        ("GET /data/empty|range:bytes=0-7", 416, "<ActualObjectSize>0<"),
        ("GET /data?policy=", 404, ">NoSuchBucketPolicy<"),
        ("PUT /other/b|x-amz-copy-source:data/a|x-amz-checksum-algorithm:CRC32", 200, CRC),
        ("PUT /other/b|x-amz-copy-source:data/absent", 404, ">data</BucketName><Key>absent<"),
    ];
    store.fleet.numbers().for_each(|node| expect(&store, node, &rows));
}
