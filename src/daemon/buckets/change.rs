//! Makes a bucket, and sets its quota and the time for which it can be restored.

use serde::{Deserialize, Serialize};

use super::members::{self, Question, ask, writer_of};
use crate::base::buckets::{BUCKET_SETTINGS, KEEP_LABEL, QUOTA_LABEL};
use crate::daemon::http::{Refusal, conflict, declined, invalid, unavailable};
use crate::handles::engine::Engine;
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::s3::{self, record_of};
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;
use crate::shard::types::error::LocateError;
use crate::shard::types::lookup::SegmentInfo;
use crate::uring::block_on;

/// Number of times that others may change the settings between the look at them and the commit.
const RACES_MAX: usize = 16;

/// Request to make a bucket, to set its quota, or else to set its time.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct BucketChange {
    /// Name of the bucket.
    pub bucket: String,
    /// Whether the bucket is made. Otherwise the request sets its quota, or else its time in the trash.
    #[serde(default)]
    pub create: bool,
    /// Time for which the trash keeps the bucket's versions. 0 keeps nothing, and `None` leaves it to each node. It
    /// must be `None` with `create`.
    #[serde(default)]
    pub keep_seconds: Option<u64>,
    /// Most bytes of the bucket's keys and parts. 0 removes the quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
}

/// Result of such a request.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BucketChanged {
    /// Name of the bucket.
    pub bucket: String,
    /// Shard of the bucket.
    pub shard: u32,
    /// Whether the bucket was not as asked already.
    pub changed: bool,
}

/// Has a change performed by the node that writes the bucket's shard.
pub fn change(engine: &Engine, change: BucketChange) -> Result<BucketChanged, Refusal> {
    if change.create && change.keep_seconds.is_some() {
        return Err(invalid("make the bucket first, and then set keep_seconds"));
    } else if change.quota_bytes.is_some() && (change.create || change.keep_seconds.is_some()) {
        return Err(invalid("set quota_bytes in a request of its own"));
    }
    let shard = members::shard_of(engine, &change.bucket, change.create)?;
    ask(engine, writer_of(engine, shard)?, &Question::Change { shard: shard.0, change })
}

pub(super) fn perform(
    engine: &Engine,
    shard: &Shard,
    change: &BucketChange,
) -> Result<BucketChanged, Refusal> {
    let BucketChange { bucket, create, keep_seconds, quota_bytes } = change;
    let changed = match quota_bytes {
        _ if *create => make(engine, shard, bucket)?,
        Some(bytes) => set(shard, bucket, QUOTA_LABEL, Some(*bytes).filter(|bytes| *bytes > 0))?,
        None => set(shard, bucket, KEEP_LABEL, *keep_seconds)?,
    };
    Ok(BucketChanged { bucket: bucket.clone(), shard: shard.id().0, changed })
}

/// Makes a bucket. Returns false if it exists.
pub(super) fn make(engine: &Engine, shard: &Shard, bucket: &str) -> Result<bool, Refusal> {
    let adopts = s3::figures::settings(engine).is_some_and(|settings| settings.adopts_folders);
    block_on(s3::make_bucket(shard, bucket, adopts))
        .map_err(|(status, why)| declined(matches!(status, 500 | 503), Refusal::new(status, why).error))
}

/// Returns the present version of a path.
pub(super) fn find(shard: &Shard, path: &str) -> Result<Option<SegmentInfo>, Refusal> {
    match block_on(repeat(shard, |_| shard.get(path))) {
        Ok(found) => Ok(Some(found.info().clone())),
        Err(LocateError::NotFound) => Ok(None),
        Err(error) => Err(members::unread(shard, &error)),
    }
}

/// Commits a batch once, and repeats it for as long as that may help.
pub(super) fn commit(shard: &Shard, batch: impl Fn() -> Batch) -> Result<(), ChangeError> {
    block_on(repeat(shard, |token| shard.commit(batch().once(token)))).map(drop)
}

pub(super) fn refusal_of(error: &ChangeError) -> Refusal {
    declined(
        error.is_retryable() || matches!(error, ChangeError::Stopped | ChangeError::NotHolder { .. }),
        error.clone(),
    )
}

/// Sets or removes one label of a bucket's settings, and keeps the others. Returns whether it was different.
fn set(shard: &Shard, bucket: &str, label: &str, value: Option<u64>) -> Result<bool, Refusal> {
    let path = format!("{BUCKET_SETTINGS}{bucket}");
    for _ in 0..RACES_MAX {
        let (unchanged, mut labels) = match find(shard, &path)? {
            Some(settings) => (Condition::segment(&path, settings.id), settings.labels),
            None => (Condition::not_registered(&path), Vec::new()),
        };
        let before = labels.iter().find(|(name, _)| name == label).and_then(|(_, value)| value.parse().ok());
        labels.retain(|(name, _)| name != label);
        labels.extend(value.map(|value| (label.to_owned(), value.to_string())));
        // The settings of a deleted bucket still decide about its trash, and about a bucket of the same name.
        let is_known = before.is_some() || find(shard, &record_of(bucket))?.is_some();
        if !is_known {
            return Err(conflict(format!("there is no bucket {bucket:?}; see `ringway bucket list`")));
        } else if before == value {
            return Ok(false);
        }
        // A shorter time is what frees a full disk.
        let batch = || {
            let batch = Batch::new().using_reserve().require(unchanged.clone());
            let batch = if labels.is_empty() { batch.delete(&path) } else { batch.put(&path, "") };
            labels.iter().fold(batch, |batch, (name, value)| batch.label(name, value))
        };
        match commit(shard, batch) {
            Err(ChangeError::ConditionFailed { .. }) => {}
            done => return done.map(|()| true).map_err(|error| refusal_of(&error)),
        }
    }
    Err(unavailable("other commands keep changing the bucket's settings"))
}
