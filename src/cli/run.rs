//! Entry point of the command line: parses the arguments, runs the command, and returns the exit code.

use std::fs;
use std::path::Path;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use ringway::engine::Problem;
use serde::Serialize;

use super::args::{Cli, Command, ConfigCommand, CutsCommand, Output, SecretCommand};
use super::exit::{Exit, Failure};
use super::output::{count, print, write};
use super::stop::{end_on_signal, reload_signal, stop_on_hang_up, stop_signal, survive_stray_signals};
use super::{
    access, adopt, ask, backup, certs, change, cluster, copy, cuts, deletions, digest, doctor, drain, fetch,
    follow, health, init, join, log, members, node, node_config, open_files, recover, rejoin, reload, runner,
    seal, secret, support, sync, trash, up, verify,
};
use crate::daemon;

#[derive(Serialize)]
struct Made {
    secret_file: String,
}

#[derive(Serialize)]
struct Checked {
    config: String,
    node: u64,
    members: usize,
    shards: u32,
    problems: Vec<Problem>,
}

pub(crate) fn main() -> ExitCode {
    let cli = Cli::parse();
    let prepared = prepare_process(&cli.command);
    log::start(cli.verbose, cli.quiet);
    match prepared.and_then(|()| run(cli)) {
        Ok(()) => {
            log::finish(None);
            ExitCode::SUCCESS
        }
        Err(Failure { exit, message }) => {
            log::finish(Some(&format!("ringway: {}", open_files::explain(message))));
            exit.into()
        }
    }
}

/// Sets the handling of signals, the way of the log, and the limit of open files.
fn prepare_process(command: &Command) -> Result<(), Failure> {
    let reloads = matches!(command, Command::Node(_) | Command::Join(_));
    let serves = reloads || matches!(command, Command::Up(_) | Command::Serve(_) | Command::Run(_));
    // These commands look at the flag themselves, so that they can stop cleanly.
    if serves || matches!(command, Command::Pull(_)) {
        stop_signal()?;
        if reloads { reload_signal().map(drop) } else { stop_on_hang_up() }?;
    } else {
        end_on_signal()?;
    }
    if serves {
        survive_stray_signals()?;
        log::detach()?;
    }
    // The engine of `run` would inherit the limit, and may not expect a high one.
    if !matches!(command, Command::Run(_)) {
        ringway::engine::raise_open_files();
    }
    Ok(())
}

fn run(cli: Cli) -> Result<(), Failure> {
    let Cli { command, output, verbose, quiet } = cli;
    let is_raw = matches!(
        command,
        Command::Fetch(_) | Command::Follow(_) | Command::Run(_) | Command::Completions { .. }
    );
    if is_raw && output == Output::Json {
        tracing::warn!("--output has no effect on this command");
    }
    match command {
        Command::Up(asked) => up::run(&asked, output, up::Verbosity { verbose, quiet }),
        Command::Node(asked) => node::run(&asked, output),
        Command::Join(asked) => join::run(&asked, output),
        Command::Config { command: ConfigCommand::Check { config } } => check(&config, output),
        Command::Config { command: ConfigCommand::Init(asked) } => init::run(&asked, output),
        Command::Run(asked) => runner::run(&asked, quiet),
        Command::Cuts { command: CutsCommand::Wait(of) } => cuts::run(&of, output),
        Command::Serve(asked) => copy::serve(asked, output, quiet),
        Command::Pull(asked) => copy::pull(asked, output, quiet),
        Command::Digest(asked) => digest::run(&asked, output),
        Command::Doctor(asked) => doctor::run(&asked, output),
        Command::Status(asked) => ask::status(&asked, output, cli.verbose > 0),
        Command::Members(asked) => members::run(asked, output),
        Command::Cluster(asked) => cluster::run(asked, output),
        Command::Compact(asked) => cluster::compact(&asked, output),
        Command::Fetch(asked) => fetch::run(&asked),
        Command::Follow(asked) => follow::run(&asked),
        Command::Segments(asked) => ask::segments(&asked, output),
        Command::Register(asked) => change::register(&asked, output),
        Command::Delete(asked) => change::delete(&asked, output),
        Command::Sync(asked) => sync::run(&asked, output, quiet),
        Command::TransferLeader(asked) => ask::transfer_leader(&asked, output),
        Command::Scrub(asked) => health::scrub(&asked, output, quiet),
        Command::Repair(asked) => health::repair(asked, output),
        Command::Deletions(asked) => deletions::run(&asked, output),
        Command::Verify { root } => verify::run(&root, output, quiet),
        Command::Drain(asked) => drain::run(&asked, output),
        Command::Support(asked) => support::run(&asked, output),
        Command::Backup(asked) => backup::run(asked, output, quiet),
        Command::Trash(asked) => trash::run(asked, output),
        Command::Adopt(asked) => adopt::run(&asked, output),
        Command::Recover(asked) => recover::run(&asked, output),
        Command::Seal(asked) => seal::seal_original(&asked, output),
        Command::Take(asked) => seal::take_copy(&asked, output),
        Command::Rejoin(asked) => rejoin::run(&asked, output),
        Command::Certs(asked) => certs::run(&asked, output),
        Command::Token(asked) => access::make_token(&asked, output),
        Command::Reload(asked) => reload::run(&asked, output),
        Command::Secret { command: SecretCommand::New { file } } => {
            secret::new(&file)?;
            let made = Made { secret_file: file.display().to_string() };
            print(output, &made, |out| writeln!(out, "created secret: {}", made.secret_file))
        }
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "ringway", &mut script);
            write(|out| out.write_all(&script))
        }
        Command::Man { dir } => write_manual(&dir, output),
    }
}

/// Checks that the data root fits the configuration. Only the node's user may be able to read the root.
fn check_root(loaded: &daemon::Loaded) -> Result<(), Failure> {
    let root = loaded.node.root.display();
    match ringway::engine::check_root(&loaded.node) {
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            log::say(&format!("warning: the data root {root} was not checked: {error}"));
            Ok(())
        }
        checked => checked.map_err(|error| Failure::new(Exit::Config, error).at(root)),
    }
}

fn write_manual(dir: &Path, output: Output) -> Result<(), Failure> {
    fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
        .map_err(|error| Failure::from(error).at(dir.display()))?;
    print(output, &ask::Done {}, |out| writeln!(out, "created manual pages: {}", dir.display()))
}

/// Checks that a node could start with the configuration, and that peers would accept its certificate.
fn check(config: &Path, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(config).map_err(|error| Failure::new(Exit::Config, error))?;
    let tls = access::read(&loaded)?.tls;
    tls.iter().try_for_each(access::OwnTls::check)?;
    node_config::host(None, &loaded)
        .map_err(|failure| Failure::new(Exit::Config, failure.message).at(config.display()))?;
    let levels = loaded.changeable.log.as_deref().unwrap_or_default();
    log::targets_of("log", levels).map_err(|why| Failure::new(Exit::Config, why).at(config.display()))?;
    check_root(&loaded)?;
    let (node, members, shards) = (loaded.node.node.0, loaded.node.members.len(), loaded.node.shards);
    let problems =
        loaded.changeable.tls_unused.into_iter().chain(tls.and_then(|tls| tls.problem())).collect();
    let checked = Checked { config: config.display().to_string(), node, members, shards, problems };
    print(output, &checked, |out| {
        let (members, shards) = (count(members as u64, "member"), count(shards, "shard"));
        writeln!(out, "{}: OK (node {node} of {members}, {shards})", checked.config)?;
        checked.problems.iter().try_for_each(|problem| writeln!(out, "problem: {problem}"))
    })
}
