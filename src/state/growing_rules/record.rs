//! Durable record of a tail's copy. Two slots are written in turn, so that a torn write leaves the other one. The data
//! that a record speaks of is durable before the record is written, except for the last bytes that it has itself.

use crate::base::ids::{LogIndex, NodeId};
use crate::base::limits::{PATH_BYTES_MAX, TAIL_SLOT_BYTES};
use crate::base::wire::{Reader, Writer};

use super::copy::{Ballot, Copy};
use super::history::History;
use super::redo::REDO_START;
use super::unconfirmed::Unconfirmed;

const MAGIC: [u8; 8] = *b"RWYTAIL\0";
const VERSION: u32 = 1;
/// Version of a record with the copy's last bytes. Only earlier versions have written it.
const VERSION_WITH_BYTES: u32 = 2;
/// Version of the record of a file that the manifest lists.
const VERSION_LISTED: u32 = 3;
/// Version of such a record if the copy has unconfirmed bytes.
const VERSION_UNCONFIRMED: u32 = 4;

/// State of a copy whose file has an entry in the manifest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Listing {
    /// Log index of the file's first opening.
    pub id: LogIndex,
    /// Whether the node may have lost bytes that it had acknowledged. Its promise then does not count.
    pub is_partial: bool,
    /// Whether Ringway owns the file, so that no engine reads or writes it.
    pub is_owned: bool,
    /// Number of the copy's bytes that a majority is known to have durably.
    pub majority: u64,
    /// Random number that the entries of the record's redo log repeat, or 0 if there are none.
    pub salt: u64,
    /// Bytes that are no witness in a comparison of the copies.
    pub unconfirmed: Unconfirmed,
}

/// Record of a copy in one slot (docs/internals/formats.md).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TailRecord {
    /// Number of the record. It grows with each write, and its lowest bit chooses the slot.
    pub number: u64,
    /// Promise of the node, and its durable bytes.
    pub copy: Copy,
    /// Whether the copy is the file to which this node's engine appends.
    pub is_writer: bool,
    /// Path of the file in the shard's directory.
    pub path: String,
    /// Last bytes of the copy, which its file may lack. A listed file has them in its redo log, and not in a slot.
    pub last_bytes: Vec<u8>,
    /// Entry of the file in the manifest. `None` until the file of an earlier version is adopted.
    pub listing: Option<Listing>,
}

impl TailRecord {
    /// Returns the bytes of the slot, without the zeros that fill it. With `last_bytes`, they may exceed a slot.
    ///
    /// # Panics
    /// Panics if the path, the history or the last bytes exceed their limit, which they were checked against.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(256);
        let mut writer = Writer::new(&mut out);
        writer.put(&MAGIC);
        let version = match self.listing {
            Some(listing) if listing.unconfirmed.is_empty() => VERSION_LISTED,
            Some(_) => VERSION_UNCONFIRMED,
            None if self.last_bytes.is_empty() => VERSION,
            None => VERSION_WITH_BYTES,
        };
        writer.u32(version);
        writer.u32(u32::from(self.is_writer));
        writer.u64(self.number);
        writer.u64(self.copy.promised.epoch);
        writer.u64(self.copy.promised.node.0);
        self.copy.history.write(&mut writer).expect("a history has a bounded number of terms");
        writer.bytes(self.path.as_bytes(), PATH_BYTES_MAX).expect("a path has a bounded length");
        if let Some(Listing { id, is_partial, is_owned, majority, salt, unconfirmed }) = self.listing {
            writer.u64(id.0);
            writer.u8(u8::from(is_partial));
            writer.u8(u8::from(is_owned));
            writer.u64(majority);
            writer.u64(salt);
            if version == VERSION_UNCONFIRMED {
                writer.u64(unconfirmed.range().start);
                writer.u64(unconfirmed.range().end);
            }
        }
        if version == VERSION_WITH_BYTES {
            writer.bytes(&self.last_bytes, TAIL_SLOT_BYTES).expect("only few bytes are kept");
        }
        let checksum = crc32fast::hash(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Reads a slot. Returns `None` if it is empty, torn or damaged.
    #[must_use]
    pub fn decode(slot: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(slot);
        let magic = reader.array::<8>().ok()?;
        let version = reader.u32().ok()?;
        let is_ours = magic == MAGIC && (VERSION..=VERSION_UNCONFIRMED).contains(&version);
        let is_writer = match reader.u32().ok().filter(|_| is_ours)? {
            0 => false,
            1 => true,
            _ => return None,
        };
        let number = reader.u64().ok()?;
        let promised = Ballot { epoch: reader.u64().ok()?, node: NodeId(reader.u64().ok()?) };
        let history = History::read(&mut reader).ok()?;
        let path = std::str::from_utf8(reader.bytes(PATH_BYTES_MAX).ok()?).ok()?.to_owned();
        let listing =
            if version >= VERSION_LISTED { Some(Listing::read(&mut reader, version)?) } else { None };
        let last_bytes = match version {
            VERSION_WITH_BYTES => {
                reader.bytes(TAIL_SLOT_BYTES).ok().filter(|bytes| !bytes.is_empty())?.to_vec()
            }
            _ => Vec::new(),
        };
        let is_within = last_bytes.len() as u64 <= history.len();
        let covered = slot.len() - reader.left();
        let is_whole = reader.u32().ok()? == crc32fast::hash(&slot[..covered]);
        let rest_is_zero = reader.take(reader.left()).ok()?.iter().all(|byte| *byte == 0);
        let copy = Copy { promised, history };
        (is_whole && rest_is_zero && is_within).then_some(Self {
            number,
            copy,
            is_writer,
            path,
            last_bytes,
            listing,
        })
    }

    /// Returns the offset of the record's slot in its file.
    #[must_use]
    pub fn offset(&self) -> u64 {
        (self.number % 2) * TAIL_SLOT_BYTES as u64
    }

    /// Returns the latest record in a file of two slots, with the entries of the redo log after them.
    #[must_use]
    pub fn latest(file: &[u8]) -> Option<Self> {
        let slots = file.chunks(TAIL_SLOT_BYTES).take(2);
        let mut record = slots.filter_map(Self::decode).max_by_key(|record| record.number)?;
        record.replay(file.get(REDO_START..).unwrap_or_default());
        Some(record)
    }
}

impl Listing {
    fn read(reader: &mut Reader<'_>, version: u32) -> Option<Self> {
        let id = LogIndex(reader.u64().ok().filter(|id| *id > 0)?);
        let mut flag = || reader.u8().ok().filter(|flag| *flag <= 1).map(|flag| flag == 1);
        let is_partial = flag()?;
        let is_owned = flag()?;
        let majority = reader.u64().ok()?;
        let salt = reader.u64().ok()?;
        let mut unconfirmed = Unconfirmed::default();
        if version == VERSION_UNCONFIRMED {
            unconfirmed.add(Some(reader.u64().ok()?..reader.u64().ok()?).filter(|range| !range.is_empty())?);
        }
        Some(Self { id, is_partial, is_owned, majority, salt, unconfirmed })
    }
}
