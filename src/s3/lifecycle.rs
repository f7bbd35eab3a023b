//! Gets, puts and deletes the rules of expiry of a bucket. `daemon::buckets::expiry` obeys them.

use std::future::ready;

use hyper::StatusCode;

use super::answer::{Answer, Body, document, empty};
use super::attempt::Attempt;
use super::buckets;
use super::call::{Call, digest_of};
use super::payload::Payload;
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Result};
use super::wire::expiry::ExpiryRules;
use super::wire::names::record_of;
use crate::base::buckets::{BUCKET_EXPIRY, RULES_LABEL};
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;
use crate::shard::types::error::LocateError;

pub(super) async fn get(call: &Call, shard: &Shard) -> Result<Answer> {
    buckets::check(shard, &call.head.bucket).await?;
    let path = path_of(call);
    let stored = match repeat(shard, |_| async { shard.get(&path).await?.read(..).await }).await {
        Err(LocateError::NotFound) => {
            return Err(Code::NoSuchLifecycleConfiguration.because("the bucket has no rules of expiry"));
        }
        stored => stored?,
    };
    let rules: ExpiryRules = serde_json::from_slice(&stored).map_err(|why| {
        Code::ServiceUnavailable.because(format_args!("the bucket's rules are not understood: {why}"))
    })?;
    Ok(document(rules.document()))
}

pub(super) async fn put(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let sent = Payload::of_request(call, body, None)?.document().await?;
    let record = buckets::id(shard, &call.head.bucket).await?;
    let rules = ExpiryRules::parse(&sent)?;
    let stored = serde_json::to_string(&rules).expect("plain values serialise");
    let enabled = rules.rules.iter().filter(|rule| rule.is_enabled).count().to_string();
    let exists = Condition::segment(record_of(&call.head.bucket), record);
    let batch = || {
        Batch::new().require(exists.clone()).put(path_of(call), stored.clone()).label(RULES_LABEL, &enabled)
    };
    commit(call, shard, &stored, batch).await.map(|()| empty(StatusCode::OK))
}

pub(super) async fn delete(call: &Call, shard: &Shard) -> Result<Answer> {
    buckets::check(shard, &call.head.bucket).await?;
    commit(call, shard, "", || Batch::new().delete(path_of(call))).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Commits as a put of a key does, so that no stale attempt replaces later rules.
async fn commit(call: &Call, shard: &Shard, content: &str, batch: impl Fn() -> Batch) -> Result<()> {
    let attempt = Attempt::of(call, &path_of(call), &Conditions::default(), || digest_of(&[content]));
    match attempt.commit(shard, || ready(Ok(batch()))).await {
        Err(ChangeError::ConditionFailed { .. }) => Err(buckets::absent()),
        done => Ok(done?),
    }
}

fn path_of(call: &Call) -> String {
    format!("{BUCKET_EXPIRY}{}", call.head.bucket)
}
