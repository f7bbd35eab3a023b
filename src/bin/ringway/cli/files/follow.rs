//! `ringway follow`: writes a growing file to a file or to standard output, as it grows.
//!
//! `follow` keeps its place in a file. Interrupted at any moment, it goes on there: the copy is first truncated to
//! the place, because the bytes are written before it. A place names its path, and the node tells whether that still
//! has the bytes before it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use ringway::TailPlace;
use ringway::internal::replace_flushed;
use ringway::status::{ShardTails, TailStatus};
use serde::{Deserialize, Serialize};

use super::stale::{AllowStale, warn_of_stale};
use crate::cli::client::args::{OfShard, WriteArgs};
use crate::cli::client::endpoint::cluster_client;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::output::bytes as size;
use crate::daemon::{TailBody, routes};

/// Time for which the node waits for bytes.
const WAIT: Duration = Duration::from_secs(2);
/// Pause before a node that does not answer is asked again.
const PAUSE: Duration = Duration::from_millis(200);
/// Silence of a writer from which on a status names it.
const SILENT_MILLIS: u64 = 5000;

/// `ringway follow`.
#[derive(Args, Debug)]
pub(crate) struct Follow {
    #[command(flatten)]
    node: WriteArgs,
    #[command(flatten)]
    shard: OfShard,
    /// File to write; standard output without it. The command replaces it, or goes on at its stored place.
    /// It refuses a place in another file, also in an earlier one of the same path.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// File with the command's place; `FILE.place` with `--to FILE`.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Name under which the node reports the command's lag.
    #[arg(long, value_name = "NAME")]
    reader: Option<String>,
    /// Attempts at a node that does not answer, five in a second.
    #[arg(long, default_value_t = 150)]
    attempts: u32,
    #[command(flatten)]
    stale: AllowStale,
    /// Path relative to the shard's directory.
    path: String,
}

/// Content of the file with the place. Version 0.1.19 wrote the place alone.
#[derive(Serialize, Deserialize)]
struct Stored {
    shard: u32,
    path: String,
    place: TailPlace,
}

/// Output of the command, and its place.
struct Copy<'a> {
    args: &'a Follow,
    /// `None` is standard output.
    file: Option<File>,
    /// Name of the output for messages.
    name: PathBuf,
    state: Option<PathBuf>,
    place: TailPlace,
    /// Number of bytes at the beginning of the file that are compared, and not written. Their place named no path.
    unproven: u64,
}

pub(crate) fn run(args: &Follow) -> Result<(), Failure> {
    let mut endpoint = cluster_client(&args.node)?;
    let mut copy = Copy::open(args)?;
    let mut attempts = 0;
    let shard = args.shard.id;
    let mut is_first = true;
    let mut is_resumed = copy.place.offset > 0;
    let mut is_mixed = false;
    loop {
        let wait_millis = u64::try_from(WAIT.as_millis()).unwrap_or(u64::MAX);
        let ask = |stale| {
            let place = Some(copy.place.to_string());
            let reader = args.reader.clone();
            let body = TailBody { shard, path: args.path.clone(), place, reader, wait_millis, stale };
            Ok((endpoint.call::<routes::Tail>(&body)?, stale))
        };
        let asked = Instant::now();
        let (routes::TailPiece { head, bytes }, is_stale) = match args.stale.ask(ask) {
            Ok(answer) => answer,
            Err(error) if error.is_passing() && attempts < args.attempts => {
                thread::sleep(PAUSE);
                endpoint = cluster_client(&args.node).unwrap_or(endpoint);
                // The wait for a frozen node, or for a leader, counts as the attempts that fit into it.
                let waited =
                    u32::try_from(asked.elapsed().as_millis() / PAUSE.as_millis()).unwrap_or(u32::MAX);
                attempts = attempts.saturating_add(waited);
                continue;
            }
            Err(error) => return Err(Failure::from(error).at(&args.path)),
        };
        attempts = 0;
        let place: TailPlace =
            head.place.parse().map_err(|_| Failure::failed("the answer has no place".to_owned()))?;
        // A reader may start before the writer, so an absent file is no failure.
        if std::mem::take(&mut is_first) && place == TailPlace::default() && !head.gap && !head.end {
            log::say(&format!("ringway: {:?} does not exist yet, or has no bytes; waiting", args.path));
        }
        if head.gap && is_resumed && place.offset == 0 {
            return Err(copy.misfit("the path has none of these bytes any more"));
        }
        is_resumed &= bytes.is_empty();
        if head.gap {
            is_mixed |= copy.file.is_none();
            log::say(&format!("ringway: the bytes after {place} were replaced; the copy goes on from there"));
            copy.truncate(place)?;
        } else {
            copy.append(&bytes, place)?;
        }
        if !head.end {
            continue;
        } else if copy.unproven > 0 {
            return Err(copy.misfit("the path has fewer bytes"));
        } else if is_mixed {
            return Err(Failure::new(
                Exit::Incomplete,
                "the output has bytes that were replaced; use `--to`",
            ));
        } else if is_stale {
            warn_of_stale(shard);
        }
        return Ok(());
    }
}

