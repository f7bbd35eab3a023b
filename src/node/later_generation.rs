//! Asks the members for their generation at a start, before the node opens any log (decision D22).
//!
//! Old nodes that return together after a recovery are a majority of their own, and would acknowledge writes. The node
//! does not listen yet, so no client and no peer waits for it, and nodes that start together refuse each other at once.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use futures_util::future::join_all;

use crate::base::config::NodeConfig;
use crate::base::ids::{ClusterId, GroupId, Incarnation, Nanos, NodeId};
use crate::net::auth::SecretSet;
use crate::net::transport::{Peer, Transport};
use crate::node::offline::generation::query::{
    NoStanding, TAKEN, ask, ask_founding, ask_growing, asking_transport,
};
use crate::node::offline::generation::taken::Taken;
use crate::node::root::generation::{Phase, RootGeneration};
use crate::raft::StoppedGroup;
use crate::state::cluster::{ClusterState, Generation, Lineage, Relation};
use crate::uring::{Core, Dir, Errno, sleep};

/// Time-out of an answer. It covers a handshake between continents, or one lost packet nearby.
pub(super) const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time after a start in which a member without an answer is asked often. That member may be starting too.
const STARTING_TIME: Nanos = Nanos::from_secs(10);
/// Pause between two such questions.
const RETRY: Nanos = Nanos::from_millis(100);

/// Later generation of the cluster, as a member has told it.
pub(super) struct Later {
    pub(super) member: NodeId,
    /// Generation that has followed this node's.
    pub(super) next: Generation,
    pub(super) lineage: Lineage,
    /// Without this list, the node does not join by itself if it has any bytes of a growing file.
    pub(super) taken: Option<Taken>,
}

/// Members that have not told their generation since this node's start.
#[derive(Default)]
pub(super) struct Unanswered {
    members: BTreeSet<(NodeId, SocketAddr)>,
    cluster: ClusterId,
    lineage: Lineage,
    founding: Option<ClusterId>,
    /// End of the frequent questions, once the node runs.
    until: Option<Nanos>,
}

impl Later {
    /// Has the next opening of a root join the generation. `logs` is the id of the root's own generation.
    pub(super) async fn store(
        &self,
        root: &Dir,
        incarnation: Incarnation,
        logs: ClusterId,
    ) -> Result<(), Errno> {
        if let Some(taken) = &self.taken {
            let _reported_by_the_next_start = taken.store(root).await;
        }
        RootGeneration { phase: Phase::Next, incarnation, logs, lineage: self.lineage.clone() }
            .store(root)
            .await
    }
}

impl Unanswered {
    /// Returns all other members, at the addresses in the cluster's log and in the configuration.
    pub(super) async fn all(config: &NodeConfig, root: &Dir, lineage: &Lineage) -> Self {
        // The opening of the group reports a log that cannot be read.
        let state = match root.open_dir(&GroupId::CLUSTER.folder()).await {
            Ok(dir) => StoppedGroup::<ClusterState>::peek(&dir, GroupId::CLUSTER).await.ok(),
            Err(_) => None,
        };
        let state = state.map(StoppedGroup::into_machine).filter(|state| state.cluster().is_some());
        let agreed = state.iter().flat_map(ClusterState::nodes);
        let agreed = agreed.filter_map(|node| Some((node.record.id, node.record.address.parse().ok()?)));
        let configured = config.members.iter().map(|(member, address)| (*member, *address));
        // A removed member may stay in the configuration for good.
        let is_member = |member: NodeId| state.as_ref().is_none_or(|state| state.node(member).is_some());
        let members =
            agreed.chain(configured).filter(|(member, _)| *member != config.node && is_member(*member));
        Self {
            members: members.collect(),
            cluster: config.cluster,
            lineage: lineage.clone(),
            founding: state.as_ref().and_then(ClusterState::founding),
            until: None,
        }
    }

    pub(super) fn into_members(self) -> BTreeSet<(NodeId, SocketAddr)> {
        self.members
    }

    /// Asks the members once, as the start does. Returns the latest generation that follows this node's.
    pub(super) async fn ask_first(&mut self, secrets: SecretSet) -> Option<Later> {
        self.ask(secrets, Core::current().now().plus(ANSWER_TIMEOUT)).await
    }

    /// Lets some time pass on a running node. Soon after the start, asks the members meanwhile that have no connection.
    pub(super) async fn ask_for(&mut self, time: Nanos, running: &Transport) -> Option<Later> {
        let core = Core::current();
        if self.members.is_empty() || core.now() >= *self.until.get_or_insert(core.now().plus(STARTING_TIME))
        {
            sleep(time).await;
            return None;
        }
        let end = core.now().plus(time);
        while core.now() < end {
            sleep(RETRY).await;
            let connected =
                BTreeSet::from_iter(running.connections().into_iter().filter_map(|one| one.peer.node));
            self.members.retain(|(member, _)| !connected.contains(member));
            if let Some(later) = self.ask(running.secrets(), core.now().plus(time)).await {
                return Some(later);
            }
        }
        None
    }

    /// Asks all members at the same time, and keeps those without an answer.
    async fn ask(&mut self, secrets: SecretSet, until: Nanos) -> Option<Later> {
        if self.members.is_empty() {
            return None;
        }
        let transport = asking_transport(secrets);
        let asked = std::mem::take(&mut self.members);
        let answers =
            asked.iter().map(|(member, address)| self.ask_one(&transport, *member, *address, until));
        let answers = join_all(answers).await;
        transport.shut_down();
        let silent = asked.into_iter().zip(&answers).filter(|(_, answer)| answer.is_err());
        self.members = silent.map(|(member, _)| member).collect();
        answers.into_iter().flatten().flatten().max_by_key(|later| later.lineage.number())
    }

    /// Returns the member's generation if it follows this node's. Fails if the member may still tell one.
    async fn ask_one(
        &self,
        transport: &Transport,
        member: NodeId,
        address: SocketAddr,
        until: Nanos,
    ) -> Result<Option<Later>, NoStanding> {
        let peer = Peer { node: Some(member), address };
        let from_now = || Core::current().now().plus(ANSWER_TIMEOUT);
        let standing = match ask(transport, peer, until).await {
            Err(NoStanding::Untold) if Core::current().now() < until => return Ok(None),
            told => told?,
        };
        let next = match self.lineage.compare(&standing.lineage, self.cluster) {
            Relation::Later(next) if standing.cluster == self.cluster => next,
            Relation::Later(_) | Relation::Same | Relation::Earlier | Relation::Parted => return Ok(None),
        };
        match ask_founding(transport, peer, from_now()).await {
            Err(NoStanding::Silent) => return Err(NoStanding::Silent),
            Ok(theirs) if self.founding.is_some_and(|own| own != theirs) => return Ok(None),
            Ok(_) | Err(NoStanding::Untold) => {}
        }
        let taken = ask_growing(transport, peer, TAKEN, from_now()).await;
        Ok(Some(Later { member, next, lineage: standing.lineage, taken }))
    }
}
