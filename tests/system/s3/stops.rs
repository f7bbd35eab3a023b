//! Tests that a drain and SIGTERM let the clients of a node finish.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::readiness::{probe, until_probed};
use super::store::{Store, relayed, upload};
use support::binary::{content, errors, printed, succeeded};
use support::wait::until;

/// Puts an object, and reads it slowly at node 1 until the sender is dropped. The thread returns whether it was whole.
fn download(store: &Store) -> (Sender<()>, JoinHandle<bool>) {
    let bytes = content(1, 32 << 20);
    store.done(1, "PUT /data/large", &bytes);
    let mut stream = TcpStream::connect(store.addresses[0]).expect("it listens");
    stream.write_all(store.request(1, "GET /data/large").head(b"").as_bytes()).expect("sent");
    stream.read_exact(&mut [0]).expect("the answer begins");
    let (brake, braked) = mpsc::channel();
    let reader = thread::spawn(move || {
        let mut read = Vec::new();
        while braked.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
            (&stream).take(48 << 10).read_to_end(&mut read).expect("it goes on");
        }
        stream.read_to_end(&mut read).is_ok() && read.ends_with(&bytes)
    });
    (brake, reader)
}

/// `drain` said "can be stopped" during a download.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_drain_waits_for_a_download_and_for_no_open_upload() {
    let store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    upload(&store, 1, "/data/a", &[b"part"]);
    let (brake, reader) = download(&store);
    store.fleet.wait("only the download holds the drain up", |fleet| {
        let drained = fleet.run(1, &["drain", "--within", "3"]);
        assert!(!drained.status.success(), "{}", printed(&drained));
        errors(&drained).contains("yet: it still answers a request of S3.")
    });
    drop(brake);
    assert!(reader.join().expect("it ends"));
    succeeded(&store.fleet.run(1, &["drain"]));
}

/// SIGTERM closed the port before a balancer knew, and cut downloads off after five seconds.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_stop_turns_unready_hands_over_and_finishes_a_download_and_an_upload() {
    let mut store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    store.fleet.retry_line(2, "cluster lease writer --mode automatic");
    store.fleet.retry_line(2, "cluster hand-over writer --to 1");
    store.fleet.retry_line(2, "transfer-leader --group 1 --to 1");
    let (brake, reader) = download(&store);
    let (line, parts) = upload(&store, 1, "/data/begun", &[b"part"]);
    let [complete, begin] = [store.request(2, &line), store.request(1, "POST /data/later?uploads=")];
    let passed_on = relayed(store.request(1, "GET /data/large"));
    let address = store.addresses[0];
    let fleet = store.fleet.asked();
    let later = thread::scope(|scope| {
        let clients = scope.spawn(move || {
            until("the node is not ready", || probe(address) != Some(200));
            assert_eq!(probe(address), Some(503));
            fleet.wait_other_leader(1);
            fleet.wait("another node writes", |fleet| {
                fleet.told(2, &["cluster"])["leases"][0]["holder"].as_u64().is_some_and(|node| node != 1)
            });
            assert_eq!(passed_on.send(b"").status, 503, "another holder serves new downloads");
            complete.send(&parts).succeeded();
            let later = begin.send(b"").succeeded().all("UploadId").concat();
            thread::sleep(Duration::from_secs(6));
            drop(brake);
            later
        });
        store.fleet.stop(1);
        clients.join().expect("they succeed")
    });
    assert!(reader.join().expect("it ends"));
    store.done(2, &format!("PUT /data/later?partNumber=1&uploadId={later}"), b"part");
    assert_eq!(store.done(3, "GET /data/begun", b"").text(), "part");
}

#[test]
fn a_stop_waits_for_a_balancer_and_for_nothing_without_one() {
    const WAITS: &str = "the node stops when its clients have left";
    let mut store = Store::found(1, "1");
    store.fleet.stop(1);
    assert!(!store.fleet.log(1).contains(WAITS));
    store.fleet.start(1);
    until_probed(&store, &[1], 200);
    let address = store.addresses[0];
    let next = move || {
        thread::sleep(Duration::from_millis(500));
        probe(address)
    };
    assert_eq!(next(), Some(200));
    let balancer = thread::spawn(move || Vec::from_iter(std::iter::from_fn(next)));
    store.fleet.stop(1);
    assert_eq!(balancer.join().expect("it ends").last(), Some(&503));
    assert!(store.fleet.log(1).contains(WAITS));
}
