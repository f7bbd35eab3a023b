//! Asking another node for its generation, and answering. Nodes of different generations refuse each other's
//! connections, so the node that asks names no cluster and no node id. Both sides prove the cluster's secret.
//!
//! A node may also ask two questions about growing files. An older build answers them with its generation.

use std::rc::Rc;

use super::taken::{Extent, Taken};
use crate::auth::SecretSet;
use crate::cluster::{LogEnd, Standing};
use crate::ids::{GroupId, Incarnation, LogIndex, Nanos, ShardId};
use crate::limits::CHUNK_BYTES;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::{Request, ask as ask_core};
use crate::offline::growing::StoppedShard;
use crate::shard::Attempt;
use crate::transport::{Peer, Stream, Transport, TransportOptions};
use crate::uring::{Core, deadline};
use crate::wire::{Body, Class, Propose, ProposeReply, Purpose};

/// Question for the growing files that the generations have taken over.
pub(crate) const TAKEN: &[u8] = b"taken";
/// Question for the copies of growing files that the node has now.
pub(super) const COPIES: &[u8] = b"copies";
/// Status of a reply with a piece of the answer to these questions. An empty piece is the last one.
const PIECE: u8 = 16;

/// Reason for which a node has not told its generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoStanding {
    /// Nobody answers at the address.
    Silent,
    /// A node answers and does not tell: it runs an older version, or has another secret.
    Untold,
}

/// Returns a transport of a node without an id.
pub(crate) fn asking_transport(secrets: SecretSet) -> Transport {
    let incarnation = Incarnation(Core::current().random());
    Transport::new(TransportOptions::new(None, None, incarnation, secrets))
}

/// Asks the node at `peer` for its generation.
pub(crate) async fn ask(transport: &Transport, peer: Peer, until: Nanos) -> Result<Standing, NoStanding> {
    let open = transport.open_stream(peer, GroupId::CLUSTER, Class::Control, Purpose::Manifest);
    let mut stream = match deadline(until, open).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) if error.is_refusal() => return Err(NoStanding::Untold),
        Ok(Err(_)) | Err(_) => return Err(NoStanding::Silent),
    };
    if stream.send(Propose { id: 1, bytes: &[] }).await.is_err() {
        return Err(NoStanding::Untold);
    }
    let Ok(Ok(message)) = deadline(until, stream.receive()).await else { return Err(NoStanding::Untold) };
    let Ok(Body::ProposeReply(reply)) = message.decode() else { return Err(NoStanding::Untold) };
    let Attempt::Applied(_, bytes) = Attempt::read(&reply) else { return Err(NoStanding::Untold) };
    Standing::decode(&bytes).map_err(|_| NoStanding::Untold)
}

/// Asks the node at `peer` about growing files. Returns `None` if it does not tell.
pub(crate) async fn ask_growing(
    transport: &Transport,
    peer: Peer,
    question: &[u8],
    until: Nanos,
) -> Option<Taken> {
    let asking = async {
        let open = transport.open_stream(peer, GroupId::CLUSTER, Class::Control, Purpose::Manifest);
        let (mut stream, mut bytes) = (open.await.ok()?, Vec::new());
        stream.send(Propose { id: 1, bytes: question }).await.ok()?;
        loop {
            let message = stream.receive().await.ok()?;
            let Ok(Body::ProposeReply(ProposeReply { status: PIECE, bytes: piece, .. })) = message.decode()
            else {
                return None;
            };
            if piece.is_empty() {
                return Taken::decode(&bytes);
            }
            bytes.extend_from_slice(piece);
        }
    };
    deadline(until, asking).await.ok().flatten()
}

/// Returns the answer to a question about growing files. The records on the disk have every acknowledged byte.
async fn growing(node: &CoreNode, question: &[u8]) -> Option<Taken> {
    if question == TAKEN {
        return Taken::load(&node.generation.root).await.ok();
    }
    let (config, mut copies) = (&node.parts.config, Vec::new());
    for shard in (0..config.shards).map(ShardId) {
        let found = StoppedShard::own(config, shard).copies().await.ok()?;
        copies.extend(found.iter().map(|copy| Extent::of(shard, copy)));
    }
    Some(Taken(vec![(config.cluster, copies)]))
}

/// Answers a node that asks for this node's generation, until its stream ends.
pub(crate) async fn answer(node: Rc<CoreNode>, stream: Stream) {
    let (sender, mut receiver) = stream.split();
    while let Ok(message) = receiver.receive().await {
        let Ok(Body::Propose(asked)) = message.decode() else { return };
        if [TAKEN, COPIES].contains(&asked.bytes) {
            let Some(bytes) = Box::pin(growing(&node, asked.bytes)).await.map(|all| all.encode()) else {
                return;
            };
            for bytes in bytes.chunks(CHUNK_BYTES / 16).chain([&[][..]]) {
                if sender.send(ProposeReply { id: asked.id, status: PIECE, bytes }).await.is_err() {
                    return;
                }
            }
            continue;
        }
        let mut ends = Vec::new();
        for core in &node.parts.cores {
            ends.extend(ask_core(core, Request::LogEnds).await.unwrap_or_default());
        }
        let standing =
            Standing { cluster: node.parts.config.cluster, lineage: node.generation.lineage().clone(), ends };
        let (status, bytes) = Attempt::Applied(LogIndex(0), standing.encode().to_vec()).encode();
        if sender.send(ProposeReply { id: asked.id, status, bytes: &bytes }).await.is_err() {
            return;
        }
    }
}

/// Returns the last entry of each group on a core.
pub(crate) fn log_ends(node: &CoreNode) -> Vec<LogEnd> {
    let end = |group, last: crate::raft::LogPosition| LogEnd { group, term: last.term, index: last.index };
    let cluster = node.cluster.iter().map(|seat| end(GroupId::CLUSTER, seat.group().figures().last));
    let shards = node.shards.values().map(|shard| end(shard.id().group(), shard.group().figures().last));
    cluster.chain(shards).collect()
}
