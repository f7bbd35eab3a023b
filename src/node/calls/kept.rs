//! Kept versions of a shard's buckets, as the trash's calls show them. docs/internals/formats.md has the layout.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::base::ids::{Digest, LogIndex, Nanos, SegmentId, UnixNanos};
use crate::base::limits::{CHUNK_BYTES, PAGE_ENTRIES_MAX};
use crate::node::calls::read::unread;
use crate::shard::Shard;
use crate::shard::types::error::LocateError;
use crate::state::manifest::Entry;
use crate::store::segment::{SegmentVersion, TrashCause, TrashNote};

/// Time for which a read waits for other holders, if the own file turns out to be damaged.
const READ_TIME: Nanos = Nanos::from_secs(2);

/// Some kept versions in one holder's manifest, in the order of their removal.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeptNotes {
    /// Log index of the manifest. It is 0 on a node that does not have the shard open.
    pub(crate) applied: LogIndex,
    pub(crate) has_more: bool,
    pub(crate) versions: Vec<KeptNote>,
}

/// One kept version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeptNote {
    /// Id that the manifest has given the version at its removal.
    pub(crate) id: SegmentId,
    pub(crate) put_at: UnixNanos,
    /// Whether the holder has the file.
    pub(crate) is_held: bool,
    /// The version under its key and its former id.
    pub(crate) note: TrashNote,
}

impl KeptNotes {
    /// Returns the versions of all buckets that were removed after an id.
    pub(crate) fn of(shard: &Shard, after: Option<SegmentId>) -> Self {
        let state = shard.replica.manifest();
        let next = |bucket, after| Some(Reverse((state.kept(bucket, after).next()?.id, bucket)));
        let mut firsts =
            BinaryHeap::from_iter(state.buckets_with_past().filter_map(|bucket| next(bucket, after)));
        let mut versions = Vec::new();
        let mut bytes = 0;
        while versions.len() < PAGE_ENTRIES_MAX
            && bytes < CHUNK_BYTES / 2
            && let Some(Reverse((id, bucket))) = firsts.pop()
        {
            firsts.extend(next(bucket, Some(id)));
            let version = state.entry(&id).and_then(|entry| KeptNote::of(shard, entry));
            let version = version.expect("the manifest has just listed it as kept");
            let labels = version.note.labels.iter().map(|(name, value)| name.len() + value.len());
            bytes += version.note.path.len() + labels.sum::<usize>();
            versions.push(version);
        }
        Self { applied: state.applied(), has_more: !firsts.is_empty(), versions }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::from(self.applied.0.to_le_bytes());
        out.push(u8::from(self.has_more));
        for KeptNote { id, put_at, is_held, note } in &self.versions {
            out.extend(id.index.0.to_le_bytes());
            out.extend(put_at.0.to_le_bytes());
            out.extend(id.ordinal.to_le_bytes());
            out.push(u8::from(*is_held));
            note.encode(&mut out);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (applied, rest) = bytes.split_first_chunk()?;
        let (has_more, mut bytes) = rest.split_first()?;
        let mut versions = Vec::new();
        while !bytes.is_empty() {
            let (index, rest) = bytes.split_first_chunk()?;
            let (put_at, rest) = rest.split_first_chunk()?;
            let (ordinal, rest) = rest.split_first_chunk()?;
            let (is_held, rest) = rest.split_first()?;
            let (note, rest) = TrashNote::decode(rest)?;
            let id = SegmentId {
                index: LogIndex(u64::from_le_bytes(*index)),
                ordinal: u32::from_le_bytes(*ordinal),
            };
            let put_at = UnixNanos(u64::from_le_bytes(*put_at));
            versions.push(KeptNote { id, put_at, is_held: *is_held != 0, note });
            bytes = rest;
        }
        Some(Self { applied: LogIndex(u64::from_le_bytes(*applied)), has_more: *has_more != 0, versions })
    }
}

impl KeptNote {
    fn of(shard: &Shard, entry: &Entry) -> Option<Self> {
        let kept = entry.kept()?;
        let cause = if kept.is_replaced { TrashCause::Replaced } else { TrashCause::Deleted };
        let version = SegmentVersion { id: kept.born, root: entry.root };
        let note = TrashNote {
            tier: entry.tier.0,
            path: Box::from(&*kept.key),
            labels: entry.labels().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            ..TrashNote::unnamed(version, cause, entry.dated_at, entry.bytes)
        };
        let is_held = shard.store().is_held(entry.id, entry.root);
        Some(Self { id: entry.id, put_at: entry.sealed_at, is_held, note })
    }
}

/// Reads up to one chunk of a kept version with this root, from an offset.
pub(crate) async fn read_kept(shard: &Shard, root: Digest, offset: u64) -> Result<Vec<u8>, LocateError> {
    let kept = |id| shard.replica.manifest().entry(&id).filter(|entry| entry.kept().is_some()).cloned();
    let entry = shard.store().inventory.find_with_root(root, kept).ok_or(LocateError::NotFound)?;
    let version = shard.readers.object_version(&entry).ok_or(LocateError::NotFound)?;
    let _pin = shard.replication.pin(entry.id);
    let range = offset.min(entry.bytes)..offset.saturating_add(CHUNK_BYTES as u64).min(entry.bytes);
    let mut bytes = Vec::new();
    Box::pin(shard.readers.read_object(&version, range, &mut bytes, READ_TIME, &|| false))
        .await
        .map_err(unread(&version))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_reads_back_and_no_truncated_one_has_its_version() {
        let born = SegmentVersion { id: SegmentId { index: LogIndex(9), ordinal: 3 }, root: Digest([7; 32]) };
        let note = TrashNote::unnamed(born, TrashCause::Replaced, UnixNanos(4), 77);
        let id = SegmentId { index: LogIndex(12), ordinal: 10_001 };
        let versions = vec![KeptNote { id, put_at: UnixNanos(2), is_held: true, note }];
        let page = KeptNotes { applied: LogIndex(20), has_more: true, versions };
        let bytes = page.encode();
        let is_without = |end| KeptNotes::decode(&bytes[..end]).is_none_or(|part| part.versions.is_empty());
        assert!((0..bytes.len()).all(is_without));
        assert_eq!(KeptNotes::decode(&bytes), Some(page));
    }
}
