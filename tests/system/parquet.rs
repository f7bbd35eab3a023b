//! Tests Parquet files in a tree with a folder for each hour, as a time-series database writes them. DuckDB writes them
//! on one node and reads them on another.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::processes::{add_config, import_one_shard, start};
use support::binary::{content, write};
use support::wait::{PATIENCE, until_or_tell};

const HOURS: u64 = 6;
const ROWS: u64 = 10_000;

/// Runs a statement with DuckDB. Returns its error as an error, for example for a file that is not there yet.
fn duckdb(sql: &str) -> Result<String, String> {
    let program =
        "import duckdb, sys; print(duckdb.sql(sys.argv[1]).fetchall() if len(sys.argv) > 1 else 'ready')";
    let mut command = Command::new("python3");
    command.args(["-c", program]);
    if !sql.is_empty() {
        command.arg(sql);
    }
    let output = command.output().map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Writes a file with DuckDB, and moves it into the tree under its name.
fn copy(select: &str, to: &Path) {
    let folder = to.parent().expect("a folder");
    fs::create_dir_all(folder).expect("made");
    let new = folder.join("new.tmp");
    let sql = format!("COPY ({select}) TO '{}' (FORMAT parquet)", new.display());
    let program = "import duckdb, sys; duckdb.execute(sys.argv[1])";
    let status = Command::new("python3").args(["-c", program, &sql]).status().expect("it runs");
    assert!(status.success(), "{sql}");
    fs::rename(new, to).expect("renamed");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_replica_answers_queries_while_the_hours_are_merged_into_a_day() {
    if let Err(error) = duckdb("") {
        support::skip(format!("python3 lacks duckdb (pip install duckdb): {error}"));
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let (root, source) = (dir.path().join("root"), dir.path().join("source"));
    write(&source, "imported", &content(1, 1000));
    import_one_shard(&root, &source);
    add_config(&root, 1, "\n[register.0]\nquiet_seconds = 1\nexclude = [\"*.tmp\"]\n");
    let _nodes = [1, 2, 3].map(|node| start(&root, node));

    let tree = |node: u64| root.join(format!("node-{node}/shard-0000/segments/telemetry/cpu"));
    let all = |node: u64| format!("read_parquet('{}/**/*.parquet')", tree(node).display());
    let sum = |node: u64| duckdb(&format!("SELECT count(*), sum(value) FROM {}", all(node)));
    for hour in 0..HOURS {
        let rows =
            format!("SELECT i AS time, {hour} AS hour, i * {} AS value FROM range({ROWS}) AS r(i)", hour + 1);
        copy(&rows, &tree(1).join(format!("2026/12/24/{hour:02}/cpu_{hour:02}.parquet")));
    }
    let expected = sum(1).expect("node 1 has the files");
    assert!(expected.starts_with(&format!("[({}, ", HOURS * ROWS)), "{expected}");
    until_or_tell("node 2 has the hours", || sum(2).as_ref() == Ok(&expected), || format!("{:?}", sum(2)));

    // A compaction: one file for the day, and the files of the hours go.
    let day = "2026/12/24/cpu_day.parquet";
    copy(&format!("SELECT * FROM {} ORDER BY hour, time", all(1)), &tree(1).join(day));
    for hour in 0..HOURS {
        fs::remove_dir_all(tree(1).join(format!("2026/12/24/{hour:02}"))).expect("removed");
    }
    let hours =
        || (0..HOURS).filter(|hour| tree(2).join(format!("2026/12/24/{hour:02}")).exists()).count() as u64;
    // The pauses of `until` would miss a short time without the hours and the day.
    let end = Instant::now() + PATIENCE;
    loop {
        match hours() {
            0 => break,
            HOURS => {}
            _ => assert!(tree(2).join(day).exists(), "an hour is gone, and the day is not here"),
        }
        assert!(Instant::now() < end, "the hours are still there");
        thread::sleep(Duration::from_millis(1));
    }
    assert_eq!(sum(2), Ok(expected));
}
