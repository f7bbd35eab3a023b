//! Tests of `ringway up` and of the commands for a running cluster, from outside: the nodes are processes, their roots
//! are on a disk.

mod answers;
pub mod asked;
mod attributes;
mod backups;
mod bad_input;
#[cfg(feature = "all-tests")]
pub mod clock_jumps;
mod commands;
mod confirmations;
mod corruption;
mod corruptor;
mod cut_gaps;
mod cut_leases;
mod cut_writes;
mod cuts;
mod drain;
mod engine_moves;
mod engine_section;
mod error_kinds;
mod failover;
mod first_cut;
mod first_start;
pub mod fleet;
mod founding;
mod kept_cuts;
mod last_copy;
mod mass_deletion;
mod members;
mod metrics;
mod moves;
mod outages;
mod overwritten;
mod page;
#[cfg(feature = "all-tests")]
mod page_cache;
mod partitions;
mod pinned;
pub mod placed;
mod problems;
mod recovered_shards;
mod recoveries;
mod remedies;
mod replaced_files;
mod returns;
mod runner;
mod seven;
mod severities;
mod shard_leases;
mod silence;
pub mod space;
mod stand_in;
mod starts;
mod stored_cuts;
mod supervisor;
mod trash;
mod two_of_five;
mod unopened;
mod verdict;
mod watched;
mod watched_changes;
mod watched_gaps;
mod watched_owners;
mod watched_removals;
mod whole_cuts;
mod without_io_uring;
mod writers;

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};

use crate::processes::{
    Cluster, Place, pids_of, run_at, same_on_every_node, start, status_of, status_or_null, up,
};
use support::binary::{
    awkward_tree, content, errors, exited, flip_bit, json, refused, reported, run, send_signal, succeeded,
    write,
};
use support::wait::until;

/// The import left a file out for its name, and exited with 0.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_import_that_lacks_a_file_fails() {
    let Place { source, root, .. } = &Place::new();
    ["good", "bad\nname"].iter().for_each(|name| write(source, name, b"content"));
    let done = up(root, &["--import", source.to_str().expect("utf-8")]);
    refused(&done, 9, "the import lacks bad\\nname and 0 more");
    assert_eq!(json(&done)["segments"], 1);
}

