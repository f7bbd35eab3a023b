//! Writes snapshots while commands are applied. Freezing a view is cheap, and each part takes little time.
//!
//! Entries never change, and their ids grow with the log. The view at index F therefore consists of two sets:
//! - entries of the current state with ids up to F,
//! - entries with ids up to F that were removed since.
//!
//! Only the removed entries need extra memory: one pointer each, for as long as the writer exists. Two replicas write
//! the same bytes for the same index, whatever they apply meanwhile.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::ops::Bound::{Excluded, Unbounded};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use rkyv::api::high::to_bytes_in;
use rkyv::rancor;
use rkyv::util::AlignedVec;

use super::attempts::AttemptRecord;
use super::dates::{ClockRecord, JumpsRecord};
use super::entry::Entry;
use super::fence::{Fence, FenceRecord};
use super::format::{
    DATED_ENTRIES_VERSION, DatedEntries, EntryRecord, HEAD_VERSION_WITH_CHANGE, HEAD_VERSION_WITH_CLOCK,
    HEAD_VERSION_WITH_FENCE, HEAD_VERSION_WITH_FLOOR, HEAD_VERSION_WITH_GROWING, HEAD_VERSION_WITH_PAST,
    HEAD_VERSION_WITH_RECEIPTS, Head, HeadWithChange, HeadWithClock, HeadWithFence, HeadWithFloor,
    HeadWithGrowing, HeadWithPast, HeadWithReceipts, LabelRecord, PAST_VERSION, Part, SNAPSHOT_VERSION,
    SessionRecord,
};
use super::growing::GrowingRecord;
use super::keys::ByPath;
use super::past_record::{FrozenPast, KeptRecord, PastPart};
use super::receipt::Receipt;
use super::session::Sessions;
use super::state::State;
use crate::base::ids::{LogIndex, SessionId};
use crate::base::limits::{SNAPSHOT_ARCHIVE_BYTES_MAX, SNAPSHOT_SLICE_BYTES};
use crate::base::wire::archive::{
    ARCHIVE_ALIGNMENT, ARCHIVE_HEADER_BYTES, ArchiveHeader, ArchiveKind, archive_buffer, seal_archive,
};

/// Entries of a frozen view that were removed from the state since.
#[derive(Debug, Default)]
struct Gone {
    live: BTreeMap<Arc<str>, Rc<Entry>>,
    versions: BTreeMap<Arc<str>, Rc<Entry>>,
}

/// Frozen views of a state, one per writer.
#[derive(Debug, Default)]
pub(super) struct Watches(Vec<Watch>);

#[derive(Debug)]
struct Watch {
    index: LogIndex,
    gone: Weak<RefCell<Gone>>,
}

impl Watches {
    /// Stores a removed entry for each view that contains it, and drops the views of writers that no longer exist.
    pub(super) fn went(&mut self, entry: &Rc<Entry>) {
        self.0.retain(|watch| {
            let Some(gone) = watch.gone.upgrade() else { return false };
            if entry.id.index <= watch.index {
                let Gone { live, versions } = &mut *gone.borrow_mut();
                let gone = if entry.kept().is_some() { versions } else { live };
                let other = gone.insert(entry.shared_path(), Rc::clone(entry));
                assert!(other.is_none(), "two segments stood at {} at index {}", entry.path(), watch.index);
            }
            true
        });
    }
}

/// Writer of the snapshot of one state at one index. The state may change meanwhile.
#[derive(Debug)]
pub struct SnapshotWriter {
    index: LogIndex,
    last_change: Option<LogIndex>,
    fence: Option<(Fence, LogIndex)>,
    entries: u64,
    bytes_total: u64,
    sessions: Sessions,
    receipts: Vec<Receipt>,
    growing: Option<GrowingRecord>,
    floor: Option<LogIndex>,
    attempts: Vec<AttemptRecord>,
    clock: Option<ClockRecord>,
    jumps: JumpsRecord,
    past: FrozenPast,
    has_versions: bool,
    gone: Rc<RefCell<Gone>>,
    step: Step,
    ordinal: u32,
    slice_bytes: usize,
}

/// First record of the next part.
#[derive(Debug)]
enum Step {
    Head,
    Sessions { after: Option<SessionId> },
    Entries { after: Option<Arc<str>> },
    Horizons,
    Versions { after: Option<Arc<str>> },
    Done,
}

