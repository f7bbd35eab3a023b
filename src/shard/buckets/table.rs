//! Sizes of the buckets in a manifest. A change takes logarithmic time, and a new bucket one walk through its folder.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::base::buckets::{BUCKET_RECORDS, bucket_of};
use crate::state::manifest::{Changes, Entry, State};

#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Table {
    pub(super) sizes: BTreeMap<Box<str>, Size>,
    /// Buckets that the last entry has deleted.
    deleted: BTreeSet<Box<str>>,
}

/// Keys of one bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Size {
    pub(crate) objects: u64,
    pub(crate) bytes: u64,
}

impl Table {
    pub(super) fn of(state: &State) -> Self {
        let names = below(state, BUCKET_RECORDS).map(|(name, _)| (name.into(), size_of(state, name)));
        Self { sizes: names.collect(), deleted: BTreeSet::new() }
    }

    /// Notes the changes that have led to this state. With `is_counted`, the table was made from that state.
    pub(super) fn apply(&mut self, changes: &Changes, state: &State, is_counted: bool) {
        self.deleted.clear();
        if !is_counted && !self.sizes.is_empty() {
            for entry in changes.came() {
                self.size_for(entry).into_iter().for_each(|size| size.add(entry));
            }
            for entry in changes.went() {
                self.size_for(entry).into_iter().for_each(|size| size.remove(entry));
            }
        }
        for entry in changes.came().chain(changes.went()) {
            let path = entry.path().as_str();
            let Some(name) = path.strip_prefix(BUCKET_RECORDS) else { continue };
            if state.by_path(path).is_none() {
                self.sizes.remove(name);
                self.deleted.insert(name.into());
            } else if !self.sizes.contains_key(name) {
                self.sizes.insert(name.into(), size_of(state, name));
            }
        }
    }

    /// Returns whether a segment that the last entry has removed was a key or the record of a bucket.
    pub(super) fn had(&self, entry: &Entry) -> bool {
        bucket_of(entry.path().as_str())
            .is_some_and(|name| self.sizes.contains_key(name) || self.deleted.contains(name))
    }

    /// Returns whether a bucket exists, or did before the last entry.
    pub(super) fn has_any(&self) -> bool {
        !self.sizes.is_empty() || !self.deleted.is_empty()
    }

    fn size_for(&mut self, entry: &Entry) -> Option<&mut Size> {
        self.sizes.get_mut(entry.path().as_str().split_once('/')?.0)
    }
}

impl Size {
    fn add(&mut self, entry: &Entry) {
        self.objects += 1;
        self.bytes += entry.bytes;
    }

    fn remove(&mut self, entry: &Entry) {
        self.objects -= 1;
        self.bytes -= entry.bytes;
    }
}

/// Returns the segments whose paths begin with a folder, each with the rest of its path.
pub(super) fn below<'a>(state: &'a State, folder: &'a str) -> impl Iterator<Item = (&'a str, &'a Rc<Entry>)> {
    let later = state.after_path(Some(folder));
    later.map_while(move |entry| Some((entry.path().as_str().strip_prefix(folder)?, entry)))
}

fn size_of(state: &State, bucket: &str) -> Size {
    let mut size = Size::default();
    below(state, &format!("{bucket}/")).for_each(|(_, entry)| size.add(entry));
    size
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{Digest, LogIndex, NodeId, SessionId, UnixNanos};
    use crate::base::wire::chance::Chance;
    use crate::state::manifest::{Batch, Command, Operation, Registration, Tier};

    fn operation(chance: &mut Chance) -> Operation {
        let paths = ["a/1", "a/2", "a/b/3", "ab/1", "b/1", "c", ".ringway-buckets/a", ".ringway-buckets/b"];
        let path = paths[chance.below(8) as usize].to_owned();
        let registration = Registration {
            path: path.clone(),
            bytes: chance.below(1000),
            root: Digest([1; 32]),
            flat: None,
            origin: NodeId(1),
            sealed_at: UnixNanos(1),
            tier: Tier(0),
            labels: Vec::new(),
        };
        match chance.below(3) {
            0 => Operation::Register(registration),
            1 => Operation::Update(registration),
            _ => Operation::Delete { path, reason: String::new() },
        }
    }

    #[test]
    fn the_sizes_after_any_changes_are_those_that_a_walk_finds() {
        let session = SessionId::of(NodeId(1), [1; 8]);
        let mut counted = 0;
        for seed in 0..30 {
            let mut chance = Chance(seed);
            let mut state = State::new();
            let mut table = Table::default();
            state.apply(LogIndex(1), &Command::OpenSession { session }.encode());
            for number in 1..200 {
                let operations = (0..=chance.below(3)).map(|_| operation(&mut chance)).collect();
                let batch =
                    Batch { session, number, low_water: number, proposed_at: UnixNanos(1), operations };
                let effect = state.apply(LogIndex(number + 1), &Command::Batch(batch).encode());
                table.apply(&effect.changes, &state, false);
                assert_eq!(table.sizes, Table::of(&state).sizes, "seed {seed}");
                counted += table.sizes.values().map(|size| size.objects).sum::<u64>();
            }
        }
        assert!(counted > 1000, "{counted}");
    }
}
