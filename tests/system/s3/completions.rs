//! Tests the conditions of uploads, and completions and copies that take long.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use super::store::{Store, send_parts, upload};
use super::uploads::{lose_part, until_clean};
use crate::cluster::fleet::Fleet;
use crate::processes::add_config;
use support::binary::content;
use support::http::{Reply, exchange};
use support::wait::PATIENCE;

/// Begins an upload of `/data/a` with a condition, and returns its completion.
fn upload_if(store: &Store, name: &str, tags: &str, bytes: &[u8]) -> (String, Vec<u8>) {
    let begun = store.request(1, "POST /data/a?uploads=").with(name, tags).send(b"").succeeded();
    send_parts(store, 1, "/data/a", &begun.all("UploadId").concat(), &[bytes])
}

/// Regression test: minio-go sends its condition only with the beginning, which got 501. `Location` was a path.
#[test]
fn a_completion_meets_its_own_conditions_and_those_of_its_beginning() {
    let store = &Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let [first, second] = [b"1", b"2"].map(|bytes| upload_if(store, "if-none-match", "*", bytes));
    for _repetition in 0..2 {
        let url = format!("http://{}/data/a", store.addresses[0]);
        assert_eq!(store.done(1, &first.0, &first.1).all("Location"), [url]);
        assert_eq!(store.request(1, &second.0).send(&second.1).status, 412);
    }
    let reset = || store.done(1, "PUT /data/a", b"old").header("etag").expect("it has one").to_owned();
    let both = format!("\"other\", {}", reset());
    // The id of such an upload once was too long for its label.
    let both = format!("{both}, \"{}\"", "x".repeat(140));
    let conditions = [
        ("if-match", "*", true),
        ("if-match", &both, true),
        ("if-match", "\"other\"", false),
        ("if-none-match", "\"other\"", true),
        ("if-none-match", &both, false),
    ];
    for (name, tags, holds_first) in conditions {
        for (own_name, own_tags, holds) in conditions {
            let (line, parts) = upload_if(store, name, tags, b"new");
            reset();
            let status = store.request(1, &line).with(own_name, own_tags).send(&parts).status;
            let wanted = if holds_first && holds { 200 } else { 412 };
            assert_eq!(status, wanted, "{name}: {tags}, then {own_name}: {own_tags}");
        }
    }
}

/// Regression test: the repetition of a long copy waited for the first attempt, and then copied again.
#[test]
fn a_repeated_copy_between_buckets_happens_once() {
    let store = &Store::found(1, "1");
    ["PUT /data", "PUT /other", "PUT /other/a"].into_iter().for_each(|line| drop(store.done(1, line, b"")));
    let copy = |attempt| {
        let request = store.request(1, "PUT /data/a").with("x-amz-copy-source", "other/a");
        request.with("amz-sdk-invocation-id", 1).with("amz-sdk-request", attempt).send(b"").succeeded()
    };
    copy("attempt=1");
    store.done(1, "PUT /data/a", b"later");
    copy("attempt=2");
    assert_eq!(store.done(1, "GET /data/a", b"").text(), "later");
}

/// Regression test: Caddy answers 200 for a host that it does not know, and the client took its object for stored.
#[test]
fn the_answer_of_a_proxy_between_two_nodes_is_no_success() {
    let proxy = TcpListener::bind(support::ports::addresses(1)[0]).expect("the port is free");
    let mut store = Store::prepare(Fleet::temporary(2), "1");
    add_config(&store.fleet.root, 1, &format!("url = 'http://{}'\n", proxy.local_addr().expect("bound")));
    thread::spawn(move || {
        for mut stream in proxy.incoming().flatten() {
            let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
            let _may_have_left = stream.read(&mut [0; 8192]).and_then(|_| stream.write_all(answer));
        }
    });
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    store.set_writer(1);
    let reply = store.request(2, "PUT /data/a").send(b"");
    assert!(reply.status == 500 && reply.text().contains("has answered 200 OK"), "{}", reply.text());
}

/// Regression test: pyarrow gave up on the silence of a completion, and its object appeared afterwards.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_long_answer_has_spaces_and_a_late_refusal_gets_its_status_when_it_is_repeated() {
    let mut store = Store::prepare(Fleet::temporary(2), "1");
    store.fleet.add_to_all("[transfer]\nserve_bytes_per_second = 1048576\n");
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    let long_upload = |target: &str, bytes: &[u8]| {
        until_clean(&store);
        let completion = upload(&store, 1, target, &[bytes]);
        lose_part(&store);
        completion
    };
    let check = |reply: Reply, root: &str| {
        let text = reply.succeeded().text();
        let (declaration, rest) = text.split_once('\n').expect("two lines");
        assert!(declaration.starts_with("<?xml") && rest.starts_with(' '), "{text}");
        assert!(rest.trim_start().starts_with(root), "{text}");
    };
    let bytes = content(1, 6 << 20);
    let (line, parts) = long_upload("/data/long", &bytes);
    let of_curl = store.request(1, &line).with("accept", "*/*").with("content-type", "application/xml");
    check(of_curl.send(&parts), "<CompleteMultipartUploadResult");
    let (line, parts) = long_upload("/data/silent", &content(3, 3 << 20));
    let of_object_store = store.request(1, &line).with("accept", "*/*").with("user-agent", "polars");
    let silent = of_object_store.send(&parts).succeeded();
    assert!(silent.header("content-length").is_some(), "{}", silent.head);
    let (line, parts) = long_upload("/data/silent", &content(4, 3 << 20));
    let head = store.request(1, &line).head(&parts).replace("HTTP/1.1", "HTTP/1.0");
    let silent = exchange(store.addresses[0], &[head.as_bytes(), &parts].concat()).succeeded();
    assert!(silent.header("content-length").is_some(), "{}", silent.head);
    assert!(store.done(2, "GET /data/long", b"").body == bytes);

    until_clean(&store);
    let (line, parts) = upload_if(&store, "if-none-match", "*", &content(2, 8 << 20));
    lose_part(&store);
    let mut stream = TcpStream::connect(store.addresses[0]).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("set");
    stream.write_all(&[store.request(1, &line).head(&parts).as_bytes(), &parts].concat()).expect("sent");
    let mut status = [0; 12];
    stream.read_exact(&mut status).expect("a head");
    assert_eq!(&status, b"HTTP/1.1 200");
    store.done(1, "PUT /data/a", b"winner");
    let rest = std::io::read_to_string(stream).expect("a body");
    assert!(rest.contains("<Code>SlowDown</Code><Message>PreconditionFailed"), "{rest}");
    assert!(store.request(1, &line).send(&parts).head.contains(" 412 "));
    assert_eq!(store.done(2, "GET /data/a", b"").text(), "winner");
}
