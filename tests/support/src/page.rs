//! Reads the tables of docs/reference.md, for the tests that compare them with the program.

use std::collections::BTreeSet;

use serde_json::Value;

/// Path of the page. `cargo package` builds this package without the page, so the tests read it when they run.
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference.md");

/// Returns the rows of the table under a heading, without its title row and without backticks. A first cell that lists
/// several names gives one row for each.
#[track_caller]
pub fn table(heading: &str) -> Vec<Vec<String>> {
    let page = std::fs::read_to_string(PAGE).expect("the page is there");
    let lines = page.lines().skip_while(|line| line.trim_start_matches('#').trim() != heading).skip(1);
    let lines = lines.take_while(|line| !line.starts_with('#')).filter(|line| line.starts_with('|')).skip(2);
    let mut rows = Vec::new();
    for line in lines {
        let cells = line.trim_matches('|').split('|').map(|cell| cell.trim().replace('`', ""));
        let cells: Vec<String> = cells.collect();
        rows.extend(cells[0].split(", ").map(|name| [&[name.to_owned()], &cells[1..]].concat()));
    }
    assert!(!rows.is_empty(), "docs/reference.md has no table under {heading:?}");
    rows
}

/// Returns the first `cells` cells of each row, joined to one line.
#[track_caller]
pub fn lines(heading: &str, cells: usize) -> BTreeSet<String> {
    let rows = table(heading);
    let count = rows.len();
    let lines: BTreeSet<String> = rows.iter().map(|row| row[..cells].join(" | ")).collect();
    assert_eq!(lines.len(), count, "{heading:?} has a row twice");
    lines
}

/// Fails if one side has a line that the other lacks, and names all such lines.
#[track_caller]
pub fn same(what: &str, page: &BTreeSet<String>, program: &BTreeSet<String>) {
    let missing: Vec<_> =
        program.difference(page).map(|line| format!("\n  not on the page: {line}")).collect();
    let gone: Vec<_> =
        page.difference(program).map(|line| format!("\n  not in the program: {line}")).collect();
    assert!(missing.is_empty() && gone.is_empty(), "{what}:{}{}", missing.concat(), gone.concat());
}

/// Returns every value of a document that is not an object, as its path and its type.
pub fn fields(document: &Value) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    collect(document, "", &mut found);
    found
}

fn collect(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Object(fields) => {
            let dot = if path.is_empty() { "" } else { "." };
            return fields
                .iter()
                .for_each(|(name, value)| collect(value, &format!("{path}{dot}{name}"), found));
        }
        Value::Array(items) => match items.first() {
            Some(first) => return collect(first, &format!("{path}[]"), found),
            None => "empty",
        },
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
    };
    found.insert(format!("{path} | {kind}"));
}
