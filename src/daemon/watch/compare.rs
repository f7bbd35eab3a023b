//! Compares a scan with the manifest, and commits the changes of the plan.

use std::time::Instant;

use super::deletions::{each_segment, is_file};
use super::plan::{Manifest, Planned, RETRY_DELAY, Registered, in_order};
use super::scan::{Scan, changed_at, facts};
use super::watcher::{Watcher, wall_clock};
use super::{BARRIER_TIMEOUT, COMMIT_TIMEOUT};
use crate::flows::directory::walk::Facts;
use crate::handles::custody::removed_files;
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Durability, NewSegment};
use crate::store::segment::{Attributes, FolderModes, is_cut_file};

/// Maximum number of changes in a batch. All its files are digested before it is committed.
const BATCH_MAX: usize = 256;

impl Watcher {
    /// Commits the sealed files and the due deletions of a scan. The manifest is read only if there may be any.
    pub(super) fn compare(&mut self, scan: &Scan) -> Result<(), ChangeError> {
        self.follow_recovery()?;
        self.follow_modes(scan)?;
        self.follow_unseen()?;
        self.follow_forgotten(scan)?;
        self.plan.note_new(scan, &self.foreign.received, wall_clock());
        let sealed = self.plan.sealed(scan, &self.foreign.received, Instant::now(), wall_clock());
        self.plan.note_missing(scan, &mut self.directory.hold(), self.directory.rules.filter());
        let is_due = self.plan.is_deletion_due();
        let is_hold_due = {
            let hold = self.directory.hold();
            let is_old = self.looked_up.is_none_or(|at| at.elapsed() >= RETRY_DELAY);
            !hold.confirmed.is_empty() || (!hold.files.is_empty() && is_old)
        };
        if sealed.is_empty() && !is_due && !is_hold_due && !self.has_new_owners {
            return Ok(());
        }
        let mut manifest = self.manifest()?;
        self.take_over(scan, &manifest);
        let mut gone = if is_due {
            self.plan.judge(scan, &manifest, &mut self.directory.hold(), !sealed.is_empty(), wall_clock())
        } else {
            Vec::new()
        };
        self.held.publish(&self.directory.hold());
        if !self.plan.foreign_paths(&manifest, &self.directory.hold()).is_empty() {
            // After a start, the manifest lacks the paths whose entries are not applied again yet.
            self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait()?;
            manifest = self.manifest()?;
            self.plan.forget_foreign(&manifest, &mut self.directory.hold());
        }
        gone.extend(self.directory.hold().confirmed.iter().cloned());
        // A file may have come since the directory was read.
        gone.retain(|path| manifest.get(path).is_some_and(|one| one.is_own) && !is_file(&self.shard, path));
        let mut rest = self.changes(&sealed, scan, gone, &manifest)?;
        while !rest.is_empty() {
            let more = rest.split_off(rest.len().min(BATCH_MAX));
            self.batch(rest)?;
            rest = more;
        }
        Ok(())
    }

    /// Makes the files count as changed whose registration or update a recovery of the shard may have lost. Another
    /// file that the manifest lacks was deleted on purpose.
    fn follow_recovery(&mut self) -> Result<(), ChangeError> {
        let generation = self.shard.admin().generation().0;
        if generation != self.memory.generation {
            // Until then, the manifest may lack paths that the new generation has.
            self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait()?;
            let manifest = self.manifest()?;
            let lost = self.memory.lost_paths();
            self.plan.note_recovery(&lost.lines().collect(), &manifest);
            self.memory.generation = generation;
        }
        Ok(())
    }

    /// Makes the files count as changed that have, or whose folders have, another mode than at the last scan. After a
    /// start, the manifest takes the place of that scan.
    fn follow_modes(&mut self, scan: &Scan) -> Result<(), ChangeError> {
        let is_same = self.modes.as_ref() == Some(&scan.modes) && self.folder_modes == scan.folder_modes;
        if is_same {
            return Ok(());
        }
        let mut manifest = Manifest::new();
        if self.modes.is_none() && !self.plan.known.is_empty() {
            if self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait().is_err() {
                return Ok(());
            }
            manifest = self.manifest()?;
        }
        let before = self.modes.replace(scan.modes.clone()).unwrap_or_default();
        self.plan.note_modes(&before, scan, &manifest);
        self.plan.note_folder_modes(&self.folder_modes, scan, &manifest);
        self.folder_modes.clone_from(&scan.folder_modes);
        Ok(())
    }

