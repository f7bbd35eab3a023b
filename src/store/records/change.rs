//! Changes of the manifest as the engine requests them, before any file is read, and their bytes in a queue. The
//! embedding API has the same types.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::base::ids::{Digest, UnixNanos};
use crate::base::limits::{
    LABEL_BYTES_MAX, LABELS_MAX, PATH_BYTES_MAX, QUEUE_CHANGE_BYTES_MAX, REASON_BYTES_MAX,
};
use crate::base::wire::{CodecError, Reader, Writer};
use crate::uring::unix_nanos;

const REGISTER: u8 = 1;
const UPDATE: u8 = 2;
const DELETE: u8 = 3;
const HAS_FLAT: u8 = 1;
const HAS_FACTS: u8 = 2;

/// Size of the fields with a fixed length: kind, tier, flags, padding, three lengths, digest and file metadata.
const FIXED_BYTES: usize = 4 + 3 * 4 + Digest::BYTES + 2 * 8 + 16;

const _: () = assert!(
    FIXED_BYTES + PATH_BYTES_MAX + LABELS_MAX * (8 + 2 * LABEL_BYTES_MAX) + REASON_BYTES_MAX
        <= QUEUE_CHANGE_BYTES_MAX
);

/// Change of a shard's manifest. The changes of one batch happen together or not at all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Registers a sealed file whose path is new in the manifest.
    Register(NewSegment),
    /// Replaces the content of a registered path. The engine has put the new sealed file there by rename. Any node that
    /// stores the file may update it, and becomes its origin.
    ///
    /// Until the update is committed, the name still belongs to Ringway on that node. After a restart the engine
    /// therefore checks that its file is still there; `NewSegment::facts` makes sure of it.
    Update(NewSegment),
    /// Removes the path from the manifest. Replicas remove their copies. The origin's file belongs to the engine, which
    /// removes it itself.
    Delete {
        /// Path to remove.
        path: String,
        /// Reason, for events and logs; for example `compaction:17`.
        reason: String,
    },
}

/// Sealed file in the shard's directory: nothing writes to it any more.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewSegment {
    /// Path relative to the shard's directory, with `/` between components.
    pub path: String,
    /// SHA-256 of the content, if the engine has computed it. The node checks it in the same pass that reads the file.
    pub flat: Option<Digest>,
    /// Storage tier of the file, as the engine ranks it; 0 is the hottest.
    pub tier: u8,
    /// Names and values of the engine's own, by which it finds the segment.
    pub labels: Vec<(String, String)>,
    /// Metadata of the file when the engine chose it. A file with other metadata is refused as changed.
    pub facts: Option<Facts>,
}

impl NewSegment {
    /// Returns the sealed file at `path`, without digest, labels or metadata, in tier 0.
    #[must_use]
    pub fn at(path: impl Into<String>) -> Self {
        Self { path: path.into(), flat: None, tier: 0, labels: Vec::new(), facts: None }
    }
}

impl Change {
    /// Returns a change that registers the sealed file at `path`.
    #[must_use]
    pub fn register(path: impl Into<String>) -> Self {
        Self::Register(NewSegment::at(path))
    }

    /// Returns a change that takes the sealed file at `path` as the path's new content.
    #[must_use]
    pub fn update(path: impl Into<String>) -> Self {
        Self::Update(NewSegment::at(path))
    }

    /// Returns a change that deletes `path`.
    #[must_use]
    pub fn delete(path: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::Delete { path: path.into(), reason: reason.into() }
    }

    /// Returns the path that the change is about.
    #[must_use]
    pub fn path(&self) -> &str {
        match self {
            Self::Register(sealed) | Self::Update(sealed) => &sealed.path,
            Self::Delete { path, .. } => path,
        }
    }
}

/// Metadata by which a change of a file is noticed without reading the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Facts {
    /// Size in bytes.
    pub bytes: u64,
    /// Inode number.
    pub inode: u64,
    /// Last change of the content, in nanoseconds since the Unix epoch.
    pub modified: i128,
}

impl Facts {
    /// Converts the file system's metadata.
    #[must_use]
    pub fn of(facts: &Metadata) -> Self {
        let modified = i128::from(facts.mtime()) * 1_000_000_000 + i128::from(facts.mtime_nsec());
        Self { bytes: facts.size(), inode: facts.ino(), modified }
    }

    /// Returns the time of the last change of the content, or the epoch if `SystemTime` cannot represent it.
    #[must_use]
    pub fn modified_at(&self) -> SystemTime {
        let nanos = u64::try_from(self.modified.unsigned_abs()).map(Duration::from_nanos).unwrap_or_default();
        let at =
            if self.modified < 0 { UNIX_EPOCH.checked_sub(nanos) } else { UNIX_EPOCH.checked_add(nanos) };
        at.unwrap_or(UNIX_EPOCH)
    }

    /// Returns whether the metadata is that of a file as a core sees it. A core has no times before 1970 or after 2554.
    pub(crate) fn describes(self, bytes: u64, inode: u64, modified: UnixNanos) -> bool {
        const SECOND: i128 = 1_000_000_000;
        let seconds = self.modified.div_euclid(SECOND).clamp(0, i64::MAX.into()) as i64;
        let own = unix_nanos(seconds, self.modified.rem_euclid(SECOND) as u32);
        (self.bytes, self.inode, own) == (bytes, inode, modified)
    }
}

