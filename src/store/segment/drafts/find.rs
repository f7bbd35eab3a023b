//! Finds a draft by its root, and reads it. A draft of an earlier process is hashed when a version has its length.

use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::digest::{ChunkList, VerifiedChunks};
use crate::base::ids::Digest;
use crate::store::segment::disk::chunked::ChunkedFile;
use crate::store::segment::disk::look::{identity_of, open_past_cache};
use crate::store::segment::disk_error::{DiskError, Doing};
use crate::store::segment::want::Want;
use crate::uring::{Buffer, Errno, File, OpenOptions};

use super::folder::Drafts;
use super::table::{DraftName, Links, Phase, Whole};

impl Drafts {
    /// Returns whether a draft is known to have this root.
    #[must_use]
    pub fn has_draft(&self, root: Digest) -> bool {
        self.whole_draft(root).is_some()
    }

    /// Returns whether a draft has this root, or has this length and is yet to be hashed.
    pub(crate) fn may_have_draft(&self, root: Digest, bytes: u64) -> bool {
        self.has_draft(root) || self.table.borrow().unhashed(bytes).next().is_some()
    }

    /// Returns whether a draft with this root has served no version yet.
    pub(crate) fn has_unused_draft(&self, root: Digest) -> bool {
        self.table.borrow().with_root(root).next().is_some_and(|(_, row)| row.links == Links::None)
    }

    /// Opens a draft for a peer, which verifies the bytes.
    pub(crate) async fn open_drafted(&self, root: Digest) -> Option<(ChunkedFile, VerifiedChunks)> {
        let whole = self.whole_draft(root)?;
        Some((self.open_whole(&whole).await?, whole.chunks.clone()))
    }

    /// Returns a verified chunk from a draft. A draft with other bytes is hashed before its next use.
    pub async fn read_drafted(&self, root: Digest, index: u32) -> Option<Buffer> {
        let whole = self.whole_draft(root)?;
        let file = self.open_whole(&whole).await?;
        let (read, chunk) = file.read(index, Buffer::scratch(file.span(index))).await;
        if read.is_ok() && whole.chunks.check(self.base.disk.kernel(), index, chunk.filled()).is_ok() {
            return Some(chunk);
        }
        self.doubt_draft(&whole);
        None
    }

    /// Returns the best draft for a version, with its open file. The file has not changed since it was hashed.
    pub(in crate::store::segment) async fn find_streamed(
        &self,
        want: &Want,
    ) -> Result<Option<(Rc<Whole>, File)>, DiskError> {
        // A draft that has changed gets one more look, after its hash.
        for _ in 0..2 {
            if self.whole_draft(want.root).is_none() {
                Box::pin(self.hash_drafts(want.len, Some(want.root))).await?;
            }
            while let Some(whole) = self.best_draft(want) {
                let opened = async {
                    self.dir()?.open_with_stat(&whole.name.to_string(), OpenOptions::default()).await
                };
                match opened.await {
                    Ok((file, stat)) if whole.identity == stat.into() => {
                        // Another version may have taken the draft meanwhile, and an equal one may be free.
                        if self.best_draft(want).is_some_and(|best| Rc::ptr_eq(&best, &whole)) {
                            return Ok(Some((whole, file)));
                        }
                    }
                    Ok(_) | Err(Errno::NOT_FOUND) => self.doubt_draft(&whole),
                    Err(errno) => return Err(self.failed_draft(Doing::Open, whole.name)(errno)),
                }
            }
        }
        Ok(None)
    }

    /// Hashes the unknown drafts of a length, until one has the wanted root.
    pub(super) async fn hash_drafts(&self, bytes: u64, wanted: Option<Digest>) -> Result<(), DiskError> {
        let table = &self.table;
        let mut result = Ok(());
        let mut last = None;
        loop {
            let _one = self.hashing.lock(bytes).await;
            if wanted.is_some_and(|root| self.whole_draft(root).is_some()) {
                return Ok(());
            }
            let Some(name) = table.borrow().unhashed(bytes).find(|name| Some(*name) > last) else {
                return result;
            };
            last = Some(name);
            result = result.and(self.attempt(name, Box::pin(self.hash_draft(name))).await);
        }
    }

    /// Forgets the root of a draft.
    pub(in crate::store::segment) fn doubt_draft(&self, whole: &Rc<Whole>) {
        self.table.borrow_mut().change(whole.name, |row| {
            if matches!(&row.phase, Phase::Whole(now) if Rc::ptr_eq(now, whole)) {
                row.phase = Phase::Unhashed(whole.chunks.len());
                row.is_doubted = true;
            }
        });
    }

    /// Opens a draft of this length for reading.
    pub(super) async fn open_streamed(&self, name: DraftName, bytes: u64) -> Result<File, DiskError> {
        let opened =
            async { self.base.disk.open_to_read(&self.dir()?, &name.to_string(), bytes, true).await };
        opened.await.map(|(file, _)| file).map_err(self.failed_draft(Doing::Open, name))
    }

    fn whole_draft(&self, root: Digest) -> Option<Rc<Whole>> {
        self.table.borrow().with_root(root).next().map(|(whole, _)| Rc::clone(whole))
    }

    /// Returns a draft without other names, or else the version's own, or else any.
    fn best_draft(&self, want: &Want) -> Option<Rc<Whole>> {
        let table = self.table.borrow();
        let free = [Links::None, Links::Plain(want.id), Links::Sole(want.id)];
        let best = table.with_root(want.root).find(|(_, row)| free.contains(&row.links));
        best.or_else(|| table.with_root(want.root).last()).map(|(whole, _)| Rc::clone(whole))
    }

    async fn open_whole(&self, whole: &Whole) -> Option<ChunkedFile> {
        let file = self.open_streamed(whole.name, whole.chunks.len()).await.ok()?;
        let is_direct = file.is_direct();
        ChunkedFile::new(file, is_direct, whole.chunks.len())
    }

    /// Flushes a draft, and hashes what the disk has of it. Its process may have ended before or after a failed flush.
    async fn hash_draft(&self, name: DraftName) -> Result<(), DiskError> {
        let path = self.draft_path(name);
        let opened = async {
            let dir = self.dir()?;
            match open_past_cache(&dir, &name.to_string()).await? {
                Some(file) => Ok(file),
                None => Ok((dir.open(&name.to_string(), OpenOptions::default()).await?, false)),
            }
        };
        let phase = match opened.await {
            Err(Errno::NOT_FOUND) => Phase::Void,
            Err(errno) => return Err(self.failed_draft(Doing::Open, name)(errno)),
            Ok(file) => {
                // The file may be a confirmed copy, so a failure does not destroy it.
                let is_flushed =
                    broken::is(Broken::FoundDraftUnflushed) || file.0.sync_segment().await.is_ok();
                let identity = identity_of(&file.0, &path).await?;
                let tree = self.base.digests.tree(&file, &path, identity.bytes).await?;
                let root = tree.root;
                let whole = |chunks| Phase::Whole(Rc::new(Whole { name, chunks, identity, is_flushed }));
                ChunkList::from(tree).verify(root).map_or(Phase::Void, whole)
            }
        };
        self.table.borrow_mut().change(name, |row| {
            if matches!(row.phase, Phase::Unhashed(_)) {
                row.phase = phase;
            }
        });
        Ok(())
    }
}
