//! Commits a batch of objects. Its entry is proposed only when a majority has every byte that the entry does not carry.

use std::mem::take;
use std::pin::pin;

use futures_util::future::{Either, select};

use super::plan::{Plan, Uploaded, check_batch};
use super::state::{Claim, Objects};
use super::streamed::BatchStreams;
use crate::broken::{self, Broken};
use crate::cluster::Level;
use crate::ids::{LogIndex, Nanos, SegmentId};
use crate::limits::INLINE_CHANGES_MAX;
use crate::manifest::{self, Outcome, Reason, Refusal};
use crate::replica::{FullDisks, Prepared, Recognition, Rules};
use crate::shard::commits::Pending;
use crate::shard::replication::Replication;
use crate::types::batch::{Batch, Step};
use crate::types::caller::LATER_ATTEMPT;
use crate::types::change::{ChangeError, ChangeOptions, Committed, Durability};
use crate::types::content::{Damage, PutContent};
use crate::uring::{self, Core};

/// Wait for the announcements of a source, after which the voters are asked for it.
const ANNOUNCED_WITHIN: Nanos = Nanos::from_secs(1);
/// Time for which the other voters have to be full before a put that waits for them fails.
const FULL_FOR: Nanos = Nanos::from_millis(500);
/// Rate at which a slow disk is read.
const HASHED_BYTES_A_SECOND_MIN: u64 = 100 << 20;

