//! Replicated state of a shard: its segments and the proposers' sessions. All other files of the module serve this one.
//!
//! Every replica applies the same commands in log order. The result depends only on the bytes of the log: no clock, no
//! random number and no other input is read.
//!
//! Entries never change, and their ids grow with the log. A snapshot of one index is therefore this state without the
//! entries added later, plus those removed since (see `snapshot`). A write copies nothing but references to the latter.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::rc::Rc;

use super::attempts::Attempts;
use super::entry::Entry;
use super::fence::Fence;
use super::growing::Growing;
use super::kept::VERSIONS_PREFIX;
use super::keys::{ById, ByPath};
use super::labels::LabelIndex;
use super::own_labels::is_own;
use super::past::Past;
use super::path::SafePath;
use super::receipt::Receipts;
use super::session::{Session, Sessions};
use super::snapshot::Watches;
use super::sum::ManifestSum;
use crate::base::buckets::LogClock;
use crate::base::ids::{LogIndex, SegmentId, SessionId};
use crate::base::limits::{LABELS_MAX, PAGE_ENTRIES_MAX};

/// Manifest of a shard.
#[derive(Debug, Default)]
pub struct State {
    pub(super) applied: LogIndex,
    /// Log index of the last batch that changed a segment. `None` before the first command of level 3.
    pub(super) last_change: Option<LogIndex>,
    /// Rights to change the manifest, and the log index since which they hold. 0 before the first fence.
    pub(super) fence: Fence,
    pub(super) fenced_at: LogIndex,
    /// Segments that are no versions. `past` has the others.
    pub(super) by_path: BTreeSet<ByPath>,
    pub(super) by_id: BTreeSet<ById>,
    pub(super) labels: LabelIndex,
    pub(super) bytes_total: u64,
    pub(super) sessions: Sessions,
    /// Sessions that a fence has ended, with their outcomes. No snapshot has them, so no command depends on them.
    pub(super) fenced_sessions: Vec<(SessionId, Session)>,
    pub(super) receipts: Receipts,
    pub(super) attempts: Attempts,
    pub(super) floor: Option<LogIndex>,
    pub(super) clock: Option<LogClock>,
    pub(super) past: Past,
    pub(super) growing: Growing,
    pub(super) watches: Watches,
    pub(super) sum: ManifestSum,
}

/// Page of entries in order, with a cursor for the next page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page<'a, Cursor> {
    /// Entries, at most as many as requested.
    pub entries: Vec<&'a Rc<Entry>>,
    /// Value to pass as `after` for the next page, or `None` on the last page. The cursor stays valid after any change.
    pub next: Option<Cursor>,
}

