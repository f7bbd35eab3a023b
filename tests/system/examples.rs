//! Runs the examples of engines on three nodes.
//!
//! An example runs for a given time, and fails if it reads wrong data. If a busy machine gets too little done in that
//! time, the test runs the example again with more.

use std::process::Command;
use std::time::Duration;

use crate::cluster::fleet::Fleet;
use support::binary::{Running, built};
use support::wait::with_enough_time;

/// Runs an example until it ends, and returns what it prints.
fn run(example: &str, arguments: &[&str]) -> String {
    let done = Command::new(built(&format!("examples/{example}"))).args(arguments).output();
    let done = done.expect("the example runs");
    let told = String::from_utf8_lossy(&done.stdout).into_owned();
    println!("{told}");
    assert!(done.status.success(), "{told}{}", String::from_utf8_lossy(&done.stderr));
    told
}

/// Returns the number at the beginning of what follows `prefix` in some line.
fn number(told: &str, prefix: &str) -> Option<u64> {
    told.lines().find_map(|line| line.strip_prefix(prefix)?.split(' ').next()?.parse().ok())
}

/// The engine compacts without a pause, and a reader on a slow replica opens every file of every view.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_reader_on_a_slow_replica_opens_every_file_of_every_view() {
    with_enough_time("the reader gets some views", Duration::from_secs(6), |time| {
        let told = run("engine", &[&time.as_secs().to_string()]);
        number(&told, "read ").filter(|views| *views > 10)
    });
}

/// The primary is killed. The standby continues its series, and a reader finds every point once.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_standby_continues_the_series_of_a_killed_primary() {
    with_enough_time("both primaries write, and the reader sees it", Duration::from_secs(12), |time| {
        let told = run("time_series", &[&time.as_secs().to_string()]);
        let begins = |node: u64| number(&told, &format!("node {node} is the primary and writes from point "));
        let continues = begins(1) == Some(1) && begins(2).is_some_and(|first| first > 1);
        (continues && number(&told, "read ") > begins(2)).then_some(())
    });
}

/// The example checks the values that its third node reads.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_key_value_engine_goes_on_after_its_first_writer() {
    let told = run("kv", &[]);
    assert_eq!(number(&told, "wrote "), Some(5000));
    assert!(told.contains("read the latest values"), "{told}");
}

#[test]
fn the_engine_of_the_embedding_page_finds_its_rows_and_tables_again() {
    let program = include_str!("../../examples/minimal.rs");
    assert!(program.lines().count() <= 40);
    assert!(include_str!("../../docs/embedding.md").contains(program));
    let dir = tempfile::tempdir().expect("a directory");
    for (tables, rows) in [(0, 0), (0, 1), (1, 1)] {
        let done =
            Command::new(built("examples/minimal")).env("TMPDIR", dir.path()).output().expect("it runs");
        let told = format!("tables: {tables}, rows after them: {rows}\n");
        assert_eq!(done.stdout, told.as_bytes(), "{}", String::from_utf8_lossy(&done.stderr));
    }
}

#[test]
fn the_server_of_the_embedding_page_answers_a_command() {
    assert!(include_str!("../../docs/embedding.md").contains(include_str!("../../examples/server.rs")));
    let fleet = Fleet::temporary(1);
    let mut command = Command::new(built("examples/server"));
    command.arg(fleet.config(1));
    let mut server = Running::start(command);
    assert_eq!(server.first_line(), "wrote greetings/1\n");
    assert_eq!(fleet.run(1, &["fetch", "greetings/1"]).stdout, b"hello");
}
