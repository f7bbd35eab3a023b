//! Runs the remedies of common problems in a shell, as the verdict of node 1 prints them.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::cluster::verdict::placed;
use crate::processes::{add_config, admin, edit_config, reconfigure};
use support::binary::{content, errors, json, ringway, write};
use support::wait::{PATIENCE, until_or_tell};

fn verdict(fleet: &Asked) -> String {
    String::from_utf8(fleet.run(1, &["cluster", "--check"]).stdout).expect("text")
}

/// Waits until the verdict has a command with this beginning, runs it, and returns it.
#[track_caller]
fn follow(fleet: &Asked, beginning: &str) -> String {
    let mut line = None;
    let is_printed = || {
        line = verdict(fleet).split('`').find(|part| part.starts_with(beginning)).map(str::to_owned);
        line.is_some()
    };
    until_or_tell(beginning, is_printed, || verdict(fleet));
    let (line, program) = (line.expect("the wait ends with one"), ringway());
    let folder = Path::new(program.get_program()).parent().expect("a folder");
    let mut shell = Command::new("bash");
    // A remedy is for a terminal, where a command that destroys data asks.
    let asks = ["ringway members remove", "ringway cluster replicas"].contains(&beginning);
    let answer = if asks { " --yes" } else { "" };
    shell.args(["-c", &format!("PATH=$0; {line}{answer}")]).arg(folder);
    shell
        .env("RINGWAY_ENDPOINT", admin(&fleet.root, 1))
        .env("RINGWAY_SECRET_FILE", fleet.root.join("secret"));
    let done = shell.output().expect("it runs");
    assert!(done.status.success(), "{line}: {}", errors(&done));
    line
}

#[track_caller]
fn ends_healthy(fleet: &Asked) {
    let is_healthy =
        || Some(verdict(fleet)).is_some_and(|text| text.starts_with("healthy") && !text.contains('`'));
    until_or_tell("the problem ends", is_healthy, || verdict(fleet));
}

/// Founds two nodes with two shards. Node 2 watches the directory of shard 1, which this returns.
fn watching() -> (Fleet, std::path::PathBuf) {
    let mut fleet = Fleet::temporary(2);
    fleet.set_shards("2");
    add_config(&fleet.root, 2, "[register.1]\nquiet_seconds = 1\n");
    fleet.found();
    let watched = fleet.root.join("node-2/shard-0001/segments");
    (fleet, watched)
}

#[test]
fn the_remedy_for_a_refused_configuration_works() {
    let fleet = placed(1, 1, 1);
    reconfigure(&fleet.root, 1, |sound| format!("no such line\n{sound}"));
    assert!(!fleet.run(1, &["reload"]).status.success());
    edit_config(&fleet.root, 1, "no such line\n", "");
    follow(&fleet, "ringway reload");
    ends_healthy(&fleet);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_remedy_lowers_the_number_of_copies_to_that_of_the_nodes() {
    let fleet = placed(1, 1, 1);
    fleet.retry_line(1, "cluster replicas 7 --yes");
    follow(&fleet, "ringway cluster replicas");
    ends_healthy(&fleet);
}

/// The remedy lacked `--to`, and passed the lease between the other nodes.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_remedy_hands_the_lease_to_the_node_that_watches() {
    let (fleet, watched) = watching();
    for (name, of_shard) in [("first", ""), ("second", " --shard 1")] {
        fleet.retry_line(1, &format!("cluster lease writer --mode manual{of_shard}"));
        fleet.retry_line(1, &format!("cluster hand-over writer --to 1{of_shard}"));
        write(&watched, name, b"new");
        let line = follow(&fleet, "ringway cluster hand-over");
        assert_eq!(line, format!("ringway cluster hand-over writer{of_shard} --to 2"));
        fleet.wait("the file is copied", |_| {
            fleet.root.join("node-1/shard-0001/segments").join(name).exists()
        });
        ends_healthy(&fleet);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_remedies_for_another_node_ask_that_node_and_quote_their_paths() {
    let (fleet, watched) = watching();
    let copies = fleet.root.join("node-1/shard-0001/segments");
    for name in ["it's a $(name)", "-a`b c"] {
        write(&copies, name, b"first");
        fleet.register_in(1, 1, name, "all", PATIENCE).expect("copied");
        write(&fleet.root, "other", b"other bytes");
        fs::rename(fleet.root.join("other"), watched.join(name)).expect("moved");
        follow(&fleet, "ringway repair");
        let is_updated = |segment: &Value| segment["path"] == name && segment["bytes"] == 11;
        let listed = json(&fleet.run(2, &["segments", "--shard", "1", "-o", "json"]));
        assert!(listed["segments"].as_array().expect("a list").iter().any(is_updated), "{listed}");
        ends_healthy(&fleet);
    }

    let names = Vec::from_iter((0..30).map(|number| format!("file-{number}")));
    names.iter().for_each(|name| write(&watched, name, &content(2, 100_000)));
    fleet.wait("the files are copied", |_| names.iter().all(|name| copies.join(name).exists()));
    fleet.while_frozen(2, || {
        names.iter().for_each(|name| fs::remove_file(watched.join(name)).expect("there"))
    });
    follow(&fleet, "ringway deletions discard");
    fleet.wait("the files are back", |_| names.iter().all(|name| watched.join(name).exists()));
    ends_healthy(&fleet);

    fleet.retry_line(1, "cluster plan --node 2 --drained true");
    follow(&fleet, "ringway drain");
    ends_healthy(&fleet);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_remedy_removes_a_member_that_is_gone() {
    let mut fleet = placed(3, 1, 3);
    fleet.retry_line(1, "cluster replicas all");
    fleet.kill(3);
    follow(&fleet, "ringway members remove");
    ends_healthy(&fleet);
}