/// Content of one archive, before its version is chosen.
enum Payload {
    Plain(Part),
    Entries(DatedEntries),
    Past(PastPart),
}

/// Error: the state that the snapshot was begun on was replaced. Begin another snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the state that the snapshot was begun on was replaced; begin another")]
pub struct Replaced;

impl State {
    /// Begins a snapshot of the current state.
    pub fn freeze(&mut self) -> SnapshotWriter {
        let gone = Rc::new(RefCell::default());
        self.watches.0.retain(|watch| watch.gone.strong_count() > 0);
        self.watches.0.push(Watch { index: self.applied, gone: Rc::downgrade(&gone) });
        SnapshotWriter {
            index: self.applied,
            last_change: self.last_change,
            fence: (self.fenced_at > LogIndex(0)).then_some((self.fence, self.fenced_at)),
            entries: self.len() as u64,
            bytes_total: self.bytes_total,
            sessions: self.sessions.clone(),
            receipts: self.receipts.records(),
            growing: self.growing.record(),
            floor: self.floor,
            attempts: self.attempts.records(),
            clock: self.clock.as_ref().map(ClockRecord::new),
            jumps: self.clock.as_ref().map(JumpsRecord::new).unwrap_or_default(),
            past: self.past.freeze(),
            has_versions: !self.past.versions.is_empty(),
            gone,
            step: Step::Head,
            ordinal: 0,
            slice_bytes: SNAPSHOT_SLICE_BYTES,
        }
    }
}

impl SnapshotWriter {
    /// Changes the size of the parts from `SNAPSHOT_SLICE_BYTES`, so that tests get many parts from few entries.
    #[cfg(test)]
    pub(super) fn with_slices(mut self, slice_bytes: usize) -> Self {
        self.slice_bytes = slice_bytes;
        self
    }

    /// Log index of the snapshot.
    #[must_use]
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// Returns the next part, to be appended to those before it. Returns `None` after the last one. A part has about
    /// `SNAPSHOT_SLICE_BYTES`, so that each call is short.
    ///
    /// # Errors
    /// `state` is not the one that was frozen.
    pub fn next_part(&mut self, state: &State) -> Result<Option<AlignedVec<ARCHIVE_ALIGNMENT>>, Replaced> {
        let ours = Rc::downgrade(&self.gone);
        if !state.watches.0.iter().any(|watch| watch.gone.ptr_eq(&ours)) {
            return Err(Replaced);
        }
        let part = match std::mem::replace(&mut self.step, Step::Done) {
            Step::Head => {
                self.step = Step::Sessions { after: None };
                Payload::Plain(self.head())
            }
            Step::Sessions { after } => match self.sessions_part(after) {
                Some(part) => Payload::Plain(part),
                None => self.entries_part(state, None),
            },
            Step::Entries { after } => self.entries_part(state, after),
            Step::Horizons => {
                let part = self.past.next_horizons();
                self.step = self.step_after_entries();
                Payload::Past(part)
            }
            Step::Versions { after } => self.versions_part(state, after),
            Step::Done => return Ok(None),
        };
        Ok(Some(self.seal(part)))
    }

    fn head(&self) -> Part {
        Part::Head(Head {
            entries: self.entries,
            bytes_total: self.bytes_total,
            sessions: u32::try_from(self.sessions.len()).expect("SESSIONS_MAX fits"),
            retired: self.sessions.retired().collect(),
        })
    }

    fn sessions_part(&mut self, after: Option<SessionId>) -> Option<Part> {
        let mut budget = Budget::new(self.slice_bytes);
        let walk = self.sessions.after(after).map(|(id, session)| SessionRecord::new(id, session));
        let records: Vec<_> = walk.take_while(|record| budget.takes(record.bytes())).collect();
        let after = records.last()?.session;
        self.step = Step::Sessions { after: Some(after) };
        Some(Part::Sessions(records))
    }

    fn entries_part(&mut self, state: &State, after: Option<Arc<str>>) -> Payload {
        let (part, _, next) = self.slice(&state.by_path, &self.gone.borrow().live, after);
        self.step = if next.is_some() { Step::Entries { after: next } } else { self.step_after_entries() };
        Payload::Entries(part)
    }

