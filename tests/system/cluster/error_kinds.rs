//! Tests that an error keeps its kind from the kernel to the answer of a node, and to a command's JSON and exit code.

use std::fs::File;
use std::process::Output;

use serde_json::{Value, json};

use crate::cluster::fleet::{Fleet, loopback};
use crate::cluster::stand_in::stand_in;
use crate::disk::Disk;
use crate::processes::Place;
use crate::s3::store::Store;
use support::binary::{errors, exited, ringway};

/// Name of a file, which is also the text of `ENOSPC`.
const FULL: &str = "No space left on device (os error 28)";

/// Checks the exit code of a command with `--output json`, and returns the document of its failure.
#[track_caller]
fn failure(output: &Output, code: i32) -> Value {
    exited(output, code);
    let told = errors(output);
    assert!(told.lines().any(|line| line.starts_with("ringway: ")), "{told}");
    serde_json::from_str(told.lines().last().unwrap_or_default()).expect("the last line is a document")
}

#[test]
fn the_full_disk_of_a_node_is_the_kind_and_the_code_of_the_command() {
    let place = Place::new();
    let Some(disk) = Disk::in_memory(&place.root.join("node-1"), 64 << 10, 10_000) else { return };
    let old = Store::found(1, "1");
    old.done(1, "PUT /lake", b"");
    old.put(1, "lake/table", 1, 7_000_000);
    let backups = old.fleet.root.join("backups").display().to_string();
    old.told(1, &format!("backup create {backups}"));
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(1)), "1");
    store.fleet.found();
    disk.fill_but(1);
    let mut restore = store.fleet.command(1);
    restore.args(["backup", "restore", &backups, "-o", "json", "--config"]).arg(store.fleet.config(1));
    assert_eq!(failure(&restore.output().expect("it runs"), 5)["kind"], "disk_full");
    store.fleet.kill(1);
}

#[test]
fn the_full_disk_of_a_command_has_its_error_number() {
    let full = File::options().write(true).open("/dev/full").expect("Linux has it");
    let output = ringway().args(["digest", "Cargo.toml", "-o", "json"]).stdout(full).output();
    let told = failure(&output.expect("it runs"), 5);
    assert_eq!((&told["kind"], &told["errno"]), (&json!("disk_full"), &json!(libc::ENOSPC)));
}

/// Regression test: the exit code came from a search of the message, so these commands ended with 5.
#[test]
fn the_name_of_a_file_is_no_full_disk() {
    let fleet = Fleet::founded(1);
    assert_eq!(failure(&fleet.run_json(1, &["fetch", FULL]), 1)["kind"], "not_found");
    let told = failure(&fleet.run_json(1, &["register", FULL]), 1);
    assert_eq!((&told["kind"], &told["errno"]), (&json!("not_found"), &json!(libc::ENOENT)));
    assert_eq!(failure(&fleet.run_json(1, &["delete", "--strict", "--yes", FULL]), 1)["kind"], "not_found");
    for command in [&["backup", "list"][..], &["doctor"]] {
        let output = ringway().args(command).args([FULL, "-o", "json"]).output();
        assert_eq!(failure(&output.expect("it runs"), 1)["kind"], "not_found", "{command:?}");
    }
    let told = failure(&ringway().args(["digest", FULL, "-o", "json"]).output().expect("it runs"), 1);
    assert_eq!((&told["kind"], &told["errno"]), (&json!("not_found"), &json!(libc::ENOENT)));
}

#[test]
fn a_refused_reload_has_the_kind_of_its_cause() {
    let fleet = Fleet::founded(1);
    fleet.add_to_all("no_value =\n");
    assert_eq!(failure(&fleet.run_json(1, &["reload"]), 3)["kind"], "config");
}

#[test]
fn only_an_answer_without_a_kind_is_read_as_a_text() {
    for (answer, code, kind) in [
        (json!({"version": 1, "error": FULL}), 5, "disk_full"),
        (json!({"version": 1, "error": "another text"}), 1, "conflict"),
        (json!({"version": 1, "error": "another text", "kind": "disk_full"}), 5, "disk_full"),
        (json!({"version": 1, "error": FULL, "kind": "not_found"}), 1, "not_found"),
        (json!({"version": 1, "error": FULL, "kind": "of_a_later_version"}), 1, "other"),
    ] {
        let body = answer.to_string();
        let node = stand_in(move |_, _| (409, body.clone()));
        let output = ringway().args(["status", "--endpoint", &node, "-o", "json"]).output();
        assert_eq!(failure(&output.expect("it runs"), code)["kind"], kind, "{answer}");
    }
}
