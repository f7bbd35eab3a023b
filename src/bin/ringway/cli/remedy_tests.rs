//! Checks that the command line accepts each command in the remedies of problems, wherever their texts are.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Arg;

use super::command::grammar;

/// Words by which a file is known to have remedies.
const SIGNS: [&str; 5] = ["Problem::new(", "Trouble::new(", "Trouble::at(", "fn remedy(", "let remedy"];
/// Values that the list of problems puts in.
const FILLED: [&str; 3] = ["N", "PATH", "FILE"];
/// Values that only the operator knows.
const CHOSEN: [&str; 7] = ["CONFIG", "DIR", "ZONE", "NODE", "COMMAND", "ID", "NAME"];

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
        let samples =
            [("{}{of_shard}", "writer --shard 1"), ("{address}", "127.0.0.1:1"), ("{group}", "--cluster")];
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
        *word = "1";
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

#[test]
fn every_command_in_a_remedy_is_complete() {
    let mut count = 0;
    let mut refused = Vec::new();
    for path in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")) {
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
    assert!(count > 60 && refused.is_empty(), "of {count} commands:\n{}", refused.join("\n"));
}

#[test]
fn the_commands_of_earlier_remedies_are_refused() {
    for line in ["members remove", "cluster hand-over writer", "repair PATH --update", "scrub --shard SHARD"]
    {
        assert!(refusal(line).is_some(), "{line}");
    }
}
