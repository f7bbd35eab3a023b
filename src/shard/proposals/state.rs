//! State of the proposals that this node makes in a shard, and of those that it answers for other nodes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::forwarder::Forwarder;
use super::repetition::Winners;
use super::session_numbers::{Session, StoredSession};
use super::shared_entry::Sharing;
use crate::cluster::Level;
use crate::ids::NodeId;
use crate::stats::{LogThrottle, ProposalStats};
use crate::uring::Semaphore;

/// Owner of the session and of everything that waits for an outcome.
pub(crate) struct Proposals {
    pub(in crate::shard) stats: ProposalStats,
    /// Level of the cluster, as far as this node knows.
    pub(in crate::shard) level: Cell<Level>,
    /// Number of batches whose files are being digested.
    pub(in crate::shard) preparing: Cell<usize>,
    /// Whether the drafts of an earlier process are being released. No file is digested meanwhile.
    pub(in crate::shard) sweeping: Cell<bool>,
    pub(in crate::shard) session: RefCell<Option<Session>>,
    /// Session record on the disk, as known while no session is open.
    pub(in crate::shard) kept_session: Cell<StoredSession>,
    /// Whether a task is opening the session or reserving numbers.
    pub(in crate::shard) session_busy: Cell<bool>,
    /// Whether old sessions are being retired.
    pub(in crate::shard) retiring: Cell<bool>,
    pub(super) winners: Winners,
    pub(super) sharing: Sharing,
    /// Stream that carries proposals to a leader on another node.
    pub(in crate::shard) forwarder: RefCell<Option<Rc<Forwarder>>>,
    /// Semaphore of each peer for its proposals that are being answered.
    pub(in crate::shard) answering: RefCell<BTreeMap<NodeId, Semaphore>>,
    /// Number of proposals that peers have made in another node's session.
    pub(in crate::shard) foreign: Cell<u64>,
    pub(in crate::shard) foreign_told: LogThrottle,
    /// Whether only members of the shard's group may propose changes to this node.
    pub(in crate::shard) members_only: Cell<bool>,
}

impl Proposals {
    /// Creates the state before the session record was read.
    pub(in crate::shard) fn new() -> Self {
        Self {
            stats: ProposalStats::default(),
            level: Cell::default(),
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
}
