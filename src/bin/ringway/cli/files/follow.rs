//! `ringway follow`: writes a growing file to a file or to standard output, as it grows.
//!
//! `follow` keeps its place in a file. Interrupted at any moment, it goes on there: the copy is first truncated to
//! the place, because the bytes are written before it.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use ringway::engine::{ShardTails, TailPlace, TailStatus};
use ringway::internal::replace_flushed;

use crate::cli::client::args::{OfShard, WriteArgs};
use crate::cli::client::endpoint::cluster_client;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::output::bytes as size;
use crate::daemon::{TailBody, TailHead};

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
    /// Path relative to the shard's directory.
    path: String,
}

/// Output of the command, and its place.
struct Copy {
    /// `None` is standard output.
    file: Option<File>,
    /// Name of the output for messages.
    name: PathBuf,
    state: Option<PathBuf>,
    place: TailPlace,
}

pub(crate) fn run(args: &Follow) -> Result<(), Failure> {
    let mut endpoint = cluster_client(&args.node)?;
    let mut copy = Copy::open(args)?;
    let mut attempts = 0;
    let shard = args.shard.id;
    let mut is_first = true;
    loop {
        let place = Some(copy.place.to_string());
        let wait_millis = u64::try_from(WAIT.as_millis()).unwrap_or(u64::MAX);
        let body =
            TailBody { shard, path: args.path.clone(), place, reader: args.reader.clone(), wait_millis };
        let asked = Instant::now();
        let answer = match endpoint.post_for_bytes("/v1/tail", &body) {
            Ok(answer) => answer,
            Err(error) if error.is_passing() && attempts < args.attempts => {
                thread::sleep(PAUSE);
                endpoint = cluster_client(&args.node).unwrap_or(endpoint);
                // The wait for a frozen node counts as the attempts that fit into it.
                let waited =
                    u32::try_from(asked.elapsed().as_millis() / PAUSE.as_millis()).unwrap_or(u32::MAX);
                attempts = attempts.saturating_add(if error.is_given_up() { waited } else { 1 });
                continue;
            }
            Err(error) => return Err(Failure::from(error).at(&args.path)),
        };
        attempts = 0;
        let (head, bytes) = read(&answer).ok_or_else(|| Failure::failed("the answer is none".to_owned()))?;
        let place = head.place.parse().map_err(|_| Failure::failed("the answer has no place".to_owned()))?;
        // A reader may start before the writer, so an absent file is no failure.
        if std::mem::take(&mut is_first) && place == TailPlace::default() && !head.gap && !head.end {
            log::say(&format!("ringway: {:?} does not exist yet, or has no bytes; waiting", args.path));
        }
        if head.gap {
            log::say(&format!("ringway: the bytes after {place} were replaced; the copy goes on from there"));
            copy.truncate(place)?;
        } else {
            copy.append(bytes, place)?;
        }
        if head.end {
            return Ok(());
        }
    }
}

pub(crate) fn read(answer: &[u8]) -> Option<(TailHead, &[u8])> {
    let end = answer.iter().position(|byte| *byte == b'\n')?;
    Some((serde_json::from_slice(&answer[..end]).ok()?, &answer[end + 1..]))
}

impl Copy {
    fn open(args: &Follow) -> Result<Self, Failure> {
        let state = args.state.clone().or_else(|| {
            let mut name = args.to.clone()?.into_os_string();
            name.push(".place");
            Some(name.into())
        });
        let place = state.as_deref().map_or(Ok(TailPlace::default()), load)?;
        let options = || OpenOptions::new().write(true).create(true).truncate(false).clone();
        let open = |path: &PathBuf| options().open(path).map_err(|error| failed(&error, path));
        let file = args.to.as_ref().map(open).transpose()?;
        let name = args.to.clone().unwrap_or_else(|| "standard output".into());
        let mut copy = Self { file, name, state, place };
        if let (Some(file), Some(path)) = (&copy.file, &args.to) {
            let found = file.metadata().map_err(|error| failed(&error, path))?.len();
            if found < place.offset {
                let why =
                    format!("it has {found} bytes, and its place is {place}; remove both to begin again");
                return Err(Failure::new(Exit::Usage, why).at(path.display()));
            }
            copy.truncate(place)?;
        }
        Ok(copy)
    }

    /// Forgets the bytes after a place.
    fn truncate(&mut self, place: TailPlace) -> Result<(), Failure> {
        // The place goes back first: a longer copy is truncated at the next start.
        self.keep(place)?;
        if let Some(file) = &mut self.file {
            let truncated = file.set_len(place.offset).and_then(|()| file.seek(SeekFrom::End(0)));
            truncated.map_err(|error| failed(&error, &self.name))?;
        }
        Ok(())
    }

    fn append(&mut self, bytes: &[u8], place: TailPlace) -> Result<(), Failure> {
        if bytes.is_empty() {
            return Ok(());
        }
        let written = match &mut self.file {
            Some(file) => file.write_all(bytes).and_then(|()| file.sync_data()),
            None => io::stdout().lock().write_all(bytes).and_then(|()| io::stdout().flush()),
        };
        written.map_err(|error| failed(&error, &self.name))?;
        self.keep(place)
    }

    /// Replaces the stored place.
    fn keep(&mut self, place: TailPlace) -> Result<(), Failure> {
        self.place = place;
        let Some(path) = &self.state else { return Ok(()) };
        let mut new = path.clone().into_os_string();
        new.push(".new");
        let write = |file: &mut File| file.write_all(format!("{place}\n").as_bytes());
        replace_flushed(path, new.as_ref(), 0o666, write).map_err(|error| failed(&error, path))
    }
}

fn load(path: &Path) -> Result<TailPlace, Failure> {
    let mut text = String::new();
    match File::open(path).and_then(|mut file| file.read_to_string(&mut text)) {
        Ok(_) => text.trim().parse().map_err(|error| Failure::new(Exit::Usage, error).at(path.display())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(TailPlace::default()),
        Err(error) => Err(failed(&error, path)),
    }
}

fn failed(error: &io::Error, path: &Path) -> Failure {
    Failure::failed(error).at(path.display())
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
