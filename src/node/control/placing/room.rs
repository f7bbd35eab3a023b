//! Work of the cluster group's leader for the disks: it asks the members for their space, and begins
//! the moves away from nearly full nodes. `state/cluster/space.rs` has the rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;

use super::question::{PlacingAnswer, PlacingQuestion, ask_member};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::node::control::question::commit_as;
use crate::node::state::control::Control;
use crate::raft::CommandFormat;
use crate::state::cluster::{ClusterState, CommandV6, Conditions, Relief, ShardReplicas, Spaces};
use crate::uring::Core;

/// Time for which no shard moves back to relieve a node. Its size is an estimate, and may be too low on both nodes.
const RETURNS_AFTER: Nanos = Nanos::from_secs(86_400);

/// Observations of one leader since its election.
#[derive(Default)]
pub(super) struct RoomKeeper {
    /// Replicas during the last two surveys. A file system may free the space of deleted files a moment later.
    replicas: Option<Arc<BTreeMap<ShardId, ShardReplicas>>>,
    is_steady: bool,
    /// Moves that this leader has begun.
    begun: Vec<(Relief, Nanos)>,
}

/// Returns whether the placement of a cluster minds the disks.
pub(super) fn minds_disks(state: &ClusterState) -> bool {
    state.placements().rules().0.copies > 0
}

impl RoomKeeper {
    /// Returns the disks and the sizes. Those that no member tells stay as they are `known`.
    pub(super) async fn survey(&mut self, control: &Control, known: &Conditions, within: Nanos) -> Spaces {
        let group = &control.group;
        if !minds_disks(&group.machine().borrow()) {
            return Spaces::default();
        }
        let replicas = Arc::clone(group.machine().borrow().placements().shards());
        let members = group.agreed_members();
        let asked = members.iter().filter(|(id, _)| !known.is_silent(**id));
        let asked =
            asked.map(|(id, member)| ask_member(control, (*id, member), PlacingQuestion::OwnSpace, within));
        let answers = join_all(asked).await;
        self.is_steady = self.replicas.as_ref() == Some(&replicas) && answers.iter().all(Option::is_some);
        self.replicas = Some(replicas);
        let mut disks: BTreeMap<NodeId, _> = known.spaces.disks.iter().cloned().collect();
        disks.retain(|node, _| members.contains_key(node));
        let mut sizes = vec![0; control.parts.config.shards as usize];
        for answer in answers {
            let Some(PlacingAnswer::Spaces(told)) = answer else { continue };
            disks.extend(told.disks);
            sizes.iter_mut().zip(told.sizes).for_each(|(size, told)| *size = told.max(*size));
        }
        for (size, known) in sizes.iter_mut().zip(&known.spaces.sizes).filter(|(size, _)| **size == 0) {
            *size = *known;
        }
        Spaces { disks: disks.into_iter().collect(), sizes }
    }

    /// Begins a move away from a nearly full node, if one helps. Call this after a survey.
    pub(super) async fn relieve(&mut self, control: &Control, conditions: &Conditions) {
        let now = Core::current().now();
        self.begun.retain(|(_, at)| now.since(*at) < RETURNS_AFTER);
        let Some(relief) = self.choose(control, conditions) else { return };
        let Relief { shard, from, to } = relief;
        tracing::info!(%shard, %from, %to, "a shard moves away from a nearly full node");
        self.begun.push((relief, now));
        let command = CommandV6::Change { changes: vec![relief.change()] }.encode();
        let attempt = commit_as(&control.group, CommandFormat::V6, &command).await;
        tracing::debug!(?attempt, "the move was proposed");
    }

    fn choose(&self, control: &Control, conditions: &Conditions) -> Option<Relief> {
        let machine = control.group.machine();
        let state = machine.borrow();
        if !self.is_steady
            || !minds_disks(&state)
            || self.replicas.as_ref() != Some(state.placements().shards())
        {
            return None;
        }
        let returns =
            |new: Relief| self.begun.iter().any(|(old, _)| (old.shard, old.from) == (new.shard, new.to));
        state.relief(conditions, &control.placing.plan(&state, conditions).targets, |relief| !returns(relief))
    }
}
