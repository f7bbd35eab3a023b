//! The readable version: the highest log index at which every segment that the manifest listed then is here.
//!
//! The manifest is ahead of it while segments are missing. The readable index may pass over versions that were never
//! complete here. Such versions are gaps: ranges of log indexes in which some segment was listed and never arrived.
//!
//! A removed segment is retired: its file stays until the readable index has reached the removal, and no view holds a
//! version with the segment.
//!
//! A partial version is held at any index, and names the files that it lacks. It does not end when these are removed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::types::absence::AbsentFile;
use crate::state::manifest::Entry;

/// Version of the manifest that a reader holds. Its files stay for as long as the value exists, unless the version has
/// ended: then some of its files had to go.
#[derive(Debug)]
pub struct HeldVersion {
    index: LogIndex,
    has_ended: AtomicBool,
    /// Files that a partial version lacks, by path, once they are known. `None` for a complete version.
    absent: Option<OnceLock<Vec<AbsentFile>>>,
}

impl HeldVersion {
    /// Returns the log index of the version.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// Returns whether files of the version had to go.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    /// Returns the files that the version lacks, in the order of their paths.
    #[must_use]
    pub fn absent(&self) -> &[AbsentFile] {
        self.absent.as_ref().and_then(OnceLock::get).map_or(&[], Vec::as_slice)
    }

    /// Returns the record of a segment that the version lacks.
    #[must_use]
    pub fn absent_file(&self, entry: &Entry) -> Option<&AbsentFile> {
        let absent = self.absent();
        let at = absent.binary_search_by(|file| file.path.as_str().cmp(entry.path().as_str())).ok()?;
        Some(&absent[at]).filter(|file| file.id == entry.id)
    }

    /// Names the files that a partial version lacks. Only the first call counts.
    pub(super) fn lack(&self, mut files: Vec<AbsentFile>) {
        files.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        if let Some(absent) = &self.absent {
            absent.get_or_init(|| files);
        }
    }
}

/// Segment that the manifest no longer lists, and whose file is kept.
#[derive(Clone, Debug)]
pub(crate) struct Retired {
    pub(super) entry: Rc<Entry>,
    /// Log index of the removal.
    pub(super) until: LogIndex,
    since: Nanos,
    /// Whether the file is to be removed as soon as no reader needs it.
    is_leaving: bool,
    /// Whether there is no file, and only partial versions list the segment.
    pub(super) is_absent: bool,
}

impl Retired {
    /// Returns whether the manifest listed the segment at a log index.
    pub(super) fn was_listed_at(&self, index: LogIndex) -> bool {
        (self.entry.id.index..self.until).contains(&index)
    }
}

/// Readable version of a shard, and the removed segments that readers need.
#[derive(Debug, Default)]
pub(crate) struct ReadableVersions {
    /// Log index of the readable version. `None` until the first complete one.
    index: Option<LogIndex>,
    retired: BTreeMap<SegmentId, Retired>,
    by_end: BTreeSet<(LogIndex, SegmentId)>,
    by_path: BTreeSet<(Rc<str>, SegmentId)>,
    bytes: u64,
    /// Log indexes without a complete version, as ranges from the first to the end. No two ranges touch.
    gaps: BTreeMap<LogIndex, LogIndex>,
    /// Whether `begin_at` was called, or an earlier start has left a version.
    has_begun: bool,
    /// Log index up to which every removal is known. `None` before the first entry, unless a record tells it.
    known_to: Option<LogIndex>,
    views: Vec<(LogIndex, Weak<HeldVersion>)>,
}

impl ReadableVersions {
    /// Notes that no version below `index` can become the readable one. The caller knows too little about them.
    pub(super) fn begin_at(&mut self, index: LogIndex) {
        if !self.has_begun {
            self.add_gap(LogIndex(0), index);
            self.has_begun = true;
        }
    }

    /// Continues with the readable version of an earlier start.
    pub(super) fn restore(
        &mut self,
        index: LogIndex,
        known_to: LogIndex,
        retired: Vec<(Rc<Entry>, LogIndex)>,
        now: Nanos,
    ) {
        (self.index, self.has_begun, self.known_to) = (Some(index), true, Some(known_to));
        // Removed segments that only later versions had may be gone.
        self.add_gap(LogIndex(index.0 + 1), known_to);
        for (entry, until) in retired {
            self.retire(&entry, until, false, now);
            self.leaves(entry.id);
        }
    }

    /// Returns the log index of the readable version.
    pub(super) fn index(&self) -> Option<LogIndex> {
        self.index
    }

    /// Number of bytes that are kept for readers only.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Number of segments that are kept for readers only.
    pub(super) fn count(&self) -> u64 {
        self.retired.len() as u64
    }

    /// Time since which the oldest file is kept for readers only.
    pub(super) fn oldest(&self) -> Option<Nanos> {
        self.retired.values().map(|retired| retired.since).min()
    }

