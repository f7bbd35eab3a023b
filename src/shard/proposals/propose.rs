//! Brings a batch of changes into the manifest. [`Shard::perform`] takes these steps:
//! 1. Digest and pin the files at the origin.
//! 2. Propose the batch.
//! 3. Wait for the durability level that the caller asked for.
//!
//! A proposal keeps its number when it is sent again, across elections and leaders. So it is applied at most once. If
//! the time runs out after a proposal was sent, the answer is [`ProposalError::OutcomeUnknown`], and the caller need
//! not guess.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::mem::take;
use std::pin::{Pin, pin};
use std::rc::Rc;

use futures_util::future::join;

use super::attempt::{Attempt, Encoded};
use super::condition::CONDITIONS_LEVEL;
use super::encoding::encode;
use super::error::ProposalError;
use super::prepare::{Objects, Prepared};
use super::repetition::Recognition;
use super::session_numbers::ProposalId;
use super::shared_entry::Shared;
use crate::cluster::Level;
use crate::ids::{Digest, LogIndex, Nanos, NodeId, SegmentId};
use crate::journal::Change;
use crate::limits::ENTRY_BYTES_MAX;
use crate::manifest::{Batch, CommandV10, Outcome, Refusal, Ticket, is_hidden};
use crate::segment::{Keeping, RelativePath};
use crate::shard::context::{Inner, Shard};
use crate::types::change::{BatchRequest, Committed, Durability};
use crate::types::condition::Condition;
use crate::uring::{Core, deadline, sleep};

/// Pause between attempts while there is no leader.
const RETRY: Nanos = Nanos::from_millis(20);
/// Wait for a commit after which small files get a draft. Their engine may stop waiting, and delete them.
const KEEP_AFTER: Nanos = Nanos::from_millis(100);

impl Shard {
    /// Applies a batch of changes, and waits for the durability level.
    ///
    /// # Errors
    /// The batch was not applied, or is not known to be applied.
    pub fn perform(&self, request: BatchRequest) -> impl Future<Output = Result<Committed, ProposalError>> {
        self.perform_once(request, Recognition::Results)
    }

    /// Applies a batch as `perform` does. A repetition of a batch that was applied gets the answer of that batch.
    ///
    /// # Errors
    /// The batch was not applied, or is not known to be applied.
    pub fn perform_once(
        &self,
        request: BatchRequest,
        recognition: Recognition,
    ) -> impl Future<Output = Result<Committed, ProposalError>> {
        self.perform_with(request, recognition, None)
    }

    /// Applies a batch as `perform_once` does. Some of its changes may make objects.
    pub(in crate::shard) async fn perform_with(
        &self,
        request: BatchRequest,
        recognition: Recognition,
        objects: Objects<'_>,
    ) -> Result<Committed, ProposalError> {
        let BatchRequest { conditions, changes: asked, captured, durability, timeout, compacts } = request;
        let inner = &self.0;
        let has_token = matches!(recognition, Recognition::Token(_));
        let level = if has_token { Level::RECEIPTS } else { CONDITIONS_LEVEL };
        if (has_token || !conditions.is_empty()) && !inner.reaches_level(level).await {
            // A node without a leader may know an earlier level.
            return Err(match inner.group().live_leader() {
                Some(_) => ProposalError::NoConditions,
                None => ProposalError::NoLeader { last: inner.group().leader() },
            });
        }
        let (mut drafts, lost_before) = (Vec::new(), inner.rights_lost());
        let (mut keeping, mut preparing) = (Vec::new(), Some(Preparing::begin(inner).await));
        let proposed = async {
            let prepared = inner.prepare(&asked, &captured, objects, &mut drafts, &mut keeping).await;
            let prepared = prepared.map_err(|error| inner.blame_growing(&asked, error))?;
            preparing.take_if(|_| keeping.is_empty());
            inner.confirm_seals(&asked, timeout).await?;
            inner.check_right(lost_before)?;
            // The time limit begins here, because digesting files may take any time.
            let until = Core::current().now().plus(timeout);
            let is_plain = conditions.is_empty() && !compacts && matches!(recognition, Recognition::Results);
            let proposing = pin!(async {
                let shared =
                    if is_plain { inner.share_entry(prepared, until).await } else { Shared::Alone(prepared) };
                let mut prepared = match shared {
                    Shared::Decided(result) => return result,
                    Shared::Alone(prepared) => prepared,
                };
                inner.check_right(lost_before)?;
                let terms = (&conditions[..], &recognition, compacts);
                Box::pin(inner.propose_once(&mut prepared, terms, until)).await
            });
            let done = inner.keep_if_slow(proposing, &mut keeping).await;
            done.map(|done| (done, until))
        };
        let mut proposed = proposed.await;
        if let Ok((Performed { index, .. }, until)) = proposed
            && has_unlinked(&keeping)
        {
            inner.wait_applied_here(index, until).await;
        }
        inner.keep_all(keeping).await;
        drop(preparing);
        if let (Err(ProposalError::Digest { .. }), Recognition::Token(token)) = (&proposed, &recognition) {
            proposed =
                Box::pin(self.applied_with(token, &asked, timeout)).await.transpose().unwrap_or(proposed);
        }
        let (performed, until) = match proposed {
            Ok(done) => done,
            Err(error) => {
                error.counter(&inner.proposals.stats).count();
                Box::pin(inner.withdraw(&drafts, &error)).await;
                return Err(error);
            }
        };
        let segments = inner.applied_segments(&asked, &drafts, objects, performed, until).await;
        if !drafts.is_empty() {
            Box::pin(inner.drop_unclaimed(&drafts)).await;
        }
        Ok(inner.wait_landed(performed.index, segments, durability, until).await)
    }
}

