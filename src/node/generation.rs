//! Compares this node's generation with that of members that it does not hear.
//!
//! A node that finds a later generation was left behind: what it would still take could never reach the others. It
//! stops serving at once, and joins that generation when it starts again.
//!
//! The node also answers the same questions of other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::later_generation::{ANSWER_TIMEOUT, Later, Unanswered};
use crate::base::ids::{ClusterId, GroupId, LogEnd, LogIndex, Nanos, NodeId, ShardId, Term};
use crate::base::limits::CHUNK_BYTES;
use crate::base::wire::{Body, ProposeReply};
use crate::net::transport::{Peer, Stream, Transport};
use crate::node::offline::generation::query::{
    COPIES, FOUNDING, NoStanding, OURS, PIECE, TAKEN, ask, ask_founding, ask_growing, asking_transport, tell,
};
use crate::node::offline::generation::taken::{Extent, Taken};
use crate::node::offline::growing::StoppedShard;
use crate::node::root::other_founding;
use crate::node::state::control::Control;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::{Request, read_core};
use crate::raft::GroupRole;
use crate::shard::replica::Attempt;
use crate::shard::types::recovery::{LeftBehind, list};
use crate::state::cluster::{Relation, Standing};
use crate::uring::Core;

/// Interval between two looks.
const LOOK_INTERVAL: Nanos = Nanos::from_secs(1);
/// Time without a connection after which a member is asked.
const QUERY_AFTER: Nanos = Nanos::from_secs(2);
/// Time-out of one question.
const QUERY_TIMEOUT: Nanos = Nanos::from_millis(700);

/// Asks members that are not heard, until the cluster group stops or this node is left behind.
pub(crate) async fn watch(node: Rc<CoreNode>, mut unanswered: Unanswered) {
    let Some(control) = &node.control else { return };
    let transport = asking_transport(node.transport.secrets());
    let mut unheard: BTreeMap<NodeId, Nanos> = BTreeMap::new();
    let mut is_noted = other_founding::load(&node.generation.root).await.is_ok_and(|note| note.is_some());
    while control.group.watermarks().role != GroupRole::Stopped && node.generation.left_behind().is_none() {
        let asked = unanswered.ask_for(LOOK_INTERVAL, &node.transport).await;
        if let Some(later) = asked.or_else(|| told_later(&node, control)) {
            leave(&node, &later).await;
            continue;
        }
        let now = Core::current().now();
        let connected: BTreeSet<NodeId> =
            node.transport.connections().into_iter().filter_map(|info| info.peer.node).collect();
        let own = node.parts.config.node;
        let addresses = node.addresses.borrow().clone();
        let is_other = |member: &NodeId| *member != own && !connected.contains(member);
        unheard.retain(|member, _| addresses.contains_key(member) && is_other(member));
        node.generation.others.borrow_mut().retain(|member, _| is_other(member));
        node.generation.foreign.borrow_mut().retain(is_other);
        for (member, address) in addresses.into_iter().filter(|(member, _)| is_other(member)) {
            let since = unheard.entry(member).or_insert(now);
            if now.since(*since) < QUERY_AFTER {
                continue;
            }
            *since = now;
            let until = Core::current().now().plus(QUERY_TIMEOUT);
            let peer = Peer { node: Some(member), address };
            if let Ok(standing) = ask(&transport, peer, until).await {
                judge(&node, member, &transport, peer, standing).await;
            }
        }
        note_other_founding(&node, control, &mut is_noted).await;
    }
    transport.shut_down();
}

/// Returns the later generation that a member has told a node with an empty root. Such a node may know no member that
/// it could ask.
fn told_later(node: &CoreNode, control: &Control) -> Option<Later> {
    let lineage = node.generation.told.take().filter(|_| control.began_empty && is_outside(node))?;
    match node.generation.lineage.compare(&lineage, node.parts.config.cluster) {
        Relation::Later(next) => Some(Later { member: next.node, next, lineage, taken: None }),
        Relation::Same | Relation::Earlier | Relation::Parted => None,
    }
}

