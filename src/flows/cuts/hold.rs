//! Finds the deletions of the next cut. Below the level of kept cuts, it leaves out those that do not look like an
//! engine's work, because an older writer would collect a kept cut (decisions D33 and D41).

use std::collections::BTreeMap;

use super::format::Entry;
use super::host::{Host, Kind, Stat};
use super::keeper::Keeper;
use super::listing::UNREADABLE;
use super::loss::Loss;
use super::rules::Class;
use super::tenure::Tenure;
use super::trouble::{EXCLUDE, RESTORE, Trouble};
use crate::store::blocking::paths::{below, folders};

impl<H: Host> Keeper<H> {
    /// Returns the steps for the entries that the directory has lost, and the bytes that these steps delete.
    pub(super) fn deletions(
        &self,
        tenure: &Tenure,
    ) -> Result<(BTreeMap<String, Option<Entry>>, u128), Trouble> {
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
                return Err(Trouble::at(folder, "the folder is not on the disk of its files", RESTORE));
            }
        }
        let holds = !tenure.is_confirmed && self.holds_deletions();
        let may_stay = |path: &str| {
            let is_free = |above| !self.listing.entries.contains_key(above) || self.listing.is_folder(above);
            (holds && !self.has_level)
                && !self.rules.is_appended(path)
                && !self.rules.filter().excludes(path)
                && folders(path).all(is_free)
        };
        // An engine has begun anew in a directory that may have lost its disk.
        if holds && tenure.was_bare && gone.values().any(|entry| entry.lineage().is_some()) {
            return Err(Trouble::new("it has lost its markers, and lacks files of the last cut", RESTORE));
        }
        let files =
            gone.iter().filter(|(path, entry)| !entry.is_held && entry.lineage().is_some() && may_stay(path));
        let files: Vec<_> =
            files.map(|(path, entry)| (entry.modified, u128::from(entry.bytes()), path.as_str())).collect();
        let bytes = files.iter().map(|(_, bytes, _)| bytes).sum();
        // A held marker may name any file of the cut, and a replica that catches up lands it before the later ones.
        let is_marker = |path: &str| matches!(self.rules.class(path), Class::Marker(_));
        let is_named = gone.iter().any(|(path, entry)| entry.is_held && is_marker(path) && may_stay(path));
        let is_mass = !files.is_empty() && (is_named || self.is_mass_deletion(tenure, files, bytes));
        let step = |(path, entry): (&String, &Entry)| {
            let is_held =
                may_stay(path) && (is_mass || entry.is_held || below(&self.tree.held, path).next().is_some());
            (!is_held || !entry.is_held)
                .then(|| (path.clone(), is_held.then(|| Entry { is_held, ..entry.clone() })))
        };
        Ok((gone.into_iter().filter_map(step).collect(), if is_mass { 0 } else { bytes }))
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

    /// Returns whether more than half of the bytes have vanished since the last commit, without a compaction. Its
    /// result may have any size: it is newer than most of the vanished bytes, and a recent marker names it.
    fn is_mass_deletion(&self, tenure: &Tenure, mut gone: Vec<(i128, u128, &str)>, bytes: u128) -> bool {
        let remaining =
            self.tree.bytes - bytes - self.tree.held.values().map(|bytes| u128::from(*bytes)).sum::<u128>();
        if !(Loss { bytes: bytes + tenure.vanished, files: gone.len() as u64 }).exceeds(remaining) {
            return false;
        }
        gone.sort_unstable();
        let mut older = 0;
        let middle = gone.iter().find(|(_, own, _)| {
            older += own;
            older * 2 >= bytes
        });
        let Some((middle, _, of)) = middle else { return false };
        let since = (*middle).max(self.host.wall() - Loss::WINDOW);
        let class = self.rules.class(of);
        let newer = |since: i128, is_wanted: &dyn Fn(Class) -> bool| {
            let files = self
                .listing
                .entries
                .iter()
                .filter(|(_, stat)| stat.kind == Kind::File && stat.modified >= since);
            files.filter(|(path, _)| is_wanted(self.rules.class(path))).map(|(_, stat)| stat.modified).min()
        };
        let result = newer(since + 1, &|other| class != Class::Data || other == Class::Data);
        result.and_then(|at| newer(at, &|other| matches!(other, Class::Marker(_)))).is_none()
    }
}

impl Stat {
    /// Returns the metadata of a folder after a mount, or after its end.
    pub(super) fn remounted(&self) -> Option<Self> {
        let Kind::Folder { is_mount } = self.kind else { return None };
        Some(Self { kind: Kind::Folder { is_mount: !is_mount }, ..*self })
    }
}
