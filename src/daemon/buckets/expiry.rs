//! Deletes the keys and aborts the uploads that the rules of their buckets say are old (decision D48).
//!
//! Every node that may write a shard does so. Each deletion requires the version and the rules that the node has seen,
//! so the nodes need not agree on a turn, and a stale manifest does no harm.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::time::Duration;
use std::{io, mem};

use super::change::commit;
use super::due::Due;
use super::members;
use super::migrate::clocks::majority_time;
use crate::base::buckets::BUCKET_EXPIRY;
use crate::base::ids::{Nanos, SegmentId, ShardId, UnixNanos};
use crate::base::job::{Job, JobSignal};
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::handles::bucket_limits::{old_uploads, old_versions, ruled_buckets};
use crate::handles::duties::known_bucket_shards;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::s3::{ExpiryRules, key_of};
use crate::shard::types::batch::Batch;
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;
use crate::shard::types::error::LocateError;
use crate::shard::types::reply::NoAnswer;
use crate::state::cluster::Capability;
use crate::uring::block_on;

/// Interval between two polls of the rules.
const INTERVAL: Duration = Duration::from_secs(10);
/// Time after which a bucket is walked again. Keys become due only at midnight, but a node may get them late.
const WALK_INTERVAL: Nanos = Nanos::from_secs(3600);

/// Version of a bucket's rules, and the hour in which they were carried out.
type Walked = (ShardId, SegmentId, u64);

/// Results of one poll of the rules.
#[derive(Default)]
struct Round {
    walked: BTreeSet<Walked>,
    /// Agreed time, once a bucket has needed it.
    present: OnceCell<Option<UnixNanos>>,
    problems: Vec<Problem>,
}

/// Early end of a walk. The next round begins it again.
enum Halt {
    /// Another node or a client was first, or the shard is not this node's to write.
    Overtaken,
    /// The job is told to stop.
    Stopped,
    Failed(String),
}

/// Walk through one bucket.
struct Walk<'a> {
    signal: &'a JobSignal,
    shard: &'a Shard,
    bucket: &'a str,
    record: SegmentId,
    rules: SegmentId,
    /// Time on which the nodes agree.
    present: UnixNanos,
}

/// Starts the job that obeys the rules of the buckets in this node's shards. A commit waits for its time-out, unless
/// the node is shut down.
pub fn expire(engine: Engine) -> io::Result<Job> {
    let work = move |signal: &JobSignal| {
        let reporter = engine.problem_reporter();
        let mut last = Round::default();
        while signal.sleep(INTERVAL) {
            let shards = match known_bucket_shards(&engine).wait() {
                Ok(shards) => shards,
                Err(NoAnswer::Busy) => continue,
                Err(NoAnswer::Stopped) => return,
            };
            let mut round = Round::default();
            for shard in shards.into_iter().filter(|_| engine.check_duty(Capability::Ingest).is_ok()) {
                round.at_shard(&engine, signal, shard, &last.walked);
            }
            reporter.set(mem::take(&mut round.problems));
            last = round;
        }
    };
    Job::spawn("ringway-expiry", work)
}

impl Round {
    /// Walks the buckets of a shard that have not had this hour's walk `before`.
    fn at_shard(&mut self, engine: &Engine, signal: &JobSignal, id: ShardId, before: &BTreeSet<Walked>) {
        let Ok(shard) = members::handle(engine, id.0) else { return };
        // The shard is elsewhere, or has a problem of its own.
        let Ok(buckets) = block_on(ruled_buckets(&shard.stale())) else { return };
        for (bucket, record, rules) in buckets {
            let agreed = || majority_time(engine).or_else(|| engine.agreed_time().wait().ok()?);
            let present = *self.present.get_or_init(agreed);
            let lacking = || Halt::Failed("no majority of the members' clocks agrees on the time".to_owned());
            let result = present.ok_or_else(lacking).and_then(|present| {
                let walked = (id, rules, present.0 / WALK_INTERVAL.0);
                let walk = Walk { signal, shard: &shard, bucket: &bucket, record, rules, present };
                if before.contains(&walked) { Ok(walked) } else { walk.run().map(|()| walked) }
            });
            match result {
                Ok(walked) => {
                    self.walked.insert(walked);
                }
                Err(Halt::Overtaken) => {}
                Err(Halt::Stopped) => return,
                Err(Halt::Failed(why)) => {
                    let what = format!("old keys or uploads of the bucket {bucket} are not deleted: {why}");
                    let remedy = advice!(
                        "the node tries again by itself; {} shows the other problems",
                        Action::ShowCluster
                    );
                    self.problems
                        .push(Problem::advising(ProblemKind::ExpiryWaits, what, remedy).in_shard(id));
                }
            }
        }
    }
}

