//! Stores the records of the `runs`, exchanges them with the other members, and reports their problems.
//!
//! The records are no part of a Raft group: they decide nothing but a problem, and a node without a majority or without
//! space has to tell them too.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use std::{fs, io};

use parking_lot::Mutex;

use super::all;
use super::runs::{EngineFigures, Now, Run, RunState, Runs};
use crate::base::ids::{Nanos, NodeId};
use crate::base::job::{Job, JobSignal};
use crate::base::problems::{Problem, ProblemKind};
use crate::daemon::clock::since_epoch;
use crate::handles::engine::Engine;
use crate::handles::router::RouteError;
use crate::shard::types::reply::Reply;
use crate::store::blocking::new_file::replace_durably;

/// File in the root with the records.
const FILE: &str = "engines.json";
/// Interval between two exchanges, and that while no engine is expected to run.
const INTERVAL: Duration = Duration::from_secs(2);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// Time for a member's answer, and that while this node stops.
const ANSWER_TIMEOUT: Nanos = Nanos::from_secs(2);
const LAST_ANSWER_TIMEOUT: Nanos = Nanos::from_millis(300);

/// Runs that one node knows.
pub(super) struct KnownRuns {
    runs: Mutex<Runs>,
    /// Origin of the steady clock.
    began: Instant,
    /// Signal of the job that stores and sends each change.
    keeper: OnceLock<JobSignal>,
}

/// Answer of a member to the last exchange.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    None,
    /// The member is embedded.
    WithoutRuns,
    Runs,
}

type Sent = Reply<Vec<u8>, RouteError>;
type Received = Result<Vec<u8>, RouteError>;

/// Way to the other members: a function that sends records, and one that reads those of the answer.
pub struct Exchange {
    pub send: fn(&Engine, NodeId, &[Run], Nanos) -> Sent,
    pub read: fn(Received) -> Option<Vec<Run>>,
}

/// Starts the keeper, after the keepers of the directories. It stores and sends the last change when it is stopped, so
/// the job is dropped before the node is shut down.
pub fn start(engine: &Engine, exchange: Exchange) -> io::Result<Job> {
    let path = engine.config().root.join(FILE);
    let own = engine.config().node.0;
    let sections =
        Vec::from_iter(all(engine).into_iter().filter(|(_, one)| one.has_section).map(|(shard, _)| shard));
    let stored = load(&path);
    let known = engine.local::<KnownRuns>();
    known.change(|runs, now| {
        runs.open(own, &sections);
        runs.merge(stored.clone(), now);
    });
    let engine = engine.clone();
    let job = Job::spawn("ringway-runs", move |signal| keep(&engine, &exchange, &path, stored, signal))?;
    known.keeper.set(job.signal().clone()).expect("a node has one keeper of runs");
    Ok(job)
}

/// Takes the records of another member, and returns those of this node.
pub fn merge(engine: &Engine, others: Vec<Run>) -> Vec<Run> {
    let known = engine.local::<KnownRuns>();
    let mut runs = known.runs.lock();
    let before = runs.records();
    runs.merge(others, known.now());
    let after = runs.records();
    if after != before {
        known.wake_keeper();
    }
    after
}

/// Returns the engines of the shards that have had a run, or have a section on this node.
pub fn figures(engine: &Engine) -> Vec<EngineFigures> {
    engine.local::<KnownRuns>().runs.lock().figures()
}

impl Default for KnownRuns {
    fn default() -> Self {
        Self { runs: Mutex::default(), began: Instant::now(), keeper: OnceLock::new() }
    }
}

impl KnownRuns {
    /// Changes the runs of this node.
    pub(super) fn change(&self, change: impl FnOnce(&mut Runs, Now)) {
        change(&mut self.runs.lock(), self.now());
        self.wake_keeper();
    }

    fn wake_keeper(&self) {
        self.keeper.get().into_iter().for_each(JobSignal::wake);
    }

