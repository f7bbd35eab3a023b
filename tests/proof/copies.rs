//! Checks the files of the shard: on the disks after a power cut and at the end, and in backups.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use ringway::admin::backup::{Backups, RestoreOptions};
use ringway::growing_rules::{LOG_HEADER_BYTES, Records, first_log_record, parse_log_path};
use ringway::manifest::{PUTS_FOLDER, UPLOADS_PREFIX};
use support::binary::files;

use crate::history::{Evidence, History};
use crate::host::live;
use crate::journal;
use crate::node::LAST_RECORD;
use crate::notes::{NODES, Position, SMALL_BYTES_MAX, Swap};
use crate::notes::{
    file, file_bytes, now, object, object_path, origin, parse_object, parse_path, parse_record, path,
    spare_path,
};

/// Returns a draft, or a record or a part of an upload, that a shard's folder of segments or its private folder has.
pub fn leftover(segments: &Path) -> Option<PathBuf> {
    let folders = [UPLOADS_PREFIX, "../.ringway/drafts"].map(|name| segments.join(name));
    folders.into_iter().flat_map(fs::read_dir).flatten().flatten().map(|file| file.path()).next()
}

pub fn segments(dir: &Path, node: usize) -> PathBuf {
    live(dir).join(format!("node-{node}/root/shard-0000/segments"))
}

/// Checks the disk of a node after a power cut, before the node can repair it. The check covers the large files that
/// no client deletes, and that were not acknowledged before `since`. Small files may be in Raft's log only.
/// `bucket` is the folder of the objects, and may be empty.
pub fn check_cut(history: &mut History, dir: &Path, bucket: &str, node: usize, since: u64) {
    let is_due = |swap: &&Swap| swap.key == swap.to && (swap.ended >= since || swap.is_applied.is_none());
    let is_large = |swap: &&Swap| file_bytes(swap.to) > SMALL_BYTES_MAX;
    let due: Vec<Swap> = history.swaps.values().filter(is_due).filter(is_large).copied().collect();
    for swap in due.iter().filter(|swap| swap.is_object) {
        // Without an answer, the name on any disk shows the commit.
        let is_named = |node: &usize| segments(dir, *node).join(bucket).join(object_path(swap.key)).exists();
        let is_committed = swap.is_on_majority || NODES.iter().any(is_named);
        let found = NODES.map(|node| has_object(&segments(dir, node), bucket, swap.to));
        let copies = found.iter().filter(|has| **has == Some(true)).count();
        if found.contains(&Some(false)) || (is_committed && 2 * copies < NODES.len()) {
            let finding =
                format!("{swap:?} is lost or wrong after a power cut of node {node}; is right: {found:?}");
            history.find(Evidence::Files, finding);
        }
    }
    for swap in due.iter().filter(|swap| !swap.is_object) {
        let (path, content) = (path(swap.key, swap.to), file(swap.to));
        let is_right = |node| fs::read(segments(dir, node).join(&path)).ok().map(|found| found == content);
        let copies = NODES.iter().filter(|node| is_right(**node) == Some(true)).count();
        let is_wrong = match origin(swap.to) == node {
            true => swap.is_applied == Some(true) && is_right(node) != Some(true),
            false => is_right(node) == Some(false),
        };
        if is_wrong || (swap.is_on_majority && 2 * copies < NODES.len()) {
            let found = NODES.map(is_right);
            let finding =
                format!("{path} is lost or wrong after a power cut of node {node}; is right: {found:?}");
            history.find(Evidence::Files, finding);
        }
    }
    history.count("files compared on a disk right after its power cut", due.len() as u64);
}

/// Returns whether a disk has the right bytes of an object that stays, or `None` if it has no file of it. The file may
/// still have an earlier name. Its node may run, so the names are read in the order in which the file gets them.
fn has_object(segments: &Path, bucket: &str, value: u64) -> Option<bool> {
    let content = object(value);
    let is_right = |path: PathBuf| fs::read(path).ok().map(|found| found == content);
    let has = |folder: &str| {
        let mut files = fs::read_dir(segments.join(folder)).into_iter().flatten().flatten();
        files.any(|file| {
            file.metadata().is_ok_and(|it| it.len() == content.len() as u64)
                && is_right(file.path()) == Some(true)
        })
    };
    let named = || is_right(segments.join(bucket).join(object_path(value)));
    let has_source = || {
        has("../.ringway/drafts")
            || has(PUTS_FOLDER)
            || is_right(segments.join(spare_path(value))) == Some(true)
            || has("../.ringway/pins")
    };
    named().or_else(|| has_source().then_some(true)).or_else(named)
}

