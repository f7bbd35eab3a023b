//! Entry point of the command line: parses the arguments, runs the command, and returns the exit code.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use super::access::{certs, secret, token};
use super::bucket::key;
use super::cluster::{self, drain, duties, members};
use super::copy::{digest, pull, serve};
use super::files::{change, cuts, deletions, fetch, follow, repair, segments, sync, trash};
use super::node::{config, doctor, founding, join, lifecycle, reload, status, support};
use super::offline::{adopt, recover, rejoin, seal, verify};
use super::process::exit::{Failure, at};
use super::process::output::{Output, print, write};
use super::process::stop::{
    end_on_signal, reload_signal, stop_on_hang_up, stop_signal, survive_own_writes, survive_stray_signals,
};
use super::process::{limit, log};
use super::run::runner;
use super::{backup, bucket, help, up};
use crate::daemon::{Empty, open_files};

/// Version of the program, and the highest level of a cluster that it supports.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (level ", env!("CARGO_PKG_VERSION_PATCH"), ")");

/// Replicates the immutable files of storage engines to several hosts, verified by SHA-256.
#[derive(Parser, Debug)]
#[command(name = "ringway", version = VERSION, propagate_version = true, max_term_width = 100)]
#[command(
    after_help = "Exit codes: 0 done, 1 failed, 2 usage, 3 configuration, secret or root, 4 authentication, \
5 disk full, 6 no leader or no answer in time, 7 damaged log, snapshot or restored backup, \
8 not ready or not healthy, 9 incomplete, 130 interrupted."
)]
pub(crate) struct Cli {
    /// Command to run.
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Format of standard output.
    #[arg(short, long, global = true, value_enum, default_value_t)]
    pub(crate) output: Output,
    /// Log more (-v information, -vv debugging, -vvv every step of the consensus library).
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub(crate) verbose: u8,
    /// Log errors only, without progress.
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub(crate) quiet: bool,
}

