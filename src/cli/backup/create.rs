//! Copies the present version of each shard from a running node. Every byte is verified by the segment's digest.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use indicatif::ProgressBar;
use ringway::engine::{NodeStatus, PlacementReport, SegmentChunks, flat_digest, tree_digest};
use serde::Serialize;
use time::UtcDateTime;

use super::store::{Backup, Entry, Locked, ShardBackup};
use crate::cli::args::{CreateBackup, Output};
use crate::cli::ask::{Endpoint, steered, token};
use crate::cli::exit::Failure;
use crate::cli::fetch::again;
use crate::cli::output::{bytes, count, print};
use crate::cli::progress_bar::bar;
use crate::daemon::{ContentBody, ViewBody, ViewPage, ViewRow};

/// Number of files that are copied at the same time.
const COPIERS: usize = 4;
/// Number of attempts at a file whose content arrives damaged.
const ATTEMPTS: u32 = 3;
/// Interval at which the views are used while files are copied, so that they do not end.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

#[derive(Serialize)]
struct Created {
    backup: String,
    files: usize,
    bytes: u64,
    files_copied: usize,
    bytes_copied: u64,
    /// Backups that were removed, as `--keep` and `--keep-days` say.
    removed: Vec<String>,
}

/// Version of a shard that the node holds for this backup.
struct HeldShard {
    shard: u32,
    view: String,
    index: u64,
    rows: Vec<ViewRow>,
}

/// Node to copy from.
struct Source {
    endpoint: Endpoint,
    token: String,
}

impl Source {
    fn page(&self, body: &ViewBody) -> Result<ViewPage, Failure> {
        again(|| self.endpoint.post("/v1/view", &self.token, body))
    }

    fn hold(&self, shard: u32) -> Result<HeldShard, Failure> {
        let ViewPage { view, index, mut segments, mut next } =
            self.page(&ViewBody { shard, view: None, after: None })?;
        while next.is_some() {
            let page = self.page(&ViewBody { shard, view: Some(view.clone()), after: next })?;
            segments.extend(page.segments);
            next = page.next;
        }
        Ok(HeldShard { shard, view, index, rows: segments })
    }

    /// Copies a segment to a new file, and returns the SHA-256 of its content.
    fn copy(
        &self,
        held: &HeldShard,
        row: &ViewRow,
        locked: &Locked,
        number: usize,
    ) -> Result<Entry, Failure> {
        let new = locked.new_file(number);
        for _ in 0..ATTEMPTS {
            let mut file = File::create(&new)?;
            let chunks = row.bytes.div_ceil(SegmentChunks::CHUNK_BYTES as u64);
            for chunk in 0..u32::try_from(chunks).map_err(Failure::failed)? {
                let (segment, view) = (row.segment.clone(), Some(held.view.clone()));
                let body = ContentBody { shard: held.shard, segment, chunk, view };
                file.write_all(&again(|| self.endpoint.post_for_bytes("/v1/content", &self.token, &body))?)?;
            }
            drop(file);
            let (root, _) = tree_digest(&new)?;
            if root.to_string() == row.root {
                let (sha256, _) = flat_digest(&new)?;
                let entry = entry(row, sha256.to_string());
                locked.keep(&new, &entry)?;
                return Ok(entry);
            }
        }
        fs::remove_file(&new)?;
        Err(Failure::failed("it arrives damaged; run `ringway scrub` on the node").at(&row.path))
    }
}

fn entry(row: &ViewRow, sha256: String) -> Entry {
    let ViewRow { path, bytes, root, tier, labels, .. } = row.clone();
    Entry { path, bytes, sha256, root, tier, labels }
}

pub(super) fn run(asked: &CreateBackup, output: Output, quiet: bool) -> Result<(), Failure> {
    let locked = Locked::open(&asked.dir)?;
    let source = Source { endpoint: steered(&asked.node)?, token: token(&asked.node.secret_file)? };
    let status = source.endpoint.status()?;
    let shards = match asked.shard.is_empty() {
        true => all_shards(&source.endpoint, &status)?,
        false => asked.shard.clone(),
    };
    // All versions are held before the first file is copied, so that they are as close in time as possible.
    let hold = |shard: u32| source.hold(shard).map_err(|failure| failure.at(format!("shard {shard}")));
    let held = shards.into_iter().map(hold).collect::<Result<Vec<_>, _>>()?;
    let known = locked.store.known()?;
    let copied = copy_all(&source, &held, &locked, &known, &bar(quiet))?;
    let shards = held.iter().map(|held| {
        let sha256 = |row: &ViewRow| {
            known.get(&row.root).or_else(|| copied.get(&row.root)).map(|entry| entry.sha256.clone())
        };
        let segments = held.rows.iter().map(|row| entry(row, sha256(row).expect("it was copied")));
        ShardBackup { shard: held.shard, index: held.index, segments: segments.collect() }
    });
    let backup = Backup { version: 1, cluster: status.cluster, shards: shards.collect() };
    let name = name_now(&locked)?;
    locked.finish(&name, &backup)?;
    let removed = outdated(asked, &locked)?;
    locked.remove(&removed)?;
    let entries = || backup.shards.iter().flat_map(|shard| &shard.segments);
    let created = Created {
        files: entries().count(),
        bytes: entries().map(|entry| entry.bytes).sum(),
        files_copied: copied.len(),
        bytes_copied: copied.values().map(|entry| entry.bytes).sum(),
        backup: name,
        removed,
    };
    print(output, &created, |out| {
        let (files, copied) =
            (count(created.files as u64, "file"), count(created.files_copied as u64, "file"));
        writeln!(
            out,
            "backup {}: {files} of {}, of which {copied} of {} had to be copied",
            created.backup,
            bytes(created.bytes),
            bytes(created.bytes_copied)
        )?;
        created.removed.iter().try_for_each(|name| writeln!(out, "removed backup {name}"))
    })
}

