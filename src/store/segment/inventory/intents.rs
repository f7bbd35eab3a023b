//! Intents of the landings that have no record yet. A round of links has a thousand, and each removal asks for its own.

use std::collections::BTreeMap;

use crate::base::ids::SegmentId;
use crate::store::segment::path::RelativePath;

use super::record::Record;

/// Intents by their paths, each path's in their order.
#[derive(Default, PartialEq, Debug)]
pub(in crate::store::segment) struct Intents {
    by_path: BTreeMap<RelativePath, Vec<Record>>,
    /// Paths at which each segment has intents.
    paths: BTreeMap<SegmentId, Vec<RelativePath>>,
}

impl Intents {
    pub(super) fn add(&mut self, record: Record) {
        let paths = self.paths.entry(record.id).or_insert_with(|| Vec::with_capacity(1));
        if !paths.contains(&record.path) {
            paths.push(record.path.clone());
        }
        let of_path = self.by_path.entry(record.path.clone()).or_insert_with(|| Vec::with_capacity(1));
        // An attempt that failed before its rename may have left an intent of the same file.
        of_path.retain(|of| (of.id, of.identity.inode) != (record.id, record.identity.inode));
        of_path.push(record);
    }

    /// Ends the intents for a path.
    pub(super) fn end_at(&mut self, path: &RelativePath) {
        for intent in self.by_path.remove(path).into_iter().flatten() {
            let Some(paths) = self.paths.get_mut(&intent.id) else { continue };
            paths.retain(|other| other != path);
            if paths.is_empty() {
                self.paths.remove(&intent.id);
            }
        }
    }

    /// Ends the intents of a segment.
    pub(super) fn end_of(&mut self, id: SegmentId) {
        for path in self.paths.remove(&id).into_iter().flatten() {
            let of_path = self.by_path.get_mut(&path).expect("a segment's paths have its intents");
            of_path.retain(|intent| intent.id != id);
            if of_path.is_empty() {
                self.by_path.remove(&path);
            }
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Record> {
        self.by_path.values().flatten()
    }

    pub(super) fn at(&self, path: &RelativePath) -> &[Record] {
        self.by_path.get(path).map_or(&[], Vec::as_slice)
    }

    pub(super) fn of(&self, id: SegmentId) -> impl Iterator<Item = &Record> {
        let near = self.paths.get(&id).into_iter().flatten().flat_map(|path| self.at(path));
        near.filter(move |intent| intent.id == id)
    }
}
