//! Compares the JSON output of the commands with docs/reference/http.md, in both directions.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use support::binary::{
    Running, copy_tree, errors, exited, json, pull, ringway, run, secret, serve, utf8, write,
};
use support::page::{fields, table};
use support::wait::until_some;

use crate::processes::{ROOMY_TRASH, reconfigure};

/// Compares a document with the rows of a table whose first cell is `name`. An empty list does not show the fields of
/// its items, so it matches all of their rows.
#[track_caller]
pub fn as_told(heading: &str, name: &str, mut document: Value) {
    let object = document.as_object_mut().expect("a document");
    assert_eq!(object.remove("version"), Some(1.into()), "{name}");
    let rows = table(heading).into_iter().filter(|row| row[0] == name);
    let mut rows: BTreeMap<String, String> = rows.map(|row| (row[1].clone(), row[2].clone())).collect();
    for line in fields(&document) {
        let (field, kind) = line.split_once(" | ").expect("a field and its type");
        if kind == "empty" {
            let before = rows.len();
            rows.retain(|row, _| !row.starts_with(&format!("{field}[]")));
            assert!(rows.len() < before, "{name}: the list {field} is not on the page");
            continue;
        }
        let told = rows.remove(field).unwrap_or_else(|| panic!("{name}: {field} is not on the page"));
        let is_told = told.split(" or ").any(|one| one == kind);
        assert!(is_told, "{name}: {field} is {kind}, and the page says {told}");
    }
    assert!(rows.is_empty(), "{name} does not print {rows:?}");
}

/// Runs a command with JSON output and returns its document.
#[track_caller]
fn told(args: &[&str]) -> Value {
    let output = run(&[args, &["-o", "json", "-q"]].concat());
    assert!(output.status.success(), "{args:?}: {}", errors(&output));
    json(&output)
}

#[test]
fn commands_without_a_node_print_what_the_page_says() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, dest) = (dir.path().join("source"), dir.path().join("dest"));
    write(&source, "file", b"content");
    as_told("Command output", "digest", told(&["digest", utf8(&source)]));
    as_told("Command output", "doctor", told(&["doctor", utf8(dir.path())]));
    let made = dir.path().join("init");
    let init = ["config", "init", utf8(&made), "--member", "127.0.0.1:7400"];
    as_told("Command output", "config init", told(&init));
    as_told("Command output", "secret new", told(&["secret", "new", utf8(&dir.path().join("made"))]));
    let secret = secret(dir.path(), "secret");
    as_told("Command output", "token", told(&["token", "--secret-file", utf8(&secret)]));
    as_told("Command output", "certs", told(&["certs", utf8(&dir.path().join("certs")), "--node", "1"]));
    let (server, address) = serve(&source, &secret, &dir.path().join("cache"));
    let pulled = |more: &[&str]| json(&pull(address, &dest, &secret, more).output().expect("it runs"));
    let mut plan = pulled(&["-q", "--dry-run", "--delete", "--archive"])["plan"].take();
    let mut done = pulled(&["-q"]);
    plan["update"] = pulled(&["-q", "--dry-run", "--archive"])["plan"]["update"].take();
    done["plan"] = plan;
    as_told("Command output", "pull", done);
    drop(server);
    let mut command = ringway();
    command.args(["serve", utf8(&source), "--listen", "127.0.0.1:0", "-o", "json", "-q", "--secret-file"]);
    let line = Running::start(command_with(command, &secret)).first_line();
    as_told("Command output", "serve", serde_json::from_str(&line).expect("a document"));
}

