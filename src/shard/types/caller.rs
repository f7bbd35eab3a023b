//! Remote caller on whose behalf a batch is committed.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use super::change::ChangeError;

/// Mark of every attempt of a call but its first one. The marks of first attempts are odd.
pub(crate) const LATER_ATTEMPT: u64 = 0;

/// Means to ask whether a caller still waits. A caller that has left may have made later changes by now.
pub(crate) struct Caller(AssertUnwindSafe<Arc<dyn Fn() -> bool + Send + Sync>>);

impl Caller {
    pub(crate) fn new(has_left: Arc<dyn Fn() -> bool + Send + Sync>) -> Self {
        Self(AssertUnwindSafe(has_left))
    }

    pub(crate) fn has_left(&self) -> bool {
        (self.0.0)()
    }

    /// Returns the error of a batch that was never sent, because its caller has left.
    pub(crate) fn refusal() -> ChangeError {
        ChangeError::Refused { ordinal: None, why: "the caller has left before the commit".to_owned() }
    }
}

impl Clone for Caller {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.0))
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Caller")
    }
}
