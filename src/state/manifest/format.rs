//! Records of a snapshot in format version 1, as rkyv types.
//!
//! A change of these types needs a new format version, with new types beside these.

use std::rc::Rc;

use std::sync::Arc;

use rkyv::rancor::{Fallible, Source};
use rkyv::ser::Writer;
use rkyv::string::{ArchivedString, StringResolver};
use rkyv::with::{ArchiveWith, DeserializeWith, SerializeWith};
use rkyv::{Archive, Deserialize, Place, Serialize};

use super::attempts::AttemptRecord;
use super::dates::{ClockRecord, JumpsRecord};
use super::entry::Entry;
use super::fence::FenceRecord;
use super::growing::GrowingRecord;
use super::outcome::Outcome;
use super::past_record::{KeptRecord, PastRecord};
use super::receipt::Receipt;
use super::session::Session;
use crate::base::ids::{Digest, LogIndex, NodeId, SegmentId, SessionId, UnixNanos};
use crate::base::limits::{SESSION_OUTCOMES_MAX, SNAPSHOT_SESSION_BYTES_MAX};
use crate::base::wire::archive::ARCHIVE_HEADER_BYTES;

/// Version of the snapshot format. The header of each part names it.
pub const SNAPSHOT_VERSION: u16 = 1;

/// Version of the head of a snapshot whose state has a `last_change`. All other parts have `SNAPSHOT_VERSION`.
pub const HEAD_VERSION_WITH_CHANGE: u16 = 2;

/// Version of the head of a snapshot whose state has a fence.
pub const HEAD_VERSION_WITH_FENCE: u16 = 3;

/// Version of the head of a snapshot whose state has receipts.
pub const HEAD_VERSION_WITH_RECEIPTS: u16 = 4;

/// Version of the head of a snapshot whose state has had a growing file.
pub const HEAD_VERSION_WITH_GROWING: u16 = 5;

/// Version of the head of a snapshot whose state has a floor.
pub const HEAD_VERSION_WITH_FLOOR: u16 = 6;

/// Version of the head of a snapshot whose state has a time.
pub const HEAD_VERSION_WITH_CLOCK: u16 = 7;

/// Version of a part of which some entry has a time of the log.
pub const DATED_ENTRIES_VERSION: u16 = 8;

/// Version of the head of a snapshot whose state has switched to the rules of level 20.
pub const HEAD_VERSION_WITH_PAST: u16 = 9;

/// Version of a part with horizons or versions of buckets.
pub const PAST_VERSION: u16 = 10;

/// Payload of one archive. A snapshot has a head, then sessions, then entries; the last archive's header is marked.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) enum Part {
    /// Totals that the following parts must add up to.
    Head(Head),
    /// Sessions in order of their ids.
    Sessions(Vec<SessionRecord>),
    /// Entries in order of their paths. Each entry refers to its labels by their position in the part's own table.
    Entries { labels: Vec<LabelRecord>, entries: Vec<EntryRecord> },
}

#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) entries: u64,
    pub(super) bytes_total: u64,
    pub(super) sessions: u32,
    pub(super) retired: Vec<(SessionId, LogIndex)>,
}

/// Payload of a head of version `HEAD_VERSION_WITH_CHANGE`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct HeadWithChange {
    pub(super) head: Head,
    pub(super) last_change: LogIndex,
}

/// Payload of a head of version `HEAD_VERSION_WITH_FENCE`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct HeadWithFence {
    pub(super) head: Head,
    pub(super) last_change: Option<LogIndex>,
    pub(super) fence: FenceRecord,
}

/// Payload of a head of version `HEAD_VERSION_WITH_RECEIPTS`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct HeadWithReceipts {
    pub(super) head: Head,
    pub(super) last_change: Option<LogIndex>,
    pub(super) fence: Option<FenceRecord>,
    /// Receipts in order of their log indexes.
    pub(super) receipts: Vec<Receipt>,
}

/// Payload of a head of version `HEAD_VERSION_WITH_GROWING`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct HeadWithGrowing {
    pub(super) rest: HeadWithReceipts,
    pub(super) growing: GrowingRecord,
}

/// Payload of a head of version `HEAD_VERSION_WITH_FLOOR`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct HeadWithFloor {
    pub(super) rest: HeadWithReceipts,
    pub(super) growing: Option<GrowingRecord>,
    pub(super) floor: LogIndex,
    pub(super) attempts: Vec<AttemptRecord>,
}

/// Payload of a head of version `HEAD_VERSION_WITH_CLOCK`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct HeadWithClock {
    pub(super) rest: HeadWithReceipts,
    pub(super) growing: Option<GrowingRecord>,
    pub(super) floor: Option<LogIndex>,
    pub(super) attempts: Vec<AttemptRecord>,
    pub(super) clock: ClockRecord,
}

/// Payload of a head of version `HEAD_VERSION_WITH_PAST`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct HeadWithPast {
    pub(super) rest: HeadWithClock,
    pub(super) past: PastRecord,
    pub(super) jumps: JumpsRecord,
}

