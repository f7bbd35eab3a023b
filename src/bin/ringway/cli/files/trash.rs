//! `ringway trash`: lists, restores and empties the trash, through a running node.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use clap::{Args, Subcommand};
use ringway::admin::trash::{
    NotRestored, TrashError, TrashListing, TrashRestored, TrashSelection, TrashSource, TrashedFile,
    UnaskedNode,
};
use ringway::internal::RemoteReason;
use ringway::internal::buckets::{bucket_of, place_of};
use ringway::internal::with_folders;
use ringway::status::TrashStatus;
use ringway::{Digest, ErrorKind, SegmentId, ShardId};
use serde::Serialize;

use crate::cli::client::args::WriteArgs;
use crate::cli::client::endpoint::{Endpoint, cluster_client, write_client_within};
use crate::cli::client::time::TypedTime;
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::moment;
use crate::cli::process::output::{Output, bytes, count, list as numbers, print, shown};
use crate::daemon::{
    StatusReport, TrashContentBody, TrashEmptied, TrashEmptyBody, TrashListBody, TrashRestoreBody, routes,
};

/// Time to wait for a node that restores or empties. It answers when it has done all.
const WORK_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Commands about the trash.
#[derive(Subcommand, Debug)]
pub(crate) enum TrashCommand {
    /// List the files in the trashes of all nodes, and the earlier versions of keys.
    List(Selected),
    /// Bring deleted files back into their shard, or copy them to a directory.
    ///
    /// A key comes back with its bucket. To undo overwrites too, use `ringway bucket restore`.
    ///
    /// The content comes from any node that has it, and is verified. Files that are missing in a watched directory come
    /// back too, if the command asks the node that watches it. The command goes on after a file that fails, and can be
    /// repeated.
    Restore(RestoreTrash),
    /// Remove the files in the trash of one node for good.
    ///
    /// The earlier versions of keys stay, and the exit code is then 9. `ringway bucket forget` erases them.
    Empty(EmptyTrash),
}

/// Files of the trash.
#[derive(Args, Debug)]
pub(crate) struct Selected {
    #[command(flatten)]
    node: WriteArgs,
    /// Shard of the files. Without it, all shards; with paths or a segment, shard 0 or that of their bucket.
    #[arg(long)]
    shard: Option<u32>,
    /// Only files removed since then: an age such as 15m or 1d, or a time such as 14:05, "2026-12-24 18:00" or
    /// 2026-12-24T18:00:00Z. A time without a zone is local.
    #[arg(long, value_name = "TIME", value_parser = TypedTime::parse)]
    since: Option<TypedTime>,
    /// Only the version with this id, as `list` shows it.
    #[arg(long, value_name = "ID")]
    segment: Option<SegmentId>,
    /// Only these files, folders or buckets, relative to the shard's directory.
    paths: Vec<String>,
}

/// `ringway trash restore`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("files").args(["since", "segment", "paths"]).required(true).multiple(true))]
pub(crate) struct RestoreTrash {
    #[command(flatten)]
    files: Selected,
    /// Copy the files to this directory on this host, with a folder for each shard, and leave the shards as they are.
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
    /// Replace newer files that have the same paths. Without it, the command names them and leaves them.
    #[arg(long)]
    overwrite: bool,
}

/// `ringway trash empty`.
#[derive(Args, Debug)]
pub(crate) struct EmptyTrash {
    #[command(flatten)]
    node: WriteArgs,
    /// Shard whose files go; all shards without it.
    #[arg(long)]
    shard: Option<u32>,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Serialize)]
struct Listed {
    files: Vec<TrashedFile>,
    unasked: Vec<UnaskedNode>,
}

#[derive(Serialize)]
struct Restored {
    restored: u64,
    present: u64,
    failed: u64,
    shards: Vec<ShardRestored>,
}

#[derive(Serialize)]
struct ShardRestored {
    shard: u32,
    #[serde(flatten)]
    done: TrashRestored,
    /// Reason why the restore of the shard has ended early.
    error: Option<String>,
}