fn count(nodes: &[NodeId]) -> u32 {
    u32::try_from(nodes.len()).unwrap_or(u32::MAX)
}

fn has_unlinked(keeping: &[Keeping]) -> bool {
    keeping.iter().any(|one| matches!(one, Keeping::Pin(..)))
}

/// Guard that is held while files are digested. Drafts are not swept meanwhile.
pub(crate) struct Preparing<'a>(&'a Inner);

impl<'a> Preparing<'a> {
    pub(in crate::shard) async fn begin(inner: &'a Inner) -> Self {
        inner.changed.until(|| (!inner.proposals.sweeping.get()).then_some(())).await;
        inner.proposals.preparing.set(inner.proposals.preparing.get() + 1);
        Self(inner)
    }
}

impl Drop for Preparing<'_> {
    fn drop(&mut self) {
        let left = self.0.proposals.preparing.get() - 1;
        self.0.proposals.preparing.set(left);
        if left == 0 {
            self.0.changed.notify();
        }
    }
}

/// Answer of a leader to a proposal.
pub(crate) struct Answered {
    pub(in crate::shard) index: LogIndex,
    pub(in crate::shard) outcome: Outcome,
    /// Whether no earlier attempt at the same bytes was sent.
    pub(in crate::shard) is_first: bool,
}

/// Batch that was applied.
#[derive(Clone, Copy)]
pub(crate) struct Performed {
    pub(in crate::shard) index: LogIndex,
    /// Number of operations that changed nothing, because the manifest had their result already.
    pub(in crate::shard) unchanged: u32,
    /// Position of the first operation in the entry, which other calls may share.
    pub(super) first: u32,
}

impl Inner {
    /// Waits for a proposal. Its files that have no second name get one after `KEEP_AFTER`.
    async fn keep_if_slow<F: Future>(
        &self,
        mut proposing: Pin<&mut F>,
        keeping: &mut Vec<Keeping>,
    ) -> F::Output {
        if !has_unlinked(keeping) {
            return proposing.await;
        }
        match deadline(Core::current().now().plus(KEEP_AFTER), proposing.as_mut()).await {
            Ok(done) => done,
            Err(_) => join(proposing, self.keep_all(take(keeping))).await.0,
        }
    }

    async fn keep_all(&self, keeping: Vec<Keeping>) {
        for one in keeping {
            self.store.finish_keeping(one).await;
        }
    }

    pub(super) fn count_commit(&self, begun: Nanos) {
        self.proposals.stats.committed.count();
        self.proposals.stats.commit.count(Core::current().now().since(begun));
    }

    /// Proposes a batch until its outcome is known or the time runs out. At most one of the attempts is applied.
    pub(super) async fn propose_once(
        self: &Rc<Self>,
        prepared: &mut Prepared,
        (conditions, recognition, compacts): (&[Condition], &Recognition, bool),
        until: Nanos,
    ) -> Result<Performed, ProposalError> {
        let (begun, mut name) = (Core::current().now(), self.name_of(recognition, conditions, prepared));
        loop {
            let id @ ProposalId { session, number, low_water } = self.ticket_for(compacts, until).await?;
            let proposed_at = Core::current().wall();
            let batch =
                Batch { session, number, low_water, proposed_at, operations: take(&mut prepared.operations) };
            let (bytes, format, batch, kept) =
                encode(batch, conditions, take(&mut prepared.files), name, prepared.seal, prepared.is_v13);
            (prepared.operations, prepared.files) = (batch.operations, kept);
            let is_taken = |index| match recognition {
                Recognition::Files(caller) => !self.proposals.winners.claim(index, caller),
                Recognition::Results | Recognition::Token(_) => false,
            };
            match self.propose_numbered(id, Encoded { bytes: &bytes, format }, until).await? {
                // Another caller has this success, so this one is no repetition.
                Some(performed) if name.is_some() && is_taken(performed.index) => name = None,
                Some(performed) => {
                    self.count_commit(begun);
                    return Ok(performed);
                }
                None => {}
            }
        }
    }

