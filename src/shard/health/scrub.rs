//! Reads the segments of this node again. Requested segments come first. All others are read one after the other within
//! the configured period, slowly, and while no segment is fetched or served.

use std::cell::Cell;
use std::rc::Rc;

use super::readings::Reading;
use super::state::Health;
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::{INLINE_FILE_BYTES_MAX, PAGE_ENTRIES_MAX};
use crate::state::health_rules::{ScrubSchedule, VERIFIED, VerifiedTimes};
use crate::store::records::{read_start, replace};
use crate::store::segment::{ATTRIBUTES_LABEL, ReadError, Scrubbed, healing};
use crate::uring::{Core, Dir, OpenOptions, sleep, timeout, yield_now};

/// Most that the record of the times may have in bytes.
const RECORD_BYTES_MAX: u64 = 1 << 20;
/// A background scrub pauses for this many times as long as it reads and hashes.
const GENTLE: u64 = 3;
/// Interval at which a background scrub looks whether the shard is idle.
const IDLE_LOOK: Nanos = Nanos::from_secs(1);
/// Interval at which changed times are written.
const WRITE_INTERVAL: Nanos = Nanos::from_secs(5);

/// Reads the times of an earlier start. A record that cannot be read counts as none: the segments are then read again.
pub(crate) async fn load_times(journal: &Dir) -> VerifiedTimes {
    let read = async {
        let file = journal.open(VERIFIED, OpenOptions::default()).await.ok()?;
        let bytes = file.stat().await.ok()?.bytes.min(RECORD_BYTES_MAX);
        VerifiedTimes::decode(read_start(&file, usize::try_from(bytes.max(1)).ok()?).await.ok()?.filled())
    };
    read.await.unwrap_or_default()
}

impl Health {
    /// Reads segments again as soon as possible: these, or all that this node holds if `ids` is `None`. Returns the
    /// number of requested segments since the node started. The request is fulfilled once as many are answered.
    pub fn scrub(&self, ids: Option<Vec<SegmentId>>) -> u64 {
        let mut asked = self.asked.borrow_mut();
        let added = match ids {
            Some(ids) => ids.into_iter().map(|id| asked.add(id)).count() as u64,
            None => asked.add_all(&self.replica.store),
        };
        let mut figures = self.figures.borrow_mut();
        figures.asked += added;
        self.wake.notify();
        figures.asked
    }

    /// Reads segments until the shard stops.
    pub(super) async fn scrub_forever(self: Rc<Self>) {
        // A kill has come between the discovery of these and their repair.
        let mut left = self.times.borrow().damaged.clone();
        left.extend(self.events.log().damaged());
        for id in left {
            self.scrub_one(id, None, false).await;
        }
        while !self.replica.is_stopped() {
            let next = self.asked.borrow_mut().next(&self.replica.store);
            match (next, self.schedule) {
                (Some((next, answers)), _) => {
                    if let Some((id, after)) = next {
                        self.scrub_one(id, after, false).await;
                    }
                    self.figures.borrow_mut().answered += answers;
                    self.replica.changed.notify();
                }
                (None, Some(schedule)) => self.go_on(schedule).await,
                (None, None) => self.rest_scrub(Nanos(u64::MAX)).await,
            }
        }
    }

    /// Waits for this time, or until a scrub is requested.
    async fn rest_scrub(&self, time: Nanos) {
        let is_asked = || (!self.asked.borrow().is_empty() || self.replica.is_stopped()).then_some(());
        match time {
            Nanos(u64::MAX) => self.wake.until(is_asked).await,
            // The time is over, or a request has come.
            time => drop(timeout(time, self.wake.until(is_asked)).await),
        }
    }

    /// Continues the pass over all segments with the next one that is due.
    async fn go_on(self: &Rc<Self>, schedule: ScrubSchedule) {
        let core = Core::current();
        let cursor = self.times.borrow().cursor;
        let now = seconds();
        let is_due = |id: SegmentId| {
            let age = now.saturating_sub(self.verified_at(id).unwrap_or_default());
            schedule.is_due(Nanos::from_secs(age))
        };
        let mut last = cursor;
        let mut due = None;
        for held in self.replica.store.inventory.held_after(cursor).take(PAGE_ENTRIES_MAX) {
            if is_due(held.id) {
                due = Some(held);
                break;
            }
            last = Some(held.id);
        }
        let Some(held) = due else {
            let is_over = last == cursor;
            self.times.borrow_mut().cursor = if is_over { None } else { last };
            yield_now().await;
            if is_over {
                self.rest_scrub(schedule.pause()).await;
            }
            return;
        };
        let total = self.replica.manifest().bytes_total();
        let slot = schedule.slot(held.len, total);
        let began = core.now();
        while self.is_busy() && core.now().since(began) < slot && !self.replica.is_stopped() {
            self.rest_scrub(IDLE_LOOK).await;
            if !self.asked.borrow().is_empty() {
                return;
            }
        }
        self.scrub_one(held.id, last, true).await;
        self.times.borrow_mut().cursor = Some(held.id);
        self.rest_scrub(Nanos(slot.0.saturating_sub(core.now().since(began).0))).await;
    }