    /// Returns the ids of all retired segments.
    pub(super) fn ids(&self) -> impl Iterator<Item = SegmentId> {
        self.retired.keys().copied()
    }

    /// Returns all retired segments in the order of their ids.
    pub(super) fn retired(&self) -> impl Iterator<Item = &Retired> {
        self.retired.values()
    }

    /// Notes that the manifest has removed a segment at log index `until`.
    pub(super) fn removed(&mut self, entry: &Rc<Entry>, until: LogIndex, is_here: bool, now: Nanos) {
        let listed = entry.id.index..until;
        if is_here {
            // Before the first complete version there is nobody to keep a file for.
            let is_held =
                |(at, view): &(LogIndex, Weak<HeldVersion>)| listed.contains(at) && view.strong_count() > 0;
            if self.index.is_some() || self.views.iter().any(is_held) {
                return self.retire(entry, until, false, now);
            }
        } else {
            // The file never came, or was lost since. No version with the segment is complete any more.
            if self.end_views_that_need(entry, until) {
                self.retire(entry, until, true, now);
            }
            if self.index.is_some_and(|index| listed.contains(&index)) {
                self.skip_to(until);
            }
        }
        self.add_gap(listed.start, listed.end);
    }

    /// Notes that the file of a removed segment is lost. No version with the segment is complete any more.
    pub(super) fn lose(&mut self, id: SegmentId) {
        let Some(retired) = self.retired.get(&id).cloned() else { return };
        self.end_views_that_need(&retired.entry, retired.until);
        if self.index.is_some_and(|index| retired.was_listed_at(index)) {
            self.skip_to(retired.until);
        }
        self.add_gap(id.index, retired.until);
    }

    /// Ends the views that need the file of a removed segment. Returns whether another view lists it as absent.
    fn end_views_that_need(&self, entry: &Entry, until: LogIndex) -> bool {
        let views = self.views.iter().filter(|(at, _)| (entry.id.index..until).contains(at));
        let mut is_listed = false;
        for view in views.filter_map(|(_, view)| view.upgrade()) {
            match view.absent_file(entry) {
                Some(_) => is_listed = true,
                None => view.has_ended.store(true, Ordering::Relaxed),
            }
        }
        is_listed
    }

    fn end_views(&self, is_incomplete: impl Fn(LogIndex) -> bool) {
        let views = self.views.iter().filter(|(at, _)| is_incomplete(*at));
        for view in views.filter_map(|(_, view)| view.upgrade()) {
            view.has_ended.store(true, Ordering::Relaxed);
        }
    }

    /// Notes that the manifest has reached a log index. If that skips entries whose removals are not known, no version
    /// up to there can be read.
    pub(super) fn reach(&mut self, index: LogIndex) {
        match self.known_to {
            Some(known) if index <= known => {}
            Some(known) if index.0 > known.0 + 1 => self.skip_to(index),
            Some(_) | None => self.known_to = Some(index),
        }
    }

    /// Notes the log index of a manifest that was not made by applying entries here. Removals after the last known one
    /// are not known.
    pub(super) fn starts_at(&mut self, index: LogIndex) {
        if self.known_to.is_some_and(|known| index > known) {
            self.skip_to(index);
        }
    }

    /// Notes that no version below a log index is known.
    pub(super) fn skip_to(&mut self, index: LogIndex) {
        (self.index, self.known_to) = (None, self.known_to.max(Some(index)));
        self.add_gap(LogIndex(0), index);
    }

    /// Notes that the versions between two log indexes are not known, because a snapshot has passed over them.
    pub(super) fn pass_over(&mut self, from: LogIndex, to: LogIndex) {
        // After a start, the readable version can be ahead of the manifest. No gap below it is known then.
        if self.index.is_some_and(|index| index > from) {
            return self.skip_to(to);
        }
        self.add_gap(LogIndex(from.0 + 1), to);
        self.known_to = self.known_to.max(Some(to));
    }

    fn retire(&mut self, entry: &Rc<Entry>, until: LogIndex, is_absent: bool, now: Nanos) {
        // After a start, the log removes a segment again that a record has as removed. A snapshot may have told a later
        // removal.
        let known = self.forget(entry.id);
        let until = known.as_ref().map_or(until, |known| known.until.min(until));
        let (since, is_leaving) = known.map_or((now, false), |known| (known.since, known.is_leaving));
        self.retired
            .insert(entry.id, Retired { entry: Rc::clone(entry), until, since, is_leaving, is_absent });
        self.by_end.insert((until, entry.id));
        self.by_path.insert((entry.path().as_str().into(), entry.id));
        self.bytes += if is_absent { 0 } else { entry.bytes };
        debug_assert_eq!((self.by_end.len(), self.by_path.len()), (self.retired.len(), self.retired.len()));
    }

