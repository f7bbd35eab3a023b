//! Look-ups for the quotas and the expiry of buckets. Each is as current as a `get` by its handle, and has its errors.

#![expect(clippy::missing_errors_doc, reason = "the module names them")]

use super::shard::Shard;
use super::uploads::look;
use crate::base::buckets::{BUCKET_EXPIRY, BUCKET_RECORDS, BUCKET_SETTINGS, QUOTA_LABEL};
use crate::base::ids::{SegmentId, UnixNanos};
use crate::node::calls::read::Scope;
use crate::shard::buckets::{FirmUse, PastLimit};
use crate::shard::types::error::LocateError;
use crate::shard::types::upload_record::UploadRecord;
use crate::state::manifest::is_below_puts;

/// Entries that one page looks at. The shard's core does nothing else meanwhile.
const LOOKS_MAX: usize = 4096;
/// Most results of a page. With the longest paths, one batch can delete them.
const FOUND_MAX: usize = 200;

/// Room that a bucket takes, for a write to one path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BucketUse {
    /// Most bytes that the bucket may have.
    pub quota: Option<u64>,
    /// Bytes of its keys, of the parts of its open uploads, and of its past if that is promised.
    pub used: u64,
    /// Bytes that the write would free. With a promise, the version that it replaces stays.
    pub replaced: u64,
    /// Past of the bucket, if it may not give way.
    pub past: Option<FirmUse>,
}

/// Last time of a write that is old.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cutoff {
    /// Agreed time from which the other one was derived.
    pub present: UnixNanos,
    /// Time of that write.
    pub until: UnixNanos,
}

/// Old versions or uploads among some of a bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OldPage<T, Position> {
    /// Those that were found. A page may have none.
    pub found: Vec<T>,
    /// Position at which the next page begins.
    pub next: Option<Position>,
}

impl BucketUse {
    /// Returns the limit for which the past of the bucket refuses so many bytes, if that is the only reason.
    #[must_use]
    pub fn past_refuses(self, bytes: u64) -> Option<PastLimit> {
        let past = self.past?;
        let without_past = Self { used: self.used.saturating_sub(past.bytes), ..self };
        let is_for_quota = past.is_promised && !self.allows(bytes) && without_past.allows(bytes);
        past.refusal.or(is_for_quota.then_some(PastLimit::Quota))
    }

    /// Returns whether the quota allows so many bytes at the path. A write that adds nothing is always allowed,
    /// but under a promise each write leaves a version.
    #[must_use]
    pub fn allows(self, bytes: u64) -> bool {
        let added = bytes.saturating_sub(self.replaced);
        let is_promised = self.past.is_some_and(|past| past.is_promised);
        (added == 0 && !is_promised)
            || self.quota.is_none_or(|quota| self.used.saturating_add(added) <= quota)
    }
}

/// Returns `None` if the bucket does not exist. A stale handle also gets `None` for a bucket with a quota while this
/// node catches up with the log, because its manifest may then lack writes that were acknowledged long ago.
pub async fn bucket_use(shard: &Shard, bucket: &str, path: &str) -> Result<Option<BucketUse>, LocateError> {
    let bucket = bucket.to_owned();
    let path = path.to_owned();
    let is_stale = matches!(shard.scope(), Scope::Stale);
    let found = look(shard, move |shard| {
        let state = shard.replica.manifest();
        let record = state.by_path(&format!("{BUCKET_RECORDS}{bucket}"))?;
        let settings = state.by_path(&format!("{BUCKET_SETTINGS}{bucket}"));
        let quota = settings.and_then(|settings| settings.label(QUOTA_LABEL)?.parse().ok());
        if quota.is_some() && is_stale && !shard.replication.applies_log() {
            return None;
        }
        let used = shard.buckets.bytes_of(&bucket) + shard.uploads.bytes_of(record.id);
        let replaced = state.by_path(&path).map_or(0, |entry| entry.bytes);
        let past = shard.buckets.firm_use(&state, &bucket);
        Some(match past.filter(|past| past.is_promised) {
            // A replaced part leaves no version.
            Some(FirmUse { bytes, .. }) if is_below_puts(&path) => {
                BucketUse { quota, used: used + bytes, replaced, past }
            }
            Some(FirmUse { bytes, .. }) => BucketUse { quota, used: used + bytes, replaced: 0, past },
            None => BucketUse { quota, used, replaced, past },
        })
    });
    found.await
}

/// Lets the node report that the past of a bucket has cost it a put.
#[cfg(feature = "server")]
pub(crate) async fn note_refusal(shard: &Shard, bucket: &str, limit: PastLimit) -> Result<(), LocateError> {
    let bucket = bucket.to_owned();
    look(&shard.stale(), move |shard| shard.buckets.note_refusal(&bucket, limit)).await
}

/// Returns each bucket that has rules of expiry, with the ids of its record and of the rules.
pub async fn ruled_buckets(shard: &Shard) -> Result<Vec<(String, SegmentId, SegmentId)>, LocateError> {
    let found = look(shard, |shard| {
        let state = shard.replica.manifest();
        let later = state.after_path(Some(BUCKET_EXPIRY));
        let rules =
            later.map_while(|entry| Some((entry.path().as_str().strip_prefix(BUCKET_EXPIRY)?, entry.id)));
        let with_record = |(bucket, rules): (&str, _)| {
            Some((bucket.to_owned(), state.by_path(&format!("{BUCKET_RECORDS}{bucket}"))?.id, rules))
        };
        rules.filter_map(with_record).collect()
    });
    found.await
}

/// Returns the paths and ids of the versions below a prefix that were written up to a time, from a path on.
pub async fn old_versions(
    shard: &Shard,
    prefix: String,
    from: String,
    cutoff: Cutoff,
) -> Result<OldPage<(String, SegmentId), String>, LocateError> {
    let page = look(shard, move |shard| {
        let state = shard.replica.manifest();
        let written_at = shard.replica.ages_from(&state, cutoff.present);
        let entries = state.by_path(&from).into_iter().chain(state.after_path(Some(&from)));
        let mut entries = entries.take_while(|entry| entry.path().as_str().starts_with(&prefix));
        let old = entries.by_ref().take(LOOKS_MAX).filter(|entry| written_at(entry) <= cutoff.until);
        let found = old.take(FOUND_MAX).map(|entry| (entry.path().as_str().to_owned(), entry.id)).collect();
        OldPage { found, next: entries.next().map(|entry| entry.path().as_str().to_owned()) }
    });
    page.await
}

/// Returns the open uploads of an owner with a prefix that have begun up to a time, from a key and a name on.
pub async fn old_uploads(
    shard: &Shard,
    owner: SegmentId,
    prefix: String,
    from: (String, String),
    cutoff: Cutoff,
) -> Result<OldPage<UploadRecord, (String, String)>, LocateError> {
    let page = look(shard, move |shard| {
        let state = shard.replica.manifest();
        let written_at = shard.replica.ages_from(&state, cutoff.present);
        let mut found = shard.uploads.list(owner, from.0, from.1, FOUND_MAX + 1);
        found.retain(|upload| upload.key.starts_with(&prefix));
        let next = found.split_off(found.len().min(FOUND_MAX)).pop().map(|upload| (upload.key, upload.name));
        found.retain(|upload| {
            state.by_path(&upload.path(None)).is_some_and(|entry| written_at(entry) <= cutoff.until)
        });
        OldPage { found, next }
    });
    page.await
}
