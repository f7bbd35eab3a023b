//! Signs of life of the other members: those that nodes exchange for sleeping groups, and the answers to a leader's
//! heartbeats, which consensus has in any case.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use openraft_rt::WatchReceiver;

use crate::base::ids::{Nanos, NodeId};
use crate::raft::call::Call;
use crate::raft::machine::Machine;
use crate::raft::network::ChannelUse;
use crate::raft::signs::{NodeSigns, Session};
use crate::raft::types::RaftId;
use crate::uring::{Core, Priority, sleep};

use super::handle::Group;
use super::watch::GroupRole;

impl<M: Machine> Group<M> {
    /// Exchanges signs with the nodes that sleeping groups need, until this group stops. All nodes have to be members
    /// of this group.
    pub async fn exchange_signs(self, signs: Arc<NodeSigns>) {
        self.server().0.signs.replace(Some(Arc::clone(&signs)));
        let asked: Rc<RefCell<BTreeSet<NodeId>>> = Rc::default();
        while self.watermarks().role != GroupRole::Stopped {
            sleep(signs.interval()).await;
            let nodes = signs.watched();
            if nodes.is_empty() {
                continue;
            }
            let Some(own) = signs.own(Core::current().now()) else { continue };
            let members = self.agreed_members();
            for node in nodes {
                let Some(member) = members.get(&node).cloned() else { continue };
                if !asked.borrow_mut().insert(node) {
                    continue;
                }
                let signs = Arc::clone(&signs);
                let asked = Rc::clone(&asked);
                let pool = self.rpc_pool().clone();
                drop(Core::current().spawn(Priority::Urgent, async move {
                    let to = RaftId::of(node.0);
                    let sign = own.to_vec();
                    let answer =
                        pool.call(to, &member, ChannelUse::Signs, Call::Sign, sign, signs.silence()).await;
                    if let Some(session) = answer.ok().and_then(|answer| Session::try_from(answer).ok()) {
                        signs.heard(node, session, Core::current().now());
                    }
                    asked.borrow_mut().remove(&node);
                }));
            }
        }
    }

    /// Returns the time at which each other member last answered this leader, by the clock of this core. A member
    /// without a time has not answered since the election. Returns `None` if this node does not lead.
    #[must_use]
    pub fn answered(&self) -> Option<BTreeMap<NodeId, Option<Nanos>>> {
        if self.watermarks().role != GroupRole::Leader {
            return None;
        }
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let answered = metrics.heartbeat.as_ref()?.iter();
        let others = answered.filter(|(id, _)| NodeId::from(**id) != self.node());
        Some(others.map(|(id, at)| ((*id).into(), at.as_ref().map(|at| at.0))).collect())
    }
}