    fn is_busy(&self) -> bool {
        let driver = self.replication.driver();
        self.replica.serve_limiter.serving() > 0
            || driver.is_some_and(|driver| driver.with_plan(|plan| plan.in_flight() > 0))
    }

    /// Returns the time at which a segment was last verified, by a scrub or when it landed, in seconds since 1970.
    #[must_use]
    pub fn verified_at(&self, id: SegmentId) -> Option<u64> {
        let modified = self.replica.store.record(id)?.identity.modified;
        // A file with attributes has the time of its original. It has landed after its registration.
        let entry = self.replica.manifest().entry(&id).cloned();
        let registered = entry.and_then(|entry| entry.label(ATTRIBUTES_LABEL).map(|_| entry.sealed_at));
        let landed = registered.unwrap_or(modified).0 / Nanos::SECOND.0;
        let read = self.times.borrow().of(id).unwrap_or_default();
        let now = seconds();
        // A time in the future comes from a wrong clock, and says nothing.
        [landed, read].into_iter().filter(|at| *at <= now).max().or(Some(0))
    }

    /// Reads one segment, and repairs it if it is damaged.
    async fn scrub_one(self: &Rc<Self>, id: SegmentId, after: Option<SegmentId>, is_gentle: bool) {
        let core = Core::current();
        let resumed = Cell::new(core.now());
        let pass = async |bytes: usize| {
            if is_gentle {
                sleep(Nanos(core.now().since(resumed.get()).0 * GENTLE)).await;
            }
            self.options.pace.pass(bytes).await;
            resumed.set(core.now());
            self.figures.borrow_mut().bytes += bytes as u64;
        };
        let (began, found) = self.read_once(id, pass).await;
        self.figures.borrow_mut().segments += u64::from(found.is_ok());
        self.unread.borrow_mut().remove(&id);
        match found {
            Ok(Scrubbed::Sound) => {
                let span = self.schedule.map_or(3600, |schedule| schedule.pause().0 / Nanos::SECOND.0);
                let mut times = self.times.borrow_mut();
                times.verified(id, began, after, span);
                times.damaged.remove(&id);
                self.note_times();
                self.events.log().verified(id);
                self.events.report_held_back();
            }
            Ok(Scrubbed::Damaged { chunks }) => {
                self.heal(id, u32::try_from(chunks.len()).unwrap_or(u32::MAX)).await;
            }
            // The store has noted the segment, and `heal_found` takes it from there.
            Err(ReadError::Changed { .. }) => {}
            // It is on its way, or gone from the manifest.
            Err(ReadError::NotHeld) => {
                if self.replica.manifest().entry(&id).is_none() && self.times.borrow_mut().damaged.remove(&id)
                {
                    self.note_times();
                }
            }
            Err(ReadError::Disk(error)) if !error.errno.is_unreadable() => {
                self.unread.borrow_mut().insert(id, error.to_string());
            }
            Err(error) => {
                tracing::warn!(%error, shard = %self.replica.id, segment = %id, "a segment cannot be read");
                self.heal(id, 0).await;
            }
        }
    }

    /// Reads a segment, unless it is a kept version whose file was just read under another name. Also returns the time
    /// at which the reading began.
    async fn read_once(
        &self,
        id: SegmentId,
        pass: impl AsyncFn(usize),
    ) -> (u64, Result<Scrubbed, ReadError>) {
        let store = &self.replica.store;
        let now = Reading { asked: self.figures.borrow().asked, at: seconds() };
        let record = store.record(id).filter(|record| record.len > INLINE_FILE_BYTES_MAX);
        let read = record.as_ref().filter(|_| id.is_kept());
        let earlier = read.and_then(|one| self.readings.borrow().reading_of(one.root, one.identity, now));
        if let Some(earlier) = earlier {
            // The name itself may be gone.
            healing::look_again(store, id).await;
            if store.record(id) == record {
                return (earlier.at, Ok(Scrubbed::Sound));
            }
        }
        let found = healing::scrub(store, id, pass).await;
        if let (Ok(Scrubbed::Sound), Some(record)) = (&found, record)
            && store.inventory.version_with(record.root, PAGE_ENTRIES_MAX).is_some()
        {
            self.readings.borrow_mut().note_sound(record.root, record.identity, now);
        }
        (now.at, found)
    }

    /// Writes the times of verification whenever they have changed.
    pub(super) async fn write_times_forever(self: Rc<Self>) {
        while !self.replica.is_stopped() {
            let is_due = || (self.is_unwritten.get() || self.replica.is_stopped()).then_some(());
            self.times_changed.until(is_due).await;
            sleep(WRITE_INTERVAL).await;
            self.write_times().await;
        }
    }

    pub(super) async fn write_times(&self) {
        let is_due = self.replica.gate.is_open() && self.is_unwritten.replace(false);
        if !is_due {
            return;
        }
        let bytes = self.times.borrow().encode();
        if let Err(errno) = replace(&self.replica.journal, VERIFIED, async |_| Ok(bytes)).await {
            tracing::debug!(%errno, shard = %self.replica.id, "the times of verification cannot be recorded");
            self.is_unwritten.set(true);
        }
    }
}

/// Returns the wall-clock time in seconds since 1970.
pub(crate) fn seconds() -> u64 {
    Core::current().wall().0 / Nanos::SECOND.0
}