#[derive(Serialize)]
struct Emptied {
    files: u64,
    bytes: u64,
    buckets_with_past: Vec<String>,
    silent_shards: Vec<u32>,
}

/// Trashes of a cluster, as a node's admin endpoint shows them.
struct Remote {
    endpoint: Endpoint,
    /// First failed request for a page. The trait's errors lack its kind and its exit code.
    failure: OnceLock<Failure>,
}

pub(crate) fn run(command: TrashCommand, output: Output) -> Result<(), Failure> {
    match command {
        TrashCommand::List(args) => list(&args, output),
        TrashCommand::Restore(args) => restore(&args, output),
        TrashCommand::Empty(args) => empty(&args, output),
    }
}

impl Remote {
    fn new(node: &WriteArgs) -> Result<Self, Failure> {
        Ok(Self { endpoint: cluster_client(node)?, failure: OnceLock::new() })
    }

    fn failure(&self, error: TrashError) -> Failure {
        match self.failure.get() {
            Some(first) => first.clone().with_message(error),
            None => Failure::from(error).with_exit(Exit::Failed),
        }
    }

    /// Returns the shards of a command, each with the selection of its files.
    fn select(&self, args: &Selected) -> Result<BTreeMap<u32, TrashSelection>, Failure> {
        let mut selection = TrashSelection::default();
        // `find .` and shell completion write paths with this prefix, and folders with a last slash.
        let plain = |path: &String| {
            path.trim_start_matches("s3://").trim_start_matches("./").trim_end_matches('/').to_owned()
        };
        selection.paths = args.paths.iter().map(plain).collect();
        if let Some(path) =
            args.paths.iter().find(|path| path.starts_with('/') || matches!(&*plain(path), "" | "."))
        {
            let why = format!("{path:?} is no path below the shard's directory; `--since` selects all files");
            return Err(Failure::new(Exit::Usage, why));
        }
        let since = args.since.as_ref().map(|time| time.in_cluster(&args.node)).transpose()?;
        selection.since = since.map(|time| time.as_secs());
        selection.segment = args.segment.map(|id| id.to_string());
        let body = TrashListBody { shard: args.shard.unwrap_or(0), after: None, skipped: Vec::new() };
        let first = self.endpoint.call::<routes::Trash>(&body)?;
        let shards = match args.shard {
            Some(shard) => vec![shard],
            None if args.paths.is_empty() && args.segment.is_none() => (0..first.shards).collect(),
            None if first.shards > 1 => return self.among_buckets(selection),
            None => vec![0],
        };
        Ok(shards.into_iter().map(|shard| (shard, selection.clone())).collect())
    }

    /// Finds the shards of paths or of a segment. A path is in shard 0, unless the trash of its bucket's shard has it.
    fn among_buckets(&self, selection: TrashSelection) -> Result<BTreeMap<u32, TrashSelection>, Failure> {
        let for_buckets = self.endpoint.retry::<routes::Cluster>(&routes::NoBody)?.bucket_shards;
        let trashed =
            |shard, selection| self.trashed(ShardId(shard), selection).map_err(|error| self.failure(error));
        let mut by_shard: BTreeMap<u32, TrashSelection> = BTreeMap::new();
        let mut empty = selection.clone();
        empty.paths.clear();
        let mut known: BTreeMap<u32, BTreeSet<String>> = BTreeMap::new();
        for path in selection.paths.iter().filter(|_| !for_buckets.is_empty()) {
            let shard = for_buckets[place_of(bucket_of(path).unwrap_or(path), for_buckets.len())];
            if let Entry::Vacant(vacant) = known.entry(shard) {
                let files = trashed(shard, &selection)?.files;
                vacant.insert(
                    files.iter().flat_map(|file| with_folders(&file.path)).map(str::to_owned).collect(),
                );
            }
            let shard = if known[&shard].contains(path) { shard } else { 0 };
            by_shard.entry(shard).or_insert_with(|| empty.clone()).paths.insert(path.clone());
        }
        // Each shard counts its own segments.
        for shard in
            for_buckets.iter().chain([&0]).filter(|_| selection.paths.is_empty() && !for_buckets.is_empty())
        {
            if !trashed(*shard, &selection)?.files.is_empty() {
                by_shard.insert(*shard, selection.clone());
            }
        }
        match by_shard.len() {
            0 => Ok(BTreeMap::from([(0, selection)])),
            2.. if selection.segment.is_some() => {
                let shards = numbers(&Vec::from_iter(by_shard.into_keys().map(u64::from)));
                Err(Failure::new(
                    Exit::Usage,
                    format!("the shards {shards} have such a segment; choose one with --shard"),
                ))
            }
            _ => Ok(by_shard),
        }
    }

