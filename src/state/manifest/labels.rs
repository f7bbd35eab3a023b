//! Index of labels: stores each distinct pair of name and value once, and finds the segments that carry it.
//!
//! The index is one set of 16-byte postings for all labels. A set per label was rejected: most entries carry several
//! labels, and the nodes of many small sets would be mostly empty. Label numbers are local to one state. They determine
//! no order that callers see.
//!
//! The labels that entries store themselves (`own_labels`) have postings too, under a checksum of their text.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included};
use std::rc::Rc;

use super::own_labels::{OwnLabels, is_own, number_of};
use crate::base::ids::{LogIndex, SegmentId};

/// Separator of name and value. No label contains it, because control characters are refused.
const SEPARATOR: char = '\0';

/// Label that all its carriers share. Labels are ordered by name and value.
#[derive(Clone, Debug)]
pub(super) struct LabelRef(Rc<LabelText>);

struct LabelText {
    number: u32,
    name_bytes: u32,
    text: Box<str>,
}

/// Leaves the number out, so that all replicas print an entry alike.
impl std::fmt::Debug for LabelText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.text.split_at(self.name_bytes as usize))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Posting {
    label: u32,
    id: PackedId,
}

/// Segment id in 12 bytes with an alignment of 4, so that a posting has 16 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct PackedId {
    index_high: u32,
    index_low: u32,
    ordinal: u32,
}

const _: () = assert!(size_of::<Posting>() == 16);

/// Labels in use, and the segments that carry them.
#[derive(Debug, Default)]
pub(super) struct LabelIndex {
    labels: BTreeSet<LabelRef>,
    postings: BTreeSet<Posting>,
    own_postings: BTreeSet<Posting>,
    free: Vec<u32>,
    scratch: String,
}

/// Segments by label, for `LabelIndex::restore`. Entries may be noted in any order.
#[derive(Debug, Default)]
pub(super) struct Carriers {
    /// Carriers of each shared label, by its number.
    shared: Vec<Vec<PackedId>>,
    own: Vec<Posting>,
}

impl Carriers {
    pub(super) fn note(&mut self, id: SegmentId, labels: &[LabelRef], own: &OwnLabels) {
        self.own.extend(Posting::of_own(own, id));
        for label in labels {
            let at = label.0.number as usize;
            if at >= self.shared.len() {
                self.shared.resize_with(at + 1, Vec::new);
            }
            self.shared[at].push(PackedId::new(id));
        }
    }
}

impl LabelRef {
    /// Returns a label that no index has, for versions.
    pub(super) fn unindexed(name: &str, value: &str) -> Self {
        let name_bytes = u32::try_from(name.len()).expect("LABEL_BYTES_MAX fits");
        let text = format!("{name}{SEPARATOR}{value}").into();
        Self(Rc::new(LabelText { number: u32::MAX, name_bytes, text }))
    }
}

impl LabelIndex {
    /// Returns the labels of an entry, in the two forms in which it stores them.
    pub(super) fn take<'a>(
        &mut self,
        labels: impl Iterator<Item = (&'a str, &'a str)> + Clone,
    ) -> (Box<[LabelRef]>, OwnLabels) {
        let own = OwnLabels::among(labels.clone());
        let mut shared = Vec::with_capacity(labels.clone().count() - own.len());
        shared.extend(labels.filter(|(name, _)| !is_own(name)).map(|(name, value)| self.share(name, value)));
        (shared.into(), own)
    }

    /// Returns the shared form of a label. The caller must pass it to `add`, because only `remove` frees a label.
    pub(super) fn share(&mut self, name: &str, value: &str) -> LabelRef {
        self.scratch.clear();
        self.scratch.push_str(name);
        self.scratch.push(SEPARATOR);
        self.scratch.push_str(value);
        if let Some(label) = self.labels.get(self.scratch.as_str()) {
            return label.clone();
        }
        let fresh = u32::try_from(self.labels.len()).expect("ENTRIES_MAX * LABELS_MAX fits");
        let number = self.free.pop().unwrap_or(fresh);
        let name_bytes = u32::try_from(name.len()).expect("LABEL_BYTES_MAX fits");
        let label = LabelRef(Rc::new(LabelText { number, name_bytes, text: self.scratch.as_str().into() }));
        self.labels.insert(label.clone());
        label
    }

    /// Adds a segment under each of its labels.
    pub(super) fn add(&mut self, id: SegmentId, labels: &[LabelRef], own: &OwnLabels) {
        self.own_postings.extend(Posting::of_own(own, id));
        for label in labels {
            let new = self.postings.insert(Posting::new(label, id));
            assert!(new, "segment {id} carries label {:?} twice", label.0.text);
        }
    }

    /// Returns the index with all postings of `carriers`, whose labels `share` must have returned. The postings are
    /// inserted in bulk, so that the nodes of the set are full.
    pub(super) fn restore(self, carriers: Carriers) -> Self {
        let postings = (0..).zip(carriers.shared).flat_map(|(label, mut ids)| {
            ids.sort_unstable_by_key(|id| id.number());
            ids.into_iter().map(move |id| Posting { label, id })
        });
        Self { postings: postings.collect(), own_postings: carriers.own.into_iter().collect(), ..self }
    }

    /// Removes a segment, and drops the labels that no other segment carries.
    pub(super) fn remove(&mut self, id: SegmentId, labels: &[LabelRef], own: &OwnLabels) {
        for posting in Posting::of_own(own, id) {
            self.own_postings.remove(&posting);
        }
        for label in labels {
            let known = self.postings.remove(&Posting::new(label, id));
            assert!(known, "segment {id} does not carry label {:?}", label.0.text);
            if carriers(&self.postings, label.0.number, None).next().is_none() {
                self.labels.remove(label);
                self.free.push(label.0.number);
            }
        }
    }

    /// Drops up to `count` postings. Returns whether any may be left.
    pub(super) fn shed(&mut self, count: usize) -> bool {
        (0..count).all(|_| self.postings.pop_first().or_else(|| self.own_postings.pop_first()).is_some())
    }

    /// Returns the segments with this label after the id `after`, in order of their ids. For an own label, other
    /// segments may be among them.
    pub(super) fn find(
        &self,
        name: &str,
        value: &str,
        after: Option<SegmentId>,
    ) -> impl Iterator<Item = SegmentId> {
        let found = if is_own(name) {
            Some((&self.own_postings, number_of(name, value)))
        } else {
            let text = format!("{name}{SEPARATOR}{value}");
            let label = self.labels.get(text.as_str()).filter(|label| label.name() == name);
            label.map(|label| (&self.postings, label.0.number))
        };
        found.into_iter().flat_map(move |(postings, label)| carriers(postings, label, after))
    }
}

