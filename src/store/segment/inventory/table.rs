//! In-memory table of the segments on this disk: their records, their pins, and the intents of landings.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref};

use crate::base::heap::grow_ahead;
use crate::base::ids::{Digest, LogIndex, SegmentId};
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::{RelativePath, folders_above};
use crate::store::segment::private_names::SegmentVersion;

use super::intents::Intents;
use super::record::{Change, InventoryDamage, Record, decode_all};

/// State of a record: verified or suspect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::store::segment) enum RecordState {
    /// The file was found to match the record.
    Held,
    /// The file is gone or has changed. The segment does not count until the file was hashed.
    Suspect,
}

/// Table of records by id, by path and by root.
#[derive(Default, PartialEq, Debug)]
pub(in crate::store::segment) struct Table {
    by_id: BTreeMap<Key, Row>,
    by_path: BTreeMap<RelativePath, Key>,
    by_root: BTreeSet<(Beginning, Key)>,
    /// Intents of landings that have no record yet, in their order.
    intents: Intents,
    /// Pins in `pins/` that have a segment's name, but no record of that version.
    loose_pins: BTreeSet<SegmentVersion>,
    /// Identities with which those of them were held whose records this process has dropped.
    verified_pins: BTreeMap<SegmentVersion, Identity>,
    /// Files of the engine and loose pins by their roots. The first search builds it, so only objects pay for it.
    others_by_root: Option<BTreeSet<(Beginning, Key)>>,
}

/// Id of a segment in 12 bytes instead of 16. Each tree has one for each record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[repr(C, packed(4))]
struct Key {
    index: u64,
    ordinal: u32,
}

/// Record of one segment, and its state.
#[derive(PartialEq, Debug)]
struct Row {
    /// Record in a box, because a tree that grows at its end is half empty.
    record: Box<Record>,
    standing: RecordState,
    /// Whether the version has a pin in `pins/`.
    is_pinned: bool,
}

/// Record and its state.
pub(in crate::store::segment) type Known<'a> = (&'a Record, RecordState);

/// First bytes of a root. A search by root compares the whole root afterwards.
type Beginning = u32;

// A record then fills a size class of the allocator, and so does a node of each tree.
const _: () =
    assert!(size_of::<Record>() == 112 && size_of::<Row>() == 16 && size_of::<(Beginning, Key)>() == 16);

/// Changes of a file in their order. The trees are built after all changes were read. So each tree is sorted once,
/// instead of being searched a million times.
#[derive(Default)]
struct Replay {
    /// Ids, each with its position among these changes, and with the record of a put.
    by_id: Vec<(SegmentId, usize, Option<Box<Record>>)>,
    intents: Intents,
}

impl Table {
    /// Reads the inventory's file. Returns a table in which all records are suspect, the number of changes, and the
    /// position from which the file is unreadable. The file is dropped before the trees take their memory.
    pub(in crate::store::segment) fn read(
        file: impl Deref<Target = [u8]>,
    ) -> (Self, usize, Option<InventoryDamage>) {
        let mut replay = Replay::default();
        let mut changes = 0;
        let damage = decode_all(&file, |change| {
            replay.apply(change);
            changes += 1;
        });
        drop(file);
        (replay.into_table(), changes, damage)
    }

    pub(in crate::store::segment) fn apply(&mut self, change: Change, standing: RecordState) {
        match change {
            Change::Drop(id) => {
                self.remove(id.into());
                self.intents.end_of(id);
            }
            Change::Intend(record) => self.intents.add(record),
            Change::Put(record) => {
                self.intents.end_at(&record.path);
                let key = Key::from(record.id);
                self.remove(key);
                if let Some(older) = self.by_path.insert(record.path.clone(), key) {
                    self.remove(older);
                }
                self.by_root.extend(root_key(&record));
                let version = record.version();
                let is_pinned = self.loose_pins.remove(&version);
                self.verified_pins.remove(&version);
                self.by_id.insert(key, Row { record: Box::new(record), standing, is_pinned });
                self.index_other(version);
            }
        }
        debug_assert_eq!(self.by_path.len(), self.by_id.len(), "each record has a path of its own");
        debug_assert!(self.by_root.len() <= self.by_id.len(), "only records are found by their roots");
    }

