//! Placement that the cluster group sends to every core: address, incarnation and role of each node, and the node that
//! founds the shards' groups.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use crate::base::ids::{Incarnation, NodeId, ShardId};
use crate::net::transport::RefusedCode;
use crate::raft::Member;
use crate::state::cluster::{
    ClusterState, LeaseId, LeaseKind, NodeDirectory, NodeRecord, Replica, ReplicaState, Role,
    ShardGenerations, ShardReplicas,
};
use crate::state::manifest::{Fence, Right};

/// Address, incarnation and role of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Placed {
    pub(crate) address: SocketAddr,
    pub(crate) life: Incarnation,
    pub(crate) role: Role,
}

impl Placed {
    /// Returns the node as the groups' logs record it.
    pub(crate) fn member(&self) -> Member {
        Member { address: self.address.to_string(), incarnation: self.life }
    }
}

/// Returns the nodes of a state as the groups' logs record them.
pub(crate) fn members_of(state: &ClusterState) -> BTreeMap<NodeId, Member> {
    let member =
        |record: &NodeRecord| Member { address: record.address.clone(), incarnation: record.incarnation };
    state.nodes().map(|node| (node.record.id, member(&node.record))).collect()
}

/// Address of a member that has moved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Moved {
    /// Member that has moved.
    pub(crate) node: NodeId,
    /// Address that was agreed on when the member was found. The new address counts until the agreed one changes.
    pub(crate) agreed: SocketAddr,
    /// Address at which the member answers.
    pub(crate) found: SocketAddr,
}

/// Part of the cluster group's state that every core needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Placement {
    pub(crate) nodes: BTreeMap<NodeId, Placed>,
    /// Nodes that the cluster has removed and that are still members of its group. They are admitted until they leave
    /// the group, so that they hear of their removal.
    pub(crate) leaving: BTreeMap<NodeId, Incarnation>,
    pub(crate) shards: u32,
    /// Node that founds the shards' groups, with its incarnation. It is the first node, as long as its record is
    /// unchanged since the bootstrap.
    pub(crate) founder: Option<(NodeId, Incarnation)>,
    /// Whether the cluster has a level at which it runs.
    pub(crate) is_lifted: bool,
    /// Whether the cluster is at the level of this build.
    pub(crate) has_new_formats: bool,
    /// Oldest protocol version of a member.
    pub(crate) protocol_min: u8,
    /// Fence that the leases demand of each shard.
    pub(crate) fences: Arc<[Fence]>,
    /// Replicas of each shard. Empty while every node holds every shard.
    pub(crate) replicas: Arc<BTreeMap<ShardId, ShardReplicas>>,
    /// Nodes that are about to be removed, each with whether shards or their engines still have to move away from it.
    pub(crate) departing: BTreeMap<NodeId, bool>,
    /// Generations of the shards that were ever recovered.
    pub(crate) generations: ShardGenerations,
}

impl Placement {
    /// Returns the placement, or `None` before the cluster is founded. `members` are the members of the cluster group.
    /// `heard` is another node's directory, which counts while it is newer than this node's state.
    pub(crate) fn of(
        state: &ClusterState,
        members: &BTreeMap<NodeId, Member>,
        heard: Option<&NodeDirectory>,
    ) -> Option<Self> {
        state.cluster()?;
        let shards = u32::try_from(state.shards().count()).ok()?;
        let nodes: BTreeMap<NodeId, Placed> = match heard.filter(|roll| roll.changed > state.nodes_changed())
        {
            Some(roll) => roll.nodes.iter().filter_map(placed).collect(),
            None => state.nodes().filter_map(|node| placed(&node.record)).collect(),
        };
        let leaving = members.iter().filter(|(member, _)| !nodes.contains_key(member));
        let leaving = leaving.map(|(node, member)| (*node, member.incarnation)).collect();
        // A node that came back or joined later lacks the groups' history. It would found a second one.
        let founder = state.founder().map(|first| (first.id, first.incarnation));
        let fence = |shard| {
            let [writer, compactor] = LeaseKind::ALL.map(|kind| right(state, LeaseId::of_shard(kind, shard)));
            Fence { writer, compactor }
        };
        let fences = state.shards().map(fence).collect();
        let replicas = Arc::clone(state.placements().shards());
        let has_work = |node| state.copies_to_move(node) > 0 || state.cut_by(node).next().is_some();
        let departing = state.departing().map(|node| (node, has_work(node))).collect();
        let generations = Arc::clone(state.generations());
        Some(Self {
            nodes,
            leaving,
            shards,
            founder,
            is_lifted: state.is_lifted(),
            has_new_formats: state.has_new_formats(),
            protocol_min: state.level().protocol(),
            fences,
            replicas,
            departing,
            generations,
        })
    }

