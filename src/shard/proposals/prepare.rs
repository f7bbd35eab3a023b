//! Turns changes into the operations of a batch. Their files are digested and kept as drafts.

use std::fmt;

use futures_util::future::join_all;

use crate::cluster::Level;
use crate::ids::{Digest, UnixNanos};
use crate::journal::{Change, NewSegment};
use crate::limits::{INLINE_CHANGES_MAX, REGISTRAR_DIGESTS_MAX};
use crate::manifest::{InlineFile, Label, Operation, Reason, Refusal, Registration, SafePath, Tier};
use crate::segment::{Digested, Identity, Keeping, RelativePath, SmallFile};
use crate::uring::Core;

use crate::shard::context::Inner;
use crate::shard::proposals::error::ProposalError;

/// Batches in progress from which on the rate counts more than the latency of each.
const BUSY_BATCHES: usize = 3;

/// Place from which the content of a change's file is read.
pub(in crate::shard) enum Content<'a> {
    /// The engine's file.
    File,
    /// The engine's file. If it is small, its content travels in the log, for the change at this position. The
    /// second list gets each `SmallFile::keeping`.
    Inline(&'a mut Vec<InlineFile>, &'a mut Vec<Keeping>, u32),
    /// A checkpoint's file of this name.
    Captured(&'a str),
}

/// Operations of a batch, and the small files that travel with them.
#[derive(Default)]
pub(super) struct Prepared {
    pub(super) operations: Vec<Operation>,
    pub(super) files: Vec<InlineFile>,
    /// Identity of each file that the operations register.
    pub(super) identities: Vec<FileIdentity>,
    /// Epoch of the writer, if the batch seals a growing file of the manifest.
    pub(super) seal: Option<u64>,
}

/// Inode of a file, and the time of its last change.
type FileIdentity = (u64, UnixNanos);

impl Inner {
    pub(in crate::shard) fn has_many_batches(&self) -> bool {
        self.proposals.preparing.get() >= BUSY_BATCHES
    }

    /// Digests and pins the files, and returns the operations of the batch.
    pub(super) async fn prepare(
        &self,
        asked: &[Change],
        captured: &[String],
        drafts: &mut Vec<(RelativePath, Digest)>,
        keeping: &mut Vec<Keeping>,
    ) -> Result<Prepared, ProposalError> {
        let is_short = asked.len() <= INLINE_CHANGES_MAX;
        if !is_short && captured.is_empty() {
            return Box::pin(self.prepare_many(asked, drafts)).await;
        }
        let (mut operations, mut files) = (Vec::with_capacity(asked.len()), Vec::new());
        let mut identities = Vec::new();
        // The replicas have the bytes of a growing file already.
        let seal = self.epoch_of_seal(asked);
        let is_inline = is_short && seal.is_none() && self.proposals.level.get() >= Level::INLINE;
        for (ordinal, change) in (0..).zip(asked) {
            let content = match captured.get(operations.len()) {
                Some(name) => Content::Captured(name),
                None if is_inline => Content::Inline(&mut files, keeping, ordinal),
                None => Content::File,
            };
            let (operation, identity) = self.operation_of(change, content, drafts).await?;
            operations.push(operation);
            identities.extend(identity);
        }
        Ok(Prepared { operations, files, identities, seal })
    }

    /// Digests many files at the same time, so that they share the flushes of the disk. Each digest runs to its end,
    /// so that the caller knows all drafts after an error.
    async fn prepare_many(
        &self,
        asked: &[Change],
        drafts: &mut Vec<(RelativePath, Digest)>,
    ) -> Result<Prepared, ProposalError> {
        let (mut operations, mut identities) = (Vec::with_capacity(asked.len()), Vec::new());
        for changes in asked.chunks(REGISTRAR_DIGESTS_MAX) {
            let mut own = vec![Vec::new(); changes.len()];
            let each = changes.iter().zip(&mut own);
            let done =
                join_all(each.map(|(change, own)| self.operation_of(change, Content::File, own))).await;
            drafts.extend(own.into_iter().flatten());
            for prepared in done {
                let (operation, identity) = prepared?;
                operations.push(operation);
                identities.extend(identity);
            }
        }
        Ok(Prepared { operations, files: Vec::new(), identities, seal: None })
    }

