//! The commands about growing files against plain nodes, while an engine in another process appends to the file.

use std::fs;
use std::path::Path;
use std::process::Command;

use ringway::engine::{Engine, MemberRole, NewSegment};
use ringway::ids::{ClusterId, NodeId, ShardId};

use super::{Log, PATH, patient, records};
use support::binary::{Running, errors, json, ringway, secret, write};
use support::ports;
use support::wait::{PATIENCE, until, until_some};

use ringway::engine::Durability;

/// Number of times that the command is killed.
const KILLS: u32 = 5;

fn node(dir: &Path, number: usize, addresses: &[String]) -> Running {
    let members: String = (1..4).map(|node| format!("{node} = \"{}\"\n", addresses[node - 1])).collect();
    let text = format!(
        "cluster = \"{}\"\nnode = {number}\nroot = \".\"\nlisten = \"{}\"\nadmin = \"{}\"\n\
         secret_file = \"../secret\"\nshards = 1\n[members]\n{members}",
        "07".repeat(16),
        addresses[number - 1],
        addresses[number + 1],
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

/// Founds a cluster of an engine and two plain nodes. The last two addresses are their admin endpoints.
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
fn w3_follow_goes_on_where_it_was_however_often_it_is_killed() {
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

#[test]
#[ignore = "CI tier"]
fn slow_w1_an_operator_ends_the_wait_for_a_file_without_a_writer() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let (engine, [_second, mut third], addresses) = found(dir);
    let mut log = Log::open(&engine.shard(ShardId(0)).expect("there is one"), 0);
    log.append(10);
    log.durable(3);
    third.kill();
    log.append(10);
    log.durable(2);
    drop(log);
    let _third = node(dir, 3, &addresses);
    engine.set_member_role(NodeId(1), MemberRole::NonVoter, PATIENCE).wait().expect("committed");

    let waits = |endpoint: &&String| {
        let status =
            ringway().args(["status", "-o", "json", "--endpoint", endpoint]).output().expect("it runs");
        let problems = if status.stdout.is_empty() {
            serde_json::Value::Null
        } else {
            json(&status)["problems"].clone()
        };
        let mut problems = problems.as_array().into_iter().flatten();
        problems.any(|problem| problem["kind"] == "growing_file_behind" && problem["path"] == PATH)
    };
    let leader = until_some("the leader names the file", || addresses[3..].iter().find(waits));
    let accept = |path: &str| {
        let mut command = ringway();
        command.args(["cluster", "accept-loss", path, "--endpoint", leader, "--secret-file"]);
        command.arg(dir.join("secret")).output().expect("it runs")
    };
    let refused = accept("other");
    assert!(!refused.status.success() && errors(&refused).contains("\"other\""), "{}", errors(&refused));
    let done = accept(PATH);
    assert!(done.status.success(), "{}", errors(&done));
    until("node 1 votes no more", || {
        let members = engine.members().wait().expect("it runs");
        members[0].seats.iter().all(|seat| !seat.voter) && !waits(&leader)
    });
}