impl Walk<'_> {
    /// Takes all that is due at the present time.
    fn run(&self) -> Result<(), Halt> {
        let stored = block_on(async { self.shard.stale().get(self.rules).await?.read(..).await })?;
        let rules: ExpiryRules = serde_json::from_slice(&stored)
            .map_err(|why| Halt::Failed(format!("its rules are not understood: {why}")))?;
        for due in Due::of(&rules.rules, |rule| rule.key_days) {
            self.delete_keys(&due)?;
        }
        for due in Due::of(&rules.rules, |rule| rule.upload_days) {
            self.abort_uploads(&due)?;
        }
        Ok(())
    }

    fn delete_keys(&self, due: &Due<'_>) -> Result<(), Halt> {
        let prefix = format!("{}/{}", self.bucket, due.prefix);
        let mut position = Some(prefix.clone());
        let mut deleted = 0;
        while let Some(from) = position.clone() {
            self.check_signal()?;
            let mut page =
                block_on(old_versions(&self.shard.stale(), prefix.clone(), from, due.cutoff(self.present)))?;
            // The file of a folder's key has a longer name than that key.
            page.found.retain(|(path, _)| key_of(self.bucket, path).starts_with(due.prefix));
            if !page.found.is_empty() {
                let delete = |batch: Batch, (path, id): &(String, SegmentId)| {
                    batch.require(Condition::segment(path, *id)).delete(path).reason("expiry")
                };
                commit(self.shard, || page.found.iter().fold(self.batch(), delete))?;
                deleted += page.found.len();
            }
            position = page.next;
        }
        if deleted > 0 {
            tracing::info!(bucket = self.bucket, prefix = ?due.prefix, days = due.days, deleted, "keys have expired");
        }
        Ok(())
    }

    fn abort_uploads(&self, due: &Due<'_>) -> Result<(), Halt> {
        let mut position = Some((due.prefix.to_owned(), String::new()));
        while let Some(from) = position.clone() {
            self.check_signal()?;
            let stale = self.shard.stale();
            let page = block_on(old_uploads(
                &stale,
                self.record,
                due.prefix.to_owned(),
                from,
                due.cutoff(self.present),
            ))?;
            for upload in &page.found {
                commit(self.shard, || upload.end_with(self.batch()))?;
                tracing::info!(bucket = self.bucket, key = ?upload.key, days = due.days, "an upload has expired");
            }
            position = page.next;
        }
        Ok(())
    }

    fn check_signal(&self) -> Result<(), Halt> {
        if self.signal.is_stopped() { Err(Halt::Stopped) } else { Ok(()) }
    }

    /// Returns a batch that fails if the rules have changed. They end with their bucket.
    fn batch(&self) -> Batch {
        Batch::new().require(Condition::segment(format!("{BUCKET_EXPIRY}{}", self.bucket), self.rules))
    }
}

impl From<LocateError> for Halt {
    fn from(error: LocateError) -> Self {
        if matches!(error, LocateError::NotFound) { Self::Overtaken } else { Self::Failed(error.to_string()) }
    }
}

impl From<ChangeError> for Halt {
    fn from(error: ChangeError) -> Self {
        if matches!(error, ChangeError::ConditionFailed { .. } | ChangeError::NotHolder { .. }) {
            Self::Overtaken
        } else {
            Self::Failed(error.to_string())
        }
    }
}