    fn remove(&mut self, key: Key) {
        let Some(row) = self.by_id.remove(&key) else { return };
        let record = row.record;
        self.by_root.remove(&(beginning(record.root), key));
        if self.by_path.get(&record.path) == Some(&key) {
            self.by_path.remove(&record.path);
        }
        if row.is_pinned {
            self.loose_pins.insert(record.version());
            if row.standing == RecordState::Held && record.owner == Ownership::Ours {
                self.verified_pins.insert(record.version(), record.identity);
            }
        }
        self.index_other(record.version());
    }

    /// Brings `others_by_root` up to date for one version. Other versions of its segment may have the same key.
    fn index_other(&mut self, version: SegmentVersion) {
        let Some(others) = &mut self.others_by_root else { return };
        let key = (beginning(version.root), Key::from(version.id));
        let record =
            self.by_id.get(&key.1).map(|row| &row.record).filter(|one| one.owner == Ownership::Engine);
        let pins = self.loose_pins.range(SegmentVersion::all_of(version.id)).map(|pin| pin.root);
        let is_other =
            record.map(|one| one.root).into_iter().chain(pins).any(|root| beginning(root) == key.0);
        let _has_changed = if is_other { others.insert(key) } else { others.remove(&key) };
    }

    /// Returns the last segment before an id that has a record or a pin with this root.
    pub(super) fn last_with_content(&mut self, root: Digest, before: Option<SegmentId>) -> Option<SegmentId> {
        let others = self.others_by_root.get_or_insert_with(|| {
            let records = self.by_id.values().map(|row| &*row.record);
            let engines = records.filter(|record| record.owner == Ownership::Engine).map(Record::version);
            engines
                .chain(self.loose_pins.iter().copied())
                .map(|one| (beginning(one.root), one.id.into()))
                .collect()
        });
        let end = before.unwrap_or(SegmentId { index: LogIndex(u64::MAX), ordinal: u32::MAX });
        let range = (beginning(root), Key::default())..(beginning(root), Key::from(end));
        let has_root = |id: &SegmentId| {
            self.by_id.get(&Key::from(*id)).is_some_and(|row| row.record.root == root)
                || self.loose_pins.contains(&SegmentVersion { id: *id, root })
        };
        let sets = [&self.by_root, &*others].into_iter();
        sets.filter_map(|set| set.range(range.clone()).map(|(_, key)| key.id()).rfind(has_root)).max()
    }

    /// Changes the state of a record.
    pub(in crate::store::segment) fn set_standing(&mut self, id: SegmentId, standing: RecordState) {
        if let Some(row) = self.by_id.get_mut(&Key::from(id)) {
            row.standing = standing;
        }
    }

    /// Notes pins that were found in `pins/`. They come in the order of their ids.
    pub(in crate::store::segment) fn set_pins(&mut self, versions: &[SegmentVersion]) {
        let Some(first) = versions.first() else { return };
        let mut rows = self.by_id.range_mut(Key::from(first.id)..).peekable();
        for &version in versions {
            while rows.next_if(|(key, _)| key.id() < version.id).is_some() {}
            match rows.peek_mut() {
                Some((_, row)) if row.record.version() == version => row.is_pinned = true,
                _ => drop(self.loose_pins.insert(version)),
            }
        }
        versions.iter().for_each(|version| self.index_other(*version));
    }

    /// Notes that a pin was created or removed.
    pub(in crate::store::segment) fn set_pin(&mut self, version: SegmentVersion, stands: bool) {
        match self.by_id.get_mut(&Key::from(version.id)).filter(|row| row.record.root == version.root) {
            Some(row) => row.is_pinned = stands,
            None if stands => drop(self.loose_pins.insert(version)),
            None => {
                self.loose_pins.remove(&version);
                self.verified_pins.remove(&version);
            }
        }
        self.index_other(version);
    }