    fn versions_part(&mut self, state: &State, after: Option<Arc<str>>) -> Payload {
        let (part, kept, next) = self.slice(&state.past.versions, &self.gone.borrow().versions, after);
        self.step = if next.is_some() { Step::Versions { after: next } } else { Step::Done };
        Payload::Past(PastPart::Versions(part, kept))
    }

    fn step_after_entries(&self) -> Step {
        match (self.past.has_horizons(), self.has_versions) {
            (true, _) => Step::Horizons,
            (false, true) => Step::Versions { after: None },
            (false, false) => Step::Done,
        }
    }

    /// Returns the next entries of the view, what the versions among them keep, and the last path if more follow.
    fn slice(
        &self,
        here: &BTreeSet<ByPath>,
        gone: &BTreeMap<Arc<str>, Rc<Entry>>,
        after: Option<Arc<str>>,
    ) -> (DatedEntries, Vec<KeptRecord>, Option<Arc<str>>) {
        let range = (after.as_deref().map_or(Unbounded, Excluded), Unbounded);
        let here = here.range::<str, _>(range).map(|ByPath(entry)| entry);
        let gone = gone.range::<str, _>(range).map(|(_, entry)| entry);
        let mut view = View {
            here: here.filter(|entry| entry.id.index <= self.index).peekable(),
            gone: gone.peekable(),
        };
        let mut budget = Budget::new(self.slice_bytes);
        let mut labels = LabelTable::default();
        let mut entries = Vec::<EntryRecord>::new();
        let mut times = Vec::new();
        let mut kept = Vec::new();
        while let Some(entry) = view.peek().filter(|entry| budget.takes(EntryRecord::bytes(entry))) {
            let places = entry.labels().map(|label| labels.place(label)).collect();
            entries.push(EntryRecord::new(entry, places));
            times.push(entry.dated_at);
            kept.extend(entry.kept().map(KeptRecord::new));
            view.pass();
        }
        let next = view.peek().and(entries.last()).map(|last| Arc::clone(&last.path));
        (DatedEntries { labels: labels.records, entries, times }, kept, next)
    }

    /// Returns the first version of a head that has all of the state, and the head's bytes in that version.
    fn encode_later_head(
        &mut self,
        rest: HeadWithReceipts,
        buffer: AlignedVec<ARCHIVE_ALIGNMENT>,
    ) -> (u16, Result<AlignedVec<ARCHIVE_ALIGNMENT>, rancor::Error>) {
        let attempts = std::mem::take(&mut self.attempts);
        match (self.clock.take(), self.floor, self.growing.take()) {
            (Some(clock), floor, growing) => {
                let head = HeadWithClock { rest, growing, floor, attempts, clock };
                match self.past.head.take() {
                    Some(past) => {
                        let head = HeadWithPast { rest: head, past, jumps: std::mem::take(&mut self.jumps) };
                        (HEAD_VERSION_WITH_PAST, to_bytes_in(&head, buffer))
                    }
                    None => (HEAD_VERSION_WITH_CLOCK, to_bytes_in(&head, buffer)),
                }
            }
            (None, Some(floor), growing) => {
                let head = HeadWithFloor { rest, growing, floor, attempts };
                (HEAD_VERSION_WITH_FLOOR, to_bytes_in(&head, buffer))
            }
            (None, None, Some(growing)) => {
                (HEAD_VERSION_WITH_GROWING, to_bytes_in(&HeadWithGrowing { rest, growing }, buffer))
            }
            (None, None, None) => (HEAD_VERSION_WITH_RECEIPTS, to_bytes_in(&rest, buffer)),
        }
    }

