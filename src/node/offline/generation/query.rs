//! Asks another node for its generation. Nodes of different generations refuse each other's
//! connections, so the node that asks names no cluster and no node id. Both sides prove the cluster's secret.
//!
//! A node may also ask about growing files and the founding.

use super::taken::Taken;
use crate::base::ids::{ClusterId, GroupId, Incarnation, Nanos};
use crate::base::wire::{Body, Class, Propose, ProposeReply, Purpose};
use crate::net::auth::SecretSet;
use crate::net::transport::{Peer, Transport, TransportOptions};
use crate::shard::replica::Attempt;
use crate::state::cluster::Standing;
use crate::uring::{Core, deadline};

/// Question for the growing files that the generations have taken over.
pub(crate) const TAKEN: &[u8] = b"taken";
/// Question for the copies of growing files that the node has now.
pub(crate) const COPIES: &[u8] = b"copies";
/// Question for the id of the cluster's founding. The answer is empty if the node knows none.
pub(crate) const FOUNDING: &[u8] = b"founding";
/// Beginning of a question that tells the asker's own `Standing`. The answer is that of an empty question.
pub(crate) const OURS: &[u8] = b"ours";
/// Status of a reply with a piece of the answer to these questions. An empty piece is the last one.
pub(crate) const PIECE: u8 = 16;

/// Reason for which a node has not told its generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoStanding {
    /// No node answers at the address.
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
    ask_with(transport, peer, &[], until).await
}

/// Tells the node at `peer` this node's generation.
pub(crate) async fn tell(transport: &Transport, peer: Peer, own: &Standing, until: Nanos) {
    let _told_again_later = ask_with(transport, peer, &[OURS, &own.encode()].concat(), until).await;
}

async fn ask_with(
    transport: &Transport,
    peer: Peer,
    question: &[u8],
    until: Nanos,
) -> Result<Standing, NoStanding> {
    let open = transport.open_stream(peer, GroupId::CLUSTER, Class::Control, Purpose::Manifest);
    let mut stream = match deadline(until, open).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) if error.is_refusal() => return Err(NoStanding::Untold),
        Ok(Err(_)) | Err(_) => return Err(NoStanding::Silent),
    };
    if stream.send(Propose { id: 1, bytes: question }).await.is_err() {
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
    Taken::decode(&ask_in_pieces(transport, peer, question, until).await.ok()?)
}

/// Asks the node at `peer` for the id of its cluster's founding. It is `Untold` by a node that knows none.
pub(crate) async fn ask_founding(
    transport: &Transport,
    peer: Peer,
    until: Nanos,
) -> Result<ClusterId, NoStanding> {
    let bytes = ask_in_pieces(transport, peer, FOUNDING, until).await?;
    bytes.try_into().map(ClusterId).map_err(|_| NoStanding::Untold)
}

async fn ask_in_pieces(
    transport: &Transport,
    peer: Peer,
    question: &[u8],
    until: Nanos,
) -> Result<Vec<u8>, NoStanding> {
    let asking = async {
        let open = transport.open_stream(peer, GroupId::CLUSTER, Class::Control, Purpose::Manifest);
        let mut stream = open.await.ok()?;
        let mut bytes = Vec::new();
        stream.send(Propose { id: 1, bytes: question }).await.ok()?;
        loop {
            let message = stream.receive().await.ok()?;
            let Ok(Body::ProposeReply(ProposeReply { status: PIECE, bytes: piece, .. })) = message.decode()
            else {
                return Some(Err(NoStanding::Untold));
            };
            if piece.is_empty() {
                return Some(Ok(bytes));
            }
            bytes.extend_from_slice(piece);
        }
    };
    deadline(until, asking).await.ok().flatten().unwrap_or(Err(NoStanding::Silent))
}
