//! Event log of a shard in memory: the latest events, and those that are not written yet.
//!
//! After a start, the log repeats entries that an earlier start has applied. The event log emits each event once only:
//! - Events of entries up to `applied` are in the event log already.
//! - Until the log has repeated these entries, the manifest is an old one. Changes of segments on this node are held
//!   back meanwhile. Their events follow then, for segments that are still in the manifest.
//! - A segment may have landed before a kill, without a written event. The start finds the segment and emits the event.

use std::collections::{BTreeSet, VecDeque};

use crate::base::ids::{LogIndex, SegmentId};
use crate::base::limits::{EVENTS_MAX, EVENTS_UNWRITTEN_MAX};
use crate::shard::types::event::{Event, EventCursor, EventKind, EventSegment};
use crate::state::manifest::Entry;
use crate::store::records::{EventsFound, EventsHead};

/// Error: some events after a place are no longer kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventsGone;

/// Installed segments that the event log has reported: all up to the index `to`, and those in `ids`.
///
/// This matters for a segment that is found here, and was not fetched just now. The event log may not have reported it:
/// a kill came first, or the log reaches its entry only now.
#[derive(Debug, Default)]
struct EmittedInstalls {
    to: LogIndex,
    ids: BTreeSet<SegmentId>,
}

impl EmittedInstalls {
    fn has(&self, id: SegmentId) -> bool {
        id.index <= self.to || self.ids.contains(&id)
    }

    fn insert(&mut self, id: SegmentId) {
        if id.index > self.to {
            self.ids.insert(id);
        }
    }

    fn all_to(&mut self, to: LogIndex) {
        self.to = self.to.max(to);
        while self.ids.first().is_some_and(|id| id.index <= to) {
            self.ids.pop_first();
        }
    }
}

/// Progress of the manifest beside the events that the event log has. Every event for the event log is one of these
/// transitions:
///
/// | from | the manifest reaches `index` | the log is lost |
/// |---|---|---|
/// | `New` | `Current { applied: index }` | `New` |
/// | `Behind { applied }`, `index < applied` | `Behind { applied }` | `New` |
/// | `Behind { applied }`, `index >= applied` | `Current { applied: index }` | `New` |
/// | `Current { applied }` | `Current { applied: max(applied, index) }` | `New` |
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Progress {
    /// The event log has no events of entries.
    New,
    /// An earlier start has left the events of entries up to `applied`, and the manifest is older.
    Behind { applied: LogIndex },
    /// The event log has the events of entries up to `applied`, and so does the manifest.
    Current { applied: LogIndex },
}

impl Progress {
    /// Returns the log index up to which the events of entries are in the event log.
    fn applied(self) -> Option<LogIndex> {
        match self {
            Self::New => None,
            Self::Behind { applied } | Self::Current { applied } => Some(applied),
        }
    }

    fn is_behind(self) -> bool {
        matches!(self, Self::Behind { .. })
    }

    /// Notes that the manifest has reached this index.
    fn reach(&mut self, index: LogIndex) {
        *self = match *self {
            Self::Behind { applied } if index < applied => return,
            Self::New | Self::Behind { .. } => Self::Current { applied: index },
            Self::Current { applied } => Self::Current { applied: applied.max(index) },
        };
    }
}

/// Change of a segment on this node that does not come from the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Local {
    /// The segment was installed here.
    Landed,
    /// The segment is installed here since before this start.
    Held,
    /// The segment is missing here. The index is the installed watermark: above it the segment was never
    /// installed.
    Lost(LogIndex),
    /// No source could serve the segment so far, for this reason in one word.
    Unavailable(&'static str),
}

