//! Tests that other users can read the files of a bucket.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use super::store::{Store, upload};
use crate::processes::add_config;
use support::binary::{chmod, content, utf8};
use support::wait::until;

const READER: u32 = 65_534;

/// Returns the output of a program that runs with one id for its user and its group.
fn output_as(id: u32, program: &str, path: &Path, more: &[&str]) -> Vec<u8> {
    Command::new(program)
        .arg(path)
        .args(more)
        .uid(id)
        .gid(id)
        .current_dir("/")
        .output()
        .expect("it runs")
        .stdout
}

/// Regression test: objects stayed the node's, so a reader needed the user that has the cluster's secret.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_configured_user_or_group_reads_earlier_and_new_objects_and_nothing_else() {
    if chown(tempfile::NamedTempFile::new().expect("a file").path(), Some(READER), None).is_err() {
        return support::skip("root, to give files to another user");
    }
    let mut store = Store::found(3, "1");
    let bytes = content(1, 40_000);
    let fill = |store: &Store, folder: &str| {
        store.done(1, &format!("PUT /data/{folder}/a/small"), &bytes[..9]);
        store.done(1, &format!("PUT /data/{folder}/large"), &bytes);
        let copy = format!("PUT /data/{folder}/copy");
        store.request(2, &copy).with("x-amz-copy-source", "data/old/large").send(b"").succeeded();
        let (line, parts) = upload(store, 2, &format!("/data/{folder}/parts"), &[&bytes[..30_000]]);
        store.done(2, &line, &parts);
    };
    store.done(1, "PUT /data", b"");
    fill(&store, "old");
    for (node, owner) in [(1, format!("{READER}")), (2, format!(":{READER}")), (3, format!("1:{READER}"))] {
        store.fleet.stop(node);
        add_config(&store.fleet.root, node, &format!("[owner]\n0 = '{owner}'\n"));
        let segments = store.fleet.segments(node);
        let above = segments.ancestors().skip(1).take_while(|above| *above != std::env::temp_dir());
        above.for_each(|above| chmod(above, 0o755));
        store.fleet.start(node);
    }
    store.fleet.all_ready();
    // A node with a new disk once refused the folders that it had just made.
    store.fleet.stop(3);
    let config = fs::read_to_string(store.fleet.config(3)).expect("read");
    fs::write(store.fleet.config(3), config.replace("root = \".\"", "root = 'new/root'")).expect("written");
    store.fleet.start(3);
    store.fleet.all_ready();
    fill(&store, "new");
    let new = store.fleet.root.join("node-3/new/root/shard-0000/segments/data/old/large");
    until("the new disk is readable", || output_as(READER, "cat", &new, &[]) == bytes);
    for (node, folder) in (1..=2).flat_map(|node| [(node, "old"), (node, "new")]) {
        for (name, size) in [("a/small", 9), ("large", 40_000), ("copy", 40_000), ("parts", 30_000)] {
            let path = store.fleet.segments(node).join("data").join(folder).join(name);
            until(utf8(&path), || output_as(READER, "cat", &path, &[]) == bytes[..size]);
            assert!(output_as(READER - 1, "cat", &path, &[]).is_empty());
        }
    }
    assert!(output_as(READER, "find", &store.fleet.segments(2), &["-writable"]).is_empty());
    let readable = output_as(READER, "find", &store.fleet.root, &["-type", "f", "-readable"]);
    for path in String::from_utf8_lossy(&readable).lines() {
        assert!(path.contains("/segments/") || path.ends_with(".toml") || path.contains("log"), "{path}");
    }
}
