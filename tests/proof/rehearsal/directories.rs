//! Looks into the roots of running nodes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use ringway::shard::decode_readable;

use super::nodes::Done;
use super::options::COPIES;
use crate::copies::leftover;
use crate::notes::{EMPTY, PART_BYTES, parse_object};

/// Values of files by their paths. A file with wrong bytes has no value.
type Files = BTreeMap<String, Option<u64>>;

/// Checks that each shard has its copies, that they are equal, and that they have exactly the listed objects.
pub fn compare(roots: &[PathBuf], listed: &BTreeMap<String, u64>) -> Done {
    let mut copies = BTreeMap::<_, Vec<(PathBuf, Files)>>::new();
    for shard in roots.iter().flat_map(|root| shards(root)) {
        let mut files = Files::new();
        let folder = shard.join("segments");
        if let Some(file) = leftover(&folder) {
            return Err(format!("a put or an upload has left {}", file.display()));
        }
        if folder.exists() {
            read(&folder, "", &mut files).map_err(|error| format!("{}: {error}", folder.display()))?;
        }
        if !files.is_empty() {
            copies.entry(shard.file_name().map(ToOwned::to_owned)).or_default().push((folder, files));
        }
    }
    let mut objects = Files::new();
    for copies in copies.values() {
        let (first, files) = &copies[0];
        if copies.len() < COPIES {
            return Err(format!("only {} nodes have a copy of {}", copies.len(), first.display()));
        }
        for (other, others) in &copies[1..] {
            same(files, others, &format!("{} and {}", first.display(), other.display()))?;
        }
        // The records of buckets are hidden, and a deleted bucket leaves a file in the place of its folder.
        objects.extend(
            files.clone().into_iter().filter(|(path, _)| path.contains('/') && !path.starts_with('.')),
        );
    }
    let listed = listed.iter().map(|(path, value)| (path.clone(), Some(*value))).collect();
    same(&objects, &listed, "the directories and the lists")
}

/// Returns whether a node waits for a large file, and has recorded that it keeps replaced files meanwhile.
pub fn is_behind(root: &Path) -> bool {
    shards(root).any(|shard| {
        let record = fs::read(shard.join("readable")).ok().and_then(|bytes| decode_readable(&bytes));
        let mut staged = fs::read_dir(shard.join(".ringway/staging")).into_iter().flatten().flatten();
        record.is_some_and(|record| !record.retired.is_empty())
            && staged.any(|file| file.metadata().is_ok_and(|facts| facts.len() > 2 * PART_BYTES as u64))
    })
}

fn shards(root: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(root).expect("the root of a node").flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("shard-"))
        .map(|entry| entry.path())
}

fn read(folder: &Path, prefix: &str, files: &mut Files) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let path = format!("{prefix}{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            read(&entry.path(), &format!("{path}/"), files)?;
        } else {
            let bytes = fs::read(entry.path())?;
            files.insert(path, if bytes.is_empty() { Some(EMPTY) } else { parse_object(&bytes) });
        }
    }
    Ok(())
}

fn same(one: &Files, other: &Files, what: &str) -> Done {
    let Some(path) = one.keys().chain(other.keys()).find(|path| one.get(*path) != other.get(*path)) else {
        return Ok(());
    };
    let describe = |files: &Files| match files.get(path) {
        Some(Some(value)) => format!("the value {value}"),
        Some(None) => "wrong bytes".to_owned(),
        None => "nothing".to_owned(),
    };
    Err(format!("{what} differ in {path}: {} and {}", describe(one), describe(other)))
}
