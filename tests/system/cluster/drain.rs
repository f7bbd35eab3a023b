//! Tests the answer of `ringway drain` to the question whether a node may be stopped.

use super::fleet::{Fleet, loopback};
use super::runner::{start, text, with_markers};
use crate::processes::{Place, add_config};
use support::binary::{errors, json, refused, write};
use support::wait::until;

/// `drain` said "can be stopped" of the second of three nodes.
#[test]
fn a_node_is_not_drained_if_its_stop_would_end_a_majority() {
    let Place { root, .. } = &Place::new();
    let mut fleet = Fleet::new(root, &loopback(3));
    fleet.found();
    let refusal = |fleet: &Fleet, words: &str| {
        let words = format!(
            "the cluster and shard 0 would lose the majority, because {words}. The node is not drained"
        );
        fleet.wait(&words, |fleet| {
            let output = fleet.run(1, &["drain", "--within", "1"]);
            assert!(!output.status.success());
            output.status.code() == Some(8) && errors(&output).contains(&words)
        });
    };
    fleet.retry("node 2 is drained", 2, &["drain"]);
    fleet.wait("node 1 knows that", |fleet| {
        String::from_utf8_lossy(&fleet.run(1, &["cluster"]).stdout).contains("drained")
    });
    refusal(&fleet, "node 2 is drained");
    fleet.kill(3);
    fleet.retry("node 2 takes work", 2, &["drain", "--undo"]);
    refusal(&fleet, "node 3 does not answer");
    let accepted = json(&fleet.run(1, &["drain", "--accept-loss", "-o", "json"]));
    assert!(accepted["drained"] == true && accepted["accepted"].to_string().contains("node 3"), "{accepted}");
}

/// `drain` said "still leads groups [] or holds a lease", and not that the node stayed drained.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_drain_names_the_engine_that_it_waits_for() {
    let Place { root, .. } = &Place::new();
    let fleet = with_markers(root, 3);
    let mut runner = start(root, 1, "600", "trap '' TERM; echo up > $ROOT/got; sleep 600");
    until("the engine runs", || text(root, "got") == "up\n");
    let words = "waits for the engine to stop. The node stays drained";
    fleet.wait("the lack of a standby is named", |fleet| {
        errors(&fleet.run(1, &["drain", "--within", "3"]))
            .contains("no standby waits for the engine of shard 0")
    });
    fleet.wait("the engine is named", |fleet| {
        errors(&fleet.run(1, &["drain", "--within", "3"])).contains(words)
    });
    refused(&fleet.run(1, &["drain", "--within", "3"]), 8, "it has the writer lease of shard 0");
    runner.kill();
    fleet.retry("the node is drained", 1, &["drain"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_drain_fails_while_a_closed_file_is_not_registered() {
    let Place { root, .. } = &Place::new();
    let mut fleet = Fleet::new(root, &loopback(3));
    add_config(root, 1, "[register.0]\nquiet_seconds = 600\n");
    fleet.found();
    let rule = ["cluster", "lease", "writer", "--mode", "manual"];
    fleet.retry("the cluster has a lease", 1, &rule);
    let hand_over = |to| ["cluster", "hand-over", "writer", "--to", to];
    fleet.retry("node 2 writes", 1, &hand_over("2"));
    write(&fleet.segments(1), "closed", b"closed");
    refused(&fleet.run(1, &["drain", "--within", "20"]), 8, "\"closed\" of shard 0 is not registered");
    fleet.retry("node 1 writes", 1, &hand_over("1"));
    // The drain gave the lease away first, and the watcher could register nothing.
    fleet.stop(1);
    fleet.start(1);
    write(&fleet.segments(1), "later", b"later");
    fleet.retry("node 1 is drained", 1, &["drain", "--within", "30"]);
    fleet.kill(1);
    for name in ["closed", "later"] {
        assert!([2, 3].iter().any(|node| text(&fleet.segments(*node), name) == name));
    }
}
