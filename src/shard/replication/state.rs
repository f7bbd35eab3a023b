//! State of a shard's segments on this disk: which of them are installed, fetched, pinned or removed.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::{Rc, Weak};
use std::sync;

use super::awaited::Awaited;
use super::gather::Gathering;
use super::inline_memory::InlineMemory;
use super::inline_queue::InlineQueue;
use super::links::Linking;
use super::mending::Mending;
use super::past::PastFetches;
use super::rescue::Rescue;
use super::watermark::Installed;
use crate::base::config::Spread;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::problems::ProblemReporter;
use crate::base::stats::TransferStats;
use crate::net::transfer::{Driver, Failure, Helpers, LocalShards, Pacer, Resolver};
use crate::shard::growing::Tails;
use crate::shard::replica::{Proposals, Replica};
use crate::shard::types::absence::Absence;
use crate::state::manifest::Entry;
use crate::store::segment::{Identity, PinError};
use crate::uring::Notify;

/// Owner of the driver of fetches, and of the difference between manifest and files.
pub struct Replication {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    pub(super) tails: Rc<Tails>,
    on_event: Box<dyn Fn(ReplicationEvent<'_>)>,
    /// Segments whose files were found gone or changed, and are yet to be hashed. They are not fetched meanwhile.
    pub(super) checking: RefCell<BTreeSet<SegmentId>>,
    /// Damaged segments that are not repaired yet.
    pub(super) repairing: RefCell<BTreeSet<SegmentId>>,
    /// The objects among them, by their content.
    pub(crate) mending: RefCell<Mending>,
    /// Size at which the table of readers' pins is cleared of the released ones.
    pub(super) pins_cleared_at: Cell<usize>,
    pub(super) driver: OnceCell<Rc<Driver>>,
    pub(super) stats: Rc<TransferStats>,
    pub(super) installed: RefCell<Installed>,
    /// Readiness target: every segment committed up to this index must be installed. Known once a read barrier has
    /// passed since this start.
    pub(super) due: Cell<Option<LogIndex>>,
    /// First readiness target since this start.
    pub(super) first_due: Cell<LogIndex>,
    /// Commit index that the leader had told `READY_LAG` ago.
    pub(super) due_by_leader: Cell<LogIndex>,
    pub(super) deriving: Deriving,
    /// Earlier versions of a path, by the id of its newest version. Their files are removed once the newest version is
    /// installed.
    pub(super) superseded: RefCell<BTreeMap<SegmentId, Vec<SegmentId>>>,
    /// Segments of this origin whose file is being pinned.
    pub(super) pinning: RefCell<BTreeSet<SegmentId>>,
    /// Segments whose content is in the log, and that have not landed yet.
    pub(super) inline: RefCell<InlineQueue>,
    /// Those of them that are in a round just now.
    pub(super) in_round: RefCell<BTreeSet<SegmentId>>,
    pub(super) inline_due: Notify,
    pub(super) inline_memory: RefCell<InlineMemory>,
    /// Missing objects. The store asks this table too.
    pub(super) awaited: Rc<RefCell<Awaited>>,
    pub(super) gathering: Gathering,
    pub(super) linking: Linking,
    /// Segments that get their links just now.
    pub(super) linking_now: RefCell<BTreeSet<SegmentId>>,
    /// Stuck segment that lands as a copy of another file just now.
    pub(super) copying: Cell<Option<SegmentId>>,
    pub(super) past: RefCell<PastFetches>,
    /// Objects that are not fetched because their streams may still arrive, with the beginning of that wait.
    pub(super) streaming: RefCell<BTreeMap<SegmentId, Nanos>>,
    /// Removed objects that are yet to get a pin from a draft or from the log.
    pub(super) rescues: RefCell<BTreeMap<SegmentId, Rescue>>,
    /// Time since which sweeps fail, and the last reason.
    pub(super) unswept: RefCell<Option<(Nanos, String)>>,
    /// Notified when a put waits for this node's next announcement, as after the landing of a hidden segment.
    pub(crate) hidden_landed: Notify,
    /// This value, for the tasks of callers that only borrow it.
    pub(super) this: Weak<Self>,
    pub(super) removals: Removals,
    /// Segments that readers have pinned, now or earlier.
    pub(super) pins: RefCell<BTreeMap<SegmentId, sync::Weak<()>>>,
    /// Log index of the last snapshot that a leader has sent since this start.
    pub(super) installed_snapshot: Cell<Option<LogIndex>>,
    /// Whether a fetch has found the disk full and none has succeeded since.
    pub(super) is_full: Cell<bool>,
    /// Last time at which a file did not fit.
    pub(super) refused_at: Cell<Nanos>,
    /// First entry that did not fit the fetch plan.
    pub(super) left_out: Cell<Option<SegmentId>>,
    pub(super) stuck: RefCell<Stuck>,
    pub(super) problems: ProblemReporter,
    pub(super) options: ReplicationOptions,
}

/// News for the parts above replication.
pub(crate) enum ReplicationEvent<'a> {
    /// A fetch has ended.
    Fetched(SegmentId, Result<(), Failure>),
    /// A segment has landed in another way.
    Landed(SegmentId),
    /// A file that seemed changed still has its segment's content.
    Recognised(SegmentId),
    /// A listed segment was found missing or damaged. The index is the installed watermark.
    Lost(&'a Entry, LogIndex),
    /// The manifest no longer lists a segment. Its file stays until somebody calls `remove_file`.
    Unlisted(SegmentId),
    /// The whole manifest is compared with the files. These unlisted segments have left files or fetches.
    Compared(Vec<SegmentId>),
    /// This node has applied all that was committed before its start, which ends at this index.
    CaughtUp(LogIndex),
    /// A file did not fit on the disk.
    DiskFull,
}

/// Deleted segments whose files are still to be removed.
#[derive(Default)]
pub(crate) struct Removals {
    pub(super) all: RefCell<BTreeSet<SegmentId>>,
    /// Removals that cannot begin yet, by the time of their next check.
    pub(super) waiting: RefCell<BTreeSet<(Nanos, Removal)>>,
    /// Removals that wait for a worker, and those that one works on.
    pub(super) free: RefCell<VecDeque<Removal>>,
    pub(super) active: RefCell<BTreeSet<SegmentId>>,
    pub(super) workers: Cell<usize>,
    /// Whether a task watches the removals that wait.
    pub(super) is_watched: Cell<bool>,
    pub(super) wake: Notify,
}

/// Removal of one segment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Removal {
    pub(super) id: SegmentId,
    /// Number of its attempts that have failed.
    pub(super) failures: u32,
    /// Whether the segment was offered as a donor. That happens once, so a release of the donors lasts.
    pub(super) is_offered: bool,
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
    /// Last search for the content of each stuck segment on this node.
    pub(super) searched: BTreeMap<SegmentId, Searched>,
    /// Whether a task looks at such paths, and the segment at which the next one begins.
    pub(super) is_looking: bool,
    pub(super) look_from: Option<SegmentId>,
}

