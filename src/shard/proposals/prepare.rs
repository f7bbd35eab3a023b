//! Turns changes into the operations of a batch. Their files are digested and kept as drafts.

use std::fmt;
use std::rc::Rc;

use futures_util::future::join_all;

use super::error::ProposalError;
use crate::cluster::Level;
use crate::ids::{Digest, NodeId, UnixNanos};
use crate::journal::{Change, NewSegment};
use crate::limits::{INLINE_CHANGES_MAX, REGISTRAR_DIGESTS_MAX};
use crate::manifest::{
    InlineFile, Label, NO_ORIGIN, Operation, Reason, Refusal, Registration, SafePath, Tier,
};
use crate::segment::{Digested, Identity, Keeping, RelativePath, SmallFile};
use crate::shard::context::Inner;
use crate::uring::Core;

/// Batches in progress from which on the rate counts more than the latency of each.
const BUSY_BATCHES: usize = 3;

/// Place from which the content of a change's file is read.
pub(crate) enum Content<'a> {
    /// The engine's file.
    File,
    /// The engine's file. If it is small, its content travels in the log, for the change at this position. The
    /// second list gets each `SmallFile::keeping`.
    Inline(&'a mut Vec<InlineFile>, &'a mut Vec<Keeping>, u32),
    /// A checkpoint's file of this name.
    Captured(&'a str),
}

/// Content of an object, for which no file is read.
#[derive(Clone)]
pub(crate) struct ObjectContent {
    pub(in crate::shard) bytes: u64,
    pub(in crate::shard) root: Digest,
    /// Bytes that travel in the entry.
    pub(in crate::shard) inline: Option<Rc<Vec<u8>>>,
    /// Path of the source, if the object is a copy.
    pub(in crate::shard) copy_of: Option<String>,
    /// Time of the object, if that is not the present one.
    pub(in crate::shard) put_at: Option<UnixNanos>,
}

/// Contents of the changes that make objects, by their positions. `None` for a batch under the rules before level 13.
pub(crate) type Objects<'a> = Option<&'a [Option<ObjectContent>]>;

/// Operations of a batch, and the small files that travel with them.
#[derive(Default)]
pub(super) struct Prepared {
    pub(super) operations: Vec<Operation>,
    pub(super) files: Vec<InlineFile>,
    /// Identity of each file that the operations register.
    pub(super) identities: Vec<FileIdentity>,
    /// Epoch of the writer, if the batch seals a growing file of the manifest.
    pub(super) seal: Option<u64>,
    /// Whether the batch follows the rules of objects.
    pub(super) is_v13: bool,
    /// Position and source of each copy.
    pub(super) copies: Vec<(usize, String)>,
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
        objects: Objects<'_>,
        drafts: &mut Vec<(RelativePath, Digest)>,
        keeping: &mut Vec<Keeping>,
    ) -> Result<Prepared, ProposalError> {
        let Some(objects) = objects else {
            return self.prepare_files(asked, captured, drafts, keeping).await;
        };
        let object_at = |at: usize| objects.get(at).and_then(Option::as_ref);
        let others = asked.iter().enumerate().filter(|(at, _)| object_at(*at).is_none());
        let others = Vec::from_iter(others.map(|(_, change)| change.clone()));
        let read = self.prepare_files(&others, captured, drafts, keeping).await?;
        let (mut operations, mut files) = ((0..).zip(read.operations), read.files.into_iter().peekable());
        let mut all = Prepared { identities: read.identities, is_v13: true, ..Prepared::default() };
        for (ordinal, (at, change)) in (0..).zip(asked.iter().enumerate()) {
            if let (Change::Update(new), Some(object)) = (change, object_at(at)) {
                let now = registration(new, object.bytes, object.root, NO_ORIGIN);
                let sealed_at = object.put_at.unwrap_or(now.sealed_at);
                all.operations.push(Operation::Update(Registration { sealed_at, ..now }));
                let content = object.inline.as_deref().cloned();
                all.files.extend(content.map(|content| InlineFile {
                    ordinal,
                    inode: 0,
                    modified: UnixNanos(0),
                    content,
                }));
                all.copies.extend(object.copy_of.clone().map(|source| (at, source)));
            } else {
                let (read_at, operation) = operations.next().expect("only updates make objects");
                all.operations.push(operation);
                let file = files.next_if(|file| file.ordinal == read_at);
                all.files.extend(file.map(|file| InlineFile { ordinal, ..file }));
            }
        }
        Ok(all)
    }

    /// Prepares changes of which none makes an object.
    async fn prepare_files(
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
        Ok(Prepared { operations, files, identities, seal, ..Prepared::default() })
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
        Ok(Prepared { operations, identities, ..Prepared::default() })
    }

    /// Digests and pins the file of one change, if it has one, and returns the change's operation with that file.
    pub(in crate::shard) async fn operation_of(
        &self,
        asked: &Change,
        content: Content<'_>,
        drafts: &mut Vec<(RelativePath, Digest)>,
    ) -> Result<(Operation, Option<FileIdentity>), ProposalError> {
        let (update, new @ NewSegment { path, flat, facts, .. }) = match asked {
            Change::Delete { path, reason } => {
                check_path(path)?;
                return Ok((Operation::Delete { path: path.clone(), reason: reason.clone() }, None));
            }
            Change::Register(new) => (false, new),
            Change::Update(new) => (true, new),
        };
        // Boxed, to keep the future small for a change without a file.
        let digested = Box::pin(self.digest(path, content, flat.is_some(), drafts)).await?;
        let Identity { inode, bytes, modified, .. } = digested.identity;
        if facts.is_some_and(|facts| !facts.describes(bytes, inode, modified)) {
            return Err(ProposalError::Changed { path: path.clone() });
        }
        if let Some((expected, found)) = flat.zip(digested.flat).filter(|(expected, found)| expected != found)
        {
            return Err(ProposalError::FlatDiffers { path: path.clone(), expected, found });
        }
        let registration = registration(new, digested.len, digested.root, self.node);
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
        content: Content<'_>,
        with_flat: bool,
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

fn registration(new: &NewSegment, bytes: u64, root: Digest, origin: NodeId) -> Registration {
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

pub(crate) fn check_path(path: &str) -> Result<RelativePath, ProposalError> {
    let refuse = |why: &dyn fmt::Display| ProposalError::Path {
        path: path.escape_debug().to_string(),
        why: why.to_string(),
    };
    SafePath::parse(path).map_err(|error| refuse(&error))?;
    RelativePath::parse(path).map_err(|error| refuse(&error))
}
