//! Restores that run on this node. Each is a job, and works only while its command polls the progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::members::{self, Question, ask, writer_of};
use super::messages::{FedPiece, Order, Phase, RestoreProgress, RestoreStep, Stop, WantedPiece};
use super::restore;
use crate::base::ids::NodeId;
use crate::base::job::Job;
use crate::daemon::http::{Refusal, conflict, invalid, unavailable};
use crate::handles::engine::Engine;
use crate::node::state::request::{Request, read_core};
use crate::shard::types::buckets::BucketVersion;
use crate::shard::types::reply::{NODE_STOPPED, NoAnswer};
use crate::uring::MailSender;

/// Restores that a node works on at a time. Each has its plan in memory.
const RUNNING_MAX: usize = 8;
/// Time for which a request waits for news.
const NEWS_TIME: Duration = Duration::from_millis(500);
/// Silence of the command after which a restore pauses, and after which it ends.
const PAUSES_AFTER: Duration = Duration::from_secs(3);
const ENDS_AFTER: Duration = Duration::from_mins(10);

/// Restores of one node by their names, each with its thread.
#[derive(Default)]
struct Restores(Mutex<BTreeMap<String, (Arc<RestoreJob>, Job)>>);

/// Guard that ends a restore whose thread panics, so that its command and its successor do not wait for it.
struct EndOnPanic<'a>(&'a RestoreJob);

/// Restore as its thread and the requests of its command share it.
pub(super) struct RestoreJob {
    pub(super) order: Order,
    shared: Mutex<Shared>,
    changed: Condvar,
    /// Mailbox that tells whether the node still runs. An `Engine` would keep the node running.
    core: MailSender<Request>,
}

struct Shared {
    progress: RestoreProgress,
    asked_at: Instant,
    /// Keys of a backup by their paths, and whether the command has sent all.
    keys: BTreeMap<String, BucketVersion>,
    is_listed: bool,
    is_confirmed: bool,
    /// Reason why the restore has to end.
    cancelled: Option<&'static str>,
    fed: Option<Vec<FedPiece>>,
}

/// Passes a request of the command to the node that has its restore, or should get it.
pub fn step(engine: &Engine, step: RestoreStep) -> Result<RestoreProgress, Refusal> {
    let node = match (step.node, &step.order) {
        (Some(node), _) => NodeId(node),
        (None, Some(order)) => {
            let has_backup = order.backup.is_some();
            members::shard_of(engine, &order.bucket, has_backup)?;
            writer_of(engine, members::shard_of(engine, order.target(), has_backup)?)?
        }
        (None, None) => return Err(invalid("name the order or the node")),
    };
    ask(engine, node, &Question::Restore(step))
}

/// Takes a request for a restore on this node. Returns the progress when there is news, or after a moment.
pub(super) fn step_here(engine: &Engine, step: &RestoreStep) -> Result<RestoreProgress, Refusal> {
    let job = find_or_begin(engine, step)?;
    let mut shared = job.lock();
    shared.asked_at = Instant::now();
    if !shared.is_listed {
        shared.keys.extend(step.keys.iter().map(|key| (key.path.clone(), key.clone())));
        shared.is_listed = !step.has_more;
    }
    match step.confirmed {
        Some(true) => shared.is_confirmed = shared.progress.phase != Phase::Planning,
        Some(false) => shared.cancelled = Some("the plan was not confirmed"),
        None => {}
    }
    if step.round == shared.progress.round
        && !step.pieces.is_empty()
        && step.pieces.len() == shared.progress.wanted.len()
    {
        shared.progress.wanted.clear();
        shared.fed = Some(step.pieces.clone());
    }
    job.changed.notify_all();
    let has_no_news = |shared: &mut Shared| {
        let waits_for_word =
            shared.progress.phase == Phase::Planned && !shared.is_confirmed && shared.cancelled.is_none();
        shared.is_listed
            && !waits_for_word
            && !shared.progress.has_ended()
            && shared.progress.wanted.is_empty()
    };
    job.changed.wait_while_for(&mut shared, has_no_news, NEWS_TIME);
    Ok(shared.progress.clone())
}

