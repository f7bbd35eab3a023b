//! State of a shard's segments on this disk: which of them are installed, fetched, pinned or removed.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Weak;

use super::awaited::Awaited;
use super::inline_memory::InlineMemory;
use super::inline_queue::InlineQueue;
use super::watermark::Installed;
use crate::config::Spread;
use crate::ids::{Incarnation, LogIndex, Nanos, NodeId, SegmentId};
use crate::problems::ProblemReporter;
use crate::segment::{Identity, PinError};
use crate::stats::TransferStats;
use crate::transfer::{Driver, Helpers, LocalShards, Pacer, Resolver};
use crate::types::absence::Absence;
use crate::uring::Notify;

/// Owner of the driver of fetches, and of the difference between manifest and files.
pub(crate) struct Replication {
    pub(in crate::shard) driver: OnceCell<Rc<Driver>>,
    pub(in crate::shard) stats: Rc<TransferStats>,
    pub(in crate::shard) installed: RefCell<Installed>,
    /// Readiness target: every segment committed up to this index must be installed. Known once a read barrier has
    /// passed since this start.
    pub(in crate::shard) due: Cell<Option<LogIndex>>,
    pub(in crate::shard) deriving: Deriving,
    /// Earlier versions of a path, by the id of its newest version. Their files are removed once the newest version is
    /// installed.
    pub(in crate::shard) superseded: RefCell<BTreeMap<SegmentId, Vec<SegmentId>>>,
    /// Segments of this origin whose file is being pinned.
    pub(in crate::shard) pinning: RefCell<BTreeSet<SegmentId>>,
    /// Segments whose content is in the log, and that have not landed yet.
    pub(in crate::shard) inline: RefCell<InlineQueue>,
    pub(in crate::shard) inline_due: Notify,
    pub(in crate::shard) inline_memory: RefCell<InlineMemory>,
    /// Missing objects. The store asks this table too.
    pub(in crate::shard) awaited: Rc<RefCell<Awaited>>,
    /// Starts one more task that lands objects. The start sets it, for callers that only borrow the shard.
    pub(super) spawn_worker: OnceCell<Box<dyn Fn()>>,
    pub(in crate::shard) removals: Removals,
    /// Segments that readers have pinned, now or earlier.
    pub(in crate::shard) pins: RefCell<BTreeMap<SegmentId, Weak<()>>>,
    /// Log index of the last snapshot that a leader has sent since this start.
    pub(in crate::shard) installed_snapshot: Cell<Option<LogIndex>>,
    /// Whether a fetch has found the disk full and none has succeeded since.
    pub(in crate::shard) is_full: Cell<bool>,
    /// Last time at which a file did not fit.
    pub(in crate::shard) refused_at: Cell<Nanos>,
    /// First entry that did not fit the fetch plan.
    pub(in crate::shard) left_out: Cell<Option<SegmentId>>,
    pub(in crate::shard) stuck: RefCell<Stuck>,
    /// Latest comparison of each learner with the voters, while this node leads and has stuck segments.
    pub(super) learners: RefCell<BTreeMap<NodeId, Comparison>>,
    pub(in crate::shard) problems: ProblemReporter,
    pub(in crate::shard) options: ReplicationOptions,
}

/// Deleted segments whose files are still to be removed.
#[derive(Default)]
pub(crate) struct Removals {
    pub(super) all: RefCell<BTreeSet<SegmentId>>,
    /// Removals that cannot begin yet, by the time of their next check.
    pub(super) waiting: RefCell<BTreeSet<(Nanos, Removal)>>,
    /// Removals that wait for a worker, and those that one works on.
    pub(super) free: RefCell<VecDeque<Removal>>,
    pub(in crate::shard) active: RefCell<BTreeSet<SegmentId>>,
    pub(super) workers: Cell<usize>,
    /// Whether a task watches the removals that wait.
    pub(super) is_watched: Cell<bool>,
    pub(in crate::shard) wake: Notify,
}

/// Removal of one segment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Removal {
    pub(super) id: SegmentId,
    /// Pause after its next failure.
    pub(super) rest: Nanos,
    /// Whether the segment was offered as a donor. That happens once, so a release of the donors lasts.
    pub(super) is_offered: bool,
}

