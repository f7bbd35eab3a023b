//! `ringway backup` and its subcommands.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use ringway::ShardId;
use ringway::admin::backup::{
    BackupError, BackupNote, BackupOptions, BackupReport, Backups, ClusterLayout, GrowingFile, RestoreOptions,
};

use super::source::Source;
use super::target::Target;
use crate::cli::client::args::WriteArgs;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::output::{Output, bytes, count, print, shell_word, shown};
use crate::cli::process::progress_bar::bar;
use crate::daemon::units::Unit;

/// Command for the backups in a directory.
#[derive(Subcommand, Debug)]
pub(crate) enum BackupCommand {
    /// Back a running cluster up. Only content that the directory does not have yet is copied.
    ///
    /// Every shard is backed up as it was at one moment, while writes go on. The directory then has plain files, named
    /// by their SHA-256, and a list of them for each backup. Copy it elsewhere with any tool.
    ///
    /// A shard without a leader and a file that no node has are named. The rest is backed up, and the exit code is 9.
    Create(CreateBackup),
    /// List the backups in a directory, and show how to configure a new cluster like that of the newest one.
    List {
        /// Directory of the backups.
        dir: PathBuf,
    },
    /// Read all files of a directory of backups again, and compare them with their SHA-256.
    Check {
        /// Directory of the backups.
        dir: PathBuf,
    },
    /// Restore a backup to a plain directory, or to a running node.
    ///
    /// The command goes on past damaged files and names them. It replaces no file, and can be repeated.
    Restore(RestoreBackup),
}

/// `ringway backup create`.
#[derive(Args, Debug)]
pub(crate) struct CreateBackup {
    #[command(flatten)]
    node: WriteArgs,
    /// Directory of the backups; created if missing.
    dir: PathBuf,
    /// Shard to back up; all shards without it. Can be repeated.
    #[arg(long)]
    shard: Vec<u32>,
    /// Keep this number of backups of each shard, and remove older ones with the files that only they need. Backups
    /// of other clusters stay. Incomplete or empty backups do not replace better ones.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    keep: Option<u32>,
    /// Keep the backups of this number of days, and remove older ones. The newest backup of each shard stays. The
    /// longest interval between two backups does not count. Also with a unit, as in 2w.
    #[arg(long, value_name = "DAYS", value_parser = Unit::Days.flag(1..=36_500_u32))]
    keep_days: Option<u32>,
    /// Take the node's own state of a shard that has no leader. It may lack acknowledged changes.
    #[arg(long)]
    allow_stale: bool,
}

/// `ringway backup restore`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("target").required(true))]
pub(crate) struct RestoreBackup {
    /// Directory of the backups.
    dir: PathBuf,
    /// Name of the backup, as `list` shows it; the newest one with files without it.
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Shard to restore; all shards without it. Can be repeated.
    #[arg(long)]
    shard: Vec<u32>,
    /// File or folder to restore, relative to its shard's directory; all files without it. Can be repeated.
    #[arg(long)]
    path: Vec<String>,
    /// Directory to fill, with a folder for each shard. It must be missing, or have only files of this backup.
    #[arg(long, value_name = "DIR", group = "target")]
    to: Option<PathBuf>,
    /// Configuration of a running node on this host. Its shards get the files, and so do the other nodes.
    #[arg(long, group = "target")]
    config: Option<PathBuf>,
}

pub(crate) fn run(command: BackupCommand, output: Output, quiet: bool) -> Result<(), Failure> {
    match command {
        BackupCommand::Create(args) => create(&args, output, quiet),
        BackupCommand::List { dir } => list(&dir, output),
        BackupCommand::Check { dir } => check(&dir, output),
        BackupCommand::Restore(args) => restore(args, output),
    }
}

fn create(args: &CreateBackup, output: Output, quiet: bool) -> Result<(), Failure> {
    let source = Source::new(&args.node)?;
    let bar = bar(quiet);
    let shown = bar.clone();
    let mut options = BackupOptions::default()
        .shards(args.shard.iter().copied().map(ShardId))
        .allow_stale(args.allow_stale)
        .on_progress(move |done, total| {
            shown.set_length(total);
            shown.set_position(done);
        });
    options = args.keep.into_iter().fold(options, BackupOptions::keep);
    options = args.keep_days.into_iter().fold(options, BackupOptions::keep_days);
    let done = Backups::create(&args.dir, &source, &options);
    bar.finish_and_clear();
    let report = match &done {
        Ok(report) => report,
        Err(BackupError::Incomplete(report)) => report,
        Err(error @ BackupError::NoShard(_)) if !args.allow_stale => {
            let why = format!("{error}; ask another node, or take this node's state with --allow-stale");
            return Err(Failure::new(Exit::Unreachable, why));
        }
        Err(_) => return Ok(done.map(drop)?),
    };
    print(output, report, |out| write_created(out, report))?;
    warn_of_left_out(&report.stale, &report.growing);
    report
        .unreadable
        .iter()
        .for_each(|note| log::say(&format!("{note}; no backup is removed until it is mended or moved away")));
    Ok(done.map(drop)?)
}

