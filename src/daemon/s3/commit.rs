//! Commits a change of one key, under the conditions of its request.
//!
//! A change without a condition has no token, so that small ones share entries of the log. It is never repeated after
//! an attempt that may have happened.

use ringway::ids::LogIndex;
use ringway::{Batch, ChangeError, Condition, LocateError, SegmentInfo, Shard, repeat};

use super::call::{Call, digest_of};
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Error, Result};
use super::wire::metadata::etag_of;
use super::wire::names::record_of;

/// Number of times that a key may get another version between the look at it and the commit.
pub(super) const RACES_MAX: usize = 16;

/// Change of one path.
pub(super) struct Change<'a> {
    pub(super) shard: &'a Shard,
    pub(super) path: &'a str,
    pub(super) conditions: &'a Conditions,
    /// Name under which the change happens at most once, and whether it may have happened before.
    pub(super) once: Option<(String, bool)>,
    /// Whether the batch has a condition of its own, as that of a copy has on its source.
    pub(super) has_own_condition: bool,
}

impl<'a> Change<'a> {
    pub(super) fn new(call: &Call, shard: &'a Shard, path: &'a str, conditions: &'a Conditions) -> Self {
        let once = (!conditions.are_none()).then(|| (digest_of(&[&call.name, path]), call.may_be_repeated));
        Self { shard, path, conditions, once, has_own_condition: false }
    }

    /// Commits the batch that `make` returns. Returns false if the batch's own condition may have failed.
    pub(super) async fn commit<F: Future<Output = Result<Batch, ChangeError>>>(
        &self,
        make: impl Fn() -> F,
    ) -> Result<bool> {
        let (path, conditions) = (self.path, self.conditions);
        let (absent, present) = (Condition::not_registered(path), Condition::registered(path));
        if conditions.are_none() {
            return Ok(self.attempt(&make, &[]).await?);
        } else if conditions.matches.is_none() && conditions.none_matches.as_deref() == Some("*") {
            if self.attempt(&make, std::slice::from_ref(&absent)).await? {
                return Ok(true);
            }
            let is_there = !self.has_own_condition || find(self.shard, path).await?.is_some();
            return conditions.check_write(is_there.then_some("")).map(|()| false);
        }
        for _ in 0..RACES_MAX {
            let found = find(self.shard, path).await?;
            if let Err(refusal) = conditions.check_write(found.as_ref().map(etag_of).as_deref()) {
                // The key may have the result of an earlier attempt. Only its token gets past these conditions.
                let may_be_done = self.once.as_ref().is_some_and(|(_, is_repeated)| *is_repeated);
                let is_done = may_be_done && self.attempt(&make, &[absent, present]).await?;
                return if is_done { Ok(true) } else { Err(refusal) };
            }
            let unchanged = found.map_or(absent.clone(), |found| Condition::segment(path, found.id));
            let is_done = self.attempt(&make, &[unchanged]).await?;
            if is_done || self.has_own_condition {
                return Ok(is_done);
            }
        }
        Err(conflict())
    }

    /// Returns the index at which an earlier attempt has given the path a content, if one has.
    pub(super) async fn earlier(&self) -> Result<Option<LogIndex>> {
        let Some((token, true)) = &self.once else { return Ok(None) };
        // No bucket has this name. A copy without a source succeeds only as the repetition of its token.
        let batch = || Batch::new().copy(record_of("-"), self.path).once(token);
        match repeat(self.shard, |_| self.shard.commit(batch())).await {
            Err(ChangeError::NotFound { .. }) => Ok(None),
            done => Ok(Some(done?.index)),
        }
    }

    /// Returns false if a condition has failed.
    async fn attempt<F: Future<Output = Result<Batch, ChangeError>>>(
        &self,
        make: &impl Fn() -> F,
        required: &[Condition],
    ) -> Result<bool, ChangeError> {
        let token = self.once.as_ref().map(|(token, _)| token.as_str());
        let batch = || async { Ok(required.iter().cloned().fold(make().await?, Batch::require)) };
        match commit(self.shard, token, batch).await {
            Err(ChangeError::ConditionFailed { .. }) => Ok(false),
            done => done.map(|()| true),
        }
    }
}

/// Commits a batch, and repeats it for as long as that is safe.
pub(super) async fn commit<F: Future<Output = Result<Batch, ChangeError>>>(
    shard: &Shard,
    token: Option<&str>,
    make: impl Fn() -> F,
) -> Result<(), ChangeError> {
    let attempt = |_| async {
        let batch = make().await?;
        match shard.commit(token.into_iter().fold(batch, Batch::once)).await {
            Err(error @ ChangeError::OutcomeUnknown) if token.is_none() => Ok(Err(error)),
            done => done.map(|_| Ok(())),
        }
    };
    repeat(shard, attempt).await?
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
