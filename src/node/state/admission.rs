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
use crate::uring::Notify;

/// End of each message about a node whose build is too old.
pub(crate) const OLDER_VERSION: &str = concat!(
    "runs an older version than the cluster allows; install version ",
    env!("CARGO_PKG_VERSION"),
    " there"
);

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
    /// Returning node that is being asked for its build.
    questioned: Cell<Option<(NodeId, Incarnation)>>,
    /// Oldest protocol version of a member. It never falls.
    protocol_min: Cell<u8>,
    /// Members that were refused for the age of their build, and have not been admitted since.
    older: RefCell<BTreeSet<NodeId>>,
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
            questioned: Cell::default(),
            protocol_min: Cell::default(),
            older: RefCell::default(),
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
        if self.is_older(peer) {
            self.note_older(node);
            return Err(RefusedCode::Version);
        }
        if peer.dialled && self.questioned.get() == Some((node, peer.incarnation)) {
            return Ok(());
        }
        let admitted = self.knows(node, peer.incarnation);
        if !peer.dialled && self.placement.borrow().is_none() && !self.first.contains(&node) {
            self.called.set(true);
            self.knocked.notify();
        }
        if admitted.is_ok() {
            self.returning.borrow_mut().remove(&node);
            self.older.borrow_mut().remove(&node);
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
    fn knows(&self, node: NodeId, life: Incarnation) -> Result<(), RefusedCode> {
        let known = match &*self.placement.borrow() {
            Some(placement) => placement.admits(node, life),
            None => Ok(()),
        };
        if known == Err(RefusedCode::UnknownNode) && self.joining.borrow().contains(&node) {
            return Ok(());
        }
        known
    }

    /// Returns whether the connection of a peer may stay.
    pub(crate) fn keeps(&self, peer: &PeerIdentity) -> bool {
        peer.node.is_none_or(|node| !self.is_older(peer) && self.knows(node, peer.incarnation).is_ok())
    }

    /// Returns whether a peer's build could not read the logs and snapshots of this node.
    fn is_older(&self, peer: &PeerIdentity) -> bool {
        peer.version < self.protocol_min.get().into()
    }

    pub(crate) fn demand_protocol(&self, version: u8) {
        self.protocol_min.set(self.protocol_min.get().max(version));
    }

    pub(crate) fn note_older(&self, node: NodeId) {
        let mut older = self.older.borrow_mut();
        if older.len() < NODES_MAX && older.insert(node) {
            tracing::warn!("node {node} {OLDER_VERSION}");
        }
    }

    /// Returns the nodes that were refused for the age of their build.
    pub(crate) fn older(&self) -> BTreeSet<NodeId> {
        self.older.borrow().clone()
    }

    /// Lets this core dial a returning node that the cluster does not know yet, or with `None` no longer.
    pub(crate) fn question(&self, returning: Option<(NodeId, Incarnation)>) {
        self.questioned.set(returning);
    }

    pub(crate) fn placement(&self) -> Option<Arc<Placement>> {
        self.placement.borrow().clone()
    }

    pub(crate) fn place(&self, placement: Arc<Placement>) {
        self.never_placed.borrow_mut().retain(|node| !placement.admits_some(*node));
        self.demand_protocol(placement.protocol_min);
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
            is_lifted: true,
            has_new_formats: true,
            protocol_min: 2,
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

    /// An older build on an empty disk was taken for the member that returns, and got a vote.
    #[test]
    fn an_older_build_is_refused_by_its_version_whatever_its_root_and_whatever_state_is_replayed() {
        let admission = PeerAdmission::new(BTreeSet::new());
        admission.place(placement());
        assert!(admission.keeps(&peer(1, true)));
        admission.place(Arc::new(Placement { protocol_min: 3, ..Placement::clone(&placement()) }));
        admission.place(placement());
        assert!(!admission.keeps(&peer(1, true)));
        let emptied = PeerIdentity { incarnation: Incarnation([8; 16]), ..peer(1, true) };
        assert_eq!(admission.admit(&emptied), Err(RefusedCode::Version));
        assert_eq!(admission.older(), BTreeSet::from([NodeId(1)]));
        assert_eq!(admission.admit(&PeerIdentity { version: 3, ..peer(1, true) }), Ok(()));
        assert!(admission.older().is_empty());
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
        assert_eq!(admission.admit(&peer(4, false)), Err(RefusedCode::UnknownNode));
        assert!(admission.turned_away.get());
    }
}
