//! Flushes the files that engines have written, and distrusts one whose flush has failed.
//!
//! Linux reports a lost write once, and keeps the bytes in the page cache as if they were written. A second flush
//! therefore succeeds and proves nothing. Such a file counts as durable only if a direct read returns the content that
//! the page cache had. A file that was hashed by direct reads has no such content, and has to be written again. The
//! store knows of the failure until its process ends.

use futures_util::future::join;

use crate::broken::{self, Broken};
use crate::ids::Digest;
use crate::uring::File;

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::hash::identity_of;
use crate::segment::file::reader::open_past_cache;
use crate::segment::path::RelativePath;
use crate::segment::pins::table::DigestError;
use crate::segment::store::Inner;

/// Identity of a file, and the root of its content.
type Content = (Identity, Digest);

impl Inner {
    /// Makes the content and the second name of a draft durable.
    pub(super) async fn sync_draft(
        &self,
        file: &File,
        path: &RelativePath,
        of: Content,
    ) -> Result<(), DiskError> {
        let (content, name) = join(self.sync_content(file, path, of), self.folders.pins_sync.sync()).await;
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

    /// Checks that the disk has the content of such a file, and trusts the file again. `pin` is its name in `pins/`.
    pub(super) async fn check_unflushed(
        &self,
        path: &RelativePath,
        pin: Option<&str>,
        identity: Identity,
    ) -> Result<(), DigestError> {
        let root = self.unflushed.borrow().get(&key(&identity)).and_then(|(_, root)| *root);
        let root = root.ok_or(DigestError::LostWrite)?;
        let opened = match pin {
            Some(pin) => open_past_cache(&self.folders.pins, pin).await,
            None => async { open_past_cache(&self.folder_of(path).await?, path.name()).await }.await,
        };
        let file = opened.map_err(failed(Doing::Open, path))?.ok_or(DigestError::LostWrite)?;
        let found = identity_of(&file.0, path.as_str()).await?;
        if found != identity {
            return Err(DigestError::Changed { expected: identity, found });
        }
        if self.tree(&file, path.as_str(), identity.bytes).await?.root != root {
            return Err(DigestError::LostWrite);
        }
        self.unflushed.borrow_mut().remove(&key(&identity));
        Ok(())
    }
}

fn key(file: &Identity) -> (u64, u64) {
    (file.device, file.inode)
}
