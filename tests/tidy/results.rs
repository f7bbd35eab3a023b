//! Checks the heads of the runs in benches/results.

use std::collections::BTreeSet;
use std::fs;

use crate::{none, read, root};

/// Returns the runs without command, commit and machine, and those that repeat a command on the same machine. An empty
/// line separates two runs.
fn bad_heads(path: &str, text: &str) -> Vec<String> {
    let is_hash = |word: &str| word.len() >= 7 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for (run, number) in text.split("\n\n").zip(1..) {
        let mut lines = run.lines();
        match ["# command: ", "# commit: ", "# machine: "].map(|key| lines.next()?.strip_prefix(key)) {
            [Some(command), Some(commit), Some(machine)] if commit.split(',').next().is_some_and(is_hash) => {
                let is_new = seen.insert((command, machine));
                found.extend((!is_new).then(|| format!("{path}: run {number} repeats an earlier one")));
            }
            _ => found.push(format!("{path}: run {number} lacks `# command:`, `# commit:` or `# machine:`")),
        }
    }
    found
}

#[test]
fn every_result_names_its_command_commit_and_machine() {
    let entries = fs::read_dir(root().join("benches/results")).expect("a folder of the tree");
    let names = entries.map(|entry| entry.expect("a readable folder").file_name());
    let paths = names.map(|name| format!("benches/results/{}", name.display()));
    none(paths.filter(|path| path.ends_with(".txt")).flat_map(|path| bad_heads(&path, &read(&path))));
}

#[test]
fn an_incomplete_head_and_a_repeated_run_are_found() {
    let run = "# command: a\n# commit: 0123abc, 2026-12-29\n# machine: b\n1 s\n";
    let found = |second: &str| bad_heads("a.txt", &format!("{run}\n{second}")).len();
    let other = run.replace(": a", ": c");
    assert_eq!(found(&other), 0);
    assert_eq!(found(run), 1);
    assert_eq!(found(&other.replace("0123abc", "unknown")), 1);
    assert_eq!(found(&other.replace("# machine: b\n", "")), 1);
}