/// Keeps a note in the root from the time at which members of another founding leave this node without a majority,
/// until it has a leader again.
async fn note_other_founding(node: &CoreNode, control: &Control, is_noted: &mut bool) {
    let foreign = node.generation.foreign.borrow().clone();
    let is_outnumbered = |voters: &BTreeSet<NodeId>| voters.difference(&foreign).count() <= voters.len() / 2;
    let note = match *is_noted {
        true if control.group.live_leader().is_some() && foreign.is_empty() => None,
        false if !foreign.is_empty() && control.group.voter_sets().iter().any(is_outnumbered) => {
            Some(format!(
                "{} belonged to another founding when this node last ran",
                list(&Vec::from_iter(foreign))
            ))
        }
        true | false => return,
    };
    // The next look repeats a failed write.
    if other_founding::store(&node.generation.root, note.as_deref()).await.is_ok() {
        *is_noted = note.is_some();
    }
}

/// Returns the id of the cluster's founding, if this node knows it.
fn own_founding(node: &CoreNode) -> Option<ClusterId> {
    node.control.as_ref()?.group.machine().borrow().founding()
}

async fn judge(node: &Rc<CoreNode>, member: NodeId, transport: &Transport, peer: Peer, standing: Standing) {
    let generation = &node.generation;
    let cluster = node.parts.config.cluster;
    if standing.cluster != cluster {
        return;
    }
    let theirs = match ask_founding(transport, peer, Core::current().now().plus(QUERY_TIMEOUT)).await {
        Err(NoStanding::Silent) => return,
        told => told.ok(),
    };
    if theirs.zip(own_founding(node)).is_some_and(|(theirs, own)| theirs != own) {
        let told = "that node belongs to another founding: the cluster was founded again with the same id. Stop the \
                    nodes of the founding that is not wanted, and start them with empty roots";
        generation.foreign.borrow_mut().insert(member);
        generation.others.borrow_mut().insert(member, told.to_owned());
        return;
    }
    // A node that has just started may not know its founding yet.
    if theirs.is_none() && has_log(&standing) && generation.foreign.borrow().contains(&member) {
        return;
    }
    generation.foreign.borrow_mut().remove(&member);
    let told = match generation.lineage.compare(&standing.lineage, cluster) {
        // Without a majority nobody can admit a node that has lost its disk, and its own files know no voters.
        Relation::Same if has_log(&standing) && is_outside(node) => format!(
            "that node has data of the cluster, and this node has none. If the others do not admit this node, a \
             majority of the voters may have lost its data: then stop every node, and run `ringway recover --config \
             FILE` on node {member}"
        ),
        Relation::Same => {
            generation.others.borrow_mut().remove(&member);
            return;
        }
        Relation::Later(next) => {
            let taken = ask_growing(transport, peer, TAKEN, Core::current().now().plus(ANSWER_TIMEOUT)).await;
            return leave(node, &Later { member, next, lineage: standing.lineage, taken }).await;
        }
        Relation::Earlier => {
            if !has_log(&standing) {
                let own = Standing { cluster, lineage: generation.lineage.clone(), ends: Vec::new() };
                tell(transport, peer, &own, Core::current().now().plus(QUERY_TIMEOUT)).await;
            }
            "that node still runs as before the cluster was recovered; it stops when it hears of the recovery"
                .to_owned()
        }
        Relation::Parted => {
            "that node goes on from another recovery of the cluster; stop it, and start it with an empty root"
                .to_owned()
        }
    };
    generation.others.borrow_mut().insert(member, told);
}

/// Whether a node has entries of the cluster group.
fn has_log(standing: &Standing) -> bool {
    standing.ends.iter().any(|end| end.group == GroupId::CLUSTER && end.term > Term(0))
}

/// Whether this node has not heard yet what the cluster has agreed on.
fn is_outside(node: &CoreNode) -> bool {
    node.control.as_ref().is_some_and(|control| control.group.machine().borrow().cluster().is_none())
}

