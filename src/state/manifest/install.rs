//! Installs snapshots: makes a new state of the parts of a snapshot, or returns an error and no state.
//!
//! The parts come from a disk or a peer. The installer therefore checks again every rule that `apply` keeps: checksums,
//! order, counts, paths and sessions. The caller may pass the parts one by one, with other work in between. The state
//! exists only after the last part.

use std::collections::BTreeSet;
use std::rc::Rc;

use rkyv::api::high::HighValidator;
use rkyv::bytecheck::CheckBytes;
use rkyv::rancor;
use rkyv::util::AlignedVec;

use super::attempts::{ArchivedAttemptRecord, Attempts};
use super::command::Tier;
use super::entry::{Entry, Extras};
use super::fence::Fence;
use super::format::{
    ArchivedDatedEntries, ArchivedHeadWithChange, ArchivedHeadWithClock, ArchivedHeadWithFence,
    ArchivedHeadWithFloor, ArchivedHeadWithGrowing, ArchivedHeadWithPast, ArchivedHeadWithReceipts,
    DATED_ENTRIES_VERSION, HEAD_VERSION_WITH_CHANGE, HEAD_VERSION_WITH_CLOCK, HEAD_VERSION_WITH_FENCE,
    HEAD_VERSION_WITH_FLOOR, HEAD_VERSION_WITH_GROWING, HEAD_VERSION_WITH_PAST, HEAD_VERSION_WITH_RECEIPTS,
    PAST_VERSION, SNAPSHOT_VERSION, SessionRecord,
};
use super::format::{
    ArchivedEntryRecord, ArchivedHead, ArchivedLabelRecord, ArchivedPart, ArchivedSessionRecord,
};
use super::growing::{ArchivedGrowingRecord, Growing};
use super::keys::{ById, ByPath};
use super::labels::{Carriers, LabelIndex, LabelRef};
use super::own_labels::{OwnLabels, is_own};
use super::past::Past;
use super::past_record::{ArchivedKeptRecord, ArchivedPastPart};
use super::path::{PathError, SafePath};
use super::receipt::Receipts;
use super::session::{Session, Sessions};
use super::state::State;
use super::sum::ManifestSum;
use super::validate::label_is_valid;
use crate::base::buckets::LogClock;
use crate::base::heap::grow_ahead;
use crate::base::ids::{LogIndex, SegmentId, UnixNanos};
use crate::base::limits::{
    ENTRIES_MAX, LABELS_MAX, SEGMENT_BYTES_MAX, SESSIONS_MAX, SNAPSHOT_ARCHIVE_BYTES_MAX,
};
use crate::base::wire::aligned;
use crate::base::wire::archive::{ArchiveError, ArchiveHeader, ArchiveKind, open_archive};

/// Reason why a snapshot is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A part is not a complete archive of a manifest snapshot.
    #[error(transparent)]
    Archive(ArchiveError),
    /// A part's archive is complete, but its payload is not of this format.
    #[error("part {part} of the snapshot is not of its format: {why}")]
    Payload {
        /// Position of the part.
        part: u32,
        /// Error of the payload's validation.
        why: String,
    },
    /// A part is missing, repeated, of another snapshot, or of a kind that is not allowed at this position.
    #[error("part {expected} of the snapshot was due; part {found}, or one of another snapshot, came")]
    Sequence {
        /// Position of the expected part.
        expected: u32,
        /// Position that the part's header names.
        found: u32,
    },
    /// The parts ended before the last one.
    #[error("the snapshot ends after {parts} parts, before its last")]
    Incomplete {
        /// Number of parts received.
        parts: u32,
    },
    /// A path is not safe.
    #[error("entry {entry} of the snapshot: {error}")]
    Path {
        /// Position of the entry in the whole snapshot, from 0.
        entry: u64,
        /// Rule that the path breaks.
        #[source]
        error: PathError,
    },
    /// An entry breaks a rule of the manifest.
    #[error("entry {entry} of the snapshot breaks a rule: {rule}")]
    Entry {
        /// Position of the entry in the whole snapshot, from 0.
        entry: u64,
        /// Rule that the entry breaks.
        rule: &'static str,
    },
    /// A session breaks a rule.
    #[error("session {session} of the snapshot breaks a rule")]
    Session {
        /// Position of the session, from 0.
        session: u32,
    },
    /// The totals in the head differ from those of the parts.
    #[error("the snapshot declares {declared} {of}, but has or may have {found}")]
    Totals {
        /// Quantity that differs.
        of: &'static str,
        /// Total that the head declares.
        declared: u64,
        /// Total that the parts have, or the limit that the declared total exceeds.
        found: u64,
    },
}

