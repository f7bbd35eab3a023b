//! Sizes of the buckets in a manifest, and of their pasts. A change takes logarithmic time, and the creation or the
//! deletion of a bucket one walk through its folder.
//!
//! Equal contents share a file. So a bucket's past is *charged* once for each content, not at all while a key of the
//! shard has that content, and a block for each version.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;
use std::rc::Rc;

use crate::base::buckets::{BUCKET_RECORDS, bucket_of};
use crate::state::manifest::{Changes, Entry, State};
use crate::uring::Room;

/// Charge of a version beside its content: its name, its records and its share of a snapshot.
pub(super) const VERSION_BYTES: u64 = 4096;

#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Table {
    pub(super) sizes: BTreeMap<Box<str>, Size>,
    /// Charges of the buckets that have versions. A version counts as an inode.
    pub(super) pasts: BTreeMap<Rc<str>, Room>,
    /// Room of all contents and versions, each counted once.
    pub(super) stored: Room,
    /// Number of keys with each content.
    live: BTreeMap<Content, u32>,
    /// Number of versions with each content, by bucket.
    kept: BTreeMap<(Content, Rc<str>), u32>,
    /// Buckets that the last entry has deleted.
    deleted: Vec<Box<str>>,
}

/// Keys of one bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Size {
    pub(crate) objects: u64,
    pub(crate) bytes: u64,
}

/// Beginning of a content's root, and its size. Two contents that agree in both only cost one charge.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Content(u64, u64);

impl Content {
    pub(super) fn of(entry: &Entry) -> Self {
        Self(u64::from_le_bytes(*entry.root.0.first_chunk().expect("a digest is longer")), entry.bytes)
    }

    fn bytes(self) -> u64 {
        Room::of_file(self.1).bytes
    }
}

impl Table {
    pub(super) fn of(state: &State) -> Self {
        let mut table = Self::default();
        for (bucket, _) in below(state, BUCKET_RECORDS) {
            table.add_bucket(state, bucket);
        }
        for version in state.buckets_with_past().flat_map(|bucket| state.kept(bucket, None)) {
            table.add(version);
        }
        table
    }

    /// Notes the changes that have led to this state. With `is_counted`, the table was made from that state.
    pub(super) fn apply(&mut self, changes: &Changes, state: &State, is_counted: bool) {
        self.deleted.clear();
        if !is_counted && (!self.sizes.is_empty() || !self.pasts.is_empty() || !changes.kept.is_empty()) {
            changes.came().for_each(|entry| self.add(entry));
            changes.went().for_each(|entry| self.remove(entry));
        }
        for entry in changes.came().chain(changes.went()) {
            let path = entry.path().as_str();
            let Some(name) = path.strip_prefix(BUCKET_RECORDS) else { continue };
            match (state.by_path(path).is_some(), self.sizes.contains_key(name)) {
                (true, false) => self.add_bucket(state, name),
                (true, true) => {}
                (false, _) => {
                    below(state, &format!("{name}/")).for_each(|(_, entry)| self.remove(entry));
                    self.sizes.remove(name);
                    self.deleted.push(name.into());
                }
            }
        }
    }

    /// Returns whether a segment that the last entry has removed was a key or the record of a bucket.
    pub(super) fn had(&self, entry: &Entry) -> bool {
        bucket_of(entry.path().as_str()).is_some_and(|name| {
            self.sizes.contains_key(name) || self.deleted.iter().any(|one| **one == *name)
        })
    }

    /// Returns whether a bucket exists, or did before the last entry.
    pub(super) fn has_any(&self) -> bool {
        !self.sizes.is_empty() || !self.deleted.is_empty()
    }

    /// Returns the number of a bucket's versions with a content, and the bytes that their past is charged for it.
    pub(super) fn charge_for(&self, content: Content, bucket: &Rc<str>) -> (u32, u64) {
        let versions = self.kept.get(&(content, Rc::clone(bucket))).copied().unwrap_or(0);
        (versions, if self.live.contains_key(&content) { 0 } else { content.bytes() })
    }

    fn add_bucket(&mut self, state: &State, bucket: &str) {
        self.sizes.insert(bucket.into(), Size::default());
        below(state, &format!("{bucket}/")).for_each(|(_, entry)| self.add(entry));
    }

