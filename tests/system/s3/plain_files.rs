//! Tests that other users can read the files of a bucket.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use super::store::{Store, upload};
use crate::cluster::fleet::Fleet;
use crate::processes::add_config;
use support::binary::{chmod, content, run, succeeded, utf8};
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

fn may_give_files_away() -> bool {
    chown(tempfile::NamedTempFile::new().expect("a file").path(), Some(READER), None).is_ok()
}

/// Names the owner of shard 0 on a stopped node, and opens the way to its directory.
fn set_owner(store: &Store, node: u64, owner: &str) {
    add_config(&store.fleet.root, node, &format!("[owner]\n0 = '{owner}'\n"));
    let segments = store.fleet.segments(node);
    let above = segments.ancestors().skip(1).take_while(|above| *above != std::env::temp_dir());
    above.for_each(|above| chmod(above, 0o755));
}

/// Regression test: objects stayed the node's, so a reader needed the user that has the cluster's secret.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_configured_user_or_group_reads_earlier_and_new_objects_and_nothing_else() {
    if !may_give_files_away() {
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
        set_owner(&store, node, &owner);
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

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_owner_reads_what_a_recovery_a_backup_and_the_trash_bring_back_beside_a_watched_directory() {
    if !may_give_files_away() {
        return support::skip("root, to give files to another user");
    }
    let mut store = Store::prepare(Fleet::temporary(3), "2");
    add_config(&store.fleet.root, 1, "[register.1]\nquiet_seconds = 1\n");
    store.fleet.found();
    let bytes = content(1, 40_000);
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/a/b", &bytes);
    let backups = store.fleet.root.join("backups");
    assert!(store.fleet.run(1, &["backup", "create", utf8(&backups)]).status.success());
    (1..=3).for_each(|node| store.fleet.stop(node));
    set_owner(&store, 1, &format!(":{READER}"));
    let config = store.fleet.config(1);
    succeeded(&run(&["recover", "--yes", "--config", utf8(&config)]));
    store.fleet.start(1);
    let path = store.fleet.segments(1).join("data/a/b");
    let is_readable = || output_as(READER, "cat", &path, &[]) == bytes;
    until("the recovered object is readable", || is_readable() && store.fleet.is_ready(1));
    let from_backup = || run(&["backup", "restore", utf8(&backups), "--config", utf8(&config)]);
    let from_trash = || store.fleet.run(1, &["trash", "restore", "--since", "1h"]);
    // The trashes of the two lost nodes cannot be read, which is exit code 9.
    for (restore, code) in [(&from_backup as &dyn Fn() -> _, 0), (&from_trash, 9)] {
        store.done(1, "DELETE /data/a/b", b"");
        until("the file goes", || !path.exists());
        until("the restored object is readable", || restore().status.code() == Some(code) && is_readable());
    }
}

/// Regression test: only the log told of such an object, and only the next start tried again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_object_that_the_owner_cannot_get_is_a_problem_until_it_can() {
    let mut store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    store.done(1, "PUT /data/a/b", b"one");
    let folder = store.fleet.segments(1).join("data/a");
    until("it has landed", || folder.join("b").exists());
    store.fleet.stop(1);
    let chattr = |flag| Command::new("chattr").arg(flag).arg(&folder).status().is_ok_and(|end| end.success());
    if !may_give_files_away() || !chattr("+i") {
        return support::skip("root, to give files to another user");
    }
    set_owner(&store, 1, &format!(":{READER}"));
    store.fleet.start(1);
    let is_told = || store.fleet.status(1).map(|status| status["problems"].to_string().contains("[owner]"));
    until("status tells it", || is_told() == Some(true));
    assert!(chattr("-i"));
    until("the problem ends", || is_told() == Some(false));
    assert_eq!(output_as(READER, "cat", &folder.join("b"), &[]), b"one");
}
