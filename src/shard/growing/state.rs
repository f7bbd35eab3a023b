//! The shard's growing files on this node, and the state that they share.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::tail::Tail;
use crate::base::digest::chunk_digest;
use crate::base::error::{Error, ErrorKind};
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::base::limits::{TAIL_SILENCE, TAILS_MAX};
use crate::base::problems::ProblemReporter;
use crate::net::transfer::Pacer;
use crate::shard::replica::{Proposals, Replica};
use crate::shard::types::tail::{TailError, TailReader};
use crate::state::growing_rules::{Copy, Reach};
use crate::state::manifest::{Entry, SafePath, Voters};
use crate::store::segment::{RelativePath, growing};
use crate::uring::{Dir, Notify, timeout};

/// Pause before a copy that could not be read or landed is tried again.
pub(super) const AGAIN: Nanos = Nanos::from_secs(5);

/// Callback for a segment that was a growing file.
pub(crate) type OnSealed = Box<dyn Fn(Rc<Entry>)>;

/// Owner of the shard's tails.
pub struct Tails {
    pub(super) replica: Rc<Replica>,
    pub(super) proposals: Rc<Proposals>,
    /// Limits on the bytes that this node receives, and on those that it serves.
    pub(super) receiving: Pacer,
    pub(super) serving: Pacer,
    /// Reports a registered segment that was not obtained because the copy at its path was in doubt.
    pub(super) on_sealed: OnSealed,
    pub(super) all: RefCell<BTreeMap<String, Rc<Tail>>>,
    pub(super) folder: RefCell<Option<Dir>>,
    pub(super) folder_state: Cell<Folder>,
    /// Names of the copies that could not be read yet. The empty name stands for all, until the folder is listed.
    pub(super) unread: RefCell<BTreeSet<String>>,
    /// Readers by their names, with the time of their last request.
    pub(super) readers: RefCell<BTreeMap<String, (TailReader, Nanos)>>,
    pub(super) changes: RefCell<VoterChanges>,
    pub(super) keeping: Keeping,
    pub(super) doubts: Doubts,
    /// Number of the task that reports the appends in the quarantine.
    pub(super) reporting: Cell<u64>,
    /// Ids of the listed files that have no copy here, and no bytes on any member that has answered.
    pub(super) empty: RefCell<BTreeSet<LogIndex>>,
    /// Paths of the tails that have ended and still have files. The next tail of such a path needs the same names.
    ending: RefCell<BTreeSet<String>>,
    /// Notified when the files of a tail are gone.
    ended: Notify,
}

/// State of the keeper that other tasks touch.
#[derive(Default)]
pub(super) struct Keeping {
    pub(super) woken: Notify,
    /// Time at which a change of the voters has last asked for its aim.
    pub(super) aimed_at: Cell<Option<Nanos>>,
    /// Files that this node has begun to complete, by their paths.
    pub(super) completions: RefCell<BTreeMap<String, Completion>>,
}

#[derive(Default)]
pub(super) struct Completion {
    pub(super) is_running: bool,
    /// Aim at the last attempt, the earliest time for the next one, and the number of attempts.
    pub(super) aim: Voters,
    pub(super) next: Nanos,
    pub(super) attempts: u32,
    pub(super) error: Option<TailError>,
}

/// State of the shard about files without an entry that may have ended.
#[derive(Default)]
pub(super) struct Doubts {
    /// Index after which this node has seen every deletion of a file that grew. A writer that has applied less may not
    /// know that its file has ended.
    pub(super) last: Cell<LogIndex>,
    pub(super) is_loaded: Cell<bool>,
    /// Deletions that were applied before the copies were loaded, by path.
    pub(super) early: RefCell<BTreeMap<String, (Rc<Entry>, LogIndex)>>,
    /// Number of times that a copy was doubted.
    pub(super) count: Cell<u64>,
    pub(super) is_settling: Cell<bool>,
}

/// Changes of the voters that wait, and the losses that an operator has accepted.
#[derive(Default)]
pub(super) struct VoterChanges {
    /// Changes by their future voters.
    pub(super) waiting: BTreeMap<BTreeSet<NodeId>, WaitingChange>,
    /// Latest epoch whose bytes may be lost and the time of the acceptance, by path.
    pub(super) accepted: BTreeMap<String, (u64, Nanos)>,
}

/// Change of the voters that waits for growing files.
pub(super) struct WaitingChange {
    /// Reach of each file when the change began. A busy writer is always ahead of its replicas.
    pub(super) targets: BTreeMap<String, Reach>,
    pub(super) looked: Nanos,
    pub(super) problems: ProblemReporter,
}

/// Result of comparing the ids.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Folder {
    /// The node has never taken a step for a listed file, so there is no id.
    #[default]
    Unnamed,
    /// The ids are being written.
    Naming,
    Named,
    /// Records may be missing.
    Lost,
}

