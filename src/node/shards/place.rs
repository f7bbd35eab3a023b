//! Applies the placement that the cluster has agreed on to a core.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use crate::base::ids::{Nanos, NodeId};
use crate::base::problems::{Problem, ProblemKind};
use crate::node::control::membership::reconcile::confirmed;
use crate::node::root::shard_generation::{self, PLACED};
use crate::node::state::control::Control;
use crate::node::state::core_node::CoreNode;
use crate::node::state::placement::Placement;
use crate::node::state::request::Request;
use crate::raft::Member;
use crate::shard::Shard;
use crate::uring::{Core, Priority, sleep, timeout};

/// Pause between two attempts to have the placement confirmed.
const RETRY: Nanos = Nanos::from_millis(25);

/// Longest interval between two comparisons of the root's marker with the placement.
const LOOK_INTERVAL: Nanos = Nanos::from_secs(5);

/// Applies a new placement: updates addresses, closes connections of peers that are no longer admitted, and founds
/// the shards' groups if this node is the founder.
pub(crate) fn place(node: &CoreNode, placement: &Arc<Placement>) {
    {
        let mut addresses = node.addresses.borrow_mut();
        addresses.retain(|id, _| placement.admits_some(*id));
        addresses.extend(placement.nodes.iter().map(|(id, placed)| (*id, placed.address)));
        let mut moved = node.moved.borrow_mut();
        moved.retain(|id, moved| addresses.get(id) == Some(&moved.agreed));
        addresses.extend(moved.iter().map(|(id, moved)| (*id, moved.found)));
    }
    node.admission.place(Arc::clone(placement));
    node.placed.notify();
    node.shards.values().for_each(|shard| {
        node.shards.guard.admit(&shard, Some(&placement.generations));
        obey(&shard, placement);
    });
    tell_refill(node);
    node.transport.disconnect_unless(|info| node.admission.keeps(&info.peer));
    if placement.is_lifted {
        node.transport.use_call_backs();
        // A call-back that stands in for a former address would keep dialling that address.
        let addresses = node.addresses.borrow().clone();
        let address_of = |id: Option<NodeId>| addresses.get(&id?).copied();
        node.transport.disconnect_unless(|info| {
            !info.is_called_back || address_of(info.peer.node) == Some(info.address)
        });
    }
    node.shards.values().for_each(|shard| found_group(node, placement, shard));
}

/// Founds a shard's group if this node is the founder.
pub(crate) fn found_group(node: &CoreNode, placement: &Placement, shard: Shard) {
    if placement.founder != Some((node.parts.config.node, node.identity.incarnation)) {
        return;
    }
    let members = placement.nodes.iter().map(|(id, placed)| (*id, placed.member()));
    let members: BTreeMap<NodeId, Member> = members.collect();
    let founding = async move {
        if let Err(error) = shard.group().bootstrap(members).await {
            tracing::debug!(%error, shard = %shard.id(), "the shard's group was founded before");
        }
    };
    drop(Core::current().spawn(Priority::Urgent, founding));
}

/// Gives a shard the rules of a placement. Every holder needs them before it is elected, because a leader takes
/// proposals at once.
pub(crate) fn obey(shard: &Shard, placement: &Placement) {
    shard.proposals.demand_fence(placement.fence_of(shard.id()));
    shard.proposals.takes_members_only(!placement.replicas.is_empty());
    if placement.has_new_formats {
        shard.use_new_formats();
    }
    if placement.is_lifted {
        shard.open_gate();
    }
}

/// Warns if this process has created the root of a node that the cluster knew with another one.
pub(crate) fn tell_refill(node: &CoreNode) {
    let own = node.parts.config.node;
    let has_returned = |control: &Control| control.group.machine().borrow().has_returned(own);
    if node.is_root_new.get() && node.control.as_deref().is_some_and(has_returned) {
        node.is_root_new.set(false);
        node.is_emptied.set(true);
        tracing::warn!("{}", emptied(node));
        for core in &node.parts.cores {
            let report =
                Request::call(|node| node.shards.values().for_each(|shard| shard.events.report_empty_root()));
            let _too_busy_to_tell = core.try_send(report);
        }
    }
}

pub(crate) fn emptied(node: &CoreNode) -> String {
    format!(
        "the data root {} was empty although the cluster knew this node; the node fetches every segment again. Set \
         `root_must_exist` in the configuration to refuse a root that is not mounted",
        node.parts.config.root.display()
    )
}

/// Has the placement confirmed once. On core 0, it then keeps the marker by which the next start knows that it must.
pub(crate) async fn confirm_placement(node: Rc<CoreNode>) {
    let guard = &node.shards.guard;
    let reporter = node.parts.problems.reporter();
    if guard.confirmed.borrow().is_none() {
        let message = "the shards take no changes until the cluster's leader has confirmed the placement, because a \
                       shard may have been recovered without this node";
        let problem =
            Problem::new(ProblemKind::PlacementUnconfirmed, message, "start the cluster's other nodes");
        reporter.set((node.parts.index == 0).then_some(problem));
    }
    while guard.confirmed.borrow().is_none() && !node.is_stopping() {
        match confirmed(&node.parts.cores[0]).await {
            Some(now) => drop(guard.confirmed.replace(Some(now.generations.clone()))),
            None => sleep(RETRY).await,
        }
    }
    reporter.clear();
    let known = node.admission.placement();
    node.shards.values().for_each(|shard| guard.admit(&shard, known.as_ref().map(|now| &now.generations)));
    let mut is_marked = node.root.stat_name(PLACED).await.is_ok();
    while node.parts.index == 0 && !node.is_stopping() {
        let changed = node.placed.notified();
        let is_placed =
            node.admission.placement().filter(|now| now.is_lifted).map(|now| !now.replicas.is_empty());
        if let Some(is_placed) = is_placed.filter(|is_placed| *is_placed != is_marked) {
            let done = match is_placed {
                true => shard_generation::write(&node.root, PLACED, Vec::new()).await,
                false => node.root.remove(PLACED).await.map(drop),
            };
            is_marked = if done.is_ok() { is_placed } else { is_marked };
            reporter.set(done.err().map(|errno| {
                let message = format!("cannot change the file `{PLACED}` in the data root: {errno}");
                Problem::new(ProblemKind::RecordUnwritable, message, "repair the disk; the node tries again")
            }));
        }
        let _either = timeout(LOOK_INTERVAL, changed).await;
    }
}
