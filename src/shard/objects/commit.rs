//! Commits a batch of objects. Its entry is proposed only when a majority has every byte that the entry does not carry.

use std::mem::take;

use super::compaction::Results;
use super::plan::{Plan, Uploaded, check_batch};
use super::state::{Claim, Objects};
use super::streamed::BatchStreams;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::shard::commits::{Patience, Pending};
use crate::shard::hidden::HiddenPaths;
use crate::shard::replica::{Prepared, Recognition, Rules};
use crate::shard::replication::Replication;
use crate::shard::types::batch::{Batch, Step};
use crate::shard::types::caller::LATER_ATTEMPT;
use crate::shard::types::change::{ChangeError, ChangeOptions, Committed, Durability};
use crate::shard::types::content::{PutContent, report_damage};
use crate::state::manifest::{self, Outcome, Reason, Refusal};
use crate::uring::Core;

impl Objects {
    /// Commits a batch. The time-out limits each wait for a leader, and each wait in which no bytes move.
    pub(crate) async fn commit(&self, mut batch: Batch, timeout: Nanos) -> Result<Committed, ChangeError> {
        let mut results = HiddenPaths::new(&self.hidden);
        let committed = match self.upload_and_propose(&mut batch, &mut results, timeout).await {
            // These errors say that nothing was changed, which is wrong for a repetition.
            Err(
                error @ (ChangeError::NoMajority { .. }
                | ChangeError::Disk { .. }
                | ChangeError::DiskFull { .. }
                | ChangeError::TooMany),
            ) => self.earlier_commit(&batch).ok_or(error),
            other => other,
        };
        self.remove_private(take(&mut batch.contents)).await;
        if let Some(attempt) = batch.attempt.filter(|_| committed.is_ok()) {
            self.proposals.supersede(attempt, Core::current().now().plus(timeout)).await?;
        }
        self.wait_durable(&batch, committed?, timeout).await
    }

    async fn upload_and_propose(
        &self,
        batch: &mut Batch,
        results: &mut HiddenPaths<'_>,
        timeout: Nanos,
    ) -> Result<Committed, ChangeError> {
        check_batch(batch)?;
        self.check_private(batch)?;
        let bytes = batch.contents.iter().map(PutContent::memory_bytes).sum();
        let _claim = Claim::new(self, bytes).ok_or(ChangeError::TooMany)?;
        let lost_before = self.proposals.rights_lost();
        // The rare steps are boxed, to keep the future of a small put small.
        if batch.compacts {
            let registered = batch.steps.iter().filter(|step| matches!(step, Step::Register(_)));
            let paths = registered.map(Step::path).collect();
            let durability = batch.durability.unwrap_or_default();
            let files = Results { paths, changes: batch.steps.len(), durability };
            Box::pin(self.secure_results(files, results, timeout, Patience::WhileBytesMove(timeout))).await?;
        }
        if !batch.contents.is_empty() {
            self.wait_for_landings(batch, Replication::waiting_in_log, timeout).await?;
        }
        let mut uploaded = self.take_small(batch).await;
        let large = uploaded.iter().filter(|one| one.is_none()).count();
        if large > 0 || batch.steps.iter().any(|step| step.source().is_some()) {
            // A copy of an empty object, or of one that has not landed, lands as a small put does.
            let backlog = |of: &Replication| of.waiting_for_sources().max(of.waiting_in_log());
            self.wait_for_landings(batch, backlog, timeout).await?;
        }
        let _room = if batch.uses_reserve { None } else { self.admit(&uploaded).await? };
        let mut streams = BatchStreams::default();
        if large > 0 {
            batch.check_length(large)?;
            if self.check_conditions(batch).is_err() {
                Box::pin(self.apply_committed(timeout)).await?;
                self.check_conditions(batch)?;
            }
            streams = Box::pin(self.stream_large(batch, &mut uploaded, timeout)).await?;
        }
        let uploaded = Vec::from_iter(uploaded.into_iter().flatten());
        if let Some((cell, first)) = batch.root.as_ref().zip(uploaded.first()) {
            cell.get_or_init(|| first.content().root);
        }
        if batch.known_roots.iter().any(|(at, root)| uploaded[*at].content().root != *root) {
            return Err(report_damage(&self.replica.store.private_files.checkpoints_folder()));
        }
        self.propose_steps(batch, &uploaded, &streams, lost_before, timeout).await
    }

