//! Answers the calls to a shard that is not open on this node, and closes a shard under its callers.

use super::core_node::CoreNode;
use super::request::{CheckpointRequest, HealthRequest, RegistrarRequest, ShardRequest, ViewRequest};
use crate::cluster::{Holders, NotHere, ReplicaState};
use crate::ids::ShardId;
use crate::shard::{EnqueueError, Shard, SyncError};
use crate::types::presence::ShardFailure;

impl CoreNode {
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
        let (own, placement) = (self.parts.config.node, self.admission.placement());
        let why = match (self.shards.get(&id), &placement) {
            (Some(_), Some(now)) if now.departing.contains_key(&own) => NotHere::Departing,
            (Some(_), _) => NotHere::Away,
            (None, Some(now)) if !now.runs(own, id) => NotHere::Away,
            (None, _) => self.shards.unopened_cause(id).unwrap_or(NotHere::Opening),
        };
        let holders = placement.iter().flat_map(|now| now.holders(id));
        Holders::new(holders.filter(|holder| *holder != own)).because(why)
    }

    /// Returns whether this node has left a shard's group. A new pin would then delay the deletion of its copy.
    pub(crate) fn is_deleting(&self, id: ShardId) -> bool {
        let own = self.parts.config.node;
        let placement = self.admission.placement().filter(|now| !now.runs(own, id));
        placement.and_then(|now| now.replica(own, id)).is_some_and(|one| one.state == ReplicaState::Deleting)
    }
}

/// Answers a request that this node does not take, because the shard is not open or the node gives it up.
pub(crate) fn answer_absent(node: &CoreNode, id: ShardId, request: ShardRequest) {
    let holders = node.holders_of(id);
    if node.shards.get(&id).is_none() {
        node.parts.presences.of(id).note_absence(holders);
    }
    let no_member = SyncError::NotAMember { node: node.parts.config.node };
    match request {
        ShardRequest::Change(.., replier)
        | ShardRequest::Compact(.., replier)
        | ShardRequest::Checkpoint(CheckpointRequest::Register(.., replier)) => replier.absent(holders),
        ShardRequest::Checkpoint(CheckpointRequest::Begin(replier)) => replier.absent(holders),
        ShardRequest::AreRegistered(.., replier) => replier.absent(holders),
        ShardRequest::WaitInstalled(.., replier) => replier.absent(holders),
        // Released programs match these errors for a shard that is away.
        ShardRequest::Sync(.., replier) if holders.is_away() => replier.answer(Err(no_member)),
        ShardRequest::SyncMember(.., replier) if holders.is_away() => replier.answer(Err(no_member)),
        ShardRequest::Registrar(RegistrarRequest::Enqueue(.., replier)) if holders.is_away() => {
            replier.answer(Err(EnqueueError::Invalid { why: holders.to_string() }));
        }
        ShardRequest::Sync(.., replier) => replier.absent(holders),
        ShardRequest::SyncMember(.., replier) => replier.absent(holders),
        ShardRequest::Copies(.., replier) => replier.absent(holders),
        ShardRequest::Segments(.., replier) => replier.absent(holders),
        ShardRequest::Find(.., replier) => replier.absent(holders),
        ShardRequest::Pin(.., replier) => replier.absent(holders),
        ShardRequest::Locate(.., replier)
        | ShardRequest::Health(HealthRequest::Bring(.., replier))
        | ShardRequest::View(ViewRequest::Locate(.., replier)) => replier.absent(holders),
        ShardRequest::Chunks(.., replier) => replier.absent(holders),
        ShardRequest::Events(.., replier) => replier.absent(holders),
        ShardRequest::EventsNow(replier) => replier.absent(holders),
        ShardRequest::View(ViewRequest::Hold(.., on_held)) => on_held(Err(ShardFailure::absent(holders))),
        ShardRequest::View(ViewRequest::HoldWithEnds(.., replier)) => replier.absent(holders),
        ShardRequest::View(ViewRequest::Find(.., replier)) => replier.absent(holders),
        ShardRequest::Registrar(RegistrarRequest::Enqueue(.., replier)) => replier.absent(holders),
        ShardRequest::Registrar(RegistrarRequest::Status(replier)) => replier.absent(holders),
        ShardRequest::Registrar(RegistrarRequest::Refused(.., replier)) => replier.absent(holders),
        ShardRequest::Registrar(RegistrarRequest::Drain(.., replier)) => replier.absent(holders),
        ShardRequest::Health(HealthRequest::Figures(replier)) => replier.absent(holders),
        ShardRequest::Health(HealthRequest::Scrub(.., replier)) => replier.absent(holders),
        ShardRequest::Health(HealthRequest::Verified(.., replier)) => replier.absent(holders),
        ShardRequest::Health(HealthRequest::Stored(.., replier)) => replier.absent(holders),
        ShardRequest::Health(HealthRequest::LookAgain(.., replier)) => replier.absent(holders),
        ShardRequest::Health(HealthRequest::Restore(.., replier)) => replier.absent(holders),
        ShardRequest::Health(HealthRequest::RestoreMissing(.., replier)) => replier.absent(holders),
        ShardRequest::Tail(request) => request.answer_elsewhere(holders),
        ShardRequest::Log(work) => work(Err(holders)),
    }
}