    /// Returns whether a trash that was not read may have more files of a selection: one by time, or of a folder.
    fn may_lack(&self, restored: &ShardRestored, selection: &TrashSelection) -> bool {
        let names_files = || {
            let is_named = |file: &TrashedFile| selection.paths.contains(&file.name());
            self.trashed(ShardId(restored.shard), selection)
                .is_ok_and(|listed| listed.files.iter().all(is_named))
        };
        !restored.done.unasked.is_empty()
            && selection.segment.is_none()
            && (selection.paths.is_empty() || !names_files())
    }
}

impl TrashSource for Remote {
    fn trash_page(
        &self,
        shard: ShardId,
        after: Option<&str>,
        skipped: &[u64],
    ) -> Result<TrashListing, TrashError> {
        let body =
            TrashListBody { shard: shard.0, after: after.map(str::to_owned), skipped: skipped.to_vec() };
        let page = self.endpoint.retry::<routes::Trash>(&body).map_err(Failure::from);
        page.map_err(|failure| {
            let _first_counts = self.failure.set(failure.clone());
            TrashError::failed(failure.message)
        })
    }

    fn read_trashed(
        &self,
        node: u64,
        version: (ShardId, SegmentId, Digest),
        offset: u64,
    ) -> Result<Vec<u8>, TrashError> {
        let (shard, id, root) = version;
        let body = TrashContentBody {
            shard: shard.0,
            segment: id.to_string(),
            root: root.to_string(),
            node,
            offset,
        };
        let piece = self.endpoint.retry::<routes::TrashContent>(&body);
        piece.map(|piece| piece.bytes).map_err(|error| TrashError::failed(Failure::from(error).message))
    }
}

fn list(args: &Selected, output: Output) -> Result<(), Failure> {
    let remote = Remote::new(&args.node)?;
    let mut listed = Listed { files: Vec::new(), unasked: Vec::new() };
    for (shard, selection) in remote.select(args)? {
        let listing = remote.trashed(ShardId(shard), &selection).map_err(|error| remote.failure(error))?;
        listed.files.extend(listing.files);
        listed.unasked.extend(listing.unasked);
    }
    listed.files.sort_by_key(|file| file.removed_at);
    listed.unasked.sort_by_key(|unasked| unasked.node);
    listed.unasked.dedup_by_key(|unasked| unasked.node);
    print(output, &listed, |out| {
        if !listed.files.is_empty() {
            writeln!(
                out,
                "{:20}  {:8}  {:>5}  {:>12}  {:>10}  {:8}  path",
                "removed", "cause", "shard", "segment", "size", "nodes"
            )?;
        }
        for file in &listed.files {
            let nodes: Vec<String> = file.nodes.iter().map(ToString::to_string).collect();
            let none = if file.pending { "pending" } else { "dropped" };
            let nodes = if nodes.is_empty() { none.to_owned() } else { nodes.join(",") };
            let at = moment::text(Duration::from_secs(file.removed_at));
            let size = bytes(file.bytes);
            let name = shown(&file.name());
            writeln!(
                out,
                "{at}  {:8}  {:>5}  {:>12}  {size:>10}  {nodes:8}  {name}",
                file.cause, file.shard, file.segment
            )?;
        }
        let kept = || listed.files.iter().filter(|file| !file.nodes.is_empty());
        let size = bytes(kept().map(|file| file.bytes).sum());
        write!(out, "{} of {size} in the trash", count(kept().count() as u64, "file"))?;
        let absent = || listed.files.iter().filter(|file| file.nodes.is_empty());
        for (is_pending, what) in [(true, "on the way there"), (false, "dropped from every trash")] {
            if let more @ 1.. = absent().filter(|file| file.pending == is_pending).count() {
                write!(out, "; {more} more {what}")?;
            }
        }
        writeln!(out)?;
        write_unasked(out, listed.unasked.iter())
    })?;
    match listed.unasked.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(Exit::Incomplete, "the list may lack files: not every trash was read")),
    }
}

