//! Changes bits between two nodes so that TCP does not notice. Ringway has to reject all of them, and in the end all
//! data is right.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::cluster::asked::Asked;
use crate::cluster::corruptor::{Part, Plan, corrupt};
use crate::cluster::fleet::{Fleet, loopback};
use crate::cluster::writers::{Writers, verified};
use crate::nodes::FETCHED_BYTES;
use crate::processes::segments_of;
use support::binary::{content, write};
use support::wait::PATIENCE;

/// Starts three nodes that reach each other only through a proxy.
fn founded(plan: &Arc<Plan>) -> Fleet {
    let listen = loopback(3);
    let known: Vec<_> = listen.iter().map(|at| corrupt(*at, plan)).collect();
    let mut fleet = Fleet::known_as(&listen, &known, Vec::new());
    fleet.found();
    fleet
}

/// Returns the number of chunks that the nodes have fetched again since their start.
fn refetched(fleet: &Asked) -> u64 {
    let of = |number| fleet.status(number).expect("it answers")["shards"][0]["chunks_refetched"].as_u64();
    fleet.numbers().map(|number| of(number).expect("a number")).sum()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_payload_changed_between_nodes_is_fetched_again_and_never_lands() {
    const CHANGES: u64 = 40;
    let plan = Plan::new(Part::Payload, 4, CHANGES);
    let fleet = founded(&plan);
    // Many of the files are small and are sent in batches. Some have several chunks.
    let sizes = (0..60).map(|_| 20_000).chain((0..24).map(|index| (3 << 20) + index));
    let files: Vec<_> =
        (0..).zip(sizes).map(|(seed, bytes)| (format!("file-{seed}"), content(seed, bytes))).collect();
    for (number, (path, bytes)) in fleet.numbers().cycle().zip(&files) {
        write(&fleet.segments(number), path, bytes);
        fleet.register(number, path, PATIENCE).expect("there is a leader");
    }
    fleet.at_rest();
    for number in fleet.numbers() {
        let found = segments_of(&fleet.root, number, 1);
        assert_eq!(found.len(), files.len());
        for (path, bytes) in &files {
            assert!(found[path] == *bytes, "{path} differs on node {number}");
        }
    }
    verified(&fleet.root);
    let (changed, again) = (plan.changed.load(Ordering::Relaxed), refetched(&fleet));
    println!("{changed} payloads were changed, {again} chunks fetched again");
    assert_eq!(changed, CHANGES);
    assert_eq!(again, changed, "each of them is told from the others");
}

/// A node that lacks a segment for longer than its transfer takes is not ready, whatever else it does.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_to_which_a_segment_does_not_come_stops_being_ready() {
    let fleet = founded(&Plan::new(Part::Payload, 1, u64::MAX));
    write(&fleet.segments(1), "file", &content(1, FETCHED_BYTES));
    fleet.register(1, "file", PATIENCE).expect("there is a leader");
    fleet.wait("the others say what they lack", |fleet| {
        let why = |number| fleet.status(number).expect("it answers")["not_ready"][0].clone();
        why(2) == "shard 0: 1 segment missing" && why(3) == why(2)
    });
    fleet.wait("the origin is ready, and the others try again", |fleet| {
        fleet.is_ready(1) && refetched(fleet) > 0
    });
    assert!(
        [2, 3].iter().all(|number| segments_of(&fleet.root, *number, 1).is_empty()),
        "nothing of it has landed"
    );
}

fn ended_by_the_tag(part: Part) {
    const CHANGES: u64 = 12;
    let plan = Plan::new(part, 150, CHANGES);
    let fleet = founded(&plan);
    let writers = Writers::start(&fleet.asked());
    fleet.wait("all changes are made, and ended what they were made to", |_| {
        plan.changed.load(Ordering::Relaxed) == CHANGES && plan.ended.load(Ordering::Relaxed) == CHANGES
    });
    // The nodes open their connections again.
    writers.wait_for(3, fleet.numbers());
    writers.end();
}

#[test]
fn a_frame_whose_header_was_changed_ends_its_connection_which_is_dialled_anew() {
    ended_by_the_tag(Part::Header);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_frame_whose_body_was_changed_ends_its_connection_which_is_dialled_anew() {
    ended_by_the_tag(Part::Body);
}
