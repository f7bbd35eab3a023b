//! Tests clients that hold connections and memory, and the stop of a node beside them.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;

use super::store::Store;
use support::binary::content;
use support::http::exchange;
use support::wait::PATIENCE;

/// Sends the beginning of a request on each of several connections.
fn hold(store: &Store, count: usize, beginning: &str) -> Vec<TcpStream> {
    let connect = |_| {
        let mut stream = TcpStream::connect(store.addresses[0]).expect("it listens");
        stream.write_all(beginning.as_bytes()).and(stream.set_read_timeout(Some(PATIENCE))).expect("sent");
        stream
    };
    (0..count).map(connect).collect()
}

/// Returns the head of a put without a digest of its body, which is read before the signature can be checked.
fn untold(store: &Store) -> String {
    let head = store.request(1, "PUT /data/a").head(b"abc");
    String::from_iter(head.split_inclusive('\n').filter(|line| !line.starts_with("x-amz-content-sha256")))
}

#[test]
fn bodies_that_wait_in_memory_have_a_limit_and_other_requests_go_on() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let large = format!("<Delete><Object><Key>a</Key></Object>{}</Delete>", " ".repeat(300_000));
    let delete = store.request(1, "POST /data?delete=").head(large.as_bytes());
    for (count, head, body, answer) in [(32, delete, &large[..], 200), (256, untold(&store), "abc", 403)] {
        let status = || exchange(store.addresses[0], format!("{head}{body}").as_bytes()).status;
        let mut held = hold(&store, count - 1, &head);
        assert_eq!(status(), answer);
        // The probe may have had the place that the last one asked for.
        store.fleet.wait("a further one is refused", |_| {
            held.extend(hold(&store, 1, &head));
            status() == 503
        });
        store.done(1, "PUT /data/b", b"b");
        drop(held);
        store.fleet.wait("the places are free", |_| status() == answer);
    }
    let long = store.request(1, "GET /data").with("a", "b".repeat(1 << 18)).try_send(b"", PATIENCE);
    assert_eq!(long.expect("it is answered").status, 431);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_connections_beyond_the_limit_are_told_so_and_silent_ones_end() {
    if support::without::raise_descriptor_limit() < 8192 {
        return support::skip("this needs 8,192 descriptors");
    }
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let mut slow = hold(&store, 1, &store.request(1, "PUT /data/a").head(b"abc"));
    slow.extend(hold(&store, 1, &untold(&store)));
    let silent = hold(&store, 2060, "GET /");
    assert_eq!(store.request(1, "GET /data").send(b"").error(), "503 SlowDown");
    for mut stream in slow {
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("it is answered");
        assert!(answer.contains("<Code>RequestTimeout</Code>"), "{answer}");
    }
    store
        .fleet
        .wait("the silent ones have gone", |_| store.request(1, "GET /data/a").send(b"").status == 404);
    drop(silent);
}

/// A stop cut off the answers that were on their way.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_stops_finishes_its_answers() {
    let (mut store, bytes) = (Store::found(1, "1"), content(1, 24 << 20));
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/a", &bytes);
    let (mut stream, address) =
        (hold(&store, 1, &store.request(1, "GET /data/a").head(b"")).remove(0), store.addresses[0]);
    stream.read_exact(&mut [0; 12]).expect("the answer begins");
    let reader = thread::spawn(move || {
        support::wait::until("the node takes no connection", || TcpStream::connect(address).is_err());
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).map(|_| rest)
    });
    store.fleet.stop(1);
    assert!(reader.join().expect("it ends").expect("it is read").ends_with(&bytes));
}