    /// Makes the files count as changed that may have been written to before the start. One that the manifest lacks
    /// was deleted on purpose, and has only lost its pin.
    fn follow_unseen(&mut self) -> Result<(), ChangeError> {
        if self.unseen.is_empty() || self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait().is_err() {
            return Ok(());
        }
        let manifest = self.manifest()?;
        for path in self.unseen.drain(..).filter(|path| manifest.contains_key(path)) {
            self.plan.note_changed(&path);
        }
        Ok(())
    }

    /// Adds the files of former watchers to the known ones. The next check finds those that have changed or gone.
    fn take_over(&mut self, scan: &Scan, manifest: &Manifest) {
        self.has_new_owners = false;
        for (path, one) in manifest.iter().filter(|(_, one)| one.is_own && one.is_taken_over && one.is_here) {
            let Some(Attributes { modified, .. }) =
                one.attributes.filter(|_| !self.plan.known.contains_key(path))
            else {
                continue;
            };
            let received = self.foreign.received.get(path).copied();
            // A file that has landed since the scan is not in it.
            if scan.files.contains_key(path) || !is_file(&self.shard, path) {
                self.plan.take_over(path, one.bytes, modified, received);
                self.foreign.forget(path);
                self.has_new_owners = true;
            }
        }
    }

    /// Notes the missing files that this node has registered before it lost its record of them.
    fn follow_forgotten(&mut self, scan: &Scan) -> Result<(), ChangeError> {
        if self.recall_at.is_none_or(|at| Instant::now() < at)
            || self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait().is_err()
        {
            return Ok(());
        }
        let manifest = self.manifest()?;
        let is_forgotten = |(path, one): &(&String, &Registered)| {
            (one.is_own && !one.is_taken_over && one.attributes.is_some())
                && !self.plan.known.contains_key(*path)
                && (scan.lacks(path) && !is_cut_file(path))
                && self.directory.rules.filter().selects(path)
                && !is_file(&self.shard, path)
        };
        self.recall_at = None;
        for (path, one) in manifest.iter().filter(is_forgotten) {
            match one.is_here {
                true => self.foreign.note_removed(path),
                // The node may still fetch the file, or find its pin.
                false => self.recall_at = Some(Instant::now() + RETRY_DELAY),
            }
        }
        Ok(())
    }

    /// Returns the segments in the manifest.
    fn manifest(&mut self) -> Result<Manifest, ChangeError> {
        tracing::debug!(shard = self.shard.id().0, "reads the manifest");
        let mut paths = Manifest::new();
        each_segment(&self.shard, &mut |one| {
            let attributes = Attributes::among(&one.labels);
            // The files of an embedder have no attributes, and stay its own. Objects have no origin.
            let is_other =
                attributes.is_some() && ![0, self.node].contains(&one.origin) && !is_cut_file(&one.path);
            self.owners.others.extend(is_other.then_some(one.origin));
            let is_taken_over = is_other
                && self.owners.former.contains(&one.origin)
                && (one.here || self.plan.known.contains_key(&one.path));
            let is_own = one.origin == self.node || is_taken_over;
            let root = one.root.parse().ok();
            let folder_modes = FolderModes::among(&one.labels);
            paths.insert(
                one.path,
                Registered {
                    is_own,
                    is_taken_over,
                    is_here: one.here,
                    bytes: one.bytes,
                    root,
                    attributes,
                    folder_modes,
                },
            );
        })?;
        let is_awaited = |path: &&String| paths.get(*path).is_some_and(|one| one.is_own && !one.is_here);
        let awaited = self.plan.missing.keys().filter(is_awaited).cloned().collect();
        for path in removed_files(&self.shard, awaited).or_elsewhere().wait()? {
            paths.entry(path).and_modify(|one| one.is_here = true);
        }
        self.looked_up = Some(Instant::now());
        Ok(paths)
    }

