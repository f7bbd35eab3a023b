//! Selects files of the trash, and chooses the version of each path that a restore brings back.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::buckets::BUCKET_RECORDS;
use crate::shard::types::trash::TrashedFile;
use crate::store::blocking::outline::Outline;
use crate::store::blocking::paths::with_folders;
use crate::store::segment::TrashCause;

/// Files of the trash to list or to restore. A file has to meet every condition that is set.
///
/// A restore takes the version of each path that was deleted last, or a later one that a node has given up. It takes a
/// replaced version only if its very path or its segment is named.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct TrashSelection {
    /// Paths of files or of folders, relative to the shard's directory. Empty for all.
    pub paths: BTreeSet<String>,
    /// Earliest time of the removal, in seconds since 1970.
    pub since: Option<u64>,
    /// Id of one version, as the listing has it.
    pub segment: Option<String>,
    /// Whether a restore replaces other content that has the path now. Without it, the restore names such paths.
    pub overwrite: bool,
}

impl TrashSelection {
    /// Returns whether the selection has a path, by its name or by one of its folders.
    #[must_use]
    pub fn has_path(&self, path: &str) -> bool {
        self.paths.is_empty() || with_folders(path).any(|name| self.paths.contains(name))
    }

    pub(super) fn selects(&self, file: &TrashedFile) -> bool {
        self.since.is_none_or(|since| file.removed_at >= since)
            && self.segment.as_ref().is_none_or(|segment| *segment == file.segment)
            && self.has_path(&file.name())
    }

    /// Returns whether a file was asked for by its very path or by its segment.
    pub(super) fn names(&self, file: &TrashedFile) -> bool {
        self.segment.is_some() || self.paths.contains(&file.name())
    }

    /// Returns one version of each path. The result has the order in which a trash drops files, because the restore
    /// itself may take the space that the trash has to give up.
    pub(super) fn choose(&self, mut files: Vec<TrashedFile>) -> Vec<TrashedFile> {
        let mut by_path: BTreeMap<String, TrashedFile> = BTreeMap::new();
        // The copies of a growing file have one id, and the longest has the most.
        files.sort_by_cached_key(|file| (file.version().map(|version| version.id), file.bytes));
        for file in files.into_iter().filter(|file| file.cause != TrashCause::Replaced || self.names(file)) {
            let stays = |known: &TrashedFile| {
                known.cause == TrashCause::Deleted && file.cause == TrashCause::Replaced
            };
            if !by_path.get(&file.name()).is_some_and(stays) {
                by_path.insert(file.name(), file);
            }
        }
        let mut chosen: Vec<TrashedFile> = by_path.into_values().collect();
        chosen.sort_by_cached_key(|file| {
            // A bucket's record comes before its keys, which would make a new one.
            (!file.path.starts_with(BUCKET_RECORDS), file.cause, file.removed_at, file.version())
        });
        chosen
    }

    /// Returns the paths of overwritten objects whose earlier versions a restore with these `chosen` ones leaves out,
    /// although they were asked for: by a time, or by the wish to overwrite.
    pub(super) fn overwritten(&self, all: &[TrashedFile], chosen: &[TrashedFile]) -> BTreeSet<String> {
        if self.segment.is_some() || (self.since.is_none() && !self.overwrite) {
            return BTreeSet::new();
        }
        let chosen = BTreeMap::from_iter(chosen.iter().map(|file| (&*file.path, file)));
        let is_left_out = |file: &&TrashedFile| match chosen.get(&*file.path) {
            // The version that is brought back has replaced this one since that time.
            Some(last) => self.since.is_some() && last.cause == TrashCause::Deleted && last.root != file.root,
            None => true,
        };
        let replaced = all.iter().filter(|file| file.cause == TrashCause::Replaced && file.put_at.is_some());
        replaced.filter(is_left_out).map(TrashedFile::name).collect()
    }

    /// Returns the paths of the selection that have none of these files, folders and links.
    pub(super) fn unmatched(&self, files: &[String], shapes: &Outline) -> BTreeSet<String> {
        let mut paths = self.paths.clone();
        for path in files.iter().chain(shapes.0.keys()) {
            with_folders(path).for_each(|name| _ = paths.remove(name));
        }
        paths
    }
}