impl<'a> Copy<'a> {
    fn open(args: &'a Follow) -> Result<Self, Failure> {
        let state = args.state.clone().or_else(|| {
            let mut name = args.to.clone()?.into_os_string();
            name.push(".place");
            Some(name.into())
        });
        let name = args.to.clone().unwrap_or_else(|| "standard output".into());
        let mut copy = Self { args, file: None, name, state, place: TailPlace::default(), unproven: 0 };
        copy.load()?;
        let Some(path) = &args.to else { return Ok(copy) };
        let mut options = OpenOptions::new();
        options.read(copy.unproven > 0).append(true).create(true).mode(0o600);
        let file = options.open(path).map_err(|error| Failure::from(error).at(path.display()))?;
        let found = file.metadata().map_err(|error| Failure::from(error).at(path.display()))?.len();
        let stored = copy.place.offset.max(copy.unproven);
        if found < stored {
            return Err(copy.misfit(&format!("it has {found} bytes, and its place is after {stored}")));
        }
        copy.file = Some(file);
        copy.truncate(copy.place)?;
        Ok(copy)
    }

    /// Reads the stored place, if there is one.
    fn load(&mut self) -> Result<(), Failure> {
        let Some(state) = &self.state else { return Ok(()) };
        let text = match fs::read_to_string(state) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            text => text.map_err(|error| Failure::from(error).at(state.display()))?,
        };
        if let Ok(place) = text.trim().parse::<TailPlace>() {
            match self.args.to {
                Some(_) => self.unproven = place.offset,
                None if place.epoch == 0 && place.offset > 0 => {
                    return Err(self.misfit("the place of an older version does not tell its file"));
                }
                None => self.place = place,
            }
            return Ok(());
        }
        let unread =
            |error| Failure::new(Exit::Usage, format!("it has no place: {error}")).at(state.display());
        let Stored { shard, path, place } = serde_json::from_str(&text).map_err(unread)?;
        if place.offset > 0 && (shard, &path) != (self.args.shard.id, &self.args.path) {
            return Err(self.misfit(&format!("it has the bytes of {path:?} in shard {shard}")));
        }
        self.place = place;
        Ok(())
    }

    /// Forgets the bytes after a place. Unproven bytes stay, and are compared again.
    fn truncate(&mut self, place: TailPlace) -> Result<(), Failure> {
        // The place goes back first: a longer copy is truncated at the next start.
        self.keep(place)?;
        let file = self.file.as_ref().filter(|_| self.unproven == 0);
        file.map_or(Ok(()), |file| file.set_len(place.offset))
            .map_err(|error| Failure::from(error).at(self.name.display()))
    }

    fn append(&mut self, bytes: &[u8], place: TailPlace) -> Result<(), Failure> {
        if bytes.is_empty() {
            return Ok(());
        }
        let bytes = self.prove(bytes)?;
        let written = match &mut self.file {
            Some(_) if bytes.is_empty() => Ok(()),
            Some(file) => file.write_all(bytes).and_then(|()| file.sync_data()),
            None => io::stdout().lock().write_all(bytes).and_then(|()| io::stdout().flush()),
        };
        written.map_err(|error| Failure::from(error).at(self.name.display()))?;
        self.keep(place)
    }

    /// Compares the next bytes with the unproven ones of the file. Returns those that follow them.
    fn prove<'b>(&mut self, bytes: &'b [u8]) -> Result<&'b [u8], Failure> {
        let Some(file) = self.file.as_ref().filter(|_| self.unproven > 0) else { return Ok(bytes) };
        let left = usize::try_from(self.unproven - self.place.offset).unwrap_or(usize::MAX);
        let (compared, rest) = bytes.split_at(left.min(bytes.len()));
        let mut own = vec![0; compared.len()];
        file.read_exact_at(&mut own, self.place.offset)
            .map_err(|error| Failure::from(error).at(self.name.display()))?;
        if own != compared {
            return Err(self.misfit("the path has other bytes"));
        }
        if compared.len() == left {
            file.set_len(self.unproven).map_err(|error| Failure::from(error).at(self.name.display()))?;
            self.unproven = 0;
        }
        Ok(rest)
    }

    /// Replaces the stored place. That of unproven bytes stays until they are compared.
    fn keep(&mut self, place: TailPlace) -> Result<(), Failure> {
        self.place = place;
        let Some(path) = self.state.as_ref().filter(|_| self.unproven == 0) else { return Ok(()) };
        let mut new = path.clone().into_os_string();
        new.push(".new");
        let stored = Stored { shard: self.args.shard.id, path: self.args.path.clone(), place };
        let text = serde_json::to_string(&stored).expect("plain values serialise") + "\n";
        let write = |file: &mut File| file.write_all(text.as_bytes());
        replace_flushed(path, new.as_ref(), 0o600, write)
            .map_err(|error| Failure::from(error).at(path.display()))
    }

    /// Returns the refusal to go on at the stored place.
    fn misfit(&self, why: &str) -> Failure {
        let state = self.state.as_deref().unwrap_or(Path::new("")).display();
        let why = format!("it cannot go on with {:?}: {why}; remove {state} to begin again", self.args.path);
        Failure::new(Exit::Usage, why).at(self.name.display())
    }
}

