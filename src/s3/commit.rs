//! Commits a change of one key, under the conditions of its request.

use super::attempt::{Attempt, Token};
use super::call::Call;
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Error, Result};
use super::wire::metadata::etag_of;
use super::wire::names::record_of;
use crate::base::ids::LogIndex;
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::SegmentInfo;

/// Number of times that a key may get another version between its read and the commit.
pub(super) const RACES_MAX: usize = 16;

/// Change of one path.
pub(super) struct Change<'a> {
    pub(super) shard: &'a Shard,
    pub(super) path: &'a str,
    pub(super) conditions: &'a Conditions,
    pub(super) attempt: Attempt,
    /// Whether the change may have happened before, under its token.
    pub(super) may_be_done: bool,
    /// Whether the batch has a condition of its own, as that of a copy has on its source.
    pub(super) has_own_condition: bool,
}

impl<'a> Change<'a> {
    /// Returns the change of a request. `asked` describes its content or its source.
    pub(super) fn new(
        call: &Call,
        shard: &'a Shard,
        path: &'a str,
        conditions: &'a Conditions,
        asked: impl FnOnce() -> String,
    ) -> Self {
        let attempt = Attempt::of(call, path, conditions, asked);
        let may_be_done = attempt.token.is_some() && call.may_be_retry;
        Self { shard, path, conditions, attempt, may_be_done, has_own_condition: false }
    }

    /// Commits the batch that `make` returns. Returns false if the batch's own condition may have failed.
    pub(super) async fn commit<F: Future<Output = Result<Batch, ChangeError>>>(
        &self,
        make: impl Fn() -> F,
    ) -> Result<bool> {
        if let Some(former) = self.under_former_token() {
            match Box::pin(former.is_recorded(&make)).await {
                Ok(false) | Err(ChangeError::Refused { .. }) => {}
                recorded => return Ok(recorded?),
            }
        }
        let path = self.path;
        let conditions = self.conditions;
        let absent = Condition::not_registered(path);
        if conditions.are_none() {
            return Ok(self.commit_if(&make, &[]).await?);
        } else if conditions.matches.is_none() && conditions.none_matches.as_deref() == Some("*") {
            if self.commit_if(&make, std::slice::from_ref(&absent)).await? {
                return Ok(true);
            }
            let is_there = !self.has_own_condition || find(self.shard, path).await?.is_some();
            return conditions.check_write(is_there.then_some("")).map(|()| false);
        }
        for _ in 0..RACES_MAX {
            let found = find(self.shard, path).await?;
            if let Err(refusal) = conditions.check_write(found.as_ref().map(etag_of).as_deref()) {
                // The key may have the result of an earlier attempt.
                let is_done = self.may_be_done && self.is_recorded(&make).await?;
                return if is_done { Ok(true) } else { Err(refusal) };
            }
            let unchanged = found.map_or(absent.clone(), |found| Condition::segment(path, found.id));
            let is_done = self.commit_if(&make, &[unchanged]).await?;
            if is_done || self.has_own_condition {
                return Ok(is_done);
            }
        }
        Err(conflict())
    }

    /// Fails before any work on a content, if a condition does not hold and no earlier attempt explains that.
    pub(super) async fn check_early(&self) -> Result<()> {
        let Err(refusal) = check_conditions(self.shard, self.path, self.conditions).await else {
            return Ok(());
        };
        let former = self.under_former_token();
        for change in [Some(self), former.as_ref()].into_iter().flatten() {
            if change.earlier().await?.is_some() {
                return Ok(());
            }
        }
        Err(refusal)
    }

    /// Returns a conditional change as a stored receipt may name it. A client's attempts may span a lift.
    fn under_former_token(&self) -> Option<Self> {
        let Some(Token::Later { former, .. }) = &self.attempt.token else { return None };
        let attempt = Attempt { token: Some(Token::Unique(former.clone())), ..self.attempt.clone() };
        (!self.conditions.are_none()).then_some(Self { attempt, ..*self })
    }

    /// Returns the index at which an earlier attempt has given the path a content, if one has.
    pub(super) async fn earlier(&self) -> Result<Option<LogIndex>> {
        self.earlier_with(|batch| batch).await
    }

    /// Returns that index for a batch to which `rest` has added further changes.
    pub(super) async fn earlier_with(&self, rest: impl Fn(Batch) -> Batch) -> Result<Option<LogIndex>> {
        if !self.may_be_done {
            return Ok(None);
        }
        // No bucket has this name. A copy without a source succeeds only as the retry of its token.
        let batch = || self.attempt.bind(rest(Batch::new().copy(record_of("-"), self.path)));
        match repeat(self.shard, |_| self.shard.commit(batch())).await {
            Err(ChangeError::NotFound { .. }) => Ok(None),
            done => Ok(Some(done?.index)),
        }
    }

    /// Returns whether the batch was committed before. Only its token gets past these conditions.
    async fn is_recorded<F: Future<Output = Result<Batch, ChangeError>>>(
        &self,
        make: &impl Fn() -> F,
    ) -> Result<bool, ChangeError> {
        self.commit_if(make, &[Condition::not_registered(self.path), Condition::registered(self.path)]).await
    }

    /// Returns false if a condition has failed.
    async fn commit_if<F: Future<Output = Result<Batch, ChangeError>>>(
        &self,
        make: &impl Fn() -> F,
        required: &[Condition],
    ) -> Result<bool, ChangeError> {
        let batch = || async { Ok(required.iter().cloned().fold(make().await?, Batch::require)) };
        match self.attempt.commit(self.shard, batch).await {
            Err(ChangeError::ConditionFailed { .. }) => Ok(false),
            done => done.map(|()| true),
        }
    }
}

/// Checks the conditions of a write against the present version of its path.
pub(super) async fn check_conditions(shard: &Shard, path: &str, conditions: &Conditions) -> Result<()> {
    if conditions.are_none() {
        return Ok(());
    }
    conditions.check_write(find(shard, path).await?.as_ref().map(etag_of).as_deref())
}

/// Returns the present version of a path.
pub(super) async fn find(shard: &Shard, path: &str) -> Result<Option<SegmentInfo>, LocateError> {
    match repeat(shard, |_| shard.get(path)).await {
        Err(LocateError::NotFound) => Ok(None),
        found => Ok(Some(found?.info().clone())),
    }
}

pub(super) fn conflict() -> Error {
    Code::ConditionalRequestConflict.because("other requests keep changing the key; try again")
}

pub(super) fn labelled(batch: Batch, labels: &[(String, String)]) -> Batch {
    labels.iter().fold(batch, |batch, (name, value)| batch.label(name, value))
}
