//! Restores a backup to a plain directory, or to a running node, which registers the files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Component, Path, PathBuf};

use ringway::engine::{PlacedReplica, PlacementReport, flat_digest};
use ringway::ids::ShardId;
use serde::Serialize;

use super::store::{Backup, Entry, ShardBackup, Store};
use crate::cli::args::{Output, RestoreBackup};
use crate::cli::ask::{Endpoint, PAGE};
use crate::cli::exit::{Exit, Failure};
use crate::cli::fetch::again;
use crate::cli::output::{bytes, count, print};
use crate::cli::secret;
use crate::daemon::{self, ChangeBody, FileFacts, Loaded};

/// File with the digests of the restored files.
const SUMS: &str = "SHA256SUMS";
/// Number of files that are registered at once.
const BATCH: usize = 256;
/// Time limit of one registration.
const WITHIN_MILLIS: u64 = 60_000;

#[derive(Serialize)]
struct Restored {
    backup: String,
    files: usize,
    bytes: u64,
    /// Shards that only other nodes can restore, because this one does not hold them.
    left: Vec<Left>,
}

/// Shard that is not restored yet.
#[derive(Serialize)]
struct Left {
    shard: u32,
    /// Nodes that hold the shard.
    nodes: Vec<u64>,
}

pub(super) fn run(asked: &RestoreBackup, output: Output) -> Result<(), Failure> {
    let store = Store::open(&asked.dir)?;
    let (name, backup) = chosen(&store, asked.backup.as_deref())?;
    let left = match (&asked.to, &asked.config) {
        (Some(dir), _) => restore_plain(&store, &backup, dir).map(|()| Vec::new())?,
        (None, Some(config)) => restore_node(&store, &backup, config)?,
        (None, None) => unreachable!("one of them is required"),
    };
    let is_restored = |shard: &&ShardBackup| left.iter().all(|left| left.shard != shard.shard);
    let entries = || backup.shards.iter().filter(is_restored).flat_map(|shard| &shard.segments);
    let (files, sum) = (entries().count(), entries().map(|entry| entry.bytes).sum());
    let restored = Restored { backup: name, files, bytes: sum, left };
    print(output, &restored, |out| {
        let files = count(restored.files as u64, "file");
        writeln!(out, "restored {files} of {} from backup {}", bytes(restored.bytes), restored.backup)?;
        restored.left.iter().try_for_each(|left| {
            let nodes: Vec<String> = left.nodes.iter().map(ToString::to_string).collect();
            writeln!(out, "shard {} is on these nodes only: {}", left.shard, nodes.join(", "))
        })
    })?;
    if restored.left.is_empty() {
        return Ok(());
    }
    let shards = count(restored.left.len() as u64, "shard");
    Err(Failure::failed(format!("{shards} left; run the same command on a node that holds them")))
}

fn chosen(store: &Store, name: Option<&str>) -> Result<(String, Backup), Failure> {
    let mut backups = store.backups()?;
    let found = match name {
        None => backups.pop().inspect(|(name, newest)| {
            if let Some((fuller, _)) =
                backups.iter().rfind(|(_, older)| older.shards.len() > newest.shards.len())
            {
                eprintln!("the newest backup {name} lacks shards; `--backup {fuller}` restores more of them");
            }
        }),
        Some(name) => backups.into_iter().find(|(known, _)| known == name),
    };
    found
        .ok_or_else(|| Failure::new(Exit::Usage, "there is no such backup; `ringway backup list` names them"))
}

/// Returns the digests of all files as `sha256sum --check` reads them. A backslash begins the line of a name with signs
/// that had to be escaped.
fn sums(backup: &Backup) -> String {
    let mut sums = String::new();
    for shard in &backup.shards {
        for entry in &shard.segments {
            let path = entry.path.replace('\\', "\\\\");
            let escaped = if path == entry.path { "" } else { "\\" };
            sums.push_str(&format!("{escaped}{}  shard-{:04}/{path}\n", entry.sha256, shard.shard));
        }
    }
    sums
}

fn restore_plain(store: &Store, backup: &Backup, dir: &Path) -> Result<(), Failure> {
    let is_free = fs::read_dir(dir).map_or(true, |mut entries| entries.next().is_none());
    if !is_free {
        return Err(Failure::new(Exit::Usage, "the directory is not empty").at(dir.display()));
    }
    for shard in &backup.shards {
        let folder = dir.join(format!("shard-{:04}", shard.shard));
        shard.segments.iter().try_for_each(|entry| place(store, entry, &folder))?;
    }
    fs::write(dir.join(SUMS), sums(backup)).map_err(|error| Failure::from(error).at(dir.display()))
}

