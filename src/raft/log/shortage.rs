//! Lets the steps of a running group wait while the process lacks descriptors or memory.
//!
//! openraft stops a group at the first error of its storage, and nothing but a restart begins it again. A step that has
//! left nothing behind is therefore repeated. A failed flush is never such a step. A group that is being opened does
//! not wait: its opening fails, and is repeated as a whole.

use crate::base::ids::Nanos;
use crate::base::limits::LOG_ROOM_INTERVAL;
use crate::uring::{Core, Errno, sleep};

use super::store::{Inner, Log};

/// Time for which a failed attempt counts. A step that still waits has failed again by then.
const LASTS: Nanos = Nanos(2 * LOG_ROOM_INTERVAL.0);

impl Log {
    /// Lets all later steps wait.
    pub(in crate::raft) fn begin_waiting(&self) {
        self.0.state.borrow_mut().is_running = true;
    }

    /// Pauses after an error. Returns whether the error was a shortage, and the step is to be repeated.
    pub(in crate::raft) async fn wait_out(&self, errno: Errno) -> bool {
        self.0.wait_out(errno).await
    }

    /// Returns the error for which a step waits now.
    pub(crate) fn shortage(&self) -> Option<Errno> {
        self.0.shortage()
    }
}

impl Inner {
    pub(super) async fn wait_out(&self, errno: Errno) -> bool {
        if !self.waits_for(errno) {
            return false;
        }
        if self.shortage().is_none() {
            tracing::error!(group = %self.group, %errno, "the log waits for descriptors or memory");
        }
        self.state.borrow_mut().shortage = Some((errno, Core::current().now()));
        sleep(LOG_ROOM_INTERVAL).await;
        true
    }

    /// Returns whether a step that has failed with this error may be repeated.
    pub(super) fn waits_for(&self, errno: Errno) -> bool {
        let state = self.state.borrow();
        errno.is_shortage() && state.is_running && !state.is_ending && !state.closing
    }

    /// Repeats a step that leaves nothing behind, until it ends otherwise than by a shortage.
    pub(super) async fn patiently<T>(&self, step: impl AsyncFn() -> Result<T, Errno>) -> Result<T, Errno> {
        loop {
            match step().await {
                Err(errno) if self.wait_out(errno).await => {}
                done => return done,
            }
        }
    }

    fn shortage(&self) -> Option<Errno> {
        let (errno, at) = self.state.borrow().shortage?;
        (Core::current().now().since(at) < LASTS).then_some(errno)
    }
}
