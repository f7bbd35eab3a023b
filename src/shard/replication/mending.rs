//! Table of the damaged objects by their content. Pure.
//!
//! Many objects may share one file. Only one of them is fetched, the *pilot*. The others wait, and become further names
//! of its file.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::ids::{Digest, SegmentId};

/// Damaged objects of one shard.
#[derive(Default)]
pub(crate) struct Mending {
    groups: BTreeMap<Digest, Group>,
    roots: BTreeMap<SegmentId, Digest>,
    /// Contents that have waiting objects, and no pilot.
    due: BTreeSet<Digest>,
}

#[derive(Default)]
struct Group {
    pilot: Option<SegmentId>,
    waiting: BTreeSet<SegmentId>,
}

impl Mending {
    /// Lets an object wait for a sound file. A key never waits for a kept version, which is fetched after all keys.
    pub(crate) fn add(&mut self, id: SegmentId, root: Digest) {
        let pilot = self.groups.get(&root).and_then(|group| group.pilot);
        if let Some(pilot) = pilot.filter(|pilot| pilot.is_kept() && !id.is_kept()) {
            self.remove(pilot);
        }
        self.roots.insert(id, root);
        self.change(root, |group| _ = group.waiting.insert(id));
    }

    /// Makes a waiting object the pilot of its content. Returns false if it does not wait any more.
    pub(crate) fn make_pilot(&mut self, id: SegmentId) -> bool {
        let Some(root) = self.roots.get(&id).copied() else { return false };
        self.change(root, |group| {
            group.waiting.remove(&id);
            group.pilot = Some(id);
        });
        true
    }

    /// Takes an object out. Those that have waited for it are due.
    pub(crate) fn remove(&mut self, id: SegmentId) {
        let Some(root) = self.roots.remove(&id) else { return };
        self.change(root, |group| {
            group.waiting.remove(&id);
            group.pilot.take_if(|pilot| *pilot == id);
        });
    }

    /// Returns the objects of one content for which nothing is fetched.
    pub(crate) fn next_due(&self) -> Option<Vec<SegmentId>> {
        Some(self.groups[self.due.first()?].waiting.iter().copied().collect())
    }

    pub(crate) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn is_waiting(&self, id: SegmentId) -> bool {
        self.roots.get(&id).is_some_and(|root| self.groups[root].waiting.contains(&id))
    }

    /// Returns the segment whose fetch brings the content of this one.
    pub(super) fn fetched_for(&self, id: SegmentId) -> SegmentId {
        self.roots.get(&id).and_then(|root| self.groups[root].pilot).unwrap_or(id)
    }

    /// Returns each pilot, with the objects that wait for it.
    pub(super) fn pilots(&self) -> impl Iterator<Item = (SegmentId, &BTreeSet<SegmentId>)> {
        self.groups.values().filter_map(|group| Some((group.pilot?, &group.waiting)))
    }

    fn change(&mut self, root: Digest, change: impl FnOnce(&mut Group)) {
        let group = self.groups.entry(root).or_default();
        change(group);
        if group.pilot.is_none() && !group.waiting.is_empty() {
            self.due.insert(root);
            return;
        }
        self.due.remove(&root);
        if group.pilot.is_none() {
            self.groups.remove(&root);
        }
    }
}
