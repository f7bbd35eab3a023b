//! Shards that hold the buckets of S3, from level 15 on. The hash of a bucket's name chooses among them, so the first
//! list stays for good.

use super::level::Level;
use super::outcome::{Change, Refusal};
use super::state::ClusterState;
use crate::broken::{self, Broken};
use crate::ids::ShardId;

impl ClusterState {
    /// Returns the shards for buckets in ascending order. There are none until they are fixed.
    #[must_use]
    pub fn bucket_shards(&self) -> &[ShardId] {
        &self.bucket_shards
    }

    /// Fixes the shards for buckets, unless they are fixed. An empty list means all without an engine's directory.
    pub(super) fn fix_bucket_shards(&mut self, mut shards: Vec<ShardId>) -> Result<Option<Change>, Refusal> {
        if self.level < Level::BUCKETS {
            return Err(Refusal::Undecodable);
        } else if !self.bucket_shards.is_empty() && !broken::is(Broken::BucketShardsReplaced) {
            return Ok(None);
        }
        shards.iter().try_for_each(|shard| self.check_shard(*shard))?;
        let is_free = |shard: &ShardId| {
            self.sections(*shard).is_empty() && self.pins_of(*shard).iter().all(|pin| !pin.is_requested)
        };
        if shards.is_empty() {
            shards.extend(
                (0..self.founded.map_or(0, |founded| founded.shard_count)).map(ShardId).filter(is_free),
            );
        }
        if shards.is_empty() || !shards.iter().all(is_free) {
            return Err(Refusal::EngineInBuckets);
        }
        shards.sort_unstable();
        shards.dedup();
        self.bucket_shards = shards;
        Ok(Some(Change::Duties))
    }

    /// Takes the shards from a snapshot, or returns the rule that they break.
    pub(super) fn restore_bucket_shards(&mut self, shards: Vec<ShardId>) -> Result<(), &'static str> {
        let is_valid = |shard: &ShardId| {
            self.level >= Level::BUCKETS
                && self.check_shard(*shard).is_ok()
                && self.sections(*shard).is_empty()
        };
        if !shards.is_sorted_by(|less, more| less < more) || !shards.iter().all(is_valid) {
            return Err("shards for buckets exist from level 15 on, ascend, and have no section");
        }
        self.bucket_shards = shards;
        Ok(())
    }
}