impl Removals {
    /// Returns the number of removals that are not complete.
    pub(super) fn count(&self) -> u64 {
        self.all.borrow().len() as u64
    }
}

/// Segments that are missing or damaged, and not on their way.
#[derive(Debug, Default)]
pub(crate) struct Stuck {
    pub(super) reasons: BTreeMap<SegmentId, Absence>,
    /// Files of this origin that cannot be pinned, with the time of the first error, and the last error.
    pub(super) pin_errors: BTreeMap<SegmentId, (Nanos, PinError)>,
    /// Number of chunks that each repeated fetch in progress had at the first look. More chunks are progress.
    pub(super) written: BTreeMap<SegmentId, u32>,
    /// Whether segments are stuck, and readiness lacks no other segment.
    pub(super) is_all_that_is_overdue: bool,
    /// Time at which the segments that have left a full fetch plan are planned again.
    pub(super) plan_again: Option<Nanos>,
    pub(super) next_look: Nanos,
    /// Files under the paths of stuck segments that were hashed already.
    pub(super) hashed: BTreeMap<SegmentId, Identity>,
    /// Whether a task looks at such paths, and the segment at which the next one begins.
    pub(super) is_looking: bool,
    pub(super) look_from: Option<SegmentId>,
}

/// Result of comparing a learner's files with those of the voters.
#[derive(Debug)]
pub(super) struct Comparison {
    /// Incarnation of the learner, and the log index up to which the files count.
    pub(super) of: (Incarnation, LogIndex),
    pub(super) has_all: bool,
    /// Time of the next comparison. `None` while one is in progress.
    pub(super) next: Option<Nanos>,
}

/// Settings of the fetches, from the shard's parts.
pub(crate) struct ReplicationOptions {
    /// Time for which the file of a deleted segment stays.
    pub(in crate::shard) delete_grace: Nanos,
    pub(in crate::shard) spread: Spread,
    pub(in crate::shard) helpers: Option<Rc<Helpers>>,
    /// The node's other shards, until `start` takes them.
    pub(in crate::shard) neighbours: Cell<LocalShards>,
    pub(in crate::shard) resolver: Option<Resolver>,
    pub(in crate::shard) pacer: Pacer,
    pub(in crate::shard) serving: Pacer,
}

impl Replication {
    /// Creates the state before the manifest was compared with the files, `derive_page` entries at a time.
    pub(in crate::shard) fn new(
        derive_page: usize,
        options: ReplicationOptions,
        problems: ProblemReporter,
    ) -> Self {
        Self {
            driver: OnceCell::new(),
            stats: Rc::default(),
            installed: RefCell::default(),
            due: Cell::default(),
            deriving: Deriving::new(derive_page),
            superseded: RefCell::default(),
            pinning: RefCell::default(),
            inline: RefCell::default(),
            inline_due: Notify::default(),
            inline_memory: RefCell::default(),
            awaited: Rc::default(),
            spawn_worker: OnceCell::new(),
            removals: Removals::default(),
            pins: RefCell::default(),
            installed_snapshot: Cell::default(),
            is_full: Cell::default(),
            refused_at: Cell::default(),
            left_out: Cell::default(),
            stuck: RefCell::default(),
            learners: RefCell::default(),
            problems,
            options,
        }
    }
}

/// Page size of the comparison, and whether a comparison is due.
#[derive(Debug)]
pub(crate) struct Deriving {
    /// Number of entries in a page.
    pub(super) page: usize,
    /// Whether the missing segments are yet to be derived from the current manifest.
    pub(super) is_due: Cell<bool>,
    /// Number of times that the manifest was replaced.
    pub(super) manifests: Cell<u64>,
}

impl Deriving {
    /// Creates the state before the first comparison.
    pub(in crate::shard) fn new(page: usize) -> Self {
        Self { page, is_due: Cell::new(true), manifests: Cell::default() }
    }

    /// Returns whether the missing segments are yet to be derived from the current manifest.
    pub(in crate::shard) fn is_due(&self) -> bool {
        self.is_due.get()
    }

    /// Notes that a snapshot has replaced the manifest.
    pub(in crate::shard) fn replaced(&self) {
        self.is_due.set(true);
        self.manifests.set(self.manifests.get() + 1);
    }
}
