//! Relates a request to the other attempts of its client's call.
//!
//! The attempts of an SDK share `amz-sdk-invocation-id`, but so may the calls of forked processes. So a token also
//! stands for all that the write asks for, and its receipt tells which request has recorded it.

use std::sync::Arc;

use super::call::{Call, digest_of};
use super::grant::{Grant, REMOVED};
use super::wire::conditions::Conditions;
use super::wire::names::record_of;
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;

/// Header with the name that an SDK gives to all attempts of a call.
pub(super) const INVOCATION: &str = "amz-sdk-invocation-id";

/// Terms under which a request commits.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) token: Option<Token>,
    /// Token of the call, and the number of this attempt. Lower numbers do not commit after it.
    pub(super) turn: Option<(String, u32)>,
    /// Function that returns whether no sender waits for the commit any more.
    pub(super) has_left: Arc<dyn Fn() -> bool + Send + Sync>,
    /// Right of the request. An operator's change needs none.
    pub(super) grant: Option<Arc<Grant>>,
}

/// Name under which a change happens at most once.
#[derive(Clone)]
pub(super) enum Token {
    /// No other call has this name.
    Unique(String),
    /// The first attempt of an SDK, with the number of its request.
    First(String, u64),
    /// Any further attempt of an SDK. Version 0.1.15 has stored the receipt of such a call under `former`.
    Later { token: String, former: String },
}

impl Attempt {
    /// Returns the terms of a change without a token.
    pub(super) fn plain(call: &Call) -> Self {
        let sender = Arc::clone(&call.sender);
        let grant = Some(Arc::clone(&call.grant));
        Self { token: None, turn: None, has_left: Arc::new(move || sender.has_left()), grant }
    }

    /// Returns the terms of a change of a path. `asked` describes its content or its source.
    ///
    /// A plain write that comes straight from its client leaves no receipt, so that such writes share entries of the
    /// log. Neither does one that no client can retry by name.
    pub(super) fn of(
        call: &Call,
        path: &str,
        conditions: &Conditions,
        asked: impl FnOnce() -> String,
    ) -> Self {
        let of_path = || digest_of(&[&call.name, path]);
        let is_plain = conditions.are_none();
        if call.head.header(INVOCATION).is_none() {
            return Self { token: (!is_plain).then(|| Token::Unique(of_path())), ..Self::plain(call) };
        }
        let former = of_path();
        let tags =
            [&conditions.matches, &conditions.none_matches].map(|tag| tag.as_deref().unwrap_or_default());
        let token = digest_of(&[&former, call.head.method.as_str(), tags[0], tags[1], &asked()]);
        let number = call.head.header("amz-sdk-request").and_then(attempt_in);
        // A receipt is not enough: another attempt may come straight, or succeed without a change.
        let turn = number.map(|number| (token.clone(), number));
        let needs_receipt = !is_plain || call.relayed.is_some() || may_take_long(call);
        let token = needs_receipt.then(|| match number {
            Some(1) => Token::First(token, number_of(&call.request)),
            _ => Token::Later { token, former },
        });
        Self { token, turn, ..Self::plain(call) }
    }

    /// Commits a batch, and retries it for as long as that is safe.
    pub(super) async fn commit<F: Future<Output = Result<Batch, ChangeError>>>(
        &self,
        shard: &Shard,
        make: impl Fn() -> F,
    ) -> Result<(), ChangeError> {
        let attempt = |_| async {
            // The core asks again before it proposes. This check only saves the work on a content.
            if (self.has_left)() {
                return Err(ChangeError::Refused { ordinal: None, why: "the client has left".to_owned() });
            } else if self.grant.as_ref().is_some_and(|grant| grant.has_ended()) {
                return Err(ChangeError::Refused { ordinal: None, why: REMOVED.to_owned() });
            }
            let batch = self.bind(make().await?);
            let _committing = self.grant.as_deref().map(Grant::begin_commit);
            match shard.commit(batch).await {
                Err(error @ ChangeError::OutcomeUnknown) if self.token.is_none() => Ok(Err(error)),
                done => done.map(|_| Ok(())),
            }
        };
        repeat(shard, attempt).await?
    }

    /// Keeps the earlier attempts from committing, after this one has found nothing to change.
    pub(super) async fn end_earlier(self, shard: &Shard) -> Result<(), ChangeError> {
        if self.turn.as_ref().is_none_or(|(_, number)| *number <= 1) {
            return Ok(());
        }
        // No bucket has this name.
        let nothing = || async { Ok(Batch::new().delete(record_of("-"))) };
        Self { token: None, ..self }.commit(shard, nothing).await
    }

    /// Puts a batch under these terms.
    pub(super) fn bind(&self, batch: Batch) -> Batch {
        let has_left = Arc::clone(&self.has_left);
        let grant = self.grant.clone();
        let is_over = move || has_left() || grant.as_ref().is_some_and(|grant| grant.has_ended());
        let mut batch = batch.unless_left(Arc::new(is_over));
        if let Some((call, number)) = &self.turn {
            batch = batch.attempt_of(call, *number);
        }
        match &self.token {
            None => batch,
            Some(Token::Unique(token)) => batch.once(token),
            Some(Token::First(token, request)) => batch.once_as_attempt(token, Some(*request)),
            Some(Token::Later { token, .. }) => batch.once_as_attempt(token, None),
        }
    }
}

/// Returns whether a request copies from another bucket. Its retry waits for it, and must not copy again.
fn may_take_long(call: &Call) -> bool {
    let source = call.head.header("x-amz-copy-source").map(|source| source.trim_start_matches('/'));
    source.is_some_and(|source| source.split('/').next() != Some(&call.head.bucket))
}

/// Returns the number of the attempt in `amz-sdk-request`, as in `ttl=…; attempt=1; max=3`.
fn attempt_in(fields: &str) -> Option<u32> {
    fields.split(';').find_map(|field| field.trim().strip_prefix("attempt=")?.parse().ok())
}

fn number_of(request: &str) -> u64 {
    u64::from_str_radix(&digest_of(&[request])[..16], 16).expect("a digest is hexadecimal")
}
