//! Tests that the first cut comes from the node with the database, in whatever order the nodes get their sections.

use std::fs;

use super::cuts::{SECTION, configure, cut, set_aside, until_same};
use super::fleet::Fleet;
use super::placed::{holders, placement};
use crate::processes::{add_config, edit_config};
use support::binary::{content, write};

/// Restarts a node with the section.
fn add_section(fleet: &mut Fleet, node: u64) {
    fleet.stop(node);
    add_config(&fleet.root, node, &format!("[register.0]\n{SECTION}"));
    fleet.start(node);
    fleet.all_ready();
}

/// Waits until a node has a problem with these words. No node may make a cut meanwhile.
#[track_caller]
fn until_refused(fleet: &Fleet, words: &str) {
    fleet.wait(words, |fleet| {
        let all = Vec::from_iter(fleet.numbers().filter_map(|node| fleet.status(node)));
        assert!(all.iter().all(|status| status["cuts"][0]["last"].is_null()), "the shard has a cut");
        all.iter().any(|status| status["problems"].to_string().contains(words))
    });
}

/// A reader of an empty replica left its configuration there. Two nodes had files then, and none got the lease.
#[test]
fn the_node_with_the_markers_makes_the_first_cut_whatever_readers_have_left_on_the_others() {
    let mut fleet = Fleet::founded(3);
    write(&fleet.segments(1), "rocksdict-config.json", b"{}");
    write(&fleet.segments(2), "CURRENT", b"database");
    write(&fleet.segments(3), "notes", b"of a reader");
    configure(&mut fleet, "[register.0]\nengine = 'rocksdb'\n");
    fleet.wait("all have the database", |fleet| {
        fleet.numbers().all(|node| fleet.segments(node).join("CURRENT").exists())
    });
    fleet.wait("the stranger is kept", |_| set_aside(&fleet, 3).contains_key("notes"));
}

/// An engine began anew on the first node with a section, and its cut moved the real database to the quarantine.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_first_cut_is_made_while_a_node_without_the_section_has_files() {
    let mut fleet = Fleet::founded(3);
    write(&fleet.segments(1), "HEAD", b"database");
    write(&fleet.segments(2), "HEAD", b"anew");
    ["LOCK", "LOG", "rocksdict-config.json"]
        .iter()
        .for_each(|name| write(&fleet.segments(3), name, b"reader"));
    add_section(&mut fleet, 2);
    until_refused(&fleet, "node 1 has files, but it has no section");
    fs::remove_file(fleet.segments(2).join("HEAD")).expect("removed");
    add_section(&mut fleet, 1);
    cut(&fleet, 1);
    until_same(&fleet, 1);
    assert!(set_aside(&fleet, 1).is_empty());
}

/// The node with the database stopped to get its section. It had no copy, so an empty node got the lease meanwhile.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_first_cut_is_made_while_a_node_without_a_copy_restarts_to_get_its_section() {
    let mut fleet = Fleet::temporary(4);
    fleet.set_shards("1\ncopies = 3");
    fleet.found();
    let mut copies = Vec::new();
    fleet.wait("the shard has three copies", |fleet| {
        let Some(found) = placement(fleet, 1) else { return false };
        copies = Vec::from_iter(holders(&found).remove(&0).unwrap_or_default());
        copies.len() == 3 && found["shards"][0]["replicas"].as_array().map(Vec::len) == Some(3)
    });
    let outside = fleet.numbers().find(|node| !copies.contains(node)).expect("one of four");
    write(&fleet.segments(outside), "HEAD", b"database");
    write(&fleet.segments(copies[0]), "HEAD", b"anew");
    add_section(&mut fleet, copies[0]);
    until_refused(&fleet, &format!("node {outside} has files, but it has no section"));
    fleet.stop(outside);
    until_refused(&fleet, &format!("silent or not ready: {outside}"));
    assert!(fleet.log(outside).lines().any(|line| line.contains("first cut") && line.contains("HEAD")));
    fs::remove_file(fleet.segments(copies[0]).join("HEAD")).expect("removed");
    add_config(&fleet.root, outside, &format!("[register.0]\n{SECTION}"));
    fleet.start(outside);
    cut(&fleet, outside);
    assert_eq!(fs::read(fleet.segments(outside).join("HEAD")).expect("there"), b"database");
}

/// A replica of a watched directory got the markers first, and made a cut without the files that it had not fetched.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_replica_of_a_watched_directory_makes_no_first_cut_without_the_listed_files() {
    let mut fleet = Fleet::founded(3);
    fleet.stop(1);
    add_config(&fleet.root, 1, "[register.0]\nquiet_seconds = 1\n");
    fleet.start(1);
    write(&fleet.segments(1), "HEAD", b"1");
    fleet.wait("the marker is replicated", |fleet| fleet.segments(2).join("HEAD").exists());
    let limit = "[transfer]\nreceive_bytes_per_second = 1048576\n";
    fleet.stop(2);
    add_config(&fleet.root, 2, &format!("{limit}[register.0]\n{SECTION}"));
    write(&fleet.segments(1), "data", &content(1, 40 << 20));
    fleet.wait("the data is listed", |fleet| fleet.segments(3).join("data").exists());
    fleet.start(2);
    until_refused(&fleet, "node 1 has files, but it has no section");
    fleet.retry_line(1, "cluster hand-over writer --shard 0 --to 2");
    until_refused(&fleet, "the first cut would lack it");

    fleet.kill(2);
    edit_config(&fleet.root, 2, limit, "");
    fleet.start(2);
    fleet.retry_line(2, "cuts wait data");
}