/// Restores a backup, and checks it as a read of all registers, of the log and of the journal.
pub fn check_backup(history: &mut History, dir: &Path, name: &str, began: u64, ended: u64) {
    let (to, options) = (live(dir).join("restored"), RestoreOptions::default().backup(name));
    let restored = Backups::open(dir.join("backups")).and_then(|backups| backups.restore_to(&to, &options));
    let checked = restored.map_err(|error| error.to_string());
    let checked = checked.and_then(|_| check(history, &files(&to.join("shard-0000")), began, ended));
    // A shard without files gets no folder, and the journal has none below level 20.
    let folder = to.join("shard-0001");
    let of_journal = if folder.exists() { files(&folder) } else { BTreeMap::new() };
    if let Err(why) = checked.and_then(|()| journal::check::backup(history, &of_journal, began)) {
        history.find(Evidence::Files, format!("backup {name}: {why}"));
    }
    fs::remove_dir_all(to).expect("the restore has made the folder");
    history.count("backups restored and checked", 1);
}

/// Checks the files that a node lists at the end, on its disk. A reader has got `read` from the log.
pub fn check_node(
    history: &mut History,
    dir: &Path,
    node: usize,
    paths: &[String],
    read: &[(u64, Position)],
) {
    let content = |path: &String| match fs::read(segments(dir, node).join(path)) {
        Ok(bytes) => Ok((path.clone(), bytes)),
        Err(error) => Err(format!("{path}: {error}")),
    };
    let files: Result<_, String> = paths.iter().map(content).collect();
    let checked = files.and_then(|files| check(history, &files, now(), now()));
    if let Err(why) = checked.and_then(|()| history.appends.check(read, now())) {
        history.find(Evidence::Files, format!("node {node} at the end: {why}"));
    }
    let reversed = read.iter().rev().copied().collect();
    for (name, bad) in [("lost", Vec::new()), ("doubled", read.repeat(2)), ("reversed", reversed)] {
        assert!(
            history.appends.check(&bad, now()).is_err(),
            "{name} records pass the check; give more --calls"
        );
    }
    history.count("files compared on the nodes at the end", paths.len() as u64);
}

/// Returns the ids and positions of the records in a file, or `None` if it is no file of a log.
pub fn log_records(path: &str, bytes: &[u8]) -> Option<Vec<(u64, Position)>> {
    let (_, number) = parse_log_path(path)?;
    let end = Records::of(bytes).len;
    let mut offset = 0;
    let mut records = Vec::new();
    while offset < end {
        let record = first_log_record(&bytes[offset..]);
        offset += LOG_HEADER_BYTES + record.len();
        if record != LAST_RECORD {
            records.push((parse_record(record).unwrap_or(0), (number, offset as u64)));
        }
    }
    Some(records)
}

/// Checks a version of the shard that was taken between two times.
fn check(
    history: &mut History,
    files: &BTreeMap<String, Vec<u8>>,
    began: u64,
    ended: u64,
) -> Result<(), String> {
    let (mut values, mut records) = (BTreeMap::new(), Vec::new());
    for (path, bytes) in files {
        if let Some(more) = log_records(path, bytes) {
            records.extend(more);
            continue;
        }
        if let Some((name, kind @ ("object" | "spare"))) = path.split_once('.') {
            let number = name[2..].parse().map_err(|_| format!("no client has written {path}"))?;
            let value = parse_object(bytes).filter(|value| kind == "object" || *value == number);
            let value = value.ok_or(format!("{path} has other content"))?;
            values.extend((kind == "object").then_some((number, value)));
            continue;
        }
        let (key, value) = parse_path(path).ok_or(format!("no client has written {path}"))?;
        if *bytes != file(value) {
            return Err(format!("{path} has other content"));
        }
        if values.insert(key, value).is_some() {
            return Err(format!("register {key} has several files"));
        }
    }
    history.read_all(&values, began, ended);
    history.appends.check(&records, began)
}
