//! Uploads in parts, which their shard keeps: their beginning, their parts, and their end without an object.
//!
//! The note of a record has the upload's id and its kind of checksum. Its description has the labels for the object.

use std::collections::BTreeMap;
use std::future::ready;

use hyper::StatusCode;

use super::answer::{Answer, Body, With, document, empty, time_of};
use super::attempt::Attempt;
use super::call::Call;
use super::commit::{Change, labelled};
use super::parts::{self, Part, Summing, Terms};
use super::quota::Quota;
use super::upload_id::{name_of, new_id, unknown, upload_id};
use super::wire::checksum::Algorithm;
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Result};
use super::wire::metadata::Metadata;
use super::wire::names::{path_of, record_of};
use super::wire::xml::Xml;
use super::{buckets, put};
use crate::base::ids::SegmentId;
use crate::handles::shard::Shard;
use crate::handles::uploads::Uploads;
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;
use crate::shard::types::upload_record::UploadRecord;

const WHOLE: &str = "FULL_OBJECT";

pub(super) async fn create(call: &Call, shard: &Shard) -> Result<Answer> {
    let head = &call.head;
    let bucket = buckets::id(shard, &head.bucket).await?;
    path_of(&head.bucket, &head.key)?;
    let terms = Terms::of(head)?;
    let summing = words_of(terms.summing);
    let node = call.service.engine.config().node;
    let id = new_id(node, bucket.index.0, &Conditions::of(head, "")?)?;
    begin(call, shard, bucket, &id, &terms).await?;
    let mut xml = Xml::new("InitiateMultipartUploadResult");
    xml.leaf("Bucket", &head.bucket).leaf("Key", &head.key).leaf("UploadId", id);
    let Some((algorithm, kind)) = summing else { return Ok(document(xml)) };
    Ok(document(xml).with("x-amz-checksum-algorithm", algorithm).with("x-amz-checksum-type", kind))
}

/// Puts a part as any object is put, so that no stale attempt replaces a later one.
pub(super) async fn put_part(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let upload = named(call, shard).await?;
    let number = parts::number_of(&call.head)?;
    let path = upload.path(Some(number));
    let quota = Quota::of(shard, &call.head.bucket, &path).await?;
    let (kept, received) = parts::receive(call, body, summing_of(&upload), shard, &quota).await?;
    let conditions = Conditions::default();
    let change = Change::new(call, shard, &path, &conditions, || put::content_of(&received));
    let part = Part::new(call, received);
    let labels =
        Metadata { etag: part.etag.clone(), checksum: part.checksum.clone(), ..Metadata::default() }.labels();
    let batch = || ready(Ok(labelled(upload.put_part(number, kept.content()), &labels)));
    change.commit(batch).await?.then(|| part.answer(call)).ok_or_else(unknown)
}

pub(super) async fn abort(call: &Call, shard: &Shard) -> Result<Answer> {
    let upload = named(call, shard).await?;
    match Attempt::plain(call).commit(shard, || ready(Ok(upload.end_with(Batch::new())))).await {
        Err(ChangeError::ConditionFailed { .. }) => Err(unknown()),
        done => Ok(done.map(|()| empty(StatusCode::NO_CONTENT))?),
    }
}

/// Returns the open upload that a request names. The manifest is current afterwards.
pub(super) async fn named(call: &Call, shard: &Shard) -> Result<UploadRecord> {
    let head = &call.head;
    let found = Uploads(shard).find(name_of(upload_id(head))).await?;
    found
        .filter(|upload| upload.owner_path == record_of(&head.bucket) && upload.key == head.key)
        .ok_or_else(unknown)
}

/// Returns the first parts after a number, each with its segment.
pub(super) async fn parts_of(
    shard: &Shard,
    upload: &UploadRecord,
    after: u16,
    count: usize,
) -> Result<BTreeMap<u16, (SegmentId, Part)>> {
    let found = Uploads(shard).parts(&upload.name, after, count).await?.ok_or_else(unknown)?;
    let parts = found.into_iter().map(|(number, info)| {
        let Metadata { etag, checksum, .. } = Metadata::of_object(&info);
        (number, (info.id, Part { bytes: info.bytes, etag, checksum, time: time_of(&info) }))
    });
    Ok(parts.collect())
}

pub(super) async fn terms_of(shard: &Shard, upload: &UploadRecord) -> Result<Terms> {
    let labels: Vec<_> =
        serde_json::from_slice(&Uploads(shard).description(upload).await?).map_err(|why| {
            Code::ServiceUnavailable.because(format_args!("the upload's record is not understood: {why}"))
        })?;
    Ok(Terms { metadata: Metadata::of_labels(&labels), summing: summing_of(upload) })
}

pub(super) fn id_of(upload: &UploadRecord) -> &str {
    upload.note.split(' ').next().unwrap_or_default()
}

async fn begin(call: &Call, shard: &Shard, bucket: SegmentId, id: &str, terms: &Terms) -> Result<()> {
    let upload = UploadRecord {
        name: name_of(id),
        owner_path: record_of(&call.head.bucket),
        owner: bucket,
        key: call.head.key.clone(),
        note: words_of(terms.summing)
            .map_or(id.to_owned(), |(algorithm, kind)| format!("{id} {algorithm} {kind}")),
    };
    let description = serde_json::to_vec(&terms.metadata.labels()).expect("texts serialise");
    // Each attempt begins an upload of its own, so no receipt may answer it.
    let attempt =
        Attempt { token: None, ..Attempt::of(call, &upload.key, &Conditions::default(), String::new) };
    match attempt.commit(shard, || ready(Ok(upload.begin(description.clone())))).await {
        Err(ChangeError::ConditionFailed { .. }) => {
            Err(Code::NoSuchBucket.because("the bucket does not exist"))
        }
        done => Ok(done?),
    }
}

/// Returns the algorithm and the type of a checksum as S3 names them.
fn words_of(summing: Summing) -> Option<(&'static str, &'static str)> {
    summing.map(|(algorithm, is_whole)| (algorithm.name(), if is_whole { WHOLE } else { "COMPOSITE" }))
}

fn summing_of(upload: &UploadRecord) -> Summing {
    let mut words = upload.note.split(' ').skip(1);
    Some((Algorithm::named(words.next()?).ok()?, words.next()? == WHOLE))
}
