//! Brings a request to the node of its upload.

use ringway::admin::duties::Capability;

use crate::s3::answer::{Answer, Body};
use crate::s3::call::Call;
use crate::s3::relay::Relayed;
use crate::s3::route::{at, node_for};
use crate::s3::upload_id::{Home, home_of, unknown};
use crate::s3::wire::error::{Code, Result};
use crate::s3::wire::operation::Operation;

/// Makes one attempt. The shard answers for a completion whose node does not.
pub(in crate::s3) async fn attempt(call: &Call, mut body: impl FnMut() -> Body) -> Result<Answer> {
    let own = call.service.engine.config().node;
    let done = match home_of(&call.head) {
        Some(Home::Node(node)) if node == own => at(call, None, Relayed::Whole, body()).await,
        Some(Home::Node(node)) if !call.service.peers.is_stranger(node).await => {
            at(call, Some(node), Relayed::Whole, body()).await
        }
        Some(_) | None => Err(unknown()),
    };
    match done {
        Err(error)
            if call.operation == Operation::CompleteMultipartUpload
                && matches!(
                    error.code,
                    Code::NoSuchUpload | Code::ServiceUnavailable | Code::InternalError
                ) =>
        {
            let ended =
                async { at(call, node_for(call, Capability::Ingest).await?, Relayed::Ended, body()).await };
            ended.await.map_err(|later| if error.code == Code::NoSuchUpload { later } else { error })
        }
        done => done,
    }
}
