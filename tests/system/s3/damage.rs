//! Tests bytes that a disk changes between their arrival and their commit. They once became the object on all nodes.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;

use super::store::{Store, upload};
use support::binary::content;
use support::wait::until_some;

const REPORT: &str = "the disk has lost or changed bytes";

/// Waits until node 1 has one private file, and zeroes its first bytes.
fn lose_write(store: &Store) {
    let folder = store.fleet.segments(1).with_file_name(".ringway/checkpoints");
    let file = until_some("the bytes are in their file", || {
        let names = Vec::from_iter(fs::read_dir(&folder).expect("it exists").flatten());
        let [name] = &names[..] else { return None };
        let file = File::options().write(true).open(name.path()).ok()?;
        (file.metadata().ok()?.len() >= 8).then_some(file)
    });
    file.write_all_at(&[0; 8], 0).expect("written");
}

#[track_caller]
fn assert_fails(store: &Store, line: &str, parts: &[u8]) {
    let reports = store.fleet.log(1).matches(REPORT).count();
    assert_ne!(store.request(1, line).send(parts).status, 200);
    assert_eq!(store.request(1, line).send(parts).error(), "404 NoSuchUpload");
    assert_eq!(store.request(1, "GET /data/a").send(b"").error(), "404 NoSuchKey");
    store.fleet.wait("the log tells", |fleet| fleet.log(1).matches(REPORT).count() > reports);
}

#[test]
fn a_put_fails_if_its_first_bytes_change_while_the_last_ones_arrive() {
    let store = Store::found_at(15, 1, "1");
    store.done(1, "PUT /data", b"");
    let bytes = content(1, 1_200_000);
    let (most, last) = bytes.split_at(bytes.len() - 1);
    let mut stream = TcpStream::connect(store.addresses[0]).expect("it listens");
    stream
        .write_all(&[store.request(1, "PUT /data/a").head(&bytes).as_bytes(), most].concat())
        .expect("sent");
    lose_write(&store);
    stream.write_all(last).expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.starts_with("HTTP/1.1 500") && answer.contains("lost or changed"), "{answer}");
    assert_eq!(store.request(1, "GET /data/a").send(b"").error(), "404 NoSuchKey");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_upload_ends_if_a_part_has_changed_and_was_not_sent_again() {
    let store = Store::found_at(15, 1, "1");
    store.done(1, "PUT /data", b"");
    let bytes = content(1, 5 << 20);
    for parts in [&[&bytes[..9]][..], &[&bytes[..100_000]], &[&bytes[..], &bytes[..9]]] {
        let (line, listed) = upload(&store, 1, "/data/a", parts);
        lose_write(&store);
        assert_fails(&store, &line, &listed);
    }
    let part_of = |line: &str| line.replace("POST", "PUT").replace('?', "?partNumber=1&");
    store.done(1, "PUT /data/source", &bytes[..9]);
    let (line, _) = upload(&store, 1, "/data/a", &[]);
    store.request(1, &part_of(&line)).with("x-amz-copy-source", "data/source").send(b"").succeeded();
    lose_write(&store);
    let (again, listed) = upload(&store, 1, "/data/a", &[&bytes[..9]]);
    assert_fails(&store, &line, &listed);
    lose_write(&store);
    store.done(1, &part_of(&again), &bytes[..9]);
    store.done(1, &again, &listed);
    assert_eq!(store.done(1, "GET /data/a", b"").body, bytes[..9]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_next_writer_gets_no_changed_part() {
    let store = Store::found_at(15, 3, "1");
    store.fleet.retry_line(2, "cluster lease writer --mode automatic");
    store.fleet.retry_line(2, "cluster hand-over writer --to 1");
    store.done(1, "PUT /data", b"");
    let (line, parts) = upload(&store, 1, "/data/a", &[&content(1, 600_000)]);
    lose_write(&store);
    store.fleet.retry_line(2, "cluster hand-over writer --to 3");
    assert_fails(&store, &line, &parts);
}