fn carriers(
    postings: &BTreeSet<Posting>,
    label: u32,
    after: Option<SegmentId>,
) -> impl Iterator<Item = SegmentId> {
    let at = |id| Posting { label, id: PackedId::new(id) };
    let last = SegmentId { index: LogIndex(u64::MAX), ordinal: u32::MAX };
    let start = after.map_or(Included(at(SegmentId::default())), |id| Excluded(at(id)));
    postings.range((start, Included(at(last)))).map(|posting| posting.id.unpack())
}

impl Posting {
    fn new(label: &LabelRef, id: SegmentId) -> Self {
        Self { label: label.0.number, id: PackedId::new(id) }
    }

    fn of_own(own: &OwnLabels, id: SegmentId) -> impl Iterator<Item = Self> {
        own.iter().map(move |(name, value)| Self { label: number_of(name, value), id: PackedId::new(id) })
    }
}

impl PackedId {
    fn new(id: SegmentId) -> Self {
        let [index_high, index_low] = [id.index.0 >> 32, id.index.0 & u64::from(u32::MAX)]
            .map(|half| u32::try_from(half).expect("half of 64 bits"));
        Self { index_high, index_low, ordinal: id.ordinal }
    }

    /// Returns a number that orders like the id, so that one comparison without a branch suffices.
    fn number(self) -> u128 {
        let index = (u128::from(self.index_high) << 32) | u128::from(self.index_low);
        (index << 32) | u128::from(self.ordinal)
    }

    fn unpack(self) -> SegmentId {
        let index = (u64::from(self.index_high) << 32) | u64::from(self.index_low);
        SegmentId { index: LogIndex(index), ordinal: self.ordinal }
    }
}

impl LabelRef {
    pub(super) fn name(&self) -> &str {
        &self.0.text[..self.name_bytes()]
    }

    pub(super) fn value(&self) -> &str {
        &self.0.text[self.name_bytes() + SEPARATOR.len_utf8()..]
    }

    pub(super) fn pair(&self) -> (&str, &str) {
        (self.name(), self.value())
    }

    fn name_bytes(&self) -> usize {
        usize::try_from(self.0.name_bytes).expect("LABEL_BYTES_MAX fits")
    }
}

impl Borrow<str> for LabelRef {
    fn borrow(&self) -> &str {
        &self.0.text
    }
}

impl PartialEq for LabelRef {
    fn eq(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0) || self.0.text == other.0.text
    }
}

impl Eq for LabelRef {}

impl PartialOrd for LabelRef {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for LabelRef {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.text.cmp(&other.0.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(index: u64, ordinal: u32) -> SegmentId {
        SegmentId { index: LogIndex(index), ordinal }
    }

    #[test]
    fn segments_are_found_by_label_in_order_of_their_ids() {
        let mut index = LabelIndex::default();
        let cpu = index.share("measurement", "cpu");
        let memory = index.share("measurement", "mem");
        let far = u64::from(u32::MAX) + 1;
        for segment in [id(far, 0), id(3, 1), id(3, 0)] {
            index.add(segment, std::slice::from_ref(&cpu), &OwnLabels::default());
        }
        index.add(id(4, 0), &[memory], &OwnLabels::default());
        let found: Vec<_> = index.find("measurement", "cpu", None).collect();
        assert_eq!(found, [id(3, 0), id(3, 1), id(far, 0)]);
        let found: Vec<_> = index.find("measurement", "cpu", Some(id(3, 1))).collect();
        assert_eq!(found, [id(far, 0)]);
        assert_eq!(index.find("measurement", "", None).count(), 0);
        assert_eq!(index.find("measurement\0cpu", "", None).count(), 0);
        assert_eq!(index.find("", "measurement\0cpu", None).count(), 0);
    }

    #[test]
    fn labels_that_nobody_carries_are_forgotten_and_their_numbers_used_again() {
        let mut index = LabelIndex::default();
        for round in 0..1000_u64 {
            let label = index.share("time", &round.to_string());
            assert_eq!((label.name(), label.value()), ("time", round.to_string().as_str()));
            index.add(id(round, 0), std::slice::from_ref(&label), &OwnLabels::default());
            index.remove(id(round, 0), &[label], &OwnLabels::default());
        }
        assert_eq!((index.labels.len(), index.postings.len(), index.free.len()), (0, 0, 1));
    }
}
