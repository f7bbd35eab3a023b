//! Tests clients that hold connections and memory, and the stop of a node beside them.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::thread;

use super::store::Store;
use support::binary::{content, program};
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

/// Regression test: kept connections took all descriptors, so that the node could open no file.
#[test]
fn connections_take_no_descriptor_that_the_node_needs() {
    if support::without::raise_descriptor_limit() < 2048 {
        return support::skip("this needs 2,048 descriptors");
    }
    let (mut store, bytes) = (Store::found(1, "1"), content(1, 1 << 20));
    store.done(1, "PUT /data", b"");
    store.fleet.stop(1);
    let mut limited = Command::new("sh");
    limited.args(["-c", r#"ulimit -n 320 && exec "$0" "$@""#]).arg(program());
    limited.stdout(Stdio::null()).stderr(store.fleet.log_file(1));
    store.fleet.start_by(1, &mut limited);
    let is_found =
        |line: &str| store.request(1, line).try_send(b"", PATIENCE).is_ok_and(|reply| reply.status == 200);
    store.fleet.wait("the node serves", |_| is_found("GET /data"));

    let mut put = hold(&store, 1, &store.request(1, "PUT /data/a").head(&bytes)).remove(0);
    let kept = hold(&store, 400, "");
    // The node accepts in order. So it has served or closed all others when this one is answered or closed.
    let mut last = hold(&store, 1, &store.request(1, "HEAD /data").head(b"")).remove(0);
    let is_ignored = last.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    assert!(!is_ignored, "{}", store.fleet.log(1));
    let mut answer = String::new();
    put.write_all(&bytes).and_then(|()| put.read_to_string(&mut answer)).expect("it is answered");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    drop((put, kept, last));
    store.fleet.wait("the places are free", |_| is_found("GET /data/a"));
    assert!(!store.fleet.log(1).contains("Too many open files"), "{}", store.fleet.log(1));
}

/// Asks for a bucket on a kept connection, and returns whether it is answered.
fn is_answered(store: &Store, stream: &mut TcpStream) -> bool {
    let head = store.request(1, "HEAD /data").head(b"").replace("connection: close\r\n", "");
    let mut answer = [0; 1024];
    stream.write_all(head.as_bytes()).and_then(|()| stream.read(&mut answer)).is_ok()
        && answer.starts_with(b"HTTP/1.1 200")
}

/// An idle connection ended after 30 s, before those in the pools of proxies. Silent ones could take all places.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_idle_connections_outlast_silent_ones_and_yield_their_places_and_busy_ones_have_a_limit() {
    if support::without::raise_descriptor_limit() < 8192 {
        return support::skip("this needs 8,192 descriptors");
    }
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let mut kept = hold(&store, 1, "").remove(0);
    assert!(is_answered(&store, &mut kept));
    let mut slow = hold(&store, 1, &store.request(1, "PUT /data/a").head(b"abc"));
    slow.extend(hold(&store, 1, &untold(&store)));
    let mut silent = hold(&store, 2045, "GET /");
    // A connection keeps its place for two seconds in any case.
    let wait_for_grace = || thread::sleep(std::time::Duration::from_secs(3));
    wait_for_grace();
    store.done(1, "GET /data", b"");
    for mut stream in slow {
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("it is answered");
        assert!(answer.contains("<Code>RequestTimeout</Code>"), "{answer}");
    }
    assert!(silent.iter_mut().all(|stream| stream.read(&mut [0]).is_ok_and(|count| count == 0)));
    drop(silent);
    assert!(is_answered(&store, &mut kept));
    wait_for_grace();
    let _busy = hold(&store, 2060, &store.request(1, "PUT /data/a").head(b"abc"));
    assert_eq!(store.request(1, "GET /data").send(b"").error(), "503 SlowDown");
    assert!(!is_answered(&store, &mut kept));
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

/// Regression test: an idle node kept a third of the memory that a burst of connections had taken.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_burst_of_connections_gives_its_memory_back() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/large", &content(1, 12 << 20));
    let before = store.fleet.resident_mib(1);
    let connections = hold(&store, 200, &store.request(1, "GET /data/large").head(b""));
    store.fleet.wait("the answers wait in memory", |_| store.fleet.resident_mib(1) > before + 500);
    drop(connections);
    // A wait that asks the node would make it allocate, and so give memory back.
    support::wait::until("the memory is back", || store.fleet.resident_mib(1) < before + 100);
}