fn restore(args: &RestoreTrash, output: Output) -> Result<(), Failure> {
    const NONE: &str = "no file was restored";
    let remote = Remote::new(&args.files.node)?;
    let mut shards = remote.select(&args.files)?;
    shards.values_mut().for_each(|selection| selection.overwrite = args.overwrite);
    let patient = remote.endpoint.within(WORK_TIMEOUT);
    let mut all = Restored { restored: 0, present: 0, failed: 0, shards: Vec::new() };
    let mut failures = Vec::new();
    for (&shard, selection) in &shards {
        let done = match &args.to {
            Some(dir) => {
                let dir = dir.join(format!("shard-{shard:04}"));
                remote
                    .restore_trashed_to(ShardId(shard), selection, &dir)
                    .map_err(|error| remote.failure(error))
            }
            None => {
                let body = TrashRestoreBody { shard, selection: selection.clone() };
                patient.call::<routes::RestoreTrash>(&body).map_err(Failure::from)
            }
        };
        let error = done.as_ref().err().map(|failure| failure.message.clone());
        failures.extend(done.as_ref().err().cloned());
        let done: TrashRestored = done.unwrap_or_default();
        (all.restored, all.present) = (all.restored + done.restored, all.present + done.present);
        all.failed += done.failed;
        all.shards.push(ShardRestored { shard, done, error });
    }
    print(output, &all, |out| write_restored(out, &all))?;
    let mut files = all.shards.iter().flat_map(|one| &one.done.failures);
    let of_file = files.find(|file| is_for_space(file)).map(|file| Failure::new(Exit::DiskFull, &file.why));
    if let Some(full) =
        of_file.or(failures.iter().find(|failure| failure.kind == ErrorKind::DiskFull).cloned())
    {
        return Err(Failure { message: shown(&full.message), ..full });
    }
    match (all.restored + all.present > 0, failures.into_iter().next()) {
        (true, None)
            if all.failed == 0 && all.shards.iter().any(|one| remote.may_lack(one, &shards[&one.shard])) =>
        {
            Err(Failure::new(Exit::Incomplete, "the trashes that were not read may have more files"))
        }
        (true, None) if all.failed == 0 => Ok(()),
        (true, _) => Err(Failure::new(Exit::Incomplete, "some files were not restored")),
        (false, None) if all.failed == 0 => {
            Err(Failure::failed("no such file is in the trash; see `ringway trash list`"))
        }
        (false, first) => Err(first.map_or(Failure::failed(NONE), |first| first.with_message(NONE))),
    }
}

/// Returns whether a file was not restored because a disk is full.
fn is_for_space(file: &NotRestored) -> bool {
    match file.kind {
        Some(kind) => kind == ErrorKind::DiskFull,
        None => RemoteReason::decode(&file.why) == RemoteReason::DiskFull,
    }
}

fn write_restored(out: &mut dyn Write, all: &Restored) -> io::Result<()> {
    let present = if all.present > 0 { format!("; {} there already", all.present) } else { String::new() };
    writeln!(out, "restored {}{present}", count(all.restored, "file"))?;
    for ShardRestored { shard, done, error } in &all.shards {
        error.iter().try_for_each(|error| writeln!(out, "shard {shard}: {}", shown(error)))?;
        for failure in &done.failures {
            writeln!(out, "not restored: shard {shard}, {}: {}", shown(&failure.path), shown(&failure.why))?;
        }
        if let more @ 1.. = done.failed.saturating_sub(done.failures.len() as u64) {
            writeln!(out, "not restored: shard {shard}, {more} more")?;
        }
        for path in &done.quarantined {
            writeln!(
                out,
                "not registered, and moved to .ringway/quarantine: shard {shard}, {}",
                shown(path)
            )?;
        }
        for node in &done.watched_by {
            writeln!(
                out,
                "node {node} watches shard {shard}; for files that are missing only there, ask that node"
            )?;
        }
    }
    write_unasked(out, all.shards.iter().flat_map(|shard| &shard.done.unasked))
}

