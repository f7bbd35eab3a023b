//! Registers the links and the empty folders of a watched directory, as one outline that replaces the one before.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use super::outlines::{Failure, Outlines, at};
use super::scan::{Known, Scan};
use super::{BARRIER_TIMEOUT, COMMIT_TIMEOUT};
use crate::flows::cuts::CUTS_FOLDER;
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Durability, NewSegment};
use crate::store::blocking::outline::{Outline, Shape};
use crate::store::blocking::paths::{entries_below, folders, with_folders};
use crate::store::blocking::placer::FilePlacer;
use crate::store::blocking::random::new_cluster_id;

/// Time for which a vanished entry waits longer than a file. A mass deletion that has begun with it is held by then.
const AFTER_FILES: Duration = Duration::from_secs(2);

/// State of a watcher after it has compared the files of a scan.
pub(super) struct Compared<'a> {
    pub(super) scan: &'a Scan,
    pub(super) known: &'a Known,
    pub(super) received: &'a Known,
    pub(super) now: Instant,
    pub(super) quiet: Duration,
    /// Whether deletions are held.
    pub(super) holds: bool,
}

impl Outlines {
    /// Registers the differences that have lasted for the quiet time. Returns whether none is left.
    pub(super) fn publish(&mut self, state: &Compared<'_>) -> Result<bool, Failure> {
        if self.listed.is_none() {
            return Ok(false);
        }
        self.remember(|memory| {
            let landed = memory.landed.iter().map(|(path, _)| path);
            let used: BTreeSet<&str> =
                state.received.keys().chain(landed).flat_map(|path| folders(path)).collect();
            memory.foreign_folders.retain(|folder| state.scan.shapes.contains_key(folder));
            memory.foreign_folders.extend(used.into_iter().map(str::to_owned));
        })?;
        let mut next = self.own.clone();
        let mut differing = BTreeMap::new();
        for (path, shape, wait) in self.differences(state) {
            let since = self.differing.get(path).copied().unwrap_or(state.now);
            differing.insert(path.clone(), since);
            if wait.is_some_and(|wait| state.now - since >= wait) {
                next.0.remove(path);
                next.0.extend(shape.map(|shape| (path.clone(), shape.clone())));
            }
        }
        self.differing = differing;
        if next != self.own {
            self.commit(&next)?;
        }
        Ok(self.differing.is_empty())
    }

    /// Gives the trash the folders and links that have vanished since the last scan, before their files get there.
    pub(super) fn note_gone(&mut self, scan: &Scan, known: &Known) -> Result<(), Failure> {
        let is_gone = |(path, _): &(&String, &Shape)| !scan.shapes.contains_key(*path) && scan.lacks(path);
        // An engine's temporary folders were never replicated.
        let was_replicated = |(path, _): &(&String, &Shape)| {
            let own = &self.own.0;
            let folder = format!("{path}/");
            own.contains_key(*path)
                || entries_below(known, path).next().is_some()
                || own.range(folder.clone()..).next().is_some_and(|(first, _)| first.starts_with(&folder))
        };
        let gone = self.last_shapes.iter().filter(is_gone).filter(was_replicated);
        let gone = Outline(gone.map(|(path, shape)| (path.clone(), shape.clone())).collect());
        self.last_shapes.clone_from(&scan.shapes);
        if gone.0.is_empty() {
            return Ok(());
        }
        let path = format!("{}{}", Outline::GONE_PREFIX, new_cluster_id());
        let (bytes, root) = gone.encode();
        let directory = self.shard.directory();
        let options = ChangeOptions::default().within(COMMIT_TIMEOUT);
        let mut placer = FilePlacer::open(directory)?;
        placer.place(&path, root, &mut &bytes[..])?;
        placer.flush()?;
        // Only a segment with attributes goes to the trash, and only on the nodes that have it by then.
        let new = NewSegment::at(&path).with_attributes(0o600, 0);
        let landed = ChangeOptions::durable(Durability::LandedQuorum).within(BARRIER_TIMEOUT);
        let registered = self.shard.batch(vec![Change::Register(new)], landed).wait();
        let registered = registered.or_else(ChangeError::into_committed);
        let deleted =
            self.shard.batch(vec![Change::delete(&path, "gone from the directory")], options).wait();
        if registered.is_err() {
            let _has_a_pin_if_needed = fs::remove_file(directory.join(path));
        }
        Ok(registered.and(deleted).map(drop)?)
    }

    /// Returns each path that differs, with its new entry and the time that has to pass. `None` is a wait for files.
    fn differences<'a>(
        &'a self,
        state: &Compared<'a>,
    ) -> Vec<(&'a String, Option<&'a Shape>, Option<Duration>)> {
        let Compared { scan, known, quiet, holds, .. } = *state;
        let has_registered =
            |path: &str| known.contains_key(path) || entries_below(known, path).next().is_some();
        let mut all = Vec::new();
        for (path, shape) in scan.shapes.iter().filter(|(path, _)| !scan.filled.contains(*path)) {
            let is_foreign = at(&self.memory.landed, path).next().is_some()
                || (matches!(shape, Shape::Folder(_)) && self.memory.foreign_folders.contains(path));
            if self.own.0.get(path).map_or(!is_foreign, |own| own != shape) {
                all.push((path, Some(shape), (!has_registered(path)).then_some(quiet)));
            }
        }
        for (path, shape) in &self.own.0 {
            let is_filled =
                scan.filled.contains(path) && (matches!(shape, Shape::Link(_)) || has_registered(path));
            if is_filled || with_folders(path).any(|part| scan.files.contains_key(part)) {
                all.push((path, None, Some(Duration::ZERO)));
            } else if !scan.shapes.contains_key(path) && scan.lacks(path) {
                all.push((path, None, (!holds).then_some(quiet.saturating_add(AFTER_FILES))));
            }
        }
        all
    }

    fn commit(&mut self, next: &Outline) -> Result<(), Failure> {
        // An earlier attempt may have been committed after all.
        self.shard.are_registered(Vec::new(), BARRIER_TIMEOUT).wait()?;
        if self.follow() || self.listed.is_none() {
            return Ok(());
        }
        let mut own = self.own_paths();
        let mut changes: Vec<Change> = own.iter().map(|path| Change::delete(path, "outdated")).collect();
        let (bytes, root) = next.encode();
        if bytes.len() as u64 > Outline::BYTES_MAX {
            return Err(format!("{} are too many", next.0.len()).into());
        }
        let path = format!("{}{}", Outline::PREFIX, new_cluster_id());
        let directory = self.shard.directory().to_owned();
        // The store has second names of the files that it needs.
        for left in self
            .memory
            .own
            .difference(&own)
            .filter(|left| self.listed.iter().flatten().all(|(path, _)| path != *left))
        {
            let _mostly_gone = fs::remove_file(directory.join(left));
        }
        if !next.0.is_empty() {
            own.insert(path.clone());
            self.remember(|memory| memory.own = own)?;
            let mut placer = FilePlacer::open(&directory)?;
            placer.place(&path, root, &mut &bytes[..])?;
            placer.flush()?;
            changes.push(Change::register(path));
        }
        self.shard
            .batch(changes, ChangeOptions::durable(Durability::Committed).within(COMMIT_TIMEOUT))
            .wait()?;
        if next.0.is_empty() {
            // The store removes no folder of an engine's directory.
            self.own_paths().iter().for_each(|path| _ = fs::remove_file(directory.join(path)));
            let _has_other_outlines = fs::remove_dir(directory.join(CUTS_FOLDER));
        }
        Ok(())
    }
}
