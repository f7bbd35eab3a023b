//! Checks the commands and calls in the remedies of problems, wherever their texts are. The command line accepts each
//! command, and a node without an admin endpoint names none that needs one.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Arg;

use super::command::grammar;

/// Words by which a file is known to have remedies.
const SIGNS: [&str; 7] = [
    "enum Action",
    "Problem::advising(",
    "Problem::new(",
    "Trouble::new(",
    "Trouble::at(",
    "fn remedy(",
    "let remedy",
];
/// Values that the list of problems puts in.
const FILLED: [&str; 3] = ["N", "PATH", "FILE"];
/// Values that only the operator knows.
const CHOSEN: [&str; 8] = ["CONFIG", "DIR", "ZONE", "NODE", "COMMAND", "ID", "NAME", "TIME"];
/// File of the actions, which read as commands or as calls.
const ACTIONS: &str = "base/problems/action.rs";
/// Beginnings of the paths whose texts only a command gets. A quota too exists only by a command.
const FOR_COMMANDS: [&str; 17] = [
    "bin/",
    "daemon/admin/",
    "daemon/buckets/change.rs",
    "daemon/buckets/forget.rs",
    "daemon/buckets/sources.rs",
    "daemon/cuts/requests.rs",
    "daemon/cuts/runners.rs",
    "daemon/keys/change.rs",
    "daemon/metrics/",
    "daemon/overview/",
    "daemon/watch/deletions.rs",
    "daemon/watch/leaving.rs",
    "flows/cuts/deletions.rs",
    "flows/cuts/land.rs",
    "flows/cuts/wait.rs",
    "flows/restore/migrate/undoing.rs",
    "s3/quota.rs",
];

fn src() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src")
}

fn sources(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).expect("a folder").map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
}

/// Returns the commands in the texts of a source file, with samples for the arguments of `format!`.
fn commands(source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    let code = lines.collect::<Vec<_>>().join("\n").replace("\\\n", "");
    let command = |rest: &str| {
        let samples = [
            ("{lease}", "writer"),
            ("{rule}", "manual"),
            ("{address}", "127.0.0.1:1"),
            ("{group}", "--cluster"),
            ("{bucket}", "lake"),
            ("--keep TIME", "--keep 1d"),
        ];
        let words = rest.split('`').next().unwrap_or_default().to_owned();
        let words = samples.iter().fold(words, |words, (name, sample)| words.replace(name, sample));
        let words = words.split(' ').map(|word| if word.starts_with('{') { "1" } else { word });
        words.collect::<Vec<_>>().join(" ")
    };
    code.split("`ringway ").skip(1).map(command).collect()
}

/// Returns why the command line refuses a command, if its endpoint and secret come from the environment.
fn refusal(line: &str) -> Option<String> {
    let is_open = |word: &&str| word.chars().all(|letter| letter.is_ascii_uppercase());
    let mut words = Vec::from_iter(line.split(' '));
    for word in words.iter_mut().filter(|word| is_open(word)) {
        if !FILLED.contains(word) && !CHOSEN.contains(word) {
            return Some(format!("nothing puts in a value for {word}"));
        }
        *word = match *word {
            "NAME" => "lake",
            "TIME" => "@1700000000",
            _ => "1",
        };
    }
    let program = grammar();
    let mut command = &program;
    let mut depth = 0;
    while let Some(inner) = words.get(depth).and_then(|word| command.find_subcommand(word)) {
        (command, depth) = (inner, depth + 1);
    }
    let is_given = |arg: &&Arg| arg.get_env().is_some() && arg.get_id() != "authority_file";
    let given = command.get_arguments().filter(is_given).filter_map(Arg::get_long);
    let given = Vec::from_iter(given.map(|flag| format!("--{flag}=a:1")));
    words.splice(depth..depth, given.iter().map(String::as_str));
    let refusal = grammar().try_get_matches_from(["ringway"].into_iter().chain(words.iter().copied())).err();
    let is_hand_over = line.starts_with("cluster hand-over");
    let is_of_one_shard =
        command.get_arguments().any(|arg| arg.get_id() == "id" && arg.get_long() == Some("shard"));
    match refusal {
        Some(error) => Some(error.to_string()),
        None if is_hand_over && !words.contains(&"--to") => Some("any node may get the lease".to_owned()),
        None if is_of_one_shard && !words.contains(&"--shard") => Some("it acts on shard 0".to_owned()),
        None => None,
    }
}

