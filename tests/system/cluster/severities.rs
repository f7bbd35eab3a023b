//! Tests the severities of problems, `--check-at`, and that the verdict shows each cause once.

use std::fs;

use ringway::status::{Problem, ProblemKind, Severity};
use serde_json::{Value, json};

use crate::cluster::asked::Asked;
use crate::cluster::fleet::{Fleet, loopback};
use crate::cluster::verdict::{Mixed, overview, placed};
use crate::disk::Disk;
use crate::processes::{Place, edit_config};
use support::binary::{json, run};
use support::wait::{until, until_or_tell};

/// Flags of the checks, in the order of `codes`.
const CHECKS: [&str; 4] = ["--check", "--check-at=notice", "--check-at=degraded", "--check-at=critical"];

fn codes(command: &str, node: &[&str]) -> [i32; 4] {
    CHECKS.map(|flag| run(&[&[command, flag], node].concat()).status.code().expect("it exits"))
}

/// Returns each cause as its severity, its kind, and the kinds of its consequences.
fn causes(overview: &Value) -> Vec<String> {
    let line = |one: &Value| {
        let kinds =
            one["consequences"].as_array().expect("a list").iter().map(|one| format!(" {}", one["kind"]));
        format!("{} {}:{}", one["cause"]["severity"], one["cause"]["kind"], String::from_iter(kinds))
            .replace('"', "")
    };
    overview["verdict"]["causes"].as_array().expect("a list").iter().map(line).collect()
}

/// Waits until the verdict of node 1 has only one cause, with these words in its line. Returns the overview.
#[track_caller]
fn one_cause(fleet: &Asked, words: &[&str]) -> Value {
    let mut seen = Value::Null;
    let is_one = || {
        seen = overview(fleet, 1);
        matches!(&causes(&seen)[..], [line] if words.iter().all(|word| line.contains(word)))
    };
    until_or_tell(&format!("one cause has {words:?}"), is_one, || overview(fleet, 1)["verdict"].to_string());
    seen
}

#[test]
fn the_severity_of_a_members_problem_reaches_the_verdict_and_the_checks() {
    let mixed = Mixed::start();
    let reporter = mixed.embedded.problem_reporter();
    let seen = || json(&mixed.run(&["cluster", "--check", "-o", "json"]));
    mixed.answer_figures(|| json!({}));
    until("the cluster is healthy", || {
        run(&["cluster", "--check", "--endpoint", &mixed.admin]).status.success()
    });
    let cases = [
        (ProblemKind::Other, Severity::Notice, "degraded", [8, 8, 0, 0]),
        (ProblemKind::Other, Severity::Degraded, "degraded", [8, 8, 8, 0]),
        (ProblemKind::Other, Severity::Critical, "critical", [8, 8, 8, 8]),
        (ProblemKind::CertificateEnds, Severity::Notice, "healthy", [0, 8, 0, 0]),
        (ProblemKind::CertificateEnds, Severity::Degraded, "degraded", [8, 8, 8, 0]),
    ];
    for (kind, severity, state, expected) in cases {
        // The verdict once took these words for a mere reminder.
        reporter.set([Problem::new(kind, "it ends in 9 days", "").with_severity(severity)]);
        let is_judged = || {
            let verdict = seen()["verdict"].take();
            verdict["state"] == state && verdict["severity"] == severity.name()
        };
        until_or_tell(&format!("{kind} {severity}"), is_judged, || seen()["verdict"].to_string());
        until(&format!("{kind} {severity}: {expected:?}"), || {
            codes("cluster", &["--endpoint", &mixed.admin]) == expected
        });
    }
}

