//! Arguments of `ringway pull`.

use std::num::NonZeroU16;
use std::path::PathBuf;

use clap::Args;

use super::args::{SecretFile, TlsOfPeer};
use crate::daemon::Address;
use crate::daemon::units::Unit;

/// `ringway pull`.
#[derive(Args, Debug)]
pub(crate) struct Pull {
    /// Address of `ringway serve`.
    pub(crate) address: Address,
    /// Directory to fill; created if missing.
    pub(crate) dest: PathBuf,
    #[command(flatten)]
    pub(crate) secret: SecretFile,
    #[command(flatten)]
    pub(crate) tls: TlsOfPeer,
    /// Also copy empty folders, modes, modification times, and symbolic links that stay inside the tree.
    #[arg(long)]
    pub(crate) archive: bool,
    /// Delete files that an earlier pull created and the source no longer has. Nothing is deleted if the source lists
    /// no file at all.
    #[arg(long)]
    pub(crate) delete: bool,
    /// As --delete, and also if the source lists no file at all, as it does when its disk is not mounted.
    #[arg(long)]
    pub(crate) delete_all: bool,
    /// Pull only files that match. `*` matches within a name, `**` also across folders; a pattern without `/` matches
    /// names at any depth, and a folder stands for everything in it. Can be repeated.
    #[arg(long, value_name = "PATTERN")]
    pub(crate) include: Vec<String>,
    /// Leave matching files alone: they are neither fetched nor deleted. Can be repeated.
    #[arg(long, value_name = "PATTERN")]
    pub(crate) exclude: Vec<String>,
    /// Change nothing, and list what would be fetched and deleted.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Largest number of bytes to receive in a second, such as 500K, 10MiB or 1.5G.
    #[arg(long, value_name = "RATE", value_parser = Unit::BytesPerSecond.flag(1..=u64::MAX))]
    pub(crate) limit: Option<u64>,
    /// Wait on a full disk instead of failing.
    #[arg(long)]
    pub(crate) wait_for_space: bool,
    /// Number of cores to use for a copy of 64 MiB or more, from 1 to 9. By default as many as the process may use, at
    /// most 4.
    #[arg(long)]
    pub(crate) cores: Option<NonZeroU16>,
}
