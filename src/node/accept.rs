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

impl CoreNode {
    /// Accepts streams until the transport is shut down.
    pub(super) async fn accept_forever(self: Rc<Self>) {
        let mut incoming = self.transport.incoming();
        while let Some(next) = incoming.receive().await {
            Rc::clone(&self).accept(next);
        }
    }

    /// Passes a peer's stream to the group or shard that it is for.
    fn accept(self: Rc<Self>, incoming: Incoming) {
        let shard = incoming.group.shard().and_then(|id| self.shards.get(&id));
        if shard.as_ref().is_some_and(|shard| !shard.replica.transport.takes(&incoming)) {
            tracing::debug!(group = %incoming.group, "a peer called a shard whose generation may be another one");
            return;
        }
        let Incoming { peer, group, purpose, stream, .. } = incoming;
        let core = Core::current();
        let Some(node) = peer.node else {
            if (group, purpose) == (GroupId::CLUSTER, Purpose::Manifest) {
                drop(core.spawn(Priority::Urgent, answer_generation(self, stream)));
            }
            return;
        };
        if group == GroupId::CLUSTER {
            let group = self.control.as_ref().map(|control| control.group.clone());
            match (group, purpose) {
                (Some(group), Purpose::Raft) => {
                    drop(core.spawn(Priority::Urgent, async move { group.serve(stream).await }));
                }
                (Some(group), Purpose::Manifest) => {
                    let serving = cluster_rpc::serve(group, self.hand_over(), stream);
                    drop(core.spawn(Priority::Urgent, serving));
                }
                (Some(_), Purpose::Soft | Purpose::Transfer | Purpose::CatchUp | Purpose::Tail)
                | (None, _) => {}
            }
            return;
        }
        let Some(shard) = shard else {
            if group.shard().is_some_and(|id| id.0 < self.parts.config.shards) {
                tracing::debug!(peer = %node, %group, "a peer called a shard that is not open here");
                return;
            }
            tracing::warn!(peer = %node, %group, "a peer called a group that this core does not run");
            return;
        };
        let (id, urgent) = (shard.id(), Priority::Urgent);
        match purpose {
            Purpose::Raft => {
                self.shards.serve(id, urgent, async move { shard.group().serve(stream).await });
            }
            Purpose::Manifest => self.shards.serve(id, urgent, Rc::clone(&shard.proposals).serve(stream)),
            Purpose::Soft => self.shards.serve(id, urgent, shard.receive_announcements(node, stream)),
            Purpose::Tail => self.shards.serve(id, urgent, Rc::clone(&shard.tails).receive(node, stream)),
            Purpose::Transfer => self.serve(&shard, stream, Work::Live),
            Purpose::CatchUp => self.serve(&shard, stream, Work::CatchUp),
        }
    }

    fn hand_over(&self) -> HandOver {
        let (config, cores) = (Arc::clone(&self.parts.config), self.parts.cores.clone());
        Box::new(move |group, to| {
            let core = &cores[usize::from(config.core_of(group))];
            ask_core(core, async move |node| transfer_leader(node, group, to).await)
        })
    }

    fn serve(&self, shard: &Shard, stream: Stream, work: Work) {
        let pace = self.parts.limits.pacer(shard.id(), Direction::Serve).of(work);
        let (holdings, serve_limiter) =
            (Holdings::Store(Rc::clone(shard.store())), Rc::clone(&self.serve_limiter));
        let serving = serve(stream, holdings, None, serve_limiter, pace, Rc::clone(shard.stats()));
        self.shards.serve(shard.id(), Priority::Bulk, serving);
    }
}
