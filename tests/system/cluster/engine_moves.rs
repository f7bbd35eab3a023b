//! Tests that the lease goes where an engine can run, and that the cluster tells where none does.

use serde_json::Value;

use super::asked::Asked;
use super::cuts::replace_marker;
use super::fleet::{Fleet, loopback};
use super::runner::{COUNTER, run_as, start, text, until_said, with_markers};
use crate::processes::{Place, add_config, finish};
use support::binary::{content, json, printed, ringway, succeeded, write};

/// Switches the lease of shard 0 to automatic. A busy machine needs the time.
fn automatic(fleet: &Asked) {
    let rule = ["cluster", "lease", "writer", "--shard", "0", "--mode", "automatic", "--silence", "5s"];
    fleet.retry("the lease is automatic", 1, &rule);
}

fn overview(fleet: &Asked, node: u64) -> Value {
    fleet.ask(node, "GET /v1/overview", "", support::wait::PATIENCE).map(|(_, body)| body).unwrap_or_default()
}

fn has_problem(fleet: &Asked, node: u64, kind: &str) -> bool {
    fleet.status(node).is_some_and(|status| status["problems"].to_string().contains(&format!("\"{kind}\"")))
}

/// A supervisor restarted a failing engine each second. The lease stayed, and the verdict was `healthy`.
#[cfg(feature = "all-tests")]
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
#[cfg(feature = "all-tests")]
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
    let shown = printed(&fleet.run(3, &["cluster"]));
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
    succeeded(&finish(&mut run_as(ringway(), root, 1, &["--shard", "0", "--", "true"])));
    fleet.wait("the cluster is healthy", |fleet| overview(fleet, 2)["verdict"]["state"] == "healthy");
    assert_eq!(overview(&fleet, 2)["engines"][0]["state"], "finished");
}

/// SIGTERM gave the last cut 5 s. The node exited with 0, and the next engine began without a finished commit.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_stops_when_a_majority_has_its_last_cut_and_otherwise_fails() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 3);
    fleet.stop(1);
    add_config(root, 1, "[transfer]\nserve_bytes_per_second = 1048576\n");
    fleet.start(1);
    let notes = "cp $RINGWAY_DIRECTORY/HEAD $ROOT/saw-$NODE; exec sleep 600";
    let _first = start(root, 1, "60", notes);
    fleet.wait("the engine runs", |_| text(root, "saw-1") == "0\n");
    let _second = start(root, 2, "60", notes);
    until_said(root, "does not have the writer lease");
    // Only a hand-over can move this lease in time.
    let rule = ["cluster", "lease", "writer", "--shard", "0", "--mode", "automatic", "--silence", "5m"];
    fleet.retry("the lease is automatic", 1, &rule);
    write(&fleet.segments(1), "large", &content(1, 9 << 20));
    replace_marker(&fleet, 1, "large\n");
    fleet.stop(1);
    fleet.wait("the standby has the commit", |_| text(root, "saw-2") == "large\n");

    fleet.kill(3);
    replace_marker(&fleet, 2, "alone\n");
    assert_eq!(fleet.end(2).code(), Some(1));
    assert!(fleet.log(2).contains("the last commits may be on this node only: shard 0"), "{}", fleet.log(2));
}

/// The stop waited for the slower engine first. The other shard's standby had written by then, which refused the wait.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_stops_hands_each_engine_over_as_soon_as_it_has_ended() {
    let Place { root, .. } = &Place::new();
    let mut fleet = Fleet::new(root, &loopback(3));
    let section = |shard| format!("[register.{shard}]\nmarkers = ['HEAD']\nexclude = ['*.tmp']\n");
    fleet.set_shards("2");
    fleet.add_to_all(&(section(0) + &section(1)));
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
#[cfg(feature = "all-tests")]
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
    replace_marker(&fleet, 1, "archived\n");
    fleet.retry("the commit is confirmed", 1, &["cuts", "wait", "HEAD"]);
    fleet.wait("node 3 has it", |fleet| text(&fleet.segments(3), "HEAD") == "archived\n");
}

/// A drain took the cluster's lease from a watcher for good.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_rolling_restart_loses_no_commit_and_ends_with_the_engine_and_the_watcher_at_work() {
    let Place { root, .. } = &Place::new();
    let mut fleet = Fleet::new(root, &loopback(3));
    fleet.set_shards("2");
    fleet.add_to_all("[register.0]\nmarkers = ['HEAD']\nexclude = ['*.tmp']\n");
    add_config(root, 3, "[register.1]\nquiet_seconds = 1\n");
    fleet.found();
    let rule = ["cluster", "lease", "writer", "--mode", "automatic", "--silence", "5s"];
    fleet.retry("the cluster has a lease", 1, &rule);
    automatic(&fleet);
    let mut runners = [1, 2].map(|node| start(root, node, "60", COUNTER));
    let watched = |node: u64| root.join(format!("node-{node}/shard-0001/segments"));
    for (round, drains) in [true, false].into_iter().enumerate() {
        for node in fleet.numbers() {
            let commits = text(root, "commits").len();
            fleet.wait("the engine commits", |_| text(root, "commits").len() > commits + 20);
            if drains {
                fleet.retry("the node is drained", node, &["drain"]);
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
            fleet.retry("it takes work", node, &["drain", "--undo"]);
            fleet.retry("all is well", node, &["cluster", "--check"]);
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