/// Writes the growing files of a shard on a node, and what replicas and readers lack.
pub(crate) fn write_growing(out: &mut dyn Write, growing: &ShardTails, shard: u32) -> io::Result<()> {
    for tail in growing.tails.iter().filter(|tail| tail.shard == shard) {
        write_tail(out, tail)?;
    }
    for reader in growing.readers.iter().filter(|reader| reader.shard == shard && reader.lag_bytes > 0) {
        let lacks = size(reader.lag_bytes);
        let millis = reader.lag_millis;
        writeln!(out, "  reader {}: lacks {lacks} of {}, since {millis} ms", reader.name, reader.path)?;
    }
    Ok(())
}

/// Writes the line of one growing file.
pub(super) fn write_tail(out: &mut dyn Write, tail: &TailStatus) -> io::Result<()> {
    let way = if tail.is_writer { "written here" } else { "copied as it grows" };
    match tail.is_missing {
        true => write!(out, "  {}: growing, no copy here", tail.path)?,
        false => write!(out, "  {}: {} so far, {way}", tail.path, size(tail.place.offset))?,
    }
    if let Some(writer) = tail.writer.filter(|_| !tail.is_writer) {
        write!(out, ", last opened by node {writer}")?;
    }
    if let Some(millis) = tail.heard_millis.filter(|millis| *millis >= SILENT_MILLIS) {
        write!(out, ", no writer heard for {} s", millis / 1000)?;
    }
    if !tail.voters.is_empty() {
        write!(out, ", voters {:?}", tail.voters)?;
    }
    for replica in tail.replicas.iter().filter(|replica| replica.received < tail.end) {
        write!(out, ", node {} lacks {}", replica.node, size(tail.end - replica.received))?;
    }
    writeln!(out)
}
