//! Table of the admin endpoint's connections. Their number is limited. If the table is full, a new connection replaces
//! the oldest one that still sends its request, or else the oldest one that reads its answer slowly.

use std::collections::BTreeMap;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

/// Time for which an answer is sent although its permit is needed, or the server stops.
const SENDING_GRACE: Duration = Duration::from_secs(5);
/// Interval at which a stopping server looks for answers whose grace is over.
const STOP_INTERVAL: Duration = Duration::from_millis(100);

/// Phase of a connection.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Phase {
    /// The client still sends its request. The connection may be closed in favour of another.
    Reading,
    /// The request is complete. The connection stays while its answer is made.
    Answering,
    /// The answer is being sent since this time. After `SENDING_GRACE`, the connection may be closed.
    Sending(Instant),
    /// The socket was shut down. The thread ends at its next access to the socket.
    Shut,
}

struct Place {
    stream: Arc<TcpStream>,
    phase: Phase,
}

impl Place {
    fn is_closable(&self) -> bool {
        match self.phase {
            Phase::Reading => true,
            Phase::Sending(since) => since.elapsed() >= SENDING_GRACE,
            Phase::Answering | Phase::Shut => false,
        }
    }
}

#[derive(Default)]
struct Places {
    next: u64,
    is_stopping: bool,
    /// Connections by age.
    taken: BTreeMap<u64, Place>,
}

/// Table of the open connections.
pub(super) struct Table {
    capacity: usize,
    places: Mutex<Places>,
    freed: Condvar,
}

impl Table {
    /// Returns a table for this number of connections.
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, places: Mutex::default(), freed: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Places> {
        self.places.lock()
    }

    /// Returns a permit for a new connection. If none is free, another connection is closed. Returns `None` if no
    /// connection may be closed.
    pub(super) fn admit(&self, stream: &Arc<TcpStream>) -> Option<Permit<'_>> {
        let mut places = self.lock();
        while places.taken.len() >= self.capacity {
            if places.taken.values().all(|place| place.phase != Phase::Shut) {
                let closable = places.taken.values_mut().filter(|place| place.is_closable());
                shut(closable.min_by_key(|place| place.phase != Phase::Reading)?);
            }
            self.freed.wait(&mut places);
        }
        let id = places.next;
        places.next += 1;
        places.taken.insert(id, Place { stream: Arc::clone(stream), phase: Phase::Reading });
        Some(Permit { table: self, id, stream: Arc::clone(stream) })
    }

    /// Closes each connection as soon as its phase allows that, and waits until all have ended.
    pub(super) fn stop(&self) {
        let mut places = self.lock();
        places.is_stopping = true;
        while !places.taken.is_empty() {
            places.taken.values_mut().filter(|place| place.is_closable()).for_each(shut);
            self.freed.wait_for(&mut places, STOP_INTERVAL);
        }
    }
}

fn shut(place: &mut Place) {
    place.phase = Phase::Shut;
    if let Err(error) = place.stream.shutdown(Shutdown::Both) {
        tracing::debug!(%error, "an asker was gone already");
    }
}

/// Entry of a connection in the table, until the permit is dropped.
pub(super) struct Permit<'a> {
    table: &'a Table,
    id: u64,
    pub(super) stream: Arc<TcpStream>,
}

impl Permit<'_> {
    /// Enters a phase. Returns false if the connection must end at once.
    pub(super) fn enter(&self, phase: Phase) -> bool {
        let mut places = self.table.lock();
        let is_let = phase != Phase::Reading || !places.is_stopping;
        let place = places.taken.get_mut(&self.id).expect("a permit has its place until it is dropped");
        if !is_let || place.phase == Phase::Shut {
            return false;
        }
        place.phase = phase;
        true
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.table.lock().taken.remove(&self.id);
        self.table.freed.notify_all();
    }
}
