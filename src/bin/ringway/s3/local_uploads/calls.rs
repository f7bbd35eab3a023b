//! Beginning, parts, lists and end of a local upload.

use std::sync::Mutex;
use std::time::{Instant, SystemTime};

use futures_util::future::{join_all, try_join_all};
use hyper::StatusCode;
use hyper::body::Bytes;
use ringway::internal::upload_for_parts;
use ringway::{NodeId, Shard};

use super::open::OpenUpload;
use crate::s3::answer::{Answer, Body, body_of, empty};
use crate::s3::call::Call;
use crate::s3::parts::{self, Part, Terms};
use crate::s3::relay::{self, Relayed};
use crate::s3::sender;
use crate::s3::upload_lists::{PartsPage, Row};
use crate::s3::wire::error::{Code, Result};

pub(in crate::s3) async fn begin(call: &Call, shard: &Shard, id: &str, terms: Terms) -> Result<()> {
    let is_drained = call.relayed.is_some() && call.service.engine.admin().is_drained().await == Ok(true);
    Code::ServiceUnavailable.unless(!is_drained, "a drained node begins no upload")?;
    let is_stopping = (call.service.readiness.is_stopping)();
    Code::ServiceUnavailable.unless(!is_stopping, "a node that stops begins no upload")?;
    call.service.uploads.add(OpenUpload {
        id: id.to_owned(),
        bucket: call.head.bucket.clone(),
        key: call.head.key.clone(),
        began: (SystemTime::now(), Instant::now()),
        terms,
        file: upload_for_parts(shard).await?,
        parts: Mutex::default(),
        used: Mutex::new(Instant::now()).into(),
        completing: tokio::sync::Mutex::default(),
    })
}

pub(in crate::s3) async fn put_part(call: &Call, body: Body) -> Result<Answer> {
    let upload = call.service.uploads.named(&call.head)?;
    let number = parts::number_of(&call.head)?;
    let writing = parts::receive(call, body, upload.terms.summing, |payload| payload.write(&upload.file));
    let (places, received) = upload.moving(Box::pin(writing)).await?;
    let part = Part::new(call, places, received);
    // The client may have sent another content for this number since.
    if call.sender.has_left() {
        return Err(sender::left());
    }
    call.grant.check()?;
    upload.parts().insert(number, part.clone());
    Ok(part.answer(call))
}

pub(in crate::s3) async fn abort(call: &Call) -> Result<Answer> {
    let upload = call.service.uploads.named(&call.head)?;
    let _no_completion = upload.completing.lock().await;
    // A completion may have ended the upload while this call waited for the lock.
    let still_open = call.service.uploads.named(&call.head)?;
    call.service.uploads.end(&still_open.id);
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Frees the uploads of a deleted bucket. A node that misses this keeps them for a day, but cannot complete them.
pub(in crate::s3) async fn end_everywhere(call: &Call, bucket: u64) {
    call.service.uploads.end_bucket(&call.head.bucket, bucket);
    let others = call.service.peers.others().await.unwrap_or_default();
    join_all(others.into_iter().map(|node| relay::ask(call, node, Relayed::Deleted(bucket), Bytes::new())))
        .await;
}

/// Does this node's part of `end_everywhere`.
pub(in crate::s3) fn end_of_bucket(call: &Call, bucket: u64) -> Answer {
    call.service.uploads.end_bucket(&call.head.bucket, bucket);
    empty(StatusCode::NO_CONTENT)
}

pub(in crate::s3) fn list_parts(call: &Call) -> Result<Answer> {
    let upload = call.service.uploads.named(&call.head)?;
    Ok(PartsPage::of(&call.head)?.answer(&call.head, &upload.parts()))
}

/// Returns the uploads of all nodes that answer. Those of a dead node have ended.
pub(in crate::s3) async fn rows(call: &Call) -> Result<Vec<Row>> {
    let others = call.service.peers.others().await?;
    let mut rows = try_join_all(others.into_iter().map(|node| rows_of(call, node))).await?.concat();
    rows.extend(own_rows(call));
    Ok(rows)
}

/// Tells another node the uploads of this one.
pub(in crate::s3) fn tell(call: &Call) -> Answer {
    Answer::new(body_of(serde_json::to_vec(&own_rows(call)).unwrap_or_default()))
}

fn own_rows(call: &Call) -> Vec<Row> {
    let all = call.service.uploads.all().into_iter().filter(|upload| upload.bucket == call.head.bucket);
    all.map(|upload| (upload.key.clone(), upload.id.clone(), upload.began.0)).collect()
}

async fn rows_of(call: &Call, node: NodeId) -> Result<Vec<Row>> {
    relay::json(relay::ask(call, node, Relayed::Uploads, Bytes::new()).await?).await
}
