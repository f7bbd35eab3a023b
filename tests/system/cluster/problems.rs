//! Tests that a node's problems are the same in its status, in the cluster's table, in the metrics and in the log.

use std::fs;

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::processes::{admin, edit_config, reconfigure};
use support::binary::{json, refused, run};
use support::http::request;

/// Returns the kind and the node of each problem in a list.
fn kinds(problems: &serde_json::Value) -> Vec<String> {
    let one =
        |problem: &serde_json::Value| format!("{} {}", problem["kind"], problem["node"]).replace('"', "");
    problems.as_array().into_iter().flatten().map(one).collect()
}

fn own_kinds(fleet: &Asked, number: u64) -> Vec<String> {
    fleet.status(number).map_or_else(|| vec!["no answer".to_owned()], |status| kinds(&status["problems"]))
}

fn text(fleet: &Fleet, args: &[&str]) -> String {
    String::from_utf8(fleet.run(1, args).stdout).expect("text")
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_lost_member_is_one_problem_in_every_place_until_it_returns() {
    let mut fleet = Fleet::founded(3);
    let lost = ["member_lost 3"];
    let sample = |count: u32| format!("ringway_problems{{kind=\"member_lost\"}} {count}\n");
    let endpoint = admin(&fleet.root, 1);
    let metrics = || request(&endpoint, "GET /metrics").text();
    let is_on = |fleet: &Asked, number: usize, expected: &[&str]| {
        let report = json(&fleet.run(1, &["cluster", "-o", "json"]));
        let member = &report["members"][number - 1];
        member["tells_problems"] == true && kinds(&member["problems"]) == expected
    };
    fleet.wait("every member tells that it has no problem", |fleet| {
        (1..=3).all(|number| is_on(fleet, number, &[]))
    });
    let told = |fleet: &Asked, words: &str| {
        fleet.log(1).lines().filter(|line| line.contains("WARN") && line.contains(words)).count()
    };
    let (began, ended) = ("problem: node 3: a member does not answer", "problem ended: node 3: a member");
    let before = told(&fleet, began);

    fleet.kill(3);
    fleet.wait("both others name it", |fleet| own_kinds(fleet, 1) == lost && is_on(fleet, 2, &lost));
    assert!(text(&fleet, &["status"]).contains(&format!("\n{began}; start it")));
    assert!(text(&fleet, &["cluster"]).contains("\nproblem: node 3 does not answer; start it"));
    assert!(metrics().contains(&sample(1)));
    fleet.wait("the problem has an age", |fleet| {
        fleet.status(1).is_some_and(|status| status["problems"][0]["seconds"].as_u64() >= Some(2))
    });
    assert_eq!(told(&fleet, began), before + 1, "{}", fleet.log(1));

    fleet.kill(2);
    fleet.wait("a second failure adds its problems", |fleet| {
        own_kinds(fleet, 1).iter().filter(|kind| *kind == "no_leader null").count() >= 2
            && own_kinds(fleet, 1).contains(&"member_lost 2".to_owned())
    });
    fleet.start(2);
    fleet.start(3);
    fleet.wait("all problems have ended", |fleet| {
        own_kinds(fleet, 1).is_empty() && told(fleet, ended) > before
    });
    assert!(metrics().contains(&sample(0)));
}

#[test]
fn a_configuration_that_is_not_in_force_is_a_problem_until_it_is() {
    let fleet = Fleet::founded(1);
    reconfigure(&fleet.root, 1, |sound| format!("no such line\n{sound}"));
    fleet.signal(1, libc::SIGHUP);
    fleet.wait("the node names the file", |fleet| own_kinds(fleet, 1) == ["config_not_in_force null"]);
    let status = text(&fleet, &["status"]);
    let lines: Vec<_> = status.lines().filter(|line| line.contains("node.toml")).collect();
    assert!(lines.len() == 1 && lines[0].ends_with("run `ringway reload`"), "{status}");
    edit_config(&fleet.root, 1, "no such line\n", "");
    assert!(fleet.run(1, &["reload"]).status.success());
    assert_eq!(own_kinds(&fleet, 1), [""; 0]);
}

/// `fetch` once emptied its target before it asked the node.
#[test]
fn a_fetch_that_gets_no_byte_leaves_its_target_as_it_was() {
    let fleet = Fleet::founded(1);
    let target = fleet.root.join("precious");
    fs::write(&target, "precious").expect("written");
    let fetched = fleet.run(1, &["fetch", "unknown", "--to", target.to_str().expect("utf-8")]);
    assert_eq!((fetched.status.code(), fs::read(&target).expect("there")), (Some(1), b"precious".to_vec()));
}

/// A node that was removed while it was down took the others for lost, and advised a recovery of the cluster.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_was_removed_while_it_was_down_says_so() {
    let mut fleet = Fleet::founded(3);
    fleet.stop(3);
    fleet.retry("node 3 is removed", 1, &["members", "remove", "--node", "3", "--yes"]);
    fleet.start(3);
    fleet.wait("it says only that", |fleet| own_kinds(fleet, 3) == ["not_a_member null"]);
}

/// These commands exited with 2, so a script could not tell an absent file from a mistyped flag.
#[test]
fn a_thing_that_does_not_exist_is_named_and_is_no_wrong_usage() {
    let fleet = Fleet::founded(1);
    for (line, named) in [
        ("fetch absent", "absent"),
        ("scrub absent", "absent"),
        ("repair --restore absent", "absent"),
        ("cluster remove-growing --yes absent", "absent"),
        ("cluster accept-loss absent", "absent"),
        ("segments --shard 7", "shard 7"),
        ("cluster recover --shard 7", "shard 7"),
        ("sync --shard 0 --to 9", "node 9"),
    ] {
        refused(&fleet.run(1, &Vec::from_iter(line.split(' '))), 1, named);
    }
    let [backups, to] = ["backups", "to"].map(|name| fleet.root.join(name).display().to_string());
    fleet.told(1, &["backup", "create", &backups]);
    for flag in ["--backup", "--path"] {
        let restored = run(&["backup", "restore", &backups, "--to", &to, flag, "absent"]);
        refused(&restored, 1, "absent");
    }
}
