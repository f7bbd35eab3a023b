//! State of the scrubs, repairs and comparisons of a shard, and its figures.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;

use super::readings::Readings;
use super::requests::Requests;
use crate::base::ids::{Nanos, NodeId, SegmentId, ShardId};
use crate::base::limits::FINDINGS_MAX;
use crate::net::transfer::Pace;
use crate::shard::events::Events;
use crate::shard::replica::Replica;
use crate::shard::replication::Replication;
use crate::shard::types::health::OwnData;
use crate::state::health_rules::{Comparisons, Parted, ScrubSchedule, VerifiedTimes};
use crate::store::segment::Identity;
use crate::uring::{Notify, Priority};

/// Shared [`OwnData`]. A panic of the engine's code does not end the core.
#[derive(Clone)]
pub struct OwnDataHook(Arc<dyn OwnData>);

impl OwnDataHook {
    /// Wraps the engine's part.
    pub fn new(own: impl OwnData + 'static) -> Self {
        Self(Arc::new(own))
    }

    pub(super) fn summary(&self, shard: ShardId) -> Vec<u8> {
        self.call(|own| own.summary(shard)).unwrap_or_default()
    }

    pub(super) fn compare(&self, shard: ShardId, node: NodeId, summary: &[u8]) {
        self.call(|own| own.compare(shard, node, summary));
    }

    fn call<T>(&self, call: impl FnOnce(&dyn OwnData) -> T) -> Option<T> {
        let called = catch_unwind(AssertUnwindSafe(|| call(&*self.0)));
        if called.is_err() {
            tracing::error!("the engine's comparison of its own data panicked");
        }
        called.ok()
    }
}

impl fmt::Debug for OwnDataHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OwnDataHook")
    }
}

/// Settings of a shard's scrubs and comparisons.
#[derive(Clone, Debug)]
pub struct HealthOptions {
    /// Period in which every segment is read again. `None` if only requested scrubs run.
    pub period: Option<Nanos>,
    /// Limit on the bytes that scrubs read.
    pub pace: Pace,
    /// The engine's part in the comparisons.
    pub own_data: Option<OwnDataHook>,
}

/// Segment that a scrub or a reader has found damaged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// Number of the finding since the node started, from 1.
    pub number: u64,
    /// Id of the segment.
    pub id: SegmentId,
    /// Path of the segment.
    pub path: String,
    /// Number of damaged chunks. 0 if the file was gone or had changed.
    pub chunks: u32,
    /// Whether the segment is repaired, or no longer needed.
    pub is_over: bool,
}

/// Figures of a shard's health on this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HealthFigures {
    /// Number of segments whose scrub was requested, and how many of these were read, since the node started.
    pub asked: u64,
    /// Requested segments that were read.
    pub answered: u64,
    /// Number of segments that were read.
    pub segments: u64,
    /// Bytes that were read.
    pub bytes: u64,
    /// Damaged chunks that were found.
    pub damaged_chunks: u64,
    /// Damaged segments that were found.
    pub damaged: u64,
    /// Segments that were repaired.
    pub repaired: u64,
    /// Time of the oldest verification, in seconds since 1970. `None` if there is no segment, or before the first look.
    pub oldest: Option<u64>,
}

/// Owner of the state of scrubs, repairs and comparisons.
pub struct Health {
    pub(super) replica: Rc<Replica>,
    pub(super) replication: Rc<Replication>,
    pub(super) events: Rc<Events>,
    pub(super) options: HealthOptions,
    pub(super) schedule: Option<ScrubSchedule>,
    pub(super) times: RefCell<VerifiedTimes>,
    /// Whether the times have changed since they were written.
    pub(super) is_unwritten: Cell<bool>,
    pub(super) times_changed: Notify,
    pub(super) asked: RefCell<Requests>,
    pub(super) wake: Notify,
    pub(super) figures: RefCell<HealthFigures>,
    pub(super) findings: RefCell<VecDeque<Finding>>,
    /// Number of repairs whose fetch is not planned yet.
    pub(super) beginning: Cell<usize>,
    /// Engine's files whose names have other content than was registered, with that content's file.
    pub(super) changed: RefCell<BTreeMap<SegmentId, (Identity, String)>>,
    /// Segments that the last scrub could not read although the disk may be sound, with the error.
    pub(super) unread: RefCell<BTreeMap<SegmentId, String>>,
    pub(super) readings: RefCell<Readings>,
    pub(super) comparisons: RefCell<Comparisons>,
    /// Segments that arrived damaged, by the node that is to be told.
    pub(super) suspects: RefCell<BTreeMap<NodeId, BTreeSet<SegmentId>>>,
}