/// Returns the shards of the cluster. The node passes requests on for those that other nodes hold.
fn all_shards(endpoint: &Endpoint, status: &NodeStatus) -> Result<Vec<u32>, Failure> {
    let placed = match endpoint.get::<PlacementReport>("/v1/placement") {
        // A node of an older version holds every shard.
        Err(trouble) if trouble.is_unknown() => Vec::new(),
        placed => placed?.shards,
    };
    match placed.is_empty() {
        true => Ok(status.shards.iter().map(|shard| shard.shard).collect()),
        false => Ok(placed.iter().map(|shard| shard.shard).collect()),
    }
}

/// Copies the files that the directory does not have. Returns them by the roots of their digest trees.
fn copy_all(
    source: &Source,
    held: &[HeldShard],
    locked: &Locked,
    known: &BTreeMap<String, Entry>,
    bar: &ProgressBar,
) -> Result<BTreeMap<String, Entry>, Failure> {
    let mut missing: BTreeMap<&str, (&HeldShard, &ViewRow)> = BTreeMap::new();
    for held in held {
        let rows = held.rows.iter().filter(|row| !known.contains_key(&row.root));
        missing.extend(rows.map(|row| (row.root.as_str(), (held, row))));
    }
    bar.set_length(missing.values().map(|(_, row)| row.bytes).sum());
    let (left, copied) = (Mutex::new(missing.into_values()), Mutex::new(BTreeMap::new()));
    let next = || left.lock().unwrap_or_else(PoisonError::into_inner).next();
    let copier = |number: usize| {
        while let Some((held, row)) = next() {
            let entry = source.copy(held, row, locked, number)?;
            bar.inc(entry.bytes);
            copied.lock().unwrap_or_else(PoisonError::into_inner).insert(row.root.clone(), entry);
        }
        Ok(())
    };
    let done: Result<(), Failure> = thread::scope(|scope| {
        let copiers: Vec<_> = (0..COPIERS).map(|number| scope.spawn(move || copier(number))).collect();
        while !copiers.iter().all(thread::ScopedJoinHandle::is_finished) {
            // A large shard may take longer than an unused view of another shard lives.
            keep_alive(source, held, || copiers.iter().all(thread::ScopedJoinHandle::is_finished));
        }
        copiers.into_iter().try_for_each(|copier| copier.join().expect("a copier does not panic"))
    });
    done?;
    bar.finish_and_clear();
    Ok(copied.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// Waits for a while or until the copiers are done, and then uses each view.
fn keep_alive(source: &Source, held: &[HeldShard], is_done: impl Fn() -> bool) {
    let step = Duration::from_millis(50);
    for _ in 0..KEEP_ALIVE.as_millis() / step.as_millis() {
        if is_done() {
            return;
        }
        thread::sleep(step);
    }
    for held in held {
        let last = held.rows.last().map(|row| row.path.clone());
        // A view that has ended fails the next copy from it.
        let _ended = source.page(&ViewBody { shard: held.shard, view: Some(held.view.clone()), after: last });
    }
}

/// Returns the name of a new backup: the present time, which no other backup has.
fn name_now(locked: &Locked) -> Result<String, Failure> {
    let taken: Vec<String> = locked.store.backups()?.into_iter().map(|(name, _)| name).collect();
    loop {
        let name = name_of(UtcDateTime::now());
        if !taken.contains(&name) {
            return Ok(name);
        }
        thread::sleep(Duration::from_millis(100));
    }
}

fn name_of(at: UtcDateTime) -> String {
    let (year, month, day) = (at.year(), u8::from(at.month()), at.day());
    let (hour, minute, second) = at.as_hms();
    format!("{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z")
}

/// Returns the backups that are older than those to keep. The rules apply to each shard: backups of some shards do not
/// replace those of the others.
fn outdated(asked: &CreateBackup, locked: &Locked) -> Result<Vec<String>, Failure> {
    let oldest = asked.keep_days.map(|days| name_of(UtcDateTime::now() - time::Duration::days(days.into())));
    let (mut outdated, mut newer) = (Vec::new(), BTreeMap::<u32, u32>::new());
    // The names have the order of time.
    for (name, backup) in locked.store.backups()?.into_iter().rev() {
        let shards = || backup.shards.iter().map(|shard| shard.shard);
        let fewest = shards().map(|shard| newer.get(&shard).copied().unwrap_or(0)).min().unwrap_or(0);
        let is_old = oldest.as_ref().is_some_and(|oldest| name < *oldest);
        if asked.keep.is_some_and(|keep| fewest >= keep) || (is_old && fewest > 0) {
            outdated.push(name);
        } else {
            shards().for_each(|shard| *newer.entry(shard).or_default() += 1);
        }
    }
    outdated.reverse();
    Ok(outdated)
}
