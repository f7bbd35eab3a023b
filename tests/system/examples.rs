//! Runs the examples of engines on three nodes.

use std::process::Command;

use support::binary::built;

/// Runs an example until it ends, and returns what it prints.
fn run(example: &str, arguments: &[&str]) -> String {
    let done = Command::new(built(&format!("examples/{example}"))).args(arguments).output();
    let done = done.expect("the example runs");
    let told = String::from_utf8_lossy(&done.stdout).into_owned();
    assert!(done.status.success(), "{told}{}", String::from_utf8_lossy(&done.stderr));
    told
}

/// Returns the number at the beginning of what follows `prefix` in some line.
fn number(told: &str, prefix: &str) -> Option<u64> {
    told.lines().find_map(|line| line.strip_prefix(prefix)?.split(' ').next()?.parse().ok())
}

/// The engine compacts without a pause, and a reader on a slow replica opens every file of every view.
#[test]
fn a_reader_on_a_slow_replica_opens_every_file_of_every_view() {
    let told = run("engine", &["6"]);
    assert!(number(&told, "read ").is_some_and(|views| views > 10), "{told}");
}

/// The primary is killed. The standby continues its series, and a reader finds every point once.
#[test]
fn a_standby_continues_the_series_of_a_killed_primary() {
    let told = run("time_series", &["12"]);
    let begins = |node: u64| number(&told, &format!("node {node} is the primary and writes from point "));
    assert_eq!(begins(1), Some(1), "{told}");
    assert!(begins(2).is_some_and(|first| first > 1), "{told}");
    assert!(number(&told, "read ") > begins(2), "{told}");
}

/// Three processes keep a write-ahead log, and the writing one fails again and again.
#[test]
fn w4_every_node_has_every_acknowledged_record_although_writers_are_killed_and_frozen() {
    let told = run("wal", &["4", "1"]);
    let numbers: Vec<u64> = told.split([' ', ',', '\n']).filter_map(|word| word.parse().ok()).collect();
    let [4, 1, _, _, acknowledged] = numbers[..] else { panic!("{told}") };
    assert!(acknowledged > 100, "{told}");
    println!("{told}");
}
