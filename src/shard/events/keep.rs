//! Keeps events on this disk. Events are written before consumers receive them, and made durable later. Consumers that
//! lag far behind are served from the files.

use std::rc::Rc;

use super::codec::{decode_event, encode_event};
use super::log::{EventsGone, Local};
use super::state::{EventWriter, Events};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::{EVENTS_MAX, EVENTS_SYNC_INTERVAL, EVENTS_WRITTEN_WAIT};
use crate::base::problems::{Problem, ProblemReporter};
use crate::shard::types::event::{Event, EventCursor, EventKind};
use crate::state::manifest::State;
use crate::store::records::EventBatch;
use crate::uring::{Core, Errno, Priority, sleep, timeout};

/// Pause after a write. Without it, each registration would cost two writes of its own.
const GATHER: Nanos = Nanos::from_millis(2);

impl Events {
    /// Returns the events after a place, in order and at most `EVENTS_MAX`. The list is empty if there are none yet.
    ///
    /// # Errors
    /// Some of these events are no longer kept, or the place does not belong to this shard on this node.
    pub async fn after(&self, place: EventCursor) -> Result<Vec<Event>, EventsGone> {
        let Events { files, log, .. } = self;
        let in_memory = log.borrow().after(place, |life| files.end_of(life));
        if let Some(latest) = in_memory? {
            return Ok(latest);
        }
        let kept = files.after(place.number).await.map_err(|_| EventsGone)?;
        let told = kept
            .into_iter()
            .take(EVENTS_MAX)
            .map(|(number, life, bytes)| decode_event(&bytes, EventCursor { life, number }));
        told.collect::<Result<_, _>>().map_err(|_| EventsGone)
    }

    /// Waits until `after` returns the events that exist now after a place, but at most `EVENTS_WRITTEN_WAIT`.
    pub async fn wait_for_existing(&self, place: EventCursor) {
        let last = self.log.borrow().end().number.min(place.number.saturating_add(EVENTS_MAX as u64));
        let is_written = || (self.log.borrow().deliverable().max(place.number) >= last).then_some(());
        let _either = timeout(EVENTS_WRITTEN_WAIT, self.replica.changed.until(is_written)).await;
    }

    /// Returns the place after the last event, as soon as the manifest here has caught up with the events. After a
    /// start, the log must first be applied again up to there. Returns `None` if the shard stops first.
    pub async fn end(&self) -> Option<EventCursor> {
        let end = || self.end_now().map(Some).or_else(|| self.replica.is_stopped().then_some(None));
        self.replica.changed.until(end).await
    }

    /// Returns the place after the last event, or `None` while the manifest here has not caught up with the events.
    #[must_use]
    pub fn end_now(&self) -> Option<EventCursor> {
        let log = self.log.borrow();
        let at = self.replica.manifest().applied();
        (at >= log.applied()).then(|| log.end())
    }

    /// Begins to write events, and to report the node's role in its group. No event is emitted before.
    pub(crate) fn begin(self: &Rc<Self>) {
        self.writer.set(EventWriter::Writes);
        self.replica.spawn_to_end(Priority::Urgent, Rc::clone(self).watch_role());
        self.replica.spawn_to_end(Priority::Urgent, Rc::clone(self).write_events_forever());
    }

    /// Emits events for the segments that were installed before this start, if no earlier start has reported them.
    pub(crate) fn report_held(&self, state: &State) {
        let mut events = self.log.borrow_mut();
        let told_to = SegmentId { index: events.reported_to(), ordinal: u32::MAX };
        for entry in
            state.entries(Some(told_to)).filter(|entry| self.replica.store.is_held(entry.id, entry.root))
        {
            events.change_here(entry, Local::Held);
        }
    }

    /// Emits the events that were held back while the log was applied again, if that has ended. This runs in a task of
    /// its own, because the caller may still borrow the manifest.
    pub(crate) fn report_held_back(self: &Rc<Self>) {
        if !self.log.borrow().has_held_back() {
            return;
        }
        let this = Rc::clone(self);
        self.replica.spawn_to_end(Priority::Urgent, async move {
            let state = this.replica.manifest();
            let mut events = this.log.borrow_mut();
            for (id, what) in events.take_held_back() {
                if let Some(entry) = state.entry(&id) {
                    events.change_here(entry, what);
                }
            }
            this.replica.changed.notify();
        });
    }

