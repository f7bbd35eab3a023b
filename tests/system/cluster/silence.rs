//! Tests that commands end if their node is frozen, or if their time limit has passed.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crate::cluster::stand_in::stand_in;
use support::binary::{errors, refused, ringway, secret, succeeded};
use support::wait::NEVER;

/// Commands with a time limit, each up to the value of its flag.
const LIMITED: [&str; 16] = [
    "status --check --timeout",
    "cluster --check --timeout",
    "cluster shards --timeout",
    "members --timeout",
    "segments --timeout",
    "support limited --timeout",
    "register a --timeout",
    "delete a --timeout",
    "compact --job j --source a --timeout",
    "repair --restore a --timeout",
    "cuts wait --timeout",
    "deletions confirm --timeout",
    "sync --within",
    "scrub --within",
    "members remove --node 2 --within",
    "members add --node 2 --address 127.0.0.1:1 --within",
];

fn start(dir: &Path, endpoint: &str, line: &str) -> Child {
    let mut command = ringway();
    command.args(line.split(' ')).current_dir(dir).env("RINGWAY_ENDPOINT", endpoint);
    command.env("RINGWAY_SECRET_FILE", "secret").stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(Stdio::piped()).spawn().expect("it starts")
}

/// Returns the address of a node that answers only `/readyz`, or nothing at all, and the other paths that it was asked.
fn stuck(is_alive: bool) -> (String, Arc<Mutex<Vec<String>>>) {
    let asked = Arc::<Mutex<Vec<String>>>::default();
    let noted = Arc::clone(&asked);
    let address = stand_in(move |path, _| {
        if path != "/readyz" {
            noted.lock().expect("sound").push(path.to_owned());
        }
        if path != "/readyz" || !is_alive {
            thread::sleep(NEVER);
        }
        (200, "{}".to_owned())
    });
    (address, asked)
}

/// Each request waited a minute for a frozen node, whatever limit the command had.
#[test]
fn a_time_limit_ends_the_whole_command_whether_its_node_is_frozen_or_busy() {
    let dir = tempfile::tempdir().expect("a directory");
    secret(dir.path(), "secret");
    let lines =
        LIMITED.map(|line| format!("{line} 500ms")).into_iter().chain(["drain --within 1".to_owned()]);
    let (frozen, busy) = (stuck(false).0, stuck(true).0);
    let mut all: Vec<_> = lines.map(|line| (start(dir.path(), &frozen, &line), "no answer for")).collect();
    for line in ["status --timeout 1", "register a --timeout 1", "members remove --node 2 --within 1"] {
        all.push((start(dir.path(), &busy, line), "the time limit of 1s has passed"));
    }
    // No process ever writes to this pipe.
    let made = Command::new("mkfifo").args(["-m", "600", "pipe"]).current_dir(&dir).status();
    assert!(made.expect("it runs").success());
    all.push((start(dir.path(), &busy, "status --secret-file pipe --timeout 0.1"), "limit of 100ms"));
    for (command, words) in all {
        let output = command.wait_with_output().expect("it ends");
        // On a busy machine, the limit may pass before the request is sent.
        refused(&output, 6, if errors(&output).contains("the time limit of") { "" } else { words });
        assert!(!errors(&output).contains("for 8s"), "{}", errors(&output));
    }
}

/// A command waited a minute for a frozen node, and some did so for each of five attempts.
#[test]
fn without_a_limit_a_frozen_node_is_asked_once_and_a_busy_node_is_waited_for() {
    let dir = tempfile::tempdir().expect("a directory");
    secret(dir.path(), "secret");
    let slow = stand_in(|path, _| {
        thread::sleep(Duration::from_secs(if path == "/readyz" { 0 } else { 9 }));
        let level = r#"{"level": 20, "supported": 20, "held_back_by": []}"#;
        (200, format!(r#"{{"members": [], "heard": [], "level": {level}}}"#))
    });
    let patient = start(dir.path(), &slow, "members");
    let lines = [
        "status",
        "support collected",
        "fetch a",
        "register a",
        "drain",
        "trash empty",
        "backup create backups",
        "cluster leave",
        "cluster lease writer --mode off",
    ];
    let all = lines.map(|line| {
        let (address, asked) = stuck(false);
        (start(dir.path(), &address, line), address, asked)
    });
    for (command, address, asked) in all {
        refused(&command.wait_with_output().expect("it ends"), 6, &format!("{address}: no answer for 8s"));
        let asked = asked.lock().expect("sound");
        assert_eq!(asked.len(), 1, "{asked:?}");
    }
    succeeded(&patient.wait_with_output().expect("it ends"));
}
