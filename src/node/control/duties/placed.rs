//! Events about the placement of the shards, from the changes of the cluster group's state.

use std::sync::Arc;

use crate::cluster::{MoveReason, ReplicaState, ShardReplicas};
use crate::ids::Nanos;
use crate::node::state::duty_keeper::DutyKeeper;
use crate::types::duties::ClusterEvent;
use crate::types::placement::Holders;
use crate::uring::Core;

impl DutyKeeper {
    /// Reports the replicas that have changed since the last call, and the begin and the end of moves.
    pub(super) fn note_placement(&self) {
        let now = Arc::clone(self.group.machine().borrow().placements().shards());
        let before = self.placement.borrow_mut().replicas.replace(Arc::clone(&now));
        let Some(before) = before.filter(|before| *before != now) else { return };
        let present = |replicas: &ShardReplicas| {
            let is_present = |replica: &crate::cluster::Replica| replica.state == ReplicaState::Present;
            Holders::new(replicas.iter().filter(|(_, one)| is_present(one)).map(|(node, _)| *node))
        };
        let empty = ShardReplicas::new();
        let moves = |replicas: &ShardReplicas| {
            let is_moved = |state| {
                matches!(state, ReplicaState::Copying | ReplicaState::Leaving | ReplicaState::Deleting)
            };
            replicas.values().any(|one| is_moved(one.state) && one.reason != MoveReason::Rules)
        };
        let moving = now.values().filter(|replicas| moves(replicas)).count();
        let since = self.placement.borrow().moving_since;
        if let (true, None) = (moving > 0, since) {
            self.placement.borrow_mut().moving_since = Some(Core::current().now());
            let shards = u32::try_from(moving).unwrap_or(u32::MAX);
            self.tell(ClusterEvent::RebalanceStarted { shards });
        }
        for (shard, replicas) in now.iter() {
            let known = before.get(shard).unwrap_or(&empty);
            for (node, replica) in replicas.iter().filter(|(node, one)| known.get(*node) != Some(*one)) {
                let (shard, node, state, reason) = (*shard, *node, replica.state, replica.reason);
                let sources = present(replicas);
                self.tell(ClusterEvent::ReplicaChanged { shard, node, state, sources, reason });
            }
        }
        if let (0, Some(since)) = (moving, since) {
            self.placement.borrow_mut().moving_since = None;
            let seconds = Core::current().now().since(since).0 / Nanos::SECOND.0;
            self.tell(ClusterEvent::RebalanceCompleted { seconds });
        }
    }
}
