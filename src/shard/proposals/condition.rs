//! Conditions of a batch. Members apply them from level 3 of the cluster on. The embedding API has the same type.

use std::rc::Rc;

use super::attempt::{Attempt, Encoded};
use crate::cluster::Level;
use crate::ids::Nanos;
use crate::limits::{FOUNDED_WITHIN, PROPOSE_TIMEOUT};
use crate::manifest::CommandV3;
use crate::raft::GroupRole;
use crate::shard::context::{Inner, Shard};
use crate::uring::{Priority, timeout};

/// Level of the cluster from which on members apply conditions.
pub(super) const CONDITIONS_LEVEL: Level = Level(3);
/// Pause before the leader is looked for again.
const RETRY: Nanos = Nanos::from_secs(1);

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