/// Copies the content of an entry to its path. An existing file with the same content stays.
fn place(store: &Store, entry: &Entry, folder: &Path) -> Result<(), Failure> {
    let path = Path::new(&entry.path);
    if !path.components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(Failure::new(Exit::Config, "the path leads out of the directory").at(&entry.path));
    }
    let target = folder.join(path);
    let at = |error: io::Error| Failure::from(error).at(target.display());
    let has_content =
        |path: &Path| flat_digest(path).is_ok_and(|(digest, _)| digest.to_string() == entry.sha256);
    if fs::symlink_metadata(&target).is_ok() {
        let why = "another file is here; restore to a new cluster or to an empty directory";
        return if has_content(&target) { Ok(()) } else { Err(Failure::failed(why).at(target.display())) };
    }
    fs::create_dir_all(target.parent().expect("it is below the folder")).map_err(at)?;
    fs::copy(store.file(&entry.sha256), &target).map_err(at)?;
    if !has_content(&target) {
        fs::remove_file(&target).map_err(at)?;
        let why = format!("{} is damaged in the backup", entry.sha256);
        return Err(Failure::new(Exit::Damaged, why).at(&entry.path));
    }
    File::open(&target).and_then(|file| file.sync_all()).map_err(at)
}

/// Restores the shards that a running node holds. Returns the others, unless they are restored already.
fn restore_node(store: &Store, backup: &Backup, config: &Path) -> Result<Vec<Left>, Failure> {
    let loaded = daemon::load(config).map_err(|error| Failure::new(Exit::Config, error))?;
    let (_, token) = secret::read_with_token(&loaded.secret_file)?;
    let endpoint = Endpoint::of_node(&loaded)?.with_token(&token);
    if let Some(shard) = backup.shards.iter().find(|shard| shard.shard >= loaded.node.shards) {
        let why = format!("the backup has shard {}, and the cluster does not", shard.shard);
        return Err(Failure::new(Exit::Config, why));
    }
    let mut left = Vec::new();
    for shard in &backup.shards {
        let elsewhere = || others(&endpoint, loaded.node.node.0, shard.shard);
        let nodes = match elsewhere()? {
            Some(nodes) => Some(nodes),
            None => {
                let folder = directory(&loaded, shard.shard);
                match restore_shard(store, shard, &folder, &endpoint, &token) {
                    Ok(()) => None,
                    // The shard may have moved meanwhile.
                    Err(failure) => Some(elsewhere()?.ok_or(failure)?),
                }
            }
        };
        if let Some(nodes) = nodes
            && !is_complete(&endpoint, shard)?
        {
            left.push(Left { shard: shard.shard, nodes });
        }
    }
    Ok(left)
}

/// Returns the nodes that hold a shard if this node does not.
fn others(endpoint: &Endpoint, own: u64, shard: u32) -> Result<Option<Vec<u64>>, Failure> {
    let report: PlacementReport = again(|| endpoint.get("/v1/placement"))?;
    let placed = report.shards.into_iter().find(|placed| placed.shard == shard);
    let taking = |replica: &PlacedReplica| matches!(replica.state.as_str(), "copying" | "present");
    let nodes: Vec<u64> = placed
        .map(|placed| placed.replicas.iter().filter(|one| taking(one)).map(|one| one.node).collect())
        .unwrap_or_default();
    Ok((!nodes.is_empty() && !nodes.contains(&own)).then_some(nodes))
}

/// Returns whether a shard has every file of the backup.
fn is_complete(endpoint: &Endpoint, shard: &ShardBackup) -> Result<bool, Failure> {
    let (mut known, mut after) = (BTreeMap::new(), None);
    loop {
        let page = again(|| endpoint.segments(shard.shard, after.as_deref(), PAGE))?;
        known.extend(page.segments.into_iter().map(|row| (row.segment.path, row.segment.root)));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    Ok(shard.segments.iter().all(|entry| known.get(&entry.path) == Some(&entry.root)))
}

/// Returns the directory of a shard's segments on this node.
fn directory(loaded: &Loaded, shard: u32) -> PathBuf {
    loaded.node.segments_dir(ShardId(shard))
}

fn restore_shard(
    store: &Store,
    shard: &ShardBackup,
    folder: &Path,
    endpoint: &Endpoint,
    token: &str,
) -> Result<(), Failure> {
    for batch in shard.segments.chunks(BATCH) {
        batch.iter().try_for_each(|entry| place(store, entry, folder))?;
        let facts = |entry: &Entry| FileFacts {
            sha256: Some(entry.sha256.clone()),
            tier: entry.tier,
            labels: entry.labels.clone(),
        };
        let body = ChangeBody {
            shard: shard.shard,
            kind: "register".to_owned(),
            paths: batch.iter().map(|entry| entry.path.clone()).collect(),
            reason: String::new(),
            durability: "committed".to_owned(),
            timeout_millis: WITHIN_MILLIS,
            strict: false,
            facts: batch.iter().map(facts).collect(),
        };
        again(|| endpoint.change(token, &body))?;
    }
    Ok(())
}