#[test]
fn an_imported_tree_is_on_every_node_and_a_second_start_moves_nothing() {
    let Place { source, root, .. } = &Place::new();
    awkward_tree(source, 200);
    symlink("/etc/passwd", source.join("link")).expect("made");
    let import = ["--import", source.to_str().expect("utf-8")];
    let report = reported(&up(root, &import));
    assert_eq!((&report["version"], &report["nodes"], &report["shards"]), (&1.into(), &3.into(), &2.into()));
    assert_eq!(
        (&report["segments"], &report["skipped"], &report["synced"]),
        (&211.into(), &1.into(), &true.into())
    );
    assert_eq!(report["bytes_fetched"].as_u64(), report["bytes"].as_u64().map(|bytes| 2 * bytes));
    fs::remove_file(source.join("link")).expect("removed");
    same_on_every_node(root, 3, 2, source);
    let ours = fs::metadata(source.join("size-1")).expect("there").ino();
    for shard in ["shard-0000", "shard-0001"] {
        let copy = fs::metadata(root.join("node-1").join(shard).join("segments/size-1"));
        assert!(copy.is_err() || copy.expect("there").ino() != ours, "never a link");
    }
    for more in [&[][..], &import[..]] {
        let again = json(&up(root, more));
        assert_eq!((&again["bytes_fetched"], &again["synced"]), (&0.into(), &true.into()));
        assert_eq!(again["segments"], 211);
    }
    let clean = run(&["verify", "--root", root.to_str().expect("utf-8"), "-o", "json"]);
    succeeded(&clean);
    assert_eq!((&json(&clean)["nodes"], &json(&clean)["segments"]), (&3.into(), &(3 * 211).into()));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_without_an_import_there_is_a_sample_and_verify_finds_a_flipped_bit() {
    let Place { root, .. } = &Place::new();
    let report = json(&up(root, &[]));
    assert_eq!((&report["segments"], &report["bytes"]), (&32.into(), &(64 << 20).into()));
    let all = support::binary::files(&root.join("node-2/shard-0000/segments"));
    let name = all.keys().next().expect("both shards have some");
    flip_bit(&root.join("node-2/shard-0000/segments").join(name), 77_777);
    let found = run(&["verify", "--root", root.to_str().expect("utf-8"), "-o", "json"]);
    exited(&found, 1);
    let report = json(&found);
    assert_eq!(report["damaged"].as_array().map(Vec::len), Some(1));
    assert_eq!(report["damaged"][0]["path"], name.as_str());
    succeeded(&run(&["verify", "--root", root.join("node-1").to_str().expect("utf-8")]));
    fs::rename(root.join("node-1/shard-0000"), root.join("elsewhere")).expect("moved");
    let gone = run(&["verify", "--root", root.join("node-1").to_str().expect("utf-8"), "-o", "json"]);
    exited(&gone, 1);
    assert_eq!(json(&gone)["damaged"][0]["path"], ".ringway/inventory");
}

/// Bit rot changes neither the size nor the mtime of a file. `verify` tells it on a stopped node, and a scrub repairs
/// it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_that_rots_is_reported_by_verify_and_repaired_by_a_scrub() {
    let Place { root, .. } = &Place::new();
    let text = root.to_str().expect("utf-8");
    assert!(up(root, &[]).status.success());
    let mut rotten = Vec::new();
    for node in ["node-1", "node-2"] {
        let segments = root.join(node).join("shard-0000/segments");
        let (name, sound) = support::binary::files(&segments).pop_last().expect("both shards have some");
        let path = segments.join(name);
        flip_bit(&path, 77_777);
        rotten.push((path, sound));
    }
    let found = run(&["verify", "--root", text, "-o", "json"]);
    assert_eq!(json(&found)["damaged"].as_array().map(Vec::len), Some(2), "{}", errors(&found));
    let mut cluster = Cluster::start(root, &[]);
    cluster.report();
    for node in 1..=2 {
        succeeded(&run_at(root, node, &["scrub", "-q"]));
        // The node may have found the damage by itself before.
        until("one chunk was damaged, and its segment is repaired", || {
            let status = status_of(root, node);
            let health = status["health"].as_array().expect("a list");
            let sum = |name: &str| health.iter().filter_map(|shard| shard[name].as_u64()).sum::<u64>();
            (sum("damaged_chunks"), sum("repaired_segments")) == (1, 1)
        });
    }
    assert_eq!(cluster.stop().code(), Some(0));
    succeeded(&run(&["verify", "--root", text]));
    rotten.iter().for_each(|(path, sound)| assert!(fs::read(path).expect("there") == *sound));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_changes_in_the_source_reach_every_node() {
    let Place { source, root, .. } = &Place::new();
    for index in 0..20 {
        write(source, &format!("dir/{index}"), &content(index, 100_000));
    }
    let import = ["--import", source.to_str().expect("utf-8")];
    assert!(up(root, &import).status.success());
    // The size stays the same, so that size alone does not show the change.
    write(source, "dir/7", &content(77, 100_000));
    write(source, "dir/new", &content(78, 5));
    assert_eq!(reported(&up(root, &import))["bytes_fetched"], 2 * 100_005);
    same_on_every_node(root, 3, 2, source);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_killed_in_the_middle_and_started_by_hand_catches_up() {
    let Place { source, root, .. } = &Place::new();
    for index in 0..24 {
        write(source, &format!("segment-{index}"), &content(index, 8 << 20));
    }
    let mut cluster = Cluster::start(root, &["--import", source.to_str().expect("utf-8")]);
    let has_fetched = |shard: &serde_json::Value| shard["bytes_fetched"].as_u64() > Some(0);
    let is_receiving =
        || status_or_null(root, 3)["shards"].as_array().is_some_and(|all| all.iter().any(has_fetched));
    until("node 3 is receiving", || root.join("node-3/node.toml").exists() && is_receiving());
    let third = pids_of(&root.join("node-3/node.toml"));
    assert_eq!(third.len(), 1, "one process");
    send_signal(third[0], libc::SIGKILL);
    let mut by_hand = start(root, 3);
    assert_eq!(cluster.report()["synced"], true);
    assert_eq!(by_hand.end(libc::SIGTERM).code(), Some(0), "SIGTERM is a clean end");
    assert_eq!(cluster.stop().code(), Some(0), "Ctrl-C is a clean end");
    same_on_every_node(root, 3, 2, source);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_nodes_end_with_the_process_that_started_them_however_it_ends() {
    let Place { root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &[]);
    assert_eq!(cluster.report()["synced"], true);
    assert_eq!(pids_of(root).len(), 4);
    refused(&up(root, &[]), 1, "another `ringway up`");
    cluster.kill();
    until("the nodes have gone", || pids_of(root).is_empty());
    let again = json(&up(root, &[]));
    assert_eq!((&again["synced"], &again["bytes_fetched"]), (&true.into(), &0.into()));
}
