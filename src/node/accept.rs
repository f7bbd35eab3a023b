//! Accepts the streams of peers, and passes each one to the group or shard that it is for.

use std::rc::Rc;
use std::sync::Arc;

use super::control::cluster_rpc;
use super::generation::answer as answer_generation;
use super::leader::transfer_leader;
use crate::config::{Direction, Work};
use crate::ids::GroupId;
use crate::node::control::cluster_rpc::HandOver;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::ask_core;
use crate::shard::Shard;
use crate::transfer::{Holdings, serve};
use crate::transport::{Incoming, Stream};
use crate::uring::{Core, Priority};
use crate::wire::Purpose;

/// Accepts streams until the transport is shut down.
pub(super) async fn accept_forever(node: Rc<CoreNode>) {
    let mut incoming = node.transport.incoming();
    while let Some(next) = incoming.receive().await {
        accept(Rc::clone(&node), next);
    }
}

/// Passes a peer's stream to the group or shard that it is for.
fn accept(node: Rc<CoreNode>, incoming: Incoming) {
    let shard = incoming.group.shard().and_then(|id| node.shards.get(&id));
    if shard.as_ref().is_some_and(|shard| !shard.replica.transport.takes(&incoming)) {
        tracing::debug!(group = %incoming.group, "a peer called a shard whose generation may be another one");
        return;
    }
    let Incoming { peer, group, purpose, stream, .. } = incoming;
    let core = Core::current();
    let Some(peer) = peer.node else {
        if (group, purpose) == (GroupId::CLUSTER, Purpose::Manifest) {
            drop(core.spawn(Priority::Urgent, answer_generation(node, stream)));
        }
        return;
    };
    if group == GroupId::CLUSTER {
        let group = node.control.as_ref().map(|control| control.group.clone());
        match (group, purpose) {
            (Some(group), Purpose::Raft) => {
                drop(core.spawn(Priority::Urgent, async move { group.serve(stream).await }));
            }
            (Some(group), Purpose::Manifest) => {
                let serving = cluster_rpc::serve(group, hand_over(&node), stream);
                drop(core.spawn(Priority::Urgent, serving));
            }
            (
                Some(_),
                Purpose::Soft | Purpose::Transfer | Purpose::CatchUp | Purpose::Tail | Purpose::Put,
            )
            | (None, _) => {}
        }
        return;
    }
    let Some(shard) = shard else {
        if group.shard().is_some_and(|id| id.0 < node.parts.config.shards) {
            tracing::debug!(%peer, %group, "a peer called a shard that is not open here");
            return;
        }
        tracing::warn!(%peer, %group, "a peer called a group that this core does not run");
        return;
    };
    let (id, urgent) = (shard.id(), Priority::Urgent);
    match purpose {
        Purpose::Raft => {
            node.shards.serve(id, urgent, async move { shard.group().serve(stream).await });
        }
        Purpose::Manifest => node.shards.serve(id, urgent, Rc::clone(&shard.proposals).serve(stream)),
        Purpose::Soft => node.shards.serve(id, urgent, shard.receive_announcements(peer, stream)),
        Purpose::Tail => node.shards.serve(id, urgent, Rc::clone(&shard.tails).receive(peer, stream)),
        Purpose::Put => {
            node.shards.serve(id, Priority::Bulk, Rc::clone(&shard.streams).receive(peer, stream))
        }
        Purpose::Transfer => serve_transfer(&node, &shard, stream, Work::Live),
        Purpose::CatchUp => serve_transfer(&node, &shard, stream, Work::CatchUp),
    }
}

fn hand_over(node: &CoreNode) -> HandOver {
    let (config, cores) = (Arc::clone(&node.parts.config), node.parts.cores.clone());
    Box::new(move |group, to| {
        let core = &cores[usize::from(config.core_of(group))];
        ask_core(core, async move |node| transfer_leader(node, group, to).await)
    })
}

fn serve_transfer(node: &CoreNode, shard: &Shard, stream: Stream, work: Work) {
    let pace = node.parts.limits.pacer(shard.id(), Direction::Serve).of(work);
    let (holdings, serve_limiter) =
        (Holdings::Store(Rc::clone(shard.store())), Rc::clone(&node.serve_limiter));
    let serving = serve(stream, holdings, None, serve_limiter, pace, Rc::clone(shard.stats()));
    node.shards.serve(shard.id(), Priority::Bulk, serving);
}