impl Health {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        replication: &Rc<Replication>,
        events: &Rc<Events>,
        options: HealthOptions,
        times: VerifiedTimes,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            replication: Rc::clone(replication),
            events: Rc::clone(events),
            schedule: options.period.map(ScrubSchedule::new),
            options,
            times: RefCell::new(times),
            is_unwritten: Cell::default(),
            times_changed: Notify::default(),
            asked: RefCell::default(),
            wake: Notify::default(),
            figures: RefCell::default(),
            findings: RefCell::default(),

            beginning: Cell::default(),

            changed: RefCell::default(),
            unread: RefCell::default(),
            readings: RefCell::default(),
            comparisons: RefCell::default(),
            suspects: RefCell::default(),
        }
    }

    /// Notes that the times differ from their record on the disk.
    pub(super) fn note_times(&self) {
        self.is_unwritten.set(true);
        self.times_changed.notify();
    }

    /// Records a damaged segment.
    pub(super) fn found(&self, id: SegmentId, path: &str, chunks: u32) {
        let mut figures = self.figures.borrow_mut();
        figures.damaged += 1;
        figures.damaged_chunks += u64::from(chunks);
        let mut findings = self.findings.borrow_mut();
        if findings.len() == FINDINGS_MAX {
            findings.pop_front();
        }
        findings.push_back(Finding {
            number: figures.damaged,
            id,
            path: path.to_owned(),
            chunks,
            is_over: false,
        });
        self.times.borrow_mut().damaged.insert(id);
        self.note_times();
    }

    /// Ends the repair of a segment, which is sound again or no longer needed. Returns whether there was a repair.
    pub(crate) fn close_finding(&self, id: SegmentId) -> bool {
        self.changed.borrow_mut().remove(&id);
        if !self.replication.end_repair(id) {
            return false;
        }
        self.times.borrow_mut().damaged.remove(&id);
        self.note_times();
        let mut findings = self.findings.borrow_mut();
        findings.iter_mut().filter(|finding| finding.id == id).for_each(|finding| finding.is_over = true);
        true
    }

    /// Returns the figures of the shard's health on this node.
    #[must_use]
    pub fn figures(&self) -> HealthFigures {
        self.figures.borrow().clone()
    }

    /// Returns the damaged segments that were found after the finding of this number, at most `FINDINGS_MAX`.
    #[must_use]
    pub fn findings(&self, after: u64) -> Vec<Finding> {
        let findings = self.findings.borrow();
        findings.iter().filter(|finding| finding.number > after).cloned().collect()
    }

    /// Returns whether the segment was found damaged here, or its file gone or changed, and is not repaired yet.
    #[must_use]
    pub fn is_damaged(&self, id: SegmentId) -> bool {
        self.replication.is_repairing(id) || self.replica.store.inventory.is_suspect(id)
    }

    /// Returns the engine's files on this node whose names have other content than was registered.
    #[must_use]
    pub fn changed_files(&self) -> Vec<String> {
        let mut changed = self.changed.borrow_mut();
        // An update may have come during the check of the file, or by a snapshot.
        changed.retain(|id, _| self.replica.manifest().entry(id).is_some());
        changed.values().map(|(_, path)| path.clone()).collect()
    }

    /// Returns the paths of the segments that the last scrub could not read, with the errors.
    #[must_use]
    pub fn unread_files(&self) -> Vec<(String, String)> {
        let mut unread = self.unread.borrow_mut();
        if unread.is_empty() {
            return Vec::new();
        }
        let state = self.replica.manifest();
        unread.retain(|id, _| state.entry(id).is_some());
        let named = |(id, error): (&SegmentId, &String)| {
            Some((state.entry(id)?.path().as_str().to_owned(), error.clone()))
        };
        unread.iter().filter_map(named).collect()
    }

    /// Returns the nodes whose manifests differ from this node's.
    #[must_use]
    pub fn parted(&self) -> Vec<Parted> {
        self.comparisons.borrow().parted().collect()
    }

    pub(crate) fn begin_tasks(self: &Rc<Self>) {
        self.replica.spawn(Priority::Bulk, Rc::clone(self).scrub_forever());
        self.replica.spawn(Priority::Bulk, Rc::clone(self).write_times_forever());
        self.replica.spawn(Priority::Bulk, Rc::clone(self).heal_found());
        self.replica.spawn(Priority::Bulk, Rc::clone(self).mend_forever());
        self.replica.spawn(Priority::Bulk, Rc::clone(self).look_forever());
    }

    /// Lets the tasks see that the replica has stopped, and writes the times of verification.
    pub(crate) async fn stop(&self) {
        self.wake.notify();
        self.times_changed.notify();
        self.replica.store.files.end_repairs();
        self.write_times().await;
    }

    /// Returns the segments that the last scrub could not read.
    pub(crate) fn unread_segments(&self) -> Vec<SegmentId> {
        self.unread.borrow().keys().copied().collect()
    }
}
