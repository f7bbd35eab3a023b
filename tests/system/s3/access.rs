//! Tests the endpoint as a public port.

use std::time::{Duration, SystemTime};

use super::client::{Request, SECRET, Store, exchange};

#[test]
fn a_request_without_the_right_signature_or_key_changes_and_shows_nothing() {
    let store = Store::found(1, "1");
    ["PUT /data", "PUT /other", "PUT /data/a"].iter().for_each(|line| drop(store.done(1, line, b"")));
    let (address, put) = (store.addresses[0], || store.request(1, "PUT /data/a"));
    let as_key = |id, line| Request { key: (id, SECRET), ..store.request(1, line) };
    assert_eq!(as_key("reader", "GET /data/a").send(b"").error(), "403 InvalidAccessKeyId");
    let key = |id, right| format!("[[key]]\nid = '{id}'\nsecret = '{SECRET}'\n{right}\n");
    store.set_keys(&(key("reader", "read_only = true") + &key("other", "buckets = ['other']")));
    assert!(store.fleet.run(1, &["reload"]).status.success());
    let head = put().head(b"abc");
    for (reply, error) in [
        (Request { key: ("all", "another secret"), ..put() }.send(b"abc"), "403 SignatureDoesNotMatch"),
        (
            Request { time: SystemTime::now() - Duration::from_secs(1000), ..put() }.send(b"abc"),
            "403 RequestTimeTooSkewed",
        ),
        (exchange(address, b"GET /data/a HTTP/1.1\r\nconnection: close\r\n\r\n"), "403 AccessDenied"),
        (exchange(address, format!("{head}abd").as_bytes()), "400 XAmzContentSHA256Mismatch"),
        (
            exchange(address, (head.replacen("\r\n", "\r\nx-amz-meta-a: b\r\n", 1) + "abc").as_bytes()),
            "403 AccessDenied",
        ),
        (put().with("x-ringway-task", "[\"whole\",\"a\"] 00").send(b"abc"), "403 AccessDenied"),
        (put().with("x-amz-checksum-crc32", "AAAAAA==").send(b"abc"), "400 BadDigest"),
        (put().with("x-amz-meta-a", "b".repeat(2048)).send(b"abc"), "400 MetadataTooLarge"),
        (exchange(address, head.replace("length: 3", "length: 5368709121").as_bytes()), "400 EntityTooLarge"),
        (as_key("reader", "PUT /data/a").send(b"abc"), "403 AccessDenied"),
        (as_key("reader", "DELETE /data/a").send(b""), "403 AccessDenied"),
        (as_key("other", "GET /data").send(b""), "403 AccessDenied"),
        (as_key("other", "PUT /other/a").with("x-amz-copy-source", "data/a").send(b""), "403 AccessDenied"),
    ] {
        assert_eq!(reply.error(), error, "{}", reply.text());
    }
    assert_eq!(as_key("reader", "GET /data/a").send(b"").succeeded().body, b"");
    assert_eq!(as_key("other", "GET /").send(b"").all("Name"), ["other"]);
    assert_eq!(exchange(address, b"GET /-/ready HTTP/1.1\r\nconnection: close\r\n\r\n").status, 200);
    let metrics = support::binary::json(&store.fleet.run(1, &["status", "-o", "json"]))["s3"].to_string();
    assert!(metrics.contains(r#"{"code":"SignatureDoesNotMatch","count":1}"#), "{metrics}");
}