    fn now(&self) -> Now {
        Now { steady: self.began.elapsed(), wall: since_epoch().as_secs() }
    }
}

fn keep(engine: &Engine, exchange: &Exchange, path: &Path, mut stored: Vec<Run>, signal: &JobSignal) {
    let known = engine.local::<KnownRuns>();
    let reporter = engine.problem_reporter();
    let mut sent = Vec::new();
    let mut answers = BTreeMap::new();
    let mut is_stopped = false;
    loop {
        let records = {
            let mut runs = known.runs.lock();
            runs.review(known.now());
            runs.records()
        };
        if records != stored {
            match replace_durably(path, &serde_json::to_vec(&records).expect("records serialise"), 0o600) {
                Ok(()) => stored.clone_from(&records),
                // The other members have the records too, and a full disk has its own problem.
                Err(error) => tracing::debug!(path = %path.display(), %error, "the runs are not stored yet"),
            }
        }
        if is_stopped {
            return drop((records != sent).then(|| tell(engine, exchange, &records, LAST_ANSWER_TIMEOUT)));
        }
        if !records.is_empty() {
            answers = tell(engine, exchange, &records, ANSWER_TIMEOUT).unwrap_or(answers);
        }
        let heard = answers.iter().map(|(node, answer)| (*node, *answer != Answer::None)).collect();
        let problems = known.runs.lock().problems(&heard, known.now());
        reporter.set(without_unknown(engine, problems, &answers));
        let directories = all(engine);
        for (shard, is_failing) in known.runs.lock().cooling_down(known.now()) {
            directories.get(&shard).inspect(|directory| directory.control.set_failing(is_failing));
        }
        let is_expected = records.iter().any(|run| run.state != RunState::Finished);
        let interval = if is_expected { INTERVAL } else { IDLE_INTERVAL };
        sent = records;
        is_stopped = !signal.sleep(interval);
    }
}

/// Exchanges records, of which there is at least one, with the other members.
fn tell(
    engine: &Engine,
    exchange: &Exchange,
    records: &[Run],
    timeout: Nanos,
) -> Option<BTreeMap<u64, Answer>> {
    let send = |node| (node, (exchange.send)(engine, NodeId(node), records, timeout));
    let replies = Vec::from_iter(engine.admin().heard().wait().ok()?.iter().map(|member| send(member.node)));
    let take = |theirs: Option<Vec<Run>>| match theirs {
        None => Answer::None,
        Some(theirs) if theirs.is_empty() => Answer::WithoutRuns,
        Some(theirs) => {
            merge(engine, theirs);
            Answer::Runs
        }
    };
    Some(replies.into_iter().map(|(node, reply)| (node, take((exchange.read)(reply.wait())))).collect())
}

/// Leaves out the missing engines of shards whose writer does not tell of its runs.
fn without_unknown(
    engine: &Engine,
    mut problems: Vec<Problem>,
    answers: &BTreeMap<u64, Answer>,
) -> Vec<Problem> {
    let is_missing = |problem: &Problem| problem.kind == ProblemKind::EngineMissing;
    if problems.iter().any(is_missing)
        && answers.values().any(|answer| *answer == Answer::WithoutRuns)
        && let Ok(cluster) = engine.admin().cluster().wait()
    {
        let is_mute = |node| answers.get(&node) == Some(&Answer::WithoutRuns);
        let leases = cluster
            .shard_leases
            .iter()
            .filter(|one| one.lease == "writer" && one.holder.is_some_and(is_mute));
        let unknown = Vec::from_iter(leases.map(|lease| lease.shard));
        problems.retain(|problem| !is_missing(problem) || !unknown.contains(&problem.shard));
    }
    problems
}

/// Returns the stored records. Without them, the node learns them from the other members.
fn load(path: &Path) -> Vec<Run> {
    match fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Ok(records) => return records,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!("cannot read the last runs of the engines from {}: {error}", path.display())
        }
    }
    Vec::new()
}