    /// Returns whether a version has a pin.
    pub(in crate::store::segment) fn is_pinned(&self, version: &SegmentVersion) -> bool {
        let row = self.by_id.get(&Key::from(version.id)).filter(|row| row.record.root == version.root);
        row.map_or_else(|| self.loose_pins.contains(version), |row| row.is_pinned)
    }

    /// Returns the identity with which a version was held that has only a pin now.
    pub(in crate::store::segment) fn verified_pin(&self, version: &SegmentVersion) -> Option<Identity> {
        self.verified_pins.get(version).copied()
    }

    /// Returns all pins of a segment, including those of other content than the recorded one.
    pub(in crate::store::segment) fn pins_of(&self, id: SegmentId) -> impl Iterator<Item = SegmentVersion> {
        let of_record =
            self.by_id.get(&Key::from(id)).filter(|row| row.is_pinned).map(|row| row.record.version());
        of_record.into_iter().chain(self.loose_pins.range(SegmentVersion::all_of(id)).copied())
    }

    /// Returns the pins that have no record.
    pub(in crate::store::segment) fn loose_pins(&self) -> impl Iterator<Item = &SegmentVersion> {
        self.loose_pins.iter()
    }

    /// Takes all intents out of the table.
    pub(in crate::store::segment) fn take_intents(&mut self) -> Intents {
        std::mem::take(&mut self.intents)
    }

    /// Puts the intents back.
    pub(in crate::store::segment) fn set_intents(&mut self, intents: Intents) {
        self.intents = intents;
    }

    /// Builds the trees again with full nodes. Keys that come in ascending order leave each node half empty.
    pub(super) fn pack(&mut self) {
        self.by_id = std::mem::take(&mut self.by_id).into_iter().collect();
        self.by_path = std::mem::take(&mut self.by_path).into_iter().collect();
        self.by_root = std::mem::take(&mut self.by_root).into_iter().collect();
    }

    /// Marks all records as held.
    pub(in crate::store::segment) fn believe_all(&mut self) {
        self.by_id.values_mut().for_each(|row| row.standing = RecordState::Held);
    }

    /// Returns all records, in the order of their ids.
    pub(in crate::store::segment) fn into_records(self) -> impl Iterator<Item = Record> {
        self.by_id.into_values().map(|row| *row.record)
    }

    /// Returns the record of a segment that is held.
    pub(in crate::store::segment) fn held(&self, id: SegmentId) -> Option<&Record> {
        self.known(id).filter(|(_, standing)| *standing == RecordState::Held).map(|(record, _)| record)
    }