#[derive(Debug)]
pub(crate) struct EventLog {
    life: u64,
    last: u64,
    /// Start of the node that emitted the last event.
    last_life: u64,
    /// Number of the last event that an earlier start has left.
    found: u64,
    /// Latest events, up to the last one. Older events leave the memory once they are written.
    latest: VecDeque<Event>,
    /// Number of the last event in the files.
    written: u64,
    /// Whether the disk refuses to write events. Consumers then receive events that are not written.
    refused: bool,
    /// Whether the event log has a gap after the events in the files. The files are cleared before the next event is
    /// written.
    broken: bool,
    progress: Progress,
    /// Whether an earlier start has reported the entry that is being applied.
    repeats: bool,
    /// Changes of segments on this node that are held back while the manifest is behind.
    later: Vec<(SegmentId, Local)>,
    told: EmittedInstalls,
    /// Whether the start has yet to look for held segments without an event. The log is applied before that.
    is_look_due: bool,
    /// Installed watermark when an earlier start wrote its last event.
    installed: LogIndex,
    /// Segments that are damaged.
    damaged: BTreeSet<SegmentId>,
    /// Segments that no source could serve.
    unavailable: BTreeSet<SegmentId>,
}

impl EventLog {
    /// Creates the event log of a start, which continues after the events that the start has found.
    pub fn new(life: u64, found: Option<EventsFound>) -> Self {
        let kept = found.unwrap_or_default();
        let told_to = if kept.closed { kept.applied } else { kept.installed_first };
        let life = kept.silent.unwrap_or(life);
        Self {
            life,
            last: kept.last,
            last_life: kept.life.unwrap_or(life),
            found: kept.last,
            latest: VecDeque::new(),
            written: kept.last,
            refused: false,
            broken: false,
            progress: found.map_or(Progress::New, |found| Progress::Behind { applied: found.applied }),
            repeats: false,
            later: Vec::new(),
            told: EmittedInstalls { to: told_to, ids: BTreeSet::new() },
            is_look_due: found.is_some(),
            installed: kept.installed,
            damaged: BTreeSet::new(),
            unavailable: BTreeSet::new(),
        }
    }

    /// Notes an event that an earlier start has emitted.
    pub fn restore(&mut self, event: &Event) {
        let Some(EventSegment { id, .. }) = event.segment else { return };
        if matches!(event.what, EventKind::Installed | EventKind::Repaired) {
            self.told.insert(id);
            self.damaged.remove(&id);
        } else if matches!(event.what, EventKind::Damaged) {
            self.damaged.insert(id);
        } else if matches!(event.what, EventKind::Deleted { .. }) {
            self.forget(id);
        }
    }

    /// Notes the log index of the manifest that the start has found.
    pub fn manifest_is_at(&mut self, index: LogIndex) {
        match self.progress.applied() {
            Some(applied) if index > applied => self.leave_gap(index),
            Some(_) => {}
            // No consumer has a place in the event log yet. A new consumer walks the manifest first.
            None => self.told.all_to(index),
        }
        self.is_look_due = false;
        self.progress.reach(index);
    }

    /// Notes that a log entry is being applied. If the log skips entries before it, their events are missing and the
    /// line has a gap.
    pub fn begin(&mut self, index: LogIndex) {
        let applied = self.progress.applied();
        self.repeats = applied.is_some_and(|applied| index <= applied);
        if !self.repeats {
            let before = LogIndex(index.0.saturating_sub(1));
            if applied.is_some_and(|applied| before > applied) {
                self.leave_gap(before);
            }
            if self.later.is_empty() && !self.is_look_due {
                // From now on each entry is applied only once, so no segment before it comes up again.
                self.told.all_to(before);
            }
        }
        self.progress.reach(index);
    }

    /// Notes that a snapshot has replaced the manifest.
    pub fn installed_snapshot(&mut self, index: LogIndex) {
        if self.progress.applied().is_none_or(|applied| index > applied) {
            self.leave_gap(index);
        }
        self.progress.reach(index);
    }

    /// Notes that the group's log is lost. Its entries come again from other nodes, and consumers have to walk the
    /// manifest.
    pub fn log_is_lost(&mut self) {
        self.leave_gap(LogIndex(0));
        (self.progress, self.installed) = (Progress::New, LogIndex(0));
        self.told = EmittedInstalls { to: LogIndex(0), ids: BTreeSet::new() };
        self.damaged.clear();
        self.unavailable.clear();
    }

