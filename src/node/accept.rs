//! Accepts the streams of peers, and passes each one to the group or shard that it is for.

use std::rc::Rc;
use std::sync::Arc;

use super::control::cluster_rpc;
use super::generation::answer as answer_generation;
use super::leader::transfer_leader;
use crate::base::config::{Direction, Work};
use crate::base::ids::GroupId;
use crate::base::wire::Purpose;
use crate::net::transfer::{Holdings, serve};
use crate::net::transport::{Incoming, Stream};
use crate::node::control::cluster_rpc::HandOver;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::{ask_core, read_core};
use crate::shard::Pass;
use crate::shard::Shard;
use crate::uring::{Core, Priority};

/// Accepts streams until the transport is shut down.
pub(super) async fn accept_forever(node: Rc<CoreNode>) {
    let mut incoming = node.transport.incoming();
    while let Some(next) = incoming.receive().await {
        accept(Rc::clone(&node), next);
    }
}

/// Passes a peer's stream to the group or shard that it is for.
fn accept(node: Rc<CoreNode>, incoming: Incoming) {
    // The transport lets only puts reach another core than that of their group.
    if node.parts.config.core_of(incoming.group) != node.parts.index {
        drop(Core::current().spawn(Priority::Bulk, receive_beside(node, incoming)));
        return;
    }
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
    let id = shard.id();
    let urgent = Priority::Urgent;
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

/// Serves the stream of a put for a shard of another core, if that shard would take it.
async fn receive_beside(node: Rc<CoreNode>, incoming: Incoming) {
    let Incoming { peer, group, generation, stream, .. } = incoming;
    let Some((peer, id)) = peer.node.zip(group.shard()) else { return };
    let asked = read_core(node.parts.core_of(group), move |owner| {
        let shard = owner.shards.get(&id)?;
        let transport = &shard.replica.transport;
        if transport.is_silent() || transport.generation() != generation {
            return None;
        }
        let (pass, serving) = Pass::of(&shard.streams);
        owner.shards.serve(id, Priority::Urgent, serving);
        Some(pass)
    });
    match asked.await {
        Ok(Some(pass)) => pass.receive(&node.shards.stream_helper, &node.transport, peer, stream).await,
        Ok(None) | Err(_) => {
            tracing::debug!(%peer, %group, "a peer sent a put that its shard does not take now")
        }
    }
}

fn hand_over(node: &CoreNode) -> HandOver {
    let config = Arc::clone(&node.parts.config);
    let cores = node.parts.cores.clone();
    Box::new(move |group, to| {
        let core = &cores[usize::from(config.core_of(group))];
        ask_core(core, async move |node| transfer_leader(node, group, to).await)
    })
}

fn serve_transfer(node: &CoreNode, shard: &Shard, stream: Stream, work: Work) {
    let pace = node.parts.limits.pacer(shard.id(), Direction::Serve).of(work);
    let holdings = Holdings::Store(Rc::clone(shard.store()));
    let serve_limiter = Rc::clone(&node.serve_limiter);
    let serving = serve(stream, holdings, None, serve_limiter, pace, Rc::clone(shard.stats()));
    node.shards.serve(shard.id(), Priority::Bulk, serving);
}
