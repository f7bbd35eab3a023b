//! Groups of commands in the help, and an example for each command.

use clap::Command;

/// Examples by group, in the order of the help. The list of commands shows the first example of each.
const EXAMPLES: &str = include_str!("examples.txt");
const VARIABLES: &str =
    "Examples for a running node assume RINGWAY_ENDPOINT and RINGWAY_SECRET_FILE in the environment.";
/// Subcommands that another one covers. They keep working, and keep their manual pages.
const COVERED: [(&str, &str); 2] = [("members", "promote"), ("cluster", "remove-dead")];

/// Returns the examples of the command with this path, such as `ringway backup`, and of its subcommands.
pub(super) fn examples(path: &str) -> impl Iterator<Item = &'static str> {
    EXAMPLES.lines().filter(move |line| format!("{line} ").starts_with(&format!("{path} ")))
}

/// Gives each command below `path` its example.
pub(super) fn with_examples(parent: Command, path: &str) -> Command {
    parent.mut_subcommands(|command| {
        let path = format!("{path} {}", command.get_name());
        let example = examples(&path).next().unwrap_or_default();
        let uses_variables = |of: &Command| of.get_arguments().any(|arg| arg.get_env().is_some());
        let is_remote = uses_variables(&command) || command.get_subcommands().any(uses_variables);
        let note = if is_remote { VARIABLES } else { "" };
        with_examples(command, &path).after_help(format!("Example:\n  {example}\n\n{note}"))
    })
}

/// Replaces the list of commands, for which clap has no groups. `--help` shows the examples, and `-h` does not.
pub(super) fn grouped(mut program: Command) -> Command {
    for (parent, name) in COVERED {
        program = program.mut_subcommand(parent, |parent| parent.mut_subcommand(name, |one| one.hide(true)));
    }
    let header = *program.get_styles().get_header();
    let literal = *program.get_styles().get_literal();
    let mut short = String::new();
    let mut long = String::new();
    let mut last = "";
    for line in EXAMPLES.lines() {
        let name = line.strip_prefix("ringway ").and_then(|rest| rest.split(' ').next());
        let (entry, example) = match name.and_then(|name| program.find_subcommand(name)) {
            None => (format!("{header}{line}{header:#}\n"), String::new()),
            Some(command) if command.get_name() == last => continue,
            Some(command) => {
                last = command.get_name();
                let about = command.get_about().unwrap_or_default();
                (format!("  {literal}{last:16}{literal:#} {about}\n"), format!("{:19}$ {line}\n", ""))
            }
        };
        short += &entry;
        long += &(entry + &example);
    }
    let head = "{about}\n\n{usage-heading} {usage}\n\n{before-help}";
    program
        .help_template(format!("{head}{header}Options:{header:#}\n{{options}}{{after-help}}"))
        .before_help(short.trim_end().to_owned())
        .before_long_help(format!("{long}\n{VARIABLES}"))
}