/// The commands.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Run a local test cluster, each node in its own process.
    Up(up::Up),
    /// Run one node of a cluster.
    Node(lifecycle::Node),
    /// Make a new node from a join token, run it, and add it.
    Join(join::Join),
    /// Run an engine while this host's node has the writer lease.
    ///
    /// Start the command on every node whose `[register.N]` has `engine` or `markers`. The engine finds the directory
    /// in RINGWAY_DIRECTORY. When it ends, the command waits for a last cut and exits with the engine's code.
    Run(runner::Run),
    /// Wait for the cuts of an engine's directory.
    #[command(subcommand)]
    Cuts(cuts::CutsCommand),
    /// Write the configurations of a new cluster, or check one.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Serve a directory to `ringway pull`.
    Serve(serve::Serve),
    /// Copy a directory from `ringway serve`.
    ///
    /// The copy is verified, resumable and durable. A repeated pull fetches only what changed.
    Pull(pull::Pull),
    /// Print digests of files.
    Digest(digest::Digest),
    /// Check what this host offers a node, and what to change.
    Doctor(doctor::Doctor),
    /// Show the state of a running node.
    Status(status::Status),
    /// List the members of the cluster, or change them.
    Members(members::Members),
    /// Show the whole cluster, or change its leases and placement.
    ///
    /// Any node shows the level, the members with their duties, leaders, lag, disks and versions, and the verdict.
    Cluster(cluster::Cluster),
    /// List, make and restore the buckets of S3.
    #[command(subcommand)]
    Bucket(bucket::BucketCommand),
    /// Add, list and remove the access keys of S3.
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// List the segments and the growing files of a shard.
    Segments(segments::Segments),
    /// Write the verified content of a segment.
    Fetch(fetch::Fetch),
    /// Write a growing file as it grows, from any node.
    ///
    /// An interrupted command goes on where it was.
    Follow(follow::Follow),
    /// Register complete files, so that every replica gets them.
    ///
    /// Ask the node that has the files in its shard's directory.
    Register(change::Register),
    /// Delete registered files on every replica.
    ///
    /// The node that registered a file leaves it to its engine.
    Delete(change::Delete),
    /// Register new files and delete their sources in one step.
    Compact(change::Compact),
    /// Wait until a node is up to date.
    ///
    /// The command returns when the node has every segment that was committed when the command began. Writes can go on
    /// meanwhile.
    Sync(sync::Sync),
    /// Ask the leader of a group to hand over to another member.
    TransferLeader(duties::TransferLeader),
    /// Read a running node's segments, and repair damaged ones.
    ///
    /// A node does so by itself, every 14 days for each segment unless it is configured otherwise. The chunks that
    /// differ come from the other replicas.
    Scrub(repair::Scrub),
    /// Decide about a registered file that somebody has changed.
    ///
    /// `ringway status` names such files.
    Repair(repair::Repair),
    /// Decide about a mass deletion in a watched directory, or about a kept cut.
    ///
    /// If more than half of the bytes of a directory with `[register.N]` vanish, no node deletes them until this
    /// command confirms it. With markers they are deleted, and the cut before is kept. Ask the node that watches the
    /// directory, or that makes its cuts.
    #[command(subcommand)]
    Deletions(deletions::DeletionsCommand),
    /// Compare every segment of a data root with its digest.
    ///
    /// The command lists damaged files, exits with 1 if there are any, and changes nothing. To repair them, start the
    /// node and run `ringway scrub`. For a directory that `ringway pull` filled, compare `ringway digest` of both ends.
    Verify(verify::Verify),
    /// Prepare a node for maintenance.
    ///
    /// Other nodes get its leases and the groups that it leads. The command waits until each of its files has a copy
    /// elsewhere.
    Drain(drain::Drain),
    /// Collect a node's status, log and metrics, without secrets.
    Support(support::Support),
    /// Back a running cluster up as plain files, and restore it.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// List and restore deleted or replaced files.
    ///
    /// Each node keeps such files for a day and up to a tenth of its disk, unless it is configured otherwise.
    #[command(subcommand)]
    Trash(trash::TrashCommand),
    /// Turn the copy of a node's root into the root of a new node.
    ///
    /// The copy may come from a volume's clone or a backup; no node may run on it. The command removes the logs, votes
    /// and membership of the original and keeps the segments, which are read and verified. Then start the node and run
    /// `ringway members add`.
    Adopt(adopt::Adopt),
    /// Continue from a stopped node after a lost majority.
    ///
    /// Use this command only if the majority is lost for good.
    Recover(recover::Recover),
    /// Seal a stopped node's root, to move it to another disk.
    ///
    /// The node no longer starts on the original. Copy it with `cp -a` or `rsync -aH`, also to another host, then run
    /// `ringway take` with the configuration of the copy. The node keeps its votes and fetches nothing again.
    Seal(seal::Seal),
    /// Unseal the copy of a moved root.
    Take(seal::Take),
    /// Replace the damaged log or snapshot of a node by its peers'.
    ///
    /// The command moves the damaged files aside; the next start fetches the log, but not the segments that the disk
    /// has. The node stays a member and votes again when it has caught up. The other members need a majority without
    /// this node, so this does not work in a cluster of two. For a shard that it cannot open, the node may keep
    /// running.
    Rejoin(rejoin::Rejoin),
    /// Make an authority and certificates, or renew them.
    ///
    /// The directory has one file for each node, with the certificate and its private key. Copy the file to its node,
    /// and `authority.pem` to all of them. A running node takes up a new file by itself.
    Certs(certs::Certs),
    /// Print an admin token that ends, or permits only to read.
    Token(token::Token),
    /// Let a node read its configuration again, as SIGHUP does.
    ///
    /// Secrets, certificates, time limits, rates and the log change at once. The command names every other key that was
    /// changed and needs a restart.
    Reload(reload::Reload),
    /// Create secrets.
    #[command(subcommand)]
    Secret(secret::SecretCommand),
    /// Print a completion script for a shell.
    Completions {
        /// Shell.
        shell: clap_complete::Shell,
    },
    /// Write the manual pages of all commands to a directory.
    Man {
        /// Directory to fill; created if missing.
        dir: PathBuf,
    },
}

/// Returns all commands, with their examples.
pub(super) fn grammar() -> clap::Command {
    help::with_examples(Cli::command(), "ringway")
}

pub(crate) fn main() -> ExitCode {
    let matches = help::grouped(grammar()).get_matches();
    let mut cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if let (Command::Run(run), Some((_, given))) = (&mut cli.command, matches.subcommand()) {
        run.drop_default(given);
    }
    let prepared = prepare_process(&cli.command).and_then(|()| Ok(limit::start(&matches)?));
    log::start(cli.verbose, cli.quiet);
    let output = cli.output;
    match prepared.and_then(|()| run(cli)) {
        Ok(()) => {
            log::finish(None);
            ExitCode::SUCCESS
        }
        Err(failure) => {
            let failure = match failure.kind == ringway::ErrorKind::TooManyOpenFiles {
                true => Failure { message: open_files::explain(&failure.message), ..failure },
                false => failure,
            };
            log::finish(Some(&failure.last_lines(output)));
            failure.exit.into()
        }
    }
}

