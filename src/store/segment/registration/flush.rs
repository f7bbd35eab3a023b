//! Flushes the files that engines have written, and distrusts one whose flush has failed.
//!
//! Linux reports a lost write once, and keeps the bytes in the page cache as if they were written. A second flush
//! therefore succeeds and proves nothing. Such a file counts as durable only if a direct read returns the content that
//! the page cache had. A file that was hashed by direct reads has no such content, and has to be written again.
//!
//! A failing disk may take no record of the failure. So each file that is older than the process is read twice, from
//! the page cache and from the disk. That also holds for a file that has changed since its failure.

use futures_util::future::join;

use crate::base::broken::{self, Broken};
use crate::base::ids::Digest;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk::look::{identity_of, open_past_cache};
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::path::RelativePath;
use crate::uring::{Core, File, OpenOptions, Stat};

use super::pin::DigestError;
use super::state::Registration;

/// Identity of a file, and the root of its content.
type Content = (Identity, Digest);

impl Registration {
    /// Makes the content and the second name of a draft durable.
    pub(super) async fn sync_draft(
        &self,
        file: &File,
        path: &RelativePath,
        of: Content,
    ) -> Result<(), DiskError> {
        let (content, name) = join(self.sync_content(file, path, of), self.pins.folder_sync.sync()).await;
        content?;
        name.map_err(failed(Doing::SyncFolder, "pins"))
    }

    /// Makes the content of a file durable, and remembers a failure.
    pub(super) async fn sync_content(
        &self,
        file: &File,
        path: &RelativePath,
        of: Content,
    ) -> Result<(), DiskError> {
        let synced = file.sync_segment().await;
        if synced.is_err() && !broken::is(Broken::FailedFlushForgotten) {
            self.unflushed.borrow_mut().insert(key(&of.0), (of.0, (!file.is_direct()).then_some(of.1)));
        }
        synced.map_err(failed(Doing::SyncData, path))
    }

    /// Returns whether a file's flush has failed, and the file was not written since.
    pub(super) fn is_unflushed(&self, file: &Identity) -> bool {
        self.unflushed.borrow().get(&key(file)).is_some_and(|(then, _)| then == file)
    }

    /// Trusts such a file again if the disk has its content, and fails otherwise. `pin` is its name in `pins/`.
    pub(super) async fn trust_unflushed(
        &self,
        path: &RelativePath,
        pin: Option<&str>,
        identity: Identity,
    ) -> Result<(), DigestError> {
        let root = self.unflushed.borrow().get(&key(&identity)).and_then(|(_, root)| *root);
        let root = root.ok_or(DigestError::LostWrite)?;
        let file = self.open_again(path, pin, true).await?.ok_or(DigestError::LostWrite)?;
        file.leave_cache(identity.bytes).await;
        if self.root_unchanged(file, path, identity).await? != root {
            return Err(DigestError::LostWrite);
        }
        self.unflushed.borrow_mut().remove(&key(&identity));
        Ok(())
    }

    /// Returns whether a flush of the file may have failed, although the next one reports nothing.
    pub(super) fn may_be_unflushed(&self, stat: &Stat) -> bool {
        // A time in the future is from before the clock was set back.
        let is_older = |at| !(at..=Core::current().wall()).contains(&stat.born.unwrap_or(stat.modified));
        let is_doubted = self.base.disk.reopened_at.is_some_and(is_older)
            || self.unflushed.borrow().contains_key(&(stat.device, stat.inode));
        is_doubted && stat.bytes > 0
    }

    /// Checks that the page cache and the disk agree about a flushed file. `file` has been hashed from one of them.
    pub(super) async fn compare_with_disk(
        &self,
        file: &File,
        path: &RelativePath,
        pin: Option<&str>,
        of: Content,
    ) -> Result<(), DigestError> {
        let (identity, root) = of;
        if file.bypasses_cache() && file.resident(0, identity.bytes).await == Ok(0) {
            return Ok(());
        }
        let other = self.open_again(path, pin, !file.is_direct()).await?.unwrap_or_else(|| file.clone());
        if !file.is_direct() {
            other.leave_cache(identity.bytes).await;
        }
        let mut other_root = self.root_unchanged(other, path, identity).await?;
        // Some file systems serve direct reads from the page cache, so that neither read has reached the disk.
        if other_root == root && file.is_direct() && !file.bypasses_cache() {
            file.leave_cache(identity.bytes).await;
            other_root = self.root_unchanged(file.clone(), path, identity).await?;
        }
        if other_root == root {
            self.unflushed.borrow_mut().remove(&key(&identity));
            return Ok(());
        }
        self.unflushed.borrow_mut().insert(key(&identity), (identity, (!file.is_direct()).then_some(root)));
        Err(DigestError::LostWrite)
    }

    /// Opens a file by its name in `pins/`, or else by its path. Returns `None` if direct I/O is asked for in vain.
    async fn open_again(
        &self,
        path: &RelativePath,
        pin: Option<&str>,
        direct: bool,
    ) -> Result<Option<File>, DiskError> {
        let opened = async {
            let (folder, name) = match pin {
                Some(pin) => (self.pins.folder.clone(), pin),
                None => (self.base.directory.folder_of(path).await?, path.name()),
            };
            match direct {
                true => Ok(open_past_cache(&folder, name).await?.map(|(file, _)| file)),
                false => folder.open(name, OpenOptions::default()).await.map(Some),
            }
        };
        opened.await.map_err(failed(Doing::Open, path))
    }

    /// Returns the root of a file's content, if the file still has this identity afterwards.
    async fn root_unchanged(
        &self,
        file: File,
        path: &RelativePath,
        expected: Identity,
    ) -> Result<Digest, DigestError> {
        let hashing = self.base.digests.tree_and_flat(
            file.clone(),
            file.is_direct(),
            path.as_str(),
            expected.bytes,
            false,
        );
        let (tree, _) = hashing.await?;
        let found = identity_of(&file, path.as_str()).await?;
        if found == expected { Ok(tree.root) } else { Err(DigestError::Changed { expected, found }) }
    }
}

fn key(file: &Identity) -> (u64, u64) {
    (file.device, file.inode)
}