impl Tails {
    pub(crate) fn new(
        replica: &Rc<Replica>,
        proposals: &Rc<Proposals>,
        receiving: Pacer,
        serving: Pacer,
        on_sealed: OnSealed,
    ) -> Self {
        Self {
            replica: Rc::clone(replica),
            proposals: Rc::clone(proposals),
            receiving,
            serving,
            on_sealed,
            all: RefCell::default(),
            folder: RefCell::default(),
            unread: RefCell::default(),
            readers: RefCell::default(),
            changes: RefCell::default(),
            empty: RefCell::default(),
            ending: RefCell::default(),
            folder_state: Cell::default(),
            reporting: Cell::default(),
            keeping: Keeping::default(),
            doubts: Doubts::default(),
            ended: Notify::default(),
        }
    }

    /// Returns whether the shard has no tail.
    pub(super) fn is_empty(&self) -> bool {
        self.all.borrow().is_empty()
    }

    /// Lets the keeper look at the files.
    pub(crate) fn wake(&self) {
        self.keeping.woken.notify();
    }

    /// Forgets a copy that was created for a step that is not taken after all.
    pub(super) fn forget_unused(&self, tail: &Tail) {
        let is_unused = tail.id().is_none() && tail.state.borrow().copy == Copy::default();
        if is_unused && !tail.is_gone.replace(true) {
            self.all.borrow_mut().remove(tail.path.as_str());
        }
    }

    pub(super) fn get(&self, path: &str) -> Option<Rc<Tail>> {
        self.all.borrow().get(path).cloned()
    }

    pub(super) fn all(&self) -> Vec<Rc<Tail>> {
        self.all.borrow().values().cloned().collect()
    }

    /// Takes a tail out, unless it is gone already. The caller removes its files, and then calls `has_ended`.
    pub(super) fn take_out(&self, tail: &Tail) -> bool {
        if tail.is_gone.replace(true) {
            return false;
        }
        self.all.borrow_mut().remove(tail.path.as_str());
        self.ending.borrow_mut().insert(tail.path.as_str().to_owned());
        tail.problems.clear();
        tail.gap.clear();
        tail.damage.clear();
        tail.changed.notify();
        true
    }

    /// Notes that the files of a tail are gone.
    pub(super) fn has_ended(&self, path: &str) {
        self.ending.borrow_mut().remove(path);
        self.ended.notify();
    }

    /// Waits until no ended tail of this path has files.
    pub(super) async fn until_ended(&self, path: &str) {
        self.ended.until(|| (!self.ending.borrow().contains(path)).then_some(())).await;
    }

    /// Returns the folder of the copies, and creates it if there is none.
    pub(super) async fn tails_folder(&self) -> Result<Dir, TailError> {
        // The files of a stopped shard may be about to be deleted.
        if self.replica.is_stopped() {
            return Err(TailError::Stopped);
        }
        let known = self.folder.borrow().clone();
        let folder = match known {
            Some(folder) => folder,
            None => growing::make_tails(&self.replica.store).await.map_err(unopened)?,
        };
        *self.folder.borrow_mut() = Some(folder.clone());
        Ok(folder)
    }

    /// Returns the tail of a path, and creates it if there is none.
    pub(super) async fn tail_at(&self, path: &RelativePath) -> Result<Rc<Tail>, TailError> {
        if timeout(TAIL_SILENCE, self.until_ended(path.as_str())).await.is_err() {
            return Err(disk("the copy of an earlier file of this name is not removed yet"));
        }
        if let Some(tail) = self.get(path.as_str()) {
            return Ok(tail);
        }
        // The manifest limits the listed files. Copies of those that have ended may still be here.
        if self.all.borrow().len() >= TAILS_MAX && self.entry_at(path.as_str()).is_none() {
            return Err(TailError::TooMany);
        }
        let folder = self.tails_folder().await?;
        let name = chunk_digest(self.replica.store.kernel(), path.as_str().as_bytes()).to_string();
        if ["", name.as_str()].into_iter().any(|name| self.unread.borrow().contains(name)) {
            return Err(disk("the copy that this node may have cannot be read"));
        }
        let tail = Tail::new(&self.replica, path.clone(), name, folder);
        // Readers wait for the shard until there is a copy.
        self.replica.changed.notify();
        // Another task may have created it meanwhile.
        let mut all = self.all.borrow_mut();
        Ok(Rc::clone(all.entry(path.as_str().to_owned()).or_insert(tail)))
    }
}

/// Returns the path that a caller has named.
pub(super) fn parse_path(path: &str) -> Result<RelativePath, TailError> {
    let refused = |why: String| TailError::Path { why };
    SafePath::parse(path).map_err(|error| refused(error.to_string()))?;
    RelativePath::parse(path).map_err(|error| refused(error.to_string()))
}

/// Returns the error of a disk operation that opens a file. The caller may retry when a full disk has room again.
pub(super) fn unopened(error: impl Into<Error>) -> TailError {
    let error: Error = error.into();
    if error.kind() == ErrorKind::DiskFull { TailError::DiskFull } else { disk(error) }
}

/// Returns the error of a disk operation.
pub(super) fn disk(error: impl std::fmt::Display) -> TailError {
    TailError::Disk { why: error.to_string() }
}
