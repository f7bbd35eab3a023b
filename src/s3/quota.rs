//! Refuses a write that would take a bucket beyond its quota, or its past beyond its room. Writes that commit together
//! do not see each other.

use super::buckets;
use super::wire::error::{Code, Result};
use crate::handles::bucket_limits::{BucketUse, bucket_use, note_refusal};
use crate::handles::shard::Shard;
use crate::shard::buckets::FirmUse;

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

    /// Returns the bytes by which a content of this size makes the bucket grow, if the bucket has a quota.
    pub(super) fn added_by(&self, bytes: u64) -> Option<u64> {
        self.known.quota.map(|_| bytes.saturating_sub(self.known.replaced))
    }

    /// Checks that the path may get so many bytes.
    pub(super) async fn check(&self, bytes: u64) -> Result<()> {
        if refusal(self.known, self.bucket, bytes).is_none() {
            return Ok(());
        }
        let now = Box::pin(current(self.shard, self.bucket, self.path)).await?;
        if let Some(limit) = now.past_refuses(bytes) {
            let _the_client_is_told = Box::pin(note_refusal(self.shard, self.bucket, limit)).await;
        }
        refusal(now, self.bucket, bytes).map_or(Ok(()), |(code, message)| code.unless(false, message))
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

/// Returns why a bucket takes no write of so many bytes, with the remedy.
fn refusal(room: BucketUse, bucket: &str, bytes: u64) -> Option<(Code, String)> {
    let BucketUse { quota, used, past, .. } = room;
    let forget = || format!("erase the old versions with `ringway bucket forget {bucket}`");
    let shorten =
        || format!("shorten the time with `ringway bucket set {bucket} --keep TIME`, or {}", forget());
    if let Some(FirmUse { is_promised, refusal: Some(limit), .. }) = past {
        let (why, remedy) = match is_promised {
            true => ("`--keep` promises", shorten()),
            false => ("a restore holds", format!("let the restore end, or {}", forget())),
        };
        let message = format!("the old versions that {why} have filled {}; {remedy}", limit.words());
        return Some((Code::InsufficientStorage, message));
    }
    let quota = quota.filter(|_| !room.allows(bytes))?;
    let message = match past.filter(|past| past.is_promised && past.bytes > 0) {
        Some(FirmUse { bytes, .. }) => format!(
            "the bucket has {used} bytes, of which {bytes} are old versions that `--keep` promises, and its quota is \
             {quota}; raise it with `ringway bucket set`, {}",
            shorten()
        ),
        None => format!(
            "the bucket has {used} bytes in keys and open uploads, and its quota is {quota}; delete some, or raise it \
             with `ringway bucket set`"
        ),
    };
    Some((Code::QuotaExceeded, message))
}
