//! Makes a bucket, and sets the time for which it can be restored.

use ringway::internal::buckets::{BUCKET_SETTINGS, KEEP_LABEL};
use ringway::{Batch, ChangeError, Engine, LocateError, SegmentInfo, Shard, block_on, repeat};
use serde::{Deserialize, Serialize};

use super::members::{self, Question, ask, writer_of};
use crate::daemon::http::{Refusal, declined, unavailable};
use crate::daemon::s3::{self, record_of};

/// Level from which on a bucket has settings and a past.
const LEVEL: u32 = 17;

/// Request to make a bucket, or to set its time.
#[derive(Serialize, Deserialize, Clone)]
#[serde(deny_unknown_fields)]
pub(crate) struct BucketChange {
    pub(crate) bucket: String,
    /// Whether the bucket is made. Otherwise its time is set.
    #[serde(default)]
    pub(crate) create: bool,
    /// Time for which the trash keeps the bucket's versions. `None` leaves that to each node's `[trash]`.
    #[serde(default)]
    pub(crate) keep_seconds: Option<u64>,
}

/// Result of such a request.
#[derive(Serialize, Deserialize)]
pub(crate) struct BucketChanged {
    pub(crate) bucket: String,
    pub(crate) shard: u32,
    /// Whether the bucket was not as asked already.
    pub(crate) changed: bool,
}

/// Has a change performed by the node that writes the bucket's shard.
pub(crate) fn change(engine: &Engine, change: BucketChange) -> Result<BucketChanged, Refusal> {
    if change.create && change.keep_seconds.is_some() {
        return Err((400, "make the bucket first, and then set keep_seconds".to_owned()));
    } else if !change.create {
        check_level(engine)?;
    }
    let shard = members::shard_of(engine, &change.bucket, change.create)?;
    ask(engine, writer_of(engine, shard)?, &Question::Change { shard: shard.0, change })
}

pub(super) fn perform(shard: &Shard, change: &BucketChange) -> Result<BucketChanged, Refusal> {
    let BucketChange { bucket, create, keep_seconds } = change;
    let changed = if *create { make(shard, bucket)? } else { set_keep(shard, bucket, *keep_seconds)? };
    Ok(BucketChanged { bucket: bucket.clone(), shard: shard.id().0, changed })
}

/// Makes a bucket. Returns false if it exists.
pub(super) fn make(shard: &Shard, bucket: &str) -> Result<bool, Refusal> {
    let adopts = s3::figures::settings().is_some_and(|settings| settings.adopts_folders);
    block_on(s3::make_bucket(shard, bucket, adopts))
        .map_err(|(status, why)| declined(matches!(status, 500 | 503), why))
}

pub(super) fn check_level(engine: &Engine) -> Result<(), Refusal> {
    match engine.admin().level().wait().map_err(unavailable)?.level {
        LEVEL.. => Ok(()),
        level => Err((
            409,
            format!(
                "this needs level {LEVEL}, and the cluster has {level}; upgrade all nodes, then run \
                 `ringway members raise-level`"
            ),
        )),
    }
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
        error,
    )
}

fn set_keep(shard: &Shard, bucket: &str, seconds: Option<u64>) -> Result<bool, Refusal> {
    let path = format!("{BUCKET_SETTINGS}{bucket}");
    let mut labels = find(shard, &path)?.map(|settings| settings.labels).unwrap_or_default();
    let before = labels.iter().find(|(name, _)| name == KEEP_LABEL).and_then(|(_, value)| value.parse().ok());
    labels.retain(|(name, _)| name != KEEP_LABEL);
    labels.extend(seconds.map(|seconds| (KEEP_LABEL.to_owned(), seconds.to_string())));
    // The settings of a deleted bucket still decide about its trash.
    let is_known = before.is_some() || find(shard, &record_of(bucket))?.is_some();
    if !is_known {
        return Err((409, format!("there is no bucket {bucket:?}; see `ringway bucket list`")));
    } else if before == seconds {
        return Ok(false);
    }
    let batch = || match labels.is_empty() {
        true => Batch::new().delete(&path),
        false => {
            labels.iter().fold(Batch::new().put(&path, ""), |batch, (name, value)| batch.label(name, value))
        }
    };
    commit(shard, batch).map_err(|error| refusal_of(&error))?;
    Ok(true)
}
