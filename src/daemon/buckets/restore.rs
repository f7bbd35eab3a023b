//! Course of one restore: it holds the trash, plans, checks the room, waits for its confirmation, and commits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::apply::{stop_for, write_batch};
use super::change::{commit, find, make};
use super::contents::Contents;
use super::job::RestoreJob;
use super::members::{self, Question, ask_each};
use super::messages::{Order, Phase, Stop, time_of};
use super::migrate::gather;
use crate::base::buckets::BUCKET_RESTORES;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::daemon::clock::since_epoch;
use crate::flows::restore::Writer;
use crate::flows::restore::migrate::{PastState, Place};
use crate::flows::restore::plan::{Plan, Supply};
use crate::handles::engine::Engine;
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::s3::{key_of, record_of};
use crate::shard::types::batch::Batch;
use crate::shard::types::buckets::{BucketRoom, BucketVersion, LivePage};
use crate::shard::types::condition::Condition;
use crate::shard::types::error::LocateError;
use crate::uring::block_on;

/// Time for which the trashes keep the sources after the last sign of a restore, and the interval of these signs.
const HOLD_SECONDS: u64 = 86_400;
const HOLD_AGAIN: Duration = Duration::from_secs(60);
/// Time-out of each wait of a commit in which no bytes move.
const COMMIT_TIME: Nanos = Nanos::from_secs(20);

/// Object that a restore keeps in its target's shard until it has ended (docs/internals/formats.md).
#[derive(Serialize, Deserialize)]
struct Begun {
    bucket: String,
    prefix: String,
    backup: Option<String>,
    words: String,
    at: u64,
    #[serde(default)]
    at_nanos: u64,
    /// Era of the source's log, and the last entry of the state.
    era: Option<u64>,
    index: Option<u64>,
    /// Id of the target's record. The object outlasts a deletion of that bucket, and then counts no longer.
    record: String,
}

struct Restore<'a> {
    engine: &'a Engine,
    job: &'a RestoreJob,
    order: &'a Order,
    source: ShardId,
    target: Shard,
    /// Members that have answered so far. A frozen one would delay every step.
    nodes: Vec<NodeId>,
    silent: Vec<String>,
}

/// Keys that the target is to get.
struct Wanted {
    state: PastState,
    /// Versions that the source has now.
    live: Option<LivePage>,
    begun: Begun,
}

pub(super) fn run(engine: &Engine, job: &RestoreJob) -> Result<(), Stop> {
    let order = &job.order;
    let source = members::shard_of(engine, &order.bucket, false)?;
    let target =
        members::handle(engine, members::shard_of(engine, order.target(), false)?.0)?.within(COMMIT_TIME);
    let mut restore =
        Restore { engine, job, order, source, target, nodes: members::all(engine)?, silent: Vec::new() };
    restore.hold(HOLD_SECONDS);
    let result = restore.run();
    // An interrupted restore keeps its sources, so that it can be resumed.
    let is_open = find(&restore.target, &restore.path()).map_or(true, |begun| begun.is_some());
    if !is_open {
        restore.hold(0);
    }
    result
}

impl Begun {
    fn time(&self) -> Duration {
        time_of(self.at, self.at_nanos)
    }
}