fn command_with(mut command: Command, secret: &Path) -> Command {
    command.arg(secret).env("XDG_CACHE_HOME", secret.parent().expect("a folder"));
    command
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_commands_of_a_cluster_print_what_the_page_says() {
    let dir = tempfile::tempdir().expect("a directory");
    let (root, import) = (dir.path().join("root"), dir.path().join("import"));
    write(&import, "a", b"content");
    let up = ["up", "--nodes", "1", "--shards", "1", "--exit-when-synced", "--root", utf8(&root), "--import"];
    as_told("Command output", "up", told(&[&up[..], &[utf8(&import)]].concat()));
    let (node, secret) = (root.join("node-1"), root.join("secret"));
    let config = node.join("node.toml");
    reconfigure(&root, 1, |text| format!("{ROOMY_TRASH}{text}"));
    as_told("Command output", "config check", told(&["config", "check", "--config", utf8(&config)]));

    let mut command = ringway();
    command.args(["node", "-o", "json", "-q", "--config", utf8(&config)]);
    let mut running = Running::start(command);
    let ready: Value = serde_json::from_str(&running.first_line()).expect("a document");
    as_told("Command output", "node", ready.clone());
    let admin = ready["admin"].as_str().expect("an address");
    let ask = |command: &[&str], more: &[&str]| told(&[command, &["--endpoint", admin], more].concat());
    let change = ["--secret-file", utf8(&secret)];
    as_told("Answers", "GET /v1/segments", page_of(ask(&["segments"], &change)));
    write(&node.join("shard-0000/segments"), "b", b"new");
    as_told("Answers", "POST /v1/change", ask(&["register", "b"], &change));
    as_told("Answers", "POST /v1/change", ask(&["delete", "--yes", "b"], &change));
    as_told("Command output", "trash restore", ask(&["trash", "restore", "b"], &change));
    as_told("Command output", "trash list", ask(&["trash", "list"], &change));
    as_told("Command output", "trash empty", ask(&["trash", "empty", "--yes"], &change));
    as_told("Command output", "sync", ask(&["sync"], &change));
    as_told("Command output", "scrub", ask(&["scrub"], &change));
    let backups = dir.path().join("backups");
    let support = dir.path().join("support");
    as_told("Command output", "support", ask(&["support", utf8(&support)], &change));
    as_told("Command output", "drain", ask(&["drain", "--undo"], &change));
    as_told("Command output", "backup create", ask(&["backup", "create", utf8(&backups)], &change));
    as_told("Command output", "backup list", told(&["backup", "list", utf8(&backups)]));
    as_told("Command output", "backup check", told(&["backup", "check", utf8(&backups)]));
    let restored = dir.path().join("restored");
    let restore = ["backup", "restore", utf8(&backups), "--to", utf8(&restored)];
    as_told("Command output", "backup restore", told(&restore));
    as_told("Command output", "reload", ask(&["reload"], &change));
    // Only a leader knows how a member catches up, and the cluster's group may still have no leader.
    let leads = |status: &Value| {
        let groups = status["groups"].as_array().expect("a list");
        groups.iter().all(|group| group["role"] == "leader")
    };
    let status = until_some("the node leads", || Some(ask(&["status"], &change)).filter(leads));
    let members = ask(&["members"], &change);
    assert_eq!(fields(&members["members"]), fields(&status["members"]));
    assert!(running.end(libc::SIGTERM).success());

    let copy = dir.path().join("copy");
    copy_tree(&node, &copy);
    let moved = fs::read_to_string(&config).expect("readable").replace(utf8(&node), utf8(&copy));
    fs::write(copy.join("node.toml"), moved).expect("written");
    let copy = copy.join("node.toml");
    as_told("Command output", "adopt", told(&["adopt", "--node", "1", "--config", utf8(&copy)]));
    as_told("Command output", "rejoin", told(&["rejoin", "--shard", "0", "--config", utf8(&config)]));
    write(&node.join("shard-0000/segments"), "a", b"damaged");
    let output = run(&["verify", "--root", utf8(&root), "-o", "json", "-q"]);
    exited(&output, 1);
    as_told("Command output", "verify", json(&output));
}

/// `ringway segments` joins all pages, so its output has no next page.
fn page_of(mut all: Value) -> Value {
    all["next"] = Value::Null;
    all
}
