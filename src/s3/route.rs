//! Brings a request to the node that can answer it, and there to its operation.
//!
//! A small body is kept, so that the request can go to another node if the first one fails. After an attempt that may
//! have happened, only a request with a token goes on, and only its success is told as it is.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures_util::future::{Either, select};
use futures_util::stream::{self, Stream, StreamExt};
use hyper::StatusCode;
use hyper::body::Bytes;
use tokio::time::sleep;

use super::answer::{Answer, Body, body_of, empty};
use super::call::Call;
use super::copy::Source;
use super::long_answer::EarlyHead;
use super::relay::{self, Relayed};
use super::upload_id::first_node;
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Error, Result};
use super::wire::operation::Operation;
use super::{
    buckets, complete, copy, delete, get, lacking, lifecycle, list, payload, precheck, put, upload_lists,
    uploads,
};
use crate::base::ids::NodeId;
use crate::state::cluster::Capability;

/// Largest content that is kept. Its chunks may take as many bytes again.
const KEPT_BYTES_MAX: usize = 512 << 10;
/// Time after which no further attempt begins. A lease has moved by then.
const RETRY_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) async fn answer(call: &Call, body: Body, early: EarlyHead) -> Result<Answer> {
    let _place = call.place_for_document(&body)?;
    if let Some(task) = call.relayed {
        if call.operation == Operation::GetObject {
            call.service.peers.admit_download(call.shard().await?.id()).await?;
        }
        return perform(call, task, body).await;
    }
    let told = call.head.header("x-amz-decoded-content-length").and_then(|bytes| bytes.parse().ok());
    let bytes = hyper::body::Body::size_hint(&body).exact().or(told);
    let may_be_long = !precheck::subjects(call.operation).is_empty();
    let (kept, streamed) = match bytes {
        _ if call.operation == Operation::CompleteMultipartUpload => {
            (Some(payload::whole(body, payload::DOCUMENT_BYTES_MAX).await?), None)
        }
        _ if may_be_long || bytes.is_some_and(|bytes| bytes <= KEPT_BYTES_MAX as u64) => {
            (Some(payload::whole(body, 2 * KEPT_BYTES_MAX).await?), None)
        }
        Some(_) | None => (None, Some(body)),
    };
    let work = pin!(attempts(call, kept.as_ref(), streamed));
    let Some(body) = kept.as_ref().filter(|_| may_be_long) else {
        return work.await;
    };
    match select(work, Box::pin(precheck::release(call, body, early))).await {
        Either::Left((done, _)) => done,
        Either::Right((never, _)) => match never {},
    }
}

/// Makes attempts until one has an outcome that the client should get.
async fn attempts(call: &Call, kept: Option<&Bytes>, mut streamed: Option<Body>) -> Result<Answer> {
    let has_token =
        call.operation == Operation::CompleteMultipartUpload || !Conditions::of(&call.head, "")?.are_none();
    let began = Instant::now();
    let mut doubt = None::<Error>;
    loop {
        let error = match attempt(call, kept, &mut streamed).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let is_unknown = error.code == Code::InternalError;
        let may_pass = error.code.status() == StatusCode::SERVICE_UNAVAILABLE
            || is_unknown && (has_token || !call.operation.writes());
        if is_unknown || may_pass {
            call.service.peers.forget();
        }
        if !may_pass || began.elapsed() >= RETRY_TIMEOUT || (kept.is_none() && streamed.is_none()) {
            return Err(doubt.unwrap_or(error));
        }
        doubt = doubt.or((is_unknown && call.operation.writes()).then_some(error));
        sleep(RETRY_DELAY).await;
    }
}

/// Makes one attempt. A body that is not kept is taken when the node is known.
async fn attempt(call: &Call, kept: Option<&Bytes>, streamed: &mut Option<Body>) -> Result<Answer> {
    let own = call.service.engine.config().node;
    let operation = call.operation;
    let mut body = || streamed.take().unwrap_or_else(|| body_of(kept.cloned().unwrap_or_default()));
    if operation == Operation::ListBuckets {
        return buckets::list(call).await;
    }
    let changes = operation.changes_shard() || operation.is_of_upload() && operation.writes();
    let node = node_for(call, if changes { Capability::Ingest } else { Capability::Query }).await?;
    let mut doubt = None;
    let mut places = pin!(meeting_places(call));
    while let Some(place) = places.next().await.filter(|place| *place != node.unwrap_or(own)) {
        // This node lacks the shard or its lease, as the route leads elsewhere.
        if place == own {
            continue;
        }
        match at(call, Some(place), Relayed::Whole, body()).await {
            Err(error) if error.code == Code::InternalError => doubt = Some(error),
            Err(error) if error.code.status().is_server_error() => {}
            done => return done,
        }
    }
    at(call, node, Relayed::Whole, body()).await.map_err(|error| doubt.unwrap_or(error))
}

