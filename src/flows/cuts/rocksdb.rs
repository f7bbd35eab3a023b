//! Finds the options of RocksDB with which a cut lacks commits. RocksDB records its options in `OPTIONS-N`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io, mem};

use super::files::present;
use super::host::{At, Disk};
use super::listing::{Listing, UNREADABLE};
use crate::store::blocking::paths::{join, split};

const PREFIX: &str = "OPTIONS-";
/// Bytes of the file that are read. The options of the database come before those of its column families.
const READ_BYTES_MAX: u64 = 64 << 10;
const LOGS_ELSEWHERE: &str =
    "RocksDB's `wal_dir` is not in the directory, so no cut has the logs; leave it unset";
const LOGS_RECYCLED: &str = "RocksDB overwrites its logs in place; leave `recycle_log_file_num` unset";

/// Options of the databases in a directory.
#[derive(Default)]
pub(super) struct Options {
    /// Folders whose latest options are not read yet.
    unread: BTreeSet<String>,
    /// File of each folder whose options keep commits out of the cuts, with the reason.
    refused: BTreeMap<String, (String, &'static str)>,
}

impl Options {
    /// Notes a path that a look has found changed.
    pub(super) fn note_change(&mut self, path: &str) {
        let (folder, name) = split(path);
        if name.starts_with(PREFIX) || name == "CURRENT" {
            self.unread.insert(folder.to_owned());
        }
    }

    /// Reads the options that have changed.
    pub(super) fn read(&mut self, listing: &Listing, disk: &mut impl Disk, directory: &Path) {
        for folder in mem::take(&mut self.unread) {
            self.refused.remove(&folder);
            let is_database = listing.marked.contains_key(&join(&folder, "CURRENT"));
            let Some(path) = last_numbered(listing, &join(&folder, PREFIX), "").filter(|_| is_database)
            else {
                continue;
            };
            // Older versions always record `wal_dir`, as the engine's container or working directory names it.
            let has_log = last_numbered(listing, &join(&folder, ""), ".log").is_some();
            let is_inside = |logs: &str| has_log || is_below(Path::new(logs), directory);
            let why = match present(read_start(disk, path)) {
                Ok(text) => text.and_then(|text| refusal(&text, &is_inside)),
                Err(_) => {
                    self.unread.insert(folder.clone());
                    Some(UNREADABLE)
                }
            };
            self.refused.extend(why.map(|why| (folder, (path.clone(), why))));
        }
    }

    pub(super) fn refused(&self) -> impl Iterator<Item = (&String, &&'static str)> {
        self.refused.values().map(|(path, why)| (path, why))
    }
}

/// Returns the path with the highest number between a prefix and a suffix.
fn last_numbered<'a>(listing: &'a Listing, prefix: &str, suffix: &str) -> Option<&'a String> {
    let number = |path: &str| path.strip_prefix(prefix)?.strip_suffix(suffix)?.parse::<u64>().ok();
    let paths = listing.entries.range(prefix.to_owned()..).map(|(path, _)| path);
    let numbered =
        paths.take_while(|path| path.starts_with(prefix)).filter_map(|path| Some((number(path)?, path)));
    numbered.max().map(|(_, path)| path)
}

fn read_start(disk: &mut impl Disk, path: &str) -> io::Result<String> {
    let (file, stat) = disk.open(At::Directory(path))?;
    Ok(String::from_utf8_lossy(&disk.read(&file, 0..stat.bytes.min(READ_BYTES_MAX))?).into_owned())
}

/// Returns whether a folder is known to be in a directory. A relative path begins at the engine's working directory.
fn is_below(folder: &Path, directory: &Path) -> bool {
    let real = fs::canonicalize(folder).ok().zip(fs::canonicalize(directory).ok());
    folder.is_absolute() && real.is_some_and(|(folder, directory)| folder.starts_with(directory))
}

/// Returns why the cuts lack commits of a database with these options.
fn refusal(options: &str, is_inside: &dyn Fn(&str) -> bool) -> Option<&'static str> {
    options.lines().filter_map(|line| line.trim().split_once('=')).find_map(|(name, value)| match name {
        "wal_dir" if !value.is_empty() && !is_inside(value) => Some(LOGS_ELSEWHERE),
        "recycle_log_file_num" if value != "0" => Some(LOGS_RECYCLED),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_logs_elsewhere_and_recycled_logs_are_refused() {
        let of =
            |lines: &str| refusal(&format!("[DBOptions]\n{lines}\n  max_open_files=-1\n"), &|at| at == "/db");
        for sound in ["", "  wal_dir=", "  wal_dir=/db", "  recycle_log_file_num=0", "# wal_dir=/logs"] {
            assert_eq!(of(sound), None, "{sound}");
        }
        assert_eq!(of("  recycle_log_file_num=0\n  wal_dir=/a=b"), Some(LOGS_ELSEWHERE));
        assert_eq!(of("  wal_dir=/db\n  recycle_log_file_num=10"), Some(LOGS_RECYCLED));
    }
}
