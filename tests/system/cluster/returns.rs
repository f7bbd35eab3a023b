//! Tests the way back of a node that died, was removed, and has missed a third of the segments. A reader on that node
//! gets either the right content or the answer that the node is behind, and never that a segment does not exist.

use std::fs;
use std::process::Output;

use crate::cluster::fleet::Fleet;
use crate::processes::has_segment;
use support::binary::{content, copy_tree, errors, flip_bit, succeeded, write};
use support::wait::PATIENCE;

const BYTES: usize = 30_000;

/// State in which the disk of node 3 comes back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Disk {
    Kept,
    /// One byte of segment 50 has rotted.
    Rotten,
    Lost,
    /// A copy from the time of segment 60.
    Older,
}

fn name(number: u64) -> String {
    format!("seg-{number:03}")
}

fn write_segments(fleet: &Fleet, at: u64, numbers: std::ops::RangeInclusive<u64>) {
    for number in numbers {
        write(&fleet.segments(at), &name(number), &content(number, BYTES));
        fleet.register(at, &name(number), PATIENCE).unwrap_or_else(|error| panic!("{number}: {error:?}"));
    }
}

/// Checks what a reader on node 3 gets. Returns whether it is the content.
#[track_caller]
fn is_read(output: &Output, number: u64) -> bool {
    let why = errors(output);
    match output.status.code() {
        Some(0) => assert!(output.stdout == content(number, BYTES), "wrong content"),
        // The node does not answer yet, is behind, or has the segment on its way.
        Some(6) => assert!(!why.contains("no such segment"), "{why}"),
        code => panic!("{code:?}: {why}"),
    }
    output.status.success()
}

fn comes_back(disk: Disk) {
    let mut fleet = Fleet::founded(3);
    let home = fleet.root.join("node-3");
    write_segments(&fleet, 1, 1..=60);
    if disk == Disk::Older {
        fleet.wait("node 3 has them", |fleet| fleet.segments(3).join(name(60)).exists());
        fleet.stop(3);
        copy_tree(&home, &fleet.root.join("older"));
        fleet.start(3);
    }
    write_segments(&fleet, 1, 61..=100);
    fleet.wait("node 3 has them", |fleet| fleet.segments(3).join(name(100)).exists());
    fleet.kill(3);
    succeeded(&fleet.run(1, &["members", "remove", "--yes", "--node", "3"]));
    write_segments(&fleet, 1, 101..=125);
    // Another node leads from the middle on.
    let leader = fleet.wait_leader();
    let (to, group) = ((3 - leader).to_string(), "1");
    succeeded(&fleet.run(leader, &["transfer-leader", "--group", group, "--to", &to]));
    write_segments(&fleet, 2, 126..=150);

    match disk {
        Disk::Kept => {}
        Disk::Rotten => flip_bit(&fleet.segments(3).join(name(50)), BYTES as u64 / 2),
        Disk::Lost | Disk::Older => {
            let config = fs::read(home.join("node.toml")).expect("there");
            // A node knows a copy by an inode number, which the copy could inherit from a removed root.
            fs::rename(&home, fleet.root.join("lost")).expect("renamed");
            if disk == Disk::Older {
                copy_tree(&fleet.root.join("older"), &home);
            }
            write(&home, "node.toml", &config);
        }
    }
    assert!(!is_read(&fleet.run(3, &["fetch", &name(125)]), 125), "nobody is there");
    if disk == Disk::Older {
        // A node does not start on a copy of a root, which may run elsewhere.
        let mut adopt = fleet.command(3);
        adopt.args(["adopt", "--node", "3", "--config"]).arg(home.join("node.toml"));
        succeeded(&adopt.output().expect("it runs"));
    }
    fleet.start(3);
    is_read(&fleet.run(3, &["fetch", &name(125)]), 125);
    let address = fleet.listen[2].to_string();
    let added = fleet.run(1, &["members", "add", "--node", "3", "--address", &address]);
    assert!(added.status.success(), "{disk:?}: {}\n{}", errors(&added), fleet.log(3));
    fleet.wait("a reader gets segment 125", |fleet| is_read(&fleet.run(3, &["fetch", &name(125)]), 125));
    fleet.wait("node 3 is ready", |fleet| fleet.is_ready(3));
    let scrubbed = fleet.run(3, &["scrub", "-q"]);
    succeeded(&scrubbed);
    let told = String::from_utf8_lossy(&scrubbed.stdout);
    assert!(told.contains("read 150 segments"), "{told}");
    assert_eq!(told.contains("seg-050: 1 damaged chunk, repaired"), disk == Disk::Rotten, "{told}");
    for number in 1..=150 {
        assert!(is_read(&fleet.run(3, &["fetch", &name(number)]), number), "{number}");
        assert!(has_segment(&fleet.root, 3, &name(number), &content(number, BYTES)));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_removed_node_comes_back_with_its_disk() {
    comes_back(Disk::Kept);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_node_comes_back_with_a_rotten_segment() {
    comes_back(Disk::Rotten);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_node_comes_back_with_an_empty_disk() {
    comes_back(Disk::Lost);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_removed_node_comes_back_with_an_older_copy_of_its_disk() {
    comes_back(Disk::Older);
}
