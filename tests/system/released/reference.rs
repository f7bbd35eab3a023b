//! Checks that docs/reference/ still has all names that programs and operators of a release use. Other tests compare
//! the tables of these pages with the program.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{env, fs};

use support::page::lines;

/// Tables, each with the number of leading cells that have to stay. The others only explain.
const TABLES: [(&str, usize); 9] = [
    ("Admin endpoint", 1),
    ("Answers", 3),
    ("Arguments", 3),
    ("Command output", 3),
    ("Configuration", 2),
    ("Exit codes", 1),
    ("Metrics", 3),
    ("Requests", 3),
    ("Status", 2),
];

fn all() -> impl Iterator<Item = String> {
    let table = |(heading, cells)| {
        lines(heading, cells).into_iter().map(move |line| format!("{heading}: {}", line.trim_end()))
    };
    TABLES.into_iter().flat_map(table)
}

/// Splits the line of an argument at its closed list of values, if it has one. Ignores whether the argument is
/// required.
fn parts(line: &str) -> (String, BTreeSet<&str>) {
    let line = line.trim_end_matches("required").trim_end();
    let Some((before, values)) = line.split_once('<') else { return (line.to_owned(), BTreeSet::new()) };
    let (values, after) = values.split_once('>').expect("it is closed");
    (format!("{before}{after}"), values.split(',').collect())
}

/// Released defaults that have changed. Each value is still accepted, and no data or program depends on the default.
const OTHER_DEFAULTS: [&str; 1] = ["Configuration: transfer.congestion | \"cubic\""];

/// Whether a released line still holds. An argument may get further values and may become optional. Everything else has
/// to stay the same.
fn is_kept(line: &str, now: &BTreeSet<String>) -> bool {
    let (argument, values) = parts(line);
    let is_such = |now: &String| {
        let (other, more) = parts(now);
        let is_harder = now.ends_with("required") && !line.ends_with("required");
        other == argument && !is_harder && (values.is_subset(&more) || values.len() == 1)
    };
    now.contains(line) || line.starts_with("Arguments: ") && now.iter().any(is_such)
}

#[test]
fn every_name_of_level_1_is_still_there() {
    let now: BTreeSet<String> = all().collect();
    let level_1 = include_str!("reference/1.txt");
    assert!(level_1.lines().count() > 400, "they were found");
    let lines = level_1.lines().filter(|line| !OTHER_DEFAULTS.contains(line));
    let gone: Vec<_> = lines.filter(|line| !is_kept(line, &now)).collect();
    assert!(gone.is_empty(), "released, and not there any more:\n{}", gone.join("\n"));
}

#[test]
fn an_argument_may_get_values_and_loses_none() {
    let now = BTreeSet::from(["Arguments: up | --form <a,b,c> |".to_owned()]);
    assert!(is_kept("Arguments: up | --form <a,b> | required", &now));
    assert!(
        !is_kept("Arguments: up | --form <a,d> |", &now) && !is_kept("Arguments: up | --forms <a,b> |", &now)
    );
}

#[test]
#[ignore = "writes the names of a release from its own page, once"]
fn write_names() {
    let file = PathBuf::from(env::var_os("RELEASED_NAMES").expect("the file to write"));
    fs::write(file, all().map(|line| line + "\n").collect::<String>()).expect("written");
}
