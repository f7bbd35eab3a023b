//! Encoding of segments that the manifest no longer has, for a node that keeps their files for readers.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};

use super::command::Tier;
use super::entry::{Entry, Extras};
use super::labels::LabelIndex;
use super::validate::label_is_valid;
use crate::base::ids::{Digest, LogIndex, NodeId, SegmentId, UnixNanos};
use crate::base::wire::{DecodeError, ValueBytes, decode_value, encode_value};

/// Version of the manifest that a node can read, with the segments in it that the manifest has removed since.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadableVersion {
    /// Log index of the version. `None` if none is readable.
    pub index: Option<LogIndex>,
    /// Log index that the node had applied. The removals up to it are known.
    pub applied: LogIndex,
    /// Removed segments, each with the log index of its removal.
    pub retired: Vec<(Rc<Entry>, LogIndex)>,
}

#[derive(Archive, Serialize, Deserialize)]
struct VersionRecord {
    index: Option<LogIndex>,
    applied: LogIndex,
    retired: Vec<RetiredRecord>,
}

#[derive(Archive, Serialize, Deserialize)]
struct RetiredRecord {
    until: LogIndex,
    id: SegmentId,
    path: String,
    bytes: u64,
    root: Digest,
    flat: Option<Digest>,
    tier: u8,
    version: u32,
    origin: NodeId,
    sealed_at: UnixNanos,
    proposed_at: UnixNanos,
    labels: Vec<(String, String)>,
}

impl ReadableVersion {
    /// Returns the bytes of the record.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        let retired = self.retired.iter().map(|(entry, until)| RetiredRecord {
            until: *until,
            id: entry.id,
            path: entry.path.to_string(),
            bytes: entry.bytes,
            root: entry.root,
            flat: entry.flat(),
            tier: entry.tier.0,
            version: entry.version,
            origin: entry.origin,
            sealed_at: entry.sealed_at,
            proposed_at: entry.proposed_at,
            labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        });
        encode_value(&VersionRecord { index: self.index, applied: self.applied, retired: retired.collect() })
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// The bytes are not such a record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let record: VersionRecord = decode_value(bytes)?;
        let mut labels = LabelIndex::default();
        let retired = record.retired.into_iter().map(|record| {
            let valid = record.labels.iter().filter(|(name, value)| label_is_valid(name, value));
            let (shared, own_labels) =
                labels.take(valid.map(|(name, value)| (name.as_str(), value.as_str())));
            let entry = Entry {
                id: record.id,
                path: record.path.into(),
                bytes: record.bytes,
                root: record.root,
                tier: Tier(record.tier),
                version: record.version,
                origin: record.origin,
                sealed_at: record.sealed_at,
                proposed_at: record.proposed_at,
                // Readers do not need it.
                dated_at: UnixNanos(0),
                extras: Extras::new(record.flat, shared),
                own_labels,
            };
            (Rc::new(entry), record.until)
        });
        Ok(Self { index: record.index, applied: record.applied, retired: retired.collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::manifest::model::{label, registration, session};
    use crate::state::manifest::{Batch, Command, Operation, Registration, State};

    #[test]
    fn a_record_reads_back_and_a_truncated_one_is_refused() {
        let mut state = State::new();
        state.apply(LogIndex(1), &Command::OpenSession { session: session(1) }.encode());
        let labels = vec![label("kind", "table"), label("level", "0")];
        let one = Registration { labels, flat: Some(Digest([7; 32])), ..registration("a/b", 3) };
        let operations = vec![Operation::Register(one), Operation::Register(registration("c", 1))];
        let batch =
            Batch { session: session(1), number: 1, low_water: 1, proposed_at: UnixNanos(9), operations };
        state.apply(LogIndex(2), &Command::Batch(batch).encode());
        let retired = state.entries(None).map(|entry| (Rc::clone(entry), LogIndex(5))).collect();
        let version = ReadableVersion { index: Some(LogIndex(4)), applied: LogIndex(7), retired };
        let bytes = version.encode();
        assert_eq!(ReadableVersion::decode(&bytes), Ok(version));
        assert!(ReadableVersion::decode(&bytes[..bytes.len() - 1]).is_err());
        let none = ReadableVersion { index: None, applied: LogIndex(0), retired: Vec::new() };
        assert_eq!(ReadableVersion::decode(&none.encode()), Ok(none));
    }
}
