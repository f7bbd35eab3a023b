//! Uploads in parts: their beginning, their parts, their lists, and their end without an object.

use std::sync::Mutex;
use std::time::{Instant, SystemTime};

use futures_util::future::join_all;
use hyper::StatusCode;
use hyper::body::Bytes;
use ringway::{NodeId, Shard, Upload};

use super::answer::{Answer, Body, With, body_of, document, empty, owner, quoted, time_text};
use super::call::Call;
use super::copy::{Source, unread};
use super::list::Selection;
use super::open_uploads::{OpenUpload, Part, is_in_bucket, new_id};
use super::payload::Payload;
use super::relay::{self, Content, Relayed};
use super::wire::checksum::Algorithm;
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Result};
use super::wire::metadata::Metadata;
use super::wire::names::path_of;
use super::wire::operation::Operation;
use super::wire::xml::Xml;
use super::{buckets, put, sender};
use crate::daemon::serving::is_stopping;

const PARTS_MAX: u16 = 10_000;
const PAGE_MAX: usize = 1000;

/// Key, id and beginning of an upload.
type Row = (String, String, SystemTime);

pub(super) async fn create(call: &Call, shard: &Shard) -> Result<Answer> {
    let head = &call.head;
    let is_drained = call.relayed.is_some() && call.service.engine.admin().is_drained().await == Ok(true);
    Code::ServiceUnavailable.unless(!is_drained, "a drained node begins no upload")?;
    Code::ServiceUnavailable.unless(!is_stopping(), "a node that stops begins no upload")?;
    let bucket = buckets::id(shard, &head.bucket).await?;
    let (_, metadata) = (path_of(&head.bucket, &head.key)?, Metadata::of_request(head)?);
    let algorithm = head.option("x-amz-checksum-algorithm").map(Algorithm::named).transpose()?;
    let is_whole = match head.option("x-amz-checksum-type") {
        None => algorithm == Some(Algorithm::Crc64Nvme),
        Some("COMPOSITE") if algorithm.is_some() => false,
        Some("FULL_OBJECT") if algorithm.is_some_and(Algorithm::combines) => true,
        Some(_) => return Err(Code::InvalidRequest.because("the algorithm has no checksum of that type")),
    };
    let id = new_id(call.service.engine.config().node, bucket, &Conditions::of(head, "")?)?;
    call.service.uploads.add(OpenUpload {
        id: id.clone(),
        bucket: head.bucket.clone(),
        key: head.key.clone(),
        began: (SystemTime::now(), Instant::now()),
        metadata,
        summing: algorithm.map(|algorithm| (algorithm, is_whole)),
        file: Upload::begin(shard).await?,
        parts: Mutex::default(),
        used: Mutex::new(Instant::now()).into(),
        completing: tokio::sync::Mutex::default(),
    })?;
    let mut xml = Xml::new("InitiateMultipartUploadResult");
    xml.leaf("Bucket", &head.bucket).leaf("Key", &head.key).leaf("UploadId", id);
    let Some(algorithm) = algorithm else { return Ok(document(xml)) };
    let kind = if is_whole { "FULL_OBJECT" } else { "COMPOSITE" };
    Ok(document(xml).with("x-amz-checksum-algorithm", algorithm.name()).with("x-amz-checksum-type", kind))
}

/// Takes a part from the request's body, or from another object.
pub(super) async fn put_part(call: &Call, body: Body) -> Result<Answer> {
    let (upload, number) =
        (call.service.uploads.named(&call.head)?, call.head.number("partNumber")?.unwrap_or(0));
    Code::InvalidArgument.unless((1..=PARTS_MAX).contains(&number), "`partNumber` is from 1 to 10,000")?;
    let (algorithm, copies) =
        (upload.summing.map(|(algorithm, _)| algorithm), call.operation == Operation::UploadPartCopy);
    let (places, received) = if copies {
        let Content { bytes, body, .. } = Source::of(call).await?.open().await?;
        let payload = Payload::of_node(body, Some(bytes), call.rules.settings.computes_md5, algorithm);
        upload.moving(payload.write(&upload.file)).await.map_err(unread)?
    } else {
        upload.moving(Payload::of_request(call, body, algorithm)?.write(&upload.file)).await?
    };
    let (etag, time) = (put::etag_of(call, &received), SystemTime::now());
    let part = Part { places, bytes: received.bytes, etag, checksum: received.checksum, time };
    // The client may have sent another content for this number since.
    if call.sender.has_left() {
        return Err(sender::left());
    }
    upload.parts().insert(number, part.clone());
    if !copies {
        return Ok(empty(StatusCode::OK).with_etag(&part.etag).with_checksum(part.checksum.as_ref()));
    }
    let mut xml = Xml::new("CopyPartResult");
    write_part(&mut xml, &part);
    Ok(document(xml))
}