    fn add(&mut self, entry: &Entry) {
        let content = Content::of(entry);
        if let Some(kept) = entry.kept() {
            let bucket = self.name(kept.bucket());
            let was_stored = self.is_stored(content);
            let (versions, charge) = self.charge_for(content, &bucket);
            self.kept.insert((content, Rc::clone(&bucket)), versions + 1);
            let past = self.pasts.entry(bucket).or_default();
            *past =
                past.plus(Room { bytes: VERSION_BYTES + if versions == 0 { charge } else { 0 }, inodes: 1 });
            self.stored =
                self.stored.plus(Room::of_bytes(VERSION_BYTES)).plus(room_unless(was_stored, content));
        } else if let Some(size) = self.size_for(entry) {
            size.objects += 1;
            size.bytes += entry.bytes;
            let keys = self.live.entry(content).or_default();
            *keys += 1;
            if *keys == 1 {
                let is_kept = self.recharge(content, Room::less);
                self.stored = self.stored.plus(room_unless(is_kept, content));
            }
        }
    }

    fn remove(&mut self, entry: &Entry) {
        let content = Content::of(entry);
        if let Some(kept) = entry.kept() {
            let bucket = self.name(kept.bucket());
            let (_, charge) = self.charge_for(content, &bucket);
            let charge = if count_down(&mut self.kept, (content, Rc::clone(&bucket))) { charge } else { 0 };
            let left = self.pasts[&bucket].less(Room { bytes: VERSION_BYTES + charge, inodes: 1 });
            if left.inodes == 0 {
                self.pasts.remove(&bucket)
            } else {
                self.pasts.insert(bucket, left)
            };
            let freed = room_unless(self.is_stored(content), content);
            self.stored = self.stored.less(Room::of_bytes(VERSION_BYTES)).less(freed);
        } else if let Some(size) = self.size_for(entry) {
            size.objects -= 1;
            size.bytes -= entry.bytes;
            if count_down(&mut self.live, content) {
                let is_kept = self.recharge(content, Room::plus);
                self.stored = self.stored.less(room_unless(is_kept, content));
            }
        }
    }

    /// Changes the charge of each past with a content by its size. Returns whether there is such a past.
    fn recharge(&mut self, content: Content, change: fn(Room, Room) -> Room) -> bool {
        let mut is_kept = false;
        for bucket in keepers(&self.kept, content) {
            let past = self.pasts.get_mut(bucket).expect("a bucket with a version has a past");
            *past = change(*past, Room::of_bytes(content.bytes()));
            is_kept = true;
        }
        is_kept
    }

    fn is_stored(&self, content: Content) -> bool {
        self.live.contains_key(&content) || keepers(&self.kept, content).next().is_some()
    }

    /// Returns the name that all rows of a bucket's past share.
    fn name(&self, bucket: &str) -> Rc<str> {
        self.pasts.get_key_value(bucket).map_or_else(|| bucket.into(), |(name, _)| Rc::clone(name))
    }

    fn size_for(&mut self, entry: &Entry) -> Option<&mut Size> {
        self.sizes.get_mut(entry.path().as_str().split_once('/')?.0)
    }
}

/// Returns the segments whose paths begin with a folder, each with the rest of its path.
pub(super) fn below<'a>(state: &'a State, folder: &'a str) -> impl Iterator<Item = (&'a str, &'a Rc<Entry>)> {
    let later = state.after_path(Some(folder));
    later.map_while(move |entry| Some((entry.path().as_str().strip_prefix(folder)?, entry)))
}

/// Returns the buckets whose versions have a content.
fn keepers(kept: &BTreeMap<(Content, Rc<str>), u32>, content: Content) -> impl Iterator<Item = &Rc<str>> {
    let later = (!kept.is_empty()).then(|| kept.range((content, Rc::default())..));
    later.into_iter().flatten().map_while(move |((of, bucket), _)| (*of == content).then_some(bucket))
}

fn room_unless(is_shared: bool, content: Content) -> Room {
    if is_shared { Room::default() } else { Room::of_file(content.1) }
}

/// Lowers a count, and returns whether that was its end.
fn count_down<K: Ord>(counts: &mut BTreeMap<K, u32>, key: K) -> bool {
    let Slot::Occupied(mut count) = counts.entry(key) else { unreachable!("the entry was counted") };
    *count.get_mut() -= 1;
    *count.get() == 0 && count.remove() == 0
}