/// Sets the handling of signals, the way of the log, and the limit of open files.
fn prepare_process(command: &Command) -> Result<(), Failure> {
    // `run` passes most signals on. Its engine would inherit a higher limit, and may not expect one.
    if matches!(command, Command::Run(_)) {
        stop_signal()?;
        survive_own_writes()?;
        return Ok(log::detach()?);
    }
    let reloads = matches!(command, Command::Node(_) | Command::Join(_));
    let serves = reloads || matches!(command, Command::Up(_) | Command::Serve(_));
    // These commands look at the flag themselves, so that they can stop cleanly.
    if serves || matches!(command, Command::Pull(_)) {
        stop_signal()?;
        if reloads { reload_signal().map(drop) } else { stop_on_hang_up() }?;
    } else {
        end_on_signal()?;
    }
    if serves {
        survive_own_writes()?;
        survive_stray_signals()?;
        log::detach()?;
    }
    ringway::internal::raise_open_files();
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
        Command::Up(args) => up::run(&args, output, up::Verbosity { verbose, quiet }),
        Command::Node(args) => lifecycle::run(&args, output),
        Command::Join(args) => join::run(&args, output),
        Command::Config(config::ConfigCommand::Check { config }) => config::check(&config, output),
        Command::Config(config::ConfigCommand::Permit { config }) => founding::permit(&config, output),
        Command::Config(config::ConfigCommand::Init(args)) => config::init(&args, output),
        Command::Run(args) => runner::run(args, quiet),
        Command::Cuts(cuts::CutsCommand::Wait(of)) => cuts::run(&of, output),
        Command::Serve(args) => serve::run(args, output, quiet),
        Command::Pull(args) => pull::run(args, output, quiet),
        Command::Digest(args) => digest::run(&args, output),
        Command::Doctor(args) => doctor::run(&args, output),
        Command::Status(args) => status::run(&args, output, verbose > 0),
        Command::Members(args) => members::run(args, output),
        Command::Cluster(args) => cluster::run(args, output),
        Command::Compact(args) => change::compact(&args, output),
        Command::Fetch(args) => fetch::run(&args),
        Command::Follow(args) => follow::run(&args),
        Command::Segments(args) => segments::run(&args, output),
        Command::Register(args) => change::register(&args, output),
        Command::Delete(args) => change::delete(&args, output),
        Command::Sync(args) => sync::run(&args, output, quiet),
        Command::TransferLeader(args) => duties::transfer_leader(&args, output),
        Command::Scrub(args) => repair::scrub(&args, output, quiet),
        Command::Repair(args) => repair::repair(args, output),
        Command::Deletions(args) => deletions::run(&args, output),
        Command::Verify(args) => verify::run(&args, output, quiet),
        Command::Drain(args) => drain::run(&args, output),
        Command::Support(args) => support::run(&args, output),
        Command::Backup(args) => backup::run(args, output, quiet),
        Command::Key(args) => key::run(args, output),
        Command::Bucket(args) => bucket::run(args, output, quiet),
        Command::Trash(args) => trash::run(args, output),
        Command::Adopt(args) => adopt::run(&args, output),
        Command::Recover(args) => recover::run(&args, output),
        Command::Seal(args) => seal::seal_original(&args, output),
        Command::Take(args) => seal::take_copy(&args, output),
        Command::Rejoin(args) => rejoin::run(&args, output),
        Command::Certs(args) => certs::run(&args, output),
        Command::Token(args) => token::make_token(&args, output),
        Command::Reload(args) => reload::run(&args, output),
        Command::Secret(secret::SecretCommand::New { file }) => secret::run(&file, output),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "ringway", &mut script);
            write(|out| out.write_all(&script))
        }
        Command::Man { dir } => write_manual(&dir, output),
    }
}

fn write_manual(dir: &Path, output: Output) -> Result<(), Failure> {
    fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(grammar(), dir)).map_err(at(dir))?;
    print(output, &Empty {}, |out| writeln!(out, "created manual pages: {}", dir.display()))
}