pub(super) async fn abort(call: &Call) -> Result<Answer> {
    let upload = call.service.uploads.named(&call.head)?;
    let _no_completion = upload.completing.lock().await;
    call.service.uploads.end(&call.service.uploads.named(&call.head)?.id);
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Frees the uploads of a deleted bucket. A node that misses this keeps them for a day, but cannot complete them.
pub(super) async fn end_everywhere(call: &Call, bucket: u64) {
    call.service.uploads.end_bucket(&call.head.bucket, bucket);
    let others = call.service.peers.others().await.unwrap_or_default();
    join_all(others.into_iter().map(|node| relay::ask(call, node, Relayed::Deleted(bucket), Bytes::new())))
        .await;
}

/// Does this node's part of `end_everywhere`.
pub(super) fn end_of_bucket(call: &Call, bucket: u64) -> Answer {
    call.service.uploads.end_bucket(&call.head.bucket, bucket);
    empty(StatusCode::NO_CONTENT)
}

pub(super) fn list_parts(call: &Call) -> Result<Answer> {
    let (head, upload) = (&call.head, call.service.uploads.named(&call.head)?);
    let after = head.parameter("part-number-marker").filter(|marker| !marker.is_empty());
    let after: u16 = super::wire::head::number("part-number-marker", after)?.unwrap_or(0);
    let (most, parts) = (head.number("max-parts")?.unwrap_or(PAGE_MAX).min(PAGE_MAX), upload.parts());
    let mut later = parts.range(after.saturating_add(1)..);
    let page = Vec::from_iter(later.by_ref().take(most));
    let mut xml = Xml::new("ListPartsResult");
    xml.leaf("Bucket", &head.bucket).leaf("Key", &head.key).leaf("UploadId", &upload.id);
    xml.group("Initiator", owner).group("Owner", owner).leaf("StorageClass", "STANDARD");
    xml.leaf("PartNumberMarker", after).maybe("NextPartNumberMarker", page.last().map(|(number, _)| number));
    xml.leaf("MaxParts", most).leaf("IsTruncated", most > 0 && later.next().is_some());
    for (number, part) in page {
        xml.group("Part", |xml| write_part(xml.leaf("PartNumber", number).leaf("Size", part.bytes), part));
    }
    Ok(document(xml))
}

fn write_part(xml: &mut Xml, part: &Part) {
    xml.leaf("ETag", quoted(&part.etag)).leaf("LastModified", time_text(part.time));
    part.checksum.iter().for_each(|sum| _ = xml.leaf(&sum.algorithm.element(), &sum.value));
}

/// Lists the uploads of all nodes that answer. Those of a dead node have ended.
pub(super) async fn list(call: &Call, shard: &Shard) -> Result<Answer> {
    let (head, selection) = (&call.head, Selection::of(&call.head, "max-uploads")?);
    let bucket = buckets::id(shard, &head.bucket).await?;
    let mut rows = own_rows(call);
    for theirs in
        join_all(call.service.peers.others().await?.into_iter().map(|node| rows_of(call, node))).await
    {
        rows.extend(theirs?);
    }
    rows.retain(|(_, id, _)| is_in_bucket(id, bucket));
    rows.sort();
    let (after, after_id) =
        (head.parameter("key-marker").unwrap_or_default(), head.parameter("upload-id-marker"));
    let after_id = after_id.filter(|id| !id.is_empty());
    let items = rows.iter().filter(|(key, ..)| key.starts_with(selection.prefix));
    let items = items
        .map(|row| selection.joined(&row.0).map_or((row.0.as_str(), Some(row)), |prefix| (prefix, None)));
    let mut items = Vec::from_iter(items.filter(|(text, row)| {
        *text > after || *text == after && row.zip(after_id).is_some_and(|(row, id)| *row.1 > *id)
    }));
    items.dedup();
    let is_truncated = items.len() > selection.most && selection.most > 0;
    items.truncate(selection.most);
    let mut xml = Xml::new("ListMultipartUploadsResult");
    selection.write(xml.leaf("Bucket", &head.bucket).leaf("MaxUploads", selection.most), is_truncated);
    xml.leaf("KeyMarker", selection.shown(after)).leaf("UploadIdMarker", after_id.unwrap_or_default());
    if let Some((text, row)) = items.last().filter(|_| is_truncated) {
        xml.leaf("NextKeyMarker", selection.shown(text))
            .leaf("NextUploadIdMarker", row.map_or("", |row| &row.1));
    }
    for (key, id, began) in items.iter().filter_map(|(_, row)| *row) {
        xml.group("Upload", |xml| {
            xml.leaf("Key", selection.shown(key)).leaf("UploadId", id).leaf("Initiated", time_text(*began));
            xml.group("Initiator", owner).group("Owner", owner).leaf("StorageClass", "STANDARD");
        });
    }
    for (prefix, _) in items.iter().filter(|(_, row)| row.is_none()) {
        xml.group("CommonPrefixes", |xml| _ = xml.leaf("Prefix", selection.shown(prefix)));
    }
    Ok(document(xml))
}

/// Tells another node the uploads of this one.
pub(super) fn tell(call: &Call) -> Answer {
    Answer::new(body_of(serde_json::to_vec(&own_rows(call)).unwrap_or_default()))
}

fn own_rows(call: &Call) -> Vec<Row> {
    let all = call.service.uploads.all().into_iter().filter(|upload| upload.bucket == call.head.bucket);
    all.map(|upload| (upload.key.clone(), upload.id.clone(), upload.began.0)).collect()
}

async fn rows_of(call: &Call, node: NodeId) -> Result<Vec<Row>> {
    relay::json(relay::ask(call, node, Relayed::Uploads, Bytes::new()).await?).await
}
