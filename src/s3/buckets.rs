//! Buckets. One exists while its record does. A deleted one leaves an empty file under its folder's name, so the
//! manifest itself refuses further keys.

use std::future::ready;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use hyper::StatusCode;

use super::answer::{Answer, Body, With, body_of, document, empty, owner, time_text};
use super::attempt::Attempt;
use super::call::Call;
use super::commit::{RACES_MAX, conflict, find};
use super::payload::Payload;
use super::relay::{self, Relayed};
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Error, Result};
use super::wire::names::{RECORDS, record_of};
use super::wire::xml::{Element, Xml};
use crate::base::buckets::{BUCKET_EXPIRY, DELETED_BUCKET};
use crate::base::ids::{NodeId, SegmentId, ShardId};
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;

const LISTED_MAX: usize = 10_000;
/// Most files that one batch adopts. With the longest paths and labels, that fits into an entry of the log.
const ADOPTED_MAX: usize = 32;

/// Checks that a bucket exists now.
pub(super) async fn check(shard: &Shard, bucket: &str) -> Result<()> {
    id(shard, bucket).await.map(drop)
}

/// Returns the id of a bucket that exists now. A bucket that is created again has another one.
pub(super) async fn id(shard: &Shard, bucket: &str) -> Result<SegmentId> {
    let record = find(shard, &record_of(bucket)).await?;
    Ok(record.ok_or_else(absent)?.id)
}

pub(super) fn absent() -> Error {
    Code::NoSuchBucket.because("the bucket does not exist")
}

/// Checks that a bucket has existed, without a question to the leader. It has no keys if it was deleted since.
pub(super) async fn check_known(shard: &Shard, bucket: &str) -> Result<()> {
    match find(&shard.stale(), &record_of(bucket)).await {
        Ok(Some(_)) => Ok(()),
        Ok(None) | Err(_) => check(shard, bucket).await,
    }
}

/// Does some work on the keys of a bucket. A failure that the bucket's deletion explains says so.
pub(super) async fn within<T>(
    shard: &Shard,
    bucket: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    check_known(shard, bucket).await?;
    explained(shard, bucket, work.await).await
}

/// Returns the result of some work, or that its bucket does not exist if that explains its failure.
pub(super) async fn explained<T>(shard: &Shard, bucket: &str, done: Result<T>) -> Result<T> {
    if done.as_ref().is_err_and(|error| matches!(error.code, Code::NoSuchKey | Code::InvalidArgument)) {
        check(shard, bucket).await?;
    }
    done
}

pub(super) async fn create(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let bucket = &call.head.bucket;
    let asked = Payload::of_request(call, body, None)?.document().await?;
    if !asked.is_empty() {
        let wishes = Element::parse(&asked, "CreateBucketConfiguration")?.children;
        let is_plain = |wish: &Element| wish.name == "LocationConstraint" || wish.children.is_empty();
        Code::NotImplemented.unless(
            wishes.iter().all(is_plain),
            "CreateBucket takes only a region: a bucket has no tags, zone or type",
        )?;
    }
    let adoption = call.rules.settings.adopts_folders.then(|| Attempt::plain(call));
    if !make(shard, bucket, &attempt(call), adoption.as_ref(), Batch::new).await? {
        attempt(call).end_earlier(shard).await?;
    }
    Ok(created(bucket))
}

/// Makes a bucket as CreateBucket does, for an operator. Returns false if it exists.
/// The bucket's record may use the reserve, so that a restore works on a full disk.
///
/// # Errors
/// The status of HTTP that S3 would answer with, and the reason.
pub(crate) async fn make_bucket(
    shard: &Shard,
    bucket: &str,
    adopts: bool,
) -> std::result::Result<bool, (u16, String)> {
    let attempt = Attempt { token: None, turn: None, has_left: Arc::new(|| false), grant: None };
    let made =
        make(shard, bucket, &attempt, adopts.then_some(&attempt), || Batch::new().using_reserve()).await;
    made.map_err(|error| (error.code.status().as_u16(), error.message))
}

/// Makes a bucket, and returns false if it exists. With an `adoption`, the bucket takes the files in its folder over.
/// `empty` begins the batch.
async fn make(
    shard: &Shard,
    bucket: &str,
    attempt: &Attempt,
    adoption: Option<&Attempt>,
    empty: fn() -> Batch,
) -> Result<bool> {
    let record = record_of(bucket);
    let folder = format!("the shard has other files under the name {bucket:?}");
    for _ in 0..RACES_MAX {
        if find(shard, &record).await?.is_some() {
            return Ok(false);
        }
        let left = find(shard, bucket).await?;
        let is_ours =
            left.as_ref().is_none_or(|file| file.labels.iter().any(|(name, _)| name == DELETED_BUCKET));
        Code::BucketAlreadyExists.unless(is_ours, &folder)?;
        if let Some(adoption) = adoption {
            adopt(adoption, shard, bucket).await?;
        }
        // An interrupted restore leaves rules without their bucket. They must not take the keys of this one.
        let former_rules = find(shard, &format!("{BUCKET_EXPIRY}{bucket}")).await?;
        let batch = || async {
            let batch = empty().require(Condition::not_registered(&record));
            let batch = former_rules.iter().fold(batch, |batch, rules| batch.delete(&rules.path));
            let batch = match &left {
                Some(file) => batch.require(Condition::segment(bucket, file.id)).delete(bucket),
                None if adoption.is_some() => batch.require(Condition::not_registered(bucket)),
                // The manifest refuses this file if the folder has any.
                None => batch.require(Condition::not_registered(bucket)).put(bucket, "").delete(bucket),
            };
            Ok(batch.put(&record, ""))
        };
        match attempt.commit(shard, batch).await {
            Err(ChangeError::ConditionFailed { .. }) => {}
            Err(error @ ChangeError::Refused { .. }) if !error.is_superseded() => {
                return Err(Code::BucketAlreadyExists
                    .because(folder + "; `s3.adopt_folders` lets a bucket take them over"));
            }
            done => return Ok(done.map(|()| true)?),
        }
    }
    Err(conflict())
}

