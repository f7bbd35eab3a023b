//! Admits the calls to a shard, or says why this node does not take them. Closes a shard under its callers.

use super::core_node::CoreNode;
use super::request::Need;
use crate::base::ids::ShardId;
use crate::shard::Shard;
use crate::shard::types::presence::ShardFailure;
use crate::shard::types::reply::Replier;
use crate::state::cluster::{Holders, NotHere, ReplicaState};

impl CoreNode {
    /// Returns a shard if this node takes the call, and the other holders otherwise.
    pub(crate) fn shard_for(&self, id: ShardId, need: Need) -> Result<Shard, Holders> {
        let Some(shard) = self.shards.get(&id) else {
            let holders = self.holders_of(id);
            self.parts.presences.of(id).note_absence(holders);
            return Err(holders);
        };
        let own = self.parts.config.node;
        let is_refused = match need {
            Need::Read => false,
            Need::Pin => self.is_deleting(id),
            Need::Change => self.admission.placement().is_some_and(|now| now.refuses_changes(own, id)),
        };
        if is_refused { Err(self.holders_of(id)) } else { Ok(shard) }
    }

    /// Runs a call as a task of its shard, or answers that this node does not take it.
    pub(crate) fn spawn_call<T: 'static, E: ShardFailure>(
        &self,
        id: ShardId,
        need: Need,
        replier: Replier<Result<T, E>>,
        work: impl AsyncFnOnce(&Shard, Replier<Result<T, E>>) + 'static,
    ) {
        match self.shard_for(id, need) {
            Ok(shard) => shard.clone().spawn_call(async move { work(&shard, replier).await }),
            Err(holders) => replier.absent(holders),
        }
    }

    /// Closes a shard while the node runs. Calls that are under way end with the reason. The returned shard holds the
    /// lock of its store.
    pub(crate) async fn close_shard(&self, id: ShardId) -> Option<Shard> {
        let shard = self.shards.remove(&id)?;
        self.parts.presences.of(id).note_absence(self.holders_of(id));
        shard.close().await;
        self.parts.duties.closed(id);
        self.shards.keep_pins(id, shard.left_pins());
        Some(shard)
    }

    /// Returns the other holders of a shard, with the reason for which this node does not take a call to it.
    pub(crate) fn holders_of(&self, id: ShardId) -> Holders {
        let own = self.parts.config.node;
        let placement = self.admission.placement();
        let why = match (self.shards.get(&id), &placement) {
            (Some(_), Some(now)) if now.departing.contains_key(&own) => {
                NotHere::Departing(self.parts.problems.tools())
            }
            (Some(_), _) => NotHere::Away,
            (None, Some(now)) if !now.runs(own, id) => NotHere::Away,
            (None, _) => self.shards.unopened_cause(id).unwrap_or(NotHere::Opening),
        };
        let holders = placement.iter().flat_map(|now| now.holders(id));
        Holders::new(holders.filter(|holder| *holder != own)).because(why)
    }

    /// Returns whether this node has left a shard's group. A new pin would then delay the deletion of its copy.
    fn is_deleting(&self, id: ShardId) -> bool {
        let own = self.parts.config.node;
        let placement = self.admission.placement().filter(|now| !now.runs(own, id));
        placement.and_then(|now| now.replica(own, id)).is_some_and(|one| one.state == ReplicaState::Deleting)
    }
}
