//! Tests that the lease goes where an engine can run, and that the cluster tells where none does.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::asked::Asked;
use super::fleet::{Fleet, loopback};
use super::runner::{COUNTER, run_as, start, text, until_said, with_markers};
use crate::processes::{Place, config, finish};
use support::binary::{content, errors, json, ringway, write};

/// Switches the lease of shard 0 to automatic. A busy machine needs the time.
fn automatic(fleet: &Asked) {
    let rule = ["cluster", "lease", "writer", "--shard", "0", "--mode", "automatic", "--silence", "5s"];
    fleet.wait("the lease is automatic", |fleet| fleet.run(1, &rule).status.success());
}

fn overview(fleet: &Asked, node: u64) -> Value {
    fleet.ask(node, "GET /v1/overview", "", support::wait::PATIENCE).map(|(_, body)| body).unwrap_or_default()
}

fn has_problem(fleet: &Asked, node: u64, kind: &str) -> bool {
    fleet.status(node).is_some_and(|status| status["problems"].to_string().contains(&format!("\"{kind}\"")))
}

fn commit(fleet: &Asked, node: u64, head: &str) {
    write(&fleet.segments(node), "HEAD.tmp", head.as_bytes());
    fs::rename(fleet.segments(node).join("HEAD.tmp"), fleet.segments(node).join("HEAD")).expect("renamed");
}

fn configure(root: &Path, node: u64, more: &str) {
    fs::write(config(root, node), fs::read_to_string(config(root, node)).expect("there") + more)
        .expect("written");
}

/// A supervisor restarted a failing engine each second. The lease stayed, and the verdict was `healthy`.
#[test]
#[ignore = "CI tier"]
fn slow_an_engine_that_fails_again_and_again_is_critical_and_gives_way_to_a_standby() {
    let Place { root, .. } = &Place::new();
    let fleet = with_markers(root, 3);
    automatic(&fleet);
    let failing = r#"until [ -e $ROOT/commits ]; do setpriv --pdeathsig KILL "$0" "$@"; sleep 0.3; done"#;
    let mut supervisor = std::process::Command::new("sh");
    supervisor.args(["-c", failing]).arg(support::binary::program());
    let supervisor = run_as(supervisor, root, 1, &["--", "sh", "-c", "sleep 0.5; exit 7"]);
    let _supervisor = super::runner::start_as(supervisor, root);
    fleet.wait("the verdict is critical", |fleet| {
        let verdict = &overview(fleet, 3)["verdict"];
        verdict["state"] == "critical"
            && verdict["problems"].to_string().contains("again and again on node 1 (exit status: 7)")
    });
    let _standby = start(root, 2, "60", COUNTER);
    fleet.wait("the standby runs", |_| text(root, "commits").ends_with(" 2 \n"));
    fleet.wait("no node misses the engine", |fleet| {
        fleet.numbers().all(|node| !has_problem(fleet, node, "engine_missing"))
    });
}

/// The engine ran nowhere, and the verdict was `healthy`.
#[test]
#[ignore = "CI tier"]
fn slow_every_node_misses_an_engine_that_was_lost_until_an_operator_ends_it() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 3);
    let (mut runner, mut standby) = (start(root, 1, "0", "sleep 600"), start(root, 2, "0", "sleep 600"));
    fleet.wait("node 3 knows the engine and the standby", |fleet| {
        let engine = &overview(fleet, 3)["engines"][0];
        engine["state"] == "running" && engine["node"] == 1 && engine["standbys"] == serde_json::json!([2])
    });
    let shown = String::from_utf8_lossy(&fleet.run(3, &["cluster"]).stdout).into_owned();
    assert!(shown.contains("runs on node 1"), "{shown}");
    standby.kill();
    fleet.kill(1);
    runner.kill();
    fleet.wait("node 3 misses it", |fleet| has_problem(fleet, 3, "engine_missing"));
    fleet.kill(2);
    fleet.kill(3);
    fleet.start(3);
    fleet.wait("node 3 remembers that alone", |fleet| has_problem(fleet, 3, "engine_missing"));
    fleet.start(1);
    fleet.start(2);
    fleet.wait("its own node misses it", |fleet| has_problem(fleet, 1, "engine_missing"));
    let problems = json(&fleet.run(1, &["status", "-o", "json"]))["problems"].to_string();
    assert!(problems.contains("`ringway run --shard 0 -- true`"), "{problems}");
    let ended = finish(&mut run_as(ringway(), root, 1, &["--shard", "0", "--", "true"]));
    assert!(ended.status.success(), "{}", errors(&ended));
    fleet.wait("the cluster is healthy", |fleet| overview(fleet, 2)["verdict"]["state"] == "healthy");
    assert_eq!(overview(&fleet, 2)["engines"][0]["state"], "finished");
}

/// SIGTERM gave the last cut 5 s. The node exited with 0, and the next engine began without a finished commit.
#[test]
#[ignore = "CI tier"]
fn slow_a_node_stops_when_a_majority_has_its_last_cut_and_otherwise_fails() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 3);
    fleet.stop(1);
    configure(root, 1, "[transfer]\nserve_bytes_per_second = 1048576\n");
    fleet.start(1);
    let notes = "cp $RINGWAY_DIRECTORY/HEAD $ROOT/saw-$NODE; exec sleep 600";
    let _first = start(root, 1, "60", notes);
    fleet.wait("the engine runs", |_| text(root, "saw-1") == "0\n");
    let _second = start(root, 2, "60", notes);
    until_said(root, "does not have the writer lease");
    // Only a hand-over can move this lease in time.
    let rule = ["cluster", "lease", "writer", "--shard", "0", "--mode", "automatic", "--silence", "5m"];
    fleet.wait("the lease is automatic", |fleet| fleet.run(1, &rule).status.success());
    write(&fleet.segments(1), "large", &content(1, 9 << 20));
    commit(&fleet, 1, "large\n");
    fleet.stop(1);
    fleet.wait("the standby has the commit", |_| text(root, "saw-2") == "large\n");

    fleet.kill(3);
    commit(&fleet, 2, "alone\n");
    assert_eq!(fleet.end(2).code(), Some(1));
    assert!(fleet.log(2).contains("the last commits may be on this node only: shard 0"), "{}", fleet.log(2));
}

