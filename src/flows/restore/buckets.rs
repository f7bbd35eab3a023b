//! Rules for restored objects that are keys of a bucket, or that describe one.

use std::collections::{BTreeMap, BTreeSet};

use super::writer::Step;
use crate::base::buckets::{
    BUCKET_EXPIRY, BUCKET_RECORDS, BUCKET_RESTORES, DELETED_BUCKET, bucket_of, describes_bucket,
};
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;
use crate::shard::types::lookup::SegmentInfo;

/// Prepares a shard for a batch, and returns for each step whether it is needed. Only the steps that bring an object
/// back with its first time count, because the restore of a bucket makes its target itself.
///
/// A key must not meet the marker that the deletion of its bucket has left, so that marker goes, and the bucket exists
/// again. A bucket that exists keeps its record, its settings and its rules.
pub(super) async fn make_way(shard: &Shard, steps: &[&Step]) -> Result<Vec<bool>, ChangeError> {
    let returning = || steps.iter().filter(|step| step.first_put.is_some());
    let has_record =
        |bucket: &str| returning().any(|step| step.path.strip_prefix(BUCKET_RECORDS) == Some(bucket));
    let buckets = returning().filter_map(|step| bucket_of(&step.path)).map(str::to_owned);
    for (bucket, marker) in find(shard, buckets.collect()).await? {
        if is_marker(&marker.labels) {
            let attempt = |token: String| {
                let batch =
                    Batch::new().once(token).using_reserve().require(Condition::segment(&bucket, marker.id));
                let batch = batch.delete(&bucket);
                shard.commit(if has_record(&bucket) { batch } else { batch.put(record_of(&bucket), "") })
            };
            match repeat(shard, attempt).await {
                // Another restore or a client has removed the marker. A new one refuses the keys, each by its name.
                Ok(_) | Err(ChangeError::ConditionFailed { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
    let found = find(shard, returning().flat_map(|step| rivals(step)).collect()).await?;
    let is_needless = |step: &Step| {
        // No restore of a bucket goes on from a backup.
        step.path.starts_with(BUCKET_RESTORES)
            || (is_marker_step(step) && has_record(&step.path))
            || rivals(step).iter().any(|path| found.contains_key(path))
    };
    // A lost object is listed with the root of its step, and still needs its bytes.
    let is_lost = |step: &Step| {
        let listed = found.get(&step.path).zip(step.wanted.as_ref());
        step.present.is_some()
            && listed.is_some_and(|(now, wanted)| !now.here && now.root.to_string() == wanted.root)
    };
    Ok(steps.iter().map(|step| step.first_put.is_none() || !is_needless(step) || is_lost(step)).collect())
}

/// Returns the paths of which each, if it exists, makes a step needless.
fn rivals(step: &Step) -> Vec<String> {
    if is_marker_step(step) {
        vec![record_of(&step.path)]
    } else if let Some(bucket) = step.path.strip_prefix(BUCKET_EXPIRY) {
        // Old rules must not take the keys of a bucket that exists. A restore brings them before the record.
        vec![record_of(bucket), step.path.clone()]
    } else {
        Vec::from_iter(describes_bucket(&step.path).map(|_| step.path.clone()))
    }
}

/// Returns the present versions of those paths that exist.
async fn find(shard: &Shard, paths: BTreeSet<String>) -> Result<BTreeMap<String, SegmentInfo>, ChangeError> {
    if paths.is_empty() {
        return Ok(BTreeMap::new());
    }
    let found = shard.current_versions(paths.into_iter().collect()).await?;
    Ok(found.into_iter().flatten().map(|version| (version.path.clone(), version)).collect())
}

fn record_of(bucket: &str) -> String {
    format!("{BUCKET_RECORDS}{bucket}")
}

fn is_marker_step(step: &Step) -> bool {
    step.wanted.as_ref().is_some_and(|wanted| is_marker(&wanted.labels))
}

fn is_marker(labels: &[(String, String)]) -> bool {
    labels.iter().any(|(name, _)| name == DELETED_BUCKET)
}