    fn seal(&mut self, part: Payload) -> AlignedVec<ARCHIVE_ALIGNMENT> {
        let buffer = archive_buffer(SNAPSHOT_SLICE_BYTES);
        let (version, bytes) = match (part, self.last_change, self.fence) {
            (Payload::Past(part), ..) => (PAST_VERSION, to_bytes_in::<_, rancor::Error>(&part, buffer)),
            (Payload::Entries(part), ..) if part.times.iter().any(|time| time.0 > 0) => {
                (DATED_ENTRIES_VERSION, to_bytes_in::<_, rancor::Error>(&part, buffer))
            }
            (Payload::Entries(DatedEntries { labels, entries, .. }), ..) => (
                SNAPSHOT_VERSION,
                to_bytes_in::<_, rancor::Error>(&Part::Entries { labels, entries }, buffer),
            ),
            (Payload::Plain(Part::Head(head)), last_change, fence)
                if !self.receipts.is_empty()
                    || self.growing.is_some()
                    || self.floor.is_some()
                    || self.clock.is_some() =>
            {
                let fence = fence.map(|(fence, at)| FenceRecord { fence, at });
                let head = HeadWithReceipts {
                    head,
                    last_change,
                    fence,
                    receipts: std::mem::take(&mut self.receipts),
                };
                self.encode_later_head(head, buffer)
            }
            (Payload::Plain(Part::Head(head)), last_change, Some((fence, at))) => {
                let head = HeadWithFence { head, last_change, fence: FenceRecord { fence, at } };
                (HEAD_VERSION_WITH_FENCE, to_bytes_in::<_, rancor::Error>(&head, buffer))
            }
            (Payload::Plain(Part::Head(head)), Some(last_change), None) => {
                let head = HeadWithChange { head, last_change };
                (HEAD_VERSION_WITH_CHANGE, to_bytes_in::<_, rancor::Error>(&head, buffer))
            }
            (Payload::Plain(part), _, _) => {
                (SNAPSHOT_VERSION, to_bytes_in::<_, rancor::Error>(&part, buffer))
            }
        };
        let mut bytes = bytes.expect("serialising plain values into memory has no way to fail");
        let payload_bytes = bytes.len() - ARCHIVE_HEADER_BYTES;
        assert!(payload_bytes <= SNAPSHOT_ARCHIVE_BYTES_MAX, "a part has {payload_bytes} bytes");
        let last = matches!(self.step, Step::Done);
        let header = ArchiveHeader {
            kind: ArchiveKind::Manifest,
            version,
            ordinal: self.ordinal,
            index: self.index.0,
            last,
        };
        seal_archive(&mut bytes, &header);
        self.ordinal += 1;
        bytes
    }
}

/// Iterator over the entries of a view, in order of their paths. No path is in both sets. If a path's old entry was
/// removed and the path has a new one, the new entry is not part of the view.
struct View<'a, A: Iterator<Item = &'a Rc<Entry>>, B: Iterator<Item = &'a Rc<Entry>>> {
    here: Peekable<A>,
    gone: Peekable<B>,
}

impl<'a, A: Iterator<Item = &'a Rc<Entry>>, B: Iterator<Item = &'a Rc<Entry>>> View<'a, A, B> {
    fn peek(&mut self) -> Option<&'a Rc<Entry>> {
        if self.gone_is_next() { self.gone.peek().copied() } else { self.here.peek().copied() }
    }

    fn pass(&mut self) {
        if self.gone_is_next() {
            self.gone.next()
        } else {
            self.here.next()
        };
    }

    fn gone_is_next(&mut self) -> bool {
        match (self.here.peek(), self.gone.peek()) {
            (Some(here), Some(gone)) => gone.path < here.path,
            (None, Some(_)) => true,
            (_, None) => false,
        }
    }
}

/// Distinct labels of one part, in order of their first use.
#[derive(Default)]
struct LabelTable<'a> {
    places: BTreeMap<(&'a str, &'a str), u32>,
    records: Vec<LabelRecord>,
}

impl<'a> LabelTable<'a> {
    fn place(&mut self, label: (&'a str, &'a str)) -> u32 {
        let (name, value) = label;
        let next = u32::try_from(self.records.len()).expect("a part has fewer labels");
        *self.places.entry(label).or_insert_with(|| {
            self.records.push(LabelRecord::new(name, value));
            next
        })
    }
}

/// Number of bytes that a part may still take. The first record always fits.
struct Budget {
    left: usize,
    fresh: bool,
}

impl Budget {
    fn new(left: usize) -> Self {
        Self { left, fresh: true }
    }

    fn takes(&mut self, bytes: usize) -> bool {
        let fits = self.fresh || bytes <= self.left;
        self.fresh = false;
        self.left = self.left.saturating_sub(bytes);
        fits
    }
}