/// Search for local content that has not brought its segment.
#[derive(Debug)]
pub(super) struct Searched {
    /// Segments whose files were tried.
    pub(super) sources: Vec<SegmentId>,
    /// Time at which the same files are tried again. `None` if none of them is sound.
    pub(super) again: Option<Nanos>,
}

/// Settings of the fetches, from the shard's options.
pub(crate) struct ReplicationOptions {
    /// Time for which the file of a deleted segment stays.
    pub(crate) delete_grace: Nanos,
    pub(crate) spread: Spread,
    pub(crate) helpers: Option<Rc<Helpers>>,
    /// The node's other shards, until `start` takes them.
    pub(crate) neighbours: Cell<LocalShards>,
    pub(crate) resolver: Option<Resolver>,
    pub(crate) pacer: Pacer,
    /// Number of manifest entries that one turn compares with the inventory.
    pub(crate) derive_page: usize,
}

impl Replication {
    /// Creates the state before the manifest was compared with the files.
    pub(crate) fn new(
        replica: &Rc<Replica>,
        proposals: &Rc<Proposals>,
        tails: &Rc<Tails>,
        options: ReplicationOptions,
        on_event: Box<dyn Fn(ReplicationEvent<'_>)>,
    ) -> Rc<Self> {
        let awaited = Rc::<RefCell<Awaited>>::default();
        let table = Rc::clone(&awaited);
        replica.store.pins.find_awaited_by(move |root| table.borrow().has(root));
        Rc::new_cyclic(|this| Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            tails: Rc::clone(tails),
            on_event,
            checking: RefCell::default(),
            repairing: RefCell::default(),
            mending: RefCell::default(),
            pins_cleared_at: Cell::default(),
            driver: OnceCell::new(),
            stats: Rc::default(),
            installed: RefCell::default(),
            due: Cell::default(),
            first_due: Cell::default(),
            due_by_leader: Cell::default(),
            deriving: Deriving::new(options.derive_page),
            superseded: RefCell::default(),
            pinning: RefCell::default(),
            inline: RefCell::default(),
            in_round: RefCell::default(),
            inline_due: Notify::default(),
            inline_memory: RefCell::default(),
            awaited,
            gathering: Gathering::default(),
            linking: Linking::default(),
            linking_now: RefCell::default(),
            copying: Cell::default(),
            past: RefCell::default(),
            streaming: RefCell::default(),
            rescues: RefCell::default(),
            unswept: RefCell::default(),
            hidden_landed: Notify::default(),
            this: Weak::clone(this),
            removals: Removals::default(),
            pins: RefCell::default(),
            installed_snapshot: Cell::default(),
            is_full: Cell::default(),
            refused_at: Cell::default(),
            left_out: Cell::default(),
            stuck: RefCell::default(),

            problems: replica.problems.reporter(),
            options,
        })
    }

    /// Tells the parts above what has happened. They react before the call returns, unless the shard is
    /// closed and dropped. Its next start then finds the same facts on the disk.
    pub(super) fn tell(&self, event: ReplicationEvent<'_>) {
        (self.on_event)(event);
    }

    /// Returns the driver of the fetches, once the shard has started.
    pub(crate) fn driver(&self) -> Option<&Rc<Driver>> {
        self.driver.get()
    }

    /// Borrows the table of the missing and the damaged segments.
    pub(crate) fn installed(&self) -> Ref<'_, Installed> {
        self.installed.borrow()
    }

    /// Returns the index up to which readiness needs every segment, once a read barrier has passed.
    pub(crate) fn readiness_target(&self) -> Option<LogIndex> {
        self.due.get()
    }

    /// Returns whether the missing segments are yet to be derived from the current manifest.
    pub(crate) fn is_deriving(&self) -> bool {
        self.deriving.is_due.get()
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
    pub(super) fn new(page: usize) -> Self {
        Self { page, is_due: Cell::new(true), manifests: Cell::default() }
    }

    /// Notes that a snapshot has replaced the manifest.
    pub(super) fn replaced(&self) {
        self.is_due.set(true);
        self.manifests.set(self.manifests.get() + 1);
    }
}