    fn forget(&mut self, id: SegmentId) -> Option<Retired> {
        let retired = self.retired.remove(&id)?;
        self.by_end.remove(&(retired.until, id));
        self.by_path.remove(&(retired.entry.path().as_str().into(), id));
        self.bytes -= if retired.is_absent { 0 } else { retired.entry.bytes };
        Some(retired)
    }

    /// Asks for the removal of a segment's file. Returns false if readers need the file. `release` returns the segment
    /// later.
    pub(super) fn leaves(&mut self, id: SegmentId) -> bool {
        match self.retired.get_mut(&id).filter(|retired| !retired.is_absent) {
            Some(retired) => {
                retired.is_leaving = true;
                false
            }
            None => true,
        }
    }

    /// Raises the readable index. `newest` is the highest log index below which no listed segment is missing. Returns
    /// whether the index has changed.
    pub(super) fn advance(&mut self, newest: LogIndex) -> bool {
        if !self.has_begun {
            return false;
        }
        let mut found = newest;
        if let Some((start, end)) = self.gaps.range(..=newest).next_back()
            && newest < *end
        {
            let Some(before) = start.0.checked_sub(1) else { return false };
            found = LogIndex(before);
        }
        if self.index.is_some_and(|index| index >= found) {
            return false;
        }
        self.index = Some(found);
        self.gaps.retain(|_, end| *end > found);
        true
    }

    /// Returns whether a segment is kept for readers.
    pub(super) fn keeps(&self, id: SegmentId) -> bool {
        self.retired.get(&id).is_some_and(|retired| !retired.is_absent)
    }

    /// Returns whether there is no version that anybody can read.
    pub(super) fn is_unread(&self) -> bool {
        self.index.is_none() && self.views.iter().all(|(_, view)| view.strong_count() == 0)
    }

    /// Returns the segments that no reader needs any more, and whose files are to be removed.
    pub(super) fn release(&mut self) -> Vec<SegmentId> {
        let Some(index) = self.index else { return Vec::new() };
        if self.by_end.first().is_none_or(|(until, _)| *until > index) {
            return Vec::new();
        }
        self.forget_past_views();
        let held: Vec<LogIndex> = self.views.iter().map(|(at, _)| *at).collect();
        let is_free = |id: &SegmentId| !held.iter().any(|at| self.retired[id].was_listed_at(*at));
        let ended = self.by_end.iter().take_while(|(until, _)| *until <= index).map(|(_, id)| *id);
        let free: Vec<SegmentId> = ended.filter(is_free).collect();
        free.into_iter().filter(|id| self.forget(*id).is_some_and(|retired| retired.is_leaving)).collect()
    }

    /// Releases the segments that neither the readable version nor a view has. While a stuck segment stops the readable
    /// index, these would wait for versions that nobody gets. Returns the segments whose files are to be removed.
    pub(super) fn release_unread(&mut self) -> Vec<SegmentId> {
        self.forget_past_views();
        let read: Vec<LogIndex> = self.views.iter().map(|(at, _)| *at).chain(self.index).collect();
        let unread =
            self.retired.values().filter(|retired| !read.iter().any(|at| retired.was_listed_at(*at)));
        let mut unread: Vec<SegmentId> = unread.map(|retired| retired.entry.id).collect();
        unread.retain(|id| {
            let retired = self.forget(*id).expect("it was just found");
            self.add_gap(id.index, retired.until);
            retired.is_leaving
        });
        unread
    }

    /// Gives up at least one kept file, if there is any. Files that no reader has go first. Then the readers of kept
    /// files end, the oldest version first. Returns the segments whose files are to be removed.
    pub(super) fn give_up_oldest(&mut self, next: LogIndex) -> Vec<SegmentId> {
        let before = self.count();
        loop {
            let free = self.release_unread();
            let needs_any = |at: &LogIndex| self.retired.values().any(|one| one.was_listed_at(*at));
            let oldest = || self.views.iter().map(|(at, _)| *at).chain(self.index).filter(needs_any).min();
            let Some(oldest) = (self.count() == before).then(oldest).flatten() else { return free };
            self.end_views(|at| at == oldest);
            if self.index == Some(oldest) {
                self.index = None;
                self.add_gap(LogIndex(0), next.max(LogIndex(oldest.0 + 1)));
            }
        }
    }

    /// Gives up all files that are kept for readers. The readable version and the views that need any of them end.
    /// Versions below `next` are not complete any more. Returns the segments whose files are to be removed.
    pub(super) fn give_up(&mut self, next: LogIndex) -> Vec<SegmentId> {
        let retired: Vec<SegmentId> = self.retired.keys().copied().collect();
        let retired: Vec<Retired> = retired.into_iter().filter_map(|id| self.forget(id)).collect();
        self.end_views(|at| retired.iter().any(|one| one.was_listed_at(at)));
        let next = self.index.map_or(next, |index| next.max(LogIndex(index.0 + 1)));
        if self.index.is_some_and(|index| retired.iter().any(|one| one.was_listed_at(index))) {
            self.index = None;
        }
        self.add_gap(LogIndex(0), next);
        retired.into_iter().filter(|one| one.is_leaving).map(|one| one.entry.id).collect()
    }