    /// Returns the changes in their order, and notes the files that are refused.
    fn changes(
        &mut self,
        sealed: &[(&String, &Facts)],
        scan: &Scan,
        gone: Vec<String>,
        manifest: &Manifest,
    ) -> Result<Vec<Planned>, ChangeError> {
        let mut puts = Vec::new();
        let mut foreign = Vec::new();
        let objects =
            self.shard.objects_among(sealed.iter().map(|(path, _)| (*path).clone()).collect()).wait()?;
        for (path, found) in sealed.iter().map(|(path, found)| ((*path).clone(), **found)) {
            let mut file = NewSegment { facts: Some(found), ..NewSegment::at(&path) };
            if let Some(mode) = scan.modes.get(&facts(found)) {
                file = file.with_attributes(*mode, found.modified);
                file.labels.extend(
                    scan.modes_above(&path).map(|modes| (FolderModes::LABEL.to_owned(), modes.to_string())),
                );
            }
            let registered = manifest.get(&path);
            let is_damaged = match registered {
                Some(one) if one.is_own => self.note_if_unexplained(&path, found, one),
                _ => false,
            };
            match registered {
                Some(_) if is_damaged => {
                    // `damage` names the file.
                    self.plan.refused.insert(path, (Instant::now(), String::new()));
                }
                Some(one) if one.is_own => puts.push((path, Some(found), Change::Update(file))),
                Some(_) => foreign.push((path, found)),
                // A file lands with an old time, also from the own log after a start, and may have been deleted since.
                None if objects.contains(&path) || self.has_just_come(&path) => {}
                None => puts.push((path, Some(found), Change::Register(file))),
            }
        }
        let differing = self.foreign.compare(&self.shard, &foreign)?;
        foreign.iter().for_each(|(path, _)| _ = self.plan.refused.remove(path));
        self.plan.refused.extend(differing.into_iter().map(|(path, why)| (path, (Instant::now(), why))));
        Ok(in_order(puts, gone, sealed))
    }

    /// Notes a file that differs from its segment, although nothing shows that an engine has changed it.
    /// Returns whether it differs so.
    fn note_if_unexplained(&mut self, path: &str, found: Facts, registered: &Registered) -> bool {
        self.plan.looks_unchanged(path, found, registered)
            && registered.root.is_some_and(|root| self.damage.note_if_other(&self.shard, path, found, root))
    }

    /// Returns whether a file has got its name or its metadata within the quiet time.
    fn has_just_come(&self, path: &str) -> bool {
        let lately = self.plan.quiet_since(wall_clock())..wall_clock();
        changed_at(&self.shard, path).is_some_and(|at| lately.contains(&at))
    }

    /// Commits some changes together. A file that cannot be registered now is left for a later check.
    fn batch(&mut self, mut changes: Vec<Planned>) -> Result<(), ChangeError> {
        while !changes.is_empty() {
            let asked = changes.iter().map(|(_, _, change)| change.clone());
            let options = ChangeOptions { durability: Durability::Committed, timeout: COMMIT_TIMEOUT };
            let Err(error) = self.shard.batch(asked, options).wait() else {
                tracing::info!(shard = self.shard.id().0, changes = changes.len(), "files are registered");
                self.committed(changes);
                return Ok(());
            };
            let at = if let ChangeError::Refused { ordinal: Some(ordinal), .. } = &error {
                Some(*ordinal as usize)
                    .filter(|at| changes.get(*at).is_some_and(|(_, file, _)| file.is_some()))
            } else if let ChangeError::Changed { path }
            | ChangeError::File { path, .. }
            | ChangeError::Path { path, .. } = &error
            {
                changes.iter().position(|(of, ..)| of == path)
            } else {
                None
            };
            let Some(at) = at else { return Err(error) };
            let (path, ..) = changes.remove(at);
            tracing::debug!(%error, path, "the file is not registered now");
            if !matches!(error, ChangeError::Changed { .. }) {
                self.plan.refused.insert(path, (Instant::now(), error.to_string()));
            }
        }
        Ok(())
    }

    fn committed(&mut self, changes: Vec<Planned>) {
        for (path, ..) in &changes {
            self.foreign.forget(path);
        }
        self.plan.committed(changes, &mut self.directory.hold(), wall_clock());
    }
}
