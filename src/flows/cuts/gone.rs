//! Finds the deletions of the next cut, and refuses a directory that may have lost its disk (decisions D33 and D41).

use std::collections::BTreeMap;

use super::host::{Host, Kind, Stat};
use super::keeper::Keeper;
use super::listing::UNREADABLE;
use super::rules::Class;
use super::tenure::Tenure;
use super::trouble::{EXCLUDE, Trouble, restore_files};
use crate::flows::cut_format::format::Entry;
use crate::store::blocking::paths::folders;

impl<H: Host> Keeper<H> {
    /// Returns the steps for the entries that the directory has lost.
    pub(super) fn deletions(&self, tenure: &Tenure) -> Result<BTreeMap<String, Option<Entry>>, Trouble> {
        let mut gone = BTreeMap::new();
        for path in self.differing.iter().filter(|path| !self.listing.entries.contains_key(*path)) {
            let Some(entry) = self.tree.entries.get(path) else { continue };
            // Later markers would name files that no cut can get.
            match self
                .listing
                .hides(path)
                .filter(|_| !tenure.is_confirmed)
                .map(|at| (at, self.listing.skipped[at]))
            {
                Some((at, why)) if at != path || why == UNREADABLE => {
                    return Err(Trouble::at(at, why, EXCLUDE));
                }
                Some(_) => continue,
                None => gone.insert(path, entry),
            };
            if let Some(folder) =
                folders(path).find(|folder| !tenure.is_confirmed && self.has_other_disk(folder))
            {
                return Err(Trouble::at(
                    folder,
                    "the folder is not on the disk of its files",
                    restore_files(),
                ));
            }
        }
        let holds = !tenure.is_confirmed && self.holds_deletions();
        // An engine has begun anew in a directory that may have lost its disk.
        if holds && tenure.was_bare && gone.values().any(|entry| entry.lineage().is_some()) {
            return Err(Trouble::new(
                "it has lost its markers, and lacks files of the last cut",
                restore_files(),
            ));
        }
        Ok(gone.into_keys().map(|path| (path.clone(), None)).collect())
    }

    /// Returns whether the directory has lost all of its markers, or one that a pattern names exactly.
    pub(super) fn is_bare(&self) -> bool {
        let is_lost = |path: &str| {
            self.tree.entries.get(path).is_some_and(|entry| entry.lineage().is_some())
                && !self.listing.entries.contains_key(path)
                && self.listing.hides(path).is_none()
        };
        let is_marker = |path: &&String| matches!(self.rules.class(path), Class::Marker(_));
        self.listing.is_whole
            && (self.rules.patterns().markers.iter().any(|pattern| is_lost(pattern.trim_start_matches('/')))
                || (self.listing.markers == 0
                    && self.differing.iter().filter(is_marker).any(|path| is_lost(path))))
    }

    /// Returns whether a disk was mounted on a folder since the last cut, or has left it.
    fn has_other_disk(&self, folder: &str) -> bool {
        let before = self.listing.entries.get(folder).and_then(Stat::remounted);
        before.is_some_and(|before| self.memory.known(folder, &before).is_some())
    }
}

impl Stat {
    /// Returns the metadata of a folder after a mount, or after its end.
    pub(super) fn remounted(&self) -> Option<Self> {
        let Kind::Folder { is_mount } = self.kind else { return None };
        Some(Self { kind: Kind::Folder { is_mount: !is_mount }, ..*self })
    }
}
