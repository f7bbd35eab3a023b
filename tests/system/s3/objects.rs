//! Tests objects, lists and conditions.

use std::collections::BTreeSet;
use std::time::SystemTime;
use std::{fs, thread};

use super::store::Store;
use crate::processes::{Cluster, Place, has_segment};
use support::binary::{content, write};
use support::s3::Request;
use support::wait::until_some;

#[test]
fn a_put_is_a_plain_file_on_every_node_and_a_deleted_bucket_takes_no_key() {
    let (store, bytes) = (Store::found(3, "1"), content(1, 700_000));
    assert_eq!(store.request(1, "PUT /data/a").send(b"").error(), "404 NoSuchBucket");
    store.done(1, "PUT /data", b"");
    store.request(2, "PUT /data/a/b%20c").with("x-amz-meta-note", "<&>").send(&bytes).succeeded();
    let read = store.request(3, "GET /data/a/b%20c").with("range", "bytes=-3").send(b"");
    assert_eq!(
        (read.status, read.header("x-amz-meta-note"), &read.body[..]),
        (206, Some("<&>"), &bytes[699_997..])
    );
    store.fleet.wait("every node has the file", |fleet| {
        fleet.numbers().all(|node| has_segment(&fleet.root, node, "data/a/b c", &bytes))
    });
    for key in ["a", "a//b", ".ringway/b", "%EF%BF%BF"] {
        assert_eq!(store.request(1, &format!("PUT /data/{key}")).send(b"").error(), "400 InvalidArgument");
        assert_eq!(store.request(1, &format!("GET /data/{key}")).send(b"").error(), "404 NoSuchKey");
    }
    assert_eq!(store.request(1, "DELETE /data").send(b"").error(), "409 BucketNotEmpty");
    store.done(1, "DELETE /data/a/b%20c", b"");
    store.done(2, "DELETE /data", b"");
    assert_eq!(store.request(3, "PUT /data/late").send(b"").error(), "404 NoSuchBucket");
    store.fleet.wait("no node has the folder", |fleet| {
        fleet.numbers().all(|node| fleet.segments(node).join("data").is_file())
    });
    store.done(1, "PUT /data", b"");
    assert_eq!(
        store.done(3, "PUT /data/a", b"hello").header("etag"),
        Some("\"5d41402abc4b2a76b9719d911017c592\"")
    );
}

#[test]
fn up_leads_from_nothing_to_a_bucket_beside_a_watched_directory() {
    let Place { root, source, .. } = &Place::new();
    write(source, "meta.json", b"a");
    let watched = source.to_str().expect("UTF-8");
    let mut cluster =
        Cluster::start(root, &["--s3", "--nodes", "1", "--watch", watched, "--engine", "tantivy"]);
    assert_eq!(cluster.report()["synced"], true);
    let text = until_some("it tells the key", || fs::read_to_string(root.join("s3.env")).ok());
    let value =
        |name| text.lines().find_map(|line| line.strip_prefix(&format!("export {name}="))).expect(name);
    let address =
        value("AWS_ENDPOINT_URL").trim_matches('\'').trim_start_matches("http://").parse().expect("one");
    let (key, time) = ((value("AWS_ACCESS_KEY_ID"), value("AWS_SECRET_ACCESS_KEY")), SystemTime::now());
    let send = |line, body| Request { address, line, headers: Vec::new(), key, time }.send(body).succeeded();
    send("PUT /data", b"");
    send("PUT /data/a", b"hello");
    assert_eq!(send("GET /data/a", b"").text(), "hello");
    assert!(!source.join("data").exists());
    assert_eq!(cluster.stop().code(), Some(0));
}

#[test]
fn pages_of_any_size_have_the_keys_in_order_also_those_that_end_with_a_slash() {
    let store = Store::found(1, "1");
    let keys = ["a-", "a/", "a/-", "a/-x/", "a/-x/.b", "a/.git/", "a/.s", "a/b/c", "a0", "b/-/r", "c/"];
    store.done(1, "PUT /data", b"");
    keys.iter().for_each(|key| drop(store.done(1, &format!("PUT /data/{key}"), b"")));
    for (prefix, delimiter) in
        [("", ""), ("", "/"), ("a/", "/"), ("a/.", ""), ("", "r"), ("a", "."), ("", "-")]
    {
        let item = |key: &str| {
            let end = key.strip_prefix(prefix)?.find(delimiter).filter(|_| !delimiter.is_empty());
            Some(end.map_or(key, |end| &key[..=prefix.len() + end]).to_owned())
        };
        let expected = Vec::from_iter(BTreeSet::from_iter(keys.into_iter().filter_map(item)));
        for most in [1, 2, 1000] {
            let (mut found, mut token) = (Vec::new(), Some(String::new()));
            while let Some(from) = token {
                let query = format!(
                    "continuation-token={from}&delimiter={delimiter}&list-type=2&max-keys={most}&prefix={prefix}"
                );
                let page = store.done(1, &format!("GET /data?{}", query.replace('/', "%2F")), b"");
                found.extend(BTreeSet::from_iter(
                    page.all("Key").into_iter().chain(page.all("Prefix").split_off(1)),
                ));
                token = page.all("NextContinuationToken").pop();
            }
            assert_eq!(found, expected, "{prefix:?}, {delimiter:?}, {most}");
        }
    }
}

#[test]
fn of_racing_conditional_puts_one_wins_and_its_repetition_wins_again() {
    let store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    let mut condition = ("if-none-match", "*".to_owned());
    for round in 0..3 {
        let put = |racer: u64| {
            let name = format!("{round}-{racer}");
            let request = store.request(racer % 3 + 1, "PUT /data/head").with(condition.0, &condition.1);
            request.with("amz-sdk-invocation-id", &name).send(name.as_bytes())
        };
        let replies = thread::scope(|scope| {
            let racers = Vec::from_iter((0..12).map(|racer| scope.spawn(move || put(racer))));
            Vec::from_iter(racers.into_iter().map(|racer| racer.join().expect("it is answered")))
        });
        let winners = Vec::from_iter((0..).zip(&replies).filter(|(_, reply)| reply.status != 412));
        let [(winner, won)] = winners[..] else { panic!("{winners:?}") };
        assert_eq!([won.status, put(winner).status, put((winner + 1) % 12).status], [200, 200, 412]);
        assert_eq!(store.done(2, "GET /data/head", b"").text(), format!("{round}-{winner}"));
        condition = ("if-match", won.header("etag").expect("it has one").to_owned());
    }
}