    /// Returns the record of a segment, and its state.
    pub(in crate::store::segment) fn known(&self, id: SegmentId) -> Option<Known<'_>> {
        self.by_id.get(&Key::from(id)).map(Row::known)
    }

    /// Returns the record of a path, and its state.
    pub(in crate::store::segment) fn at_path(&self, path: &RelativePath) -> Option<Known<'_>> {
        // A landing asks several times. New paths mostly follow all others, which one comparison shows.
        self.by_path.last_key_value().filter(|(last, _)| path <= *last)?;
        self.by_path.get(path).and_then(|key| self.known(key.id()))
    }

    /// Returns whether any record has a path below this folder.
    pub(in crate::store::segment) fn has_below(&self, folder: &str) -> bool {
        self.below(folder).next().is_some()
    }

    /// Returns the held records below a folder. The empty path is the root.
    pub(in crate::store::segment) fn held_below(&self, folder: &str) -> impl Iterator<Item = &Record> {
        let all = self.by_path.values().take_while(|_| folder.is_empty()).map(|key| key.id());
        all.chain(self.below(folder)).filter_map(|id| self.held(id))
    }

    /// Returns the records that have a folder of a path as their name, or the path as a folder.
    pub(in crate::store::segment) fn in_the_way(&self, path: &RelativePath) -> impl Iterator<Item = &Record> {
        let path = path.as_str();
        let above = folders_above(path).filter_map(|folder| Some(self.by_path.get(folder)?.id()));
        above.chain(self.below(path)).filter_map(|id| Some(self.known(id)?.0))
    }

    fn below(&self, folder: &str) -> impl Iterator<Item = SegmentId> {
        let below = format!("{folder}/");
        let paths = self.by_path.range::<str, _>((Bound::Included(below.as_str()), Bound::Unbounded));
        paths.take_while(move |(path, _)| path.as_str().starts_with(&below)).map(|(_, key)| key.id())
    }

    /// Returns the held segments with this root whose files Ringway owns.
    pub(in crate::store::segment) fn with_root(&self, root: Digest) -> impl Iterator<Item = &Record> {
        let wanted = beginning(root);
        let alike = self.by_root.range((wanted, Key::default())..);
        let alike =
            alike.take_while(move |(other, _)| *other == wanted).filter_map(|(_, key)| self.held(key.id()));
        alike.filter(move |record| record.root == root)
    }

    /// Returns the newest held kept version with this root, among the last `most` records that may have it.
    pub(super) fn version_with(&self, root: Digest, most: usize) -> Option<SegmentId> {
        let all = (beginning(root), Key::default())..=(beginning(root), Key::from(SegmentId::MAX));
        let mut alike = self.by_root.range(all).rev().take(most).map(|(_, key)| key.id());
        alike.find(|id| id.is_kept() && self.held(*id).is_some_and(|record| record.root == root))
    }

    /// Returns the records after `after`, in the order of their ids.
    pub(in crate::store::segment) fn after(
        &self,
        after: Option<SegmentId>,
    ) -> impl DoubleEndedIterator<Item = Known<'_>> {
        let start = after.map(Key::from).map_or(Bound::Unbounded, Bound::Excluded);
        self.by_id.range((start, Bound::Unbounded)).map(|(_, row)| row.known())
    }

    /// Returns the intents of landings that have no record yet.
    pub(in crate::store::segment) fn intents(&self) -> impl Iterator<Item = &Record> {
        self.intents.all()
    }

    /// Returns the intents of one segment.
    pub(in crate::store::segment) fn intents_of(&self, id: SegmentId) -> impl Iterator<Item = &Record> {
        self.intents.of(id)
    }

    /// Returns the intents for one path.
    pub(in crate::store::segment) fn intents_at(&self, path: &RelativePath) -> &[Record] {
        self.intents.at(path)
    }

    /// Returns the number of entries that a new file has to contain.
    pub(in crate::store::segment) fn live(&self) -> usize {
        self.by_id.len() + self.intents().count()
    }

    /// Returns the number of records of the engine's files.
    pub(in crate::store::segment) fn engine_files(&self) -> usize {
        self.by_id.len() - self.by_root.len()
    }

    /// Returns the number of records, held or suspect.
    pub(in crate::store::segment) fn len(&self) -> usize {
        self.by_id.len()
    }
}

impl From<SegmentId> for Key {
    fn from(id: SegmentId) -> Self {
        Self { index: id.index.0, ordinal: id.ordinal }
    }
}

impl Key {
    fn id(self) -> SegmentId {
        SegmentId { index: LogIndex(self.index), ordinal: self.ordinal }
    }
}

impl Row {
    fn known(&self) -> Known<'_> {
        (&self.record, self.standing)
    }
}

impl Replay {
    fn apply(&mut self, change: Change) {
        match change {
            Change::Drop(id) => {
                self.by_id.push((id, self.by_id.len(), None));
                self.intents.end_of(id);
            }
            Change::Intend(record) => self.intents.add(record),
            Change::Put(record) => {
                self.intents.end_at(&record.path);
                self.by_id.push((record.id, self.by_id.len(), Some(Box::new(record))));
                grow_ahead(self.by_id.len());
            }
        }
    }

