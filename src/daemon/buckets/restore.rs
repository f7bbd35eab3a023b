//! Course of one restore: it holds the past, plans, waits for its confirmation, and commits.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::apply::{stop_for, write_batch};
use super::change::{commit, find, make};
use super::contents::Contents;
use super::hold::PastHold;
use super::job::RestoreJob;
use super::list;
use super::manifest::Manifest;
use super::members::{self, Question, ask_each};
use super::messages::{Order, Phase, Stop, time_of};
use super::migrate::TrashHolds;
use super::sources::Sources;
use super::wanted::{Wanted, When};
use crate::base::buckets::{BUCKET_RESTORES, BUCKET_SETTINGS, KEEP_LABEL};
use crate::base::ids::Nanos;
use crate::daemon::clock::since_epoch;
use crate::daemon::http::{Refusal, unavailable};
use crate::flows::restore::Writer;
use crate::flows::restore::migrate::{check_undoing, loses_source};
use crate::flows::restore::past::before;
use crate::flows::restore::plan::{Plan, Supply};
use crate::handles::engine::Engine;
use crate::handles::repeat::repeat;
use crate::handles::shard::Shard;
use crate::s3::{key_of, record_of};
use crate::shard::types::batch::Batch;
use crate::shard::types::buckets::{BucketRoom, BucketVersion, LivePage};
use crate::shard::types::condition::Condition;
use crate::shard::types::error::LocateError;
use crate::state::manifest::VERSIONS_PREFIX;
use crate::uring::block_on;

/// Time without progress after which a version that no holder has counts as lost, and the interval of the looks. A
/// version lands shortly after its removal.
const LANDING_TIME: Duration = Duration::from_secs(10);
const LANDING_INTERVAL: Duration = Duration::from_millis(100);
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
    /// Era of the source's log, and the last entry that may be part of the state.
    era: Option<u64>,
    index: Option<u64>,
    /// Entry that the operator has chosen for a time that occurs twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    chosen: Option<u64>,
    /// Id of the target's record. The object outlasts a deletion of that bucket, and then counts no longer.
    record: String,
}

struct Restore<'a> {
    engine: &'a Engine,
    job: &'a RestoreJob,
    order: &'a Order,
    source: &'a Manifest<'a>,
    target: Shard,
    hold: PastHold<'a>,
    trashes: TrashHolds<'a>,
    /// Whether the target has the object of this restore, so that a later run can resume it.
    is_open: Cell<bool>,
}

pub(super) fn run(engine: &Engine, job: &RestoreJob) -> Result<(), Stop> {
    let order = &job.order;
    let source = members::shard_of(engine, &order.bucket, false)?;
    let source = &Manifest::new(engine, source, &order.bucket, &order.prefix);
    let target =
        members::handle(engine, members::shard_of(engine, order.target(), false)?.0)?.within(COMMIT_TIME);
    let hold = PastHold::new(source, order);
    let trashes = TrashHolds::new(engine, order, source.shard);
    let restore = Restore { engine, job, order, source, target, hold, trashes, is_open: Cell::new(false) };
    let result = restore.run();
    if let Err(refusal) = restore.release(result.is_ok()) {
        tracing::warn!(bucket = order.bucket, %refusal, "a restore has left its hold, which ends by itself");
    }
    result
}

impl Begun {
    fn of(order: &Order) -> Self {
        let Order { bucket, prefix, backup, words, at, at_nanos, index: chosen, .. } = order.clone();
        Self {
            bucket,
            prefix,
            backup,
            words,
            at,
            at_nanos,
            era: None,
            index: None,
            chosen,
            record: String::new(),
        }
    }

    fn time(&self) -> Duration {
        time_of(self.at, self.at_nanos)
    }
}

