//! Decides which files of a watched directory are sealed, and which paths are deleted or held. Pure: the scan, the
//! manifest and both clocks are arguments. `wall` is the time in nanoseconds since 1970.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::deletions::Hold;
use super::scan::{Known, Modes, Scan, facts};
use crate::base::ids::Digest;
use crate::flows::directory::mass_deletion::{EarlierSizes, Observed, RecentDeletions, Weight};
use crate::flows::directory::path_filter::PathFilter;
use crate::flows::directory::walk::Facts;
use crate::shard::types::change::Change;
use crate::store::blocking::paths::{entries_below, folders};
use crate::store::segment::{Attributes, FolderModes};

/// Delay before a refused file is retried, and between two look-ups of the held paths.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(3);
/// Longest time for which deletions wait while further files vanish.
const VANISHING_MAX: Duration = Duration::from_secs(60);
/// Inodes of a known file that has to be registered again: after a write or a rename, and for another reason.
const WRITTEN: u64 = 0;
const DOUBTED: u64 = 1;

/// State from which a watcher plans its changes.
pub(super) struct Plan {
    pub(super) known: Known,
    /// Whether `known` differs from its stored copy.
    pub(super) is_unstored: bool,
    /// Time of the present check. All waits count from such times, so that those of one check end together.
    pub(super) now: Instant,
    /// Quiet time of the present check.
    pub(super) quiet: Duration,
    holds_deletions: bool,
    /// Files that were written to within the quiet time, whatever their time of modification says, and when.
    written: BTreeMap<String, Instant>,
    /// Registered files that are no longer there and are not held, and when that was first seen.
    pub(super) missing: BTreeMap<String, Instant>,
    /// Files that could not be registered, with the time of the attempt and the reason.
    pub(super) refused: BTreeMap<String, (Instant, String)>,
    recent: RecentDeletions,
    earlier: EarlierSizes,
}

/// Segment of the manifest, as this node has it.
pub(super) struct Registered {
    /// Whether this node registered it, or has taken it over.
    pub(super) is_own: bool,
    pub(super) is_taken_over: bool,
    /// Whether this node has its verified file, or had it until the engine removed it.
    pub(super) is_here: bool,
    pub(super) bytes: u64,
    pub(super) root: Option<Digest>,
    pub(super) attributes: Option<Attributes>,
    pub(super) folder_modes: Option<FolderModes>,
}

/// Segments of the manifest by path.
pub(super) type Manifest = BTreeMap<String, Registered>;
/// Path with the file that it gets, or `None` for a deletion, and the change for that.
pub(super) type Planned = (String, Option<Facts>, Change);

impl Plan {
    pub(super) fn new(known: Known, quiet: Duration, holds_deletions: bool, now: Instant) -> Self {
        Self {
            known,
            is_unstored: false,
            now,
            quiet,
            holds_deletions,
            written: BTreeMap::new(),
            missing: BTreeMap::new(),
            refused: BTreeMap::new(),
            recent: RecentDeletions::default(),
            earlier: EarlierSizes::default(),
        }
    }

    /// Makes a registered file count as changed.
    pub(super) fn note_changed(&mut self, path: &str) {
        if let Some((_, inode, _)) = self.known.get_mut(path) {
            (*inode, self.is_unstored) = ((*inode).min(DOUBTED), true);
        }
    }

    /// Makes the files count as changed that were written to, also those that have their old size and time again.
    pub(super) fn note_written(&mut self, scan: &Scan) {
        self.written.extend(scan.written.iter().map(|path| (path.clone(), self.now)));
        self.written.retain(|path, at| scan.files.contains_key(path) && self.now - *at < self.quiet);
        let moved = scan
            .written
            .iter()
            .flat_map(|folder| entries_below(&self.known, folder))
            .map(|(path, _)| path.clone());
        for path in scan.written.union(&scan.arrived).chain(&Vec::from_iter(moved)) {
            let Some((known, found)) = self.known.get_mut(path).zip(scan.files.get(path)) else { continue };
            if scan.written.contains(path) || *known != facts(*found) {
                (known.1, self.is_unstored) = (WRITTEN, true);
            }
        }
    }

    /// Makes the files count as changed that have another mode than `before`, or else than in the manifest.
    pub(super) fn note_modes(&mut self, before: &Modes, scan: &Scan, manifest: &Manifest) {
        for (path, known) in &mut self.known {
            let was = before.get(known).copied().or_else(|| Some(manifest.get(path)?.attributes?.mode));
            if was.zip(scan.modes.get(known)).is_some_and(|(was, now)| was != *now) {
                (known.1, self.is_unstored) = (known.1.min(DOUBTED), true);
            }
        }
    }