    /// Builds the table. A put counts only if no later change has its id, and no later put has its path.
    fn into_table(self) -> Table {
        let Self { mut by_id, intents } = self;
        by_id.sort_unstable_by_key(|(id, position, _)| (id.number(), *position));
        // Engines number their files, so the paths mostly ascend with the ids. Sorting them is then a single pass.
        let puts = by_id.iter().zip(0..).filter_map(|((.., record), at)| Some((record.as_ref()?, at)));
        let mut by_path: Vec<(RelativePath, usize)> =
            puts.map(|(record, at)| (record.path.clone(), at)).collect();
        by_path.sort_by(|one, other| one.0.cmp(&other.0).then_with(|| by_id[one.1].1.cmp(&by_id[other.1].1)));
        by_path.dedup_by(|later, kept| {
            let is_alike = later.0 == kept.0;
            if is_alike {
                by_id[std::mem::replace(&mut kept.1, later.1)].2 = None;
            }
            is_alike
        });
        let is_last = |at: usize| by_id.get(at + 1).is_none_or(|next| next.0 != by_id[at].0);
        let by_path = by_path.into_iter().filter(|(_, at)| is_last(*at));
        let by_path = by_path.map(|(path, at)| (path, Key::from(by_id[at].0))).collect();
        by_id.dedup_by(|later, kept| {
            let is_alike = later.0 == kept.0;
            if is_alike {
                kept.2 = later.2.take();
            }
            is_alike
        });
        let by_root = by_id.iter().filter_map(|(.., record)| root_key(record.as_ref()?)).collect();
        let row = |record| Row { record, standing: RecordState::Suspect, is_pinned: false };
        let by_id =
            by_id.into_iter().filter_map(|(id, _, record)| Some((Key::from(id), row(record?)))).collect();
        Table { by_id, by_path, by_root, intents, ..Table::default() }
    }
}

/// Returns the key of a record in `by_root`. An engine's file has none, because its content is never shared.
fn root_key(record: &Record) -> Option<(Beginning, Key)> {
    (record.owner == Ownership::Ours).then(|| (beginning(record.root), record.id.into()))
}

