//! Applies the placement that the cluster has agreed on to a core.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cluster::Level;
use crate::ids::NodeId;
use crate::node::observe::tell_refill;
use crate::node::state::core_node::CoreNode;
use crate::node::state::placement::Placement;
use crate::raft::Member;
use crate::shard::Shard;
use crate::uring::{Core, Priority};

impl CoreNode {
    /// Applies a new placement: updates addresses, closes connections of peers that are no longer admitted, and founds
    /// the shards' groups if this node is the founder.
    pub(crate) fn place(&self, placement: &Arc<Placement>) {
        {
            let mut addresses = self.addresses.borrow_mut();
            addresses.retain(|node, _| placement.admits_some(*node));
            addresses.extend(placement.nodes.iter().map(|(node, placed)| (*node, placed.address)));
            let mut moved = self.moved.borrow_mut();
            moved.retain(|node, moved| addresses.get(node) == Some(&moved.agreed));
            addresses.extend(moved.iter().map(|(node, moved)| (*node, moved.found)));
        }
        self.admission.place(Arc::clone(placement));
        self.placed.notify();
        self.shards.values().for_each(|shard| {
            self.shards.gates.admit(&shard, Some(&placement.generations));
            obey(&shard, placement);
        });
        tell_refill(self);
        let is_known = |node, life| self.admission.knows(node, life).is_ok();
        self.transport
            .cut_unless(|info| info.peer.node.is_none_or(|node| is_known(node, info.peer.incarnation)));
        if placement.level >= Level::SHARDS {
            self.transport.use_call_backs();
            // A call-back that stands in for a former address would keep dialling that address.
            let addresses = self.addresses.borrow().clone();
            let address_of = |node: Option<NodeId>| addresses.get(&node?).copied();
            self.transport
                .cut_unless(|info| !info.is_called_back || address_of(info.peer.node) == Some(info.address));
        }
        self.shards.values().for_each(|shard| self.found_group(placement, shard));
    }

    /// Founds a shard's group if this node is the founder.
    pub(crate) fn found_group(&self, placement: &Placement, shard: Shard) {
        if placement.founder != Some((self.parts.config.node, self.identity.incarnation)) {
            return;
        }
        let members = placement.nodes.iter().map(|(node, placed)| (*node, placed.member()));
        let members: BTreeMap<NodeId, Member> = members.collect();
        let founding = async move {
            if let Err(error) = shard.group().bootstrap(members).await {
                tracing::debug!(%error, shard = %shard.id(), "the shard's group was founded before");
            }
        };
        drop(Core::current().spawn(Priority::Urgent, founding));
    }
}

/// Gives a shard the rules of a placement. Every holder needs them before it is elected, because a leader takes
/// proposals at once.
pub(crate) fn obey(shard: &Shard, placement: &Placement) {
    shard.has_level(placement.level);
    shard.demand_fence(placement.fence_of(shard.id()));
    shard.takes_members_only(!placement.replicas.is_empty());
}