impl State {
    /// Returns an empty manifest, as it is before the first log entry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Skips a log entry that is not a command: a blank entry or a change of members.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn pass(&mut self, index: LogIndex) {
        assert!(index > self.applied, "entry {index} comes after {}", self.applied);
        self.sum.leave(self.applied);
        self.applied = index;
    }

    /// Log index of the last entry applied; 0 before the first.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Log index of the last batch that changed a segment. `None` before the first command of level 3.
    #[must_use]
    pub fn last_change(&self) -> Option<LogIndex> {
        self.last_change
    }

    /// Log index of the last fence. 0 before the first one.
    #[must_use]
    pub fn fenced_at(&self) -> LogIndex {
        self.fenced_at
    }

    /// Drops up to `count` entries, with their index records, of a state that was replaced. Returns whether any may be
    /// left.
    pub(crate) fn shed(&mut self, count: usize) -> bool {
        let left = [
            (0..count).all(|_| self.by_path.pop_first().is_some()),
            (0..count).all(|_| self.by_id.pop_first().is_some()),
            (0..count).all(|_| self.past.versions.pop_first().is_some()),
            self.labels.shed(count * LABELS_MAX),
        ];
        left.contains(&true)
    }

    /// Number of segments in the manifest, with the versions of buckets.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether the manifest has no segments.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Total size of all segments in bytes, with the versions of buckets.
    #[must_use]
    pub fn bytes_total(&self) -> u64 {
        self.bytes_total
    }

    /// Returns the segment with this id. Returns `None` if the segment was deleted or updated.
    #[must_use]
    pub fn entry(&self, id: &SegmentId) -> Option<&Rc<Entry>> {
        self.by_id.get(id).map(|ById(entry)| entry)
    }

    /// Returns whether the applied entries have removed a segment. After a start, the disk may have segments of
    /// entries that are not applied yet. They are not listed, and not removed either.
    #[must_use]
    pub fn has_removed(&self, id: &SegmentId) -> bool {
        id.index <= self.applied && !self.by_id.contains(id)
    }

    /// Returns the segment at this path.
    #[must_use]
    pub fn by_path(&self, path: &str) -> Option<&Rc<Entry>> {
        let version = || path.starts_with(VERSIONS_PREFIX).then(|| self.past.versions.get(path))?;
        self.by_path.get(path).or_else(version).map(|ByPath(entry)| entry)
    }

    /// Returns the segments after the path `after`, in byte order of their paths. A page has at most
    /// `PAGE_ENTRIES_MAX`.
    #[must_use]
    pub fn page(&self, after: Option<&str>, limit: usize) -> Page<'_, &str> {
        Page::take(self.after_path(after), limit, |entry| &*entry.path)
    }

    /// Returns the segments after a path, in byte order of their paths. No version of a bucket is among them.
    pub fn after_path(&self, after: Option<&str>) -> impl Iterator<Item = &Rc<Entry>> + use<'_> {
        let start = after.map_or(Unbounded, Excluded);
        self.by_path.range::<str, _>((start, Unbounded)).map(|ByPath(entry)| entry)
    }

    /// Returns the segments that carry a label, after an id and in order of ids.
    pub fn labelled(
        &self,
        name: &str,
        value: &str,
        after: Option<SegmentId>,
    ) -> impl Iterator<Item = &Rc<Entry>> {
        let found = self.labels.find(name, value, after);
        let found = found.map(|id| self.entry(&id).expect("a carrier of a label is in the state"));
        found
            .filter(move |entry| !is_own(name) || entry.own_labels.iter().any(|label| label == (name, value)))
    }

    /// Returns the segments that carry a label, after the id `after` and in order of ids. A page has at most
    /// `PAGE_ENTRIES_MAX`.
    #[must_use]
    pub fn by_label(
        &self,
        name: &str,
        value: &str,
        after: Option<SegmentId>,
        limit: usize,
    ) -> Page<'_, SegmentId> {
        Page::take(self.labelled(name, value, after), limit, |entry| entry.id)
    }

    /// Returns the segments after the id `after`, in order of their ids.
    pub fn entries(&self, after: Option<SegmentId>) -> impl Iterator<Item = &Rc<Entry>> {
        let start = after.map_or(Unbounded, Excluded);
        self.by_id.range::<SegmentId, _>((start, Unbounded)).map(|ById(entry)| entry)
    }

    /// Returns the open sessions.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.sessions.iter()
    }

    /// Returns an open session.
    #[must_use]
    pub fn session(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(id)
    }

    pub(super) fn insert(&mut self, entry: Rc<Entry>) {
        self.bytes_total += entry.bytes;
        self.sum.add(&entry);
        assert!(self.by_id.insert(ById(Rc::clone(&entry))), "segment {} is registered twice", entry.id);
        let id = entry.id;
        let paths = if entry.kept().is_some() {
            self.past.version_bytes += entry.bytes;
            &mut self.past.versions
        } else {
            self.labels.add(id, entry.label_refs(), &entry.own_labels);
            &mut self.by_path
        };
        assert!(paths.insert(ByPath(entry)), "the path of segment {id} is taken");
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        self.bytes_total -= entry.bytes;
        self.sum.remove(entry);
        let paths = if entry.kept().is_some() {
            self.past.version_bytes -= entry.bytes;
            &mut self.past.versions
        } else {
            self.labels.remove(entry.id, entry.label_refs(), &entry.own_labels);
            &mut self.by_path
        };
        let known = self.by_id.remove(&entry.id) && paths.remove(&*entry.path);
        assert!(known, "segment {} is not in the state", entry.id);
    }

    /// Returns a segment that conflicts with `path`: one of the two needs the other's file as a directory.
    ///
    /// The neighbours of the path in byte order are enough to decide. Any other ancestor of the path would be an
    /// ancestor of its neighbour too, and the state has no such pair. There is one exception. A name that sorts below
    /// `/`, such as `a.x`, may lie between `a` and `a/b`. A third look-up covers that case.
    pub(super) fn obstacle(&self, path: SafePath<'_>) -> Option<SegmentId> {
        let path = path.as_str();
        let below = self.by_path.range::<str, _>((Unbounded, Excluded(path))).next_back();
        if let Some(ByPath(below)) = below {
            let shared = below.path.bytes().zip(path.bytes()).take_while(|(a, b)| a == b).count();
            if path.as_bytes().get(shared) == Some(&b'/')
                && let Some(entry) = self.by_path(&path[..shared])
            {
                return Some(entry.id);
            }
        }
        let above = self.after_path(Some(path)).next()?;
        match above.path.strip_prefix(path)?.as_bytes() {
            [b'/', ..] => Some(above.id),
            [byte, ..] if *byte < b'/' => {
                let directory = format!("{path}/");
                let inside = self.after_path(Some(&directory)).next()?;
                inside.path.starts_with(&directory).then_some(inside.id)
            }
            _ => None,
        }
    }
}

impl<'a, Cursor> Page<'a, Cursor> {
    fn take(
        mut walk: impl Iterator<Item = &'a Rc<Entry>>,
        limit: usize,
        cursor: impl Fn(&'a Rc<Entry>) -> Cursor,
    ) -> Self {
        let entries: Vec<_> = walk.by_ref().take(limit.clamp(1, PAGE_ENTRIES_MAX)).collect();
        let more = walk.next().is_some();
        Self { next: entries.last().filter(|_| more).map(|entry| cursor(entry)), entries }
    }
}
