//! Arguments of `ringway backup`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::args::Steered;
use crate::daemon::units::Unit;

/// `ringway backup`.
#[derive(Args, Debug)]
pub(crate) struct Backup {
    #[command(subcommand)]
    pub(crate) command: BackupCommand,
}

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
    /// List the backups in a directory.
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
    pub(crate) node: Steered,
    /// Directory of the backups; created if missing.
    pub(crate) dir: PathBuf,
    /// Shard to back up; all shards without it. Can be repeated.
    #[arg(long)]
    pub(crate) shard: Vec<u32>,
    /// Keep this number of backups of each shard, and remove older ones with the files that only they need. Backups
    /// of other clusters stay. Incomplete or empty backups do not replace better ones.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) keep: Option<u32>,
    /// Keep the backups of this number of days, and remove older ones. The newest backup of each shard stays.
    /// Also with a unit, as in 2w.
    #[arg(long, value_name = "DAYS")]
    #[arg(value_parser = Unit::Days.flag(1..=36_500_u32))]
    pub(crate) keep_days: Option<u32>,
    /// Take the node's own state of a shard that has no leader. It may lack acknowledged changes.
    #[arg(long)]
    pub(crate) allow_stale: bool,
}

/// `ringway backup restore`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("target").required(true))]
pub(crate) struct RestoreBackup {
    /// Directory of the backups.
    pub(crate) dir: PathBuf,
    /// Name of the backup, as `list` shows it; the newest one with files without it.
    #[arg(long, value_name = "NAME")]
    pub(crate) backup: Option<String>,
    /// Shard to restore; all shards without it. Can be repeated.
    #[arg(long)]
    pub(crate) shard: Vec<u32>,
    /// File or folder to restore, relative to its shard's directory; all files without it. Can be repeated.
    #[arg(long)]
    pub(crate) path: Vec<String>,
    /// Directory to fill, with a folder for each shard. It must be missing, or have only files of this backup.
    #[arg(long, value_name = "DIR", group = "target")]
    pub(crate) to: Option<PathBuf>,
    /// Configuration of a running node on this host. Its shards get the files, and so do the other nodes.
    #[arg(long, group = "target")]
    pub(crate) config: Option<PathBuf>,
}