/// State under construction. An error consumes the installer, so that a partial state is never used.
#[derive(Debug)]
pub struct Installer {
    parts: u32,
    phase: Phase,
    index: LogIndex,
    last_change: Option<LogIndex>,
    fence: (Fence, LogIndex),
    declared: Totals,
    found: Totals,
    sessions: Sessions,
    receipts: Receipts,
    attempts: Attempts,
    floor: Option<LogIndex>,
    clock: Option<LogClock>,
    growing: Growing,
    labels: LabelIndex,
    carriers: Carriers,
    /// Entries in order of their paths.
    entries: Vec<Rc<Entry>>,
    /// Versions in order of their paths, and the rest of the past.
    versions: Vec<Rc<Entry>>,
    past: Past,
    /// Ids of the entries and of the versions.
    of_ids: Vec<(SegmentId, Rc<Entry>)>,
    scratch: AlignedVec<16>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Phase {
    Head,
    Sessions,
    Entries,
    Past,
    Done,
}

#[derive(Clone, Copy, Debug)]
enum PartKind {
    Head,
    Sessions,
    Entries,
    Past,
}

/// Label in the table of a part. It has a shared form unless its carriers store it themselves.
struct PartLabel<'a> {
    pair: (&'a str, &'a str),
    shared: Option<LabelRef>,
}