impl Restore<'_> {
    fn run(&self) -> Result<(), Stop> {
        let earlier = self.earlier()?;
        let is_resumed = earlier.is_some();
        self.is_open.set(is_resumed);
        let mut begun = earlier.unwrap_or_else(|| Begun::of(self.order));
        let mut wanted = self.wanted(&mut begun)?;
        let seen = wanted.ceiling;
        let present = match wanted.live.take().filter(|_| self.is_in_place()) {
            Some(live) => live,
            None => Manifest::new(self.engine, self.target.id(), self.order.target(), &self.order.prefix)
                .live()?,
        };
        let keeps_versions = present.horizon.is_some();
        if !keeps_versions && begun.backup.is_some() {
            self.trashes.take()?;
        }
        let record = record_of(self.order.target());
        let creates_bucket = present.versions.iter().all(|(version, _)| version.path != record);
        let mut plan = self.plan(&mut wanted, &present, is_resumed)?;
        drop(present);
        let Wanted { state, places, kept, .. } = wanted;
        let sources = begun.backup.is_none().then(|| Sources {
            manifest: self.source,
            hold: &self.hold,
            places,
            oldest: plan
                .sources()
                .filter(|one| one.path.starts_with(VERSIONS_PREFIX))
                .map(|one| one.id)
                .min(),
            kept: RefCell::new(kept),
            seen: Cell::new(seen),
        });
        let silent = match &sources {
            Some(sources) if sources.places.is_none() => self.leave_out_absent(&mut plan, sources)?,
            Some(_) | None => self.trashes.silence(),
        };
        self.job.note(|progress| {
            progress.at = begun.at;
            progress.at_nanos = begun.at_nanos;
            progress.index = begun.index.map(|_| state.index);
            progress.is_resumed = is_resumed;
            progress.creates_bucket = creates_bucket;
        });
        self.show(&plan, state.gap, &silent)?;
        self.check_room(&plan, sources.as_ref(), keeps_versions)?;
        self.job.confirm()?;
        // A restore without changes still ends an unfinished one.
        if plan.steps.is_empty() && !creates_bucket && find(&self.target, &self.path())?.is_none() {
            return Ok(());
        }
        sources.as_ref().map_or(Ok(()), Sources::renew)?;
        self.carry_out(&plan, sources.as_ref(), begun)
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
            Some(begun) if (begun.time(), &begun.backup) == (self.order.time(), backup) => {
                Ok(Some(begun).filter(|begun| begun.chosen == self.order.index))
            }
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

    /// Returns the keys that the target is to get, and notes their place in the log.
    fn wanted(&self, begun: &mut Begun) -> Result<Wanted, Stop> {
        if begun.backup.is_some() {
            return Ok(Wanted::of_backup(self.job.take_keys()?));
        }
        let agreed = self.engine.agreed_time().wait().map_err(unavailable)?;
        let present = agreed.map_or_else(|| Nanos::from(since_epoch()).0, |agreed| agreed.0);
        let time = Nanos::from(begun.time()).0;
        let head = self.hold.take()?;
        let clock = head.clock.as_ref().filter(|_| head.horizon.is_some());
        if time > present && !clock.is_some_and(|clock| clock.has_reached(time)) {
            return Err(Stop(Phase::Failed, "that time has not come yet in the cluster".to_owned()));
        }
        let era = head.clock.as_ref().map(|clock| clock.era.time);
        let when = When {
            time,
            present,
            chosen: begun.chosen,
            ceiling: begun.index.filter(|_| begun.era == era).unwrap_or(u64::MAX),
        };
        let mut wanted = Wanted::at(self.source, &head, &self.hold, &self.trashes, when)?;
        if wanted.state.gap.is_some() && head.horizon.is_some() {
            wanted.state.gap = self.by_the_list(time)?.or(wanted.state.gap);
        }
        let later = wanted.later.count(&format!("{}/{}", begun.bucket, begun.prefix));
        self.job.note(|progress| progress.later_in_second = later);
        wanted.check(&begun.bucket, self.order.partial)?;
        begun.era = era;
        begun.index = wanted.state.gap.is_none().then_some(wanted.ceiling);
        Ok(wanted)
    }

    /// Returns the reason why a time has no state, if the list of the buckets shows a later one.
    fn by_the_list(&self, time: u64) -> Result<Option<String>, Refusal> {
        let nodes = self.trashes.answering(members::all(self.engine)?);
        let since = list::restorable_since(self.engine, &nodes, &self.order.bucket).map(Nanos::from_secs);
        let why = since.filter(|since| since.0 > time).map(|since| before(since.0));
        Ok(why.map(|why| [vec![why], self.trashes.silence()].concat().join("; ")))
    }

    /// Plans the way from the present keys of the target to the wanted ones, and takes those.
    fn plan(&self, wanted: &mut Wanted, present: &LivePage, is_resumed: bool) -> Result<Plan, Stop> {
        let mut present =
            BTreeMap::from_iter(present.versions.iter().map(|(version, _)| (&*version.path, version)));
        present.remove(&*record_of(self.order.target()));
        if !self.is_in_place() && !is_resumed && !present.is_empty() {
            let why = format!("the bucket {} has such keys already; choose a new name", self.order.target());
            return Err(Stop(Phase::Failed, why));
        }
        let keys = self.in_target(std::mem::take(&mut wanted.state.versions));
        let has_gap = wanted.state.gap.is_some();
        self.check_keys(&keys, &present, has_gap)?;
        let shares_shard = self.order.backup.is_none() && self.source.shard == self.target.id();
        let supply = |version: &BucketVersion| {
            let places = wanted.places.as_ref().and_then(|places| places.get(&version.root));
            if shares_shard && !wanted.noted.contains(&version.id) {
                Supply::Beside
            } else if places.is_some_and(Vec::is_empty) {
                Supply::Lacking
            } else {
                Supply::Readable
            }
        };
        Ok(Plan::new(keys, &present, !has_gap && !self.order.is_incomplete, supply))
    }

    /// Takes the changes out of a plan whose versions no holder has. Returns the reasons why holders are silent.
    fn leave_out_absent(&self, plan: &mut Plan, sources: &Sources<'_>) -> Result<Vec<String>, Stop> {
        let mut ids = Vec::from_iter(plan.sources().filter(|one| one.bytes > 0).map(|one| one.id));
        let mut shrunk_at = Instant::now();
        loop {
            let before = ids.len();
            let (absent, silent) = self.source.absent(ids)?;
            if absent.len() < before {
                shrunk_at = Instant::now();
            }
            if absent.is_empty() || shrunk_at.elapsed() > LANDING_TIME {
                plan.leave_out(&absent);
                return Ok(silent);
            }
            ids = Vec::from_iter(absent);
            thread::sleep(LANDING_INTERVAL);
            self.job.proceed()?;
            sources.renew_if_due()?;
        }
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

    /// Puts a plan into the progress, and fails if it lacks a content.
    fn show(&self, plan: &Plan, gap: Option<String>, silent: &[String]) -> Result<(), Stop> {
        let silent = String::from_iter(silent.iter().map(|why| format!("; {why}")));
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
                progress.fail(key_of(self.order.target(), path), "no node has the content");
            }
        });
        if !plan.lacking.is_empty() && !self.order.partial {
            let why = format!(
                "no node has the content of {} of the keys{silent}; choose a later time, a backup, or `--partial`",
                plan.lacking.len()
            );
            return Err(Stop(Phase::Lacking, why));
        }
        Ok(())
    }

    /// Fails if the holders lack room for the bytes that a plan moves. Notes whether the restore can be undone.
    fn check_room(
        &self,
        plan: &Plan,
        sources: Option<&Sources<'_>>,
        keeps_versions: bool,
    ) -> Result<(), Stop> {
        let bucket = self.order.target();
        let mut holders = 0;
        let mut rooms = Vec::new();
        if !keeps_versions || plan.written() != [0, 0] {
            let all = members::holders(self.engine, self.target.id())?;
            holders = all.len();
            let question = Question::Room { shard: self.target.id().0, bucket: bucket.to_owned() };
            let told = ask_each::<Option<BucketRoom>>(self.engine, &self.trashes.answering(all), &question);
            rooms.extend(told.into_iter().filter_map(|(node, room)| Some((node, room.ok()??))));
        }
        let full = |why| Stop(Phase::Full, why);
        plan.check_room(holders, &rooms).map_err(full)?;
        let (can_be_undone, needs_room) = match self.keep_seconds()? {
            _ if !keeps_versions => (check_undoing(plan, holders, &rooms).map_err(full)?, false),
            Some(seconds) => (seconds > 0, false),
            None => (self.engine.admin().trash_status().wait().map_err(unavailable)?.keep_seconds > 0, true),
        };
        self.job.note(|progress| {
            progress.can_be_undone = can_be_undone;
            progress.undoing_needs_room = can_be_undone && needs_room;
        });
        let places = sources.and_then(|sources| sources.places.as_ref());
        let endangered = places.filter(|_| self.is_in_place() && !can_be_undone);
        let Some(step) = endangered.and_then(|places| loses_source(plan, places)) else { return Ok(()) };
        let why = format!(
            "only keys that the restore would remove have the content of {}, and no trash keeps them; use `--as`",
            key_of(bucket, &step.path)
        );
        Err(Stop(Phase::Lacking, why))
    }

    fn carry_out(&self, plan: &Plan, sources: Option<&Sources<'_>>, mut begun: Begun) -> Result<(), Stop> {
        let shard = self.target.clone();
        let bucket = self.order.target();
        make(self.engine, &shard, bucket)?;
        let gone = || Stop(Phase::Failed, format!("the bucket {bucket} was deleted during the restore"));
        let record = find(&shard, &record_of(bucket))?.ok_or_else(gone)?.id;
        begun.record = record.to_string();
        let content = serde_json::to_vec(&begun).expect("plain values serialise");
        self.is_open.set(true);
        commit(&shard, || Batch::new().using_reserve().put(self.path(), content.clone()))
            .map_err(stop_for)?;
        tracing::info!(
            bucket,
            source = begun.bucket,
            at = begun.at,
            changes = plan.steps.len(),
            "a restore begins"
        );
        let contents = Contents::new(self.engine, self.job, sources);
        // A bucket that is deleted meanwhile gets no further key, even if it is made again.
        let mut writer = Writer::new(shard.clone(), Some(Condition::segment(record_of(bucket), record)));
        let mut rest = &plan.steps[..];
        while !rest.is_empty() {
            self.trashes.renew_if_due()?;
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

    /// Ends the holds. An interrupted restore keeps its sources, so that it can be resumed.
    fn release(&self, has_ended: bool) -> Result<(), Refusal> {
        if has_ended || !self.is_open.get() {
            self.hold.release()?;
        }
        // A trash has one hold for all restores into a target.
        if self.trashes.are_taken() && find(&self.target, &self.path())?.is_none() {
            self.trashes.release()?;
        }
        Ok(())
    }

    /// Returns the time for which the target keeps its versions, if it has one of its own.
    fn keep_seconds(&self) -> Result<Option<u64>, Refusal> {
        let settings = find(&self.target, &format!("{BUCKET_SETTINGS}{}", self.order.target()))?;
        let mut labels = settings.into_iter().flat_map(|settings| settings.labels);
        Ok(labels.find(|(name, _)| name == KEEP_LABEL).and_then(|(_, value)| value.parse().ok()))
    }

    fn is_in_place(&self) -> bool {
        self.order.target() == self.order.bucket
    }

    fn path(&self) -> String {
        format!("{BUCKET_RESTORES}{}", self.order.target())
    }
}