    /// Plans and proposes a batch. The plan is made again if a source changes before the commit.
    async fn propose_steps(
        &self,
        batch: &mut Batch,
        uploaded: &[Uploaded],
        streams: &BatchStreams,
        lost_before: u64,
        timeout: Nanos,
    ) -> Result<Committed, ChangeError> {
        // The first plan needs no current manifest, because its conditions name its sources.
        let mut until = None;
        loop {
            let planned = Plan::new(&batch.steps, uploaded, &self.replica.manifest());
            match planned {
                Ok(plan) => {
                    if let Some(committed) =
                        self.propose_plan(batch, plan, streams, lost_before, timeout).await?
                    {
                        return Ok(committed);
                    }
                }
                Err(error) if until.is_some() => {
                    self.check_conditions(batch)?;
                    return self.earlier_commit(batch).ok_or(error);
                }
                Err(_) => {}
            }
            let now = Core::current().now();
            if now > *until.get_or_insert(now.plus(timeout)) {
                return Err(ChangeError::TooMany);
            }
            Box::pin(self.apply_committed(timeout)).await?;
        }
    }

    /// Returns `None` if the plan has to be made again: a source or the floor has changed, or the token was taken.
    async fn propose_plan(
        &self,
        batch: &mut Batch,
        mut plan: Plan,
        streams: &BatchStreams,
        lost_before: u64,
        timeout: Nanos,
    ) -> Result<Option<Committed>, ChangeError> {
        if !plan.sources.is_empty() && !broken::is(Broken::ObjectNamedEarly) {
            Box::pin(self.secure_sources(batch, &mut plan, timeout)).await?;
        }
        let since = streams.confirm().await?;
        self.proposals.check_right(lost_before)?;
        let own = || self.clock.read(Core::current().wall(), Core::current().now());
        let now = self.replica.agreed_time().unwrap_or_else(own);
        plan.date(&batch.times, now, &self.replica.manifest());
        let prepared = Prepared {
            conditions: batch.conditions.iter().cloned().chain(plan.conditions()).collect(),
            writer: batch.writer,
            rules: Rules::Objects,
            compacts: batch.compacts,
            recognition: batch.token.clone().map_or(Recognition::Results, Recognition::Token),
            mark: batch.mark,
            since,
            attempts: Vec::from_iter(batch.attempt),
            restores: !batch.times.is_empty(),
            callers: Vec::from_iter(batch.caller.clone()),
            ..Prepared::default()
        };
        let mut pending = Pending::begin(&self.commits, prepared).await;
        // From here on, a batch that is dropped leaves its drafts to a sweep.
        streams.note_proposed().await?;
        let added = plan.prepare(&mut pending).await;
        // `wait_durable` waits for the files that no majority has yet.
        let options = ChangeOptions::durable(Durability::Committed).within(timeout);
        let finished = pending.finish(added, &plan.changes, options).await;
        streams.note_finished(&finished);
        match finished? {
            Err(Refusal::BelowFloor { .. }) => Ok(None),
            Err(Refusal::OtherSegment { condition, .. } | Refusal::NotThere { condition })
                if condition as usize >= batch.conditions.len() =>
            {
                Ok(None)
            }
            Err(Refusal::TokenUsed { at }) if batch.mark == Some(LATER_ATTEMPT) => {
                Ok(Some(self.committed_at(batch, at)))
            }
            Err(Refusal::TokenUsed { .. }) if batch.mark.is_some() => {
                Box::pin(self.take_own_token(batch, timeout)).await.map(|()| None)
            }
            Err(Refusal::Operation { ordinal, reason }) => {
                let step = plan.steps.get(ordinal as usize).copied().unwrap_or_default();
                let why = Box::pin(self.explain(&batch.steps[..=step as usize], reason, timeout)).await;
                Err(ChangeError::Refused { ordinal: Some(step), why })
            }
            finished => finished.map(Some).map_err(ChangeError::refused),
        }
    }