    /// Leaves a gap in the event log: consumers have to walk the manifest at index `to`.
    fn leave_gap(&mut self, to: LogIndex) {
        self.told.all_to(to);
        self.last += 1;
        self.last_life = self.life;
        self.latest.clear();
        self.later.clear();
        self.broken = true;
    }

    /// Drops all events so far. Only a consumer that has not got them all meets a gap.
    pub fn drop_all(&mut self) {
        self.latest.clear();
        self.broken = true;
    }

    /// Returns whether changes were held back whose events can be emitted now.
    pub fn has_held_back(&self) -> bool {
        !self.progress.is_behind() && !self.later.is_empty()
    }

    /// Takes the changes that were held back, if their events can be emitted now.
    pub fn take_held_back(&mut self) -> Vec<(SegmentId, Local)> {
        if self.progress.is_behind() { Vec::new() } else { std::mem::take(&mut self.later) }
    }

    /// Adds an event of the entry that is being applied, unless an earlier start has emitted it.
    pub fn entry_event(&mut self, entry: &Entry, what: EventKind) {
        if !self.repeats {
            self.push(Some(entry), what);
        }
    }

    /// Adds the event of a change on this node, if it is news. The change is held back while the manifest is an old
    /// one.
    pub fn change_here(&mut self, entry: &Entry, what: Local) {
        let is_news = match &what {
            _ if entry.id.is_kept() => false,
            Local::Landed | Local::Lost(_) => true,
            // A start does not read a file, so it cannot tell whether damage is repaired.
            Local::Held => !self.told.has(entry.id) && !self.damaged.contains(&entry.id),
            Local::Unavailable(_) => !self.unavailable.contains(&entry.id),
        };
        match (is_news, self.progress.is_behind()) {
            (false, _) => {}
            (true, true) => self.later.push((entry.id, what)),
            (true, false) => self.emit_local(entry, what),
        }
    }

    fn emit_local(&mut self, entry: &Entry, what: Local) {
        match what {
            Local::Landed | Local::Held => {
                self.unavailable.remove(&entry.id);
                let was_damaged = self.damaged.remove(&entry.id);
                self.told.insert(entry.id);
                self.push(Some(entry), if was_damaged { EventKind::Repaired } else { EventKind::Installed });
            }
            Local::Lost(installed) => {
                if entry.id.index <= installed.max(self.installed) && self.damaged.insert(entry.id) {
                    self.push(Some(entry), EventKind::Damaged);
                }
            }
            Local::Unavailable(why) => {
                self.unavailable.insert(entry.id);
                self.push(Some(entry), EventKind::Unavailable { why: why.to_owned() });
            }
        }
    }

    /// Returns the log index up to which all installed segments are reported.
    pub fn reported_to(&self) -> LogIndex {
        self.told.to
    }

    /// Returns the segments whose last event says that they are damaged.
    pub fn damaged(&self) -> Vec<SegmentId> {
        self.damaged.iter().copied().collect()
    }

    /// Notes that a segment was read and is sound. A kill may have come between its repair and the event.
    pub fn verified(&mut self, id: SegmentId) {
        if self.damaged.contains(&id) {
            self.later.push((id, Local::Landed));
        }
    }

    /// Notes that the manifest no longer has a segment.
    pub fn forget(&mut self, id: SegmentId) {
        self.damaged.remove(&id);
        self.unavailable.remove(&id);
    }

    /// Adds an event of the node, which concerns no segment.
    pub fn node_event(&mut self, what: EventKind) {
        self.push(None, what);
    }

