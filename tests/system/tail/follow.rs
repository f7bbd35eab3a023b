//! The commands about growing files against plain nodes, while an engine in another process appends to the file.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::time::Duration;

use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::{Durability, Engine, NewSegment, ShardId, TailError, TailOptions};
use serde_json::Value;

use super::{Log, PATH, patient, records};
use crate::cluster::fleet::Fleet;
use crate::processes::{add_config, admin};
use support::binary::{Running, json, printed, refused, ringway, succeeded, write};
use support::wait::{PATIENCE, until, until_or_tell};

/// Number of times that the command is killed.
const KILLS: u32 = 5;

fn follow(fleet: &Fleet, node: u64) -> Command {
    let mut command = ringway();
    command.args(["follow", PATH, "--endpoint", &admin(&fleet.root, node), "--reader", "tool"]);
    command.arg("--secret-file").arg(&fleet.secret).arg("--to").arg(fleet.root.join("copy"));
    command
}

/// Founds a cluster of an engine, which is node 1, and two plain nodes. Node 2 watches its directory.
fn found() -> (Fleet, Engine) {
    let mut fleet = Fleet::temporary(3);
    add_config(&fleet.root, 2, "[register.0]\nquiet_seconds = 1\n");
    (2..=3).for_each(|node| fleet.start(node));
    let engine = fleet.embedded(1).open().expect("it starts");
    engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait().expect("the others run");
    (fleet, engine)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_follow_goes_on_where_it_was_however_often_it_is_killed() {
    let (fleet, engine) = found();
    let mut log = Log::open(&engine.shard(ShardId(0)).expect("there is one"), 0);

    let copied = || fs::metadata(fleet.root.join("copy")).map_or(0, |copy| copy.len());
    for _ in 0..KILLS {
        let before = copied();
        let mut following = Running::start(follow(&fleet, 2));
        log.append(300);
        until("the copy grows", || copied() > before);
        following.kill();
    }
    log.durable(3);
    let growing = &json(&fleet.run_json(2, &["status"]))["growing"];
    assert_eq!(growing["readers"][0]["name"], "tool", "{growing}");
    assert_eq!(growing["tails"][0]["place"]["offset"], log.len, "{growing}");
    log.tail.seal(NewSegment::at(PATH), patient(Durability::Landed(3))).wait().expect("registered");
    succeeded(&follow(&fleet, 3).output().expect("it runs"));
    assert!(fs::read(fleet.root.join("copy")).expect("there") == records(0..300 * KILLS));
}

#[test]
fn an_operator_sees_an_abandoned_file_and_removes_it() {
    let (fleet, engine) = found();
    let shard = engine.shard(ShardId(0)).expect("there is one");
    let mut log = Log::open(&shard, 0);
    log.append(1);
    log.durable(3);
    drop(log);
    let ask = |words: &[&str]| fleet.run(3, words);
    for command in ["status", "segments"] {
        let line = format!("{PATH}: 4 B so far, copied as it grows, last opened by node 1");
        let text = || printed(&ask(&[command]));
        until_or_tell(
            "the file is listed",
            || text().contains(&line) && text().contains("voters [1, 2, 3]"),
            text,
        );
    }
    let listed = &json(&ask(&["segments", "-o", "json"]))["growing"][0];
    assert!(listed["path"] == PATH && listed["writer"] == 1 && listed["durable"] == 4, "{listed}");
    refused(&ask(&["delete", "--yes", PATH]), 1, "seal or remove");
    refused(&ask(&["follow", "../up"]), 2, "the path is refused");

    let mut following = Running::start(follow(&fleet, 2));
    until("the command has the bytes", || {
        fs::metadata(fleet.root.join("copy")).is_ok_and(|copy| copy.len() == 4)
    });
    for name in ["copy", "copy.place"] {
        assert_eq!(fs::metadata(fleet.root.join(name)).expect("made").mode() & 0o077, 0, "{name}");
    }
    for command in ["remove-growing", "accept-loss"] {
        refused(&ask(&["cluster", command, PATH]), 2, "appends of the growing file");
    }
    succeeded(&ask(&["cluster", "remove-growing", "--yes", PATH]));
    assert_eq!(following.wait().code(), Some(1));
    assert_eq!(shard.admin().growing_files(PATIENCE).wait(), Ok(Vec::new()));
    refused(&ask(&["cluster", "remove-growing", "--yes", PATH]), 1, "has no growing file");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_watched_directory_leaves_the_path_of_a_growing_file_alone() {
    let (fleet, engine) = found();
    let shard = engine.shard(ShardId(0)).expect("there is one");
    let mut log = Log::open(&shard, 0);
    log.append(1);
    log.durable(3);
    let watched = fleet.segments(2);
    write(&watched, PATH, &[7; 100_000]);
    write(&watched, "a", &[8; 1000]);
    until("the other file is registered", || shard.open_file("a").wait().is_ok());
    let status = || json(&fleet.run(2, &["status", "-o", "json"]));
    let has = |kind: &str, words: &str| {
        let is_it = |problem: &Value| problem["kind"] == kind && problem.to_string().contains(words);
        status()["problems"].as_array().expect("a list").iter().any(is_it)
    };
    until("the problem names the remedy", || has("not_registered", "remove-growing"));
    let outcomes = status()["shards"][0]["proposals"]["outcomes"].take();
    let is_refusal = |one: &Value| one["what"] == "refused" && one["count"] != 0;
    assert!(!outcomes.as_array().expect("a list").iter().any(is_refusal), "{outcomes}");

    // The large file is no result of a compaction.
    fs::remove_file(watched.join("a")).expect("removed");
    until("the deletion is held", || has("deletions_held", "vanished"));
    log.tail.seal(NewSegment::at(PATH), patient(Durability::Landed(3))).wait().expect("registered");
    assert!(fs::read(watched.join(PATH)).expect("landed") == records(0..1));
    until("the problem ends", || !has("not_registered", PATH));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_operator_ends_the_wait_for_a_file_whose_voter_is_gone() {
    let (mut fleet, engine) = found();
    let shard = engine.shard(ShardId(0)).expect("there is one");
    // An append may be on any one voter, so that a later writer needs all of them.
    let options = TailOptions::default().surviving_on(1);
    drop(shard.open_tail(PATH, options.within(PATIENCE)).wait().expect("all run"));
    fleet.kill(3);
    let refused_opening = shard.open_tail(PATH, options.within(Duration::from_secs(1))).wait();
    assert!(matches!(refused_opening, Err(TailError::NoQuorum { .. })), "{refused_opening:?}");
    let accept = |path: &str| fleet.run(2, &["cluster", "accept-loss", "--yes", path]);
    refused(&accept("other"), 1, "\"other\"");
    succeeded(&accept(PATH));
    shard.open_tail(PATH, options.within(PATIENCE)).wait().expect("the loss is accepted");
}
