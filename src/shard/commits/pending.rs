//! Batch between the digest of its first file and the answer to its caller.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::mem::take;
use std::pin::pin;

use futures_util::future::{join, join_all};

use super::digest::{Drafts, FileError, FileSource};
use super::durable::Patience;
use super::state::Commits;
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::{CHUNK_LEAVES, INLINE_CHANGES_MAX, REGISTRAR_DIGESTS_MAX};
use crate::shard::replica::{Decision, FileIdentity, Performed, Prepared, Preparing, Recognition, Rules};
use crate::shard::types::change::{ChangeError, ChangeOptions, Committed, Durability};
use crate::state::manifest::{Operation, Refusal, is_hidden};
use crate::store::records::Change;
use crate::store::segment::Keeping;
use crate::uring::{Core, Semaphore, deadline};

/// Wait for a commit after which small files get a draft. Their engine may stop waiting, and delete them.
const KEEP_AFTER: Nanos = Nanos::from_millis(100);

/// Most files of a batch that are digested at a time. Those beyond `REGISTRAR_DIGESTS_MAX` need spare descriptors.
const DIGESTS_MAX: usize = 256;
/// Most of them with more than one leaf that are in memory: one for each lane, and as many that are being read.
const READERS_MAX: usize = 2 * CHUNK_LEAVES;

/// Batch that is being prepared, with the files that are kept for it.
pub(crate) struct Pending<'a> {
    commits: &'a Commits,
    pub(crate) batch: Prepared,
    /// Whether each operation makes an object. Empty if none does.
    pub(crate) is_object: Vec<bool>,
    /// Whether the wait for copies goes on while bytes move.
    pub(super) is_patient: bool,
    drafts: Drafts,
    /// Work that still gives the small files their second names.
    keeping: Vec<Keeping>,
    preparing: Option<Preparing<'a>>,
    rights_lost: u64,
}

/// Committed batch, or the manifest's refusal of it.
pub(crate) type Finished = Result<Committed, Refusal>;

impl<'a> Pending<'a> {
    /// Begins a batch that has its terms, and no operations yet.
    pub(crate) async fn begin(commits: &'a Commits, batch: Prepared) -> Self {
        let proposals = &commits.proposals;
        let rights_lost = proposals.rights_lost();
        let preparing = Some(proposals.begin_preparing().await);
        let (is_object, drafts, keeping) = Default::default();
        Self { commits, batch, is_object, is_patient: true, drafts, keeping, preparing, rights_lost }
    }

    /// Adds changes of an engine's files. The small files of a short batch travel in its entry.
    pub(crate) async fn add_files(&mut self, changes: &[Change]) -> Result<(), FileError> {
        if changes.len() > INLINE_CHANGES_MAX {
            return Box::pin(self.add_many(changes)).await;
        }
        self.batch.operations.reserve_exact(changes.len());
        for (ordinal, change) in (0..).zip(changes) {
            let source = FileSource::Inline(&mut self.batch.files, &mut self.keeping, ordinal);
            let (operation, identity) = self.commits.operation_of(change, source, &mut self.drafts).await?;
            self.push(operation, identity);
        }
        Ok(())
    }

    /// Adds a change whose content does not travel in the entry.
    pub(crate) async fn add(&mut self, change: &Change, source: FileSource<'_>) -> Result<(), FileError> {
        let (operation, identity) = self.commits.operation_of(change, source, &mut self.drafts).await?;
        self.push(operation, identity);
        Ok(())
    }

    /// Notes that all files are digested. Drafts may be swept from here on, unless a small file is yet to get one.
    pub(super) fn end_digests(&mut self) {
        self.preparing.take_if(|_| self.keeping.is_empty());
    }

    /// Proposes the batch if all of its changes were `added`, and waits for its durability. In any case, releases the
    /// files that no segment will claim. `asked` has the change of each operation.
    pub(crate) async fn finish(
        &mut self,
        added: Result<(), FileError>,
        asked: &[Change],
        options: ChangeOptions,
    ) -> Result<Finished, ChangeError> {
        // The time limit begins here, because digesting files may take any time.
        let mut until = Core::current().now().plus(options.timeout);
        let decided = match added {
            Ok(()) => {
                debug_assert_eq!(self.batch.operations.len(), asked.len());
                self.propose(until).await
            }
            Err(error) => Box::pin(self.explain(error, asked, options.timeout, &mut until)).await,
        };
        let performed = match decided {
            Ok(Ok(performed)) => performed,
            Ok(Err(refusal)) => {
                Box::pin(self.withdraw(&ChangeError::refused(refusal))).await;
                return Ok(Err(refusal));
            }
            Err(error) => {
                Box::pin(self.withdraw(&error)).await;
                return Err(error);
            }
        };
        let Performed { index, unchanged, .. } = performed;
        let is_applied = self.commits.replica.has_applied(index, until).await;
        let segments = self.applied_segments(asked, performed);
        if !self.drafts.is_empty() {
            Box::pin(self.commits.drop_unclaimed(&self.drafts)).await;
        }
        if options.durability == Durability::Committed || segments.is_empty() {
            return Ok(Ok(self.commits.replication.outcome(index, segments, true)));
        }
        // Only the manifest knows the ids of files that were registered before. No node lacks an id without a segment.
        if unchanged > 0 && !is_applied {
            let committed = self.commits.replication.outcome(index, segments, false);
            return Err(self.commits.not_on_majority(Committed { landed: 1, ..committed }));
        }
        let patience = match self.is_patient {
            true => Patience::WhileBytesMove(options.timeout),
            false => Patience::Until(until),
        };
        Box::pin(self.commits.wait_durable(index, segments, options.durability, patience)).await.map(Ok)
    }

