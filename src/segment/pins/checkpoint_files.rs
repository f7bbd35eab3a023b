//! Takes over files that a checkpoint has linked or copied from an engine's active files. Such a file becomes a draft,
//! and gets its segment's name once the segment has an id.
//!
//! The file then belongs to Ringway, under its final name as on a replica. That name changes only when the change is
//! committed. A crash before the commit leaves a draft that the next start drops. A crash after the commit leaves a
//! draft that gets its name then.

use crate::limits::DRAFTS_OF_FILE_MAX;
use crate::uring::{Errno, FileKind, OpenOptions};

use crate::segment::disk::identity::Identity;
use crate::segment::disk_error::{DiskError, Doing, failed};
use crate::segment::file::stat::{Folders, look_at};
use crate::segment::inventory::record::Ownership;
use crate::segment::path::{PRIVATE_FOLDER, RelativePath};
use crate::segment::pins::table::{DigestError, Digested, PinnedFile};
use crate::segment::private_names::taken_name;
use crate::segment::store::{Inner, Store, Want};

impl Store {
    /// Returns the absolute path of the folder for the links and copies of checkpoints. Their names are made by
    /// `captured_name`. A start empties the folder.
    #[must_use]
    pub fn checkpoints_folder(&self) -> String {
        format!("{}/{PRIVATE_FOLDER}/checkpoints", self.0.options.private)
    }

    /// Digests the file `from` in `checkpoints/` as the future content of `path`, and keeps it like `digest_file`. The
    /// name in `checkpoints/` still belongs to the caller.
    ///
    /// # Errors
    /// The errors of `digest_file`, a file at `path` that is not Ringway's, or a link that cannot be made.
    pub async fn digest_taken(
        &self,
        path: &RelativePath,
        from: &str,
        with_flat: bool,
    ) -> Result<Digested, DigestError> {
        self.digest_checked(path, from, with_flat, None).await
    }

    /// Digests a file as `digest_taken` does. Fails with `EBADMSG` if the digested bytes have another CRC-32.
    pub(crate) async fn digest_checked(
        &self,
        path: &RelativePath,
        from: &str,
        with_flat: bool,
        crc: Option<u32>,
    ) -> Result<Digested, DigestError> {
        {
            let _name = self.0.names.lock(path.clone()).await;
            self.0.check_ours(path).await?;
        }
        let member = self.0.drafting.join([0]);
        self.digest_kept(path, self.keep_taken(from).await?, with_flat, crc, member, None).await
    }

    async fn keep_taken(&self, from: &str) -> Result<PinnedFile, DigestError> {
        let (folder, pins) = (&self.0.folders.checkpoints, &self.0.folders.pins);
        let Some(identity) = look_at(folder, from, from).await? else {
            return Err(failed(Doing::Stat, from)(Errno::NOT_FOUND).into());
        };
        for number in 0..DRAFTS_OF_FILE_MAX {
            let name = taken_name(&identity, number);
            if !self.0.note_draft(&name, None) {
                continue;
            }
            match folder.link(from, pins, &name).await {
                Ok(()) => return self.open_taken(name, identity).await,
                Err(Errno::EXISTS) => {}
                Err(errno) => {
                    self.0.draft_names.borrow_mut().remove(&name);
                    return Err(failed(Doing::Link, from)(errno).into());
                }
            }
        }
        Err(failed(Doing::Link, from)(Errno::EXISTS).into())
    }

    async fn open_taken(&self, name: String, identity: Identity) -> Result<PinnedFile, DigestError> {
        let options = OpenOptions::default();
        match self.0.open_direct(&self.0.folders.pins, &name, identity.bytes, options).await {
            Ok((file, direct)) => Ok(PinnedFile { file, direct, identity, name: Some(name) }),
            Err(errno) => {
                self.unlink_draft(Some(&name)).await;
                Err(failed(Doing::Open, name)(errno).into())
            }
        }
    }
}

impl Inner {
    /// Checks that a name is free, or belongs to a file that has landed there.
    async fn check_ours(&self, path: &RelativePath) -> Result<(), DigestError> {
        let stat = match self.folder_of(path).await {
            Ok(folder) => folder.stat_name(path.name()).await,
            Err(errno) => Err(errno),
        };
        match stat {
            Ok(stat) if stat.kind == FileKind::Regular && self.is_ours(path, &stat.into()) => Ok(()),
            Ok(_) => Err(DigestError::Occupied),
            Err(Errno::NOT_FOUND) => Ok(()),
            Err(errno) => Err(failed(Doing::Open, path)(errno).into()),
        }
    }

    fn is_ours(&self, path: &RelativePath, found: &Identity) -> bool {
        let is_recorded = {
            let table = self.inventory.table();
            let record = table.at_path(path).map(|(record, _)| record);
            record.is_some_and(|record| record.owner == Ownership::Ours && record.identity == *found)
        };
        is_recorded || self.is_landing(path, found)
    }

    /// Returns whether a segment's name is free, or has this file from an attempt that failed. A file that the engine
    /// has put there since is left to the engine.
    pub(in crate::segment) async fn may_name(&self, want: &Want, file: &Identity) -> Result<bool, DiskError> {
        let found = self.look_at_path(&want.path, &Folders::default()).await?;
        Ok(found.is_none_or(|found| found == *file && self.is_landing(&want.path, file)))
    }
}
