//! CompleteMultipartUpload. The object has the upload's id, so any node answers a retry.

use std::future::ready;
use std::sync::Arc;

use hyper::body::Bytes;

use super::answer::{Answer, Body, body_of, document, quoted};
use super::attempt::{Attempt, Token};
use super::call::{Call, digest_of};
use super::commit::{Change, RACES_MAX, check_conditions, conflict, find, labelled};
use super::parts::{self, PARTS_MAX, etag_of};
use super::payload::{self, DOCUMENT_BYTES_MAX, Payload};
use super::sender::{self, Audience};
use super::upload_id::{conditions_of, label_of, name_of, unknown, upload_id};
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Result};
use super::wire::metadata::Metadata;
use super::wire::names::path_of;
use super::wire::xml::{Element, Xml};
use super::{buckets, uploads};
use crate::base::ids::SegmentId;
use crate::handles::shard::Shard;
use crate::handles::uploads::Uploads;
use crate::shard::types::batch::Batch;
use crate::shard::types::upload_record::UploadRecord;

pub(super) async fn complete(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let request = payload::whole(body, DOCUMENT_BYTES_MAX).await?;
    let audience = audience(call, &request);
    let _alone = audience.turn.lock().await;
    let error = match Box::pin(join_and_commit(call, shard, &request, Arc::clone(&audience))).await {
        Ok(metadata) => return Ok(completed(call, &metadata)),
        Err(error) => error,
    };
    // Any step fails in its own way if the upload ends meanwhile, perhaps by another attempt of this completion.
    match uploads::named(call, shard).await {
        Err(ended) if ended.code == Code::NoSuchUpload => {
            let retried = Box::pin(answer_retry(call, shard, body_of(request))).await;
            retried.map_err(|later| if error.code == Code::InternalError { error } else { later })
        }
        Err(unsure) if error.code != Code::InternalError => Err(unsure),
        Ok(_) | Err(_) => Err(error),
    }
}

/// Checks the parts that a request lists. Returns their upload, the object's metadata, and their ids.
pub(super) async fn assemble(
    call: &Call,
    shard: &Shard,
    request: &Bytes,
) -> Result<(UploadRecord, Metadata, Vec<SegmentId>)> {
    let upload = uploads::named(call, shard).await?;
    let current = shard.stale();
    let terms = uploads::terms_of(&current, &upload).await?;
    let all = uploads::parts_of(&current, &upload, 0, PARTS_MAX.into()).await?;
    let (metadata, ids) = parts::assemble(call, &terms, all, request).await?;
    Ok((upload, metadata, ids))
}

async fn join_and_commit(
    call: &Call,
    shard: &Shard,
    request: &Bytes,
    audience: Arc<Audience>,
) -> Result<Metadata> {
    let (upload, metadata, ids) = assemble(call, shard, request).await?;
    let path = path_of(&call.head.bucket, &call.head.key)?;
    let conditions = conditions_of(&call.head)?;
    check_conditions(shard, &path, &conditions).await?;
    if audience.has_left() {
        return Err(sender::left());
    }
    let mut change = change(call, shard, &path, &conditions, &metadata.etag);
    change.attempt.has_left = Arc::new(move || audience.has_left());
    change.has_own_condition = true;
    change.may_be_done = false;
    let labels = metadata.labels();
    let committed = async {
        let joined = Uploads(shard).join(&ids, metadata.parts.iter().sum()).await?;
        let batch =
            || ready(Ok(upload.end_with(labelled(Batch::new().put(&path, joined.content()), &labels))));
        for _ in 0..RACES_MAX {
            if change.commit(batch).await? {
                return Ok(());
            }
            uploads::named(call, shard).await?;
        }
        Err(conflict())
    };
    match committed.await {
        Err(error) if error.code == Code::NoSuchKey => {
            check_conditions(shard, &path, &conditions).await?;
            Err(Code::ServiceUnavailable.because("a part was sent again during the completion"))
        }
        done => done.map(|()| metadata),
    }
}

/// Answers for an upload that has ended. That succeeds if these very parts have made an object.
pub(super) async fn answer_retry(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let head = &call.head;
    let path = path_of(&call.head.bucket, &call.head.key).map_err(|_| unknown())?;
    buckets::check(shard, &head.bucket).await?;
    let listed = Payload::without_checksum(call, body)?.document().await?;
    let listed = Element::parse(&listed, "CompleteMultipartUpload").map_err(|_| unknown())?;
    let tags = listed.all("Part").map(|part| part.value("ETag").unwrap_or_default().trim().trim_matches('"'));
    let id = upload_id(head);
    let conditions = Conditions::default();
    let etag = etag_of(id, &Vec::from_iter(tags));
    let found = find(shard, &path).await?.map(|info| Metadata::of_object(&info));
    if let Some(own) = found.filter(|found| found.upload == Some(label_of(id)) && found.etag == etag) {
        return Ok(completed(call, &own));
    }
    let rest = |batch| UploadRecord::delete(&name_of(id), batch);
    change(call, shard, &path, &conditions, &etag).earlier_with(rest).await?.ok_or_else(unknown)?;
    Ok(completed(call, &Metadata { etag, ..Metadata::default() }))
}

/// Joins the requests for this very completion. It commits while any of them waits, so that a client whose time-out is
/// shorter than the completion still gets its object.
fn audience(call: &Call, request: &Bytes) -> Arc<Audience> {
    let head = &call.head;
    let tags = ["if-match", "if-none-match"].map(|name| head.header(name).unwrap_or_default());
    let parts = String::from_utf8_lossy(request);
    let work = digest_of(&[&head.bucket, &head.key, upload_id(head), tags[0], tags[1], &parts]);
    call.service.audiences.join(work, &call.sender)
}

/// Returns the change of a completion. Its token stands for the upload, and for the parts that the tag comes from.
fn change<'a>(
    call: &Call,
    shard: &'a Shard,
    path: &'a str,
    conditions: &'a Conditions,
    etag: &str,
) -> Change<'a> {
    let token = digest_of(&[upload_id(&call.head), path, etag]);
    let attempt = Attempt { token: Some(Token::Unique(token)), ..Attempt::plain(call) };
    Change { shard, path, conditions, attempt, may_be_done: true, has_own_condition: false }
}

fn completed(call: &Call, metadata: &Metadata) -> Answer {
    let mut xml = Xml::new("CompleteMultipartUploadResult");
    xml.leaf("Location", location(call)).leaf("Bucket", &call.head.bucket).leaf("Key", &call.head.key);
    xml.leaf("ETag", quoted(&metadata.etag));
    if let Some(sum) = &metadata.checksum {
        xml.leaf(&sum.algorithm.element(), &sum.value).leaf("ChecksumType", sum.kind());
    }
    document(xml)
}

/// Returns the URL at which the client has asked. A proxy tells whether that had TLS.
fn location(call: &Call) -> String {
    let head = &call.head;
    let told = head.header("x-forwarded-proto").and_then(|all| all.split(',').next());
    let has_tls =
        told.map_or(call.rules.settings.has_tls, |first| first.trim().eq_ignore_ascii_case("https"));
    let scheme = if has_tls { "https" } else { "http" };
    format!("{scheme}://{}{}", head.header("host").unwrap_or_default(), head.uri.path())
}