impl Restore<'_> {
    fn run(&mut self) -> Result<(), Stop> {
        let earlier = self.earlier()?;
        let is_resumed = earlier.is_some();
        let Wanted { state, live, begun } = self.wanted(earlier)?;
        let is_in_place = self.order.target() == self.order.bucket;
        let beside = live.as_ref().filter(|_| !is_in_place && self.source == self.target.id());
        let beside =
            BTreeSet::from_iter(beside.iter().flat_map(|live| &live.versions).map(|(version, _)| version.id));
        let present = match live.filter(|_| is_in_place) {
            Some(live) => live,
            None => gather::live(self.engine, self.target.id(), self.order.target(), &self.order.prefix)?,
        };
        let record = record_of(self.order.target());
        let mut present =
            BTreeMap::from_iter(present.versions.iter().map(|(version, _)| (&*version.path, version)));
        let creates_bucket = present.remove(&*record).is_none();
        if !is_in_place && !is_resumed && !present.is_empty() {
            let why = format!("the bucket {} has such keys already; choose a new name", self.order.target());
            return Err(Stop(Phase::Failed, why));
        }
        let PastState { versions, places, gap, .. } = state;
        let supply = |version: &BucketVersion| match places.get(&version.root) {
            _ if beside.contains(&version.id) => Supply::Beside,
            Some(places) if places.is_empty() => Supply::Lacking,
            Some(_) | None => Supply::Readable,
        };
        let is_whole = gap.is_none() && !self.order.is_incomplete;
        let wanted = self.in_target(versions);
        self.check_keys(&wanted, &present, gap.is_some())?;
        let plan = Plan::new(wanted, &present, is_whole, supply);
        drop(present);
        self.job.note(|progress| {
            progress.at = begun.at;
            progress.at_nanos = begun.at_nanos;
            progress.index = begun.index;
            progress.is_resumed = is_resumed;
            progress.creates_bucket = creates_bucket;
        });
        let can_be_undone = self.show(&plan, gap)?;
        if let Some(step) = plan.loses_source(&places).filter(|_| is_in_place && !can_be_undone) {
            let why = format!(
                "only keys that the restore would remove have the content of {}, and no trash keeps them; use `--as`",
                key_of(self.order.target(), &step.path)
            );
            return Err(Stop(Phase::Lacking, why));
        }
        self.job.confirm()?;
        // A restore without changes still ends an unfinished one.
        if plan.steps.is_empty() && !creates_bucket && find(&self.target, &self.path())?.is_none() {
            return Ok(());
        }
        self.carry_out(&plan, places, begun)
    }

    /// Returns the restore that this one continues: one of the same keys and the same time.
    fn earlier(&self) -> Result<Option<Begun>, Stop> {
        let path = self.path();
        let read =
            block_on(repeat(&self.target, |_| async { self.target.get(&*path).await?.read(..).await }));
        let begun: Option<Begun> = match read {
            Ok(bytes) => serde_json::from_slice(&bytes).ok(),
            Err(LocateError::NotFound) => None,
            Err(error) => return Err(members::unread(&self.target, &error).into()),
        };
        let record = find(&self.target, &record_of(self.order.target()))?.map(|record| record.id.to_string());
        let Order { bucket, prefix, backup, words, .. } = self.order;
        let begun = begun.filter(|begun| {
            (&begun.bucket, &begun.prefix, begun.backup.is_some()) == (bucket, prefix, backup.is_some())
                && Some(&begun.record) == record.as_ref()
        });
        match begun {
            Some(begun) if (begun.time(), &begun.backup) == (self.order.time(), backup) => Ok(Some(begun)),
            // Words such as `2h` mean another time now, and the newest backup may have the half-restored bucket. Only
            // the operator knows which of the two is wanted.
            Some(begun) if begun.words == *words && (backup.is_some() || !words.is_empty()) => {
                let [earlier, present] = [begun.time(), self.order.time()]
                    .map(|at| humantime::format_rfc3339(UNIX_EPOCH + at.min(Duration::from_nanos(u64::MAX))));
                let which =
                    begun.backup.map_or_else(|| format!("to {words:?}"), |name| format!("from {name}"));
                let why = format!(
                    "a restore {which} is unfinished; `--at {earlier}` resumes it, and `--at {present}` begins \
                     another"
                );
                Err(Stop(Phase::Failed, why))
            }
            Some(_) | None => Ok(None),
        }
    }

    fn wanted(&self, earlier: Option<Begun>) -> Result<Wanted, Stop> {
        let Order { bucket, prefix, backup, words, at, at_nanos, partial, .. } = self.order.clone();
        let fresh = Begun {
            bucket,
            prefix,
            backup,
            words,
            at,
            at_nanos,
            era: None,
            index: None,
            record: String::new(),
        };
        let mut begun = earlier.unwrap_or(fresh);
        if begun.backup.is_some() {
            let versions = self.job.take_keys()?.into_iter().map(|key| (key.path.clone(), key)).collect();
            return Ok(Wanted { state: PastState { versions, ..PastState::default() }, live: None, begun });
        }
        let present = since_epoch();
        if begun.time() > present {
            let why = format!("that time has not come yet on node {}", self.engine.config().node);
            return Err(Stop(Phase::Failed, why));
        }
        let mut evidence =
            gather::evidence(self.engine, &self.nodes, self.source, &begun.bucket, &begun.prefix)?;
        evidence.silent.extend(self.silent.iter().cloned());
        let ceiling = begun.index.filter(|_| begun.era == evidence.era()).unwrap_or(evidence.live.index);
        let time = Nanos::from(begun.time()).0;
        let state = evidence.state_at(time, Nanos::from(present).0, ceiling);
        let later = evidence.written_later_in_second(time, &format!("{}/{}", begun.bucket, begun.prefix));
        self.job.note(|progress| progress.later_in_second = later);
        match &state.gap {
            Some(gap) if !partial => {
                return Err(Stop(
                    Phase::Lacking,
                    format!("{gap}; choose another time, a backup, or `--partial`"),
                ));
            }
            None if !state.versions.contains_key(&record_of(&begun.bucket)) => {
                return Err(Stop(
                    Phase::Failed,
                    format!("there was no bucket {} at that time", begun.bucket),
                ));
            }
            Some(_) if state.versions.is_empty() => {
                return Err(Stop(
                    Phase::Lacking,
                    format!("no node knows of a bucket {} at that time", begun.bucket),
                ));
            }
            Some(_) | None => {}
        }
        begun.era = evidence.era();
        begun.index = state.gap.is_none().then_some(state.index);
        Ok(Wanted { state, live: Some(evidence.live), begun })
    }

    /// Returns the keys among some versions, by their paths in the target.
    fn in_target(&self, versions: BTreeMap<String, BucketVersion>) -> BTreeMap<String, BucketVersion> {
        let keys = format!("{}/{}", self.order.bucket, self.order.prefix);
        let moved = |path: &str| format!("{}{}", self.order.target(), &path[self.order.bucket.len()..]);
        versions
            .into_iter()
            .filter(|(path, _)| path.starts_with(&keys))
            .map(|(path, version)| (moved(&path), version))
            .collect()
    }

    /// Refuses a prefix that selects nothing. After a gap, names the keys of which no earlier state is known.
    fn check_keys(
        &self,
        wanted: &BTreeMap<String, BucketVersion>,
        present: &BTreeMap<&str, &BucketVersion>,
        has_gap: bool,
    ) -> Result<(), Stop> {
        if has_gap {
            for path in present.keys().filter(|path| !wanted.contains_key(**path)) {
                let key = key_of(self.order.target(), path);
                self.job
                    .note(|progress| progress.fail(key, "no node knows it at that time; it stays as it is"));
            }
        } else if wanted.is_empty() && present.is_empty() && !self.order.prefix.is_empty() {
            return Err(Stop(Phase::Failed, "no key has that prefix, then or now".to_owned()));
        }
        Ok(())
    }

    /// Puts a plan into the progress, and fails if it lacks a content or room. Returns whether it can be undone.
    fn show(&self, plan: &Plan, gap: Option<String>) -> Result<bool, Stop> {
        let silent = String::from_iter(self.silent.iter().map(|why| format!("; {why}")));
        self.job.note(|progress| {
            for step in &plan.steps {
                match (&step.wanted, step.present) {
                    (None, _) => progress.deleted += 1,
                    (Some(_), None) => progress.added += 1,
                    (Some(_), Some(_)) => progress.replaced += 1,
                }
                progress.bytes += step.wanted.as_ref().map_or(0, |version| version.bytes);
            }
            progress.unchanged = plan.unchanged;
            gap.into_iter().for_each(|gap| {
                progress.fail("", format!("keys may be missing, and none is deleted: {gap}"))
            });
            for path in &plan.lacking {
                progress.fail(key_of(self.order.target(), path), "no trash has the content");
            }
        });
        if !plan.lacking.is_empty() && !self.order.partial {
            let why = format!(
                "no trash has the content of {} of the keys{silent}; choose a later time, a backup, or `--partial`",
                plan.lacking.len()
            );
            return Err(Stop(Phase::Lacking, why));
        }
        let mut holders = members::holders(self.engine, self.target.id())?;
        let count = holders.len();
        holders.retain(|node| self.nodes.contains(node));
        let question = Question::Room { shard: self.target.id().0, bucket: self.order.target().to_owned() };
        let told = ask_each::<Option<BucketRoom>>(self.engine, &holders, &question);
        let rooms = Vec::from_iter(told.into_iter().filter_map(|(node, room)| Some((node, room.ok()??))));
        let can_be_undone = plan.check_room(count, &rooms).map_err(|why| Stop(Phase::Full, why))?;
        self.job.note(|progress| progress.can_be_undone = can_be_undone);
        Ok(can_be_undone)
    }

    fn carry_out(
        &mut self,
        plan: &Plan,
        places: BTreeMap<String, Vec<Place>>,
        mut begun: Begun,
    ) -> Result<(), Stop> {
        let shard = self.target.clone();
        let bucket = self.order.target();
        make(self.engine, &shard, bucket)?;
        let gone = || Stop(Phase::Failed, format!("the bucket {bucket} was deleted during the restore"));
        let record = find(&shard, &record_of(bucket))?.ok_or_else(gone)?.id;
        begun.record = record.to_string();
        let content = serde_json::to_vec(&begun).expect("plain values serialise");
        commit(&shard, || Batch::new().using_reserve().put(self.path(), content.clone()))
            .map_err(stop_for)?;
        tracing::info!(
            bucket,
            source = begun.bucket,
            at = begun.at,
            changes = plan.steps.len(),
            "a restore begins"
        );
        let places = begun.backup.is_none().then_some((self.source, places));
        let contents = Contents::new(self.engine, self.job, places);
        // A bucket that is deleted meanwhile gets no further key, even if it is made again.
        let mut writer = Writer::new(shard.clone(), Some(Condition::segment(record_of(bucket), record)));
        let mut held_at = Instant::now();
        let mut rest = &plan.steps[..];
        while !rest.is_empty() {
            if held_at.elapsed() > HOLD_AGAIN {
                self.hold(HOLD_SECONDS);
                held_at = Instant::now();
            }
            rest = write_batch(&mut writer, &contents, rest)?;
        }
        let failed = self.job.note(|progress| progress.failed);
        tracing::info!(bucket, failed, "a restore has ended");
        // A repetition may bring the keys that have failed, but would take no new name that has keys.
        if failed == 0 || self.order.partial || bucket == self.order.bucket {
            commit(&shard, || Batch::new().delete(self.path())).map_err(stop_for)?;
        }
        Ok(())
    }

    /// Lets every trash keep the versions of the source for some seconds from now on.
    fn hold(&mut self, seconds: u64) {
        let bucket = self.order.bucket.clone();
        let target = self.order.target().to_owned();
        // A restore from a backup reads nothing from the trash.
        let since = if self.order.backup.is_some() { u64::MAX } else { self.order.at };
        let since = since.saturating_mul(Nanos::SECOND.0);
        let question = Question::Hold { shard: self.source.0, bucket, target, since, seconds };
        for (node, answer) in ask_each::<()>(self.engine, &self.nodes.clone(), &question) {
            if let Err(refusal) = answer {
                self.nodes.retain(|one| *one != node);
                self.silent.push(refusal.to_string());
            }
        }
    }

    fn path(&self) -> String {
        format!("{BUCKET_RESTORES}{}", self.order.target())
    }
}
