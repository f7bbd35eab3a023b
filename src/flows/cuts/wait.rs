//! Answers the requests to wait for a cut. A wait confirms nothing that the last cut lacks.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::capture::COPIED_BYTES_MAX;
use super::control::CutRequest;
use super::host::{At, Disk, Host};
use super::keeper::Keeper;
use super::listing::UNREADABLE;
use super::tenure::Tenure;
use super::trouble::Trouble;
use crate::flows::cut_format::format::Entry;

/// Number of the latest markers and logs whose content a wait compares with the cut, if they are small.
const COMPARED_MAX: usize = 4;
/// Most pieces of such a file.
const COMPARED_PIECES_MAX: usize = 16;

impl<H: Host> Keeper<H> {
    /// Returns this number of the markers and logs, those that were written last.
    fn latest_marked(&self, count: usize) -> Vec<&String> {
        let mut all = Vec::from_iter(
            self.listing.marked.keys().map(|path| (Reverse(self.listing.entries[path].modified), path)),
        );
        if all.len() > count {
            all.select_nth_unstable(count);
        }
        all.into_iter().take(count).map(|(_, path)| path).collect()
    }

    /// Makes a cut with every file that differs now. A file that the engine writes to meanwhile leaves the first cut,
    /// and the second one has a copy of it. Returns a file that neither has.
    pub(super) async fn make_whole_cut(&mut self, tenure: &mut Tenure) -> Result<Option<String>, Trouble> {
        let version = |keeper: &Self, path: &str| {
            keeper.tree.entries.get(path).map(|entry| (entry.lineage(), entry.bytes()))
        };
        let mut owed = Vec::from_iter(self.differing.iter().map(|path| (path.clone(), version(self, path))));
        for attempt in 0..2 {
            tenure.copied =
                BTreeSet::from_iter(owed.iter().filter(|_| attempt > 0).map(|(path, _)| path.clone()));
            let made = self.make_cut(tenure, true).await;
            tenure.copied.clear();
            made?;
            owed.retain(|(path, before)| {
                let is_file = self.listing.entries.contains_key(path) && !self.listing.is_folder(path);
                is_file
                    && self.differing.contains(path)
                    && version(self, path) == *before
                    && !tenure.unreadable.contains(path)
            });
            if owed.is_empty() {
                break;
            }
        }
        Ok(owed.into_iter().next().map(|(path, _)| path))
    }

    /// Returns the first entry that no pattern excludes and no cut can have, or the options that keep commits out.
    pub(super) fn first_left_out(&self, unreadable: &BTreeSet<String>) -> Option<String> {
        if let Some((path, why)) = self.options.refused().next() {
            return Some(format!("{path:?}: {why}"));
        }
        let skipped = self.listing.lacking();
        let (path, why) = unreadable.iter().map(|path| (path, &UNREADABLE)).chain(skipped).next()?;
        Some(format!("the cut lacks {path:?}: {why}"))
    }

    /// Returns a late marker or log whose bytes are not those of the cut, although its size and time are.
    pub(super) async fn first_stale(&mut self) -> Option<String> {
        let is_small =
            |entry: &Entry| entry.bytes() <= COPIED_BYTES_MAX && entry.pieces().len() <= COMPARED_PIECES_MAX;
        let is_compared = |path: &&String| {
            !self.differing.contains(*path)
                && self
                    .tree
                    .entries
                    .get(*path)
                    .is_some_and(|entry| !entry.pieces().is_empty() && is_small(entry))
        };
        for path in Vec::from_iter(self.latest_marked(COMPARED_MAX).into_iter().filter(is_compared).cloned())
        {
            let entry = self.tree.entries[&path].clone();
            if matches!(self.is_part_of(&path, &entry).await, Ok(false))
                && self.host.disk().stat(At::Directory(&path)).ok().as_ref()
                    == self.listing.entries.get(&path)
            {
                return Some(format!(
                    "{path:?} has the size and the time of the last cut, and other bytes; if the engine has written \
                     them, touch the file"
                ));
            }
        }
        None
    }

    /// Refuses the waits, if there is a reason.
    pub(super) fn refuse_waits(&mut self, reason: Option<String>) {
        if let Some(reason) = reason {
            self.answer(|request| request == CutRequest::Wait, &Err(reason));
        }
    }

    /// Returns why the last cut lacks a path that a wait names.
    pub(super) fn lacks(&self, path: &str) -> Option<String> {
        let why = match (self.listing.entries.contains_key(path), self.tree.entries.contains_key(path)) {
            (true, true) => return None,
            _ if !self.rules.selects(path) => "the patterns of the section exclude it",
            _ if self.listing.skipped.contains_key(path) => self.listing.skipped[path],
            (true, false) => "it has just come",
            (false, _) => "the directory does not have it; `ringway status` names files that were set aside",
        };
        Some(format!("the last cut lacks {path:?}: {why}"))
    }
}