    /// Gives a first attempt a token of its own, if the first attempt of another call has used the shared one.
    async fn take_own_token(&self, batch: &mut Batch, timeout: Nanos) -> Result<(), ChangeError> {
        self.apply_committed(timeout).await?;
        let other = batch.token.as_ref().and_then(|token| self.replica.manifest().attempt_of_token(token));
        if other.is_none_or(|(_, mark)| mark == LATER_ATTEMPT) {
            self.check_conditions(batch)?;
            let why =
                "a later attempt of this call is committed already; give a new call a new id".to_owned();
            return Err(ChangeError::Refused { ordinal: None, why });
        }
        batch.token = own_token(batch);
        Ok(())
    }

    /// Checks the conditions on this node's manifest, unless the batch was committed before.
    fn check_conditions(&self, batch: &Batch) -> Result<(), ChangeError> {
        if self.earlier_commit(batch).is_some() {
            return Ok(());
        }
        let conditions = batch.conditions.iter().cloned().map(manifest::Condition::from).collect();
        self.replica.manifest().check_now(conditions).map_err(ChangeError::refused)
    }

    /// Returns the commit that has the token and the paths of this batch. The sources of a repeated rename are gone.
    pub(crate) fn earlier_commit(&self, batch: &Batch) -> Option<Committed> {
        let token = batch.token.as_ref()?;
        let state = self.replica.manifest();
        let Some(own) = batch.mark else {
            let outcome = state.outcome_of_token(token, &Vec::from_iter(batch.paths()))?;
            let Outcome::Applied { index, .. } = outcome else { return None };
            return Some(self.committed_at(batch, index));
        };
        let shared = state.attempt_of_token(token).filter(|(_, mark)| own == LATER_ATTEMPT || own == *mark);
        let (index, _) = shared.or_else(|| state.attempt_of_token(&own_token(batch)?))?;
        Some(self.committed_at(batch, index))
    }

    /// Returns the result of a batch that an earlier attempt has committed at this index.
    fn committed_at(&self, batch: &Batch, index: LogIndex) -> Committed {
        let state = self.replica.manifest();
        let files = (0..).zip(batch.paths()).filter(|(_, (_, has_file))| *has_file);
        // A registration that changed nothing has kept an older segment.
        let older =
            |path, than: LogIndex| state.by_path(path).map(|entry| entry.id).filter(|id| id.index < than);
        let segments =
            files.map(|(ordinal, (path, _))| older(path, index).unwrap_or(SegmentId { index, ordinal }));
        let replicas = u32::try_from(self.replica.members().len()).unwrap_or(u32::MAX);
        Committed { index, segments: segments.collect(), landed: 0, replicas, reached: true }
    }

    /// Returns the reason why the last of these steps was refused, with the paths that the reason concerns.
    async fn explain(&self, steps: &[Step], reason: Reason, timeout: Nanos) -> String {
        let path = steps.last().map_or("", Step::path);
        let Reason::Obstructed { by } = reason else { return format!("{path}: {reason}") };
        let _at_best = self.apply_committed(timeout).await;
        let listed = self.replica.manifest().entry(&by).map(|entry| entry.shared_path());
        let is_below =
            |path: &str, outer: &str| path.strip_prefix(outer).is_some_and(|rest| rest.starts_with('/'));
        let mut own = steps.iter().rev().filter_map(|step| Some(step.target()?.path.as_str()));
        match listed.as_deref().or_else(|| own.find(|other| is_below(other, path) || is_below(path, other))) {
            Some(other) => {
                format!("{path:?} cannot exist beside {other:?}: a name is either a file or a folder")
            }
            None => format!("{path}: {reason}"),
        }
    }

    /// Waits until this node has applied all entries that are committed now.
    async fn apply_committed(&self, timeout: Nanos) -> Result<(), ChangeError> {
        match self.replica.become_current(Core::current().now().plus(timeout)).await {
            Some(_) => Ok(()),
            None if self.replica.is_stopped() => Err(ChangeError::Stopped),
            None => Err(ChangeError::NoLeader { last: self.replica.group().leader() }),
        }
    }
}

/// Returns the token of a first attempt that no other call shares.
fn own_token(batch: &Batch) -> Option<String> {
    Some(format!("{}-{:x}", batch.token.as_ref()?, batch.mark?))
}
