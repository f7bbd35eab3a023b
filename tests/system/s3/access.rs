//! Tests the endpoint as a public port.

use std::time::{Duration, SystemTime};

use ring::hmac;

use super::store::{SECRET, Store};
use support::binary::json;
use support::http::exchange;
use support::s3::{Request, hex};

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
        (put().with("if-none-match", "\"*\"").send(b"abc"), "412 PreconditionFailed"),
        (put().with("if-none-match", "").send(b"abc"), "400 InvalidArgument"),
        (
            put()
                .with("content-encoding", "aws-chunked")
                .with("x-amz-decoded-content-length", 0)
                .send(b"0\r\n\r\n"),
            "400 InvalidRequest",
        ),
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
    let metrics = json(&store.fleet.run(1, &["status", "-o", "json"]))["s3"].to_string();
    assert!(metrics.contains(r#"{"code":"SignatureDoesNotMatch","count":1}"#), "{metrics}");
}

/// The holder of a key signed a node's task, and saw the names of all buckets. Another name caused a panic.
#[test]
fn a_task_that_a_client_signs_has_only_the_rights_of_its_key() {
    let store = Store::found(1, "1");
    ["PUT /data", "PUT /other"].iter().for_each(|line| drop(store.done(1, line, b"")));
    store.set_keys(&format!("[[key]]\nid = 'other'\nsecret = '{SECRET}'\nbuckets = ['other']\n"));
    assert!(store.fleet.run(1, &["reload"]).status.success());
    let forge = |name: &str| {
        let (task, key) = (format!(r#"[{{"buckets":0}},"{name}"]"#), format!("ringway-task{SECRET}"));
        let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
        let mac = hex(hmac::sign(&key, format!("{task}\nGET\n/\n").as_bytes()).as_ref());
        let request = Request { key: ("other", SECRET), ..store.request(1, "GET /") };
        request.with("x-ringway-task", format!("{task} {mac}")).send(b"")
    };
    let names = forge("a1").succeeded().text();
    assert!(names.contains("other") && !names.contains("data"), "{names}");
    assert_eq!(forge("\\u007f").error(), "403 AccessDenied");
}

/// A probe or a read fixed the shards for good. The log of requests stayed empty at the default level.
#[test]
fn only_a_bucket_fixes_the_shards_and_the_log_has_requests_as_text() {
    let mut store = Store::found(1, "1");
    let probe = b"GET /-/ready HTTP/1.1\r\nconnection: close\r\n\r\n";
    store.fleet.wait("it is ready", |_| exchange(store.addresses[0], probe).status == 200);
    let fixed =
        |store: &Store| json(&store.fleet.run(1, &["cluster", "-o", "json"]))["bucket_shards"].to_string();
    store.fleet.stop(1);
    store.fleet.add_to_all("log_requests = true\n");
    store.fleet.start_with(1, |command| _ = command.env("RUST_LOG", "warn"));
    store.fleet.all_ready();
    assert_eq!(store.request(1, "GET /data/a%0Ab").send(b"").error(), "404 NoSuchBucket");
    assert_eq!((store.done(1, "GET /", b"").all("Name").len(), fixed(&store)), (0, "[]".to_owned()));
    store.done(1, "PUT /data", b"");
    assert_eq!(fixed(&store), "[0]");
    let line = r#"path="/data/a%0Ab" operation=GetObject status=404 error=NoSuchBucket"#;
    store.fleet.wait("the log has the request", |fleet| fleet.log(1).contains(line));
}