    fn push(&mut self, entry: Option<&Entry>, what: EventKind) {
        if entry.is_some_and(Entry::is_interim) {
            return;
        }
        self.last += 1;
        self.last_life = self.life;
        let cursor = EventCursor { life: self.life, number: self.last };
        let segment =
            entry.map(|entry| EventSegment { id: entry.id, path: entry.path().as_str().to_owned() });
        let applied = self.progress.applied().unwrap_or_default();
        self.latest.push_back(Event { cursor, applied, segment, what });
        self.trim();
    }

    /// Removes old events from memory. Events that are not written stay longer, up to `EVENTS_UNWRITTEN_MAX`.
    fn trim(&mut self) {
        while self.latest.len() > EVENTS_MAX {
            let first = self.last - self.latest.len() as u64 + 1;
            if first > self.written {
                if self.latest.len() <= EVENTS_UNWRITTEN_MAX {
                    return;
                }
                self.broken = true;
            }
            self.latest.pop_front();
        }
    }

    /// Returns the place after the last event.
    pub fn end(&self) -> EventCursor {
        EventCursor { life: self.last_life, number: self.last }
    }

    /// Returns the events in memory after a place, at most `EVENTS_MAX`. Returns `None` if they are not in memory, but
    /// may be in the files. `end_of` returns the number of the last event of an earlier start.
    ///
    /// # Errors
    /// Some of the events are no longer kept.
    pub fn after(
        &self,
        place: EventCursor,
        end_of: impl FnOnce(u64) -> Option<Option<u64>>,
    ) -> Result<Option<Vec<Event>>, EventsGone> {
        let in_memory = self.last - self.latest.len() as u64;
        let end = if place.number == 0 || place == self.end() || place.life == self.life {
            self.last
        } else if self.broken {
            return Err(EventsGone);
        } else {
            end_of(place.life).ok_or(EventsGone)?.unwrap_or(self.found)
        };
        if place.number > end || (self.broken && place.number < in_memory) {
            return Err(EventsGone);
        }
        if place.number < in_memory {
            return Ok(None);
        }
        let passed = usize::try_from(place.number - in_memory).map_err(|_| EventsGone)?;
        let told = self.deliverable();
        let told = self.latest.iter().skip(passed).take_while(|event| event.cursor.number <= told);
        Ok(Some(told.take(EVENTS_MAX).cloned().collect()))
    }

    /// Returns the number of the last event that consumers may receive.
    pub fn deliverable(&self) -> u64 {
        if self.refused { self.last } else { self.written }
    }

    /// Returns all events that are not written, and the head of a file that would begin with them.
    pub fn unwritten(
        &self,
        installed: LogIndex,
    ) -> (EventsHead, std::collections::vec_deque::Iter<'_, Event>) {
        let in_memory = self.last - self.latest.len() as u64;
        let after = self.written.max(in_memory);
        let skip = usize::try_from(after - in_memory).unwrap_or(usize::MAX);
        let head = EventsHead { salt: 0, life: self.life, after, installed };
        (head, self.latest.range(skip.min(self.latest.len())..))
    }

    /// Returns whether any event is not written.
    pub fn is_unwritten(&self) -> bool {
        self.written < self.last
    }

    /// Returns whether the files must be cleared before the next event is written.
    pub fn is_broken(&self) -> bool {
        self.broken
    }

    /// Notes that the files were cleared.
    pub fn mended(&mut self) {
        self.broken = false;
        self.written = self.written.max(self.last - self.latest.len() as u64);
        self.found = self.written;
    }

    /// Notes that the events up to this number are in the files.
    pub fn wrote(&mut self, to: u64) {
        debug_assert!(to <= self.last, "event {to} was written before it existed");
        self.written = self.written.max(to);
        self.refused = false;
        self.trim();
    }

    /// Notes that the disk refuses to write events. Consumers no longer wait for it.
    pub fn refused(&mut self) {
        self.refused = true;
    }

    /// Returns the log index up to which the events of entries are in the event log.
    pub fn applied(&self) -> LogIndex {
        self.progress.applied().unwrap_or_default()
    }
}

#[cfg(test)]
#[path = "log_tests.rs"]
mod tests;