    /// Returns the fence that the leases demand of a shard.
    pub(crate) fn fence_of(&self, shard: ShardId) -> Fence {
        self.fences.get(shard.0 as usize).copied().unwrap_or_default()
    }

    /// Returns whether a node runs a shard: it has a copy, is fetching one, or has to leave the group. A node that
    /// never votes holds every shard.
    pub(crate) fn runs(&self, node: NodeId, shard: ShardId) -> bool {
        let Some(replicas) = self.replicas.get(&shard) else { return true };
        let is_learner = self.nodes.get(&node).is_some_and(|placed| placed.role == Role::NonVoter);
        is_learner || replicas.get(&node).is_some_and(|replica| replica.state.is_open())
    }

    /// Returns the replica of a shard on a node. There is none while every node holds every shard.
    pub(crate) fn replica(&self, node: NodeId, shard: ShardId) -> Option<Replica> {
        self.replicas.get(&shard)?.get(&node).copied()
    }

    /// Returns whether a node has to leave a shard's group, or has left it and waits for the other copies.
    pub(crate) fn moves_away(&self, node: NodeId, shard: ShardId) -> bool {
        self.replica(node, shard).is_some_and(|replica| replica.state == ReplicaState::Leaving)
    }

    /// Returns whether a node takes no changes of a shard, because it gives its copy up or should have none. It still
    /// answers reads.
    pub(crate) fn refuses_changes(&self, node: NodeId, shard: ShardId) -> bool {
        let is_removed = self.leaving.contains_key(&node) || self.departing.get(&node) == Some(&false);
        self.moves_away(node, shard) || is_removed || !self.runs(node, shard)
    }

    /// Returns the nodes that have a complete copy of a shard.
    pub(crate) fn holders(&self, shard: ShardId) -> Vec<NodeId> {
        let Some(replicas) = self.replicas.get(&shard) else { return self.nodes.keys().copied().collect() };
        let is_present = |(_, replica): &(&NodeId, &Replica)| replica.state == ReplicaState::Present;
        replicas.iter().filter(is_present).map(|(node, _)| *node).collect()
    }

    /// Returns the placement with only those nodes that are to be members of a shard's group. A node that has to leave
    /// is a learner until it is one of `departing`.
    pub(crate) fn of_shard(self: &Arc<Self>, shard: ShardId, departing: &BTreeSet<NodeId>) -> Arc<Self> {
        let Some(replicas) = self.replicas.get(&shard) else { return Arc::clone(self) };
        let is_member =
            |node: &NodeId, placed: &mut Placed| match replicas.get(node).map(|replica| replica.state) {
                Some(ReplicaState::Copying | ReplicaState::Present) => true,
                Some(ReplicaState::Leaving) => {
                    placed.role = Role::NonVoter;
                    !departing.contains(node)
                }
                Some(ReplicaState::Deleting) | None => placed.role == Role::NonVoter,
            };
        let mut placement = Self::clone(self);
        placement.nodes.retain(is_member);
        Arc::new(placement)
    }

    /// Returns whether the node belongs to the cluster, or is still a member of its group.
    pub(crate) fn admits_some(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node) || self.leaving.contains_key(&node)
    }

    /// Checks that the node belongs to the cluster with this incarnation, or is still a member of its group with it.
    pub(crate) fn admits(&self, node: NodeId, life: Incarnation) -> Result<(), RefusedCode> {
        let known = self.nodes.get(&node).map(|placed| placed.life);
        match known.or_else(|| self.leaving.get(&node).copied()) {
            Some(known) if known == life => Ok(()),
            Some(_) => Err(RefusedCode::Incarnation),
            None => Err(RefusedCode::UnknownNode),
        }
    }
}

/// Returns the right that follows from a lease. A node that was removed keeps it until another one has the lease.
fn right(state: &ClusterState, id: LeaseId) -> Right {
    let lease = state.lease(id);
    Right { epoch: lease.epoch, holder: lease.holder.map_or(NodeId(0), |holder| holder.node) }
}