/// Returns the bytes of a change (docs/internals/formats.md, section 13).
///
/// # Errors
/// A text or the list of labels exceeds its limit.
pub fn encode_change(change: &Change) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::with_capacity(FIXED_BYTES + change.path().len());
    let mut writer = Writer::new(&mut out);
    match change {
        Change::Register(new) => put_segment(&mut writer, REGISTER, new)?,
        Change::Update(new) => put_segment(&mut writer, UPDATE, new)?,
        Change::Delete { path, reason } => {
            writer.u8(DELETE);
            writer.zeros(3);
            writer.bytes(path.as_bytes(), PATH_BYTES_MAX)?;
            writer.bytes(reason.as_bytes(), REASON_BYTES_MAX)?;
        }
    }
    Ok(out)
}

fn put_segment(writer: &mut Writer<'_>, kind: u8, new: &NewSegment) -> Result<(), CodecError> {
    let NewSegment { path, flat, tier, labels, facts } = new;
    let has = |is_there, flag| if is_there { flag } else { 0 };
    writer.u8(kind);
    writer.u8(*tier);
    writer.u8(has(flat.is_some(), HAS_FLAT) | has(facts.is_some(), HAS_FACTS));
    writer.zeros(1);
    writer.bytes(path.as_bytes(), PATH_BYTES_MAX)?;
    if let Some(flat) = flat {
        writer.put(&flat.0);
    }
    if let Some(Facts { bytes, inode, modified }) = facts {
        writer.u64(*inode);
        writer.u64(*bytes);
        writer.put(&modified.to_le_bytes());
    }
    writer.count(labels.len(), LABELS_MAX)?;
    for (name, value) in labels {
        writer.bytes(name.as_bytes(), LABEL_BYTES_MAX)?;
        writer.bytes(value.as_bytes(), LABEL_BYTES_MAX)?;
    }
    Ok(())
}

/// Decodes a change.
///
/// # Errors
/// The bytes are not a change of this format.
pub fn decode_change(bytes: &[u8]) -> Result<Change, CodecError> {
    let mut reader = Reader::new(bytes);
    let change = match reader.u8()? {
        REGISTER => Change::Register(segment(&mut reader)?),
        UPDATE => Change::Update(segment(&mut reader)?),
        DELETE => {
            reader.zeros(3)?;
            let path = text(reader.bytes(PATH_BYTES_MAX)?)?;
            Change::Delete { path, reason: text(reader.bytes(REASON_BYTES_MAX)?)? }
        }
        found => return Err(CodecError::Unknown { of: "change", found: found.into() }),
    };
    reader.finish()?;
    Ok(change)
}

fn segment(reader: &mut Reader<'_>) -> Result<NewSegment, CodecError> {
    let tier = reader.u8()?;
    let flags = reader.u8()?;
    if flags & !(HAS_FLAT | HAS_FACTS) != 0 {
        return Err(CodecError::Unknown { of: "flag of a change", found: flags.into() });
    }
    reader.zeros(1)?;
    let path = text(reader.bytes(PATH_BYTES_MAX)?)?;
    let flat = if flags & HAS_FLAT == 0 { None } else { Some(Digest(reader.array()?)) };
    let facts = match flags & HAS_FACTS {
        0 => None,
        _ => {
            let inode = reader.u64()?;
            let bytes = reader.u64()?;
            Some(Facts { bytes, inode, modified: i128::from_le_bytes(reader.array()?) })
        }
    };
    let count = reader.count(8, LABELS_MAX)?;
    let label = |_| {
        let name = reader.bytes(LABEL_BYTES_MAX)?;
        let value = reader.bytes(LABEL_BYTES_MAX)?;
        Ok((text(name)?, text(value)?))
    };
    let labels = (0..count).map(label).collect::<Result<_, CodecError>>()?;
    Ok(NewSegment { path, flat, tier, labels, facts })
}

fn text(bytes: &[u8]) -> Result<String, CodecError> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|_| CodecError::NotUtf8)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> Vec<Change> {
        let labels = vec![("database".to_owned(), "größer".to_owned()), ("level".to_owned(), String::new())];
        let facts = Some(Facts { bytes: 10, inode: 9, modified: -11 });
        let full =
            NewSegment { path: "db/x.seg".to_owned(), flat: Some(Digest([7; 32])), tier: 3, labels, facts };
        vec![Change::register("a"), Change::Update(full), Change::delete("old", "compaction:17")]
    }

    #[test]
    fn a_change_reads_back_and_a_truncated_one_is_refused() {
        for asked in all() {
            let bytes = encode_change(&asked).expect("within its bounds");
            assert_eq!(decode_change(&bytes), Ok(asked));
            for length in 0..bytes.len() {
                assert!(decode_change(&bytes[..length]).is_err(), "truncated to {length}");
            }
            assert_eq!(decode_change(&[&bytes[..], &[0]].concat()), Err(CodecError::Trailing { bytes: 1 }));
        }
    }

    #[test]
    fn an_oversized_change_is_refused_before_it_is_written() {
        let long = Change::delete("a", "x".repeat(REASON_BYTES_MAX + 1));
        assert!(matches!(encode_change(&long), Err(CodecError::TooLong { max: REASON_BYTES_MAX, .. })));
        let mut many = all().remove(0);
        if let Change::Register(NewSegment { labels, .. }) = &mut many {
            labels.extend((0..=LABELS_MAX).map(|number| (number.to_string(), String::new())));
        }
        assert!(matches!(encode_change(&many), Err(CodecError::TooLong { max: LABELS_MAX, .. })));
    }

    #[test]
    fn unknown_kinds_and_flags_and_invalid_text_are_refused() {
        let bytes = encode_change(&all()[0]).expect("within its bounds");
        for (at, value) in [(0, 0), (0, 4), (2, 4), (3, 1), (8, 0xff)] {
            let mut other = bytes.clone();
            other[at] = value;
            assert!(decode_change(&other).is_err(), "{value} at {at}");
        }
    }
}
