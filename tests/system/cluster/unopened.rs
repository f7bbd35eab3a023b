//! Tests the commands and routes of a node that does not have a shard open.

use std::fs;

use ringway::ShardId;
use ringway::admin::members::PlacementChange;

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::cluster::placed::segments;
use crate::processes::{add_config, watcher_knows};
use support::binary::{both_outputs, json, run, write};
use support::wait::{PATIENCE, until, until_some};

fn has_problem(fleet: &Asked, kind: &str, words: &str) -> bool {
    let problems = fleet.status(3).and_then(|status| status["problems"].as_array().cloned());
    problems.iter().flatten().any(|problem| problem["kind"] == kind && problem.to_string().contains(words))
}

/// One damaged shard kept the whole node from starting.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_a_damaged_shard_serves_says_why_and_registers_when_the_shard_is_back() {
    let mut fleet = Fleet::temporary(3);
    fleet.set_shards("2");
    add_config(&fleet.root, 3, "[register.0]\nquiet_seconds = 1\n");
    fleet.found();
    write(&segments(&fleet, 3, 0), "before", b"x");
    fleet.wait("the file is registered", |fleet| segments(fleet, 1, 0).join("before").exists());
    fleet.stop(3);
    fs::write(fleet.root.join("node-3/log-mark.shard-0000"), [0x55; 100]).expect("written");
    write(&segments(&fleet, 3, 0), "meanwhile", b"y");
    fleet.start(3);
    fleet.wait("the watcher tells", |fleet| has_problem(fleet, "not_registered", "cannot open the shard"));
    let remedy = format!("rejoin --config {} --shard 0", fleet.config(3).display());
    assert!(has_problem(&fleet, "shard_unopened", &remedy) && !fleet.is_ready(3));

    let refused: [&[&str]; 7] = [
        &["register", "meanwhile"],
        &["delete", "--yes", "before"],
        &["sync"],
        &["scrub"],
        &["repair", "--restore", "before"],
        &["cluster", "remove-growing", "--shard", "0", "--yes", "wal"],
        &["deletions", "discard", "--shard", "0"],
    ];
    for args in refused {
        let answer = fleet.run(3, args);
        assert!(
            !answer.status.success() && both_outputs(&answer).contains("cannot open the shard"),
            "{args:?}: {answer:?}"
        );
    }
    // The other holders answer for the shard.
    assert_eq!(fleet.run(3, &["fetch", "before"]).stdout, b"x");
    let backups = fleet.root.join("backups");
    let backup = fleet.run(3, &["backup", "create", backups.to_str().expect("utf-8"), "-o", "json"]);
    assert!(backup.status.success() && json(&backup)["files"] == 1, "{}", both_outputs(&backup));

    let rejoined = run(&["rejoin", "--shard", "0", "--config", fleet.config(3).to_str().expect("utf-8")]);
    assert!(rejoined.status.success(), "{}", both_outputs(&rejoined));
    fleet.all_ready();
    fleet.wait("the watcher goes on", |fleet| segments(fleet, 1, 0).join("meanwhile").exists());
    assert!(segments(&fleet, 1, 0).join("before").exists());
    fleet.wait("its problem ends", |fleet| !has_problem(fleet, "not_registered", ""));
}

/// The watcher remembered its files as registered, although the shard had been recovered without them.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_watcher_registers_the_files_again_that_a_recovery_of_its_shard_has_lost() {
    let mut fleet = Fleet::temporary(3);
    add_config(&fleet.root, 3, "[register.0]\nquiet_seconds = 1\n");
    fleet.found();
    write(&segments(&fleet, 3, 0), "a", b"x");
    until("the file is registered", || watcher_knows(&fleet.root, 3, "\"a\""));
    (1..=3).for_each(|node| fleet.kill(node));
    for node in [1, 2] {
        fs::remove_dir_all(fleet.root.join(format!("node-{node}/shard-0000"))).expect("it exists");
        fleet.start(node);
    }
    let recover = ["cluster", "recover", "--shard", "0", "--yes", "--accept-loss"];
    fleet.retry("the shard goes on empty", 1, &recover);
    fleet.start(3);
    fleet.wait("the file is registered again", |fleet| segments(fleet, 1, 0).join("a").exists());
}

/// The commands said that a node "serves no requests", and not where the shard is.
#[test]
fn a_daemon_names_the_holders_of_a_shard_that_embedding_programs_hold() {
    let mut fleet = Fleet::temporary(2);
    fleet.set_shards("4");
    let engine = fleet.embedded(2).shards(4).open().expect("it opens");
    fleet.launch_first(1, true);
    let mut change = PlacementChange::default();
    change.copies = Some(1);
    until("a leader takes the rules", || engine.admin().set_placement(change, PATIENCE).wait().is_ok());
    let away = until_some("a shard has left the daemon", || {
        (0..4).map(ShardId).find(|id| fleet.root.join(format!("node-1/shard-000{id}/elsewhere")).exists())
    });
    let shard = away.to_string();
    for args in [&["segments"][..], &["follow", "wal", "--attempts", "1"], &["fetch", "a"]] {
        let answer = fleet.run(1, &[args, &["--shard", &shard]].concat());
        let is_named = both_outputs(&answer).contains("the shard is elsewhere, on these nodes: 2");
        assert!(!answer.status.success() && is_named, "{args:?}: {answer:?}");
    }
}
