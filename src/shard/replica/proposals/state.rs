//! State of the proposals that this node makes in a shard, and of those that it answers for other nodes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::fencing::Fencing;
use super::forward_to_leader::Forwarder;
use super::repetition::Winners;
use super::session_numbers::{Session, StoredSession};
use super::shared_entry::Sharing;
use crate::base::ids::NodeId;
use crate::base::log_target;
use crate::base::stats::{LogThrottle, ProposalStats};
use crate::shard::replica::context::Replica;
use crate::shard::types::change::ChangeError;
use crate::uring::Semaphore;

/// Batches in progress from which on the rate counts more than the latency of each.
const BUSY_BATCHES: usize = 3;

/// Owner of the session and of everything that waits for an outcome.
pub struct Proposals {
    pub(super) replica: Rc<Replica>,
    pub(super) fencing: Fencing,
    /// Whether a proposal of an earlier process may still be applied. No number is given out meanwhile.
    pub(super) is_held: Cell<bool>,
    pub(super) stats: ProposalStats,
    /// Number of batches whose files are being digested.
    pub(super) preparing: Cell<usize>,
    /// Whether the drafts of an earlier process are being released. No file is digested meanwhile.
    pub(super) sweeping: Cell<bool>,
    pub(super) session: RefCell<Option<Session>>,
    /// Session record on the disk, as known while no session is open.
    pub(super) kept_session: Cell<StoredSession>,
    /// Whether a task is opening the session or reserving numbers.
    pub(super) session_busy: Cell<bool>,
    /// Whether old sessions are being retired.
    pub(super) retiring: Cell<bool>,
    pub(super) winners: Winners,
    pub(super) sharing: Sharing,
    /// Stream that carries proposals to a leader on another node.
    pub(super) forwarder: RefCell<Option<Rc<Forwarder>>>,
    /// Semaphore of each peer for its proposals that are being answered.
    pub(super) answering: RefCell<BTreeMap<NodeId, Semaphore>>,
    /// Number of proposals that peers have made in another node's session.
    pub(super) foreign: Cell<u64>,
    pub(super) foreign_told: LogThrottle,
    /// Whether only members of the shard's group may propose changes to this node.
    pub(super) members_only: Cell<bool>,
}

impl Proposals {
    /// Creates the state before the session record was read.
    pub(crate) fn new(replica: &Rc<Replica>) -> Self {
        Self {
            replica: Rc::clone(replica),
            fencing: Fencing::default(),
            is_held: Cell::default(),
            stats: ProposalStats::default(),

            preparing: Cell::default(),
            sweeping: Cell::default(),
            session: RefCell::default(),
            kept_session: Cell::new(StoredSession::Earlier(None)),
            session_busy: Cell::default(),
            retiring: Cell::default(),
            winners: Winners::default(),
            sharing: Sharing::default(),
            forwarder: RefCell::default(),
            answering: RefCell::default(),
            foreign: Cell::default(),
            foreign_told: LogThrottle::default(),
            members_only: Cell::default(),
        }
    }

    /// Waits until no drafts are swept, and counts a batch whose files are digested.
    pub(crate) async fn begin_preparing(&self) -> Preparing<'_> {
        self.replica.changed.until(|| (!self.sweeping.get()).then_some(())).await;
        self.preparing.update(|count| count + 1);
        Preparing(self)
    }

    /// Releases the files that an earlier process has digested and not registered. Waits until no file is digested,
    /// and `is_quiet` holds too.
    pub(crate) async fn sweep_drafts(&self, is_quiet: impl Fn() -> bool) {
        self.replica.changed.until(|| (self.preparing.get() == 0 && is_quiet()).then_some(())).await;
        self.sweeping.set(true);
        let swept = self.replica.store.pins.sweep_drafts().await;
        debug_assert_eq!(self.preparing.get(), 0, "a file was digested during the sweep");
        if swept > 0 {
            tracing::info!(
                target: log_target::REPLICA,
                swept,
                shard = %self.replica.id,
                "released files that were never registered"
            );
        }
        self.sweeping.set(false);
        self.replica.changed.notify();
    }

    /// Returns whether so many batches are in progress that their rate counts more than the latency of each.
    pub(crate) fn has_many_batches(&self) -> bool {
        self.preparing.get() >= BUSY_BATCHES
    }

    /// Number of proposals that were refused because a peer made them in another node's session.
    #[must_use]
    pub fn foreign_proposals(&self) -> u64 {
        self.foreign.get()
    }

    /// Number of proposals of peers that are being answered now.
    #[must_use]
    pub fn answering(&self) -> usize {
        self.answering.borrow().values().map(Semaphore::taken).sum()
    }

    /// Returns the counters of the shard's proposals.
    #[must_use]
    pub fn stats(&self) -> &ProposalStats {
        &self.stats
    }

    /// Counts a batch that has failed.
    pub(crate) fn count_failure(&self, error: &ChangeError) {
        let stats = &self.stats;
        let counter = if matches!(error, ChangeError::NoLeader { .. }) {
            &stats.not_taken
        } else if *error == ChangeError::OutcomeUnknown {
            &stats.unknown
        } else if matches!(
            error,
            ChangeError::TooMany
                | ChangeError::Disk { .. }
                | ChangeError::DiskFull { .. }
                | ChangeError::Stopped
        ) {
            &stats.failed
        } else {
            &stats.refused
        };
        counter.count();
    }
}

/// Guard that is held while files are digested. Drafts are not swept meanwhile.
pub(crate) struct Preparing<'a>(&'a Proposals);

impl Drop for Preparing<'_> {
    fn drop(&mut self) {
        self.0.preparing.update(|count| count - 1);
        if self.0.preparing.get() == 0 {
            self.0.replica.changed.notify();
        }
    }
}
