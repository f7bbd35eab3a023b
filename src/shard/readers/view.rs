//! Look-ups in one version of the manifest.

use std::rc::Rc;
use std::sync::Arc;

use super::state::Readers;
use super::versions::HeldVersion;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::state::manifest::Entry;
use crate::uring::deadline;

/// Page of the segments of one version.
#[derive(Debug, Default)]
pub struct VersionPage {
    /// Segments of the page.
    pub entries: Vec<Rc<Entry>>,
    /// Whether more segments follow.
    pub has_more: bool,
}

impl Readers {
    /// Returns the readable version, as soon as there is one whose log index is at least `from`. Returns the log index
    /// of the readable version if the time runs out, or if the shard stops.
    ///
    /// # Errors
    /// The time runs out, or the shard stops.
    pub async fn hold_version(
        &self,
        from: LogIndex,
        until: Nanos,
    ) -> Result<Arc<HeldVersion>, Option<LogIndex>> {
        let _impatience = self.replication.hurry_here();
        let index = || self.versions.borrow().index();
        let ready = self.replica.changed.until(|| {
            if self.replica.is_stopped() {
                return Some(None);
            }
            // After a start, the log may first have to be applied again up to the version.
            let applied = self.replica.manifest().applied();
            let is_there = index().is_some_and(|index| index >= from && applied >= index);
            is_there.then(|| self.versions.borrow_mut().hold())
        });
        deadline(until, ready).await.unwrap_or_default().ok_or_else(index)
    }

    /// Returns the log index of the readable version: every segment that the manifest listed then is here.
    #[must_use]
    pub fn readable(&self) -> Option<LogIndex> {
        self.versions.borrow().index()
    }

    /// Number of bytes of removed segments that are kept for readers.
    #[must_use]
    pub fn kept_for_readers(&self) -> u64 {
        self.versions.borrow().bytes()
    }

    /// Returns the segments of a version whose paths begin with `prefix`, after a path and in the order of paths.
    #[must_use]
    pub fn version_paths(&self, index: LogIndex, prefix: &str, after: Option<&str>) -> VersionPage {
        let state = self.replica.manifest();
        let readers = self.versions.borrow();
        // A page begins after a path, so the path that equals the prefix is looked up by itself.
        let first = after.is_none().then(|| {
            let listed = state.by_path(prefix).filter(|entry| entry.id.index <= index);
            listed.or_else(|| readers.at_path(prefix, index))
        });
        let start = after.or_else(|| (!prefix.is_empty()).then_some(prefix));
        let mut listed = state.after_path(start).filter(|entry| entry.id.index <= index).peekable();
        // After a start, the manifest may list segments again whose removal the log has not reached yet.
        let is_removed = |entry: &&Rc<Entry>| state.entry(&entry.id).is_none();
        let mut retired = readers.after(start, index).filter(is_removed).peekable();
        let merged = std::iter::from_fn(|| match (listed.peek(), retired.peek()) {
            (Some(one), Some(other)) if other.path().as_str() < one.path().as_str() => retired.next(),
            (None, _) => retired.next(),
            (Some(_), _) => listed.next(),
        });
        let inside = merged.take_while(|entry| entry.path().as_str().starts_with(prefix));
        page(first.flatten().into_iter().chain(inside))
    }

    /// Returns the segments of a version with a label, after an id and in the order of ids.
    #[must_use]
    pub fn version_labelled(
        &self,
        index: LogIndex,
        name: &str,
        value: &str,
        after: Option<SegmentId>,
    ) -> VersionPage {
        let state = self.replica.manifest();
        let readers = self.versions.borrow();
        let listed = state.labelled(name, value, after).take_while(|entry| entry.id.index <= index);
        let has_label = |entry: &&Rc<Entry>| entry.labels().any(|label| label == (name, value));
        let retired = readers.retired().filter(|retired| retired.was_listed_at(index));
        let is_removed = |entry: &&Rc<Entry>| state.entry(&entry.id).is_none();
        let retired = retired.map(|retired| &retired.entry).filter(has_label).filter(is_removed);
        let mut found: Vec<&Rc<Entry>> =
            listed.filter(|entry| !entry.is_interim()).take(PAGE_ENTRIES_MAX + 1).collect();
        found.extend(retired.filter(|entry| after.is_none_or(|after| entry.id > after)));
        found.sort_unstable_by_key(|entry| entry.id);
        page(found.into_iter())
    }

    /// Returns a segment of a version by its id.
    #[must_use]
    pub fn version_entry(&self, index: LogIndex, id: SegmentId) -> Option<Rc<Entry>> {
        let state = self.replica.manifest();
        let readers = self.versions.borrow();
        let listed = state.entry(&id).filter(|entry| entry.id.index <= index && !id.is_kept());
        listed.or_else(|| readers.entry(id, index)).cloned()
    }

    /// Returns the segment that a path had in a version.
    #[must_use]
    pub fn version_path(&self, index: LogIndex, path: &str) -> Option<Rc<Entry>> {
        let state = self.replica.manifest();
        let readers = self.versions.borrow();
        let listed = state.by_path(path).filter(|entry| entry.id.index <= index && !entry.id.is_kept());
        listed.or_else(|| readers.at_path(path, index)).cloned()
    }
}

/// Returns the first page of these entries, without the files of puts in progress.
fn page<'a>(entries: impl Iterator<Item = &'a Rc<Entry>>) -> VersionPage {
    let mut entries = entries.filter(|entry| !entry.is_interim());
    let found = entries.by_ref().take(PAGE_ENTRIES_MAX).cloned().collect();
    VersionPage { entries: found, has_more: entries.next().is_some() }
}