/// Returns whether a command asks an admin endpoint.
fn needs_endpoint(line: &str) -> bool {
    let program = grammar();
    let mut words = line.split(' ');
    let path = std::iter::successors(Some(&program), |command| command.find_subcommand(words.next()?));
    path.last().is_some_and(|command| command.get_arguments().any(|arg| arg.get_long() == Some("endpoint")))
}

/// Embedded nodes advised `ringway members remove`, which had no endpoint to ask.
#[test]
fn only_actions_name_a_command_that_needs_an_endpoint() {
    assert!(["cluster", "members remove --node 2", "scrub"].into_iter().all(needs_endpoint));
    assert!(!["recover --config FILE", "cluster token"].into_iter().any(needs_endpoint));
    let mut found = Vec::new();
    for path in sources(&src()) {
        let name = path.strip_prefix(src()).expect("it is there").to_string_lossy().into_owned();
        if name == ACTIONS
            || name.ends_with("tests.rs")
            || FOR_COMMANDS.iter().any(|one| name.starts_with(one))
        {
            continue;
        }
        let lines = commands(&fs::read_to_string(&path).unwrap_or_default());
        let asking = lines.into_iter().filter(|line| line != "run" && needs_endpoint(line));
        found.extend(asking.map(|line| format!("{name}: ringway {line}")));
    }
    assert!(found.is_empty(), "use `advice!` with an `Action` for these:\n{}", found.join("\n"));
}

#[test]
fn every_call_of_an_action_is_a_documented_method() {
    let mut methods = Vec::new();
    for source in sources(&src()).iter().map(|path| fs::read_to_string(path).unwrap_or_default()) {
        for block in source.split("\nimpl ").skip(1) {
            let owner = block.split(['<', ' ']).next().unwrap_or_default();
            let shown = block.split("\n}").next().unwrap_or_default().split("\n\n");
            let names = shown.filter(|item| !item.contains("doc(hidden)")).filter_map(|item| {
                item.split_once("\n    pub fn ").and_then(|(_, rest)| rest.split(['(', '<']).next())
            });
            methods.extend(names.map(|name| format!("{owner}::{name}")));
        }
    }
    let actions = fs::read_to_string(src().join(ACTIONS)).expect("the file of the actions");
    let is_call = |part: &&str| part.contains("::") && !part.contains(' ') && *part != "ringway::start";
    let calls = Vec::from_iter(actions.split('`').filter(is_call));
    let unknown = Vec::from_iter(calls.iter().filter(|call| !methods.iter().any(|one| one == **call)));
    assert!(calls.len() > 25 && unknown.is_empty(), "of {} calls: {unknown:?}", calls.len());
}

#[test]
fn every_command_in_a_remedy_is_complete() {
    let mut count = 0;
    let mut refused = Vec::new();
    for path in sources(&src()) {
        let source = fs::read_to_string(&path).unwrap_or_default();
        // A backup has remedies for its own errors, and no problems.
        let is_other =
            path.to_string_lossy().ends_with("tests.rs") || path.iter().any(|name| name == "backup");
        if is_other || !SIGNS.iter().any(|sign| source.contains(sign)) {
            continue;
        }
        // `ringway run` alone names the supervisor of an engine.
        for line in commands(&source).into_iter().filter(|line| line != "run") {
            count += 1;
            refused.extend(refusal(&line).map(|why| format!("{}: ringway {line}: {why}", path.display())));
        }
    }
    assert!(count > 40 && refused.is_empty(), "of {count} commands:\n{}", refused.join("\n"));
}

#[test]
fn the_commands_of_earlier_remedies_are_refused() {
    for line in ["members remove", "cluster hand-over writer", "repair PATH --update", "scrub --shard SHARD"]
    {
        assert!(refusal(line).is_some(), "{line}");
    }
}
