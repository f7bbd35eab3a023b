//! Checks that the names outside of Rust on which programs and operators of a release depend are still there.
//!
//! Most of them are read from docs/reference/. Other tests compare the tables of these pages with the program, in both
//! directions.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use support::page::table_in;

use super::header;
use crate::source::{name_at, words};

pub const RELEASED: &str = "tests/tidy/public_api/released_names.txt";

/// Tables, each with the number of leading cells that have to stay. The others only explain.
const TABLES: [(&str, usize); 14] = [
    ("Admin endpoint", 1),
    ("Answers", 3),
    ("Arguments", 3),
    ("Cluster", 2),
    ("Command output", 3),
    ("Configuration", 2),
    ("Environment", 1),
    ("Exit codes", 1),
    ("Metrics", 3),
    ("Overview", 2),
    ("Placement", 2),
    ("Problems", 1),
    ("Requests", 3),
    ("Status", 2),
];

/// Returns a line for each name that the sources in `root` have.
pub fn all(root: &Path) -> BTreeSet<String> {
    let read = |path| fs::read_to_string(root.join(path)).expect("a file of the sources");
    let mut names = BTreeSet::new();
    let mut add = |kind: &str, name: &str| names.insert(format!("{kind}: {}", name.trim_end()));
    for (heading, cells) in TABLES {
        table_in(root, heading).iter().for_each(|row| _ = add(heading, &row[..cells].join(" | ")));
    }
    let commands = read("docs/reference/commands.md");
    commands
        .lines()
        .filter_map(|line| line.strip_prefix("### ringway "))
        .for_each(|name| _ = add("Command", name));
    header::facts(&read("include/ringway.h")).iter().for_each(|fact| _ = add("C", fact));
    log_targets(root).iter().for_each(|target| _ = add("Log target", target));
    names
}

/// Returns the targets that the calls of the log have, down to the name after `ringway::`.
fn log_targets(root: &Path) -> BTreeSet<String> {
    let mut sources = Vec::new();
    crate::collect(root, &root.join("src"), &mut sources);
    let mut targets = BTreeSet::new();
    for source in &sources {
        let module = source.path.trim_start_matches("src/").trim_start_matches("bin/ringway/");
        let module = module.split(['/', '.']).next().expect("a name");
        for at in words(&source.code, "tracing::") {
            let rest = &source.code[at + "tracing::".len()..];
            let Some(arguments) = rest[name_at(rest).len()..].strip_prefix("!(") else { continue };
            let target = match arguments.trim_start().strip_prefix("target: ") {
                Some(fixed) => fixed.strip_prefix("log_target::").map(|name| name_at(name).to_lowercase()),
                None => Some(module.to_owned()),
            };
            targets.extend(target.map(|name| format!("ringway::{name}")));
        }
    }
    targets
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
fn every_released_name_is_still_there() {
    let (now, released) = (all(crate::root()), crate::read(RELEASED));
    let lines = released.lines().filter(|line| !OTHER_DEFAULTS.contains(line));
    let gone: Vec<_> = lines.filter(|line| !is_kept(line, &now)).collect();
    assert!(gone.is_empty(), "released, and not there any more:\n{}", gone.join("\n"));
}

#[test]
fn every_name_is_listed_as_released() {
    let released = crate::read(RELEASED);
    super::are_listed(&all(crate::root()), &released.lines().map(str::to_owned).collect());
}

#[test]
fn an_argument_may_get_values_and_loses_none() {
    let now = BTreeSet::from(["Arguments: up | --form <a,b,c> |".to_owned()]);
    assert!(is_kept("Arguments: up | --form <a,b> | required", &now));
    assert!(
        !is_kept("Arguments: up | --form <a,d> |", &now) && !is_kept("Arguments: up | --forms <a,b> |", &now)
    );
}
