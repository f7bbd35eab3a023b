//! Lands kept versions, and the keys that a restore copies from them, as further names of files that this node has.
//!
//! A bucket's past is charged once for each root, and not at all while a key has that root. So all versions with one
//! root become names of one file, which is that of a key if there is one.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::gather::GATHER_MAX;
use super::inline_queue::InlineQueue;
use super::state::Replication;
use crate::base::broken::{self, Broken};
use crate::base::ids::{Digest, LogIndex, SegmentId};
use crate::base::limits::{BACKOFF, INLINE_FILE_BYTES_MAX};
use crate::net::transfer::Failure;
use crate::shard::replica::segment_want;
use crate::state::manifest::Entry;
use crate::store::segment::reuse::{self, Link};
use crate::store::segment::{ATTRIBUTES_LABEL, LandError, is_cut_file};
use crate::uring::{Core, Notify, deadline, sleep, timeout};

/// Links of one round. They share their flushes, and need no descriptors.
const ROUND_LINKS_MAX: usize = 1024;
/// Files with one root that a look visits. If there are more, their versions no longer follow each new key's file.
const ALIKE_MAX: usize = 64;

/// Segments that wait for their links.
#[derive(Default)]
pub(super) struct Linking {
    pub(super) queue: RefCell<InlineQueue>,
    /// Missing segments for which no file has taken a link. They land as other objects do.
    unlinkable: RefCell<BTreeSet<SegmentId>>,
    /// Keys that have landed with content of which kept versions have another file.
    fresh: RefCell<BTreeSet<SegmentId>>,
    /// Whether somebody waits for the next round.
    is_urgent: Cell<bool>,
    pub(super) due: Notify,
}

/// Verified files with one root, the newest first.
#[derive(Default)]
struct Alike {
    versions: Vec<SegmentId>,
    keys: Vec<SegmentId>,
    removed: Vec<SegmentId>,
    /// Whether these are all of them.
    are_few: bool,
}

impl Replication {
    /// Lands a segment by a link a little later. Returns false if it has to land in another way.
    pub(super) fn land_by_link(&self, entry: &Entry) -> bool {
        if !self.may_link(entry) {
            return false;
        }
        let mut queue = self.linking.queue.borrow_mut();
        queue.add(entry.id);
        if !entry.id.is_kept() || queue.waiting() >= ROUND_LINKS_MAX {
            self.linking.is_urgent.set(true);
        }
        self.linking.due.notify();
        true
    }

    /// Begins the next round at once, if versions wait for it.
    pub(crate) fn hurry_links(&self) {
        if self.linking.queue.borrow().waiting() > 0 {
            self.linking.is_urgent.set(true);
            self.linking.due.notify();
        }
    }

    /// Lets the kept versions with the content of a key that has landed give their own file up.
    pub(super) fn share_with_versions(&self, entry: &Entry) {
        let is_key = is_plain(entry) && !entry.is_interim() && entry.bytes > INLINE_FILE_BYTES_MAX;
        if is_key && self.has_version_with(entry.root) {
            self.linking.fresh.borrow_mut().insert(entry.id);
            self.linking.due.notify();
        }
    }

    /// Forgets the failures of segments that are no longer missing.
    pub(super) fn forget_settled_links(&self) {
        self.linking.queue.borrow_mut().retain(|id| self.lacks(id));
        self.linking.unlinkable.borrow_mut().retain(|id| self.lacks(*id));
    }

    pub(super) async fn link_forever(self: Rc<Self>) {
        let Linking { queue, fresh, is_urgent, due, .. } = &self.linking;
        let mut backoff = BACKOFF;
        while !self.replica.is_stopped() {
            let has_work = || queue.borrow().waiting() > 0 || !fresh.borrow().is_empty();
            let work = due.until(|| (has_work() || self.replica.is_stopped()).then_some(()));
            let next_attempt = queue.borrow().next_attempt();
            match next_attempt {
                Some(at) => deadline(at, work).await.unwrap_or_default(),
                None => work.await,
            }
            // No put waits for a version, so versions gather even while other landings do not.
            let urgent = due.until(|| (is_urgent.get() || self.replica.is_stopped()).then_some(()));
            let _either = timeout(GATHER_MAX, urgent).await;
            if self.replica.is_stopped() {
                return;
            }
            let has_room = self.link_round().await;
            if queue.borrow().waiting() == 0 {
                is_urgent.set(false);
            }
            self.replica.changed.notify();
            if has_room {
                backoff.reset();
            } else {
                sleep(backoff.next_delay()).await;
            }
        }
    }