fn write_unasked<'a>(out: &mut dyn Write, unasked: impl Iterator<Item = &'a UnaskedNode>) -> io::Result<()> {
    let nodes: BTreeMap<u64, &str> = unasked.map(|unasked| (unasked.node, &*unasked.why)).collect();
    nodes
        .iter()
        .try_for_each(|(node, why)| writeln!(out, "the trash of node {node} was not read: {}", shown(why)))
}

fn empty(args: &EmptyTrash, output: Output) -> Result<(), Failure> {
    let endpoint = write_client_within(&args.node, WORK_TIMEOUT)?;
    args.consent.ask(|| loss_by_emptying(&endpoint, args.shard))?;
    let body = TrashEmptyBody { shard: args.shard };
    let TrashEmptied { gone, buckets_with_past, silent_shards } =
        endpoint.call::<routes::EmptyTrash>(&body)?;
    let emptied = Emptied { files: gone.files, bytes: gone.bytes, buckets_with_past, silent_shards };
    print(output, &emptied, |out| {
        writeln!(out, "removed {} of {} from this node's trash", count(gone.files, "file"), bytes(gone.bytes))
    })?;
    let [first, others @ ..] = &emptied.buckets_with_past[..] else {
        let Some(shard) = emptied.silent_shards.first() else { return Ok(()) };
        let why = format!(
            "no holder of shard {shard} answers, so earlier versions of its buckets may stay; \
             `ringway bucket forget` erases them on all nodes"
        );
        return Err(Failure::new(Exit::Incomplete, why));
    };
    let more = if others.is_empty() { "" } else { " and of others" };
    let why = format!(
        "the earlier versions of bucket {first}{more} stay; \
         `ringway bucket forget {first}` erases them on all nodes"
    );
    Err(Failure::new(Exit::Incomplete, why))
}

/// Says what the trash of a node has, of one shard or of all, unless that is nothing.
fn loss_by_emptying(endpoint: &Endpoint, shard: Option<u32>) -> Result<Option<String>, Failure> {
    let StatusReport { status, trash, .. } = endpoint.get::<routes::Status>()?;
    let (files, size) = match shard.filter(|_| trash.files > 0) {
        None => (trash.files, trash.bytes),
        Some(shard) => {
            let mut own = trashed(endpoint, shard, &TrashSelection::default())?.files;
            own.retain(|file| file.nodes.contains(&status.node) && file.kept_as.is_none());
            (own.len() as u64, own.iter().map(|file| file.bytes).sum())
        }
    };
    let what = format!("{} of {}", count(files, "file"), bytes(size));
    Ok((files > 0).then(|| format!("this removes {what} from the trash of node {} for good", status.node)))
}

/// Returns the selected files of a shard in the trashes of all nodes.
pub(crate) fn trashed(
    endpoint: &Endpoint,
    shard: u32,
    selection: &TrashSelection,
) -> Result<TrashListing, Failure> {
    let remote = Remote { endpoint: endpoint.within(WORK_TIMEOUT), failure: OnceLock::new() };
    remote.trashed(ShardId(shard), selection).map_err(|error| remote.failure(error))
}

/// Writes the line of `ringway status` about the trash, if it has files.
pub(crate) fn write_trash(out: &mut dyn Write, trash: &TrashStatus) -> io::Result<()> {
    if trash.files == 0 {
        return Ok(());
    }
    writeln!(out, "trash: {} of {}", count(trash.files, "file"), bytes(trash.bytes))
}
