//! Tests that docs/reference.md and the command line agree on commands, arguments, defaults and exit codes.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Arg, Command, CommandFactory};
use support::page::{lines, same};

use super::command::Cli;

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

/// Collects the commands that can be run, by their path.
fn commands<'a>(path: &str, command: &'a Command, found: &mut BTreeMap<String, &'a Command>) {
    if !command.is_subcommand_required_set() {
        found.insert(path.to_owned(), command);
    }
    for inner in command.get_subcommands() {
        commands(format!("{path} {}", inner.get_name()).trim(), inner, found);
    }
}

#[test]
fn the_page_has_every_command_with_every_argument() {
    let (program, mut found) = (Cli::command(), BTreeMap::new());
    program.get_subcommands().for_each(|command| commands(command.get_name(), command, &mut found));
    same("Commands", &lines("Commands", 1), &found.keys().cloned().collect());
    found.insert("every command".to_owned(), &program);
    let shown = |command: &Command| -> Vec<String> {
        let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
        shown.map(|arg| format!("{} | {}", argument(arg), default_of(arg))).collect()
    };
    let arguments = found.iter().flat_map(|(path, command)| {
        shown(command).into_iter().map(move |argument| format!("{path} | {argument}"))
    });
    same("Arguments", &lines("Arguments", 3), &arguments.collect());
}

#[test]
fn the_page_and_the_help_have_every_exit_code() {
    let (_, codes) = include_str!("process/exit.rs").split_once("enum Exit {").expect("the codes");
    let (codes, _) = codes.split_once("\n}").expect("an end");
    let codes = codes.lines().filter_map(|line| line.trim().strip_suffix(',')?.split_once(" = "));
    let codes: BTreeSet<_> = codes.map(|(_, code)| code.to_owned()).chain(["0".to_owned()]).collect();
    same("Exit codes", &lines("Exit codes", 1), &codes);
    let help = Cli::command().get_after_help().expect("the codes").to_string();
    let numbers = help.split(|other: char| !other.is_ascii_digit()).filter(|number| !number.is_empty());
    same("the help", &numbers.map(str::to_owned).collect(), &codes);
}