    /// Returns whether this node may have a file of which a missing segment becomes a name.
    pub(super) fn may_link(&self, entry: &Entry) -> bool {
        let store = &self.replica.store;
        let has_source = if entry.id.is_kept() {
            store.inventory.may_have_content(entry.root)
        } else {
            // The bytes of a put are verified, and those of a version may have rotted.
            let is_streamed = || {
                store.drafts.may_have_draft(entry.root, entry.bytes)
                    || store.drafts.arrivals().iter().any(|one| one.expected_bytes == Some(entry.bytes))
            };
            is_plain(entry)
                && entry.bytes > 0
                && self.has_version_with(entry.root)
                && !self.is_inline(entry)
                && !is_streamed()
        };
        has_source
            && !self.is_repairing(entry.id)
            && !self.linking.unlinkable.borrow().contains(&entry.id)
            && !broken::is(Broken::VersionsCopied)
    }

    /// Returns whether a version up to an index is about to land from a file of this node.
    pub(crate) fn is_linking_to(&self, index: LogIndex) -> bool {
        self.linking.queue.borrow().fresh_after(None).next().is_some_and(|id| id.index <= index)
    }

    /// Lands the segments that are due. Returns false if the disk is full.
    async fn link_round(self: &Rc<Self>) -> bool {
        let mut alike = BTreeMap::new();
        let mut round = Vec::new();
        let ids = self.linking.queue.borrow().due(Core::current().now(), ROUND_LINKS_MAX);
        for id in ids {
            let entry = self.replica.manifest().entry(&id).cloned();
            match entry.filter(|entry| !self.replica.store.is_held(id, entry.root) && !self.is_repairing(id))
            {
                Some(entry) => {
                    let alike = alike.entry(entry.root).or_insert_with(|| self.alike(entry.root));
                    round.push((self.sources_of(&entry, alike), entry));
                }
                None => self.linking.queue.borrow_mut().remove(id),
            }
        }
        let missing = round.len();
        round.extend(self.versions_to_share());
        let (links, entries): (Vec<_>, Vec<_>) = (round.into_iter())
            .map(|(sources, entry)| {
                (Link { want: segment_want(&entry).expect("a queued segment has a path"), sources }, entry)
            })
            .unzip();
        self.linking_now.borrow_mut().extend(entries.iter().map(|entry| entry.id));
        let outcomes = reuse::land_by_links(&self.replica.store, links).await;
        self.linking_now.borrow_mut().clear();
        let has_room = !outcomes.iter().any(|outcome| matches!(outcome, Err(LandError::DiskFull(_))));
        for (position, (entry, outcome)) in entries.iter().zip(outcomes).enumerate() {
            if self.replica.manifest().entry(&entry.id).is_none() {
                self.linking.queue.borrow_mut().remove(entry.id);
                self.remove(entry.id);
            } else if position < missing {
                self.link_ended(entry, outcome);
            }
        }
        has_room
    }

    fn link_ended(self: &Rc<Self>, entry: &Entry, outcome: Result<bool, LandError>) {
        let id = entry.id;
        let queue = &self.linking.queue;
        match outcome {
            Ok(true) => {
                queue.borrow_mut().remove(id);
                if let Some(driver) =
                    self.driver().filter(|driver| driver.with_plan(|plan| plan.contains(id)))
                {
                    driver.forget(id);
                }
                if !id.is_kept() {
                    self.count_linked(entry.bytes);
                    self.note_disk_space(id, Ok(()));
                }
                return self.landed(id);
            }
            Ok(false) => {}
            // The source stays as a donor, and any other way would need more room.
            Err(LandError::DiskFull(_)) => {
                if !id.is_kept() {
                    self.note_disk_space(id, Err(Failure::DiskFull));
                }
                return queue.borrow_mut().fail(id, Core::current().now());
            }
            Err(error) => {
                tracing::debug!(%error, shard = %self.replica.id, segment = %id, "a segment has not got its link yet");
                queue.borrow_mut().fail(id, Core::current().now());
                if !queue.borrow().is_refused(id) {
                    return;
                }
            }
        }
        queue.borrow_mut().remove(id);
        if !self.replica.store.is_held(id, entry.root) {
            self.linking.unlinkable.borrow_mut().insert(id);
            self.fetch(entry, self.work_of_applied());
        }
    }