    /// Releases the digested files of a batch that has failed. If the outcome is unknown, the files stay: the manifest
    /// decides whether they are registered. A hidden file is given up in any case.
    pub(super) async fn withdraw(&mut self, error: &ChangeError) {
        self.end_keeping().await;
        self.commits.proposals.count_failure(error);
        let store = &self.commits.replica.store;
        for (path, root) in &self.drafts {
            if *error == ChangeError::OutcomeUnknown && !is_hidden(path.as_str()) {
                store.pins.park_draft(path, *root).await;
            } else {
                store.pins.drop_draft(path, *root).await;
            }
        }
    }

    /// Digests many files at the same time, so that they share the flushes of the disk. Each digest runs to its end,
    /// so that all drafts are known after an error.
    async fn add_many(&mut self, asked: &[Change]) -> Result<(), FileError> {
        let commits = self.commits;
        let readers = Semaphore::new(READERS_MAX);
        let further = REGISTRAR_DIGESTS_MAX..asked.len().min(DIGESTS_MAX);
        let spare = Vec::from_iter(further.map_while(|_| Core::current().spare_descriptors().try_take()));
        for changes in asked.chunks(REGISTRAR_DIGESTS_MAX + spare.len()) {
            let mut own = vec![Vec::new(); changes.len()];
            let each = changes.iter().zip(&mut own);
            let done = join_all(
                each.map(|(change, own)| commits.operation_of(change, FileSource::Among(&readers), own)),
            )
            .await;
            self.drafts.extend(own.into_iter().flatten());
            for digested in done {
                let (operation, identity) = digested?;
                self.push(operation, identity);
            }
        }
        Ok(())
    }

    fn push(&mut self, operation: Operation, identity: Option<FileIdentity>) {
        self.batch.operations.push(operation);
        self.batch.identities.extend(identity);
    }

    /// Proposes the batch. Its files that have no second name get one after `KEEP_AFTER`.
    async fn propose(&mut self, until: Nanos) -> Result<Decision, ChangeError> {
        self.end_digests();
        let Commits { replica, proposals, .. } = self.commits;
        let mut proposing = pin!(proposals.propose(take(&mut self.batch), self.rights_lost, until));
        let decided = if self.has_unlinked() {
            match deadline(Core::current().now().plus(KEEP_AFTER), proposing.as_mut()).await {
                Ok(decided) => decided,
                Err(_) => join(proposing, self.keep_all()).await.0,
            }
        } else {
            proposing.await
        };
        if let Ok(Ok(Performed { index, .. })) = decided
            && self.has_unlinked()
        {
            let _in_time = replica.has_applied(index, until).await;
        }
        self.end_keeping().await;
        decided
    }

    /// Returns the answer for a change whose file was not digested. A growing file may have its path. Or the batch
    /// repeats one that was applied, whose files a later change has deleted. `until` is then the end of a new time-out.
    async fn explain(
        &mut self,
        error: FileError,
        asked: &[Change],
        timeout: Nanos,
        until: &mut Nanos,
    ) -> Result<Decision, ChangeError> {
        let is_seal = matches!(self.batch.rules, Rules::Seal { .. });
        if let Some(refusal) = self.commits.blame_growing(asked, &error).filter(|_| !is_seal) {
            return Ok(Err(refusal));
        }
        self.end_keeping().await;
        *until = Core::current().now().plus(timeout);
        let earlier = match (&error, &self.batch.recognition) {
            (FileError::Digest { .. }, Recognition::Token(token)) => {
                self.commits.proposals.applied_with(token, asked, *until).await?
            }
            _ => None,
        };
        earlier.map(Ok).ok_or(error.into())
    }

    fn has_unlinked(&self) -> bool {
        self.keeping.iter().any(|one| matches!(one, Keeping::Pin(..)))
    }

    async fn keep_all(&mut self) {
        for one in take(&mut self.keeping) {
            self.commits.replica.store.registration.finish_keeping(one).await;
        }
    }

    async fn end_keeping(&mut self) {
        self.keep_all().await;
        self.preparing = None;
    }

    /// Returns the segments of a batch that this node has applied. The id of a new segment is the batch's log index and
    /// the segment's position in the batch. A segment that existed already is found by its path.
    fn applied_segments(
        &self,
        asked: &[Change],
        Performed { index, unchanged, first }: Performed,
    ) -> Vec<SegmentId> {
        let state = self.commits.replica.manifest();
        let sealed = (first..).zip(asked).filter_map(|(ordinal, change)| match change {
            Change::Register(new) | Change::Update(new) => Some((SegmentId { index, ordinal }, &new.path)),
            Change::Delete { .. } => None,
        });
        let roots = LazyCell::new(|| BTreeSet::from_iter(self.drafts.iter().map(|(_, root)| *root)));
        let known = |(id, path): (SegmentId, &String)| {
            let is_object = self.is_object.get((id.ordinal - first) as usize) == Some(&true);
            if unchanged == 0 || is_object || state.entry(&id).is_some() {
                return id;
            }
            // The unchanged operation may be another call's, and a later entry may have replaced this segment.
            let is_meant = |id: SegmentId, root| id.index <= index || roots.contains(&root);
            state.by_path(path).filter(|entry| is_meant(entry.id, entry.root)).map_or(id, |entry| entry.id)
        };
        sealed.map(known).collect()
    }
}
