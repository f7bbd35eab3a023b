//! Repeats calls that have failed for a passing reason. The pauses are timers of the shard's core, so they need no
//! runtime.

use ring::rand::{SecureRandom, SystemRandom};

use super::shard::Shard;
use crate::base::backoff::Backoff;
use crate::base::ids::Nanos;
use crate::node::state::request::Request;
use crate::shard::types::change::ChangeError;
use crate::shard::types::error::LocateError;
use crate::shard::types::reply::{NoAnswer, reply};
use crate::uring::sleep;

/// Attempts of a change that wait for the shard's whole time-out.
const TIMEOUTS_MAX: u32 = 3;
/// Back-off between two attempts.
const BACKOFF: Backoff = Backoff::new(Nanos::MILLISECOND, Nanos::SECOND);

/// Error of a call that [`repeat`] can repeat: [`ChangeError`] and [`LocateError`].
pub trait Repeatable: Send {
    /// Returns the reason of the failure.
    #[doc(hidden)]
    fn cause(&self) -> Cause;

    /// Returns the error of a call of which an earlier attempt may have happened.
    #[doc(hidden)]
    #[must_use]
    fn after_unknown(self) -> Self;
}

/// Reason why an attempt has failed. No other crate can name it, and so none implements `Repeatable`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The node had no room for the call, and has not taken it.
    Busy,
    /// The version was replaced during the read.
    Outdated,
    /// The change has run into its time-out.
    Late,
    /// The change may have happened.
    Unknown,
    /// A repetition would not help.
    Lasting,
}

/// Makes a call until it succeeds, or fails for a reason that does not pass.
///
/// - A call that the node has no room for waits. The pauses together last at most the shard's time-out.
/// - A read whose version is [`Gone`](LocateError::Gone) begins again, so `call` should include the `get`.
/// - A change that runs into its time-out gets three attempts.
///
/// Each attempt gets the same token, and no other call gets it. A change passes it to
/// [`Batch::once`](crate::Batch::once), and so happens at most once. The attempts are made only while the
/// future is polled.
///
/// ```no_run
/// # use ringway::{Batch, Shard, repeat};
/// # async fn swap(shard: &Shard) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
/// repeat(shard, |token| shard.commit(Batch::new().put("head", "17").once(token))).await?;
/// let head = repeat(shard, |_| async { shard.get("head").await?.read(..).await }).await?;
/// # Ok(head)
/// # }
/// ```
///
/// # Errors
/// The error of the last attempt. If an earlier attempt may have happened, the error is
/// [`OutcomeUnknown`](ChangeError::OutcomeUnknown) instead: even a condition may have failed because of that attempt.
pub async fn repeat<T, E: Repeatable, F: Future<Output = Result<T, E>>>(
    shard: &Shard,
    mut call: impl FnMut(String) -> F,
) -> Result<T, E> {
    let token = token();
    let mut pauses = Pauses::default();
    let mut timeouts = 0;
    let mut is_unknown = false;
    loop {
        let error = match call(token.clone()).await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        let cause = error.cause();
        is_unknown |= cause == Cause::Unknown;
        timeouts += u32::from(matches!(cause, Cause::Late | Cause::Unknown));
        if cause == Cause::Lasting || timeouts == TIMEOUTS_MAX || !pauses.pause(shard).await {
            return Err(if is_unknown { error.after_unknown() } else { error });
        }
    }
}

/// Makes a call until the node has room for it, or the shard's time-out is over.
pub(super) async fn with_room<T, E: Repeatable, F: Future<Output = Result<T, E>>>(
    shard: &Shard,
    mut call: impl FnMut() -> F,
) -> Result<T, E> {
    let mut pauses = Pauses::default();
    loop {
        let error = match call().await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        if error.cause() != Cause::Busy || !pauses.pause(shard).await {
            return Err(error);
        }
    }
}

/// Pauses of one call. The first delay comes twice, so each pause is as long as all before it, up to the limit.
#[derive(Default)]
struct Pauses {
    count: u32,
    sum: Nanos,
}

impl Pauses {
    /// Waits before another attempt. Returns false if the call has to give up.
    async fn pause(&mut self, shard: &Shard) -> bool {
        if self.sum >= shard.timeout {
            return false;
        }
        let time = BACKOFF.nth_delay(self.count.saturating_sub(1));
        let (replier, over) = reply::<(), NoAnswer>();
        self.count = self.count.saturating_add(1);
        self.sum = self.sum.plus(time);
        let timer = Request::task(async move |_| {
            sleep(time).await;
            replier.answer(Ok(()));
        });
        // If the node has stopped, the next attempt says so.
        drop(shard.core.send(timer).await);
        let _either = over.await;
        true
    }
}

fn token() -> String {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).expect("the kernel has random numbers");
    format!("{:032x}", u128::from_le_bytes(bytes))
}

impl Repeatable for ChangeError {
    #[doc(hidden)]
    fn cause(&self) -> Cause {
        if !self.is_retryable() {
            Cause::Lasting
        } else if matches!(self, Self::TooMany | Self::Elsewhere(_)) {
            Cause::Busy
        } else if matches!(self, Self::OutcomeUnknown | Self::NotOnMajority { .. }) {
            Cause::Unknown
        } else {
            Cause::Late
        }
    }

    fn after_unknown(self) -> Self {
        if matches!(self, Self::NotOnMajority { .. }) { self } else { Self::OutcomeUnknown }
    }
}

impl Repeatable for LocateError {
    #[doc(hidden)]
    fn cause(&self) -> Cause {
        if *self == Self::Gone {
            Cause::Outdated
        } else if self.is_retryable() && matches!(self, Self::Busy | Self::Elsewhere(_)) {
            Cause::Busy
        } else {
            Cause::Lasting
        }
    }

    fn after_unknown(self) -> Self {
        self
    }
}
