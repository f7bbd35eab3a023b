//! Table of the admin endpoint's connections. Their number is limited. If the table is full, a new connection replaces
//! the oldest one that still sends its request, or else the oldest one that reads its answer slowly.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout, timeout_at};

/// Age before which no connection is replaced. In a burst of clients, their requests have not been read yet.
const READING_GRACE: Duration = Duration::from_millis(50);
/// Time for which an answer is sent although its permit is needed, or the server stops.
const SENDING_GRACE: Duration = Duration::from_secs(5);
/// Interval at which a stopping server polls for answers whose grace is over.
const STOP_INTERVAL: Duration = Duration::from_millis(100);

/// Phase of a connection.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    /// The head of the request has not come yet.
    Opening,
    /// The client sends its body, or has its answer. The connection may be closed in favour of another.
    Reading,
    /// The request is complete. The connection stays while its answer is made.
    Answering,
    /// The answer is being sent. After `SENDING_GRACE`, the connection may be closed.
    Sending { since: Instant, deadline: Instant },
    /// The connection has to end.
    Closed,
}

/// Table of the open connections.
pub(super) struct Table {
    capacity: u32,
    free: Arc<Semaphore>,
    /// Connections by age.
    permits: Vec<Weak<Permit>>,
}

/// Entry of a connection in the table. A handler that outlasts its connection keeps it.
pub(super) struct Permit {
    accepted: Instant,
    phase: watch::Sender<Phase>,
    _slot: OwnedSemaphorePermit,
}

impl Table {
    /// Returns a table for this number of connections.
    pub(super) fn new(capacity: u32) -> Self {
        Self { capacity, free: Arc::new(Semaphore::new(capacity as usize)), permits: Vec::new() }
    }

    /// Returns a permit for a new connection. If none is free, another connection is closed. Returns `None` if no
    /// connection may be closed.
    pub(super) async fn admit(&mut self) -> Option<Arc<Permit>> {
        self.permits.retain(|permit| permit.strong_count() > 0);
        let oldest = self.open().next().map_or_else(Instant::now, |permit| permit.accepted);
        let slot = || Arc::clone(&self.free).acquire_owned();
        let slot = match timeout_at(oldest + READING_GRACE, slot()).await {
            Ok(slot) => slot,
            Err(_) if self.close_one() || self.free.available_permits() > 0 => slot().await,
            Err(_) => return None,
        };
        let phase = watch::Sender::new(Phase::Opening);
        let permit = Arc::new(Permit { accepted: Instant::now(), phase, _slot: slot.ok()? });
        self.permits.push(Arc::downgrade(&permit));
        Some(permit)
    }

    /// Closes each connection as soon as its phase allows that, and waits until all have ended.
    pub(super) async fn stop(self) {
        loop {
            self.open().for_each(|permit| _ = permit.close_if(|phase| phase.reads() || phase.sends_slowly()));
            if timeout(STOP_INTERVAL, self.free.acquire_many(self.capacity)).await.is_ok() {
                return;
            }
        }
    }

    fn close_one(&self) -> bool {
        self.open().any(|permit| permit.close_if(Phase::reads))
            || self.open().any(|permit| permit.close_if(Phase::sends_slowly))
    }

    fn open(&self) -> impl Iterator<Item = Arc<Permit>> {
        self.permits.iter().filter_map(Weak::upgrade)
    }
}

impl Permit {
    /// Enters a phase. Returns false if the connection must end at once.
    pub(super) fn enter(&self, next: Phase) -> bool {
        self.change_if(|phase| phase != Phase::Closed, next)
    }

    /// Returns the time at which the connection began.
    pub(super) fn accepted(&self) -> Instant {
        self.accepted
    }

    /// Ends when the connection is closed, when no head has come by `head_deadline`, or when the answer is overdue.
    pub(super) async fn until_lost(&self, head_deadline: Instant) {
        let mut phases = self.phase.subscribe();
        loop {
            let phase = *phases.borrow_and_update();
            let deadline = match phase {
                Phase::Opening => head_deadline,
                Phase::Sending { deadline, .. } => deadline,
                Phase::Reading | Phase::Answering => {
                    phases.changed().await.expect("the permit has the sender");
                    continue;
                }
                Phase::Closed => return,
            };
            if timeout_at(deadline, phases.changed()).await.is_err() {
                self.close_if(|present| present == phase);
            }
        }
    }

    fn close_if(&self, is_closable: impl FnOnce(Phase) -> bool) -> bool {
        self.change_if(is_closable, Phase::Closed)
    }

    fn change_if(&self, holds: impl FnOnce(Phase) -> bool, next: Phase) -> bool {
        self.phase.send_if_modified(|phase| holds(*phase).then(|| *phase = next).is_some())
    }
}

impl Phase {
    fn reads(self) -> bool {
        matches!(self, Self::Opening | Self::Reading)
    }

    fn sends_slowly(self) -> bool {
        matches!(self, Self::Sending { since, .. } if since.elapsed() >= SENDING_GRACE)
    }
}
