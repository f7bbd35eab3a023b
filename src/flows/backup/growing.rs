//! Reads the growing files of a held version for a backup.
//!
//! A growing file has no digest. Its reader's places prove instead that all pieces belong to the content that the node
//! had when it held the version. If the file is truncated or removed first, the version is useless: the lost bytes may
//! be in a segment of a later version. The caller then holds the shard again.

use std::io::Write;
use std::time::Instant;

use super::create::KEEP_ALIVE;
use super::document::Entry;
use super::error::{BackupError, NodeError};
use super::source::{BackupSource, HeldShard};
use super::writer::Writer;
use crate::base::digest::TreeAndFlat;
use crate::base::ids::ShardId;
use crate::shard::types::tail::GrowingEnd;
use crate::state::growing_rules::TailPlace;
use crate::store::blocking::digests::kernel;

/// Reader of the growing files of one held shard.
pub(super) struct GrowingReader<'a> {
    pub(super) source: &'a dyn BackupSource,
    pub(super) shard: ShardId,
    pub(super) handle: &'a dyn HeldShard,
    pub(super) writer: &'a Writer,
    pub(super) copier: usize,
    /// Time at which the source was last told that the version is needed.
    pub(super) used: Instant,
}

impl GrowingReader<'_> {
    /// Copies a file into the directory, up to its end. The inner error is the reason why that failed.
    pub(super) fn copy(&mut self, end: &GrowingEnd) -> Result<Result<Entry, String>, BackupError> {
        let mut staging = self.writer.create(self.copier)?;
        let mut hasher = TreeAndFlat::new(kernel());
        let mut place = TailPlace::default();
        while place.offset < end.place.offset {
            let bytes = match self.next(end, &mut place) {
                Ok(bytes) => bytes,
                Err(error) => return error.limited().map(Err),
            };
            hasher.update(&bytes);
            staging.file.write_all(&bytes).map_err(BackupError::disk(staging.path()))?;
        }
        let (tree, sha256) = hasher.finish();
        let entry = Entry {
            path: end.path.clone(),
            bytes: tree.len,
            sha256: sha256.to_string(),
            root: tree.root.to_string(),
            tier: 0,
            labels: Vec::new(),
            made: None,
            put_at: None,
            growing: true,
        };
        self.writer.store(staging, &entry).map(|()| Ok(entry))
    }

    /// Returns the bytes after a place and before the end, and moves the place.
    fn next(&mut self, end: &GrowingEnd, place: &mut TailPlace) -> Result<Vec<u8>, NodeError> {
        if self.used.elapsed() >= KEEP_ALIVE {
            self.handle.keep_alive()?;
            self.used = Instant::now();
        }
        let gone = || NodeError::Unavailable(GrowingEnd::REPLACED.to_owned());
        let mut found = self.source.follow(self.shard, &end.path, *place)?;
        if found.bytes.is_empty() || found.place.offset != place.offset + found.bytes.len() as u64 {
            return Err(gone());
        }
        if found.place.offset >= end.place.offset && found.place != end.place {
            // The file has grown, or has other content. Only the same content goes on at the end.
            if self.source.follow(self.shard, &end.path, end.place)?.bytes.is_empty() {
                return Err(gone());
            }
            found.bytes.truncate(usize::try_from(end.place.offset - place.offset).unwrap_or(usize::MAX));
        }
        *place = found.place;
        Ok(found.bytes)
    }
}