fn beginning(root: Digest) -> Beginning {
    u32::from_be_bytes(*root.0.first_chunk().expect("a digest is longer"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::UnixNanos;
    use crate::store::segment::disk::identity::Identity;
    use crate::store::segment::inventory::record::header;

    fn at(path: &str) -> RelativePath {
        RelativePath::parse(path).expect("a path")
    }

    fn record(index: u64, path: &str, root: u8) -> Record {
        Record {
            id: SegmentId { index: LogIndex(index), ordinal: 0 },
            root: Digest([root; 32]),
            len: 1,
            path: at(path),
            identity: Identity { device: 1, inode: index, bytes: 1, modified: UnixNanos(1) },
            owner: Ownership::Ours,
        }
    }

    fn ids(table: &Table) -> Vec<u64> {
        table.after(None).map(|(record, _)| record.id.index.0).collect()
    }

    #[test]
    fn a_new_version_of_a_path_takes_the_place_of_the_old() {
        let mut table = Table::default();
        table.apply(Change::Put(record(1, "a", 7)), RecordState::Held);
        table.apply(Change::Put(record(2, "b", 7)), RecordState::Held);
        table.apply(Change::Put(record(3, "a", 8)), RecordState::Held);
        assert_eq!(ids(&table), [2, 3]);
        assert_eq!(table.at_path(&at("a")).map(|(record, _)| record.id.index.0), Some(3));
        assert_eq!(table.with_root(Digest([7; 32])).count(), 1);
    }

    #[test]
    fn a_segment_that_moves_to_another_path_leaves_the_old_one() {
        let mut table = Table::default();
        table.apply(Change::Put(record(1, "a", 7)), RecordState::Held);
        table.apply(Change::Put(record(1, "b", 7)), RecordState::Held);
        assert!(table.at_path(&at("a")).is_none());
        table.apply(Change::Drop(record(1, "b", 7).id), RecordState::Held);
        assert_eq!((table.len(), table.by_path.len(), table.by_root.len()), (0, 0, 0));
    }

    #[test]
    fn an_intent_is_no_record_and_ends_with_the_record_of_its_path_or_the_drop_of_its_id() {
        let mut table = Table::default();
        table.apply(Change::Put(record(1, "a", 7)), RecordState::Held);
        table.apply(Change::Intend(record(2, "a", 8)), RecordState::Held);
        table.apply(Change::Intend(record(2, "a", 8)), RecordState::Held);
        table.apply(Change::Intend(record(3, "b", 8)), RecordState::Held);
        assert_eq!((ids(&table), table.intents().count(), table.live()), (vec![1], 2, 3));
        assert!(table.held(record(2, "a", 8).id).is_none());
        table.apply(Change::Put(record(4, "a", 9)), RecordState::Held);
        assert!(table.intents_at(&at("a")).is_empty());
        table.apply(Change::Drop(record(3, "b", 8).id), RecordState::Held);
        assert_eq!((ids(&table), table.live(), &table.intents), (vec![4], 1, &Intents::default()));
    }

    #[test]
    fn a_suspect_segment_is_listed_but_does_not_count_as_held() {
        let mut table = Table::default();
        table.apply(Change::Put(record(1, "a", 7)), RecordState::Suspect);
        let id = record(1, "a", 7).id;
        assert!(table.held(id).is_none() && table.known(id).is_some());
        assert_eq!(table.with_root(Digest([7; 32])).count(), 0);
    }

    #[test]
    fn loading_the_records_equals_applying_them_one_by_one() {
        let puts = [(1, "a", 7), (1, "b", 7), (2, "a", 8), (2, "b", 7)];
        let puts = puts.map(|(index, path, root)| record(index, path, root));
        let drops = puts.iter().step_by(2).map(|record| Change::Drop(record.id));
        let all: Vec<Change> = (puts.iter().cloned().map(Change::Put))
            .chain(puts.iter().cloned().map(Change::Intend))
            .chain(drops)
            .collect();
        let length = 5;
        let mut seen = BTreeSet::new();
        for case in 0..all.len().pow(length) {
            let one = |place| &all[case / all.len().pow(place) % all.len()];
            let mut file = header().to_vec();
            let mut table = Table::default();
            for change in (0..length).map(one) {
                change.encode(&mut file);
                table.apply(change.clone(), RecordState::Suspect);
            }
            seen.insert((ids(&table), table.intents().count()));
            assert_eq!(Table::read(file), (table, length as usize, None), "case {case}");
        }
        assert!(seen.len() > 10, "{seen:?}");
    }

    #[test]
    fn a_pin_stays_until_its_removal_whatever_records_change() {
        check_pins_in_all_orders(4);
    }

    #[cfg(feature = "all-tests")]
    #[test]
    #[ignore = "long tier"]
    fn long_a_pin_stays_through_any_five_changes() {
        check_pins_in_all_orders(5);
    }

    fn check_pins_in_all_orders(length: u32) {
        let puts = [(1, "a", 7), (1, "b", 7), (1, "a", 8), (2, "a", 8), (3, "b", 7)];
        let puts = puts.map(|(index, path, root)| record(index, path, root));
        let versions = [puts[0].version(), puts[2].version(), puts[3].version()];
        let changes = puts.len() + 2;
        let all = changes + 2 * versions.len();
        for case in 0..all.pow(length) {
            let mut table = Table::default();
            let mut pins = BTreeSet::new();
            table.last_with_content(Digest::default(), None);
            for place in 0..length {
                match case / all.pow(place) % all {
                    put if put < puts.len() => table.apply(Change::Put(puts[put].clone()), RecordState::Held),
                    drop if drop < changes => {
                        table.apply(Change::Drop(puts[2 * (drop - puts.len())].id), RecordState::Held);
                    }
                    pin => {
                        let version = versions[(pin - changes) / 2];
                        let stands = (pin - changes) % 2 == 0;
                        table.set_pin(version, stands);
                        let _was = if stands { pins.insert(version) } else { pins.remove(&version) };
                    }
                }
            }
            let is_recorded = |version: &SegmentVersion| {
                table.known(version.id).is_some_and(|(record, _)| record.version() == *version)
            };
            let loose: Vec<SegmentVersion> =
                pins.iter().copied().filter(|version| !is_recorded(version)).collect();
            assert_eq!(table.loose_pins().copied().collect::<Vec<_>>(), loose, "case {case}");
            assert_eq!(
                versions.map(|version| table.is_pinned(&version)),
                versions.map(|version| pins.contains(&version)),
                "{case}"
            );
            let of_first: BTreeSet<SegmentVersion> = table.pins_of(versions[0].id).collect();
            assert_eq!(
                of_first,
                pins.range(SegmentVersion::all_of(versions[0].id)).copied().collect(),
                "case {case}"
            );
            let kept = table.others_by_root.take();
            table.last_with_content(Digest::default(), None);
            assert_eq!(kept, table.others_by_root, "case {case}");
            // A table that gets all pins at once knows the same.
            let rows = table.by_id.iter();
            let rows = rows.map(|(key, row)| {
                (*key, Row { record: row.record.clone(), standing: row.standing, is_pinned: false })
            });
            let mut told = Table { by_id: rows.collect(), ..Table::default() };
            Vec::from_iter(pins).chunks(2).for_each(|page| told.set_pins(page));
            assert_eq!((&told.by_id, &told.loose_pins), (&table.by_id, &table.loose_pins), "case {case}");
        }
    }

    #[test]
    fn roots_with_the_same_prefix_are_distinct() {
        let mut table = Table::default();
        let first = record(1, "a", 7);
        let mut second = record(2, "b", 7);
        second.root.0[31] = 8;
        table.apply(Change::Put(first.clone()), RecordState::Held);
        table.apply(Change::Put(second.clone()), RecordState::Held);
        for of in [first, second] {
            assert_eq!(table.with_root(of.root).collect::<Vec<_>>(), [&of]);
        }
    }

    #[test]
    fn a_pin_is_found_after_the_removal_of_another_version_with_the_same_prefix() {
        let mut table = Table::default();
        let kept = record(1, "a", 7).version();
        let mut other = kept;
        other.root.0[31] = 8;
        assert_eq!(table.last_with_content(kept.root, None), None);
        table.set_pin(kept, true);
        table.set_pin(other, true);
        table.set_pin(other, false);
        assert_eq!(table.last_with_content(kept.root, None), Some(kept.id));
        assert_eq!(table.last_with_content(other.root, None), None);
    }

    #[test]
    fn packing_changes_no_record_state_or_pin() {
        let filled = || {
            let mut table = Table::default();
            for number in 0..200_u8 {
                let record = record(number.into(), &number.to_string(), number % 7);
                table.set_pin(record.version(), number.is_multiple_of(3));
                let standing = if number < 50 { RecordState::Suspect } else { RecordState::Held };
                table.apply(Change::Put(record), standing);
            }
            table
        };
        let mut packed = filled();
        packed.pack();
        assert_eq!(packed, filled());
    }

    #[test]
    fn the_first_and_the_last_path_are_found_and_their_neighbours_are_not() {
        let mut table = Table::default();
        assert!(table.at_path(&at("b")).is_none());
        table.apply(Change::Put(record(1, "d", 7)), RecordState::Held);
        table.apply(Change::Put(record(2, "b", 7)), RecordState::Held);
        let found = ["a", "b", "c", "d", "d0"].map(|path| table.at_path(&at(path)).is_some());
        assert_eq!(found, [false, true, false, true, false]);
    }
}
