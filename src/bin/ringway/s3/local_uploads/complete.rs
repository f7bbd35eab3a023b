//! Completion of a local upload, by its own node or by the one that writes its shard.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use ringway::admin::duties::Capability;
use ringway::{NodeId, Shard, Upload};

use super::open::OpenUpload;
use crate::s3::answer::{Answer, Body, body_of};
use crate::s3::call::Call;
use crate::s3::commit::check_conditions;
use crate::s3::complete::{audience, change, completed, repeat};
use crate::s3::copy::unread;
use crate::s3::payload::{self, DOCUMENT_BYTES_MAX, Kept, Payload};
use crate::s3::precheck::{self, Subject};
use crate::s3::relay::{self, Content, Relayed};
use crate::s3::sender::{self, Audience};
use crate::s3::upload_id::{conditions_of, first_conditions, is_in_bucket, unknown, upload_id};
use crate::s3::wire::error::{Code, Result};
use crate::s3::wire::metadata::Metadata;
use crate::s3::wire::names::path_of;
use crate::s3::{buckets, parts, put};

/// Completes an upload of this node. If another node writes the shard by now, that one fetches the content.
pub(in crate::s3) async fn complete(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let request = payload::whole(body, DOCUMENT_BYTES_MAX).await?;
    let uploads = &call.service.uploads;
    let upload = uploads.named(&call.head)?;
    let audience = audience(call, &request);
    let _alone = upload.completing.lock().await;
    // The upload may have ended while this call waited for the lock.
    uploads.named(&call.head)?;
    let (metadata, places) = assemble(call, &upload, &request).await?;
    let done = match call.service.peers.node_for(shard.id(), Capability::Ingest).await? {
        None => {
            let kept = Kept::InFile(upload.file.clone(), places);
            upload.moving(store(call, shard, &kept, &metadata, audience)).await
        }
        Some(writer) => upload.moving(give(call, writer, request)).await,
    };
    if done.is_ok() || upload.file.is_damaged() {
        uploads.end(&upload.id);
    }
    done.inspect_err(|_| call.service.peers.forget())
}

/// Lets the node that writes the shard commit an upload of this one.
async fn give(call: &Call, writer: NodeId, request: Bytes) -> Result<Answer> {
    if !first_conditions(&call.head).are_none() {
        // A node that does not know this question would ignore the conditions in the id.
        let is_able = match precheck::ask(call, writer, Subject::Target, &request).await {
            Err(error) if matches!(error.code, Code::PreconditionFailed | Code::NoSuchKey) => true,
            asked => asked?,
        };
        let why = format!("node {writer} writes the bucket, and needs an upgrade for the upload's condition");
        Code::ServiceUnavailable.unless(is_able, why)?;
    }
    relay::ask(call, writer, Relayed::Take(call.service.engine.config().node.0), request).await
}

/// Commits the upload that another node has.
pub(in crate::s3) async fn take(call: &Call, shard: &Shard, from: NodeId, body: Body) -> Result<Answer> {
    let request = payload::whole(body, DOCUMENT_BYTES_MAX).await?;
    let audience = audience(call, &request);
    let _alone = audience.turn.lock().await;
    let path = path_of(&call.head.bucket, &call.head.key)?;
    let holds = check_conditions(shard, &path, &conditions_of(&call.head)?).await;
    match Box::pin(repeat(call, shard, body_of(request.clone()))).await {
        Ok(answer) => return Ok(answer),
        // The key has not got its version from an earlier attempt.
        Err(error) if error.code == Code::NoSuchUpload => holds?,
        Err(_) => {}
    }
    if audience.has_left() {
        return Err(sender::left());
    }
    let Content { metadata, bytes, body } =
        Content::of(relay::ask(call, from, Relayed::Source, request).await?)?;
    let (kept, _) = Payload::of_node(body, Some(bytes), false, None).keep_all(shard).await.map_err(unread)?;
    store(call, shard, &kept, &metadata, Arc::clone(&audience)).await
}

/// Returns the content of an upload of this node, for the node that takes it.
pub(in crate::s3) async fn content(call: &Call, body: Body) -> Result<Content> {
    let upload = call.service.uploads.named(&call.head)?;
    let (metadata, places) =
        assemble(call, &upload, &payload::whole(body, DOCUMENT_BYTES_MAX).await?).await?;
    let frames = stream::iter(places).flat_map(move |place| {
        stream::try_unfold((upload.file.clone(), place), |(file, rest)| next_frame(file, rest))
    });
    Ok(Content {
        bytes: metadata.parts.iter().sum(),
        metadata,
        body: BodyExt::boxed_unsync(StreamBody::new(frames)),
    })
}

/// Returns the first bytes of a place as they arrived, and the rest of the place.
async fn next_frame(
    file: Upload,
    place: Range<u64>,
) -> io::Result<Option<(Frame<Bytes>, (Upload, Range<u64>))>> {
    if place.is_empty() {
        return Ok(None);
    }
    let read = move || {
        let bytes = file.read_some(&place).map_err(io::Error::other)?;
        let rest = place.start + bytes.len() as u64..place.end;
        Ok(Some((Frame::data(bytes.into()), (file, rest))))
    };
    tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
}

async fn store(
    call: &Call,
    shard: &Shard,
    kept: &Kept,
    metadata: &Metadata,
    audience: Arc<Audience>,
) -> Result<Answer> {
    let head = &call.head;
    let path = path_of(&head.bucket, &head.key)?;
    let conditions = conditions_of(head)?;
    let bucket = buckets::id(shard, &head.bucket).await?.index.0;
    is_in_bucket(upload_id(head), bucket).then_some(()).ok_or_else(unknown)?;
    let mut change = change(call, shard, &path, &conditions, &metadata.etag);
    change.attempt.has_left = Arc::new(move || audience.has_left());
    Box::pin(change.check_early()).await?;
    buckets::within(shard, &head.bucket, put::store(&change, kept, metadata)).await?;
    Ok(completed(call, metadata))
}

async fn assemble(call: &Call, upload: &OpenUpload, request: &Bytes) -> Result<(Metadata, Vec<Range<u64>>)> {
    let all = upload.parts().clone();
    let (metadata, places) = parts::assemble(call, &upload.terms, all, request).await?;
    Ok((metadata, places.concat()))
}
