//! Clients that make, fill, empty and delete a bucket, with the batches of src/s3/buckets.rs.
//!
//! The name of a bucket is by turns a file and a folder. So a start replays entries whose paths newer files have.

use std::error::Error;

use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::manifest::State;
use ringway::{Batch, Condition, LocateError, Reply, SegmentId, Shard, ShardId, View, ViewError};

use crate::nodes::checks::{BUCKET, BUCKET_RECORD, Found};
use crate::nodes::secs;
use crate::nodes::tails::found;
use crate::nodes::workload::content;

use super::plan::Item;
use super::run::Run;

pub const KEYS: [&str; 3] = ["bucket/a", "bucket/b", "bucket/folder/c"];
/// Number of unanswered calls of the run at which the clients wait.
const CALLS_MAX: usize = 8;

type Outcome = Result<&'static str, Box<dyn Error>>;

impl Run {
    pub fn step_buckets(&mut self) {
        if !self.plan.has(Item::Buckets) || self.calls.len() >= CALLS_MAX || !self.is_due(20) {
            return;
        }
        let id = self.any_shard();
        let Some((_, shard)) = self.handle(self.any_writer(id), id) else { return };
        let shard = shard.within(secs(2));
        if self.draw(12) == 0 {
            return self.keep(None, remove(shard));
        }
        let key = KEYS[self.draw(KEYS.len() as u64) as usize];
        // Faults damage only the files that this list has.
        self.cluster.ledger.sealed.entry((id, key.to_owned())).or_default();
        self.cluster.ledger.next += 1;
        let bytes = 8 + self.draw(3 * INLINE_FILE_BYTES_MAX) as usize;
        self.keep(None, put(shard, key, content(self.cluster.ledger.next, bytes).to_vec()));
    }

    /// Lets the clients work before some events, until the nodes have recorded the files that they keep for readers.
    /// Returns the views of these readers.
    pub fn overwrite_beside_readers(&mut self) -> Result<Vec<Reply<View, ViewError>>, Found> {
        if !self.plan.has(Item::Buckets) || self.choose(4) > 0 {
            return Ok(Vec::new());
        }
        let shard = self.any_shard();
        let handles = self.cluster.nodes().into_iter().filter_map(|node| self.handle(node, shard));
        let views = handles.map(|(_, handle)| handle.current_view()).collect();
        self.load(secs(1))?;
        Ok(views)
    }
}

/// Checks that a manifest has keys only while it has their bucket.
pub fn check_keys(shard: ShardId, state: &State) -> Result<(), Found> {
    match KEYS.iter().find(|key| state.by_path(key).is_some()) {
        Some(key) if state.by_path(BUCKET_RECORD).is_none() => Err(found(
            "buckets",
            format!("shard {shard} has {key} without its bucket at {}", state.applied()),
        )),
        Some(_) | None => Ok(()),
    }
}

/// Puts a key, and makes the bucket first unless this node knows it. The manifest refuses the key of a deleted one.
async fn put(shard: Shard, key: &'static str, bytes: Vec<u8>) -> Outcome {
    if find(&shard.stale(), BUCKET_RECORD).await?.is_none() {
        let batch = Batch::new().require(Condition::not_registered(BUCKET_RECORD));
        let batch = match find(&shard, BUCKET).await? {
            Some(left) => batch.require(Condition::segment(BUCKET, left)),
            None => batch.require(Condition::not_registered(BUCKET)).put(BUCKET, ""),
        };
        shard.commit(batch.delete(BUCKET).put(BUCKET_RECORD, "")).await?;
    }
    shard.put(key, bytes).await?;
    Ok("a key is put")
}

/// Empties the bucket, and deletes it. The manifest refuses that if a key has come meanwhile.
async fn remove(shard: Shard) -> Outcome {
    shard.commit(KEYS.iter().fold(Batch::new(), |batch, key| batch.delete(*key))).await?;
    let batch = Batch::new().require(Condition::registered(BUCKET_RECORD)).delete(BUCKET_RECORD);
    shard.commit(batch.put(BUCKET, "").label("s3.deleted-bucket", "")).await?;
    Ok("the bucket is deleted")
}

async fn find(shard: &Shard, path: &str) -> Result<Option<SegmentId>, LocateError> {
    match shard.get(path).await {
        Err(LocateError::NotFound) => Ok(None),
        found => Ok(Some(found?.info().id)),
    }
}
