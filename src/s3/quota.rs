//! Refuses a write that would take a bucket beyond its quota. Writes that commit together do not see each other.

use super::buckets;
use super::wire::error::{Code, Result};
use crate::handles::bucket_limits::{BucketUse, bucket_use};
use crate::handles::shard::Shard;

/// Room of a bucket that exists, for a write to one path.
pub(super) struct Quota<'a> {
    shard: &'a Shard,
    bucket: &'a str,
    path: &'a str,
    known: BucketUse,
}

impl<'a> Quota<'a> {
    /// Reads the bucket as this node knows it. The leader is asked before a refusal, and while the node catches up.
    pub(super) async fn of(shard: &'a Shard, bucket: &'a str, path: &'a str) -> Result<Self> {
        let known = match bucket_use(&shard.stale(), bucket, path).await {
            Ok(Some(known)) => known,
            Ok(None) | Err(_) => Box::pin(current(shard, bucket, path)).await?,
        };
        Ok(Self { shard, bucket, path, known })
    }

    /// Checks that the path may get so many bytes.
    pub(super) async fn check(&self, bytes: u64) -> Result<()> {
        if self.known.allows(bytes) {
            return Ok(());
        }
        let now = Box::pin(current(self.shard, self.bucket, self.path)).await?;
        let BucketUse { quota, used, .. } = now;
        let message = format!(
            "the bucket has {used} bytes in keys and open uploads, and its quota is {}; delete some, or raise it \
             with `ringway bucket set`",
            quota.unwrap_or_default()
        );
        Code::QuotaExceeded.unless(now.allows(bytes), message)
    }

    /// Checks that once more, with the writes that have committed while a content arrived.
    pub(super) async fn check_again(&self, bytes: u64) -> Result<()> {
        if self.known.quota.is_none() {
            return Ok(());
        }
        Box::pin(async { Self::of(self.shard, self.bucket, self.path).await?.check(bytes).await }).await
    }
}

async fn current(shard: &Shard, bucket: &str, path: &str) -> Result<BucketUse> {
    bucket_use(shard, bucket, path).await?.ok_or_else(buckets::absent)
}