/// Stops serving, and has the next start join the later generation.
async fn leave(node: &Rc<CoreNode>, later: &Later) {
    let current = &node.generation;
    let told = LeftBehind { generation: later.lineage.number(), node: later.next.node };
    let logs = current.lineage.wire_id(node.parts.config.cluster);
    if let Err(errno) = later.store(&current.root, node.identity.incarnation, logs).await {
        let told =
            format!("that node knows of a recovery, which this node cannot store in its root: {errno}");
        current.others.borrow_mut().insert(later.member, told);
        return;
    }
    tracing::warn!(
        generation = told.generation,
        node = %told.node,
        "the cluster was recovered without this node; the node stops serving and joins at its next opening, which \
         `ringway node` does by itself"
    );
    current.left_behind.set(Some(told));
    for core in &node.parts.cores {
        // A full mailbox is waited for: the core would go on serving.
        let _stopped_already = core.send(Request::task(async |node| node.stop().await)).await;
    }
    current.waiting.take().into_iter().for_each(|replier| replier.answer(Ok(told)));
}

/// Answers a node that asks for this node's generation, until its stream ends.
pub(crate) async fn answer(node: Rc<CoreNode>, stream: Stream) {
    let (sender, mut receiver) = stream.split();
    while let Ok(message) = receiver.receive().await {
        let Ok(Body::Propose(asked)) = message.decode() else { return };
        if [TAKEN, COPIES, FOUNDING].contains(&asked.bytes) {
            let bytes = match asked.bytes {
                FOUNDING => Some(own_founding(&node).map(|id| id.0.to_vec()).unwrap_or_default()),
                question => Box::pin(growing(&node, question)).await.map(|all| all.encode()),
            };
            let Some(bytes) = bytes else { return };
            for bytes in bytes.chunks(CHUNK_BYTES / 16).chain([&[][..]]) {
                if sender.send(ProposeReply { id: asked.id, status: PIECE, bytes }).await.is_err() {
                    return;
                }
            }
            continue;
        }
        if let Some(Ok(theirs)) = asked.bytes.strip_prefix(OURS).map(Standing::decode)
            && theirs.cluster == node.parts.config.cluster
        {
            node.generation.told.replace(Some(theirs.lineage));
        }
        let mut ends = Vec::new();
        for core in &node.parts.cores {
            ends.extend(read_core(core, log_ends).await.unwrap_or_default());
        }
        let standing =
            Standing { cluster: node.parts.config.cluster, lineage: node.generation.lineage().clone(), ends };
        let (status, bytes) = Attempt::Applied(LogIndex(0), standing.encode().to_vec()).encode();
        if sender.send(ProposeReply { id: asked.id, status, bytes: &bytes }).await.is_err() {
            return;
        }
    }
}

/// Returns the answer to a question about growing files. The records on the disk have every acknowledged byte.
async fn growing(node: &CoreNode, question: &[u8]) -> Option<Taken> {
    if question == TAKEN {
        return Taken::load(&node.generation.root).await.ok();
    }
    let config = &node.parts.config;
    let mut copies = Vec::new();
    for shard in (0..config.shards).map(ShardId) {
        let found = StoppedShard::own(config, shard).copies().await.ok()?;
        copies.extend(found.iter().map(|copy| Extent::of(shard, copy)));
    }
    Some(Taken(vec![(config.cluster, copies)]))
}

/// Returns the last entry of each group on a core.
fn log_ends(node: &CoreNode) -> Vec<LogEnd> {
    let end = |group, last: crate::raft::LogPosition| LogEnd { group, term: last.term, index: last.index };
    let cluster = node.control.iter().map(|control| end(GroupId::CLUSTER, control.group.figures().last));
    let shards = node.shards.values().map(|shard| end(shard.id().group(), shard.group().figures().last));
    cluster.chain(shards).collect()
}
