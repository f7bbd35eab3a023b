//! Generates the commands of docs/reference/commands.md, and checks the examples and the exit codes.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Arg, Command};
use support::page::{generated, lines, paragraphs, same};

use super::command::grammar;
use super::help::{examples, grouped};

/// Returns an argument as the page writes it: with its possible values if they are a closed list, else with their name.
fn argument(arg: &Arg) -> String {
    let words = arg.get_possible_values();
    let words: Vec<_> = words.iter().filter(|word| !word.is_hide_set()).map(|word| word.get_name()).collect();
    let names = arg.get_value_names().unwrap_or_default();
    let value = match arg.get_action().takes_values() {
        false => String::new(),
        true if words.is_empty() => format!("<{}>", names.first().map_or(arg.get_id().as_str(), |name| name)),
        true => format!("<{}>", words.join(",")),
    };
    let flags =
        [arg.get_short().map(|short| format!("-{short}")), arg.get_long().map(|long| format!("--{long}"))];
    let flags = flags.into_iter().flatten().collect::<Vec<_>>().join(", ");
    format!("{flags} {value}").trim().to_owned()
}

fn default_of(arg: &Arg) -> String {
    let values = arg.get_default_values().iter().filter(|_| arg.get_action().takes_values());
    let default = values.map(|value| value.to_string_lossy()).collect::<Vec<_>>().join(" ");
    if arg.is_required_set() { "required".to_owned() } else { default }
}

/// Returns the rows of a command's arguments.
fn table_of(command: &Command) -> String {
    let row = |arg: &Arg| {
        let mut meaning = arg.get_help().unwrap_or_default().to_string();
        for value in arg.get_possible_values() {
            meaning.extend(value.get_help().map(|help| format!(". `{}`: {help}", value.get_name())));
        }
        format!("| `{}` | {} | {meaning} |\n", argument(arg), default_of(arg))
    };
    let rows: String = command.get_arguments().filter(|arg| !arg.is_hide_set()).map(row).collect();
    if rows.is_empty() { rows } else { format!("\n| argument | default | meaning |\n|---|---|---|\n{rows}") }
}

/// Returns all commands below one, by their path.
fn commands<'a>(path: &str, parent: &'a Command) -> BTreeMap<String, &'a Command> {
    let inner = parent.get_subcommands().map(|command| (format!("{path} {}", command.get_name()), command));
    inner.flat_map(|(path, command)| commands(&path, command).into_iter().chain([(path, command)])).collect()
}

#[test]
fn the_page_has_every_command_with_every_argument() {
    let program = grammar();
    let mut page = format!("\n### every command\n{}", table_of(&program));
    for (path, command) in commands("ringway", &program) {
        let about = command.get_long_about().or(command.get_about()).expect(&path).to_string();
        let about = paragraphs(&about);
        let example = examples(&path).next().expect(&path);
        page += &format!("\n### {path}\n\n{about}\n");
        if !command.is_subcommand_required_set() {
            page += &format!("\n```sh\n{example}\n```\n{}", table_of(command));
        }
    }
    generated("commands", &page);
}

#[test]
fn the_help_lists_every_command_and_each_example_parses() {
    let program = grammar();
    let mut shown = grouped(grammar());
    let list = shown.render_help().to_string();
    let mut unseen = BTreeSet::from_iter(examples("ringway"));
    assert!(
        program.get_subcommands().all(|one| list.contains(&format!("\n  {} ", one.get_name()))),
        "{list}"
    );
    for (path, command) in
        commands("ringway", &program).iter().filter(|one| !one.1.is_subcommand_required_set())
    {
        let example = examples(path).next().expect(path);
        assert!(unseen.remove(example), "{path} has no example of its own");
        // These flags stand in for the variables. The value is both an address and a path.
        let given = command.get_arguments().filter(|arg| arg.is_required_set() && arg.get_env().is_some());
        let given: String = given.filter_map(Arg::get_long).map(|flag| format!(" --{flag} a:1")).collect();
        let line = example.replacen(path, &format!("{path}{given}"), 1);
        shown.try_get_matches_from_mut(line.split(' ')).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
    assert!(unseen.is_empty(), "no command has these examples: {unseen:?}");
}

#[test]
fn the_page_and_the_help_have_every_exit_code() {
    let (_, codes) = include_str!("process/exit.rs").split_once("enum Exit {").expect("the codes");
    let (codes, _) = codes.split_once("\n}").expect("an end");
    let codes = codes.lines().filter_map(|line| line.trim().strip_suffix(',')?.split_once(" = "));
    let codes: BTreeSet<_> = codes.map(|(_, code)| code.to_owned()).chain(["0".to_owned()]).collect();
    same("Exit codes", &lines("Exit codes", 1), &codes);
    let help = grammar().get_after_help().expect("the codes").to_string();
    let numbers = help.split(|other: char| !other.is_ascii_digit()).filter(|number| !number.is_empty());
    same("the help", &numbers.map(str::to_owned).collect(), &codes);
}
