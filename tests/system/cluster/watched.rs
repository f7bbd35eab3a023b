//! Tests directories that are replicated without code: the configuration names them, and the node registers their
//! files.

use std::fs;

use crate::processes::{
    Place, add_config, config, edit_config, import_one_shard, node_command, segments, start, watcher_knows,
};
use support::binary::{Running, content, write};
use support::wait::until;

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_sealed_files_of_a_watched_directory_are_replicated_and_removed_ones_are_deleted() {
    let Place { root, source, .. } = &Place::new();
    write(source, "imported", &content(1, 1000));
    import_one_shard(root, source);
    add_config(root, 1, "\n[register.0]\nquiet_seconds = 1\nexclude = [\"*.tmp\"]\n");
    let (ours, theirs) = (segments(root, 1), segments(root, 2));
    let is_there = |name: &str, bytes: &[u8]| fs::read(theirs.join(name)).is_ok_and(|found| found == bytes);

    let mut first = start(root, 1);
    let _others = [start(root, 2), start(root, 3)];
    write(&ours, "a.sst", &content(2, 5000));
    write(&ours, "log.tmp", &content(3, 5000));
    until("a new file is on node 2", || is_there("a.sst", &content(2, 5000)));
    write(&ours, "a.new", &content(4, 6000));
    fs::rename(ours.join("a.new"), ours.join("a.sst")).expect("renamed");
    until("its new content too", || is_there("a.sst", &content(4, 6000)));
    fs::remove_file(ours.join("a.sst")).expect("removed");
    until("and then it is gone", || !theirs.join("a.sst").exists());

    // Changes that happen while the node is down are registered at its next start.
    first.end(libc::SIGTERM);
    write(&ours, "late", &content(5, 700));
    fs::remove_file(ours.join("imported")).expect("removed");
    let _first = start(root, 1);
    until("a file of the meantime is on node 2", || is_there("late", &content(5, 700)));
    until("one that went is gone", || !theirs.join("imported").exists());
    assert!(!theirs.join("log.tmp").exists() && ours.join("log.tmp").exists(), "it is excluded");

    // An unmounted disk leaves an empty directory like this one.
    fs::rename(&ours, root.join("elsewhere")).expect("moved");
    fs::create_dir(&ours).expect("made");
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(is_there("late", &content(5, 700)), "an empty directory deletes nothing");
}

/// Regression test: each scan read the whole manifest as long as there was a file of another node.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_files_of_other_nodes_are_looked_up_once() {
    let Place { root, source, dir, .. } = &Place::new();
    write(source, "imported", &content(1, 1000));
    import_one_shard(root, source);
    add_config(root, 2, "\n[register.0]\nquiet_seconds = 1\n");
    let _others = [start(root, 1), start(root, 3)];
    let log = dir.path().join("log");
    let mut command = node_command(&config(root, 2));
    command.env("RUST_LOG", "ringway::daemon=debug").stderr(fs::File::create(&log).expect("made"));
    let _watching = Running::start(command);
    let count = || fs::read_to_string(&log).expect("there").matches("reads the manifest").count();
    until("the node has looked", || count() > 0);
    std::thread::sleep(std::time::Duration::from_secs(4));
    let settled = count();
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(count(), settled);
    assert_eq!(fs::read(segments(root, 1).join("imported")).expect("it stays"), content(1, 1000));
}

/// Regression test: the node fetched its files into the empty directory again, and deleted those that were not there
/// yet on every node.
#[test]
fn a_node_that_starts_without_its_disk_deletes_nothing() {
    let Place { root, source, .. } = &Place::new();
    write(source, "small", &content(1, 1000));
    write(source, "large", &content(2, 12 << 20));
    import_one_shard(root, source);
    add_config(root, 1, "\n[register.0]\nquiet_seconds = 1\n");
    let _others = [start(root, 2), start(root, 3)];
    let mut first = start(root, 1);
    until("the node knows its files", || watcher_knows(root, 1, "large"));
    first.end(libc::SIGTERM);

    let (shard, elsewhere) = (root.join("node-1/shard-0000"), root.join("elsewhere"));
    fs::create_dir(&elsewhere).expect("made");
    for name in ["segments", ".ringway"] {
        fs::rename(shard.join(name), elsewhere.join(name)).expect("moved");
    }
    edit_config(root, 1, "[transfer]", "[transfer]\nreceive_bytes_per_second = 2000000");
    let _first = start(root, 1);
    let is_at = |node: u64, name: &str| segments(root, node).join(name).exists();
    until("the small file is back", || is_at(1, "small"));

    until("the large file is back, too", || is_at(1, "large") || !is_at(2, "large"));
    for name in ["small", "large"] {
        assert!((1..=3).all(|node| is_at(node, name)), "{name} is on every node");
    }
}
