//! Tests of ranges and of large gets on nodes with several cores.

use std::fs;

use super::store::{Store, upload};
use crate::cluster::fleet::Fleet;
use crate::processes::edit_config;
use support::binary::{content, overwrite};

const MIB: usize = 1 << 20;
const BYTES: usize = 6 * MIB + 70_001;

fn range(store: &Store, node: u64, key: &str, start: usize, bytes: usize) -> Vec<u8> {
    let line = format!("GET /data/{key}");
    let wanted = format!("bytes={start}-{}", start + bytes - 1);
    store.request(node, &line).with("range", &wanted).send(b"").succeeded().body
}

/// Returns the sizes of a node's files with the digests of leaves.
fn stored_leaves(store: &Store, node: u64) -> Vec<usize> {
    let folder = store.fleet.segments(node).with_file_name(".ringway/digests");
    let names = fs::read_dir(folder).expect("it exists").flatten();
    let leaves = names.filter(|name| name.file_name().to_string_lossy().ends_with(".leaves"));
    leaves.filter_map(|name| Some(name.metadata().ok()?.len() as usize)).collect()
}

#[test]
fn ranges_of_puts_and_of_uploads_are_right_on_any_core_also_after_rot() {
    let mut store = Store::prepare(Fleet::temporary(2), "1");
    store
        .fleet
        .numbers()
        .for_each(|node| edit_config(&store.fleet.root, node, "[cores]", "[cores]\ncount = 3"));
    store.fleet.found();
    store.done(1, "PUT /data", b"");
    let bytes = content(1, BYTES);
    store.done(1, "PUT /data/put", &bytes);
    let (line, listed) = upload(&store, 1, "/data/joined", &[&bytes[..5 * MIB], &bytes[5 * MIB..]]);
    store.done(1, &line, &listed);
    // Each of the seven chunks has 16 digests, without any read. Those of the parts go with the upload.
    store.fleet.wait("both objects have their leaves", |_| stored_leaves(&store, 2) == [7 * 512; 2]);
    for key in ["put", "joined"] {
        let path = store.fleet.segments(2).join("data").join(key);
        store.fleet.wait("the object has landed", |_| path.exists());
        for (start, length) in
            [(0, 1), (MIB - 5, 4096), (3 * MIB + 1, 65_536), (BYTES - 9, 9), (7, BYTES - 8)]
        {
            assert!(range(&store, 2, key, start, length) == bytes[start..start + length], "{key} at {start}");
        }
    }

    let rotten = store.fleet.segments(2).join("data/put");
    overwrite(&rotten, 4 * MIB as u64, b"rot");
    assert!(range(&store, 2, "put", 4 * MIB - 1, 10) == bytes[4 * MIB - 1..][..10]);
    store.fleet.wait("the file is repaired", |_| fs::read(&rotten).is_ok_and(|found| found == bytes));
}

#[test]
fn a_missing_bucket_is_told_before_a_missing_key() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/small", b"small");
    assert_eq!(store.done(1, "GET /data/small", b"").body, b"small");
    assert_eq!(range(&store, 1, "small", 1, 3), b"mal");
    for key in ["small", "a//b"] {
        assert_eq!(store.request(1, &format!("GET /other/{key}")).send(b"").error(), "404 NoSuchBucket");
        assert_eq!(store.request(1, &format!("GET /data/{key}2")).send(b"").error(), "404 NoSuchKey");
    }
}