impl Objects {
    /// Commits a batch. The time-out limits each wait for a leader, and each wait in which no bytes move.
    pub(crate) async fn commit(&self, mut batch: Batch, timeout: Nanos) -> Result<Committed, ChangeError> {
        let committed = match self.upload_and_propose(&mut batch, timeout).await {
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

    async fn upload_and_propose(&self, batch: &mut Batch, timeout: Nanos) -> Result<Committed, ChangeError> {
        check_batch(batch)?;
        self.check_private(batch)?;
        let bytes = batch.contents.iter().map(PutContent::memory_bytes).sum();
        let mut claim = Claim::new(self, bytes).ok_or(ChangeError::TooMany)?;
        let lost_before = self.proposals.rights_lost();
        // The rare steps are boxed, to keep the future of a small put small.
        if batch.has_files() && self.replica.level() < Level::OBJECTS {
            Box::pin(self.wait_for_level(timeout)).await?;
        }
        if !batch.contents.is_empty() {
            self.wait_for_landings(Replication::waiting_in_log, timeout).await?;
        }
        let mut uploaded = self.take_small(batch).await;
        let large = uploaded.iter().filter(|one| one.is_none()).count();
        if large > 0 || batch.steps.iter().any(|step| step.source().is_some()) {
            // A copy of an empty object, or of one that has not landed, lands as a small put does.
            let backlog = |of: &Replication| of.waiting_for_sources().max(of.waiting_in_log());
            self.wait_for_landings(backlog, timeout).await?;
        }
        let _room = self.admit(&uploaded).await?;
        let mut streams = BatchStreams::default();
        if large > 0 {
            batch.check_length(large)?;
            if self.check_conditions(batch).is_err() {
                Box::pin(self.apply_committed(timeout)).await?;
                self.check_conditions(batch)?;
            }
            if self.proposals.has_streams() {
                streams = Box::pin(self.stream_large(batch, &mut uploaded, timeout)).await?;
            } else {
                Box::pin(self.upload_large(batch, &mut uploaded, &mut claim, timeout)).await?;
            }
        }
        let uploaded = Vec::from_iter(uploaded.into_iter().flatten());
        if let Some((cell, first)) = batch.root.as_ref().zip(uploaded.first()) {
            cell.get_or_init(|| first.root());
        }
        if batch.known_roots.iter().any(|(at, root)| uploaded[*at].root() != *root) {
            return Err(Damage::default().report(&self.replica.store.checkpoints_folder()));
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
            Box::pin(self.secure_sources(&mut plan, timeout)).await?;
        }
        let since = streams.confirm().await?;
        self.proposals.check_right(lost_before)?;
        let now = self.clock.read(Core::current().wall(), Core::current().now());
        plan.date(&batch.times, now, &self.replica.manifest());
        let prepared = Prepared {
            conditions: batch.conditions.iter().cloned().chain(plan.conditions()).collect(),
            rules: if batch.has_files() || self.proposals.has_streams() {
                Rules::Objects
            } else {
                Rules::Files
            },
            compacts: batch.compacts,
            recognition: batch.token.clone().map_or(Recognition::Results, Recognition::Token),
            mark: batch.mark,
            since,
            attempts: Vec::from_iter(batch.attempt),
            restores: !batch.times.is_empty(),
            callers: Vec::from_iter(batch.caller.clone()),
            ..Prepared::default()
        };
        let mut pending = Pending::begin(&self.commits, prepared).await?;
        let added = plan.prepare(&mut pending).await;
        streams.note_proposed();
        let finished = pending.finish(added, &plan.changes, ChangeOptions::default().within(timeout)).await;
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

    /// Waits until a majority has the sources. A small one that has not landed yet travels in the entry again.
    async fn secure_sources(&self, plan: &mut Plan, timeout: Nanos) -> Result<(), ChangeError> {
        let has_landed = |id| self.replication.has_reached(Durability::LandedQuorum, &[id]);
        let logged = plan
            .sources
            .iter()
            .filter(|(_, source)| self.replication.is_inline(source) && !has_landed(source.id));
        for (at, source) in logged.take(INLINE_CHANGES_MAX) {
            let found =
                self.replication.inline_file(source).await.map(|file| self.digest_inline(file.content));
            if let Some((object, found)) = plan.objects[*at].as_mut().zip(found) {
                object.inline = found.inline.filter(|_| found.root == source.root);
            }
        }
        let (ids, paths): (Vec<_>, Vec<_>) = plan.awaited().unzip();
        // Announcements go by log entries, so a file that stays missing hides the others of its entry.
        if plan.sources.values().any(|source| !source.is_hidden()) && timeout > ANNOUNCED_WITHIN {
            let announced =
                self.wait_while_bytes_move(&ids, Durability::LandedQuorum, ANNOUNCED_WITHIN).await;
            if announced.is_ok() || self.copies.has_majority(&ids).await {
                return Ok(());
            }
        }
        // A node that has equal bytes hashes them, and fetches nothing.
        let bytes: u64 = plan.sources.values().map(|source| source.bytes).sum();
        let timeout = timeout.plus(Nanos::from_secs(bytes / HASHED_BYTES_A_SECOND_MIN));
        let landed = {
            let landed = pin!(self.wait_while_bytes_move(&ids, Durability::LandedQuorum, timeout));
            match select(landed, pin!(self.until_full(plan))).await {
                Either::Left((landed, _)) => landed,
                Either::Right(_) => Err(0),
            }
        };
        landed.map_err(|at| match self.replication.lacks_majority_with_space() {
            true if self.replica.is_reserve_reached() => ChangeError::from(FullDisks::Own),
            true => ChangeError::from(FullDisks::Others),
            false => ChangeError::NoMajority { path: paths[at].to_owned() },
        })
    }

    /// Waits until no majority can take the new contents of a plan. A refusal has to last: a trash may give way.
    async fn until_full(&self, plan: &Plan) {
        let has_new = plan.sources.values().any(|source| source.is_hidden());
        let is_full = || has_new && self.replication.lacks_majority_with_space();
        loop {
            self.replica.changed.until(|| is_full().then_some(())).await;
            if uring::timeout(FULL_FOR, self.replica.changed.until(|| (!is_full()).then_some(())))
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Waits until a majority has the segments of these paths. The time-out limits each wait in which no bytes move.
    pub(crate) async fn wait_for_majority(
        &self,
        paths: &[String],
        timeout: Nanos,
    ) -> Result<(), ChangeError> {
        let machine = self.replica.group().machine();
        let listed = paths.iter().filter_map(|path| Some((machine.borrow().by_path(path)?.id, path)));
        let (ids, paths): (Vec<_>, Vec<_>) = listed.unzip();
        match self.wait_while_bytes_move(&ids, Durability::LandedQuorum, timeout).await {
            // Announcements go by log entries, so a file that stays missing hides the others of its entry.
            Err(at) if !self.copies.has_majority(&ids).await => {
                Err(ChangeError::NoMajority { path: paths[at].clone() })
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Waits for the durability of a batch that is committed. Its objects are on a majority already.
    async fn wait_durable(
        &self,
        batch: &Batch,
        committed: Committed,
        timeout: Nanos,
    ) -> Result<Committed, ChangeError> {
        let files = batch.steps.iter().filter(|step| step.target().is_some()).zip(&committed.segments);
        let awaited =
            files.filter(|(step, _)| batch.durability.is_some() || matches!(step, Step::Register(_)));
        let ids = Vec::from_iter(awaited.map(|(_, id)| *id));
        if ids.is_empty() {
            let voters =
                self.replica.group().voter_sets().into_iter().map(|set| set.len()).min().unwrap_or_default();
            let majority = u32::try_from(voters / 2 + 1).unwrap_or(u32::MAX);
            return Ok(Committed { landed: committed.landed.max(majority), ..committed });
        }
        let durability = batch.durability.unwrap_or(Durability::LandedQuorum);
        let reached = Box::pin(self.wait_while_bytes_move(&ids, durability, timeout)).await;
        reached.map_err(|_| ChangeError::OutcomeUnknown)?;
        Ok(Committed {
            landed: self.replication.landed_on(&self.replica.members(), &ids).max(1),
            ..committed
        })
    }

    /// Waits until each segment has this durability. Returns the position of the first one without it, after a whole
    /// time-out without progress. A member that works through earlier entries makes progress too.
    async fn wait_while_bytes_move(
        &self,
        ids: &[SegmentId],
        durability: Durability,
        timeout: Nanos,
    ) -> Result<(), usize> {
        let _impatience = self.replication.hurry_for(ids, durability);
        let stats = self.replication.stats();
        let moved = || stats.bytes_served.get() + stats.bytes_fetched.get();
        let (mut done, mut most, first) = (0, None, moved());
        let index = ids.iter().map(|id| id.index).max().unwrap_or_default();
        loop {
            let (before, behind) = ((done, moved()), self.replication.behind(index));
            let all = self.replica.changed.until(|| {
                done += ids[done..]
                    .iter()
                    .take_while(|id| self.replication.has_reached(durability, &[**id]))
                    .count();
                (done == ids.len()).then_some(())
            });
            if uring::timeout(timeout, all).await.is_ok() {
                return Ok(());
            }
            // The counters include other files, whose traffic must not prolong the wait for ever.
            let most = *most.get_or_insert_with(|| moved() - first + self.bytes_to_move(ids));
            let catches_up = (self.replication.behind(index).iter())
                .any(|(node, installed)| behind.get(node).is_some_and(|then| then < installed));
            if done == before.0 && !catches_up && (moved() == before.1 || moved() - first > most) {
                return Err(done);
            }
        }
    }

    /// Returns the bytes that bring these segments, and the hidden ones beside them, to all members.
    fn bytes_to_move(&self, ids: &[SegmentId]) -> u64 {
        let state = self.replica.manifest();
        let entries = ids.iter().filter_map(|id| state.entry(id)).chain(state.hidden());
        entries.map(|entry| entry.bytes).sum::<u64>() * self.replica.members().len() as u64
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
    fn earlier_commit(&self, batch: &Batch) -> Option<Committed> {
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

    /// Waits for level 13. A node that has just started may know an earlier level until it has a leader.
    async fn wait_for_level(&self, timeout: Nanos) -> Result<(), ChangeError> {
        self.apply_committed(timeout).await?;
        if self.replica.reaches_level(Level::OBJECTS).await {
            Ok(())
        } else {
            Err(ChangeError::NeedsLevel { level: Level::OBJECTS.0 })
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
