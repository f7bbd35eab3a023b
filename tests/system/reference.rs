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

/// Adds the fields in the rows of a table, each with its type. A type that has a table of its own adds its fields too.
fn add_fields(prefix: &str, rows: impl IntoIterator<Item = Vec<String>>, all: &mut BTreeMap<String, String>) {
    for row in rows {
        let path = format!("{prefix}{}", row[0]);
        let name = row[1].trim_end_matches(", optional").trim_end_matches(" or null");
        if name.starts_with(char::is_uppercase) {
            add_fields(&format!("{path}."), table(name), all);
            all.insert(path, row[1].replacen(name, "object", 1));
        } else {
            all.insert(path, row[1].clone());
        }
    }
}

/// Returns the fields that the page lists for a command, each with its type.
fn fields_on_the_page(command: &str) -> BTreeMap<String, String> {
    let rows = |heading| table(heading).into_iter().filter(|row| row[0] == command);
    let mut all = BTreeMap::new();
    add_fields("", rows("Command output").flat_map(|row| table(&row[1])), &mut all);
    add_fields("", rows("Fields of commands").map(|row| row[1..].to_vec()), &mut all);
    all
}

/// Returns whether a path is that of a field, or of something in it.
fn is_within(path: &str, field: &str) -> bool {
    let rest = path.strip_prefix(field.trim_end_matches("[]"));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// Compares the document of a command with the page. An empty list, null and an absent field do not show the fields in
/// them, so they match all of these.
#[track_caller]
pub fn as_told(command: &str, mut document: Value) {
    let object = document.as_object_mut().expect("a document");
    assert_eq!(object.remove("version"), Some(1.into()), "{command}");
    let told = fields_on_the_page(command);
    let printed = fields(&document);
    let printed = Vec::from_iter(printed.iter().map(|line| line.split_once(" | ").expect("a type")));
    for (field, kind) in &printed {
        let listed = format!("{field}[]");
        let is_told = match *kind {
            "empty" => told.keys().any(|path| path.starts_with(&listed)),
            "null" => told.get(*field).or(told.get(&listed)).is_some_and(|one| one.ends_with(" or null")),
            kind => told.get(*field).is_some_and(|one| one.starts_with(kind)),
        };
        assert!(is_told, "{command}: {field} is {kind}, and the page says {:?}", told.get(*field));
    }
    let is_printed = |field: &str| printed.iter().any(|(path, _)| is_within(path, field));
    let absent = told.iter().filter(|(field, kind)| kind.ends_with("optional") && !is_printed(field));
    let blank = printed.iter().filter(|(_, kind)| ["empty", "null"].contains(kind));
    let hiding =
        Vec::from_iter(absent.map(|(field, _)| field.as_str()).chain(blank.map(|(field, _)| *field)));
    let is_missing = |path: &&String| !is_printed(path) && !hiding.iter().any(|field| is_within(path, field));
    let missing = Vec::from_iter(told.keys().filter(is_missing));
    assert!(missing.is_empty(), "{command} does not print {missing:?}");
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
    as_told("digest", told(&["digest", utf8(&source)]));
    as_told("doctor", told(&["doctor", utf8(dir.path())]));
    let made = dir.path().join("init");
    let init = ["config", "init", utf8(&made), "--member", "127.0.0.1:7400"];
    as_told("config init", told(&init));
    as_told("secret new", told(&["secret", "new", utf8(&dir.path().join("made"))]));
    let secret = secret(dir.path(), "secret");
    as_told("token", told(&["token", "--secret-file", utf8(&secret)]));
    as_told("certs", told(&["certs", utf8(&dir.path().join("certs")), "--node", "1"]));
    let (server, address) = serve(&source, &secret, &dir.path().join("cache"));
    let pulled = |more: &[&str]| json(&pull(address, &dest, &secret, more).output().expect("it runs"));
    let mut plan = pulled(&["-q", "--dry-run", "--delete", "--archive"])["plan"].take();
    let mut done = pulled(&["-q"]);
    plan["update"] = pulled(&["-q", "--dry-run", "--archive"])["plan"]["update"].take();
    done["plan"] = plan;
    as_told("pull", done);
    drop(server);
    let mut command = ringway();
    command.args(["serve", utf8(&source), "--listen", "127.0.0.1:0", "-o", "json", "-q", "--secret-file"]);
    let line = Running::start(command_with(command, &secret)).first_line();
    as_told("serve", serde_json::from_str(&line).expect("a document"));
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
    as_told("up", told(&[&up[..], &[utf8(&import)]].concat()));
    let (node, secret) = (root.join("node-1"), root.join("secret"));
    let config = node.join("node.toml");
    reconfigure(&root, 1, |text| format!("{ROOMY_TRASH}{text}"));
    as_told("config check", told(&["config", "check", "--config", utf8(&config)]));

    let mut command = ringway();
    command.args(["node", "-o", "json", "-q", "--config", utf8(&config)]);
    let mut running = Running::start(command);
    let ready: Value = serde_json::from_str(&running.first_line()).expect("a document");
    as_told("node", ready.clone());
    let admin = ready["admin"].as_str().expect("an address");
    let ask = |command: &[&str], more: &[&str]| told(&[command, &["--endpoint", admin], more].concat());
    let change = ["--secret-file", utf8(&secret)];
    as_told("segments", page_of(ask(&["segments"], &change)));
    write(&node.join("shard-0000/segments"), "b", b"new");
    as_told("register", ask(&["register", "b"], &change));
    as_told("delete", ask(&["delete", "--yes", "b"], &change));
    as_told("trash restore", ask(&["trash", "restore", "b"], &change));
    as_told("trash list", ask(&["trash", "list"], &change));
    as_told("trash empty", ask(&["trash", "empty", "--yes"], &change));
    as_told("sync", ask(&["sync"], &change));
    as_told("scrub", ask(&["scrub"], &change));
    let backups = dir.path().join("backups");
    let support = dir.path().join("support");
    as_told("support", ask(&["support", utf8(&support)], &change));
    as_told("drain", ask(&["drain", "--undo"], &change));
    as_told("backup create", ask(&["backup", "create", utf8(&backups)], &change));
    as_told("backup list", told(&["backup", "list", utf8(&backups)]));
    as_told("backup check", told(&["backup", "check", utf8(&backups)]));
    let restored = dir.path().join("restored");
    let restore = ["backup", "restore", utf8(&backups), "--to", utf8(&restored)];
    as_told("backup restore", told(&restore));
    as_told("reload", ask(&["reload"], &change));
    // Only a leader knows how a member catches up, and the cluster's group may still have no leader.
    let leads = |status: &Value| {
        let groups = status["groups"].as_array().expect("a list");
        groups.iter().all(|group| group["role"] == "leader")
    };
    let status = until_some("the node leads", || Some(ask(&["status"], &change)).filter(leads));
    let members = ask(&["members"], &change);
    assert_eq!(fields(&members["members"]), fields(&status["members"]));
    as_told("status", status);
    as_told("members", members);
    as_told("cluster", ask(&["cluster"], &change));
    assert!(running.end(libc::SIGTERM).success());

    let copy = dir.path().join("copy");
    copy_tree(&node, &copy);
    let moved = fs::read_to_string(&config).expect("readable").replace(utf8(&node), utf8(&copy));
    fs::write(copy.join("node.toml"), moved).expect("written");
    let copy = copy.join("node.toml");
    as_told("adopt", told(&["adopt", "--node", "1", "--config", utf8(&copy)]));
    as_told("rejoin", told(&["rejoin", "--shard", "0", "--config", utf8(&config)]));
    write(&node.join("shard-0000/segments"), "a", b"damaged");
    let output = run(&["verify", "--root", utf8(&root), "-o", "json", "-q"]);
    exited(&output, 1);
    as_told("verify", json(&output));
}

/// `ringway segments` joins all pages, so its output has no next page.
fn page_of(mut all: Value) -> Value {
    all["next"] = Value::Null;
    all
}
