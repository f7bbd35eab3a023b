//! Verifies landed segments: reads them again from the disk and compares them with their digests.
//!
//! The module only reads and takes no lock, so a node may run on the same root meanwhile. A segment that the node
//! deletes or replaces in between does not count as damaged.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::base::ids::Digest;
use crate::base::log_target;
use crate::node::root::identity;
use crate::node::root::layout::beside;
use crate::store::blocking::digests::{RootHasher, each_chunk_on_disk};
use crate::store::segment::{
    DRAFTS_FOLDER, INVENTORY, Ownership, PRIVATE_FOLDER, Record, SegmentVersion, records_in,
};

/// Result for one shard's folder.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verified {
    /// Number of segments that were read.
    pub segments: u64,
    /// Bytes of these segments.
    pub bytes: u64,
    /// Segments that differ from what has landed.
    pub damaged: Vec<Damaged>,
    /// Reason why the inventory's last record is torn, as after a crash. The records before it name every existing
    /// file.
    pub inventory_cut: Option<String>,
}

/// Landed segment that has changed or is missing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Damaged {
    /// Path in the shard's directory.
    pub path: String,
    /// Kind of the damage.
    pub why: Damage,
}

/// Damage of a landed segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Damage {
    /// No regular file exists at the path.
    Missing,
    /// The file has another size.
    Size {
        /// Size of the segment.
        expected: u64,
        /// Size of the file.
        found: u64,
    },
    /// The file has another content.
    Content {
        /// Digest root of the segment.
        expected: Digest,
        /// Digest root of the file.
        found: Digest,
    },
    /// The inventory itself is damaged: it is gone, or unreadable from some offset on. The node hashes the files when
    /// it starts.
    Inventory {
        /// Explanation.
        why: String,
        /// Number of files in the directory that the rest of the inventory does not name. These files were not
        /// compared.
        others: u64,
    },
    /// The file cannot be read.
    Unreadable {
        /// Error of the read.
        why: String,
    },
}

/// Returns whether a directory is the root of a node.
#[must_use]
pub fn is_root(dir: &Path) -> bool {
    dir.join(identity::NAME).is_file()
}

/// Returns the number of shards that a node's root has, according to its identity.
///
/// # Errors
/// No identity could be read.
pub fn shards_of(root: &Path) -> io::Result<u32> {
    let path = root.join(identity::NAME);
    let at = |why: &dyn fmt::Display| io::Error::other(format!("{}: {why}", path.display()));
    let bytes = fs::read(&path).map_err(|error| at(&error))?;
    identity::decode(&bytes).map(|(identity, _)| identity.shards).map_err(|error| at(&error))
}

/// Returns the size of everything that `verify_segments` reads.
///
/// # Errors
/// The inventory cannot be read.
pub fn segment_bytes(segments: &Path) -> io::Result<u64> {
    let (records, _) = inventory(&beside(segments).join(PRIVATE_FOLDER))?;
    Ok(records.iter().map(|record| record.len).sum())
}

/// Reads every segment that has landed, according to the inventory beside `segments`. `tell` is called with the bytes
/// of each segment after it is done.
///
/// # Errors
/// The inventory cannot be read.
pub fn verify_segments(segments: &Path, mut tell: impl FnMut(u64)) -> io::Result<Verified> {
    let private = beside(segments).join(PRIVATE_FOLDER);
    let (records, cut) = inventory(&private)?;
    let mut verified = Verified::default();
    let roots = Vec::from_iter(records.iter().map(|record| record.root));
    let mut named = BTreeSet::new();
    let mut damaged = Vec::new();
    let mut sound = BTreeSet::new();
    for record in records {
        // The kept versions with one root are names of one file, which is read once.
        let facts = record.id.is_kept().then(|| fs::symlink_metadata(segments.join(record.path.as_str())));
        let file = facts.and_then(Result::ok).map(|facts| (record.root, facts.ino()));
        if file.is_none_or(|file| !sound.contains(&file)) {
            match look(segments, &private, &record) {
                Some(why) => damaged.push((record.clone(), why)),
                None => sound.extend(file),
            }
        }
        verified.segments += 1;
        verified.bytes += record.len;
        tell(record.len);
        named.insert(PathBuf::from(record.path.as_str()));
    }
    verified.damaged = still_held(&private, damaged);
    verified.damaged.extend(look_at_drafts(&private, &roots));
    if let Some(Cut { why, is_gone }) = cut {
        match count_others(segments, &named)? {
            0 if !is_gone => verified.inventory_cut = Some(why),
            others => {
                let path = format!("{PRIVATE_FOLDER}/{INVENTORY}");
                verified.damaged.push(Damaged { path, why: Damage::Inventory { why, others } });
            }
        }
    }
    Ok(verified)
}