#[test]
fn a_status_is_checked_by_severity_and_finds_its_node_by_the_configuration() {
    let fleet = placed(1, 1, 1);
    let (file, endpoint) = (fleet.config(1), crate::processes::admin(&fleet.root, 1));
    let node = ["--endpoint", &endpoint, "--secret-file", support::binary::utf8(&fleet.secret)];
    assert_eq!(codes("status", &node), [0; 4]);
    let sound = fs::read_to_string(&file).expect("there");
    fs::write(&file, format!("admin_read_token = true\n{sound}")).expect("written");
    assert!(fleet.run(1, &["reload"]).status.success());
    assert_eq!(run(&["status", "--endpoint", &endpoint]).status.code(), Some(4));
    assert_eq!(json(&run(&["status", "-o", "json", "--config", file.to_str().expect("utf-8")]))["node"], 1);
    let restart = sound.replace("slab_buffers = 16", "slab_buffers = 32");
    for (text, expected) in [(restart, [0, 8, 0, 0]), (format!("no such line\n{sound}"), [0, 8, 8, 0])] {
        fs::write(&file, text).expect("written");
        let _may_fail = fleet.run(1, &["reload"]);
        assert_eq!(codes("status", &node), expected);
    }
}

/// One event filled six boxes, and the first two suggested to remove the members.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_two_of_five_nodes_that_are_down_are_one_cause_whose_remedy_is_to_start_them() {
    let mut fleet = placed(5, 4, 3);
    let of_shard = |shard: &Value| {
        let nodes =
            shard["copies"].as_array().expect("a list").iter().filter_map(|copy| copy["node"].as_u64());
        Vec::from_iter(nodes.filter(|node| *node != 1).take(2))
    };
    let lost = of_shard(&overview(&fleet, 1)["shards"][0]);
    lost.iter().for_each(|node| fleet.kill(*node));
    fleet.wait("the nodes tell it", |fleet| {
        overview(fleet, 1)["verdict"]["problems"].to_string().contains("ringway cluster recover --shard")
    });
    let seen = one_cause(&fleet, &["critical member_lost: no_leader"]);
    let cause = &seen["verdict"]["causes"][0]["cause"];
    assert_eq!(cause["message"], format!("nodes {}, {} do not answer", lost[0], lost[1]));
    assert_eq!(cause["remedy"], "start them, or check the network");
    assert!(!seen["verdict"].to_string().contains("--shard N"), "{}", seen["verdict"]);
    assert!(!seen["verdict"].to_string().contains("--config FILE"), "{}", seen["verdict"]);
    lost.iter().for_each(|node| fleet.start(*node));
    fleet.wait("the remedy works", |fleet| causes(&overview(fleet, 1)).is_empty());
}

/// The shards of a writer with a full disk took no write, and the node and its copies were green. A node noticed a disk
/// that another program had filled only at its next put or fetch.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_full_disk_is_one_cause_and_critical_while_its_node_is_the_writer() {
    let place = Place::new();
    let Some(disk) = Disk::mount(&place.root.join("small"), 96) else { return };
    let mut fleet = Fleet::new(&place.root, &loopback(3));
    edit_config(&place.root, 3, "root = \".\"", "root = \"../small/root\"");
    fleet.found();
    fleet.retry_line(1, "cluster lease writer --mode manual");
    fleet.retry_line(1, "cluster hand-over writer --to 1");
    disk.fill_but(1);
    let seen = one_cause(&fleet, &["degraded disk_full:"]);
    assert_eq!(seen["verdict"]["causes"][0]["cause"]["message"], "the disk of node 3 is full");
    assert_eq!([&seen["nodes"][2]["is_full"], &seen["shards"][0]["copies"][2]["is_full"]], [true, true]);
    assert_eq!([&seen["nodes"][1]["is_full"], &seen["shards"][0]["is_full"]], [false, false]);
    assert!(fleet.run(3, &["status", "--check-at=critical"]).status.success());

    fleet.retry_line(1, "cluster hand-over writer --to 3");
    let seen = one_cause(&fleet, &["critical disk_full: shard_full"]);
    assert!(seen["verdict"]["state"] == "critical" && seen["shards"][0]["is_full"] == true);
    fleet.wait("the writer says so itself", |fleet| {
        fleet.run(3, &["status", "--check-at=critical"]).status.code() == Some(8)
    });
    assert!(String::from_utf8_lossy(&fleet.run(1, &["cluster"]).stdout).contains("  disk full  "));
    disk.make_room();
    fleet.retry_line(1, "cluster --check");
}
