//! The commands about growing files against plain nodes, while an engine in another process appends to the file.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use ringway::engine::{Engine, NewSegment, TailError, TailOptions};
use ringway::ids::{ClusterId, NodeId, ShardId};
use serde_json::Value;

use super::{Log, PATH, patient, records};
use support::binary::{Running, errors, json, refused, ringway, secret, write};
use support::ports;
use support::wait::{PATIENCE, until, until_or_tell};

use ringway::engine::Durability;

/// Number of times that the command is killed.
const KILLS: u32 = 5;

fn node(dir: &Path, number: usize, addresses: &[String]) -> Running {
    let members: String = (1..4).map(|node| format!("{node} = \"{}\"\n", addresses[node - 1])).collect();
    let text = format!(
        "cluster = \"{}\"\nnode = {number}\nroot = \".\"\nlisten = \"{}\"\nadmin = \"{}\"\n\
         secret_file = \"../secret\"\nshards = 1\n[members]\n{members}{}",
        "07".repeat(16),
        addresses[number - 1],
        addresses[number + 1],
        if number == 2 { "[register.0]\nquiet_seconds = 1\n" } else { "" },
    );
    write(dir, &format!("{number}/node.toml"), text.as_bytes());
    let mut command = ringway();
    command.args(["node", "--config"]).arg(dir.join(number.to_string()).join("node.toml"));
    Running::start(command)
}

fn follow(dir: &Path, endpoint: &str) -> Command {
    let mut command = ringway();
    command.args(["follow", PATH, "--endpoint", endpoint, "--reader", "tool", "--secret-file"]);
    command.arg(dir.join("secret")).arg("--to").arg(dir.join("copy"));
    command
}

/// Founds a cluster of an engine and two plain nodes. The last two addresses are their admin endpoints. Node 2
/// watches its directory.
fn found(dir: &Path) -> (Engine, [Running; 2], Vec<String>) {
    let text = fs::read_to_string(secret(dir, "secret")).expect("it was made");
    let addresses: Vec<String> = ports::addresses(5).iter().map(ToString::to_string).collect();
    let others = [node(dir, 2, &addresses), node(dir, 3, &addresses)];
    let mut builder = Engine::builder().cluster(ClusterId([7; 16])).root(dir.join("1")).secret(text.trim());
    for (number, address) in (1..4).zip(&addresses) {
        let address = address.parse().expect("it was one");
        builder = match number {
            1 => builder.node(NodeId(1), address),
            _ => builder.member(NodeId(number), address),
        };
    }
    let engine = builder.open().expect("it starts");
    engine.bootstrap().wait().expect("the others run");
    (engine, others, addresses)
}

#[test]
#[ignore = "CI tier"]
fn slow_follow_goes_on_where_it_was_however_often_it_is_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let (engine, _others, addresses) = found(dir);
    let mut log = Log::open(&engine.shard(ShardId(0)).expect("there is one"), 0);

    let copied = || fs::metadata(dir.join("copy")).map_or(0, |copy| copy.len());
    for _ in 0..KILLS {
        let before = copied();
        let mut following = Running::start(follow(dir, &addresses[3]));
        log.append(300);
        until("the copy grows", || copied() > before);
        following.kill();
    }
    log.durable(3);
    let status = ringway().args(["status", "-o", "json", "--endpoint", &addresses[3]]).output();
    let growing = &json(&status.expect("it runs"))["growing"];
    assert_eq!(growing["readers"][0]["name"], "tool", "{growing}");
    assert_eq!(growing["tails"][0]["place"]["offset"], log.len, "{growing}");
    log.tail.seal(NewSegment::at(PATH), patient(Durability::Landed(3))).wait().expect("registered");
    let done = follow(dir, &addresses[4]).output().expect("it runs");
    assert!(done.status.success(), "{}", errors(&done));
    assert!(fs::read(dir.join("copy")).expect("there") == records(0..300 * KILLS));
}

fn ask(dir: &Path, endpoint: &str, words: &[&str]) -> Output {
    let mut command = ringway();
    command.args(words).args(["--endpoint", endpoint, "--secret-file"]).arg(dir.join("secret"));
    command.output().expect("it runs")
}

#[test]
fn an_operator_sees_an_abandoned_file_and_removes_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let (engine, _others, addresses) = found(dir);
    let shard = engine.shard(ShardId(0)).expect("there is one");
    let mut log = Log::open(&shard, 0);
    log.append(1);
    log.durable(3);
    drop(log);
    let ask = |words: &[&str]| ask(dir, &addresses[4], words);
    for command in ["status", "segments"] {
        let line = format!("{PATH}: 4 B so far, copied as it grows, last opened by node 1");
        let text = || String::from_utf8_lossy(&ask(&[command]).stdout).into_owned();
        until_or_tell(
            "the file is listed",
            || text().contains(&line) && text().contains("voters [1, 2, 3]"),
            text,
        );
    }
    let listed = &json(&ask(&["segments", "-o", "json"]))["growing"][0];
    assert!(listed["path"] == PATH && listed["writer"] == 1 && listed["durable"] == 4, "{listed}");
    refused(&ask(&["delete", PATH]), 1, "seal or remove");
    refused(&ask(&["follow", "../up"]), 2, "the path is refused");

    let mut following = Running::start(follow(dir, &addresses[3]));
    until("the command has the bytes", || fs::metadata(dir.join("copy")).is_ok_and(|copy| copy.len() == 4));
    let done = ask(&["cluster", "remove-growing", PATH]);
    assert!(done.status.success(), "{}", errors(&done));
    assert_eq!(following.wait().code(), Some(1));
    assert_eq!(shard.growing_files(PATIENCE).wait(), Ok(Vec::new()));
    refused(&ask(&["cluster", "remove-growing", PATH]), 2, "has no growing file");
}

#[test]
#[ignore = "CI tier"]
fn slow_a_watched_directory_leaves_the_path_of_a_growing_file_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let (engine, _others, addresses) = found(dir);
    let shard = engine.shard(ShardId(0)).expect("there is one");
    let mut log = Log::open(&shard, 0);
    log.append(1);
    log.durable(3);
    let watched = dir.join("2/shard-0000/segments");
    write(&watched, PATH, &[7; 100_000]);
    write(&watched, "a", &[8; 1000]);
    until("the other file is registered", || shard.open_file("a").wait().is_ok());
    let status = || json(&ask(dir, &addresses[3], &["status", "-o", "json"]));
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

#[test]
#[ignore = "CI tier"]
fn slow_an_operator_ends_the_wait_for_a_file_whose_voter_is_gone() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let (engine, [_second, mut third], addresses) = found(dir);
    let shard = engine.shard(ShardId(0)).expect("there is one");
    // An append may be on any one voter, so that a later writer needs all of them.
    let options = TailOptions::default().surviving_on(1);
    drop(shard.open_tail(PATH, options.within(PATIENCE)).wait().expect("all run"));
    third.kill();
    let refused_opening = shard.open_tail(PATH, options.within(Duration::from_secs(1))).wait();
    assert!(matches!(refused_opening, Err(TailError::NoQuorum { .. })), "{refused_opening:?}");
    let accept = |path: &str| ask(dir, &addresses[3], &["cluster", "accept-loss", path]);
    refused(&accept("other"), 2, "\"other\"");
    let done = accept(PATH);
    assert!(done.status.success(), "{}", errors(&done));
    shard.open_tail(PATH, options.within(PATIENCE)).wait().expect("the loss is accepted");
}
