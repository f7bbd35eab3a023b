//! Handle by which other threads ask the keeper of a directory, and tell it about the engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;

use parking_lot::{Mutex, MutexGuard};

use crate::base::ids::Nanos;
use crate::flows::cut_format::format::CutSummary;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::duties::{DutyChange, DutyError};
use crate::shard::types::reply::{NoAnswer, Replier, Reply, reply};

/// Most requests that wait for a keeper.
const REQUESTS_MAX: usize = 1024;

/// State of a directory on this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CutStatus {
    /// Last cut that this node knows.
    pub last: Option<CutSummary>,
    /// Cut that the directory has, or from which its engine has gone on.
    pub landed: Option<CutSummary>,
    /// Whether the directory has had the last cut at some time since the start, or the shard had none.
    pub has_caught_up: bool,
    /// Whether this node makes the cuts.
    pub is_writer: bool,
    /// Time since which the directory has commits that are in no cut, in nanoseconds since 1970.
    pub uncut_since: Option<i128>,
    /// Whether the writer's directory gives no cut. An operator's decision is about the directory then.
    pub gives_no_cut: bool,
    /// Files whose deletion waits for an operator, with their sizes. Without a cut, these are all that have gone.
    /// While a landing waits for a lost piece, they are the lost pieces, without sizes.
    pub held: Arc<BTreeMap<String, u64>>,
    /// Cuts that are kept after a large loss, the oldest first. A node that makes no cuts knows them after a `List`.
    pub kept: Vec<KeptCut>,
    /// Whether that list is complete without such a request, as of the writer's last cut.
    pub has_all_kept: bool,
    /// Files that the last `Discard` has brought back.
    pub returned: Arc<BTreeSet<String>>,
}

/// Cut that the manifest keeps after a large loss.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeptCut {
    /// The cut.
    pub cut: CutSummary,
    /// Path that its head had.
    pub head: String,
    /// Whether only an operator ends it, because it has deletions that an early release has held.
    pub is_held: bool,
    /// Files that the last cut lacks, with their sizes.
    pub files: Arc<BTreeMap<String, u64>>,
    /// Sum of these sizes.
    pub bytes: u64,
}

/// Request to a keeper.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CutRequest {
    /// Answers when a majority has everything that the directory had before the request.
    Wait,
    /// Accepts a directory that gives no cut as it is. Otherwise ends the kept cuts.
    Confirm,
    /// Brings the files of the last cut back that the directory lacks. If it gives cuts, also those of a kept one,
    /// which is the answer then.
    Discard,
    /// Answers when the status has the kept cuts. A writer first looks, and makes the cut for the files that have gone.
    List,
}

/// Subject of a request.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// Paths that the cut of a `Wait` has to have.
    pub paths: Vec<String>,
    /// Number of the kept cut to confirm or to discard.
    pub cut: Option<u64>,
    /// List that a `Confirm` answers. It deletes no other file. Without a list, it deletes whatever has gone.
    pub shown: Option<Shown>,
}

/// Deletions that an operator has seen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shown {
    /// Whether the directory gave no cut.
    pub gives_no_cut: bool,
    /// Files whose deletion waited.
    pub held: Arc<BTreeMap<String, u64>>,
    /// Kept cuts. `None` stands for all, if they could not be read.
    pub kept: Option<Vec<KeptCut>>,
}

impl Shown {
    /// Refusal of a confirmation whose list is outdated.
    pub const CHANGED: &str = "the files to delete have changed since they were listed, so nothing is confirmed; \
                               confirm again to see the present list";
}

/// Answer of a keeper: the last cut, or the reason why the request cannot be met.
pub type CutAnswer = Result<Option<CutSummary>, String>;

pub(super) struct Waiting {
    pub(super) request: CutRequest,
    pub(super) about: About,
    pub(super) replier: Replier<Result<CutAnswer, NoAnswer>>,
}