/// Returns the nodes that are asked first for a completion whose client ends each attempt after a fixed time. There the
/// retries wait for the running join. Behind a balancer, each would begin another one.
fn meeting_places(call: &Call) -> impl Stream<Item = NodeId> {
    let is_hasty =
        call.operation == Operation::CompleteMultipartUpload && precheck::needs_silence(&call.head);
    let first = first_node(&call.head).filter(|_| is_hasty);
    // The second place takes a question to all nodes, so it is resolved only after the first one has failed.
    let second = stream::iter(first).filter_map(move |first| {
        Box::pin(async move {
            let shard = call.shard().await.ok()?.id();
            let holders = call.service.peers.able_holders(shard, Capability::Ingest).await.ok()?;
            holders.into_iter().filter(|holder| *holder != first).min()
        })
    });
    stream::iter(first).chain(second)
}

async fn node_for(call: &Call, work: Capability) -> Result<Option<NodeId>> {
    call.service.peers.node_for(call.shard().await?.id(), work).await
}

/// Has a task done by a node, or by this one.
async fn at(call: &Call, node: Option<NodeId>, task: Relayed, body: Body) -> Result<Answer> {
    match node {
        Some(node) => Box::pin(relay::send(call, node, task, body)).await,
        None => perform(call, task, body).await,
    }
}

async fn perform(call: &Call, task: Relayed, body: Body) -> Result<Answer> {
    // A node that passes a body on does not cut it off, because it could not tell whether the write has happened.
    let body = call.grant.guard(body);
    let operation = call.operation;
    match (task, operation) {
        (Relayed::Buckets(_), Operation::ListBuckets) => buckets::list(call).await,
        (Relayed::Uploads, Operation::ListMultipartUploads) => Ok(Answer::new(body_of("[]"))),
        (Relayed::Deleted(_), Operation::DeleteBucket) => Ok(empty(StatusCode::NO_CONTENT)),
        (Relayed::Source, Operation::CopyObject | Operation::UploadPartCopy) => {
            Ok(Box::pin(Source::of(call).await?.open_here()).await?.into_answer())
        }
        (Relayed::Take(_) | Relayed::Ended, Operation::CompleteMultipartUpload) => {
            Box::pin(complete::answer_retry(call, &call.shard().await?, body)).await
        }
        (Relayed::Check(subject), _) if precheck::subjects(operation).contains(&subject) => {
            Box::pin(precheck::check_here(call, subject, body)).await
        }
        (Relayed::Whole, _) => Box::pin(operate(call, body)).await,
        _ => Err(Code::InvalidRequest.because("the task of a node does not belong to this request")),
    }
}

async fn operate(call: &Call, body: Body) -> Result<Answer> {
    let shard = &call.shard().await?;
    let bucket = &call.head.bucket;
    match call.operation {
        Operation::ListBuckets => buckets::list(call).await,
        Operation::CreateBucket => buckets::create(call, shard, body).await,
        Operation::HeadBucket => buckets::check(shard, bucket).await.map(|()| empty(StatusCode::OK)),
        Operation::DeleteBucket => buckets::delete(call, shard).await,
        Operation::Lacking(asked) => Box::pin(lacking::answer(call, shard, asked, body)).await,
        Operation::ListObjects | Operation::ListObjectsV2 | Operation::ListObjectVersions => {
            list::list(call, shard).await
        }
        Operation::PutObject => {
            buckets::explained(shard, bucket, Box::pin(put::put(call, shard, body)).await).await
        }
        Operation::GetObject | Operation::HeadObject => get::get(call, shard).await,
        Operation::DeleteObject => buckets::within(shard, bucket, delete::one(call, shard)).await,
        Operation::DeleteObjects => {
            buckets::within(shard, bucket, Box::pin(delete::many(call, shard, body))).await
        }
        Operation::CopyObject => buckets::within(shard, bucket, Box::pin(copy::copy(call, shard))).await,
        Operation::CreateMultipartUpload => Box::pin(uploads::create(call, shard)).await,
        Operation::UploadPart | Operation::UploadPartCopy => {
            Box::pin(uploads::put_part(call, shard, body)).await
        }
        Operation::CompleteMultipartUpload => Box::pin(complete::complete(call, shard, body)).await,
        Operation::AbortMultipartUpload => Box::pin(uploads::abort(call, shard)).await,
        Operation::ListMultipartUploads => Box::pin(upload_lists::of_uploads(call, shard)).await,
        Operation::ListParts => Box::pin(upload_lists::of_parts(call, shard)).await,
        Operation::GetBucketLifecycleConfiguration => Box::pin(lifecycle::get(call, shard)).await,
        Operation::PutBucketLifecycleConfiguration => Box::pin(lifecycle::put(call, shard, body)).await,
        Operation::DeleteBucketLifecycle => Box::pin(lifecycle::delete(call, shard)).await,
    }
}