    /// Returns the readable version, and holds it.
    pub(super) fn hold(&mut self) -> Option<Arc<HeldVersion>> {
        let index = self.index?;
        let views = self.views.iter().rev().filter(|(at, _)| *at == index);
        let known = views
            .filter_map(|(_, view)| view.upgrade())
            .find(|view| view.absent.is_none() && !view.has_ended());
        Some(known.unwrap_or_else(|| self.add_view(index, None)))
    }

    /// Holds the version of the present manifest, which is at `applied`, whether its files are here or not.
    pub(super) fn hold_partial(&mut self, applied: LogIndex) -> Arc<HeldVersion> {
        self.add_view(applied, Some(OnceLock::new()))
    }

    /// Ends all views. A shard that is opened again does not know their versions.
    pub(super) fn end_all_views(&self) {
        for view in self.views.iter().filter_map(|(_, view)| view.upgrade()) {
            view.has_ended.store(true, Ordering::Relaxed);
        }
    }

    /// Forgets the views that were dropped or have ended. Neither keeps a file.
    fn forget_past_views(&mut self) {
        self.views.retain(|(_, view)| view.upgrade().is_some_and(|view| !view.has_ended()));
    }

    fn add_view(&mut self, index: LogIndex, absent: Option<OnceLock<Vec<AbsentFile>>>) -> Arc<HeldVersion> {
        let view = Arc::new(HeldVersion { index, has_ended: AtomicBool::new(false), absent });
        self.forget_past_views();
        self.views.push((index, Arc::downgrade(&view)));
        view
    }

    /// Returns the retired segments after a path that belong to a version, in the order of their paths.
    pub(super) fn after(&self, after: Option<&str>, index: LogIndex) -> impl Iterator<Item = &Rc<Entry>> {
        let last = SegmentId { index: LogIndex(u64::MAX), ordinal: u32::MAX };
        let start = after.map_or(Unbounded, |path| Excluded((Rc::from(path), last)));
        let ids = self.by_path.range((start, Unbounded)).map(|(_, id)| &self.retired[id]);
        ids.filter(move |retired| retired.was_listed_at(index)).map(|retired| &retired.entry)
    }

    /// Returns a retired segment that belongs to a version.
    pub(super) fn entry(&self, id: SegmentId, index: LogIndex) -> Option<&Rc<Entry>> {
        let retired = self.retired.get(&id).filter(|retired| retired.was_listed_at(index));
        retired.map(|retired| &retired.entry)
    }

    /// Returns the retired segment that a path had in a version.
    pub(super) fn at_path(&self, path: &str, index: LogIndex) -> Option<&Rc<Entry>> {
        let first = (Rc::from(path), SegmentId::default());
        let of_path = self.by_path.range(first..).take_while(|(of, _)| &**of == path);
        of_path.filter_map(|(_, id)| self.entry(*id, index)).next()
    }

    /// Returns the retired segments whose files are in the way of a new path: the path is a folder for one of them, or
    /// one of them is a folder for the path.
    pub(super) fn in_the_way_of(&self, path: &str) -> Vec<SegmentId> {
        if self.by_path.is_empty() {
            return Vec::new();
        }
        let inside = format!("{path}/");
        let first = (Rc::from(inside.as_str()), SegmentId::default());
        let below = self.by_path.range(first..).take_while(|(of, _)| of.starts_with(&inside));
        let mut found: Vec<SegmentId> = below.map(|(_, id)| *id).collect();
        for (end, _) in path.match_indices('/') {
            let first = (Rc::from(&path[..end]), SegmentId::default());
            let above = self.by_path.range(first..).take_while(|(of, _)| **of == path[..end]);
            found.extend(above.map(|(_, id)| *id));
        }
        found.retain(|id| self.keeps(*id));
        found
    }

    fn add_gap(&mut self, start: LogIndex, end: LogIndex) {
        let mut start = start;
        let mut end = end;
        if start >= end || self.index.is_some_and(|index| end <= index) {
            return;
        }
        // Ranges that touch the new one become part of it.
        while let Some((from, to)) = self.gaps.range(..=end).next_back().map(|(from, to)| (*from, *to))
            && to >= start
        {
            self.gaps.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        debug_assert!(self.gaps.range(start..=end).next().is_none(), "no two gaps touch");
        self.gaps.insert(start, end);
    }
}

#[cfg(test)]
#[path = "versions_tests.rs"]
mod tests;
