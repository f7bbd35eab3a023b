//! Places of the connections. An idle connection stays for long, so it has to yield its place when none is free.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Fewest and most connections that are served.
const CONNECTIONS_MIN: usize = 8;
pub(super) const CONNECTIONS_MAX: usize = 2048;
/// Descriptors for each of them. A put takes three, and the node needs the others for its copies and its readers.
const DESCRIPTORS_EACH: usize = 5;
/// Served connections for each further one that is told so.
const SERVED_PER_TURNED_AWAY: usize = 8;
/// Time for the handshake and the first head.
const FIRST_HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for which a connection keeps its place in any case. Its request may be on the way.
const GRACE: Duration = Duration::from_secs(2);
/// Time for which a new connection waits for the place of one that is closing.
const YIELD_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct Places {
    /// Number of connections that may be served.
    pub(super) count: usize,
    served: Arc<Semaphore>,
    turned_away: Arc<Semaphore>,
    /// Connections that are served, and were not asked to yield.
    all: Mutex<Vec<Weak<Place>>>,
}

/// Place of one connection. A request that outlasts its connection keeps it.
pub(super) struct Place {
    pub(super) is_served: bool,
    accepted: Instant,
    phase: Mutex<Phase>,
    wanted: Notify,
    _permit: OwnedSemaphorePermit,
}

/// Request that keeps its connection from yielding, until the value is dropped.
pub(super) struct Busy(Arc<Place>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// No head has come.
    New,
    /// No request has had a signature.
    Keyless,
    Busy,
    Idle(Instant),
}

impl Places {
    /// Returns the places that fit into the descriptors which the node can spare.
    pub(super) fn new(descriptors: usize) -> Self {
        let count = (descriptors / DESCRIPTORS_EACH).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX);
        Self {
            count,
            served: Arc::new(Semaphore::new(count)),
            turned_away: Arc::new(Semaphore::new(count / SERVED_PER_TURNED_AWAY)),
            all: Mutex::default(),
        }
    }

    /// Returns the place of a new connection, or `None` if that has to be closed.
    pub(super) async fn take(&self) -> Option<Arc<Place>> {
        let mut permit = Arc::clone(&self.served).try_acquire_owned().ok();
        if permit.is_none() && self.ask_one_to_yield() {
            permit = timeout(YIELD_TIMEOUT, Arc::clone(&self.served).acquire_owned())
                .await
                .ok()
                .and_then(Result::ok);
        }
        let place = Arc::new(Place {
            is_served: permit.is_some(),
            accepted: Instant::now(),
            phase: Mutex::new(Phase::New),
            wanted: Notify::new(),
            _permit: permit.or_else(|| Arc::clone(&self.turned_away).try_acquire_owned().ok())?,
        });
        let mut all = self.all.lock();
        if all.len() >= 2 * self.count {
            all.retain(|one| one.strong_count() > 0);
        }
        all.extend(place.is_served.then(|| Arc::downgrade(&place)));
        Some(place)
    }

    /// Returns the number of connections that are served.
    pub(super) fn taken(&self) -> usize {
        self.count - self.served.available_permits()
    }

    /// Asks the oldest connection without a key, or else the one that is idle longest. Returns whether there is one.
    fn ask_one_to_yield(&self) -> bool {
        let now = Instant::now();
        let mut all = self.all.lock();
        let ranked =
            all.iter().enumerate().filter_map(|(index, one)| Some((one.upgrade()?.rank(now)?, index)));
        let Some((_, index)) = ranked.min() else { return false };
        all.swap_remove(index).upgrade().iter().for_each(|place| place.wanted.notify_one());
        true
    }
}

impl Place {
    /// Notes a request.
    pub(super) fn begin(self: &Arc<Self>, is_signed: bool) -> Option<Busy> {
        let mut phase = self.phase.lock();
        if is_signed {
            *phase = Phase::Busy;
        } else if *phase == Phase::New {
            *phase = Phase::Keyless;
        }
        is_signed.then(|| Busy(Arc::clone(self)))
    }

    /// Ends when another connection needs the place, or when the first head is overdue.
    pub(super) async fn until_lost(&self) {
        let left = FIRST_HEAD_TIMEOUT.saturating_sub(self.accepted.elapsed());
        if timeout(left, self.wanted.notified()).await.is_err() && *self.phase.lock() != Phase::New {
            self.wanted.notified().await;
        }
    }

    /// Returns whether the connection has had a signed request, whose answer may still be on its way.
    pub(super) fn has_worked(&self) -> bool {
        matches!(*self.phase.lock(), Phase::Busy | Phase::Idle(_))
    }

    /// Returns the turn in which the connection yields, or `None` if it keeps its place.
    fn rank(&self, now: Instant) -> Option<(bool, Instant)> {
        let (has_worked, since) = match *self.phase.lock() {
            Phase::New | Phase::Keyless => (false, self.accepted),
            Phase::Idle(since) => (true, since),
            Phase::Busy => return None,
        };
        (now - since >= GRACE).then_some((has_worked, since))
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        *self.0.phase.lock() = Phase::Idle(Instant::now());
    }
}