/// Payload of a part of version `DATED_ENTRIES_VERSION`.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct DatedEntries {
    pub(super) labels: Vec<LabelRecord>,
    pub(super) entries: Vec<EntryRecord>,
    /// Time of each entry.
    pub(super) times: Vec<UnixNanos>,
}

#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct SessionRecord {
    pub(super) session: SessionId,
    pub(super) opened: LogIndex,
    pub(super) used: LogIndex,
    pub(super) low_water: u64,
    pub(super) outcomes: Vec<(u64, Outcome)>,
}

#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct LabelRecord {
    pub(super) name: String,
    pub(super) value: String,
}

#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct EntryRecord {
    pub(super) id: SegmentId,
    #[rkyv(with = AsText)]
    pub(super) path: Arc<str>,
    pub(super) bytes: u64,
    pub(super) root: Digest,
    pub(super) flat: Option<Digest>,
    pub(super) tier: u8,
    pub(super) version: u32,
    pub(super) origin: NodeId,
    pub(super) sealed_at: UnixNanos,
    pub(super) proposed_at: UnixNanos,
    pub(super) labels: Vec<u32>,
}

/// Archives a shared text as a `String`, so that a snapshot allocates nothing for each path.
pub(super) struct AsText;

impl ArchiveWith<Arc<str>> for AsText {
    type Archived = ArchivedString;
    type Resolver = StringResolver;

    fn resolve_with(text: &Arc<str>, resolver: StringResolver, out: Place<ArchivedString>) {
        ArchivedString::resolve_from_str(text, resolver, out);
    }
}

impl<S: Fallible<Error: Source> + Writer + ?Sized> SerializeWith<Arc<str>, S> for AsText {
    fn serialize_with(text: &Arc<str>, serializer: &mut S) -> Result<StringResolver, S::Error> {
        ArchivedString::serialize_from_str(text, serializer)
    }
}

impl<D: Fallible + ?Sized> DeserializeWith<ArchivedString, Arc<str>, D> for AsText {
    fn deserialize_with(text: &ArchivedString, _: &mut D) -> Result<Arc<str>, D::Error> {
        Ok(text.as_str().into())
    }
}

// Sizes that `SNAPSHOT_BYTES_MAX` is calculated from. A part has at least one record, so the part's own bytes are
// counted with that record.
const AROUND_BYTES: usize = size_of::<ArchivedPart>() + 2 * ARCHIVE_HEADER_BYTES;
const _: () = assert!(size_of::<ArchivedEntryRecord>() + AROUND_BYTES < 1024);
const _: () = assert!(size_of::<u32>() + size_of::<ArchivedLabelRecord>() <= 32);
const _: () = assert!(
    size_of::<ArchivedSessionRecord>()
        + SESSION_OUTCOMES_MAX * size_of::<rkyv::Archived<(u64, Outcome)>>()
        + AROUND_BYTES
        < SNAPSHOT_SESSION_BYTES_MAX
);
const _: () = assert!(size_of::<rkyv::Archived<(SessionId, LogIndex)>>() <= 64);

impl SessionRecord {
    pub(super) fn new(id: SessionId, session: &Session) -> Self {
        Self {
            session: id,
            opened: session.opened,
            used: session.used,
            low_water: session.low_water,
            outcomes: session.outcomes.iter().map(|(number, outcome)| (*number, *outcome)).collect(),
        }
    }

    /// Approximate size of the record in an archive, in bytes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<ArchivedSessionRecord>() + self.outcomes.len() * size_of::<rkyv::Archived<(u64, Outcome)>>()
    }
}

impl LabelRecord {
    pub(super) fn new(name: &str, value: &str) -> Self {
        Self { name: name.to_owned(), value: value.to_owned() }
    }
}

impl EntryRecord {
    pub(super) fn new(entry: &Entry, labels: Vec<u32>) -> Self {
        Self {
            id: entry.id,
            path: entry.shared_path(),
            bytes: entry.bytes,
            root: entry.root,
            flat: entry.flat(),
            tier: entry.tier.0,
            version: entry.version,
            origin: entry.origin,
            sealed_at: entry.sealed_at,
            proposed_at: entry.proposed_at,
            labels,
        }
    }

    /// Maximum size of the entry in an archive, in bytes. Labels that entries share make it smaller.
    pub(super) fn bytes(entry: &Rc<Entry>) -> usize {
        let label_bytes = |(name, value): (&str, &str)| {
            size_of::<u32>() + size_of::<ArchivedLabelRecord>() + name.len() + value.len()
        };
        let time_bytes = if entry.dated_at.0 > 0 { size_of::<u64>() } else { 0 };
        size_of::<ArchivedEntryRecord>()
            + time_bytes
            + entry.kept().map_or(0, KeptRecord::bytes)
            + entry.path.len()
            + entry.labels().map(label_bytes).sum::<usize>()
    }
}
