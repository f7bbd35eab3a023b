//! Reads the tables of docs/reference/, for the tests that compare them with the program.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use serde_json::Value;

const PAGES: [&str; 4] = ["commands", "configuration", "http", "metrics"];
/// Beginning of the line after which the rest of a page is generated.
const MARK: &str = "<!-- `UPDATE_PAGES=1 ";
const LINE_CHARACTERS_MAX: usize = 120;

/// Returns the root of this checkout. `cargo package` builds this package without the pages, so tests read them when
/// they run.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn path(page: &str) -> PathBuf {
    root().join(format!("docs/reference/{page}.md"))
}

fn read(page: &str) -> String {
    fs::read_to_string(path(page)).expect("the page is there")
}

/// Fails unless the generated part of a page is this text. With `UPDATE_PAGES` set, writes the text instead.
#[track_caller]
pub fn generated(page: &str, text: &str) {
    let whole = read(page);
    let mark = whole.find(MARK).expect("the page has a generated part");
    let (head, present) = whole.split_at(mark + whole[mark..].find('\n').expect("the line ends") + 1);
    if env::var_os("UPDATE_PAGES").is_some() {
        return fs::write(path(page), [head, text].concat()).expect("written");
    }
    let first = present.lines().zip(text.lines()).find(|(present, wanted)| present != wanted);
    assert!(present == text, "{page}.md is outdated; run this test with UPDATE_PAGES=1: {first:#?}");
}

/// Breaks the paragraphs of a help text into lines, and ends the last one with a full stop.
pub fn paragraphs(text: &str) -> String {
    let mut lines = Vec::new();
    let text = format!("{}.", text.trim_end_matches('.'));
    for mut rest in text.lines() {
        while let Some(end) = rest.get(..=LINE_CHARACTERS_MAX).and_then(|line| line.rfind(' ')) {
            lines.push(&rest[..end]);
            rest = &rest[end + 1..];
        }
        lines.push(rest);
    }
    lines.join("\n")
}

/// Replaces each link by its text.
fn without_links(text: &str) -> String {
    let Some((before, after)) = text.split_once("](") else { return text.to_owned() };
    let (head, linked) = before.rsplit_once('[').expect("the link begins");
    let (_, rest) = after.split_once(')').expect("the link ends");
    [head, linked, &without_links(rest)].concat()
}

/// Returns the rows of the last table under a heading, without its title row, backticks and links. A first cell that
/// lists several names gives one row for each. `Arguments` joins the tables of all commands, with the command as first
/// cell.
#[track_caller]
pub fn table(heading: &str) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for section in PAGES.map(read).join("\n").split("\n#") {
        let title = section.lines().next().unwrap_or_default().trim_start_matches('#').trim();
        let body = section.rsplit("\n|---").next().unwrap_or_default();
        for line in body.lines().skip(1).filter(|line| line.starts_with('|')).map(without_links) {
            let cells = line.trim_matches('|').split('|').map(|cell| cell.trim().replace('`', ""));
            let cells: Vec<String> = cells.collect();
            if title == heading {
                rows.extend(cells[0].split(", ").map(|name| [&[name.to_owned()], &cells[1..]].concat()));
            } else if heading == "Arguments" && section.contains("\n| argument |") {
                rows.push([vec![title.trim_start_matches("ringway ").to_owned()], cells].concat());
            }
        }
    }
    assert!(!rows.is_empty(), "docs/reference/ has no table under {heading:?}");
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