/// The stop waited for the slower engine first. The other shard's standby had written by then, which refused the wait.
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_stops_hands_each_engine_over_as_soon_as_it_has_ended() {
    let Place { root, .. } = &Place::new();
    let mut fleet = Fleet::new(root, &loopback(3));
    for node in fleet.numbers() {
        let text = fs::read_to_string(config(root, node)).expect("there").replace("shards = 1", "shards = 2");
        let section = |shard| format!("[register.{shard}]\nmarkers = ['HEAD']\nexclude = ['*.tmp']\n");
        fs::write(config(root, node), text + &section(0) + &section(1)).expect("written");
    }
    fleet.found();
    // This engine ends only when the other one runs on node 2.
    let slow =
        r#"trap '' TERM; echo up > $ROOT/slow; until grep -q ' 2 $' $ROOT/commits; do sleep 0.1; done"#;
    let slow = run_as(ringway(), root, 1, &["--shard", "1", "--stop-timeout", "600", "--", "sh", "-c", slow]);
    let (_slow, _quick) = (super::runner::start_as(slow, root), start(root, 1, "60", COUNTER));
    fleet.wait("both engines run", |_| {
        text(root, "slow") == "up\n" && text(root, "commits").contains(" 1 \n")
    });
    let _standby = start(root, 2, "60", COUNTER);
    fleet.wait("it waits", |fleet| overview(fleet, 1)["engines"][0]["standbys"] == serde_json::json!([2]));
    automatic(&fleet);
    assert_eq!(fleet.end(1).code(), Some(0), "{}", fleet.log(1));
}

/// A restart of the node beside PostgreSQL gave the lease to an idle node, and every `archive_command` failed.
#[test]
#[ignore = "CI tier"]
fn slow_a_wait_at_the_maker_of_the_last_cut_brings_the_lease_back() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 3);
    automatic(&fleet);
    fleet.stop(1);
    let writes =
        |fleet: &Asked, node| fleet.status(node).is_some_and(|one| one["cuts"][0]["is_writer"] == true);
    fleet.wait("another node has the lease", |fleet| writes(fleet, 2) || writes(fleet, 3));
    fleet.start(1);
    commit(&fleet, 1, "archived\n");
    fleet.wait("the commit is confirmed", |fleet| fleet.run(1, &["cuts", "wait", "HEAD"]).status.success());
    fleet.wait("node 3 has it", |fleet| text(&fleet.segments(3), "HEAD") == "archived\n");
}

/// A drain took the cluster's lease from a watcher for good.
#[test]
#[ignore = "CI tier"]
fn slow_a_rolling_restart_loses_no_commit_and_ends_with_the_engine_and_the_watcher_at_work() {
    let Place { root, .. } = &Place::new();
    let mut fleet = Fleet::new(root, &loopback(3));
    for node in fleet.numbers() {
        let text = fs::read_to_string(config(root, node)).expect("there").replace("shards = 1", "shards = 2");
        fs::write(config(root, node), text + "[register.0]\nmarkers = ['HEAD']\nexclude = ['*.tmp']\n")
            .expect("written");
    }
    configure(root, 3, "[register.1]\nquiet_seconds = 1\n");
    fleet.found();
    let rule = ["cluster", "lease", "writer", "--mode", "automatic", "--silence", "5s"];
    fleet.wait("the cluster has a lease", |fleet| fleet.run(1, &rule).status.success());
    automatic(&fleet);
    let mut runners = [1, 2].map(|node| start(root, node, "60", COUNTER));
    let watched = |node: u64| root.join(format!("node-{node}/shard-0001/segments"));
    for (round, drains) in [true, false].into_iter().enumerate() {
        for node in fleet.numbers() {
            let commits = text(root, "commits").len();
            fleet.wait("the engine commits", |_| text(root, "commits").len() > commits + 20);
            if drains {
                fleet.wait("the node is drained", |fleet| fleet.run(node, &["drain"]).status.success());
            }
            fleet.stop(node);
            if (node, drains) == (3, false) {
                fleet.wait("the watcher has lost the lease", |fleet| {
                    overview(fleet, 1)["cluster"]["leases"][0]["holder"]
                        .as_u64()
                        .is_some_and(|holder| holder != 3)
                });
            }
            fleet.start(node);
            fleet.wait("it takes work", |fleet| fleet.run(node, &["drain", "--undo"]).status.success());
            fleet.wait("all is well", |fleet| fleet.run(node, &["cluster", "--check"]).status.success());
        }
        write(&watched(3), &format!("round-{round}"), b"watched");
        fleet.wait("the directory is watched", |_| text(&watched(1), &format!("round-{round}")) == "watched");
    }
    runners.iter().for_each(|runner| runner.signal(libc::SIGTERM));
    assert_eq!(runners.each_mut().map(|runner| runner.wait().code()), [Some(0); 2], "{}", text(root, "said"));
    let commits = text(root, "commits");
    let counts_on = (1..).zip(commits.lines()).all(|(count, line)| line.starts_with(&format!("{count} ")));
    assert!(
        counts_on && commits.contains(" 1 \n") && commits.contains(" 2 \n"),
        "{commits}{}",
        text(root, "said")
    );
}
