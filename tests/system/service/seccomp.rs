//! Tests the seccomp profile of the package.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::pair::replicate;
use crate::cluster::fleet::Fleet;
use support::binary::{appending, content, errors, program, succeeds};

const PROFILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/package/seccomp.json");
const LAUNCHER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/service/under_profile.py");

/// Calls that Docker's default profile refuses to a container without capabilities, or allows with some arguments only.
const RESTRICTED: &str = "add_key bpf clone clone3 get_mempolicy kcmp keyctl mbind migrate_pages mount move_pages \
                          perf_event_open personality process_madvise request_key set_mempolicy setns socket \
                          unshare userfaultfd";

fn filtered() -> Command {
    let mut command = Command::new("python3");
    command.args([LAUNCHER, PROFILE]);
    command
}

/// Regression test: the profile allowed namespaces, key rings and more, and so was weaker than the one it replaced.
#[test]
fn the_profile_allows_none_of_the_calls_that_containers_are_refused() {
    let profile: Value = serde_json::from_slice(&fs::read(PROFILE).expect("there")).expect("JSON");
    assert_eq!(profile["defaultAction"], "SCMP_ACT_ERRNO");
    let rules = profile["syscalls"].as_array().expect("a list").iter();
    for rule in rules.filter(|rule| rule["action"] == "SCMP_ACT_ALLOW" && rule["args"].is_null()) {
        let names = rule["names"].as_array().expect("a list");
        let allowed: Vec<_> = RESTRICTED.split(' ').filter(|name| names.contains(&json!(name))).collect();
        assert!(allowed.is_empty(), "{allowed:?}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_nodes_replicate_with_io_uring_under_the_profile() {
    let load = ["-c", "import ctypes; ctypes.CDLL('libseccomp.so.2')"];
    if !succeeds(Command::new("python3").args(load)) {
        return support::skip("python3 and libseccomp, for a filter");
    }
    let refused =
        filtered().args(["unshare", "--user", "true"]).env("LC_ALL", "C").output().expect("it runs");
    assert!(errors(&refused).contains("Operation not permitted"), "{}", errors(&refused));
    let mut pair = Fleet::temporary(2);
    let log = pair.root.join("log");
    for node in 1..=2 {
        let log = appending(&log);
        pair.start_by(node, filtered().arg(program()).stdout(Stdio::null()).stderr(log));
    }
    pair.all_ready();
    for (path, bytes) in [("small", content(1, 100)), ("large", content(2, (2 << 20) + 1))] {
        fs::write(pair.segments(1).join(path), &bytes).expect("written");
        replicate(&pair, path, &bytes);
    }
    pair.told(2, &["scrub"]);
    (1..=2).for_each(|node| pair.stop(node));
    let log = fs::read_to_string(log).expect("there");
    assert!(!log.contains("io_uring is not in use") && !log.contains("not permitted"), "{log}");
}
