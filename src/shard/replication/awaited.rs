//! Table of the objects that the manifest lists and this node lacks, by their content. Pure.
//!
//! A *donor* is a segment whose file or log entry is kept for such an object. Its duty ends when no object awaits its
//! root any more, or when a listed object has that content on this node. That object becomes a donor in its turn.

use std::collections::{BTreeMap, BTreeSet};

use super::inline_queue::InlineQueue;
use crate::base::ids::{Digest, SegmentId};

/// Missing objects of one shard.
#[derive(Default)]
pub(crate) struct Awaited {
    pub(super) contents: BTreeMap<Digest, Content>,
    donors: BTreeMap<SegmentId, Digest>,
    /// Whether the table was filled from the manifest since the start.
    pub(super) is_known: bool,
    /// Whether the log may have awaited content that no donor stands for.
    pub(super) is_log_unsearched: bool,
    /// Objects whose content is to be looked for on this node, and those for which a task does that now.
    pub(super) due: BTreeSet<SegmentId>,
    pub(super) active: BTreeSet<SegmentId>,
    /// Further such objects, which applied entries have brought. Only these make new ones wait.
    pub(super) applied: BTreeSet<SegmentId>,
    is_turn_of_applied: bool,
    pub(super) workers: usize,
    /// Objects whose last attempt has failed.
    pub(super) resting: InlineQueue,
}

/// Content that at least one object awaits.
#[derive(Default)]
pub(super) struct Content {
    pub(super) bytes: u64,
    pub(super) objects: BTreeSet<SegmentId>,
    /// Objects for which this node has found no source.
    pub(super) sourceless: BTreeSet<SegmentId>,
    pub(super) donors: BTreeSet<SegmentId>,
    /// Small segments whose log entries may have the content.
    pub(super) logged: BTreeSet<SegmentId>,
    /// Oldest removed segment with the content that users could see.
    pub(super) former: Option<SegmentId>,
    /// Number of times that a new source has appeared.
    pub(super) offers: u64,
}

impl Awaited {
    pub(super) fn add(&mut self, id: SegmentId, root: Digest, bytes: u64) {
        if bytes > 0 {
            self.contents
                .entry(root)
                .or_insert_with(|| Content { bytes, ..Content::default() })
                .objects
                .insert(id);
        }
    }

    /// Removes an object. Returns the donors that have lost their last object.
    pub(super) fn remove(&mut self, id: SegmentId, root: Digest) -> BTreeSet<SegmentId> {
        let Some(content) = self.contents.get_mut(&root) else { return BTreeSet::new() };
        content.objects.remove(&id);
        content.sourceless.remove(&id);
        if !content.objects.is_empty() {
            return BTreeSet::new();
        }
        let donors = self.release(root);
        self.contents.remove(&root);
        donors
    }

    /// Makes a segment a donor if its content is awaited.
    pub(super) fn add_donor(&mut self, id: SegmentId, root: Digest) -> Option<&mut Content> {
        let content = self.contents.get_mut(&root)?;
        content.donors.insert(id);
        self.donors.insert(id, root);
        Some(content)
    }

    /// Ends the duty of the donors of some content, and returns them.
    pub(super) fn release(&mut self, root: Digest) -> BTreeSet<SegmentId> {
        let Some(content) = self.contents.get_mut(&root) else { return BTreeSet::new() };
        content.donors.iter().for_each(|id| _ = self.donors.remove(id));
        content.logged.clear();
        std::mem::take(&mut content.donors)
    }

    /// Notes that the log entry of a listed object has its content. That entry relieves the donors.
    pub(super) fn keep_in_log(&mut self, id: SegmentId, root: Digest) {
        self.release(root);
        self.contents.entry(root).and_modify(|content| _ = content.logged.insert(id));
    }

    /// Notes a new source of some content. The objects that had none are due again.
    pub(super) fn offer(&mut self, root: Digest) {
        if let Some(content) = self.contents.get_mut(&root) {
            content.offers += 1;
            self.due.extend(std::mem::take(&mut content.sourceless));
        }
    }

    /// Takes the next object to look at. The two queues take turns, so a catch-up and new objects both advance.
    pub(super) fn next_due(&mut self) -> Option<SegmentId> {
        self.is_turn_of_applied = !self.is_turn_of_applied;
        let applied = if self.is_turn_of_applied { self.applied.pop_first() } else { None };
        applied.or_else(|| self.due.pop_first()).or_else(|| self.applied.pop_first())
    }

    /// Returns whether an object awaits this content.
    pub(super) fn has(&self, root: Digest) -> bool {
        self.contents.contains_key(&root)
    }

    /// Returns the content for which a segment is kept.
    pub(super) fn of_donor(&self, id: SegmentId) -> Option<&Content> {
        self.contents.get(self.donors.get(&id)?)
    }

    pub(super) fn is_sourceless(&self, id: SegmentId, root: Digest) -> bool {
        self.contents.get(&root).is_some_and(|content| content.sourceless.contains(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_objects_and_those_of_a_catch_up_take_turns() {
        let ids = |ordinals: &[u32]| {
            BTreeSet::from_iter(ordinals.iter().map(|&ordinal| SegmentId { ordinal, ..SegmentId::default() }))
        };
        let order = |due: &[u32], applied: &[u32]| {
            let mut awaited = Awaited { due: ids(due), applied: ids(applied), ..Awaited::default() };
            Vec::from_iter(std::iter::from_fn(|| awaited.next_due()).map(|id| id.ordinal))
        };
        assert_eq!(order(&[1, 2, 3, 4], &[8, 9]), [8, 1, 9, 2, 3, 4]);
        assert_eq!(order(&[1], &[6, 7, 8, 9]), [6, 1, 7, 8, 9]);
    }
}