fn write_created(out: &mut dyn Write, report: &BackupReport) -> io::Result<()> {
    let files = count(report.files as u64, "file");
    let copied = count(report.files_copied as u64, "file");
    let size = bytes(report.bytes);
    let copied_size = bytes(report.bytes_copied);
    writeln!(
        out,
        "backup {}: {files} of {size}, of which {copied} of {copied_size} had to be copied",
        report.backup
    )?;
    report.growing_included.iter().try_for_each(|file| writeln!(out, "backed up while growing: {file}"))?;
    report.missing.iter().try_for_each(|gap| writeln!(out, "not backed up: {gap}"))?;
    report.removed.iter().try_for_each(|name| writeln!(out, "removed backup {name}"))?;
    let mut spared: BTreeMap<&str, Vec<&BackupNote>> = BTreeMap::new();
    report.spared.iter().for_each(|note| spared.entry(&note.why).or_default().push(note));
    spared.values().try_for_each(|notes| match notes[..] {
        [] => Ok(()),
        [one] => writeln!(out, "kept {one}"),
        [.., last] => writeln!(out, "kept {last} (and {} older)", notes.len() - 1),
    })
}

fn warn_of_left_out(stale: &[u32], growing: &[GrowingFile]) {
    stale
        .iter()
        .for_each(|shard| eprintln!("shard {shard} is stale: the backup may lack acknowledged changes"));
    growing.iter().for_each(|file| log::say(&format!("{file} is a growing file, and is not in the backup")));
}

fn list(dir: &Path, output: Output) -> Result<(), Failure> {
    let listed = Backups::open(dir)?.list()?;
    listed.unreadable.iter().for_each(|note| log::say(&note.to_string()));
    print(output, &listed, |out| {
        if listed.backups.is_empty() {
            return writeln!(out, "no backups");
        }
        writeln!(
            out,
            "{:<18} {:>10} {:>12} {:>7} {:>7}  founding  state",
            "name", "files", "size", "shards", "number"
        )?;
        listed.backups.iter().try_for_each(|one| {
            let name = one.name.escape_debug().to_string();
            let size = bytes(one.bytes);
            let number = one.number.map_or_else(|| "-".to_owned(), |number| number.to_string());
            let founding = one.founding.as_deref().unwrap_or("-").escape_debug().to_string();
            let state = if one.complete { "complete" } else { "incomplete" };
            writeln!(
                out,
                "{name:<18} {:>10} {size:>12} {:>7} {number:>7}  {founding:<8.8}  {state}",
                one.files, one.shards
            )
        })?;
        let newest = listed.backups.iter().rev().find_map(|one| one.layout.as_ref());
        newest.map_or(Ok(()), |layout| write_layout(out, layout))
    })
}

/// Writes the command that configures a cluster with this layout.
fn write_layout(out: &mut dyn Write, layout: &ClusterLayout) -> io::Result<()> {
    let s3 = if layout.has_buckets { " --s3" } else { "" };
    let copies = layout.copies.map(|copies| format!(" --copies {copies}")).unwrap_or_default();
    let member = |address: &String| format!(" --member {}", shown(&shell_word(Path::new(address))));
    let members = String::from_iter(layout.members.iter().map(member));
    writeln!(out, "To configure a new cluster like that of the newest backup:")?;
    writeln!(out, "  ringway config init DIR{s3} --shards {}{copies}{members}", layout.shards)?;
    if layout.members.is_empty() {
        writeln!(out, "An older version has made that backup, so add --copies and each --member yourself.")?;
    }
    Ok(())
}

fn check(dir: &Path, output: Output) -> Result<(), Failure> {
    let done = Backups::open(dir)?.check();
    let checked = match &done {
        Ok(checked) => checked,
        Err(BackupError::Damaged(checked)) => checked,
        Err(_) => return Ok(done.map(drop)?),
    };
    print(output, checked, |out| {
        checked
            .damaged
            .iter()
            .try_for_each(|name| writeln!(out, "damaged or missing: {}", name.escape_debug()))?;
        checked.affected.iter().try_for_each(|gap| writeln!(out, "{gap}"))?;
        checked.unreadable.iter().try_for_each(|note| writeln!(out, "{note}"))?;
        writeln!(out, "{} of {} read", count(checked.files as u64, "file"), bytes(checked.bytes))
    })?;
    done.map(drop).map_err(|error| Failure::from(error).with_exit(Exit::Failed))
}

fn restore(args: RestoreBackup, output: Output) -> Result<(), Failure> {
    let backups = Backups::open(&args.dir)?;
    let options = RestoreOptions::default().shards(args.shard.into_iter().map(ShardId)).paths(args.path);
    let options = args.backup.into_iter().fold(options, RestoreOptions::backup);
    let done = match (&args.to, &args.config) {
        (Some(dir), _) => backups.restore_to(dir, &options),
        (None, Some(config)) => backups.restore(&Target::new(config)?, &options),
        (None, None) => unreachable!("one of them is required"),
    };
    let report = match &done {
        Ok(report) => report,
        Err(BackupError::PartlyRestored(report)) => report,
        Err(_) => return Ok(done.map(drop)?),
    };
    print(output, report, |out| {
        let files = count((report.files - report.files_present) as u64, "file");
        let size = bytes(report.bytes);
        let backup = report.backup.escape_debug();
        match report.files_present {
            0 => writeln!(out, "restored {files} of {size} from backup {backup}"),
            present => writeln!(out, "restored {files} from backup {backup}; {present} there already"),
        }?;
        report.differences.iter().try_for_each(|line| writeln!(out, "differs from the backup: {line}"))?;
        report.growing_included.iter().try_for_each(|file| writeln!(out, "was growing: {file}"))?;
        report.failed.iter().try_for_each(|gap| writeln!(out, "not restored: {gap}"))?;
        report.missing.iter().try_for_each(|gap| writeln!(out, "not in the backup: {gap}"))?;
        report.left.iter().try_for_each(|left| writeln!(out, "{left}"))
    })?;
    warn_of_left_out(&report.stale, &report.growing);
    report.others.iter().chain(&report.maybe_newer).for_each(|note| log::say(&format!("passed over {note}")));
    Ok(done.map(drop)?)
}
