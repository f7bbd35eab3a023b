//! Repetition of calls that failed for a passing reason.

use std::time::Duration;

use object_store::Result;
use ringway::{Batch, ChangeError, Committed, LocateError, Shard};

/// Attempts of a change that wait for the shard's whole time-out.
const TIMEOUTS_MAX: u32 = 3;
/// Pauses of one call. They double from 1 ms on, and take 16 s together.
const PAUSES_MAX: u32 = 14;

/// Returns a text that no other call on any node gets.
pub fn token() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Commits a batch at most once. `batch` builds it for each attempt, and the outer error is its failure.
pub async fn commit<F: Future<Output = Result<Batch>>>(
    shard: &Shard,
    token: &str,
    batch: impl Fn() -> F,
) -> Result<Result<Committed, ChangeError>> {
    let (mut pauses, mut timeouts, mut is_unknown) = (Pauses::default(), 0, false);
    loop {
        let batch = match batch().await {
            Err(_) if is_unknown => return Ok(Err(ChangeError::OutcomeUnknown)),
            built => built?,
        };
        let error = match shard.commit(batch.once(token)).await {
            Ok(done) => return Ok(Ok(done)),
            Err(error) => error,
        };
        is_unknown |= matches!(error, ChangeError::OutcomeUnknown);
        timeouts += u32::from(!matches!(error, ChangeError::TooMany | ChangeError::Elsewhere(_)));
        if !error.is_retryable() || timeouts == TIMEOUTS_MAX || !pauses.pause().await {
            // A failure says nothing about an earlier attempt. Even a condition may fail because that attempt has
            // happened, if the shard has forgotten the token since.
            return Ok(Err(if is_unknown { ChangeError::OutcomeUnknown } else { error }));
        }
    }
}

/// Repeats a read while the node is busy.
pub async fn read<T, F: Future<Output = Result<T, LocateError>>>(
    call: impl Fn() -> F,
) -> Result<T, LocateError> {
    let mut pauses = Pauses::default();
    loop {
        let result = call().await;
        if !matches!(result, Err(LocateError::Busy)) || !pauses.pause().await {
            return result;
        }
    }
}

/// Number of pauses that a call has made.
#[derive(Default)]
pub struct Pauses(u32);

impl Pauses {
    /// Waits before another attempt. Returns false if the call has to give up.
    pub async fn pause(&mut self) -> bool {
        if self.0 == PAUSES_MAX {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(1 << self.0)).await;
        self.0 += 1;
        true
    }
}