/// Makes objects of the registered files in a bucket's folder. Their origin would keep them after a deletion.
async fn adopt(attempt: &Attempt, shard: &Shard, bucket: &str) -> Result<()> {
    let registered = shard.list(format!("{bucket}/")).try_filter(|info| ready(info.origin != NodeId(0)));
    let mut batches = pin!(registered.try_chunks(ADOPTED_MAX));
    while let Some(some) = batches.try_next().await.map_err(|failed| failed.1)? {
        let batch =
            || ready(Ok(some.iter().fold(Batch::new(), |batch, one| batch.rename(&one.path, &one.path))));
        attempt.commit(shard, batch).await?;
    }
    Ok(())
}

fn attempt(call: &Call) -> Attempt {
    Attempt::of(call, &call.head.bucket, &Conditions::default(), String::new)
}

fn created(bucket: &str) -> Answer {
    empty(StatusCode::OK).with("location", format_args!("/{bucket}"))
}

pub(super) async fn delete(call: &Call, shard: &Shard) -> Result<Answer> {
    let bucket = &call.head.bucket;
    let record = record_of(&call.head.bucket);
    check(shard, bucket).await?;
    let batch = || async {
        let batch = Batch::new().require(Condition::registered(&record)).delete(&record);
        // The rules would take the keys that a restore brings back.
        Ok(batch.delete(format!("{BUCKET_EXPIRY}{bucket}")).put(bucket, "").label(DELETED_BUCKET, ""))
    };
    match attempt(call).commit(shard, batch).await {
        Err(ChangeError::ConditionFailed { .. }) => {
            Err(Code::NoSuchBucket.because("the bucket does not exist"))
        }
        Err(error @ ChangeError::Refused { .. }) if !error.is_superseded() => {
            Err(Code::BucketNotEmpty.because("the bucket has keys"))
        }
        done => Ok(done.map(|()| empty(StatusCode::NO_CONTENT))?),
    }
}

pub(super) async fn list(call: &Call) -> Result<Answer> {
    if let Some(Relayed::Buckets(shard)) = call.relayed {
        let mut found = records(&call.service.shard(ShardId(shard))?).await?;
        found.retain(|(name, _)| call.key.may_use(name));
        return Ok(Answer::new(body_of(serde_json::to_vec(&found).expect("names and numbers serialise"))));
    }
    let head = &call.head;
    let shards = call.service.shards(false).await?;
    let prefix = head.parameter("prefix");
    let first = head.parameter("continuation-token").unwrap_or_default();
    let most = head.number("max-buckets")?.unwrap_or(LISTED_MAX).clamp(1, LISTED_MAX);
    let mut all = Vec::new();
    for some in shards.chunks(16) {
        all.extend(
            try_join_all(some.iter().map(|shard| records_anywhere(call, *shard)))
                .await?
                .into_iter()
                .flatten(),
        );
    }
    all.retain(|(name, _)| {
        call.key.may_use(name) && name.starts_with(prefix.unwrap_or_default()) && **name >= *first
    });
    all.sort();
    let mut xml = Xml::new("ListAllMyBucketsResult");
    xml.group("Owner", owner).group("Buckets", |xml| {
        for (name, nanos) in all.iter().take(most) {
            let time = time_text(UNIX_EPOCH + Duration::from_nanos(*nanos));
            xml.group("Bucket", |xml| _ = xml.leaf("Name", name).leaf("CreationDate", time));
        }
    });
    xml.maybe("ContinuationToken", all.get(most).map(|(name, _)| name)).maybe("Prefix", prefix);
    Ok(document(xml))
}

async fn records_anywhere(call: &Call, shard: ShardId) -> Result<Vec<(String, u64)>> {
    match relay::ask_holder(call, shard, Relayed::Buckets(shard.0)).await? {
        Some(answer) => relay::json(answer).await,
        None => records(&call.service.shard(shard)?).await,
    }
}

/// Returns the buckets of a shard, with the times of their creation.
async fn records(shard: &Shard) -> Result<Vec<(String, u64)>> {
    let records =
        shard.list(RECORDS).map_ok(|info| (info.path[RECORDS.len()..].to_owned(), info.sealed_at.0));
    records.try_collect().await.map_err(Error::from)
}