/// Reads the drafts of puts, and compares them with the roots of the landed segments. Returns those that cannot be
/// read. Only the Raft log has the digest of any other draft.
fn look_at_drafts(private: &Path, roots: &[Digest]) -> Vec<Damaged> {
    let folder = private.join(DRAFTS_FOLDER);
    let mut found = Vec::new();
    let mut damaged = Vec::new();
    for draft in fs::read_dir(&folder).into_iter().flatten().flatten() {
        match root_on_disk(&draft.path()) {
            Ok(root) => found.push(root),
            // A running node has removed the draft, or the name is not that of a file.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidInput) => {}
            Err(error) => damaged.push(Damaged {
                path: format!("{PRIVATE_FOLDER}/{DRAFTS_FOLDER}/{}", draft.file_name().display()),
                why: Damage::Unreadable { why: error.to_string() },
            }),
        }
    }
    let mut unknown = BTreeSet::from_iter(&found);
    for root in roots {
        unknown.remove(root);
    }
    if let drafts @ 1.. = found.iter().filter(|root| unknown.contains(root)).count() {
        tracing::warn!(
            target: log_target::OFFLINE,
            ?folder,
            drafts,
            "drafts of puts were not compared; keep them, because they may be copies of objects"
        );
    }
    damaged
}

fn root_on_disk(path: &Path) -> io::Result<Digest> {
    let mut hasher = RootHasher::default();
    each_chunk_on_disk(path, |bytes| hasher.update(bytes))?;
    Ok(hasher.finish())
}

/// Counts the regular files in a directory and below it whose paths are not in `named`.
fn count_others(segments: &Path, named: &BTreeSet<PathBuf>) -> io::Result<u64> {
    let mut count = 0;
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        let entries = match fs::read_dir(segments.join(&folder)) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        for entry in entries {
            let entry = entry?;
            let path = folder.join(entry.file_name());
            match entry.file_type()? {
                kind if kind.is_dir() => folders.push(path),
                kind if kind.is_file() && !named.contains(&path) => count += 1,
                _ => {}
            }
        }
    }
    Ok(count)
}

/// Damage of an inventory, which may therefore lack records.
struct Cut {
    why: String,
    is_gone: bool,
}

fn inventory(private: &Path) -> io::Result<(Vec<Record>, Option<Cut>)> {
    let path = private.join(INVENTORY);
    let mut bytes = Vec::new();
    match each_chunk_on_disk(&path, |more| bytes.extend_from_slice(more)) {
        Ok(()) => {
            let (records, cut) = records_in(&bytes);
            Ok((records, cut.map(|cut| Cut { why: cut.to_string(), is_gone: false })))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Ok((Vec::new(), Some(Cut { why: "the inventory is gone".to_owned(), is_gone: true })))
        }
        Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", path.display()))),
    }
}

/// Compares the file of a record with it. Returns the damage, if there is any.
fn look(segments: &Path, private: &Path, record: &Record) -> Option<Damage> {
    let unreadable = |error: io::Error| Damage::Unreadable { why: error.to_string() };
    let Some(path) = file_of(segments, private, record) else { return Some(Damage::Missing) };
    match File::open(&path).and_then(|file| file.metadata()) {
        Ok(facts) if facts.len() != record.len => {
            return Some(Damage::Size { expected: record.len, found: facts.len() });
        }
        Ok(_) => {}
        Err(error) => return Some(unreadable(error)),
    }
    match root_on_disk(&path) {
        Ok(root) if root == record.root => None,
        Ok(root) => Some(Damage::Content { expected: record.root, found: root }),
        Err(error) => Some(unreadable(error)),
    }
}

/// Returns the regular file that holds a segment. For an engine's file this is its pin, which exists even after the
/// engine has deleted the file. Otherwise, or without a pin, it is the file at the segment's path.
fn file_of(segments: &Path, private: &Path, record: &Record) -> Option<PathBuf> {
    let is_file = |path: &PathBuf| fs::symlink_metadata(path).is_ok_and(|facts| facts.is_file());
    let pin = private.join("pins").join(SegmentVersion { id: record.id, root: record.root }.to_string());
    let named = segments.join(record.path.as_str());
    let pin = Some(pin).filter(|pin| record.owner == Ownership::Engine && is_file(pin));
    pin.or(Some(named).filter(is_file))
}

/// Returns the damage of the segments that the inventory, read again, still has. A running node may have removed the
/// others meanwhile.
fn still_held(private: &Path, mut damaged: Vec<(Record, Damage)>) -> Vec<Damaged> {
    // A damaged inventory does not tell that a segment was removed.
    if !damaged.is_empty()
        && let Ok((now, None)) = inventory(private)
    {
        let is_held = |record: &Record| {
            now.binary_search_by_key(&record.id, |now| now.id).is_ok_and(|at| now[at].root == record.root)
        };
        damaged.retain(|(record, _)| is_held(record));
    }
    damaged.into_iter().map(|(record, why)| Damaged { path: record.path.as_str().to_owned(), why }).collect()
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("the file is gone"),
            Self::Size { expected, found } => write!(f, "{found} bytes, not {expected}"),
            Self::Content { expected, found } => write!(f, "digest {found}, not {expected}"),
            Self::Inventory { why, others } => write!(f, "{why}; files that were not compared: {others}"),
            Self::Unreadable { why } => f.write_str(why),
        }
    }
}
