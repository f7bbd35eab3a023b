//! Relates a request to the other attempts of its client's call.
//!
//! The attempts of an SDK share `amz-sdk-invocation-id`, but so may the calls of forked processes. So a token also
//! stands for all that the write asks for, and its receipt tells which request has recorded it.

use std::sync::Arc;

use ringway::{Batch, ChangeError, Shard, repeat};

use super::call::{Call, digest_of};
use super::wire::conditions::Conditions;

/// Header with the name that an SDK gives to all attempts of a call.
pub(super) const INVOCATION: &str = "amz-sdk-invocation-id";

/// Terms under which a request commits.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) token: Option<Token>,
    /// Function that returns whether no sender waits for the commit any more.
    pub(super) has_left: Arc<dyn Fn() -> bool + Send + Sync>,
}

/// Name under which a change happens at most once.
#[derive(Clone)]
pub(super) enum Token {
    /// No other call has this name.
    Unique(String),
    /// The first attempt of an SDK, with the number of its request.
    First(String, u64),
    /// Any further attempt of an SDK. `former` is the token that version 0.1.15 gave to the call at first.
    Later { token: String, former: String },
}

impl Attempt {
    /// Returns the terms of a change without a token.
    pub(super) fn plain(call: &Call) -> Self {
        let sender = Arc::clone(&call.sender);
        Self { token: None, has_left: Arc::new(move || sender.has_left()) }
    }

    /// Returns the terms of a change of a path. `asked` describes its content or its source.
    ///
    /// A plain write that comes straight from its client has no token, so that small ones share entries of the log.
    /// Neither has one that no client can repeat by name.
    pub(super) fn of(
        call: &Call,
        path: &str,
        conditions: &Conditions,
        asked: impl FnOnce() -> String,
    ) -> Self {
        let is_named = call.head.header(INVOCATION).is_some();
        let needs_token =
            !conditions.are_none() || (is_named && (call.relayed.is_some() || may_take_long(call)));
        let token = needs_token.then(|| {
            let of_path = digest_of(&[&call.name, path]);
            if !is_named {
                return Token::Unique(of_path);
            }
            let tags =
                [&conditions.matches, &conditions.none_matches].map(|tag| tag.as_deref().unwrap_or_default());
            let token = digest_of(&[&of_path, call.head.method.as_str(), tags[0], tags[1], &asked()]);
            match call.head.header("amz-sdk-request").is_some_and(is_first) {
                true => Token::First(token, number_of(&call.request)),
                false => Token::Later { token, former: of_path },
            }
        });
        Self { token, ..Self::plain(call) }
    }

    /// Commits a batch, and repeats it for as long as that is safe.
    pub(super) async fn commit<F: Future<Output = Result<Batch, ChangeError>>>(
        &self,
        shard: &Shard,
        make: impl Fn() -> F,
    ) -> Result<(), ChangeError> {
        let attempt = |_| async {
            // The core asks again before it proposes. This look only saves the work on a content.
            if (self.has_left)() {
                return Err(ChangeError::Refused { ordinal: None, why: "the client has left".to_owned() });
            }
            match shard.commit(self.bind(make().await?)).await {
                Err(error @ ChangeError::OutcomeUnknown) if self.token.is_none() => Ok(Err(error)),
                done => done.map(|_| Ok(())),
            }
        };
        repeat(shard, attempt).await?
    }

    /// Puts a batch under these terms.
    pub(super) fn bind(&self, batch: Batch) -> Batch {
        let batch = batch.unless_left(Arc::clone(&self.has_left));
        match &self.token {
            None => batch,
            Some(Token::Unique(token)) => batch.once(token),
            Some(Token::First(token, request)) => batch.once_as_attempt(token, Some(*request)),
            Some(Token::Later { token, .. }) => batch.once_as_attempt(token, None),
        }
    }
}

/// Returns whether a request copies from another bucket. Its repetition waits for it, and must not copy again.
fn may_take_long(call: &Call) -> bool {
    let source = call.head.header("x-amz-copy-source").map(|source| source.trim_start_matches('/'));
    source.is_some_and(|source| source.split('/').next() != Some(&call.head.bucket))
}

/// Returns whether `amz-sdk-request` names a first attempt, as in `ttl=…; attempt=1; max=3`.
fn is_first(fields: &str) -> bool {
    fields.split(';').any(|field| field.trim() == "attempt=1")
}

fn number_of(request: &str) -> u64 {
    u64::from_str_radix(&digest_of(&[request])[..16], 16).expect("a digest is hexadecimal")
}
