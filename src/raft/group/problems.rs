//! Problems of a group that this node can see by itself. A missing leader and lost members are found by the node.

use crate::base::ids::{LogIndex, Nanos};
use crate::base::problems::{Problem, ProblemKind};
use crate::raft::machine::Machine;
use crate::uring::Core;

use super::handle::Group;
use super::watch::GroupRole;

/// Time for which the refusal of a snapshot counts. The leader offers it again long before that.
const REFUSAL_LASTS: Nanos = Nanos::from_secs(5);

impl<M: Machine> Group<M> {
    /// Notes whether a disk of this node hangs. The leader takes the node for silent meanwhile.
    pub(crate) fn note_disk(&self, hangs: bool) {
        self.server().0.stall.disk_hangs.set(hangs);
    }

    /// Returns the commit index that a leader has told last. This node's log may end before it.
    pub(crate) fn leader_committed(&self) -> LogIndex {
        self.server().0.stall.leader_committed.get()
    }

    /// Returns whether the disk has no room for the log's next file, or for a snapshot from the leader.
    pub(crate) fn waits_for_room(&self) -> bool {
        let refused_at = self.server().0.stall.snapshot_refused_at.get();
        self.log().figures().waits_for_room
            || refused_at.is_some_and(|at| Core::current().now().since(at) < REFUSAL_LASTS)
    }

    /// Returns the present problems of the group's log, snapshots and replication.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = match self.watermarks().role {
            GroupRole::Stopped => self.failure().into_iter().collect(),
            GroupRole::Leader => [self.storage_problems(), self.refusals()].concat(),
            GroupRole::Learner | GroupRole::Follower | GroupRole::Candidate => self.storage_problems(),
        };
        for problem in &mut problems {
            match self.id().shard() {
                Some(shard) => problem.shard = Some(shard.0),
                None => problem.message.insert_str(0, "cluster group: "),
            }
        }
        problems
    }

    /// Returns the fault that has stopped the group, unless the group was shut down since.
    fn failure(&self) -> Option<Problem> {
        let is_stopped = self.watermarks().role == GroupRole::Stopped || self.log().stopped().is_some();
        (is_stopped && !self.is_shut_down()).then(|| {
            let message = format!("the group has stopped on this node: {}", self.why_stopped());
            Problem::new(ProblemKind::GroupStopped, message, "repair the disk, and restart the node")
        })
    }

    fn storage_problems(&self) -> Vec<Problem> {
        let full = self.log().figures().waits_for_room.then(|| {
            let remedy = "free space on the disk of the data root, or delete files that this node has, \
                 through a majority of other nodes; the log then goes on by itself";
            Problem::new(ProblemKind::LogFull, "the disk is full, and the log takes no entries", remedy)
        });
        let short = self.log().shortage().map(|errno| {
            let remedy = "free memory or open files on this host, or raise their limit (`ulimit -n`, systemd \
                 LimitNOFILE=); the log goes on by itself";
            Problem::new(
                ProblemKind::LogFull,
                format!("the log waits for descriptors or memory: {errno}"),
                remedy,
            )
        });
        let snapshot = self.snapshot_failures().last.borrow().as_ref().map(|fault| {
            let message = format!("the log grows, because no snapshot can be written: {fault}");
            let remedy = "free space on the disk of the data root, or repair it; the node tries again";
            Problem::new(ProblemKind::SnapshotFailing, message, remedy)
        });
        let behind = match (self.is_log_lost(), self.lacks_entries()) {
            (true, _) => {
                Some("this node has lost its log, and takes no part until the leader admits a new one")
            }
            (false, true) => {
                Some("the log lacks entries that it had acknowledged, so this node gives no vote")
            }
            (false, false) => None,
        };
        let remedy = "keep a majority of the other members running; their leader sends the entries again";
        let behind = behind.map(|message| Problem::new(ProblemKind::LogBehind, message, remedy));
        [self.failure(), full.or(short), snapshot, behind].into_iter().flatten().collect()
    }

    /// Returns the members that lag because they refuse what this leader sends.
    fn refusals(&self) -> Vec<Problem> {
        let figures = self.figures();
        let lagging = figures.matched.iter().filter(|(_, matched)| **matched < figures.last.index);
        let refusing = lagging.filter_map(|(node, _)| {
            let message = format!("the log cannot be replicated: {}", self.rpc_pool().refusal(*node)?);
            let group = if self.id().shard().is_some() { "--shard N" } else { "--cluster" };
            let remedy = format!(
                "remove the cause; if the member's log is of another history, stop it and run `ringway rejoin \
                 --config CONFIG {group}` with its configuration"
            );
            Some(Problem::new(ProblemKind::ReplicationRefused, message, remedy).of_node(*node))
        });
        refusing.collect()
    }
}