    /// Proposes a command of this node's session, as `propose_once` proposes a batch.
    pub(in crate::shard) async fn propose_with_ticket(
        self: &Rc<Self>,
        command: &dyn Fn(Ticket) -> CommandV10,
        until: Nanos,
    ) -> Result<Performed, ProposalError> {
        loop {
            let id @ ProposalId { session, number, low_water } = self.ticket_for(false, until).await?;
            let bytes = command(Ticket { session, number, low_water }).encode();
            if let Some(performed) = self.propose_numbered(id, Encoded::v10(&bytes), until).await? {
                return Ok(performed);
            }
        }
    }

    /// Proposes a command that has this number. Returns `None` if it was not applied, and needs a new session.
    async fn propose_numbered(
        &self,
        ProposalId { session, number, .. }: ProposalId,
        command: Encoded<'_>,
        until: Nanos,
    ) -> Result<Option<Performed>, ProposalError> {
        let answered = if command.bytes.len() > ENTRY_BYTES_MAX {
            Err(ProposalError::Refused(Refusal::EntryTooLong { bytes: command.bytes.len() as u64 }))
        } else {
            self.propose_until_answered(command, until).await
        };
        // No task sends this number again from here on. A batch of unknown outcome was either applied, or is refused
        // once the low-water mark has passed it.
        if let Some(open) = self.proposals.session.borrow_mut().as_mut().filter(|open| open.id() == session) {
            open.finish(number);
        }
        let Answered { outcome, index, is_first } = answered?;
        match outcome {
            Outcome::Applied { index, unchanged, .. } => Ok(Some(Performed { index, unchanged, first: 0 })),
            Outcome::Refused(Refusal::SessionUnknown | Refusal::SessionRetired) => {
                self.forget_session(session);
                // An earlier attempt may have been applied before the session was retired.
                if is_first { Ok(None) } else { Err(ProposalError::OutcomeUnknown) }
            }
            Outcome::Refused(refusal @ Refusal::Fenced { .. }) => {
                Err(self.leave_fenced(session, refusal, index, is_first, until).await)
            }
            Outcome::Refused(refusal) => Err(ProposalError::Refused(refusal)),
            // Only a faulty member, or one of another build, answers this.
            Outcome::SessionOpened | Outcome::SessionRetired => {
                tracing::error!(shard = %self.id, %index, "a member gave a batch the answer of a session");
                Err(ProposalError::OutcomeUnknown)
            }
        }
    }

    /// Sends the same bytes again until a leader answers with their outcome.
    pub(in crate::shard) async fn propose_until_answered(
        &self,
        command: Encoded<'_>,
        until: Nanos,
    ) -> Result<Answered, ProposalError> {
        let (mut was_sent, mut last) = (false, None);
        loop {
            let changed = self.changed.notified();
            match deadline(until, self.attempt(command)).await {
                Ok(Attempt::Applied(index, outcome)) => {
                    let outcome = Outcome::decode(&outcome).map_err(|_| ProposalError::OutcomeUnknown)?;
                    return Ok(Answered { index, outcome, is_first: !was_sent });
                }
                Ok(Attempt::Stopped) => return Err(ProposalError::Stopped),
                // A leader may have taken an earlier attempt.
                Ok(Attempt::Foreign) if was_sent => return Err(ProposalError::OutcomeUnknown),
                Ok(Attempt::Foreign) => return Err(ProposalError::Foreign),
                Ok(Attempt::Unknown) => was_sent = true,
                Ok(Attempt::NotTaken(leader)) => last = leader.or(last),
                Err(_) => was_sent = true,
            }
            if Core::current().now() >= until {
                return Err(if was_sent {
                    ProposalError::OutcomeUnknown
                } else {
                    ProposalError::NoLeader { last }
                });
            }
            let rest = std::pin::pin!(sleep(RETRY));
            let _either = futures_util::future::select(std::pin::pin!(changed), rest).await;
        }
    }

    async fn wait_applied_here(&self, index: LogIndex, until: Nanos) {
        let reached = || (self.group().watermarks().applied >= index).then_some(());
        let _in_time = deadline(until, self.changed.until(reached)).await;
    }

