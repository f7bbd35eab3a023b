//! Starts and stops the jobs of the keepers.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use parking_lot::Mutex;

use super::excluded::Counter;
use super::followed::Scans;
use super::host::{Wakeup, run};
use super::runners::Admission;
use crate::base::ids::ShardId;
use crate::base::job::{Job, JobSignal};
use crate::base::problems::{Problem, ProblemKind};
use crate::flows::cuts::{CUTS_FOLDER, CutControl, LocalDisk, Rules, Section};
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;

/// Interval at which some of the other shards are searched for cuts, and the number of these shards.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);
const SEARCHED_SHARDS: usize = 32;

/// Directories of a node, by shard.
#[derive(Default)]
struct Directories(Mutex<BTreeMap<u32, Directory>>);

/// Directory that has a keeper.
#[derive(Clone)]
pub struct Directory {
    pub control: CutControl,
    pub(crate) has_section: bool,
    /// File on which the processes of the engine hold a lock.
    pub(crate) engine_lock: PathBuf,
    pub(super) excluded: Option<Arc<Counter>>,
}

/// Keepers of a node. Dropping the value disconnects the runners, and stops the keepers.
pub struct Keepers {
    admission: Arc<Admission>,
    /// Job that owns the keepers.
    _search: Job,
}

/// Job of one keeper.
struct Keeper {
    job: Job,
    wakeup: Arc<Wakeup>,
}

/// Returns the directories by their shards.
pub fn all(engine: &Engine) -> BTreeMap<u32, Directory> {
    engine.local::<Directories>().0.lock().clone()
}

/// Starts a keeper for each section, and later one for each other shard that gets a cut.
pub fn start(engine: &Engine, sections: Vec<(u32, Section)>) -> io::Result<Keepers> {
    let mut keepers = BTreeMap::new();
    for (id, section) in sections {
        let shard = engine.shard(ShardId(id)).map_err(io::Error::other)?;
        keepers.insert(shard.id(), spawn(engine, &shard, Some(section))?);
    }
    let admission = engine.local();
    let engine = engine.clone();
    let search = Job::spawn("ringway-keepers", move |signal| {
        search(&engine, keepers, signal);
        engine.local::<Directories>().0.lock().clear();
    })?;
    Ok(Keepers { admission, _search: search })
}

fn search(engine: &Engine, mut keepers: BTreeMap<ShardId, Keeper>, signal: &JobSignal) {
    let directories = engine.local::<Directories>();
    let reporter = engine.problem_reporter();
    let mut failures = BTreeMap::new();
    let mut scans = Scans::default();
    for shards in Vec::from_iter(engine.shards()).chunks(SEARCHED_SHARDS).cycle() {
        for shard in shards {
            let id = shard.id();
            let written = directories
                .0
                .lock()
                .get(&id.0)
                .filter(|one| one.control.status().is_writer)
                .and_then(|one| one.excluded.clone());
            written.iter().for_each(|counter| counter.count_if_due(shard.directory()));
            let has_cut =
                directories.0.lock().get(&id.0).is_some_and(|one| one.control.status().last.is_some());
            scans.scan_if_due(engine.config().node, shard, has_cut);
            if keepers.get(&id).is_some_and(|keeper| keeper.job.is_finished()) {
                failures.insert(id, "its thread has ended".to_owned());
            } else if !keepers.contains_key(&id) && shard.directory().join(CUTS_FOLDER).exists() {
                match spawn(engine, shard, None).map(|keeper| keepers.insert(id, keeper)) {
                    Ok(_) => failures.remove(&id),
                    Err(error) => failures.insert(id, error.to_string()),
                };
            }
        }
        reporter.set(failures.iter().map(|(id, why)| {
            let message = format!("the directory neither gives nor follows cuts: {why}");
            Problem::new(ProblemKind::CutNotLanded, message, "restart the node").in_shard(*id)
        }));
        if !signal.sleep(SEARCH_INTERVAL) {
            return;
        }
    }
}

fn spawn(engine: &Engine, shard: &Shard, section: Option<Section>) -> io::Result<Keeper> {
    let id = shard.id().0;
    let wakeup = Wakeup::new()?;
    let disk = LocalDisk::new(shard.directory(), engine.admin().file_owner(shard.id()));
    let control = CutControl::new(shard.clone());
    let engine_lock = engine.config().root.join(format!("engine-{id:04}.lock"));
    let directory = Directory {
        control: control.clone(),
        has_section: section.is_some(),
        engine_lock: engine_lock.clone(),
        excluded: section
            .as_ref()
            .and_then(|one| Rules::new(one.rules.patterns().clone()).ok())
            .map(|rules| Arc::new(Counter::new(rules))),
    };
    let directories = engine.local::<Directories>();
    let engine = engine.clone();
    let own = Arc::clone(&wakeup);
    let job = Job::spawn("ringway-cuts", move |signal| {
        run(engine, control, section, disk, engine_lock, &own, signal)
    })?;
    directories.0.lock().insert(id, directory);
    Ok(Keeper { job, wakeup })
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.job.signal().stop();
        self.wakeup.wake_by_ref();
    }
}

impl Drop for Keepers {
    fn drop(&mut self) {
        drop(self.admission.close());
    }
}
