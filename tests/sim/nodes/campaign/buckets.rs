//! Shards for buckets. The endpoint for S3 is outside of the simulation, so the run makes the endpoint's calls.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use ringway::ShardId;

use crate::nodes::checks::Found;
use crate::nodes::secs;
use crate::nodes::tails::found;
use crate::simulator::Rng;

use super::plan::Item;
use super::run::Run;

/// Lists that nodes have answered with.
pub type Buckets = Rc<RefCell<BTreeSet<Vec<ShardId>>>>;

impl Run {
    /// Lets each node ask for a list of its own, just before an event.
    pub fn race_for_buckets(&mut self, seed: u64) {
        let mut rng = Rng::new(seed ^ 0xb0c7);
        if !self.plan.has(Item::Buckets) || rng.coin() {
            return;
        }
        for engine in Vec::from_iter(self.cluster.hosts.iter().filter_map(|host| host.engine().cloned())) {
            let one = ShardId(rng.below(self.cluster.shape.all_shards().into()) as u32);
            let call = engine.admin().fix_bucket_shards(rng.coin().then(|| vec![one]), secs(3));
            let answers = Rc::clone(&self.buckets);
            self.keep(None, async move {
                call.await.inspect(|list| _ = answers.borrow_mut().insert(list.clone()))
            });
        }
    }

    /// Checks that all nodes have ever had one list, without the shard of cuts.
    pub fn check_buckets(&mut self) -> Result<(), Found> {
        if !self.plan.has(Item::Buckets) {
            return Ok(());
        }
        // The recovery of a cluster loses the entries that its survivor lacks.
        let mut lists =
            if self.plan.has(Item::RecoverCluster) { BTreeSet::new() } else { self.buckets.take() };
        for _ in 0..self.cluster.hosts.len() {
            lists.insert(
                self.insist("buckets have shards", |one| one.admin().fix_bucket_shards(None, secs(3)))?,
            );
        }
        if lists.len() > 1 || lists.iter().flatten().any(|shard| self.has_cuts(*shard)) {
            return Err(found("bucket_shards", format!("the nodes have told {lists:?}")));
        }
        Ok(())
    }
}
