//! Decides when a completion or a copy gets the head of its answer early.
//!
//! After the head, a refusal has no status of its own. So the node that faces the client first asks for everything
//! that could refuse the request at once. The work itself checks all of that too, and its result is the answer.

use std::future::pending;
use std::time::Duration;

use hyper::StatusCode;
use hyper::body::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::answer::{Answer, Body, body_of, empty};
use super::call::Call;
use super::commit::check_conditions;
use super::copy::Source;
use super::long_answer::EarlyHead;
use super::relay::{self, Relayed};
use super::upload_id::conditions_of;
use super::wire::error::Result;
use super::wire::head::Head;
use super::wire::names::path_of;
use super::wire::operation::Operation;
use super::{buckets, complete, payload, uploads};
use crate::state::cluster::Capability;

/// Time before each round of checks.
const BEFORE: Duration = Duration::from_millis(750);
/// Time after the checks. Work that has waited for the same election ends within it, with its own status.
const AFTER: Duration = Duration::from_millis(250);

/// Thing that a request depends on. Each one may be on another node.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "snake_case")]
pub(super) enum Subject {
    Upload,
    Source,
    Target,
}

/// Returns the subjects of an operation whose clients look for an error inside a 200. Other operations have none.
pub(super) fn subjects(operation: Operation) -> &'static [Subject] {
    if operation == Operation::CompleteMultipartUpload {
        &[Subject::Upload, Subject::Target]
    } else if operation == Operation::CopyObject {
        &[Subject::Source, Subject::Target]
    } else if operation == Operation::UploadPartCopy {
        &[Subject::Upload, Subject::Source]
    } else {
        &[]
    }
}

/// Runs beside the work of a request, and lets the head go once all checks pass.
pub(super) async fn release(call: &Call, body: &Bytes, early: EarlyHead) -> ! {
    if needs_silence(&call.head) {
        pending::<!>().await;
    }
    loop {
        sleep(BEFORE).await;
        if check_all(call, body).await.is_ok() {
            sleep(AFTER).await;
            let _has_left = early.send(call.request.clone());
            pending::<!>().await;
        }
    }
}

/// Returns whether a request may be of the crate `object_store`, which ends each attempt after 30 s, and retries only
/// one that has got no head. Programs replace its `User-Agent`, so the other headers tell.
pub(super) fn needs_silence(head: &Head) -> bool {
    head.header("accept") == Some("*/*")
        && head.header("content-type").is_none()
        && head.header("amz-sdk-invocation-id").is_none()
}

/// Checks a subject that this node has.
pub(super) async fn check_here(call: &Call, subject: Subject, body: Body) -> Result<Answer> {
    let head = &call.head;
    match subject {
        Subject::Upload if call.operation == Operation::UploadPartCopy => {
            uploads::named(call, &call.shard().await?).await?;
        }
        Subject::Upload => {
            let request = payload::whole(body, payload::DOCUMENT_BYTES_MAX).await?;
            complete::assemble(call, &call.shard().await?, &request).await?;
        }
        Subject::Source => Source::of(call).await?.check_here().await?,
        Subject::Target => {
            let shard = call.shard().await?;
            buckets::check(&shard, &head.bucket).await?;
            check_conditions(&shard, &path_of(&head.bucket, &head.key)?, &conditions_of(head)?).await?;
        }
    }
    Ok(empty(StatusCode::NO_CONTENT))
}

async fn check_all(call: &Call, body: &Bytes) -> Result<()> {
    let peers = &call.service.peers;
    for &subject in subjects(call.operation) {
        let node = match subject {
            Subject::Upload => peers.node_for(call.shard().await?.id(), Capability::Query).await?,
            Subject::Source => peers.node_for(Source::of(call).await?.shard_id(), Capability::Query).await?,
            Subject::Target => peers.node_for(call.shard().await?.id(), Capability::Ingest).await?,
        };
        match node.filter(|node| *node != call.service.engine.config().node) {
            None => drop(check_here(call, subject, body_of(body.clone())).await?),
            Some(node) => drop(relay::ask(call, node, Relayed::Check(subject), body.clone()).await?),
        }
    }
    Ok(())
}