/// Handle of the keeper of one shard's directory.
#[derive(Clone)]
pub struct CutControl {
    pub(super) shard: Shard,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
pub(super) struct Shared {
    pub(super) status: CutStatus,
    /// Epoch of the lease under which an engine may write, and the number of that permission.
    pub(super) permit: Option<(u64, u64)>,
    pub(super) runners: usize,
    /// Whether the engine fails again and again here, and whether the node stops. It asks for no lease then.
    pub(super) is_failing: bool,
    pub(super) is_withdrawn: bool,
    /// Number of times that a poll of the keeper has begun or ended. It stays odd while the keeper works on its disk.
    pub(super) poll_edges: u64,
    pub(super) requests: Vec<Waiting>,
    pub(super) is_stopped: bool,
    pub(super) waker: Option<Waker>,
}

/// Registration of a process that is ready to run the engine on this node. Such a node comes first for the lease.
pub struct Runner(CutControl);

/// Work that a node has done for the cuts of a shard.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    bytes_served: u64,
    is_digesting: bool,
    poll_edges: u64,
}

impl Progress {
    /// Returns whether the node has sent files since an earlier look.
    #[must_use]
    pub fn has_sent_since(&self, earlier: &Self) -> bool {
        self.bytes_served != earlier.bytes_served
    }

    /// Returns whether the node has been at work on its disk since an earlier look, which is at least a second old. A
    /// disk that hangs looks the same.
    #[must_use]
    pub fn is_on_disk_since(&self, earlier: &Self) -> bool {
        self.is_digesting || (self.poll_edges == earlier.poll_edges && self.poll_edges % 2 == 1)
    }
}

impl CutControl {
    /// Creates the handle for a shard.
    #[must_use]
    pub fn new(shard: Shard) -> Self {
        Self { shard, shared: Arc::default() }
    }

    /// Sends a request. The reply has no time-out.
    pub fn ask(&self, request: CutRequest) -> Reply<CutAnswer> {
        self.ask_about(request, About::default())
    }

    /// Sends a request with a subject.
    pub fn ask_about(&self, request: CutRequest, about: About) -> Reply<CutAnswer> {
        let mut shared = self.lock();
        let (replier, answer) = reply();
        shared.requests.retain(|one| !one.replier.is_abandoned());
        if shared.is_stopped || shared.requests.len() >= REQUESTS_MAX {
            return Reply::none(if shared.is_stopped { NoAnswer::Stopped } else { NoAnswer::Busy });
        }
        shared.requests.push(Waiting { request, about, replier });
        shared.waker.take().into_iter().for_each(Waker::wake);
        answer
    }

    /// Tells that a process is ready to run the engine, for as long as the value exists.
    #[must_use]
    pub fn attach(&self) -> Runner {
        self.lock().runners += 1;
        Runner(self.clone())
    }

    /// Says whether the engine fails again and again on this node. A node with another runner then gets the lease.
    pub fn set_failing(&self, is_failing: bool) {
        self.lock().is_failing = is_failing;
    }

    /// Tells that this node will start no more engine.
    pub fn withdraw(&self) {
        self.lock().is_withdrawn = true;
    }

    /// Hands an automatic lease of this node over, if another node waits to run the engine.
    pub fn give_way(&self, engine: &Engine, within: Nanos) -> Reply<(), DutyError> {
        engine.admin().change_duties(DutyChange::GiveWay(self.shard.id()), within)
    }

    /// Returns the work that was done so far.
    pub async fn progress(&self) -> Progress {
        let (bytes_served, is_digesting) = self.shard.work_for_peers().await.unwrap_or_default();
        Progress { bytes_served, is_digesting, poll_edges: self.lock().poll_edges }
    }

    /// Returns the state of the directory.
    #[must_use]
    pub fn status(&self) -> CutStatus {
        self.lock().status.clone()
    }

    /// Returns the number of the present permission to write, or `None` if no engine may run. An engine has to stop
    /// when the number changes. Its starter first makes `Host::has_engine` true, and then asks again.
    #[must_use]
    pub fn permit(&self) -> Option<u64> {
        self.permit_with_epoch().map(|(_, number)| number)
    }

    /// Returns the epoch of the lease with that number.
    #[must_use]
    pub fn permit_with_epoch(&self) -> Option<(u64, u64)> {
        let permit = self.lock().permit;
        permit.filter(|(epoch, _)| self.shard.writer() == Some(*epoch))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.0.lock().runners -= 1;
    }
}
