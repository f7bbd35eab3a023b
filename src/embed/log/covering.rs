//! Keeps a commit from covering the records of an earlier one that has failed without its caller's knowledge.
//!
//! A flush has only the records after the flush before it. If that one fails, the later checkpoint would trim records
//! that are in no file.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Commits with `covers` that have not succeeded, and whose callers have no answer.
#[derive(Default)]
pub(super) struct Unanswered(Vec<Arc<Fate>>);

#[derive(Default)]
struct Fate {
    has_succeeded: AtomicBool,
    is_seen: AtomicBool,
    is_dropped: AtomicBool,
}

/// Side of the core of a commit that covers records.
pub(super) struct Covering {
    own: Arc<Fate>,
    earlier: Vec<Arc<Fate>>,
}

/// Side of the caller, which goes with the reply.
pub(super) struct Awaited(Arc<Fate>);

/// Failure of an earlier commit.
pub(super) enum Gap {
    /// Its caller hears of it, or has heard of it since.
    Told,
    /// Its reply was dropped, so no caller will ever know.
    Untold,
}

impl Unanswered {
    /// Notes the call of a commit.
    pub(super) fn begin(&mut self) -> (Covering, Awaited) {
        self.0.retain(|one| !one.has_succeeded.load(Ordering::SeqCst) && !one.is_seen.load(Ordering::SeqCst));
        let earlier = self.0.clone();
        let own = Arc::new(Fate::default());
        self.0.push(Arc::clone(&own));
        (Covering { own: Arc::clone(&own), earlier }, Awaited(own))
    }
}

impl Covering {
    /// Returns the reason to refuse this commit. All earlier ones have ended.
    pub(super) fn gap(&self) -> Option<Gap> {
        let mut failed =
            self.earlier.iter().filter(|one| !one.has_succeeded.load(Ordering::SeqCst)).peekable();
        failed.peek()?;
        let is_untold =
            failed.any(|one| one.is_dropped.load(Ordering::SeqCst) && !one.is_seen.load(Ordering::SeqCst));
        Some(if is_untold { Gap::Untold } else { Gap::Told })
    }

    pub(super) fn succeed(&self) {
        self.own.has_succeeded.store(true, Ordering::SeqCst);
    }
}

impl Awaited {
    /// Notes that the caller gets the answer.
    pub(super) fn see(self) {
        self.0.is_seen.store(true, Ordering::SeqCst);
    }
}

impl Drop for Awaited {
    fn drop(&mut self) {
        self.0.is_dropped.store(true, Ordering::SeqCst);
    }
}
