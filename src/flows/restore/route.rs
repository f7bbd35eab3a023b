//! Passes the requests of a transfer on to a node that may write their shard. That node never passes them on again.

use super::messages::{ObjectsAnswer, ObjectsRequest, StopKind, TransferStop};
use super::receive::receive;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::handles::engine::Engine;
use crate::handles::router::{Route, RouteError, Router, Strategy};
use crate::shard::types::change::ChangeError;
use crate::state::cluster::Capability;

/// First bytes of these requests and answers between members. All their other requests begin with JSON.
const MAGIC: &[u8] = b"RWOT";
/// Time for another node to answer. Its commit has three attempts.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(120);

/// Answers a request of a transfer, on this node or by one that may write the shard.
pub async fn restore_objects(engine: &Engine, request: &ObjectsRequest) -> ObjectsAnswer {
    let own = engine.config().node;
    let shard = ShardId(request.shard);
    let node = match request.node {
        Some(node) => Ok(NodeId(node)),
        None if may_write(engine, shard).await => Ok(own),
        None => writer_of(engine, shard).await.map_err(|error| format!("shard {shard}: {error}")),
    };
    let answer = match node {
        Ok(node) if node == own => return receive_here(engine, request).await,
        Ok(node) => pass_on(engine, node, request).await,
        Err(why) => Err(why),
    };
    match answer {
        Ok(Some(answer)) => answer,
        Ok(None) => receive_instead(engine, request).await,
        Err(why) => {
            let stop = Some(TransferStop::new(StopKind::Unavailable, why));
            ObjectsAnswer { node: own.0, results: Vec::new(), stop }
        }
    }
}

/// Answers a request of another member. Returns `None` if the request is not one of a transfer.
#[cfg(feature = "server")]
pub(crate) async fn answer_member(engine: &Engine, bytes: &bytes::Bytes) -> Option<Vec<u8>> {
    let request = ObjectsRequest::from_bytes(&bytes.slice_ref(bytes.strip_prefix(MAGIC)?)).ok()?;
    let answer = receive_here(engine, &request).await;
    Some([MAGIC, &serde_json::to_vec(&answer).expect("plain values serialise")].concat())
}

/// Returns the node that takes the changes of a shard now.
pub(crate) async fn writer_of(engine: &Engine, shard: ShardId) -> Result<NodeId, RouteError> {
    match Router::new(engine, Strategy::MostCurrent).for_shard(shard).route(Capability::Ingest).await {
        Ok(Route::There { node, .. }) => Ok(node),
        Ok(Route::Here) => Ok(engine.config().node),
        // A shard goes on while the cluster's own group has no majority.
        Err(_) if is_open(engine, shard).await => Ok(engine.config().node),
        Err(error) => Err(error),
    }
}

/// Answers a request on the node that was chosen for it. If the shard or its lease has moved since, a retry finds it.
async fn receive_here(engine: &Engine, request: &ObjectsRequest) -> ObjectsAnswer {
    let mut answer = Box::pin(receive(engine, request)).await;
    if let Some(stop) = answer.stop.as_mut().filter(|stop| stop.kind == StopKind::Elsewhere) {
        stop.kind = StopKind::Unavailable;
    }
    answer
}

/// Answers in place of a node that takes no transfers. A refusal names the holders of the shard or of its lease.
async fn receive_instead(engine: &Engine, request: &ObjectsRequest) -> ObjectsAnswer {
    let mut answer = Box::pin(receive(engine, request)).await;
    // The plan needs no lease. A refusal of the contents would look like a lease that has just moved.
    if answer.stop.is_none()
        && answer.results.len() < request.objects.len()
        && let Err(lease) = engine.duties().admit(ShardId(request.shard), false)
    {
        let refusal = ChangeError::NotHolder { epoch: lease.epoch, holder: lease.holder };
        answer.stop = Some(TransferStop::from(refusal));
    }
    answer
}

/// Returns the answer of another node, or `None` if its program takes no transfers.
async fn pass_on(
    engine: &Engine,
    node: NodeId,
    request: &ObjectsRequest,
) -> Result<Option<ObjectsAnswer>, String> {
    let bytes =
        match engine.admin().read_at(node, [MAGIC, &request.to_bytes()].concat(), ANSWER_TIMEOUT).await {
            Ok(bytes) => bytes,
            Err(RouteError::NotServed) => return Ok(None),
            Err(error) => return Err(format!("node {node} does not answer: {error}")),
        };
    if let Some(answer) = bytes.strip_prefix(MAGIC) {
        let invalid = |error| format!("the answer of node {node} is not valid: {error}");
        return serde_json::from_slice(answer).map(Some).map_err(invalid);
    }
    // The last release refuses the request. Once the level has risen, only a busy node does.
    let cluster = engine.admin().level().await.map_err(|error| error.to_string())?;
    if cluster.level < cluster.supported { Ok(None) } else { Err(format!("node {node} is busy")) }
}

/// Returns whether this node has a shard open, and any lease that its changes need.
async fn may_write(engine: &Engine, shard: ShardId) -> bool {
    is_open(engine, shard).await && engine.duties().admit(shard, false).is_ok()
}

async fn is_open(engine: &Engine, shard: ShardId) -> bool {
    let Ok(shard) = engine.shard(shard) else { return false };
    shard.admin().check_open().await.is_ok()
}