    /// Makes the files count as changed whose folders have other modes than `before`, or else than in the manifest.
    pub(super) fn note_folder_modes(
        &mut self,
        before: &BTreeMap<String, u32>,
        scan: &Scan,
        manifest: &Manifest,
    ) {
        let is_changed =
            |(folder, mode): &(&String, &u32)| before.get(*folder).is_some_and(|was| was != *mode);
        let below =
            scan.folder_modes.iter().filter(is_changed).flat_map(|(at, _)| entries_below(&self.known, at));
        let is_outdated = |(path, one): &(&String, &Registered)| match &one.folder_modes {
            Some(modes) => Some(modes) != scan.modes_above(path).as_ref(),
            // Without the label, a replica lets every user read the folders.
            None => {
                one.attributes.is_some()
                    && folders(path)
                        .any(|at| scan.folder_modes.get(at).is_some_and(|mode| mode & 0o55 != 0o55))
            }
        };
        let listed = manifest.iter().filter(|(path, one)| one.is_own && scan.files.contains_key(*path));
        let paths = below.map(|(path, _)| path).chain(listed.filter(is_outdated).map(|(path, _)| path));
        Vec::from_iter(paths.cloned()).iter().for_each(|path| self.note_changed(path));
    }

    /// Makes the files count as changed that a recovery has lost, or whose update it may have lost.
    pub(super) fn note_recovery(&mut self, lost: &BTreeSet<&str>, manifest: &Manifest) {
        for (path, (_, inode, _)) in &mut self.known {
            if lost.contains(path.as_str()) || manifest.get(path).is_some_and(|one| one.is_own) {
                *inode = (*inode).min(DOUBTED);
            }
        }
        self.is_unstored = true;
    }

    /// Notes the files that are not registered yet, and forgets the refusals of all others. `received` has the files of
    /// other nodes.
    pub(super) fn note_new(&mut self, scan: &Scan, received: &Known, wall: i128) {
        let is_refused =
            |path: &String| scan.files.get(path).is_some_and(|found| self.is_new(path, *found, received));
        let ended: Vec<String> = self.refused.keys().filter(|path| !is_refused(path)).cloned().collect();
        ended.iter().for_each(|path| _ = self.refused.remove(path));
        let is_unknown = |path: &String| !self.known.contains_key(path) && !received.contains_key(path);
        let unknown = scan.files.iter().filter(|(path, _)| is_unknown(path));
        self.earlier.note(unknown.map(|(path, found)| (path, found.bytes)), wall);
    }

    /// Notes which registered files are away, and ends the hold of those that are back.
    pub(super) fn note_missing(&mut self, scan: &Scan, hold: &mut Hold, filter: &PathFilter) {
        let Hold { files, confirmed, .. } = hold;
        let holds = self.holds_deletions || scan.files.is_empty();
        files.retain(|path, _| holds && !scan.files.contains_key(path) && filter.selects(path));
        confirmed.retain(|path| files.contains_key(path));
        let is_missing =
            |path: &&String| scan.lacks(path) && !files.contains_key(*path) && filter.selects(path);
        let since = |path: &String| (path.clone(), self.missing.get(path).copied().unwrap_or(self.now));
        self.missing = self.known.keys().filter(is_missing).map(since).collect();
    }

    /// Returns the paths to delete now, or holds them. A file has to be away for the quiet time. An engine writes a
    /// merged file before it removes the old ones, so by then the merged file is complete and goes into the same batch.
    pub(super) fn judge(
        &mut self,
        scan: &Scan,
        manifest: &Manifest,
        hold: &mut Hold,
        is_registering: bool,
        wall: i128,
    ) -> Vec<String> {
        let quiet_since = self.quiet_since(wall);
        let mut gone: BTreeMap<&String, Weight> = BTreeMap::new();
        for (path, since) in &mut self.missing {
            debug_assert!(!hold.files.contains_key(path), "a held file is not judged again");
            let Some(&(bytes, _, modified)) = self.known.get(path) else { continue };
            if !manifest.get(path).is_some_and(|one| one.is_own && one.is_here) {
                // A node that has lost its disk fetches its own files again. Files on their way are not deleted.
                *since = self.now;
            } else if !hold.files.is_empty() && modified <= hold.since {
                hold.files.insert(path.clone(), bytes);
            } else {
                gone.insert(path, Weight { bytes, modified });
            }
        }
        let mut observed = Observed { gone: gone.values().copied().collect(), ..Observed::default() };
        for (path, found) in &scan.files {
            let weight = Weight { bytes: found.bytes, modified: found.modified };
            if manifest.contains_key(path) {
                observed.registered.push(weight);
            } else if !self.refused.contains_key(path) {
                let is_quiet = found.modified <= quiet_since;
                let bytes = if is_quiet { found.bytes } else { self.earlier.gained(path, found.bytes) };
                observed.new.push(Weight { bytes, ..weight });
            }
        }
        observed.note_folders(
            gone.keys().copied(),
            scan.files.keys().filter(|path| manifest.contains_key(*path)),
        );
        if self.recent.is_mass_deletion(&observed, wall) && (self.holds_deletions || scan.files.is_empty()) {
            hold.since = wall;
            hold.files.extend(gone.into_iter().map(|(path, file)| (path.clone(), file.bytes)));
            self.recent = RecentDeletions::default();
            return Vec::new();
        }
        let gone: Vec<String> = gone.into_keys().cloned().collect();
        let away = |path: &String| self.now - self.missing[path];
        // A removal that is still going on is judged as a whole.
        let is_vanishing = gone.iter().any(|path| away(path) < self.quiet)
            && gone.iter().all(|path| away(path) < self.quiet + VANISHING_MAX);
        if is_vanishing && !is_registering {
            return Vec::new();
        }
        gone.into_iter().filter(|path| away(path) >= self.quiet).collect()
    }