    /// Emits the event that the node's data root was empty although the cluster knew the node.
    pub fn report_empty_root(&self) {
        self.log.borrow_mut().node_event(EventKind::RootWasEmpty);
        self.replica.changed.notify();
    }

    async fn watch_role(self: Rc<Self>) {
        let mut before = None;
        while !self.replica.is_stopped() {
            let changed = self.replica.group().changed().notified();
            let at = self.replica.group().watermarks();
            let now = Some((at.role, at.leader));
            if now != before {
                before = now;
                self.log.borrow_mut().node_event(EventKind::RoleChanged { role: at.role, leader: at.leader });
                self.replica.changed.notify();
            }
            changed.await;
        }
    }

    async fn write_events_forever(self: Rc<Self>) {
        // The installed watermark is known once the missing segments are derived.
        self.replica
            .changed
            .until(|| (!self.replication.is_deriving() || self.is_last()).then_some(()))
            .await;
        let mut is_first = true;
        let reporter = self.replica.problems.reporter();
        while !self.is_last() {
            let has_work = || self.log.borrow().is_unwritten() || self.log.borrow().is_broken();
            let is_due = || (is_first || has_work() || self.is_last()).then_some(());
            let done = match timeout(EVENTS_SYNC_INTERVAL, self.replica.changed.until(is_due)).await {
                Ok(()) => self.write_events(false).await,
                Err(_) => self.write_progress().await,
            };
            is_first = false;
            self.handle_write_error(done, &reporter).await;
            sleep(GATHER).await;
        }
        let closed = match self.write_events(true).await {
            Ok(()) => self.sync_events().await,
            Err(errno) => Err(errno),
        };
        if let Err(errno) = closed {
            tracing::warn!(%errno, shard = %self.replica.id, "the last events cannot be written");
        }
        self.writer.set(EventWriter::Ended);
        self.replica.changed.notify();
    }

    /// Returns whether the task must write the last events.
    fn is_last(&self) -> bool {
        self.writer.get() == EventWriter::Closing
    }

    /// Writes all remaining events, and marks the files as complete. With this mark a restart causes no gap for
    /// consumers.
    pub(crate) async fn close(&self) {
        if self.writer.get() == EventWriter::Writes {
            self.writer.set(EventWriter::Closing);
            self.replica.changed.notify();
            self.replica.changed.until(|| (self.writer.get() == EventWriter::Ended).then_some(())).await;
        }
    }

    /// Records the applied log index after a while without events.
    async fn write_progress(&self) -> Result<(), Errno> {
        if self.log.borrow().applied() > self.progress.get() {
            self.write_events(false).await?;
        }
        self.sync_events().await
    }

    async fn sync_events(&self) -> Result<(), Errno> {
        self.synced.set(Core::current().now());
        self.files.sync().await
    }

    /// Handles an error of a write: tells it as a problem, and pauses before the next attempt.
    async fn handle_write_error(&self, done: Result<(), Errno>, reporter: &ProblemReporter) {
        let Err(errno) = done else { return reporter.clear() };
        self.log.borrow_mut().refused();
        self.replica.changed.notify();
        reporter.set([Problem::unwritable("the log of events", &errno).in_shard(self.replica.id)]);
        let is_over = self.replica.changed.until(|| self.is_last().then_some(()));
        let _either = timeout(EVENTS_SYNC_INTERVAL, is_over).await;
    }

    async fn write_events(&self, closed: bool) -> Result<(), Errno> {
        if self.log.borrow().is_broken() {
            self.files.clear().await?;
            self.log.borrow_mut().mended();
        }
        let installed = self.replication.installed().installed();
        let (head, batch, last) = {
            let log = self.log.borrow();
            let (head, events) = log.unwritten(installed);
            let last = head.after + events.len() as u64;
            let events = events.map(encode_event).collect();
            (head, EventBatch { applied: log.applied(), installed, closed, events }, last)
        };
        self.files.append(head, &batch).await?;
        self.progress.set(batch.applied);
        self.log.borrow_mut().wrote(last);
        self.replica.changed.notify();
        let is_due = Core::current().now().since(self.synced.get()) >= EVENTS_SYNC_INTERVAL;
        if is_due { self.sync_events().await } else { Ok(()) }
    }
}
