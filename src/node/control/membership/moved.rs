//! Members that answer at another address than the cluster has agreed on: a node has moved to another network, or its
//! host or container got another address.
//!
//! - A node whose configuration names another address for itself than the agreed one tells it to every member.
//! - A node that cannot reach a member tries the address that the member told, and that of its own configuration. The
//!   handshake proves the member's id and incarnation, so a wrong address does no harm.
//! - The leader commits the address at which it has reached a member. A follower proposes the address that a member has
//!   told it: the leader itself may have moved, and members that have moved may not know each other's addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;

use crate::base::ids::{Incarnation, Nanos, NodeId};
use crate::base::limits::PROPOSE_TIMEOUT;
use crate::net::transport::Peer;
use crate::node::control::cluster_rpc::propose;
use crate::node::state::control::Control;
use crate::node::state::placement::{Moved, members_of};
use crate::node::state::request::Request;
use crate::raft::{GroupRole, Member};
use crate::state::cluster::{Command, NodeRecord};
use crate::uring::{Core, deadline, sleep};

/// Interval between two looks at the members' addresses.
const LOOK_INTERVAL: Nanos = Nanos::from_secs(1);
/// Time after a call-back for which a node tells its address.
const TELLS_FOR: Nanos = Nanos::from_secs(60);
/// Time-out of one dial.
const DIAL_TIMEOUT: Nanos = Nanos::from_millis(700);

/// Follows members that move, until the cluster group stops.
pub(crate) async fn follow_moves(control: &Control) {
    let told = Rc::clone(&control.told);
    control.group.serve_address(Rc::new(move |member, address| {
        told.borrow_mut().insert(member, address);
    }));
    loop {
        sleep(LOOK_INTERVAL).await;
        let role = control.group.watermarks().role;
        if role == GroupRole::Stopped {
            return;
        }
        tell_own(control).await;
        for record in suspects(control, role) {
            if let Some(moved) = find(control, &record).await {
                if control.addresses.borrow().get(&moved.node) != Some(&moved.found) {
                    tracing::warn!(node = %moved.node, from = %moved.agreed, to = %moved.found, "a member has moved");
                }
                for core in &control.parts.cores {
                    let _told_again_later = core.try_send(Request::call(move |node| node.has_moved(moved)));
                }
                commit(control, record, moved.found).await;
            }
        }
    }
}

/// Tells every member this node's address, if the agreed one differs from the configured one. A follower whose leader
/// calls it is reached at the agreed address, unless it had to call back. Many hosts resolve their own name to a
/// loopback address, which says nothing to the others.
async fn tell_own(control: &Control) {
    let own = control.parts.config.node;
    let Some(address) = control.own_address.get() else { return };
    let asked = control.transport.asked_to_call_back();
    let is_dialled = asked.is_none_or(|at| Core::current().now().since(at) > TELLS_FOR);
    if is_dialled && control.group.live_leader().is_some_and(|leader| leader != own) {
        return;
    }
    let members = members(control);
    let agreed = members.get(&own).and_then(|agreed| agreed.address.parse::<SocketAddr>().ok());
    let is_news =
        |agreed: SocketAddr| agreed != address && (agreed.ip().is_loopback() || !address.ip().is_loopback());
    if !agreed.is_some_and(is_news) {
        return;
    }
    for (id, member) in members.into_iter().filter(|(id, _)| *id != own) {
        if let Err(error) = control.group.tell_address(id, &member, address, DIAL_TIMEOUT).await {
            tracing::debug!(%error, node = %id, "the member has not heard of this node's new address");
        }
    }
}

/// Returns the addresses that the members have agreed on. A follower that was killed may have the cluster's state in
/// its log without knowing that it is committed. The members of the group's log do as well then.
fn members(control: &Control) -> BTreeMap<NodeId, Member> {
    let agreed = members_of(&control.group.machine().borrow());
    match agreed.is_empty() {
        true => control.group.members().into_iter().map(|member| (member.node, member.member)).collect(),
        false => agreed,
    }
}

/// Returns the members that may have moved. A leader looks for every member that it has no connection to, and a node
/// without a leader for all of them. A follower looks for those that have told another address: they may not know the
/// leader's.
///
/// A connection counts only if it leads to the address that is in use. One to the configured address may have been
/// opened before the node heard of the agreed one.
fn suspects(control: &Control, role: GroupRole) -> Vec<NodeRecord> {
    let own = control.parts.config.node;
    let leader = control.group.live_leader();
    let in_use = control.addresses.borrow();
    let connected: BTreeSet<NodeId> = control
        .transport
        .connections()
        .into_iter()
        .filter(|info| info.peer.dialled && !info.is_called_back)
        .filter_map(|info| Some((info.peer.node?, info.address)))
        .filter(|(node, address)| in_use.get(node) == Some(address))
        .map(|(node, _)| node)
        .collect();
    let machine = control.group.machine();
    let state = machine.borrow();
    let others = state.nodes().map(|node| &node.record).filter(|record| record.id != own);
    // The address at which a member was found is used at once, and proposed until it is the agreed one.
    let is_proposed = |record: &NodeRecord| {
        in_use.get(&record.id).is_some_and(|address| Some(*address) != record.address.parse().ok())
    };
    let is_suspect = |record: &&NodeRecord| match leader {
        Some(_) if is_proposed(record) => true,
        None => !connected.contains(&record.id),
        Some(_) if role == GroupRole::Leader => !connected.contains(&record.id),
        Some(_) => control.told.borrow().contains_key(&record.id),
    };
    others.filter(is_suspect).cloned().collect()
}

/// Looks for a member at the agreed address, at the one that it has told, at the one in use, and at the configured one.
/// Returns `None` if the agreed one is right, or the member answers nowhere.
async fn find(control: &Control, record: &NodeRecord) -> Option<Moved> {
    let agreed: SocketAddr = record.address.parse().ok()?;
    let told = control.told.borrow().get(&record.id).copied();
    let in_use = control.addresses.borrow().get(&record.id).copied();
    let configured = control.parts.config.members.get(&record.id).copied();
    let mut tried = BTreeSet::new();
    for address in [Some(agreed), told, in_use, configured].into_iter().flatten() {
        if !tried.insert(address) {
            continue;
        }
        if incarnation_at(control, record.id, address).await == Some(record.incarnation) {
            control.told.borrow_mut().remove(&record.id);
            return (address != agreed).then_some(Moved { node: record.id, agreed, found: address });
        }
    }
    None
}

/// Returns the incarnation of a member if it answers at the address. Tries once: there are more addresses to try.
async fn incarnation_at(control: &Control, member: NodeId, address: SocketAddr) -> Option<Incarnation> {
    let peer = Peer { node: Some(member), address };
    let found = deadline(Core::current().now().plus(DIAL_TIMEOUT), control.transport.identify(peer)).await;
    Some(found.ok()?.ok()?.incarnation)
}

/// Commits the address at which a member was found. The next look repeats this if it fails.
async fn commit(control: &Control, record: NodeRecord, found: SocketAddr) {
    let seen = control.group.machine().borrow().nodes_changed();
    let record = NodeRecord { address: found.to_string(), ..record };
    let until = Core::current().now().plus(PROPOSE_TIMEOUT);
    let id = record.id;
    match propose(control, &Command::SetNode { record, seen }, until).await {
        Ok(outcome) => {
            tracing::info!(node = %id, address = %found, ?outcome, "proposed the new address of a member")
        }
        Err(error) => tracing::debug!(node = %id, ?error, "the member's new address is not committed yet"),
    }
}