impl PartKind {
    fn of(part: &ArchivedPart) -> Self {
        match part {
            ArchivedPart::Head(_) => Self::Head,
            ArchivedPart::Sessions(_) => Self::Sessions,
            ArchivedPart::Entries { .. } => Self::Entries,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    entries: u64,
    bytes: u64,
    sessions: u64,
}

impl State {
    /// Returns the state that a complete snapshot holds.
    ///
    /// # Errors
    /// The snapshot is damaged, incomplete or breaks a rule. The first violation is returned.
    pub fn install<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Result<Self, SnapshotError> {
        parts.into_iter().try_fold(Installer::new(), Installer::push)?.finish()
    }
}

impl Default for Installer {
    fn default() -> Self {
        Self::new()
    }
}

impl Installer {
    /// Returns an installer without any part.
    #[must_use]
    pub fn new() -> Self {
        Self {
            parts: 0,
            phase: Phase::Head,
            index: LogIndex(0),
            last_change: None,
            fence: Default::default(),
            declared: Totals::default(),
            found: Totals::default(),
            sessions: Sessions::default(),
            receipts: Receipts::default(),
            attempts: Attempts::default(),
            floor: None,
            clock: None,
            growing: Growing::default(),
            labels: LabelIndex::default(),
            carriers: Carriers::default(),
            entries: Vec::new(),
            versions: Vec::new(),
            past: Past::default(),
            of_ids: Vec::new(),
            scratch: AlignedVec::new(),
        }
    }

    /// Adds the next part.
    ///
    /// # Errors
    /// The part is damaged, is not the next one, or breaks a rule.
    pub fn push(mut self, part: &[u8]) -> Result<Self, SnapshotError> {
        let open = |version| open_archive(part, ArchiveKind::Manifest, version, SNAPSHOT_ARCHIVE_BYTES_MAX);
        let mut scratch = std::mem::take(&mut self.scratch);
        let (header, payload) = match open(SNAPSHOT_VERSION) {
            Err(ArchiveError::Version { found: found @ HEAD_VERSION_WITH_CHANGE..=PAST_VERSION, .. }) => {
                open(found)
            }
            opened => opened,
        }
        .map_err(SnapshotError::Archive)?;
        let payload = aligned(payload, &mut scratch);
        match header.version {
            SNAPSHOT_VERSION => self.take_part(&header, access(&header, payload)?)?,
            DATED_ENTRIES_VERSION => self.take_dated_entries(&header, access(&header, payload)?)?,
            PAST_VERSION => self.take_past(&header, access(&header, payload)?)?,
            _ => self.take_later_head(&header, payload)?,
        }
        self.parts += 1;
        if header.last {
            self.phase = Phase::Done;
        }
        self.scratch = scratch;
        Ok(self)
    }

    /// Returns the state after the last part was added.
    ///
    /// # Errors
    /// Parts are missing, or the totals differ from those that the head declares.
    pub fn finish(self) -> Result<State, SnapshotError> {
        if self.phase != Phase::Done {
            return Err(SnapshotError::Incomplete { parts: self.parts });
        }
        let check = |of, declared, found| {
            if declared == found { Ok(()) } else { Err(SnapshotError::Totals { of, declared, found }) }
        };
        check("entries", self.declared.entries, self.found.entries)?;
        check("bytes", self.declared.bytes, self.found.bytes)?;
        check("sessions", self.declared.sessions, self.found.sessions)?;
        let mut of_ids = self.of_ids;
        of_ids.sort_unstable_by_key(|(id, _)| id.number());
        let by_id: BTreeSet<_> = of_ids.into_iter().map(|(_, entry)| ById(entry)).collect();
        check("distinct segment ids", self.found.entries, by_id.len() as u64)?;
        let by_path = self.entries.into_iter().map(ByPath).collect();
        let mut past = self.past;
        past.versions = self.versions.into_iter().map(ByPath).collect();
        let mut state = State {
            applied: self.index,
            last_change: self.last_change,
            fence: self.fence.0,
            fenced_at: self.fence.1,
            by_path,
            by_id,
            labels: self.labels.restore(self.carriers),
            bytes_total: self.found.bytes,
            sessions: self.sessions,
            receipts: self.receipts,
            attempts: self.attempts,
            clock: self.clock,
            past,
            growing: self.growing,
            sum: ManifestSum::without_entries_to(self.index),
            ..State::default()
        };
        if let Some(floor) = self.floor {
            state.raise_floor(floor);
        }
        Ok(state)
    }

    fn check_sequence(&self, header: &ArchiveHeader, part: PartKind) -> Result<(), SnapshotError> {
        let fits = match part {
            PartKind::Head => self.phase == Phase::Head && !header.last,
            PartKind::Sessions => self.phase == Phase::Sessions && !header.last,
            PartKind::Entries => matches!(self.phase, Phase::Sessions | Phase::Entries),
            PartKind::Past => matches!(self.phase, Phase::Entries | Phase::Past),
        };
        let same = self.phase == Phase::Head || header.index == self.index.0;
        if fits && same && header.ordinal == self.parts {
            return Ok(());
        }
        Err(SnapshotError::Sequence { expected: self.parts, found: header.ordinal })
    }

    fn take_part(&mut self, header: &ArchiveHeader, part: &ArchivedPart) -> Result<(), SnapshotError> {
        self.check_sequence(header, PartKind::of(part))?;
        match part {
            ArchivedPart::Head(head) => self.take_head(header, head),
            ArchivedPart::Sessions(records) => self.take_sessions(records),
            ArchivedPart::Entries { labels, entries } => self.take_entries(labels, entries, &[]),
        }
    }

    fn take_dated_entries(
        &mut self,
        header: &ArchiveHeader,
        part: &ArchivedDatedEntries,
    ) -> Result<(), SnapshotError> {
        self.check_sequence(header, PartKind::Entries)?;
        if part.times.len() != part.entries.len() {
            return Err(SnapshotError::Entry { entry: self.found.entries, rule: "each entry has one time" });
        }
        self.take_entries(&part.labels, &part.entries, &part.times)
    }

    fn take_past(&mut self, header: &ArchiveHeader, part: &ArchivedPastPart) -> Result<(), SnapshotError> {
        self.check_sequence(header, PartKind::Past)?;
        self.phase = Phase::Past;
        match part {
            ArchivedPastPart::Horizons(horizons) => {
                let is_valid =
                    horizons.iter().all(|one| self.past.restore_horizon(&one.0, &one.1, self.index));
                let why = "its horizons break a rule".to_owned();
                is_valid.then_some(()).ok_or(SnapshotError::Payload { part: header.ordinal, why })
            }
            ArchivedPastPart::Versions(part, kept) => self.take_versions(part, kept),
        }
    }

    fn take_versions(
        &mut self,
        part: &ArchivedDatedEntries,
        kept: &[ArchivedKeptRecord],
    ) -> Result<(), SnapshotError> {
        let ArchivedDatedEntries { labels, entries, times } = part;
        if times.len() != entries.len() || kept.len() != entries.len() {
            let rule = "each version has one time and one key";
            return Err(SnapshotError::Entry { entry: self.found.entries, rule });
        }
        let table =
            self.read_labels(labels, entries.len(), |_, name, value| LabelRef::unindexed(name, value))?;
        let mut carried = vec![false; table.len()];
        for ((record, time), kept) in entries.iter().zip(times.iter()).zip(kept) {
            let entry = self.read_entry(record, &table, &mut carried)?;
            let kept = kept.native();
            let is_valid = entry.is_object()
                && self.past.may_have(entry.id)
                && SafePath::parse(&kept.key).is_ok()
                && kept.fits(entry.id, &entry.path)
                && self.versions.last().is_none_or(|last| last.path < entry.path);
            if !is_valid {
                let rule = "versions ascend, and each has the path of its bucket and its id";
                return Err(SnapshotError::Entry { entry: self.found.entries, rule });
            }
            let extras = Extras::of_version(entry.flat(), entry.label_refs().into(), kept);
            let version = self.count(Entry { dated_at: time.native(), extras, ..entry });
            self.past.version_bytes += version.bytes;
            self.versions.push(version);
        }
        Ok(())
    }

    /// Takes a head of one of the versions after the first.
    fn take_later_head(&mut self, header: &ArchiveHeader, payload: &[u8]) -> Result<(), SnapshotError> {
        let (head, last_change, fence, receipts) = match header.version {
            HEAD_VERSION_WITH_CHANGE => {
                let later = access::<ArchivedHeadWithChange>(header, payload)?;
                (&later.head, Some(&later.last_change), None, &[][..])
            }
            HEAD_VERSION_WITH_FENCE => {
                let later = access::<ArchivedHeadWithFence>(header, payload)?;
                (&later.head, later.last_change.as_ref(), Some(&later.fence), &[][..])
            }
            HEAD_VERSION_WITH_RECEIPTS => {
                let later = access::<ArchivedHeadWithReceipts>(header, payload)?;
                (&later.head, later.last_change.as_ref(), later.fence.as_ref(), &later.receipts[..])
            }
            HEAD_VERSION_WITH_GROWING => {
                let ArchivedHeadWithGrowing { rest, growing } = access(header, payload)?;
                self.take_growing(header, growing)?;
                (&rest.head, rest.last_change.as_ref(), rest.fence.as_ref(), &rest.receipts[..])
            }
            HEAD_VERSION_WITH_FLOOR => {
                let ArchivedHeadWithFloor { rest, growing, floor, attempts } = access(header, payload)?;
                self.take_streams(header, growing.as_ref(), Some(floor.native()), attempts)?;
                (&rest.head, rest.last_change.as_ref(), rest.fence.as_ref(), &rest.receipts[..])
            }
            version => {
                let mut known_jumps = Some(Vec::new());
                let ArchivedHeadWithClock { rest, growing, floor, attempts, clock } =
                    if version == HEAD_VERSION_WITH_CLOCK {
                        access(header, payload)?
                    } else {
                        debug_assert_eq!(version, HEAD_VERSION_WITH_PAST);
                        let ArchivedHeadWithPast { rest, past, jumps } = access(header, payload)?;
                        known_jumps = jumps.restore(LogIndex(header.index));
                        let why = "the past of its buckets breaks a rule".to_owned();
                        let past = past.restore(LogIndex(header.index));
                        self.past = past.ok_or(SnapshotError::Payload { part: header.ordinal, why })?;
                        rest
                    };
                self.take_streams(header, growing.as_ref(), floor.as_ref().map(|at| at.native()), attempts)?;
                let why = "the time of its log breaks a rule".to_owned();
                let clock = clock.restore(LogIndex(header.index)).zip(known_jumps);
                let clock = clock.map(|(clock, jumps)| LogClock { jumps, ..clock });
                self.clock = Some(clock.ok_or(SnapshotError::Payload { part: header.ordinal, why })?);
                (&rest.head, rest.last_change.as_ref(), rest.fence.as_ref(), &rest.receipts[..])
            }
        };
        self.check_sequence(header, PartKind::Head)?;
        self.take_head(header, head)?;
        self.last_change = last_change.map(|at| at.native());
        self.fence = fence.map(|fence| fence.native()).unwrap_or_default();
        bounded("the last change", self.last_change.unwrap_or_default().0, header.index)?;
        bounded("the last fence", self.fence.1.0, header.index)?;
        let why = || "its receipts are too many, repeated or out of order".to_owned();
        let receipts = Receipts::restore(receipts, self.index);
        self.receipts =
            receipts.ok_or_else(|| SnapshotError::Payload { part: header.ordinal, why: why() })?;
        Ok(())
    }

    /// Takes the parts that the heads have from level 16 on.
    fn take_streams(
        &mut self,
        header: &ArchiveHeader,
        growing: Option<&ArchivedGrowingRecord>,
        floor: Option<LogIndex>,
        attempts: &[ArchivedAttemptRecord],
    ) -> Result<(), SnapshotError> {
        if let Some(growing) = growing {
            self.take_growing(header, growing)?;
        }
        bounded("the floor", floor.unwrap_or_default().0, header.index)?;
        self.floor = floor;
        let why = "its attempts break a rule".to_owned();
        let attempts = Attempts::restore(attempts, LogIndex(header.index));
        self.attempts = attempts.ok_or(SnapshotError::Payload { part: header.ordinal, why })?;
        Ok(())
    }

    fn take_growing(
        &mut self,
        header: &ArchiveHeader,
        record: &ArchivedGrowingRecord,
    ) -> Result<(), SnapshotError> {
        let why = "its growing files break a rule".to_owned();
        let growing = Growing::restore(record, LogIndex(header.index));
        self.growing = growing.ok_or(SnapshotError::Payload { part: header.ordinal, why })?;
        Ok(())
    }

    fn take_head(&mut self, header: &ArchiveHeader, head: &ArchivedHead) -> Result<(), SnapshotError> {
        self.index = LogIndex(header.index);
        self.phase = Phase::Sessions;
        self.declared = Totals {
            entries: head.entries.to_native(),
            bytes: head.bytes_total.to_native(),
            sessions: u64::from(head.sessions.to_native()),
        };
        bounded("entries", self.declared.entries, ENTRIES_MAX as u64)?;
        bounded("sessions", self.declared.sessions, SESSIONS_MAX as u64)?;
        for (place, retired) in (0..).zip(head.retired.iter()) {
            let id = retired.0.native();
            let index = retired.1.native();
            if index > self.index || !self.sessions.restore_retired(id, index) {
                return Err(SnapshotError::Session { session: place });
            }
        }
        Ok(())
    }

    fn take_sessions(&mut self, records: &[ArchivedSessionRecord]) -> Result<(), SnapshotError> {
        for record in records {
            let place = u32::try_from(self.found.sessions).expect("SESSIONS_MAX fits");
            let error = SnapshotError::Session { session: place };
            let record: SessionRecord =
                rkyv::deserialize::<_, rancor::Error>(record).map_err(|_| error.clone())?;
            let ascending = record.outcomes.windows(2).all(|pair| pair[0].0 < pair[1].0);
            let session = Session {
                opened: record.opened,
                used: record.used,
                low_water: record.low_water,
                outcomes: record.outcomes.into_iter().collect(),
            };
            if !ascending || session.used > self.index || !self.sessions.restore(record.session, session) {
                return Err(error);
            }
            self.found.sessions += 1;
        }
        Ok(())
    }

    fn take_entries(
        &mut self,
        labels: &[ArchivedLabelRecord],
        records: &[ArchivedEntryRecord],
        times: &[rkyv::Archived<UnixNanos>],
    ) -> Result<(), SnapshotError> {
        self.phase = Phase::Entries;
        let place = self.found.entries;
        let table = self.read_labels(labels, records.len(), LabelIndex::share)?;
        let mut carried = vec![false; table.len()];
        for (at, record) in records.iter().enumerate() {
            let mut entry = self.read_entry(record, &table, &mut carried)?;
            if !self.follows(entry.path()) {
                let rule = "paths ascend, and no file is a directory";
                return Err(SnapshotError::Entry { entry: self.found.entries, rule });
            }
            entry.dated_at = times.get(at).map_or(entry.dated_at, |time| time.native());
            self.carriers.note(entry.id, entry.label_refs(), &entry.own_labels);
            let entry = self.count(entry);
            self.entries.push(entry);
        }
        if carried.contains(&false) {
            return Err(SnapshotError::Entry { entry: place, rule: "every label of a part is carried" });
        }
        Ok(())
    }

    /// Adds an entry to the totals and to the ids.
    fn count(&mut self, entry: Entry) -> Rc<Entry> {
        self.found.bytes += entry.bytes; // ENTRIES_MAX * SEGMENT_BYTES_MAX fits
        self.found.entries += 1;
        let entry = Rc::new(entry);
        self.of_ids.push((entry.id, Rc::clone(&entry)));
        grow_ahead(self.of_ids.len());
        entry
    }

    /// Returns the table of a part with so many entries. `share` makes the shared form of a label.
    fn read_labels<'a>(
        &mut self,
        labels: &'a [ArchivedLabelRecord],
        entries: usize,
        share: fn(&mut LabelIndex, &str, &str) -> LabelRef,
    ) -> Result<Vec<PartLabel<'a>>, SnapshotError> {
        let broken = |rule| SnapshotError::Entry { entry: self.found.entries, rule };
        if labels.iter().any(|label| !label_is_valid(&label.name, &label.value)) {
            return Err(broken("labels are short and free of control characters"));
        }
        if labels.len() > entries * LABELS_MAX {
            return Err(broken("a part has no more labels than its entries carry"));
        }
        let table = labels.iter().map(|label| {
            let shared = (!is_own(&label.name)).then(|| share(&mut self.labels, &label.name, &label.value));
            PartLabel { pair: (&label.name, &label.value), shared }
        });
        Ok(table.collect())
    }

