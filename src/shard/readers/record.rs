//! Stores the readable version on this disk while the manifest is ahead of it. Without the record, a restart during a
//! compaction would leave readers without any complete version until the merged file has come.
//!
//! The record is of use only if the start knows every removal since it was written. A start that begins with a later
//! snapshot does not, and offers the first version that is complete then.

use std::rc::Rc;

use super::state::Readers;
use super::versions::ReadableVersions;
use crate::base::ids::SegmentId;
use crate::base::limits::ENTRY_BYTES_MAX;
use crate::base::wire::{RecordFormat, RecordLayout};
use crate::state::manifest::{Entry, ReadableVersion};
use crate::store::records::{read_start, replace};
use crate::store::segment::{DiskError, Doing, Store};
use crate::uring::{Core, Dir, Errno, OpenOptions};

/// Name of the file in a shard's folder.
const NAME: &str = "readable";
const FORMAT: RecordFormat =
    RecordFormat { magic: *b"RWYREADV", version: 1, layout: RecordLayout::ChecksumOfFields };
/// Bytes before the record: magic, version, and crc32 of the record.
const HEAD_BYTES: usize = 16;

/// Returns the versions that an earlier process has recorded, if it has.
pub(crate) async fn open_readable(
    journal: &Dir,
    store: &Store,
) -> Result<Option<ReadableVersions>, DiskError> {
    let record = match load_readable(journal).await {
        Ok(Some(record)) => record,
        Err(errno) if errno.is_shortage() => {
            return Err(DiskError { doing: Doing::Read, path: NAME.into(), offset: 0, errno });
        }
        // A record that cannot be read counts as none.
        Ok(None) | Err(_) => return Ok(None),
    };
    if !record.retired.is_empty() {
        // The files that readers still need may have nothing but their pins.
        store.pins.list_pins().await?;
    }
    Ok(Some(restore_readable(record, store)))
}

/// Reads the record of an earlier start.
async fn load_readable(journal: &Dir) -> Result<Option<ReadableVersion>, Errno> {
    let file = journal.open(NAME, OpenOptions::default()).await?;
    let most = HEAD_BYTES + ENTRY_BYTES_MAX;
    let bytes = usize::try_from(file.stat().await?.bytes).ok().filter(|bytes| *bytes <= most);
    let Some(bytes) = bytes else { return Ok(None) };
    let found = decode_readable(read_start(&file, bytes.max(1)).await?.filled());
    if found.is_none() {
        tracing::warn!(
            "the record of the readable version is damaged; readers wait until this node has caught up"
        );
    }
    Ok(found)
}

/// Returns the bytes of the file (docs/internals/formats.md, section 20).
#[must_use]
pub fn encode_readable(version: &ReadableVersion) -> Vec<u8> {
    let record = version.encode();
    FORMAT.encode_with_capacity(HEAD_BYTES + record.len(), |writer| writer.put(&record))
}

/// Decodes the file. Returns `None` if the bytes are damaged.
#[must_use]
pub fn decode_readable(bytes: &[u8]) -> Option<ReadableVersion> {
    ReadableVersion::decode(FORMAT.decode(bytes, |fields| fields.take(fields.left())).ok()?).ok()
}

/// Continues with the readable version of a record, as far as its removed segments are here. The manifest may be older
/// than the record, because the log is applied again from the last snapshot.
fn restore_readable(record: ReadableVersion, store: &Store) -> ReadableVersions {
    let mut versions = ReadableVersions::default();
    let is_here = |entry: &Entry| {
        store.is_held(entry.id, entry.root) || store.pins.place_of_kept(entry.id, entry.root).is_some()
    };
    if let Some(index) = record.index.filter(|_| record.retired.iter().all(|(entry, _)| is_here(entry))) {
        versions.restore(index, record.applied, record.retired, Core::current().now());
    }
    versions
}

impl Readers {
    /// Checks the version of the record against the manifest that this start has found. `was_readable` tells whether
    /// there was a record.
    pub(crate) fn confirm_readable(self: &Rc<Self>, was_readable: bool) {
        let is_complete = {
            let state = self.replica.manifest();
            let mut readers = self.versions.borrow_mut();
            readers.starts_at(state.applied());
            match readers.index() {
                Some(index) => state
                    .entries(None)
                    .take_while(|entry| entry.id.index <= index)
                    .all(|entry| entry.id.is_kept() || self.replica.store.is_held(entry.id, entry.root)),
                None => readers.count() == 0,
            }
        };
        if !is_complete {
            self.give_up_kept("a file of the readable version is missing since the last start");
        }
        let applied = self.replica.manifest().applied();
        let mut readers = self.versions.borrow_mut();
        if was_readable && readers.index().is_none() {
            // The node was readable before, so its present manifest is one that readers may see.
            readers.skip_to(applied);
            readers.begin_at(applied);
        }
    }

    /// Returns whether the stored version names a segment that is no longer kept, and is about to be replaced.
    pub(crate) fn has_stale_record(&self) -> bool {
        let stored = self.stored.borrow();
        let mut ids = stored.iter().flatten().flat_map(|(_, ids)| ids);
        let versions = self.versions.borrow();
        versions.index().is_some() && ids.any(|id| !versions.keeps(*id))
    }

    /// Stores the readable version if the manifest is ahead of it, or if a stored one is out of date.
    pub(super) async fn store_readable(&self) {
        if !self.replica.gate.is_open() {
            return;
        }
        let version = {
            let readers = self.versions.borrow();
            let Some(index) = readers.index() else { return };
            let applied = self.replica.manifest().applied();
            let retired = readers.retired().filter(|one| !one.is_absent);
            let retired: Vec<_> = retired.map(|one| (Rc::clone(&one.entry), one.until)).collect();
            let ids: Vec<SegmentId> = retired.iter().map(|(entry, _)| entry.id).collect();
            // A version without retired segments is found again by any start.
            let mark = if retired.is_empty() { None } else { Some((index, ids)) };
            if self.stored.borrow().as_ref() == Some(&mark) {
                return;
            }
            *self.stored.borrow_mut() = Some(mark);
            ReadableVersion { index: Some(index), applied, retired }
        };
        let bytes = encode_readable(&version);
        let bytes = match bytes.len() <= HEAD_BYTES + ENTRY_BYTES_MAX {
            true => bytes,
            false => encode_readable(&ReadableVersion { index: None, retired: Vec::new(), ..version }),
        };
        let stored: Result<(), Errno> = replace(&self.replica.journal, NAME, async |_| Ok(bytes)).await;
        if let Err(errno) = stored {
            tracing::debug!(%errno, shard = %self.replica.id, "the readable version cannot be recorded");
            *self.stored.borrow_mut() = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::LogIndex;

    #[test]
    fn a_damaged_record_is_ignored() {
        let version = ReadableVersion { index: Some(LogIndex(4)), applied: LogIndex(7), retired: Vec::new() };
        let bytes = encode_readable(&version);
        assert_eq!(decode_readable(&bytes), Some(version));
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 1;
            assert_eq!(decode_readable(&bad), None, "{at}");
            assert_eq!(decode_readable(&bytes[..at]), None, "truncated to {at}");
        }
    }
}