    /// Returns the sources of a segment. The later ones serve once a file has all the links that it can have.
    fn sources_of(&self, entry: &Entry, alike: &Alike) -> Vec<SegmentId> {
        let Alike { versions, keys, removed, are_few } = alike;
        let born = entry.kept().map(|kept| kept.born);
        let has_file =
            |id: &SegmentId| self.replica.store.inventory.verified_identity(*id, entry.root).is_some();
        let born = born.filter(has_file);
        let [version, key, removed] = [versions, keys, removed].map(|ids| ids.first().copied());
        let order = if !entry.id.is_kept() {
            [version, key, None, None]
        } else if !is_plain(entry) || broken::is(Broken::VersionsUnshared) {
            // All names of a file have one mode and one time.
            [born, None, None, None]
        } else if *are_few {
            [key, version, removed, born]
        } else {
            [version, key, removed, born]
        };
        order.into_iter().flatten().collect()
    }

    /// Takes fresh keys, and returns the versions that are to become names of their files.
    fn versions_to_share(&self) -> Vec<(Vec<SegmentId>, Rc<Entry>)> {
        let inventory = &self.replica.store.inventory;
        let state = self.replica.manifest();
        let mut roots = BTreeSet::new();
        let mut found = Vec::new();
        while found.len() < ROUND_LINKS_MAX
            && roots.len() < ROUND_LINKS_MAX
            && let Some(key) = self.linking.fresh.borrow_mut().pop_first()
        {
            let Some(root) = state.entry(&key).map(|key| key.root).filter(|root| roots.insert(*root)) else {
                continue;
            };
            let Alike { versions, keys, are_few, .. } = self.alike(root);
            let files = Vec::from_iter(keys.iter().map(|id| inventory.verified_identity(*id, root)));
            let is_apart = |id: &&SegmentId| !files.contains(&inventory.verified_identity(**id, root));
            if are_few && !broken::is(Broken::VersionsUnshared) {
                let apart = versions.iter().filter(is_apart).filter_map(|id| state.entry(id));
                let held = apart.filter(|entry| inventory.is_held(entry.id, root));
                found.extend(held.map(|entry| (vec![key], Rc::clone(entry))));
            }
        }
        found
    }

    /// Sorts the files with a root. Only plain objects count, because an engine may write to any other file.
    fn alike(&self, root: Digest) -> Alike {
        let inventory = &self.replica.store.inventory;
        let state = self.replica.manifest();
        let ids = Vec::from_iter(inventory.with_content(root).take(ALIKE_MAX + 1));
        let is_of_cut = |id| inventory.record(id).is_some_and(|record| is_cut_file(record.path.as_str()));
        let mut alike = Alike { are_few: ids.len() <= ALIKE_MAX, ..Alike::default() };
        for id in ids.into_iter().filter(|id| inventory.verified_identity(*id, root).is_some()) {
            match state.entry(&id) {
                Some(entry) if !is_plain(entry) => {}
                _ if id.is_kept() => alike.versions.push(id),
                Some(_) => alike.keys.push(id),
                None if state.has_removed(&id) && !is_of_cut(id) => alike.removed.push(id),
                None => {}
            }
        }
        alike
    }

    fn has_version_with(&self, root: Digest) -> bool {
        self.replica.store.inventory.version_with(root, ALIKE_MAX).is_some()
    }
}

/// Returns whether a segment is an object whose file no engine gets, and that has no attributes.
fn is_plain(entry: &Entry) -> bool {
    entry.is_object() && entry.label(ATTRIBUTES_LABEL).is_none() && !is_cut_file(entry.path().as_str())
}
