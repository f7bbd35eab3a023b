//! PutObject.

use std::future::ready;

use hyper::StatusCode;

use super::answer::{Answer, Body, With, empty};
use super::call::{Call, digest_of};
use super::commit::{Change, labelled};
use super::payload::{Kept, Payload, Received};
use super::quota::Quota;
use super::wire::conditions::Conditions;
use super::wire::error::Result;
use super::wire::metadata::Metadata;
use super::wire::names::path_of;
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;

pub(super) async fn put(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let head = &call.head;
    let path = path_of(&head.bucket, &head.key)?;
    let conditions = Conditions::of(head, "")?;
    let metadata = Metadata::of_request(head)?;
    let quota = Quota::of(shard, &head.bucket, &path).await?;
    let (kept, received) = Payload::of_request(call, body, None)?.keep(call, shard, &quota).await?;
    let change = Change::new(call, shard, &path, &conditions, || describe(&content_of(&received), &metadata));
    let metadata = Metadata { etag: etag_of(call, &received), checksum: received.checksum, ..metadata };
    store(&change, &kept, &metadata).await?;
    Ok(empty(StatusCode::OK).with_etag(&metadata.etag).with_checksum(metadata.checksum.as_ref()))
}

pub(super) async fn store(change: &Change<'_>, kept: &Kept, metadata: &Metadata) -> Result<()> {
    let labels = metadata.labels();
    let batch = || ready(Ok(labelled(Batch::new().put(change.path, kept.content()), &labels)));
    change.commit(batch).await.map(drop)
}

/// Returns the tag of a content. Without MD5 it is a name of the call, in a form that no client takes for one.
pub(super) fn etag_of(call: &Call, received: &Received) -> String {
    match received.md5.filter(|_| call.rules.settings.computes_md5) {
        Some(md5) => hex::encode(md5),
        None => format!("put{}", digest_of(&[&call.name, &call.head.uri.to_string(), &content_of(received)])),
    }
}

/// Returns a name for a content or a source, with the metadata that its request gives.
pub(super) fn describe(content: &str, metadata: &Metadata) -> String {
    let labels = metadata.labels();
    let texts = labels.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
    digest_of(&Vec::from_iter(texts.chain([content])))
}

pub(super) fn content_of(received: &Received) -> String {
    format!("{}-{}", received.bytes, received.crc)
}
