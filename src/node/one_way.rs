//! Reactions of a core to a network that carries only some of the connections (D38). The transport reaches a node that
//! cannot be dialled by call-backs. If two voters have no connection at all, a third one takes the lead.

use std::rc::Rc;

use crate::base::problems::{Problem, ProblemKind};
use crate::node::control::cluster_rpc::hand_over;
use crate::node::state::core_node::CoreNode;
use crate::raft::{Group, Machine};
use crate::uring::{Core, Priority};

/// Returns a problem for each member that this core cannot dial, and that calls back.
pub(super) fn undialled(node: &CoreNode) -> impl Iterator<Item = Problem> {
    let own = node.parts.config.node;
    let mut undialled = node.transport.undialled();
    // A call-back from the time before the member has moved says nothing about its new address.
    undialled.retain(|member, failed| node.addresses.borrow().get(member).is_none_or(|now| now == failed));
    undialled.into_iter().map(move |(member, address)| {
        let what = format!(
            "node {own} cannot dial node {member} at {address}; all traffic uses connections that node {member} opens"
        );
        let remedy = "let connections to that address pass: check firewalls, proxies and `listen` of that node";
        Problem::new(ProblemKind::MemberNotDialable, what, remedy).of_node(member)
    })
}

/// Asks for the lead of a group whose leader has no connection with another voter, if this node reaches all of them.
pub(super) fn bridge<M: Machine>(node: &Rc<CoreNode>, group: &Group<M>) {
    if !group.has_unled_voter() {
        return;
    }
    let node = Rc::clone(node);
    let group = group.clone();
    drop(Core::current().spawn(Priority::Urgent, async move {
        let Some(leader) = group.leader_to_relieve().await else { return };
        let outcome = hand_over(&node.transport, &node.addresses, leader, group.id(), group.node()).await;
        if outcome.is_ok() {
            group.note_bridging();
        }
        tracing::warn!(group = %group.id(), %leader, ?outcome, "asked for the lead: a voter does not hear the leader");
    }));
}
