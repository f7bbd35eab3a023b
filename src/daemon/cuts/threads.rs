//! Starts and stops the threads of the keepers.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::excluded::Counter;
use super::followed::Looks;
use super::host::{Signal, run};
use crate::base::ids::ShardId;
use crate::base::problems::{Problem, ProblemKind};
use crate::flows::cuts::{CUTS_FOLDER, CutControl, LocalDisk, Rules, Section};
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;

/// Interval at which some of the other shards are searched for cuts, and the number of these shards.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);
const SEARCHED_SHARDS: usize = 32;

/// Directories of the node that this process runs.
static ALL: Mutex<BTreeMap<u32, Directory>> = Mutex::new(BTreeMap::new());

/// Directory that has a keeper.
#[derive(Clone)]
pub struct Directory {
    pub control: CutControl,
    pub(crate) has_section: bool,
    /// File on which the processes of the engine hold a lock.
    pub(crate) engine_lock: PathBuf,
    pub(super) excluded: Option<Arc<Counter>>,
}

/// Keepers of a node. Dropping the value stops them.
pub struct Keepers(Option<(Sender<()>, JoinHandle<()>)>);

struct KeeperThread(Arc<Signal>, Option<JoinHandle<()>>);

/// Returns the directories by their shards.
pub fn all() -> BTreeMap<u32, Directory> {
    lock().clone()
}

fn lock() -> MutexGuard<'static, BTreeMap<u32, Directory>> {
    ALL.lock()
}

/// Starts a keeper for each section, and later one for each other shard that gets a cut.
pub fn start(engine: &Engine, sections: Vec<(u32, Section)>) -> io::Result<Keepers> {
    let mut threads = BTreeMap::new();
    for (id, section) in sections {
        let shard = engine.shard(ShardId(id)).map_err(io::Error::other)?;
        threads.insert(shard.id(), spawn(engine, &shard, Some(section))?);
    }
    let engine = engine.clone();
    let (stop, stopped) = mpsc::channel();
    let searching = thread::Builder::new().name("ringway-keepers".to_owned());
    Ok(Keepers(Some((stop, searching.spawn(move || search(&engine, threads, &stopped))?))))
}

fn search(engine: &Engine, mut threads: BTreeMap<ShardId, KeeperThread>, stopped: &Receiver<()>) {
    let reporter = engine.problem_reporter();
    let mut failures = BTreeMap::new();
    let mut looks = Looks::default();
    for shards in Vec::from_iter(engine.shards()).chunks(SEARCHED_SHARDS).cycle() {
        for shard in shards {
            let id = shard.id();
            let written = lock()
                .get(&id.0)
                .filter(|one| one.control.status().is_writer)
                .and_then(|one| one.excluded.clone());
            written.iter().for_each(|counter| counter.count_if_due(shard.directory()));
            let has_cut = lock().get(&id.0).is_some_and(|one| one.control.status().last.is_some());
            looks.look_if_due(engine.config().node, shard, has_cut);
            if threads.get(&id).is_some_and(|thread| thread.1.as_ref().is_some_and(JoinHandle::is_finished)) {
                failures.insert(id, "its thread has ended".to_owned());
            } else if !threads.contains_key(&id) && shard.directory().join(CUTS_FOLDER).exists() {
                match spawn(engine, shard, None).map(|thread| threads.insert(id, thread)) {
                    Ok(_) => failures.remove(&id),
                    Err(error) => failures.insert(id, error.to_string()),
                };
            }
        }
        reporter.set(failures.iter().map(|(id, why)| {
            let message = format!("the directory neither gives nor follows cuts: {why}");
            Problem::new(ProblemKind::CutNotLanded, message, "restart the node").in_shard(*id)
        }));
        if stopped.recv_timeout(SEARCH_INTERVAL) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

fn spawn(engine: &Engine, shard: &Shard, section: Option<Section>) -> io::Result<KeeperThread> {
    let id = shard.id().0;
    let signal = Signal::new()?;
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
    let engine = engine.clone();
    let own = Arc::clone(&signal);
    let keep = move || run(engine, control, section, disk, engine_lock, &own);
    let thread = thread::Builder::new().name("ringway-cuts".to_owned()).spawn(keep)?;
    lock().insert(id, directory);
    Ok(KeeperThread(signal, Some(thread)))
}

impl Drop for KeeperThread {
    fn drop(&mut self) {
        Arc::clone(&self.0).stop();
        let _has_panicked = self.1.take().map(JoinHandle::join);
    }
}

impl Drop for Keepers {
    fn drop(&mut self) {
        if let Some((stop, searching)) = self.0.take() {
            drop(stop);
            let _has_panicked = searching.join();
        }
        lock().clear();
    }
}
