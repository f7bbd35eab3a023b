//! Conditions of a batch. Members apply them from level 3 of the cluster on. The embedding API has the same type.

use std::rc::Rc;

use crate::cluster::Level;
use crate::ids::{LogIndex, Nanos, SegmentId};
use crate::limits::{FOUNDED_WITHIN, PROPOSE_TIMEOUT};
use crate::manifest::{self, CommandV3};
use crate::raft::GroupRole;
use crate::uring::{Priority, timeout};

use crate::shard::context::{Inner, Shard};
use crate::shard::proposals::attempt::{Attempt, Encoded};

/// Level of the cluster from which on members apply conditions.
pub(super) const CONDITIONS_LEVEL: Level = Level(3);
/// Pause before the leader is looked for again.
const RETRY: Nanos = Nanos::from_secs(1);

/// Condition on the manifest before a batch. The batch is applied only if all of its conditions hold.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Condition {
    /// No segment was registered, updated or deleted after this log index. The index may be that of a view, or of an
    /// earlier change of the caller.
    Unchanged {
        /// Log index that the caller knows the manifest at.
        since: LogIndex,
    },
    /// The path has this segment.
    Segment {
        /// Path of the segment.
        path: String,
        /// Id of the segment.
        id: SegmentId,
    },
    /// The path is registered. With this condition, a deletion fails if the path is gone already.
    Registered {
        /// Path of the segment.
        path: String,
    },
    /// The path is not registered.
    NotRegistered {
        /// The path.
        path: String,
    },
}

impl Condition {
    /// Returns the condition that no segment has changed after a log index.
    #[must_use]
    pub fn unchanged_since(since: LogIndex) -> Self {
        Self::Unchanged { since }
    }

    /// Returns the condition that a path has this segment.
    #[must_use]
    pub fn segment(path: impl Into<String>, id: SegmentId) -> Self {
        Self::Segment { path: path.into(), id }
    }

    /// Returns the condition that a path is registered.
    #[must_use]
    pub fn registered(path: impl Into<String>) -> Self {
        Self::Registered { path: path.into() }
    }

    /// Returns the condition that a path is not registered.
    #[must_use]
    pub fn not_registered(path: impl Into<String>) -> Self {
        Self::NotRegistered { path: path.into() }
    }
}

impl From<Condition> for manifest::Condition {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Unchanged { since } => Self::Unchanged { since },
            Condition::Segment { path, id } => Self::Segment { path, id },
            Condition::Registered { path } => Self::Registered { path },
            Condition::NotRegistered { path } => Self::NotRegistered { path },
        }
    }
}

impl Shard {
    /// Notes the level of the cluster, which decides whether a batch may have conditions.
    pub fn has_level(&self, level: Level) {
        let before = self.0.proposals.level.replace(level);
        self.0.changed.notify();
        self.0.tails.wake();
        if before < CONDITIONS_LEVEL && level >= CONDITIONS_LEVEL {
            self.0.spawn(Priority::Urgent, Rc::clone(&self.0).begin_conditions());
        }
    }
}

impl Inner {
    /// Returns whether the cluster has this level. The level of a cluster that was just founded is raised within a
    /// moment, which is waited for.
    pub(in crate::shard) async fn reaches_level(&self, level: Level) -> bool {
        let is_high = || (self.proposals.level.get() >= level).then_some(());
        timeout(FOUNDED_WITHIN, self.changed.until(is_high)).await.is_ok()
    }

    /// Makes the manifest keep the index of its last change, which `Condition::Unchanged` needs. The leader proposes
    /// this once.
    async fn begin_conditions(self: Rc<Self>) {
        let keeps = || self.group.get().is_some_and(|group| group.machine().borrow().last_change().is_some());
        while !keeps() && !self.stopped.get() {
            if self.group.get().is_some_and(|group| group.watermarks().role == GroupRole::Leader) {
                let bytes = CommandV3::KeepLastChange.encode();
                let attempt = self.group().propose(Encoded::v3(&bytes).to_command(), PROPOSE_TIMEOUT).await;
                tracing::debug!(shard = %self.id, kept = ?Attempt::of(attempt), "the manifest keeps its last change");
            }
            let is_over = self.changed.until(|| (keeps() || self.stopped.get()).then_some(()));
            let _either = timeout(RETRY, is_over).await;
        }
    }
}
