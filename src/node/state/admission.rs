//! Admission of peers on one core. A member is admitted with the incarnation that the cluster knows. Until this node
//! knows a cluster, it admits every node that proves the cluster's secret and id: it may have come back empty to a
//! cluster that has grown since its configuration was written.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use super::placement::Placement;
use crate::base::ids::{GroupId, Incarnation, NodeId};
use crate::base::limits::NODES_MAX;
use crate::net::transport::{PeerIdentity, RefusedCode};
use crate::state::cluster::Level;
use crate::uring::Notify;

/// Oldest protocol version of the builds that support level 2.
const PROTOCOL_OF_LEVEL_2: u16 = 2;

/// Incarnation that has answered at a node's address where the cluster knew another one. Recording it retires the known
/// one for good. So it counts only until the known one answers again, or is replaced by a third.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Returned {
    pub(crate) known: Incarnation,
    pub(crate) found: Incarnation,
}

/// Decides which peers may connect to one core.
pub(crate) struct PeerAdmission {
    /// Members in the configuration.
    first: BTreeSet<NodeId>,
    /// Those of them that no placement has had since the start.
    never_placed: RefCell<BTreeSet<NodeId>>,
    /// A node that the configuration does not name has called before this node knew a cluster.
    called: Cell<bool>,
    placement: RefCell<Option<Arc<Placement>>>,
    /// Nodes that are about to be added. This node dials them to read their incarnation from the handshake. A
    /// number is listed once for each node that asks for it.
    joining: RefCell<Vec<NodeId>>,
    /// Latest nodes that were about to be added, with their addresses. A dial can outlast the request that began it.
    applicants: RefCell<Vec<(NodeId, SocketAddr)>>,
    returning: RefCell<BTreeMap<NodeId, Returned>>,
    /// Voters of the shards' groups, on the core of the cluster group.
    voters: RefCell<BTreeMap<GroupId, BTreeSet<NodeId>>>,
    /// A peer was refused that may have become a member in the meantime.
    turned_away: Cell<bool>,
    knocked: Notify,
    /// Notified of every placement.
    placed: Notify,
}

impl PeerAdmission {
    pub(crate) fn new(first: BTreeSet<NodeId>) -> Self {
        Self {
            never_placed: RefCell::new(first.clone()),
            first,
            called: Cell::new(false),
            placement: RefCell::default(),
            joining: RefCell::default(),
            applicants: RefCell::default(),
            returning: RefCell::default(),
            voters: RefCell::default(),
            turned_away: Cell::new(false),
            knocked: Notify::default(),
            placed: Notify::default(),
        }
    }

    /// Decides whether to admit an authenticated peer.
    pub(crate) fn admit(&self, peer: &PeerIdentity) -> Result<(), RefusedCode> {
        let Some(node) = peer.node else {
            // A node of another generation of the cluster names neither. It may ask for this node's generation only.
            let asks = peer.cluster.is_none() && !peer.dialled;
            return if asks { Ok(()) } else { Err(RefusedCode::UnknownNode) };
        };
        let admitted = self.knows(node, peer.incarnation).and_then(|()| self.check_version(peer));
        if !peer.dialled && self.placement.borrow().is_none() && !self.first.contains(&node) {
            self.called.set(true);
            self.knocked.notify();
        }
        if admitted.is_ok() {
            self.returning.borrow_mut().remove(&node);
        }
        if admitted.is_err() && !peer.dialled {
            self.turned_away.set(true);
            self.knocked.notify();
        }
        admitted
    }

    /// Notes a dialled node with another incarnation than the member's. It counts as the member that returns, unless it
    /// answers where a node once asked for that number: that node has lost the number to the member.
    pub(crate) fn found_other_life(&self, peer: &PeerIdentity, address: SocketAddr) {
        let Some(node) = peer.node else { return };
        let Some(placement) = self.placement() else { return };
        let agreed = placement.nodes.get(&node);
        let known = agreed.map(|agreed| agreed.life).or(placement.leaving.get(&node).copied());
        if agreed.is_some_and(|agreed| agreed.address == address)
            || !self.applicants.borrow().contains(&(node, address))
        {
            self.returning
                .borrow_mut()
                .extend(known.map(|known| (node, Returned { known, found: peer.incarnation })));
        }
    }

    /// Returns whether a node with this incarnation is admitted now.
    pub(crate) fn knows(&self, node: NodeId, life: Incarnation) -> Result<(), RefusedCode> {
        let known = match &*self.placement.borrow() {
            Some(placement) => placement.admits(node, life),
            None => Ok(()),
        };
        if known == Err(RefusedCode::UnknownNode) && self.joining.borrow().contains(&node) {
            return Ok(());
        }
        known
    }

    /// Refuses a node whose build does not support the cluster's level: it could not read its log or its snapshots.
    fn check_version(&self, peer: &PeerIdentity) -> Result<(), RefusedCode> {
        let level = self.placement.borrow().as_ref().map_or(Level::FIRST, |placement| placement.level);
        match level > Level::FIRST && peer.version < PROTOCOL_OF_LEVEL_2 {
            true => Err(RefusedCode::Version),
            false => Ok(()),
        }
    }

    pub(crate) fn placement(&self) -> Option<Arc<Placement>> {
        self.placement.borrow().clone()
    }

    pub(crate) fn place(&self, placement: Arc<Placement>) {
        self.never_placed.borrow_mut().retain(|node| !placement.admits_some(*node));
        self.placement.replace(Some(placement));
        self.placed.notify();
    }

    /// Returns the configured members that the cluster has not had since this node's start.
    pub(crate) fn never_placed(&self) -> BTreeSet<NodeId> {
        self.never_placed.borrow().clone()
    }