    /// Adds a file of a former watcher to the known ones. Without `received`, the file counts as changed.
    pub(super) fn take_over(
        &mut self,
        path: &str,
        bytes: u64,
        modified: i128,
        received: Option<(u64, u64, i128)>,
    ) {
        self.known.insert(path.to_owned(), received.unwrap_or((bytes, DOUBTED, modified)));
        self.is_unstored = true;
    }

    /// Forgets the paths that `foreign_paths` returns.
    pub(super) fn forget_foreign(&mut self, manifest: &Manifest, hold: &mut Hold) {
        for path in self.foreign_paths(manifest, hold) {
            self.is_unstored |= self.known.remove(&path).is_some();
            self.missing.remove(&path);
            hold.files.remove(&path);
            hold.confirmed.remove(&path);
        }
    }

    /// Notes a committed batch.
    pub(super) fn committed(&mut self, changes: Vec<Planned>, hold: &mut Hold, wall: i128) {
        let mut grown = 0_u64;
        for (path, found, _) in changes {
            self.refused.remove(&path);
            if let Some(found) = found {
                let before = self.known.insert(path, facts(found)).map_or(0, |(bytes, ..)| bytes);
                grown = grown.saturating_add(found.bytes.saturating_sub(before));
                continue;
            }
            hold.confirmed.remove(&path);
            let was_held = hold.files.remove(&path).is_some();
            if let Some((bytes, _, modified)) = self.known.remove(&path).filter(|_| !was_held) {
                self.recent.deleted(Weight { bytes, modified }, wall);
            }
        }
        self.recent.grown(grown);
        self.is_unstored = true;
    }

    /// Returns whether a file is neither registered by this node nor received from another one.
    pub(super) fn is_new(&self, path: &str, found: Facts, received: &Known) -> bool {
        [&self.known, received].iter().all(|files| files.get(path) != Some(&facts(found)))
    }

    /// Returns the latest time of modification with which a file is sealed now.
    pub(super) fn quiet_since(&self, wall: i128) -> i128 {
        wall - i128::try_from(self.quiet.as_nanos()).unwrap_or(i128::MAX)
    }

    /// Returns the new files that are quiet, and were not refused a moment ago.
    pub(super) fn sealed<'a>(
        &self,
        scan: &'a Scan,
        received: &Known,
        now: Instant,
        wall: i128,
    ) -> Vec<(&'a String, &'a Facts)> {
        let quiet_since = self.quiet_since(wall);
        let is_sealed = |(path, found): &(&String, &Facts)| {
            let is_backing_off = self.refused.get(*path).is_some_and(|(at, _)| now - *at < RETRY_DELAY);
            let is_quiet = found.modified <= quiet_since && !self.written.contains_key(*path);
            is_quiet && !is_backing_off && self.is_new(path, **found, received)
        };
        scan.files.iter().filter(is_sealed).collect()
    }

    /// Returns whether a file has been missing for the quiet time.
    pub(super) fn is_deletion_due(&self) -> bool {
        self.missing.values().any(|since| self.now - *since >= self.quiet)
    }

    /// Returns the missing or held paths that the manifest lacks, or has from another node.
    pub(super) fn foreign_paths(&self, manifest: &Manifest, hold: &Hold) -> Vec<String> {
        let is_foreign = |path: &&String| !manifest.get(*path).is_some_and(|one| one.is_own);
        self.missing.keys().chain(hold.files.keys()).filter(is_foreign).cloned().collect()
    }

    /// Returns whether nothing shows that an engine has changed the file of a segment.
    pub(super) fn looks_unchanged(&self, path: &str, found: Facts, registered: &Registered) -> bool {
        let known = self.known.get(path);
        let modified = registered.attributes.map(|one| one.modified).or(known.map(|known| known.2));
        (registered.bytes, modified) == (found.bytes, Some(found.modified))
            && known.is_none_or(|known| known.1 != WRITTEN)
    }
}

/// Returns the changes in their order. Deletions come last, unless they are in the way of a sealed file.
pub(super) fn in_order(puts: Vec<Planned>, gone: Vec<String>, sealed: &[(&String, &Facts)]) -> Vec<Planned> {
    let files: BTreeSet<&str> = sealed.iter().map(|(path, _)| path.as_str()).collect();
    let parents: BTreeSet<&str> = files.iter().flat_map(|path| folders(path)).collect();
    let is_in_the_way =
        |path: &String| parents.contains(path.as_str()) || folders(path).any(|at| files.contains(at));
    let (first, last): (Vec<String>, Vec<String>) = gone.into_iter().partition(is_in_the_way);
    let delete = |path: String| (path.clone(), None, Change::delete(path, "gone from the directory"));
    first.into_iter().map(delete).chain(puts).chain(last.into_iter().map(delete)).collect()
}
