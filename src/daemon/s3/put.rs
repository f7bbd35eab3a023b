//! PutObject.

use hyper::StatusCode;
use ringway::{Batch, Shard};

use super::answer::{Answer, Body, With, empty};
use super::call::{Call, digest_of};
use super::commit::{Change, labelled};
use super::payload::{Kept, Payload, Received};
use super::wire::conditions::Conditions;
use super::wire::error::Result;
use super::wire::metadata::Metadata;
use super::wire::names::path_of;
use super::wire::signature::hex;

pub(super) async fn put(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let head = &call.head;
    let (path, conditions) = (path_of(&head.bucket, &head.key)?, Conditions::of(head, "")?);
    let metadata = Metadata::of_request(head)?;
    let (kept, received) = Payload::of_request(call, body, None)?.keep(shard).await?;
    let metadata = Metadata { etag: etag_of(call, &received), checksum: received.checksum, ..metadata };
    store(&Change::new(call, shard, &path, &conditions), &kept, &metadata).await?;
    Ok(empty(StatusCode::OK).with_etag(&metadata.etag).with_checksum(metadata.checksum.as_ref()))
}

pub(super) async fn store(change: &Change<'_>, kept: &Kept, metadata: &Metadata) -> Result<()> {
    let labels = metadata.labels();
    let batch = || async { Ok(labelled(Batch::new().put(change.path, kept.content().await?), &labels)) };
    change.commit(batch).await.map(drop)
}

/// Returns the tag of a content. Without MD5 it is the name of the request, in a form that no client takes for one.
pub(super) fn etag_of(call: &Call, received: &Received) -> String {
    match received.md5.filter(|_| call.rules.settings.computes_md5) {
        Some(md5) => hex(&md5),
        None => format!("put{}", digest_of(&[&call.name, &call.head.uri.to_string()])),
    }
}