fn placed(record: &NodeRecord) -> Option<(NodeId, Placed)> {
    let address = record.address.parse().ok()?;
    Some((record.id, Placed { address, life: record.incarnation, role: record.role }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{ClusterId, LogIndex};
    use crate::state::cluster::{Bootstrap, Command, NodeRecord, Outcome, Replicas, Role};

    fn record(id: u64, life: u8, role: Role) -> NodeRecord {
        let name = format!("node-{id}");
        let address = format!("10.0.0.{id}:7400");
        NodeRecord {
            id: NodeId(id),
            name,
            address,
            admin_address: None,
            incarnation: Incarnation([life; 16]),
            role,
        }
    }

    /// Founds a cluster of the nodes 2 and 3, applies the records in `set`, and returns the founder.
    fn founder_after(set: &[NodeRecord]) -> Option<(NodeId, Incarnation)> {
        let mut state = ClusterState::new();
        assert_eq!(Placement::of(&state, &BTreeMap::new(), None), None, "there is no cluster yet");
        let nodes = vec![record(2, 2, Role::Voter), record(3, 3, Role::Voter)];
        let bootstrap =
            Bootstrap { cluster: ClusterId([1; 16]), nodes, shard_count: 2, replicas: Replicas::All };
        let apply = |state: &mut ClusterState, command: Command| {
            let index = LogIndex(state.applied().0 + 1);
            assert_eq!(state.apply(index, &command.encode()).outcome, Outcome::Applied);
        };
        apply(&mut state, Command::Bootstrap(bootstrap));
        for record in set {
            let seen = state.nodes_changed();
            apply(&mut state, Command::SetNode { record: record.clone(), seen });
        }
        Placement::of(&state, &BTreeMap::new(), None).expect("there is a cluster").founder
    }

    #[test]
    fn the_first_node_founds_the_shards_groups_and_nobody_else_ever() {
        assert_eq!(founder_after(&[]), Some((NodeId(2), Incarnation([2; 16]))));
        let of_others = [record(3, 9, Role::Promotable), record(4, 4, Role::Promotable)];
        assert_eq!(founder_after(&of_others), None, "the groups exist before the first change");
    }

    /// The second node founded the group again, with other members, if the first one was removed at once.
    #[test]
    fn no_other_node_takes_the_place_of_a_removed_founder() {
        let mut state = ClusterState::new();
        let nodes = vec![record(2, 2, Role::Voter), record(3, 3, Role::Voter)];
        let bootstrap =
            Bootstrap { cluster: ClusterId([1; 16]), nodes, shard_count: 1, replicas: Replicas::All };
        state.apply(LogIndex(1), &Command::Bootstrap(bootstrap).encode());
        assert!(state.is_as_founded());
        let seen = state.nodes_changed();
        state.apply(LogIndex(2), &Command::RemoveNode { node: NodeId(2), seen }.encode());
        assert!(!state.is_as_founded());
        assert_eq!(Placement::of(&state, &BTreeMap::new(), None).expect("there is a cluster").founder, None);
    }

    /// A node that was down while others joined could not hear their leader, because it did not know that node.
    #[test]
    fn a_newer_node_directory_is_taken_and_an_older_one_is_ignored() {
        let mut state = ClusterState::new();
        let nodes = vec![record(1, 1, Role::Voter), record(2, 2, Role::Voter)];
        let bootstrap =
            Bootstrap { cluster: ClusterId([1; 16]), nodes, shard_count: 1, replicas: Replicas::All };
        state.apply(LogIndex(5), &Command::Bootstrap(bootstrap).encode());
        let roll = |changed, lives: &[(u64, u8)]| {
            let nodes = lives.iter().map(|(id, life)| record(*id, *life, Role::Voter)).collect();
            NodeDirectory { changed: LogIndex(changed), nodes }
        };
        let of = |roll: &NodeDirectory| {
            let member = |life| Member { address: String::new(), incarnation: Incarnation([life; 16]) };
            let members = BTreeMap::from([(NodeId(1), member(1)), (NodeId(2), member(2))]);
            Placement::of(&state, &members, Some(roll)).expect("there is a cluster")
        };
        let newer = of(&roll(6, &[(1, 9), (3, 3)]));
        let life = |life| Incarnation([life; 16]);
        assert_eq!(newer.admits(NodeId(3), life(3)), Ok(()));
        assert_eq!(newer.admits(NodeId(1), life(1)), Err(RefusedCode::Incarnation));
        assert_eq!(newer.admits(NodeId(2), life(2)), Ok(()), "it is a member of the group still");
        let older = of(&roll(5, &[(3, 3)]));
        assert_eq!(older.admits(NodeId(3), life(3)), Err(RefusedCode::UnknownNode));
        assert_eq!(older.admits(NodeId(1), life(1)), Ok(()));
    }

    #[test]
    fn a_first_node_that_comes_back_or_comes_later_founds_nothing() {
        let back = record(2, 9, Role::Promotable);
        let votes = record(2, 9, Role::Voter);
        assert_eq!(founder_after(std::slice::from_ref(&back)), None);
        assert_eq!(founder_after(&[back, votes]), None, "nor when it votes again");
        assert_eq!(founder_after(&[record(1, 1, Role::Promotable)]), None, "a later one with a lower number");
    }
}
