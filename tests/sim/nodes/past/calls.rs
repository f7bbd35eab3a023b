//! Calls on the past of a bucket, as the daemon makes them. The daemon is outside of the simulation.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

use ringway::internal::buckets::{BUCKET_SETTINGS, KEEP_LABEL};
use ringway::manifest::{Forget, State};
use ringway::shard::Shard;
use ringway::uring::{Core, Priority};
use ringway::{Batch, ChangeError, Condition, LogIndex, Nanos, NodeId, SegmentId, ShardId};

use crate::nodes::cluster::Cluster;
use crate::nodes::secs;

use super::model::sources;

/// Time after which a call is given up.
const PATIENCE: Nanos = secs(3);

pub type Call<T> = Pin<Box<dyn Future<Output = Result<T, ChangeError>>>>;

/// Bucket, and the node that takes a call for it.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub node: NodeId,
    pub shard: ShardId,
    pub bucket: &'static str,
}

impl Cluster {
    /// Holds the past of a bucket from an entry on. The answer is false if the horizon has passed that entry.
    pub fn hold_past(&mut self, at: Place, holder: String, index: LogIndex) -> Call<bool> {
        self.call(at, async move |shard, until| {
            shard.proposals.hold(at.bucket.into(), holder, index, until).await
        })
    }

    pub fn release_past(&mut self, at: Place, holder: String) -> Call<()> {
        self.call(at, async move |shard, until| {
            shard.proposals.release(at.bucket.into(), holder, until).await
        })
    }

    pub fn erase_past(&mut self, at: Place) -> Call<LogIndex> {
        self.call(at, async move |shard, until| shard.proposals.erase(at.bucket.into(), until).await)
    }

    pub fn discard_versions(&mut self, at: Place, ids: Vec<SegmentId>) -> Call<bool> {
        self.call(at, async move |shard, until| shard.proposals.discard(Vec::new(), ids, until).await)
    }

    /// Proposes a tick that was planned before the bucket got its promise and its holds. It adds no running time.
    pub fn stale_tick(&mut self, at: Place, to: LogIndex) -> Call<LogIndex> {
        let forget = vec![Forget { bucket: at.bucket.to_owned(), to }];
        self.call(at, async move |shard, until| {
            shard.proposals.tick(LogIndex(0), Nanos(0), forget, until).await
        })
    }

    /// Runs work on the core of a shard. It ends with `Stopped` if the node does not run the shard for that long.
    fn call<T: 'static>(
        &mut self,
        at: Place,
        work: impl AsyncFnOnce(Shard, Nanos) -> Result<T, ChangeError> + 'static,
    ) -> Call<T> {
        let answer: Rc<RefCell<Option<Result<T, ChangeError>>>> = Rc::default();
        let probes = Rc::clone(&self.host(at.node).probes);
        let core =
            probes.borrow().iter().position(|probe| probe.shards().iter().any(|one| one.id() == at.shard));
        if let Some(core) = core.filter(|_| self.sim.is_up(at.node) && self.host(at.node).engine().is_some())
        {
            let probe = probes.borrow()[core].clone();
            let told = Rc::clone(&answer);
            drop(self.sim.core(at.node, core as u16).spawn(Priority::Urgent, async move {
                let Some(shard) = probe.shards().into_iter().find(|one| one.id() == at.shard) else { return };
                shard.clone().spawn_call(async move {
                    let done = work(shard, Core::current().now().plus(PATIENCE)).await;
                    told.replace(Some(done));
                });
            }));
        }
        Box::pin(poll_fn(move |_| match answer.take() {
            Some(done) => Poll::Ready(done),
            None if Rc::strong_count(&answer) == 1 => Poll::Ready(Err(ChangeError::Stopped)),
            None => Poll::Pending,
        }))
    }
}

/// Returns the batch that sets the seconds for which a bucket is promised its versions, or takes the promise back.
pub fn keep_batch(bucket: &str, seconds: Option<u64>) -> Batch {
    let batch = Batch::new().using_reserve().put(format!("{BUCKET_SETTINGS}{bucket}"), "");
    seconds.into_iter().fold(batch, |batch, seconds| batch.label(KEEP_LABEL, seconds.to_string()))
}

/// Returns the batch that gives these keys their contents after an entry again, by copies. It requires each key to be
/// as this manifest has it.
pub fn restore_batch(state: &State, bucket: &str, keys: &[&str], index: LogIndex) -> Batch {
    let then = sources(state, bucket, index);
    keys.iter().fold(Batch::new().of_restore().using_reserve(), |batch, key| {
        let present = state.by_path(key).map(|entry| entry.id);
        let batch = batch.require(
            present.map_or_else(|| Condition::not_registered(*key), |id| Condition::segment(*key, id)),
        );
        match then.get(*key) {
            None => batch.delete(*key),
            Some(source) if Some(source.id) == present => batch,
            Some(source) => batch.copy(source.path().as_str(), *key),
        }
    })
}