    /// Returns the notification for the next placement.
    pub(crate) fn placed(&self) -> &Notify {
        &self.placed
    }

    /// Admits a node that is not a member, until `expect_no_more`.
    pub(crate) fn expect(&self, node: NodeId, address: SocketAddr) {
        let mut applicants = self.applicants.borrow_mut();
        applicants.retain(|known| *known != (node, address));
        if applicants.len() >= NODES_MAX {
            applicants.remove(0);
        }
        applicants.push((node, address));
        self.joining.borrow_mut().push(node);
    }

    pub(crate) fn expect_no_more(&self, node: NodeId) {
        let mut joining = self.joining.borrow_mut();
        if let Some(at) = joining.iter().position(|other| *other == node) {
            joining.swap_remove(at);
        }
    }

    /// Returns the incarnations that answered where the cluster knows another one.
    pub(crate) fn returning(&self) -> &RefCell<BTreeMap<NodeId, Returned>> {
        &self.returning
    }

    /// Notes the voters of a shard's group. An empty set means that the group exists, and its voters are unknown.
    pub(crate) fn has_voters(&self, group: GroupId, voters: BTreeSet<NodeId>) {
        self.voters.borrow_mut().insert(group, voters);
        self.knocked.notify();
    }

    /// Returns whether the groups of this number of shards have voters.
    pub(crate) fn has_founded(&self, shards: usize) -> bool {
        self.voters.borrow().len() >= shards
    }

    /// Waits until the groups of this number of shards have voters.
    pub(crate) async fn founded(&self, shards: usize) {
        self.knocked.until(|| self.has_founded(shards).then_some(())).await;
    }

    /// Returns whether the group of a shard may count the node's vote. This node does not know the voters of a group
    /// whose log it lost.
    pub(crate) fn may_vote(&self, node: NodeId, shards: usize) -> bool {
        let voters = self.voters.borrow();
        voters.len() < shards || voters.values().any(|voters| voters.is_empty() || voters.contains(&node))
    }

    /// Waits until a node that the configuration does not name has called, before this node knew a cluster.
    pub(crate) async fn called(&self) {
        self.knocked.until(|| self.called.get().then_some(())).await;
    }

    /// Waits until a peer was refused since the last call.
    pub(crate) async fn turned_away(&self) {
        self.knocked.until(|| self.turned_away.replace(false).then_some(())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::ClusterId;
    use crate::net::transport::Role;

    fn peer(node: u64, dialled: bool) -> PeerIdentity {
        PeerIdentity {
            cluster: Some(ClusterId([1; 16])),
            node: Some(NodeId(node)),
            incarnation: Incarnation([7; 16]),
            role: Role::Node,
            dialled,
            version: 2,
        }
    }

    fn placement() -> Arc<Placement> {
        let nodes = BTreeMap::new();
        let leaving = BTreeMap::from([(NodeId(1), Incarnation([7; 16]))]);
        Arc::new(Placement {
            nodes,
            leaving,
            shards: 1,
            founder: None,
            level: Level::FIRST,
            fences: Default::default(),
            replicas: Arc::default(),
            departing: BTreeMap::new(),
            generations: Arc::default(),
        })
    }

    /// The node that had lost a number to another one was taken for that member with a new disk, and fenced it.
    #[test]
    fn a_node_that_asks_for_a_taken_number_is_not_the_member_that_returns() {
        let admission = PeerAdmission::new(BTreeSet::new());
        admission.place(placement());
        let loser = PeerIdentity { incarnation: Incarnation([8; 16]), ..peer(1, true) };
        let asked_at = ([10, 0, 0, 9], 7400).into();
        admission.expect(NodeId(1), asked_at);
        admission.expect_no_more(NodeId(1));
        admission.found_other_life(&loser, asked_at);
        assert!(admission.returning().borrow().is_empty());
        admission.found_other_life(&loser, ([10, 0, 0, 1], 7400).into());
        assert_eq!(admission.returning().borrow().len(), 1);
        assert_eq!(admission.admit(&peer(1, false)), Ok(()));
        assert!(admission.returning().borrow().is_empty(), "the member's own root has answered since");
    }

    #[test]
    fn before_there_is_a_cluster_every_proven_node_is_admitted_and_then_members_and_expected_nodes() {
        let admission = PeerAdmission::new(BTreeSet::from([NodeId(1)]));
        assert_eq!(admission.admit(&peer(1, false)), Ok(()));
        assert!(!admission.called.get(), "the configuration names it");
        assert_eq!(admission.admit(&peer(4, true)), Ok(()));
        assert!(!admission.called.get(), "this node dialled it");
        assert_eq!(admission.admit(&peer(4, false)), Ok(()));
        assert!(admission.called.get(), "there is a cluster that the configuration does not know");
        admission.place(placement());
        assert_eq!(admission.admit(&peer(1, false)), Ok(()));
        assert_eq!(admission.admit(&peer(4, true)), Err(RefusedCode::UnknownNode));
        assert!(!admission.turned_away.get(), "a node that this one dials is not turned away");
        admission.expect(NodeId(4), ([10, 0, 0, 4], 7400).into());
        assert_eq!(admission.admit(&peer(4, true)), Ok(()));
        admission.expect_no_more(NodeId(4));
        let old = PeerIdentity { version: 1, ..peer(1, false) };
        assert_eq!(admission.admit(&old), Ok(()), "the cluster has level 1");
        admission.place(Arc::new(Placement { level: Level(2), ..Placement::clone(&placement()) }));
        assert_eq!(admission.admit(&old), Err(RefusedCode::Version));
        assert_eq!(admission.admit(&peer(1, false)), Ok(()));
        assert_eq!(admission.admit(&peer(4, false)), Err(RefusedCode::UnknownNode));
        assert!(admission.turned_away.get());
    }
}