fn find_or_begin(engine: &Engine, step: &RestoreStep) -> Result<Arc<RestoreJob>, Refusal> {
    let restores = engine.local::<Restores>();
    let mut jobs = restores.0.lock();
    jobs.retain(|_, (job, _)| !job.is_over());
    if let Some((job, _)) = jobs.get(&step.job) {
        return Ok(Arc::clone(job));
    }
    let node = engine.config().node;
    let unknown =
        || conflict(format!("node {node} has ended the restore, as by a restart; run the command again"));
    let order = step.order.clone().ok_or_else(unknown)?;
    let running =
        Vec::from_iter(jobs.values().map(|(job, _)| job).filter(|job| !job.lock().progress.has_ended()));
    let (earlier, others): (Vec<_>, Vec<_>) =
        running.into_iter().cloned().partition(|job| job.order.target() == order.target());
    if others.len() >= RUNNING_MAX {
        return Err(unavailable(format!(
            "node {node} has {RUNNING_MAX} restores already; wait for one of them"
        )));
    }
    let shared = Shared {
        progress: RestoreProgress {
            node: node.0,
            at: order.at,
            at_nanos: order.at_nanos,
            ..RestoreProgress::default()
        },
        asked_at: Instant::now(),
        keys: BTreeMap::new(),
        is_listed: false,
        is_confirmed: false,
        cancelled: None,
        fed: None,
    };
    let core = engine.first_core().clone();
    let job = Arc::new(RestoreJob { order, shared: Mutex::new(shared), changed: Condvar::new(), core });
    let own = Arc::clone(&job);
    let engine = engine.clone();
    let thread = Job::spawn("ringway-restore", move |_| {
        let _guard = EndOnPanic(&own);
        earlier.iter().for_each(|job| job.replace());
        own.end(restore::run(&engine, &own));
    });
    jobs.insert(step.job.clone(), (Arc::clone(&job), thread.map_err(unavailable)?));
    Ok(job)
}

impl RestoreJob {
    /// Changes the progress.
    pub(super) fn note<T>(&self, change: impl FnOnce(&mut RestoreProgress) -> T) -> T {
        let changed = change(&mut self.lock().progress);
        self.changed.notify_all();
        changed
    }

    /// Returns while the command is there. An interrupted command so leaves no restore running.
    pub(super) fn proceed(&self) -> Result<(), Stop> {
        self.wait(|shared| (shared.asked_at.elapsed() < PAUSES_AFTER).then_some(()))
    }

    /// Returns the keys of the backup, once the command has sent all.
    pub(super) fn take_keys(&self) -> Result<Vec<BucketVersion>, Stop> {
        self.wait(|shared| shared.is_listed.then(|| std::mem::take(&mut shared.keys).into_values().collect()))
    }

    /// Shows the plan, and waits for its confirmation.
    pub(super) fn confirm(&self) -> Result<(), Stop> {
        self.note(|progress| progress.phase = Phase::Planned);
        self.wait(|shared| shared.is_confirmed.then(|| shared.progress.phase = Phase::Restoring))
    }

    /// Has the command read pieces of its backup.
    pub(super) fn fetch(&self, pieces: Vec<WantedPiece>) -> Result<Vec<FedPiece>, Stop> {
        self.note(|progress| {
            progress.round += 1;
            progress.wanted = pieces;
        });
        self.wait(|shared| shared.fed.take())
    }

    fn wait<T>(&self, mut poll: impl FnMut(&mut Shared) -> Option<T>) -> Result<T, Stop> {
        let mut shared = self.lock();
        loop {
            let gone =
                (shared.asked_at.elapsed() > ENDS_AFTER).then_some("the command was silent for ten minutes");
            if let Some(why) = shared.cancelled.or(gone) {
                return Err(Stop(Phase::Failed, why.to_owned()));
            } else if let Some(found) = poll(&mut shared) {
                return Ok(found);
            }
            let has_stopped = || read_core(&self.core, |_| ()).wait() == Err(NoAnswer::Stopped);
            if self.changed.wait_for(&mut shared, PAUSES_AFTER).timed_out()
                && MutexGuard::unlocked(&mut shared, has_stopped)
            {
                shared.cancelled = Some(NODE_STOPPED);
            }
        }
    }

    /// Ends the restore for a newer one into its bucket, and waits for its last commit.
    fn replace(&self) {
        let mut shared = self.lock();
        shared.cancelled = Some("another restore into the bucket has begun");
        self.changed.notify_all();
        self.changed.wait_while(&mut shared, |shared| !shared.progress.has_ended());
    }

    fn end(&self, result: Result<(), Stop>) {
        self.lock().keys.clear();
        self.note(|progress| {
            progress.wanted.clear();
            progress.round = 0;
            match result {
                Ok(()) => progress.phase = Phase::Done,
                Err(Stop(phase, why)) => (progress.phase, progress.error) = (phase, Some(why)),
            }
        });
    }

    fn is_over(&self) -> bool {
        let shared = self.lock();
        shared.progress.has_ended() && shared.asked_at.elapsed() > ENDS_AFTER
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }
}

impl Drop for EndOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.end(Err(Stop(Phase::Failed, "the restore has met a bug; see the log".to_owned())));
        }
    }
}