    /// Digests and pins the file of one change, if it has one, and returns the change's operation with that file.
    pub(in crate::shard) async fn operation_of(
        &self,
        asked: &Change,
        content: Content<'_>,
        drafts: &mut Vec<(RelativePath, Digest)>,
    ) -> Result<(Operation, Option<FileIdentity>), ProposalError> {
        let (update, NewSegment { path, flat, tier, labels, facts }) = match asked {
            Change::Delete { path, reason } => {
                check_path(path)?;
                return Ok((Operation::Delete { path: path.clone(), reason: reason.clone() }, None));
            }
            Change::Register(new) => (false, new),
            Change::Update(new) => (true, new),
        };
        // Boxed, to keep the future small for a change without a file.
        let digested = Box::pin(self.digest(path, (content, flat.is_some()), drafts)).await?;
        let Identity { inode, bytes, modified, .. } = digested.identity;
        if facts.is_some_and(|facts| !facts.describes(bytes, inode, modified)) {
            return Err(ProposalError::Changed { path: path.clone() });
        }
        if let Some((expected, found)) = flat.zip(digested.flat).filter(|(expected, found)| expected != found)
        {
            return Err(ProposalError::FlatDiffers { path: path.clone(), expected, found });
        }
        let labels = labels.iter().map(|(name, value)| Label { name: name.clone(), value: value.clone() });
        let registration = Registration {
            path: path.clone(),
            bytes: digested.len,
            root: digested.root,
            flat: *flat,
            origin: self.node,
            sealed_at: Core::current().wall(),
            tier: Tier(*tier),
            labels: labels.collect(),
        };
        let operation =
            if update { Operation::Update(registration) } else { Operation::Register(registration) };
        Ok((operation, Some((inode, modified))))
    }

    /// Returns the error of changes that could not be prepared. If a growing file has the path at fault, that is the
    /// cause: its file is on another node, or changes while it is read.
    pub(in crate::shard) fn blame_growing(&self, asked: &[Change], error: ProposalError) -> ProposalError {
        let (ProposalError::Digest { path, .. } | ProposalError::Changed { path }) = &error else {
            return error;
        };
        let grows =
            self.group().machine().borrow().growing(path).is_some() && self.epoch_of_seal(asked).is_none();
        match (0..).zip(asked).find(|(_, change)| grows && change.path() == path) {
            Some((ordinal, _)) => {
                ProposalError::Refused(Refusal::Operation { ordinal, reason: Reason::Growing })
            }
            None => error,
        }
    }

    async fn digest(
        &self,
        path: &str,
        (content, with_flat): (Content<'_>, bool),
        drafts: &mut Vec<(RelativePath, Digest)>,
    ) -> Result<Digested, ProposalError> {
        let relative = check_path(path)?;
        let refused = |error| ProposalError::Digest { path: path.to_owned(), error };
        self.store.check_pins_have_room().map_err(refused)?;
        let digested = match content {
            Content::File => Box::pin(self.store.digest_with(&relative, with_flat)).await,
            Content::Captured(name) => Box::pin(self.store.digest_taken(&relative, name, with_flat)).await,
            Content::Inline(files, tasks, ordinal) => {
                let digested = self.store.digest_small(&relative, with_flat, self.has_many_batches()).await;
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
}

pub(in crate::shard) fn check_path(path: &str) -> Result<RelativePath, ProposalError> {
    let refuse = |why: &dyn fmt::Display| ProposalError::Path {
        path: path.escape_debug().to_string(),
        why: why.to_string(),
    };
    SafePath::parse(path).map_err(|error| refuse(&error))?;
    RelativePath::parse(path).map_err(|error| refuse(&error))
}