    fn read_entry(
        &self,
        record: &ArchivedEntryRecord,
        table: &[PartLabel<'_>],
        carried: &mut [bool],
    ) -> Result<Entry, SnapshotError> {
        let place = self.found.entries;
        let check =
            |holds, rule| if holds { Ok(()) } else { Err(SnapshotError::Entry { entry: place, rule }) };
        let path =
            SafePath::parse(&record.path).map_err(|error| SnapshotError::Path { entry: place, error })?;
        check(record.labels.len() <= LABELS_MAX, "an entry has at most LABELS_MAX labels")?;
        let places = record.labels.iter().map(|label| label.to_native() as usize);
        let mut last = None;
        for at in places.clone() {
            check(at < table.len(), "labels are in the part's table")?;
            check(last < Some(table[at].pair), "labels ascend")?;
            last = Some(table[at].pair);
            carried[at] = true;
        }
        let own_labels = OwnLabels::among(places.clone().map(|at| table[at].pair));
        let mut labels = Vec::with_capacity(record.labels.len() - own_labels.len());
        labels.extend(places.filter_map(|at| table[at].shared.clone()));
        let id = record.id.native();
        check(place < ENTRIES_MAX as u64, "a manifest has at most ENTRIES_MAX entries")?;
        check(
            (LogIndex(1)..=self.index).contains(&id.index),
            "ids are of log entries up to the snapshot's index",
        )?;
        check(
            record.bytes.to_native() <= SEGMENT_BYTES_MAX,
            "a segment has at most SEGMENT_BYTES_MAX bytes",
        )?;
        check(record.sealed_at.native().0 > 0, "a segment has the time it was sealed at")?;
        check(record.version.to_native() > 0, "versions count from 1")?;
        check(!self.growing.obstructs(path.as_str()), "no growing file needs the path of a segment")?;
        Ok(Entry {
            id,
            path: path.as_str().into(),
            bytes: record.bytes.to_native(),
            root: record.root.native(),
            tier: Tier(record.tier),
            version: record.version.to_native(),
            origin: record.origin.native(),
            sealed_at: record.sealed_at.native(),
            proposed_at: record.proposed_at.native(),
            dated_at: UnixNanos(0),
            extras: Extras::new(record.flat.as_ref().map(|flat| flat.native()), labels.into()),
            own_labels,
        })
    }

    /// Whether the path sorts after all paths so far, and none of them is a directory of it (see `State::obstacle`).
    fn follows(&self, path: SafePath<'_>) -> bool {
        let Some(last) = self.entries.last() else { return true };
        let path = path.as_str();
        let shared = shared_bytes(last.path.as_bytes(), path.as_bytes());
        let directory = path.as_bytes().get(shared) == Some(&b'/')
            && self.entries.binary_search_by(|entry| (*entry.path).cmp(&path[..shared])).is_ok();
        last.path.as_bytes()[shared..] < path.as_bytes()[shared..] && !directory
    }
}

/// Number of leading bytes that `a` and `b` have in common.
fn shared_bytes(a: &[u8], b: &[u8]) -> usize {
    let same = |a: &[[u8; 8]], b: &[[u8; 8]]| a.iter().zip(b).take_while(|(a, b)| a == b).count();
    let words = size_of::<[u8; 8]>() * same(a.as_chunks().0, b.as_chunks().0);
    words + a[words..].iter().zip(&b[words..]).take_while(|(a, b)| a == b).count()
}

fn bounded(of: &'static str, declared: u64, most: u64) -> Result<(), SnapshotError> {
    if declared <= most {
        return Ok(());
    }
    Err(SnapshotError::Totals { of, declared, found: most })
}

/// Validates the payload of a part.
fn access<'a, T>(header: &ArchiveHeader, payload: &'a [u8]) -> Result<&'a T, SnapshotError>
where
    T: rkyv::Portable + for<'b> CheckBytes<HighValidator<'b, rancor::Error>>,
{
    rkyv::access::<T, rancor::Error>(payload)
        .map_err(|error| SnapshotError::Payload { part: header.ordinal, why: error.to_string() })
}