    /// Returns the segments of a batch, after this node has applied it. The id of a new segment is the batch's log
    /// index and the segment's position in the batch. A segment that existed already is found by its path.
    async fn applied_segments(
        &self,
        asked: &[Change],
        drafts: &[(RelativePath, Digest)],
        objects: Objects<'_>,
        Performed { index, unchanged, first }: Performed,
        until: Nanos,
    ) -> Vec<SegmentId> {
        self.wait_applied_here(index, until).await;
        let machine = self.group().machine();
        let state = machine.borrow();
        let sealed = (first..).zip(asked).filter_map(|(ordinal, change)| match change {
            Change::Register(new) | Change::Update(new) => Some((SegmentId { index, ordinal }, &new.path)),
            Change::Delete { .. } => None,
        });
        let roots = LazyCell::new(|| BTreeSet::from_iter(drafts.iter().map(|(_, root)| *root)));
        let known = |(id, path): (SegmentId, &String)| {
            let object = objects.and_then(|objects| objects.get((id.ordinal - first) as usize)?.as_ref());
            if unchanged == 0 || object.is_some() || state.entry(&id).is_some() {
                return id;
            }
            // The unchanged operation may be another call's, and a later entry may have replaced this segment.
            let is_meant = |id: SegmentId, root| id.index <= index || roots.contains(&root);
            state.by_path(path).filter(|entry| is_meant(entry.id, entry.root)).map_or(id, |entry| entry.id)
        };
        sealed.map(known).collect()
    }

    /// Releases the digested files of a batch that failed. If the outcome is unknown, the files stay: the manifest
    /// decides whether they are registered. A hidden file is given up in any case.
    async fn withdraw(&self, drafts: &[(RelativePath, Digest)], error: &ProposalError) {
        for (path, root) in drafts {
            if *error == ProposalError::OutcomeUnknown && !is_hidden(path.as_str()) {
                self.store.park_draft(path, *root).await;
            } else {
                self.store.drop_draft(path, *root).await;
            }
        }
    }

    /// Releases the digested files that no segment will claim, because the store holds the registered segment already.
    pub(in crate::shard) async fn drop_unclaimed(&self, drafts: &[(RelativePath, Digest)]) {
        for (path, root) in drafts {
            let is_held = {
                let machine = self.group().machine();
                let state = machine.borrow();
                let entry = state.by_path(path.as_str()).filter(|entry| entry.root == *root);
                entry.is_some_and(|entry| self.store.is_held(entry.id, entry.root))
            };
            if is_held {
                self.store.drop_draft(path, *root).await;
            } else {
                self.store.park_draft(path, *root).await;
            }
        }
    }

    /// Waits until the segments have landed on as many nodes as the level asks for.
    async fn wait_landed(
        &self,
        index: LogIndex,
        segments: Vec<SegmentId>,
        durability: Durability,
        until: Nanos,
    ) -> Committed {
        let is_reached = || self.has_reached(durability, &segments);
        let reached = deadline(until, self.changed.until(|| is_reached().then_some(()))).await.is_ok();
        let members = self.members();
        // The files exist on this node, although a moment may pass until they count as landed.
        let landed = self.landed_on(&members, &segments).max(u32::from(!segments.is_empty()));
        Committed { index, landed, replicas: count(&members), reached, segments }
    }

    /// Returns whether the segments have this durability now. The shard may move during a wait, and a node that has
    /// left it lands nothing.
    pub(in crate::shard) fn has_reached(&self, durability: Durability, segments: &[SegmentId]) -> bool {
        match durability {
            Durability::Committed => true,
            Durability::Landed(wanted) => {
                let members = self.members();
                self.landed_on(&members, segments) >= wanted.min(count(&members).max(1))
            }
            Durability::LandedQuorum => {
                let (sets, has_most) = (self.group().voter_sets(), |set: Vec<_>| {
                    self.landed_on(&set, segments) > count(&set) / 2
                });
                !sets.is_empty() && sets.into_iter().map(Vec::from_iter).all(has_most)
            }
        }
    }

    /// Returns the number of these members on which all of the segments have landed.
    pub(in crate::shard) fn landed_on(&self, members: &[NodeId], segments: &[SegmentId]) -> u32 {
        let Some(driver) = self.replication.driver.get() else { return 0 };
        let holds = |node: &&NodeId| {
            if **node == self.node {
                let installed = self.replication.installed.borrow();
                return segments.iter().all(|id| installed.holds(*id));
            }
            driver.with_sources(|sources| {
                sources.announced(**node).is_some_and(|told| segments.iter().all(|id| told.holds(*id)))
            })
        };
        u32::try_from(members.iter().filter(holds).count()).unwrap_or(u32::MAX)
    }
}
