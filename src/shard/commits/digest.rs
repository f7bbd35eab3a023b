//! Turns a change into an operation. Its file is digested, and kept as a draft.

use std::fmt;

use super::state::Commits;
use crate::base::ids::{Digest, NodeId};
use crate::shard::replica::FileIdentity;
use crate::shard::types::change::ChangeError;
use crate::state::manifest::{InlineFile, Label, Operation, Reason, Refusal, Registration, SafePath, Tier};
use crate::store::records::{Change, NewSegment};
use crate::store::segment::{DigestError, Digested, Identity, Keeping, RelativePath, SmallFile};
use crate::uring::{Core, Semaphore};

/// Paths and roots of digested files whose entry is not committed yet.
pub(crate) type Drafts = Vec<(RelativePath, Digest)>;

/// Reason why a change did not become an operation, so that nothing was proposed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    /// No manifest accepts the path, which is escaped here.
    #[error("{why}")]
    Path { path: String, why: String },
    #[error("{error}")]
    Digest { path: String, error: DigestError },
    #[error("the file is not as it was when it was chosen")]
    Changed { path: String },
    #[error("the file has the SHA-256 {found}, not {expected} as given")]
    FlatDiffers { path: String, expected: Digest, found: Digest },
}

/// Place from which the content of a change's file is read.
pub(crate) enum FileSource<'a> {
    /// The engine's file.
    File,
    /// The engine's file, as one of many. The permits bound the memory for reading the larger ones.
    Among(&'a Semaphore),
    /// The engine's file. If it is small, its content travels in the log, for the change at this position. The
    /// second list gets each `SmallFile::keeping`.
    Inline(&'a mut Vec<InlineFile>, &'a mut Vec<Keeping>, u32),
    /// A private file of this name, such as that of a checkpoint.
    Private(&'a str),
}

impl Commits {
    /// Digests and pins the file of one change, if it has one, and returns the change's operation with that file.
    pub(crate) async fn operation_of(
        &self,
        asked: &Change,
        source: FileSource<'_>,
        drafts: &mut Drafts,
    ) -> Result<(Operation, Option<FileIdentity>), FileError> {
        let (update, new @ NewSegment { path, flat, facts, .. }) = match asked {
            Change::Delete { path, reason } => {
                check_path(path)?;
                return Ok((Operation::Delete { path: path.clone(), reason: reason.clone() }, None));
            }
            Change::Register(new) => (false, new),
            Change::Update(new) => (true, new),
        };
        // Boxed, to keep the future small for a change without a file.
        let digested = Box::pin(self.digest(path, source, flat.is_some(), drafts)).await?;
        let Identity { inode, bytes, modified, .. } = digested.identity;
        if facts.is_some_and(|facts| !facts.describes(bytes, inode, modified)) {
            return Err(FileError::Changed { path: path.clone() });
        }
        if let Some((expected, found)) = flat.zip(digested.flat).filter(|(expected, found)| expected != found)
        {
            return Err(FileError::FlatDiffers { path: path.clone(), expected, found });
        }
        let registration = registration(new, digested.len, digested.root, self.replica.node);
        let operation =
            if update { Operation::Update(registration) } else { Operation::Register(registration) };
        Ok((operation, Some((inode, modified))))
    }

    async fn digest(
        &self,
        path: &str,
        source: FileSource<'_>,
        with_flat: bool,
        drafts: &mut Drafts,
    ) -> Result<Digested, FileError> {
        let relative = check_path(path)?;
        let refused = |error| FileError::Digest { path: path.to_owned(), error };
        self.replica.store.registration.check_pins_have_room().map_err(refused)?;
        let digested = match source {
            FileSource::File => {
                Box::pin(self.replica.store.registration.digest_with(&relative, with_flat)).await
            }
            FileSource::Among(readers) => {
                Box::pin(self.replica.store.registration.digest_among(&relative, with_flat, Some(readers)))
                    .await
            }
            FileSource::Private(name) => {
                Box::pin(self.replica.store.registration.digest_taken(&relative, name, with_flat)).await
            }
            FileSource::Inline(files, tasks, ordinal) => {
                let digested = self
                    .replica
                    .store
                    .registration
                    .digest_small(&relative, with_flat, self.proposals.has_many_batches())
                    .await;
                digested.map(|(digested, small)| {
                    let Identity { inode, modified, .. } = digested.identity;
                    if let Some(SmallFile { content, keeping }) = small {
                        files.push(InlineFile { ordinal, inode, modified, content });
                        tasks.extend(keeping);
                    }
                    digested
                })
            }
        };
        let digested = digested.map_err(refused)?;
        drafts.push((relative, digested.root));
        Ok(digested)
    }

    /// Returns the refusal of a change whose file could not be digested because it is a growing one. Such a file is on
    /// another node, or changes while it is read.
    pub(crate) fn blame_growing(&self, asked: &[Change], error: &FileError) -> Option<Refusal> {
        let (FileError::Digest { path, .. } | FileError::Changed { path }) = error else { return None };
        self.replica.manifest().growing(path)?;
        let (ordinal, _) = (0..).zip(asked).find(|(_, change)| change.path() == path)?;
        Some(Refusal::Operation { ordinal, reason: Reason::Growing })
    }

    /// Releases the digested files that no segment will claim, because the store holds the registered segment already.
    pub(crate) async fn drop_unclaimed(&self, drafts: &[(RelativePath, Digest)]) {
        for (path, root) in drafts {
            let is_held = {
                let state = self.replica.manifest();
                let entry = state.by_path(path.as_str()).filter(|entry| entry.root == *root);
                entry.is_some_and(|entry| self.replica.store.is_held(entry.id, entry.root))
            };
            if is_held {
                self.replica.store.pins.drop_draft(path, *root).await;
            } else {
                self.replica.store.pins.park_draft(path, *root).await;
            }
        }
    }
}

impl From<FileError> for ChangeError {
    fn from(error: FileError) -> Self {
        match error {
            FileError::Path { path, why } => Self::Path { path, why },
            FileError::Changed { path } | FileError::Digest { path, error: DigestError::Changed { .. } } => {
                Self::Changed { path }
            }
            FileError::Digest { path, error: DigestError::Disk(error) } if error.is_disk_full() => {
                Self::DiskFull { why: format!("{path}: {error}") }
            }
            FileError::Digest { path, error } => Self::File { path, why: error.to_string() },
            FileError::FlatDiffers { path, expected, found } => Self::FlatDiffers { path, expected, found },
        }
    }
}

/// Returns the registration of a file with this content.
pub(crate) fn registration(new: &NewSegment, bytes: u64, root: Digest, origin: NodeId) -> Registration {
    let labels = new.labels.iter().map(|(name, value)| Label { name: name.clone(), value: value.clone() });
    Registration {
        path: new.path.clone(),
        bytes,
        root,
        flat: new.flat,
        origin,
        sealed_at: Core::current().wall(),
        tier: Tier(new.tier),
        labels: labels.collect(),
    }
}

/// Returns a path if the manifest and the disks accept it.
pub(crate) fn check_path(path: &str) -> Result<RelativePath, FileError> {
    let refuse = |why: &dyn fmt::Display| FileError::Path {
        path: path.escape_debug().to_string(),
        why: why.to_string(),
    };
    SafePath::parse(path).map_err(|error| refuse(&error))?;
    RelativePath::parse(path).map_err(|error| refuse(&error))
}
